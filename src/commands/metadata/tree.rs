//! The data sources as a tree of directories and values.

use std::collections::BTreeMap;
use std::io::{self, Write as _};

use itertools::Itertools as _;
use kit_graph::Value;
use serde::Serialize;

use super::scope::Scope;
use super::{literal, query, split_arguments};
use crate::output::findings::Findings;
use crate::output::formats::{Format, write_json};
use crate::output::printable::printable_line;
use crate::{Console, Failure, codes};

/// Prefixes of data sources that need no network, so that `tree` can show their values.
const LOCAL: [&str; 2] = ["env.", "sim."];

/// Width of the longest declaration that still moves the column of the documentation.
const MAX_ALIGNED_WIDTH: usize = 60;

/// A directory, a data source, or a committed answer.
#[derive(Default, Serialize)]
struct Entry {
    /// The path with dots. That of a committed answer has its arguments.
    path: String,
    directory: bool,
    #[serde(rename = "type")]
    ty: Option<String>,
    parameters: Option<Vec<String>>,
    documentation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
}

/// Entries by the names in their paths, so that a directory comes just before its contents.
#[derive(Default)]
pub(super) struct Tree(BTreeMap<Vec<String>, Entry>);

impl Tree {
    /// Reads the declarations and the committed answers. Prints the errors of a file.
    pub(super) fn read(scope: &Scope, console: &mut Console) -> Result<Self, Failure> {
        let (mut tree, mut findings) = (Self::default(), Findings::default());
        if let Some(root) = scope.load(&mut findings) {
            let (declared, found) = kit_compiler::data_sources(&mut findings.sources, root);
            findings.add(found);
            for source in declared {
                let entry = tree.entry(&names_in(&source.path));
                entry.directory = source.ty.is_none();
                (entry.ty, entry.parameters, entry.documentation) =
                    (source.ty, source.params, source.doc);
            }
        }
        findings.fail_on_errors(console)?;
        for (key, value) in scope.committed_answers() {
            let names = names_in(&key);
            for depth in 1..names.len() {
                tree.entry(&names[..depth]).directory = true;
            }
            tree.entry(&names).value = Some(value);
        }
        Ok(tree)
    }

    fn entry(&mut self, names: &[String]) -> &mut Entry {
        self.0.entry(names.to_vec()).or_insert_with(|| Entry {
            path: names.join("."),
            ..Entry::default()
        })
    }

    /// Returns the contents of the directory at `path`, or the one entry there.
    pub(super) fn below(self, path: &str) -> Result<Self, Failure> {
        let names = names_in(path);
        let depth = match self.0.get(&names) {
            None if names.is_empty() => 0,
            None => return Err(self.unknown(path)),
            Some(entry) => names.len() - usize::from(!entry.directory),
        };
        let inside = self
            .0
            .into_iter()
            .filter(|(key, _)| key.starts_with(&names) && key.len() > depth);
        Ok(Self(
            inside
                .map(|(key, entry)| (key[depth..].to_vec(), entry))
                .collect(),
        ))
    }

    /// Returns the query for the path of `cat`. Adds the parentheses of a call without arguments.
    pub(super) fn key_of(&self, path: &str) -> Result<String, Failure> {
        let (entry, call) = (self.0.get(&names_in(path)), format!("{path}()"));
        if path.is_empty() || entry.is_some_and(|entry| entry.directory) {
            let why = format!("/{} is a directory", path.replace('.', "/"));
            return Err(
                Failure::new(codes::NO_METADATA, why).with_help(self.contents(&names_in(path)))
            );
        }
        if entry.is_some_and(|entry| entry.parameters.is_some())
            || self.0.contains_key(&names_in(&call))
        {
            return Ok(call);
        }
        // Arguments and fields of the value may follow a declared path.
        let names = names_in(split_arguments(path).0);
        let is_declared = self
            .0
            .iter()
            .any(|(key, entry)| entry.ty.is_some() && names.starts_with(key));
        if entry.is_none() && !is_declared {
            return Err(self.unknown(path));
        }
        if entry.is_none() && !query::is_path(path) {
            let why = format!("expected one path, found {}", printable_line(path));
            return Err(Failure::new(codes::NO_METADATA, why)
                .with_help("write arguments as in a file: 'sim/image(\"debian-13\")'"));
        }
        Ok(path.to_owned())
    }

