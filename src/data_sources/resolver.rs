//! Queries the data sources of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kit_compiler::{Answer, Lookup, ParamValue};
use kit_graph::Value;
use kit_lang::Diagnostic;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};
use kit_sim::SimSource;

use crate::codes;
use crate::data_sources::{
    EnvSource, FileSource, HttpSource, QUERY_TIMEOUT, TerraformSource, argument, query,
};
use crate::input::load::cluster_file;
use crate::providers::PROVIDERS;

/// Answers of data sources by their keys, or an error for each one without an answer.
pub(crate) type Answers = Result<Vec<(String, Answer)>, Vec<Diagnostic>>;

/// Handling of data sources that this machine cannot query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unknown {
    /// Report an error.
    Refused,
    /// Use a placeholder of the declared type.
    Placeholder,
    /// Report an error: tests depend only on their file and a snapshot.
    OfATest,
}

/// Sources that need no network.
const OFFLINE: [&str; 4] = ["env", "file", "sim", "terraform"];

/// Queries the data sources that this machine can reach.
pub(crate) struct DataSourceResolver {
    sources: Vec<Arc<dyn MetadataSource>>,
    unknown: Unknown,
    /// Directory of the cluster file.
    directory: PathBuf,
    /// Committed revision and its answers, which are not queried again.
    fixed: (String, BTreeMap<String, Value>),
    /// Queries that got a placeholder, such as `meta.aws.region`.
    pub(crate) placeholders: BTreeSet<String>,
    /// Help for a failed query whose source has none. By default, it suggests a snapshot.
    pub(crate) default_help: Option<String>,
}

impl DataSourceResolver {
    /// Creates the sources for the file at `file`.
    pub(crate) fn for_file(file: &Path) -> Self {
        let file = cluster_file(file);
        let directory = file.parent().unwrap_or(Path::new(""));
        let mut sources: Vec<Arc<dyn MetadataSource>> = vec![
            Arc::new(SimSource),
            Arc::new(EnvSource),
            Arc::new(FileSource {
                directory: directory.to_owned(),
            }),
            Arc::new(HttpSource::default()),
            Arc::new(TerraformSource {
                directory: directory.to_owned(),
            }),
        ];
        sources.extend(
            PROVIDERS
                .providers
                .iter()
                .filter_map(|provider| Some(provider.data_source?())),
        );
        Self {
            sources,
            unknown: Unknown::Refused,
            directory: directory.to_owned(),
            fixed: (String::new(), BTreeMap::new()),
            placeholders: BTreeSet::new(),
            default_help: None,
        }
    }

    /// Queries only sources that need no network. All others get placeholders.
    pub(crate) fn offline(mut self) -> Self {
        self.sources
            .retain(|source| OFFLINE.contains(&source.name()));
        self.unknown = Unknown::Placeholder;
        self
    }

    /// Keeps these answers of the committed revision, for a change of a cluster.
    pub(crate) fn keeping(self, revision: String, answers: BTreeMap<String, Value>) -> Self {
        Self {
            fixed: (revision, answers),
            ..self
        }
    }

    /// Queries a round of data sources.
    pub(crate) fn answer(&mut self, lookups: &[Lookup]) -> Answers {
        let mut answers = Vec::with_capacity(lookups.len());
        let mut unanswered = Vec::new();
        let mut open: Vec<(&Lookup, Arc<dyn MetadataSource>)> = Vec::new();
        for lookup in lookups {
            let (revision, fixed) = &self.fixed;
            let committed = fixed.get(&lookup.key);
            if let Some(value) = committed.filter(|_| !self.reads_project_file(lookup)) {
                let answer = data(value.clone(), format!("{revision} (committed)"));
                answers.push((lookup.key.clone(), answer));
                continue;
            }
            match self.source(lookup) {
                Some(source) => open.push((lookup, source)),
                None if self.unknown == Unknown::Placeholder => {
                    self.placeholders.insert(format!("meta.{}", lookup.key));
                    let answer = data(lookup.placeholder.clone(), "a placeholder".to_owned());
                    answers.push((lookup.key.clone(), answer));
                }
                None => {
                    let why = match self.unknown {
                        Unknown::OfATest => "tests can query only `meta.sim`",
                        _ => "this kitc does not support that provider",
                    };
                    unanswered.push(no_answer(lookup, why, self.default_help.clone()));
                }
            }
        }
        let questions = open
            .iter()
            .map(|(lookup, source)| (Arc::clone(source), question(lookup)))
            .collect();
        for ((lookup, _), result) in open.iter().zip(query(questions, QUERY_TIMEOUT)) {
            match read(lookup, result, self.default_help.as_deref()) {
                Ok(answer) => answers.push((lookup.key.clone(), answer)),
                Err(found) => unanswered.push(*found),
            }
        }
        if unanswered.is_empty() {
            Ok(answers)
        } else {
            Err(unanswered)
        }
    }

