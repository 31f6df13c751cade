//! Compilation and comparison without the answers of data sources and without secrets.
//!
//! A cluster keeps the answers of its committed revision. So a query that is on both sides gets the
//! same placeholder on both, and changes nothing. A placeholder for a string contains its query.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::Arc;

use kit_compiler::{Answer, Inputs, Lookup, ParamValue, ParameterValue};
use kit_graph::{Graph, Population, Properties, Value};
use kit_lang::SourceId;
use kit_loader::Files;

use crate::Failure;
use crate::data_sources::without_line_break;
use crate::input::former_secrets::FormerSecrets;
use crate::output::diff::{Assumption, ClusterDiff, Qualified, Verdict};
use crate::output::findings::Findings;
use crate::output::plan::json;
use crate::providers::PROVIDERS;

/// The start of the placeholder for a string, such as `<meta.aws.region>`.
const PLACEHOLDER_START: &str = "<meta.";

/// A graph with placeholders.
pub(super) struct Preview {
    pub(super) graph: Graph,
    parameters: Vec<ParameterValue>,
    /// The placeholders by their query, such as `meta.aws.region`.
    placeholders: BTreeMap<String, Value>,
}

impl Preview {
    /// Compiles the source `root`, which has the text of the file `cluster`.
    ///
    /// # Errors
    /// The queries that got placeholders. The errors themselves are added to `findings`.
    pub(super) fn compile(
        root: SourceId,
        mut inputs: Inputs,
        (files, cluster): (&dyn Files, &Path),
        findings: &mut Findings,
    ) -> Result<Self, Vec<String>> {
        inputs.for_preview();
        let mut placeholders = BTreeMap::new();
        let mut answer = |lookup: &Lookup| {
            let value = project_file(lookup, files, cluster).unwrap_or_else(|| {
                let placeholder = with_query(lookup.placeholder.clone(), lookup);
                placeholders.insert(format!("meta.{}", lookup.key), placeholder.clone());
                ParamValue::Data(placeholder)
            });
            (
                lookup.key.clone(),
                Answer {
                    value,
                    ..Value::Null.into()
                },
            )
        };
        match findings.compile(root, &mut inputs, |lookups| {
            Ok(lookups.iter().map(&mut answer).collect())
        }) {
            Some(compiled) => Ok(Self {
                graph: compiled.graph,
                parameters: compiled.parameters,
                placeholders,
            }),
            None => Err(placeholders.into_keys().collect()),
        }
    }
}

/// Answers `meta.file` for a file in or below the directory of the cluster file. Other files, and
/// hidden or private ones, are not read, because the result may be published.
fn project_file(lookup: &Lookup, files: &dyn Files, cluster: &Path) -> Option<ParamValue> {
    let [(_, Value::String(path))] = lookup.args.as_slice() else {
        return None;
    };
    if !lookup.path.starts_with("file.") || Path::new(path).is_absolute() {
        return None;
    }
    let directory = files.identity(&cluster.parent()?.join(".")).ok()?;
    let file = files.identity(&directory.join(path)).ok()?;
    let is_hidden = |name: Component<'_>| name.as_os_str().as_encoded_bytes().starts_with(b".");
    if file
        .strip_prefix(directory)
        .ok()?
        .components()
        .any(is_hidden)
        || files.why_private(&file).is_some()
    {
        return None;
    }
    let text = String::from_utf8(files.read(&file).ok()?).ok()?;
    Some(ParamValue::Text(without_line_break(&text).to_owned()))
}

/// Writes the query into each free text of the compiler's placeholder.
fn with_query(placeholder: Value, lookup: &Lookup) -> Value {
    match placeholder {
        Value::String(text) if text.ends_with(&lookup.path) => {
            Value::String(format!("{PLACEHOLDER_START}{}>", lookup.key))
        }
        Value::List(items) => Value::List(
            items
                .into_iter()
                .map(|item| with_query(item, lookup))
                .collect(),
        ),
        Value::Map(fields) => {
            let fields = fields.into_iter();
            Value::Map(
                fields
                    .map(|(name, field)| (name, with_query(field, lookup)))
                    .collect(),
            )
        }
        other => other,
    }
}

fn is_unknown(value: &Value) -> bool {
    value
        .as_str()
        .is_some_and(|text| text.contains(PLACEHOLDER_START))
}