    fn unknown(&self, path: &str) -> Failure {
        let mut parent = names_in(path);
        while !parent.is_empty() && !self.0.get(&parent).is_some_and(|entry| entry.directory) {
            parent.pop();
        }
        let mut help = self.contents(&parent);
        if parent.is_empty() {
            help.push_str("; --file FILE selects the data sources of a file");
        }
        Failure::new(
            codes::NO_METADATA,
            format!("unknown data source {}", printable_line(path)),
        )
        .with_help(help)
    }

    /// Describes what a directory contains, for a message.
    fn contents(&self, directory: &[String]) -> String {
        let entries = self.0.keys().filter_map(|key| key.split_last());
        let names = entries
            .filter(|(_, parent)| *parent == directory)
            .map(|(name, _)| printable_line(name))
            .join(", ");
        match names.as_str() {
            "" => format!("/{} is empty", directory.join("/")),
            _ => format!("/{} has {names}", directory.join("/")),
        }
    }

    /// Adds the values that need neither arguments nor a network. Secrets and failed queries get none.
    pub(super) fn add_local_values(&mut self, scope: &Scope) {
        for entry in self.0.values_mut() {
            let is_local = LOCAL.iter().any(|prefix| entry.path.starts_with(prefix));
            if is_local && entry.ty.is_some() && entry.parameters.is_none() {
                entry.value = query::answer(scope, &entry.path).ok();
            }
        }
    }

    /// Prints the names of the top level.
    pub(super) fn list(mut self, format: Format, console: &mut Console) -> io::Result<()> {
        self.0.retain(|names, _| names.len() == 1);
        if format == Format::Json {
            return self.show(format, console);
        }
        for (names, entry) in &self.0 {
            let mark = if entry.directory { "/" } else { "" };
            writeln!(console.out(), "{}{mark}", printable_line(&names[0]))?;
        }
        Ok(())
    }

    /// Prints all entries, with their types, values and documentation.
    pub(super) fn show(&self, format: Format, console: &mut Console) -> io::Result<()> {
        if format == Format::Json {
            return write_json(console.out(), &self.0.values().collect_vec());
        }
        let lines = self
            .0
            .iter()
            .map(|(names, entry)| entry.line(names))
            .collect_vec();
        let widths = lines.iter().map(|line| line.chars().count());
        let width = widths
            .filter(|width| *width <= MAX_ALIGNED_WIDTH)
            .max()
            .unwrap_or(0);
        for (line, entry) in lines.into_iter().zip(self.0.values()) {
            let line = match &entry.documentation {
                Some(text) => format!("{line:width$}  ## {}", text.lines().join(" ")),
                None => line,
            };
            writeln!(console.out(), "{}", printable_line(&line))?;
        }
        Ok(())
    }
}

impl Entry {
    /// Formats it as a declaration with its value, indented by the number of `names`.
    fn line(&self, names: &[String]) -> String {
        let mut line = "  ".repeat(names.len() - 1);
        line.extend(names.last().cloned());
        line.extend(self.directory.then_some('/'));
        line.extend(
            self.parameters
                .iter()
                .map(|all| format!("({})", all.join(", "))),
        );
        line.extend(self.ty.iter().map(|ty| format!(": {ty}")));
        line.extend(
            self.value
                .iter()
                .map(|value| format!(" = {}", literal(value))),
        );
        line
    }
}

/// Splits a path at its dots. Arguments belong to the last name.
fn names_in(path: &str) -> Vec<String> {
    if path.is_empty() {
        return Vec::new();
    }
    let dots = split_arguments(path).0.matches('.').count();
    path.splitn(dots + 1, '.').map(str::to_owned).collect()
}