    /// True for `meta.file` with a relative path that exists. Such a file is part of the project,
    /// so an edit is a change of the cluster. Without the file, as on a manager, the committed
    /// answer counts.
    fn reads_project_file(&self, lookup: &Lookup) -> bool {
        lookup.path.starts_with("file.")
            && argument(&lookup.args)
                .map(Path::new)
                .is_ok_and(|path| path.is_relative() && self.directory.join(path).is_file())
    }

    fn source(&self, lookup: &Lookup) -> Option<Arc<dyn MetadataSource>> {
        let root = lookup.path.split('.').next()?;
        self.sources
            .iter()
            .find(|source| source.name() == root)
            .cloned()
    }
}

/// Returns an answer with a typed value. `by` names its source in diagnostics.
fn data(value: Value, by: String) -> Answer {
    Answer {
        by,
        ..Answer::from(value)
    }
}

fn question(lookup: &Lookup) -> MetadataQuery {
    MetadataQuery {
        path: lookup
            .path
            .split_once('.')
            .map_or("", |(_, path)| path)
            .to_owned(),
        arguments: lookup.args.clone(),
        provider: lookup.provider.clone(),
    }
}

/// Converts an answer for the compiler. A missing value is `none` if the declared type allows it,
/// otherwise an error.
fn read(
    lookup: &Lookup,
    result: Result<MetadataAnswer, MetadataError>,
    default_help: Option<&str>,
) -> Result<Answer, Box<Diagnostic>> {
    let failed = |why: &str, help: Option<String>| {
        let help = help.or(default_help.map(str::to_owned));
        Box::new(no_answer(lookup, why, help))
    };
    let MetadataAnswer { value, by } = result.map_err(|error| failed(&error.why, error.help))?;
    match value {
        MetadataValue::Text(text) => Ok(Answer {
            value: ParamValue::Text(text),
            by,
            places: None,
        }),
        MetadataValue::Data(value) => Ok(data(value, by)),
        MetadataValue::Secret(text) if lookup.secret => read(
            lookup,
            Ok(MetadataAnswer::text(text.expose(), by)),
            default_help,
        ),
        MetadataValue::Secret(_) => Err(failed(
            &format!("the value is sensitive: it comes from {by}"),
            Some("declare its type as `secret<string>`".to_owned()),
        )),
        MetadataValue::Absent(why) if lookup.optional => Ok(data(Value::Null, why)),
        MetadataValue::Absent(why) => Err(failed(&why, suggested_fix(lookup))),
    }
}

/// Returns the suggested fix for a missing value, if the file itself declares the data source.
fn suggested_fix(lookup: &Lookup) -> Option<String> {
    let (root, _) = lookup.path.split_once('.')?;
    matches!(root, "env" | "file" | "http" | "terraform").then(|| {
        "to allow a missing value, add `?` to its type; the value is then `none`".to_owned()
    })
}

fn no_answer(lookup: &Lookup, why: &str, help: Option<String>) -> Diagnostic {
    let message = format!("meta.{}: {why}", lookup.key);
    let help = help.unwrap_or_else(|| match lookup.secret {
        true => "to check the file without this secret, add --metadata SNAPSHOT.json".to_owned(),
        false => format!(
            "add --metadata SNAPSHOT.json, with an answer for the key {:?}",
            lookup.key
        ),
    });
    Diagnostic::error(codes::NO_ANSWER, lookup.span, message).with_help(help)
}

/// Queries a round of data sources for tests. Only the simulated cloud is available, because its
/// answers are reproducible.
pub(crate) fn answer(lookups: &[Lookup]) -> Answers {
    let mut resolver = DataSourceResolver::for_file(Path::new(""));
    resolver.sources.retain(|source| source.name() == "sim");
    resolver.unknown = Unknown::OfATest;
    resolver.answer(lookups)
}
