//! Query of a single data source: evaluates a path as if it were part of the file.

use std::path::Path;

use kit_compiler::{Evaluation, Inputs, MAX_LOOKUP_ROUNDS, evaluate};
use kit_graph::Value;
use kit_lang::ast::{AstNode as _, Decl, Expr};
use kit_lang::{Diagnostic, SourceId, Span};

use super::SourceArgs;
use crate::data_sources::{AnswerOrigin, DataSourceResolver};
use crate::input::load::{cluster_file, load, load_modules};
use crate::output::findings::Findings;
use crate::{Console, Failure, codes, files};

/// Name of the declaration that is added to the file for the query.
const NAME: &str = "kitc_asked";

/// Returns the text of a file that only uses all modules of the standard library.
pub(super) fn all_modules() -> String {
    kit_compiler::stdlib::MODULES
        .iter()
        .map(|module| format!("use {}\n", module.path))
        .collect()
}

/// A path that is added to the text of a file.
pub(super) struct Question {
    file: std::path::PathBuf,
    findings: Findings,
    inputs: Inputs,
    root: SourceId,
    /// Source of the argument, and its offset in the text of the file.
    path: SourceId,
    begins: u32,
}

impl Question {
    /// Creates the query of `path` in the file of `source_args`, or in the standard library.
    pub(super) fn read(path: &str, source_args: &SourceArgs) -> Result<Self, Failure> {
        let file = source_args.file.as_deref().map(cluster_file);
        let file = file.as_deref();
        let written = path.strip_prefix("meta.").unwrap_or(path);
        let mut findings = Findings::default();
        let (name, own) = match file {
            Some(file) => {
                let mut alone = kit_compiler::Sources::default();
                let (source, unreadable) = load(file, &mut alone);
                if let Some(unreadable) = unreadable {
                    return Err(Failure::new(unreadable.code, unreadable.message));
                }
                (alone.name(source).to_owned(), alone.text(source).to_owned())
            }
            None => ("the standard library".to_owned(), all_modules()),
        };
        let before = format!("{own}\nlet {NAME} = meta.");
        let text = format!("{before}{written}\n");
        is_path(&text, written)?;
        let root = findings.sources.add(name, text);
        let path = findings.sources.add("PATH", written);
        let begins = u32::try_from(before.len()).unwrap_or(u32::MAX);
        load_modules(
            file.unwrap_or(Path::new(files::STANDARD_INPUT)),
            root,
            &mut findings,
        );
        let (inputs, input_errors) = source_args.inputs().read(&mut findings.sources);
        findings.diagnostics.extend(input_errors);
        let file = file.unwrap_or(Path::new("")).to_owned();
        Ok(Self {
            file,
            findings,
            inputs,
            root,
            path,
            begins,
        })
    }

    /// Returns the answer and its origin. Prints all errors.
    pub(super) fn answered(
        &mut self,
        console: &mut Console,
    ) -> Result<(Value, Option<AnswerOrigin>), Failure> {
        self.findings.fail_on_errors(console)?;
        let mut resolver = DataSourceResolver::for_file(&self.file);
        match self.ask(&mut resolver) {
            Some(value) => Ok((value, resolver.into_origins().into_values().next_back())),
            None => {
                self.findings.show(console);
                Err(Failure::Reported)
            }
        }
    }

    fn ask(&mut self, resolver: &mut DataSourceResolver) -> Option<Value> {
        // One more than the rounds: the last iteration ends with a value or an error.
        for _ in 0..=MAX_LOOKUP_ROUNDS {
            match evaluate(&mut self.findings.sources, self.root, &self.inputs, NAME) {
                Evaluation::Done(value) => return Some(value),
                Evaluation::Failed(found) => {
                    self.found(found);
                    return None;
                }
                Evaluation::Need(lookups) => {
                    if let Some(secret) = lookups.iter().find(|lookup| lookup.secret) {
                        let found = Diagnostic::error(
                            codes::SECRET_NOT_SHOWN,
                            secret.span,
                            format!("meta.{} is a secret, which is never printed", secret.key),
                        );
                        self.add(found);
                        return None;
                    }
                    match resolver.answer(&lookups) {
                        Ok(answers) => self.inputs.answer(answers),
                        Err(unanswered) => {
                            unanswered.into_iter().for_each(|found| self.add(found));
                            return None;
                        }
                    }
                }
            }
        }
        None
    }

    fn found(&mut self, found: kit_compiler::Findings) {
        found
            .diagnostics
            .into_iter()
            .for_each(|found| self.add(found));
        self.findings.omitted += found.omitted;
    }

    /// Adds a diagnostic. Positions in the added declaration are moved to the argument.
    fn add(&mut self, mut found: Diagnostic) {
        let (root, path, begins) = (self.root, self.path, self.begins);
        let moved = |span: Span| match span.source == root && span.end > begins {
            true => Span {
                source: path,
                start: span.start.saturating_sub(begins),
                end: span.end.saturating_sub(begins),
            },
            false => span,
        };
        found.span = moved(found.span);
        for label in &mut found.labels {
            label.span = moved(label.span);
        }
        self.findings.diagnostics.push(found);
    }
}

/// Fails if the argument is not exactly one path.
fn is_path(text: &str, written: &str) -> Result<(), Failure> {
    let last = kit_lang::parse(text).file().declarations().last();
    let value = match last {
        Some(Decl::Let(value)) if value.name().is_some_and(|name| name.text() == NAME) => {
            value.value()
        }
        _ => None,
    };
    let is_one = value.is_some_and(|value| {
        matches!(value, Expr::Field(_) | Expr::Call(_))
            && value.syntax().text() == format!("meta.{written}").as_str()
    });
    if is_one {
        return Ok(());
    }
    Err(super::no_path(
        written,
        "write a path such as aws.region, with arguments if it needs them: 'aws.image(\"debian-13-*\")'".to_owned(),
    ))
}

/// Returns the answer of a path. None on any error.
pub(super) fn value_if_any(path: &str, source_args: &SourceArgs) -> Option<Value> {
    let mut question = Question::read(path, source_args).ok()?;
    if question.findings.has_errors() {
        return None;
    }
    question.ask(&mut DataSourceResolver::for_file(&question.file))
}
