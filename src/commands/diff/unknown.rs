//! Compilation and comparison without the answers of data sources and without secrets.
//!
//! A cluster keeps the answers of its committed revision. So a query that is on both sides gets the
//! same placeholder on both, and changes nothing. A placeholder for a string contains its query.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use kit_compiler::{Answer, Inputs, Lookup, ParamValue, ParameterValue};
use kit_graph::{Graph, Population, Value};
use kit_lang::SourceId;
use kit_loader::Files;

use crate::Failure;
use crate::data_sources::without_line_break;
use crate::output::diff::{Assumption, ClusterDiff, Verdict};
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

/// Writes the changes from `old` to `new` into `diff`.
pub(super) fn compare(
    old: Option<&Preview>,
    new: &Preview,
    diff: &mut ClusterDiff,
) -> Result<(), Failure> {
    let before = old.map(|old| &old.graph);
    let compared = kit_operator::compare(before, &new.graph, &PROVIDERS)?;
    diff.verdict = match before {
        None => Verdict::New,
        Some(_) if compared.refused.is_some() => Verdict::Refused,
        Some(before) if before.hash == new.graph.hash => Verdict::Unchanged,
        Some(_) => Verdict::Changed,
    };
    diff.changes = compared.changes;
    diff.refused = compared.refused;
    diff.values = compared.values;
    diff.moves = compared.moves;
    diff.missing_moves = compared.missing_moves;
    diff.assumptions = assumptions(old, new);
    Ok(())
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