/// Writes the changes from `old` to `new` into `diff`. A change is uncertain if it vanishes when
/// each unknown text equals its counterpart.
pub(super) fn compare(
    old: Option<&Preview>,
    new: &Preview,
    diff: &mut ClusterDiff,
) -> Result<(), Failure> {
    let before = old.map(|old| &old.graph);
    let former = before.map(FormerSecrets::of).unwrap_or_default();
    if let Err(item) = former.check(&new.graph, &new.parameters) {
        diff.verdict = Verdict::Refused;
        diff.refused = Some(Qualified {
            item,
            uncertain: false,
        });
        return Ok(());
    }
    let most = kit_operator::compare(before, &new.graph, &PROVIDERS)?;
    let least = match before {
        Some(before) => {
            let after = with_equal_unknowns(before, new.graph.clone());
            kit_operator::compare(Some(before), &after, &PROVIDERS)?
        }
        None => most.clone(),
    };
    diff.verdict = match before {
        None => Verdict::New,
        Some(_) if least.refused.is_some() => Verdict::Refused,
        Some(before) if before.hash == new.graph.hash => Verdict::Unchanged,
        Some(_) => Verdict::Changed,
    };
    let certain = BTreeMap::from_iter(least.changes.iter().map(|it| (&it.address, it.change)));
    // A refused comparison lists no changes.
    let changes = if most.refused.is_some() {
        &least.changes
    } else {
        &most.changes
    };
    diff.changes = Vec::from_iter(changes.iter().map(|change| Qualified {
        uncertain: certain.get(&change.address) != Some(&change.change),
        item: change.clone(),
    }));
    let uncertain = least.refused.is_none();
    diff.refused = least
        .refused
        .or(most.refused)
        .map(|item| Qualified { item, uncertain });
    diff.values = most.values;
    (diff.moves, diff.missing_moves) = (most.moves, most.missing_moves);
    diff.assumptions = assumptions(old, new);
    Ok(())
}

/// Returns `new` with the values of `old` in all places where one of them is unknown.
fn with_equal_unknowns(old: &Graph, mut new: Graph) -> Graph {
    equalize(
        &old.cluster.provider.properties,
        &mut new.cluster.provider.properties,
    );
    for resource in &mut new.resources {
        if let Some(before) = old
            .resources
            .iter()
            .find(|it| it.address == resource.address)
        {
            equalize(&before.properties, &mut resource.properties);
        }
    }
    for group in &mut new.groups {
        let Some(before) = old.groups.iter().find(|it| it.name == group.name) else {
            continue;
        };
        equalize(&before.role.properties, &mut group.role.properties);
        equalize(&before.machine.properties, &mut group.machine.properties);
        let Population::Members(members) = &mut group.population else {
            continue;
        };
        let former =
            BTreeMap::from_iter(before.members().iter().map(|member| (&member.id, member)));
        for member in members {
            let Some(before) = former.get(&member.id) else {
                continue;
            };
            equalize(&before.machine, &mut member.machine);
            if let (Some(before), Some(volume)) = (&before.volume, &mut member.volume) {
                equalize(before, Arc::make_mut(volume));
            }
        }
    }
    new.sealed()
}

fn equalize(old: &Properties, new: &mut Properties) {
    for (name, before) in old {
        if let Some(after) = new.get_mut(name) {
            equalize_value(before, after);
        }
    }
}

fn equalize_value(old: &Value, new: &mut Value) {
    match (old, new) {
        (Value::Map(old), Value::Map(new)) => equalize(old, new),
        (Value::Script(old), Value::Script(new)) => equalize(&old.variables, &mut new.variables),
        (Value::List(old), Value::List(new)) | (Value::Concat(old), Value::Concat(new)) => {
            old.iter()
                .zip(new)
                .for_each(|(old, new)| equalize_value(old, new));
        }
        (old, new) if is_unknown(old) || is_unknown(new) => *new = old.clone(),
        _ => {}
    }
}

/// Lists all that a comparison cannot know.
fn assumptions(old: Option<&Preview>, new: &Preview) -> Vec<Assumption> {
    let mut all = Vec::new();
    let mut add = |subject: String, assumed: String| all.push(Assumption { subject, assumed });
    let placeholders = old
        .iter()
        .flat_map(|old| &old.placeholders)
        .chain(&new.placeholders);
    for (query, placeholder) in BTreeMap::from_iter(placeholders) {
        let is_on_both_sides = new.placeholders.contains_key(query)
            && old.is_some_and(|old| old.placeholders.contains_key(query));
        let assumed = match (is_unknown(placeholder), is_on_both_sides) {
            (true, true) => "keeps its answer".to_owned(),
            (true, false) => "has an answer that no other value equals".to_owned(),
            (false, _) => format!(
                "is {}; another answer may give other changes",
                json(Some(placeholder))
            ),
        };
        add(query.clone(), assumed);
    }
    for parameter in &new.parameters {
        if parameter.is_secret && parameter.value == Value::Null {
            add(
                format!("secret {}", parameter.name),
                "is not given".to_owned(),
            );
        }
    }
    let Some(old) = old else { return all };
    for name in old.graph.secrets().intersection(&new.graph.secrets()) {
        add(format!("secret {name}"), "keeps its value".to_owned());
    }
    for group in &old.graph.groups {
        if let Population::Range { min, .. } = group.population {
            add(
                format!("group {}", group.name),
                format!("is scaled to its minimum of {min}"),
            );
        }
    }
    all
}
