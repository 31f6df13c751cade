//! Query of a single data source: evaluates a path as if it were part of the file.

use std::path::Path;

use kit_compiler::{Answer, Evaluation, Inputs, MAX_LOOKUP_ROUNDS, ParamValue, evaluate};
use kit_graph::Value;
use kit_lang::ast::{AstNode as _, Decl, Expr};
use kit_lang::{Diagnostic, SourceId, Span};

use crate::data_sources::{AnswerOrigin, DataSourceResolver};
use crate::input::arguments::InputArgs;
use crate::input::load::{load, load_modules};
use crate::output::findings::Findings;
use crate::{Console, Failure, codes, files};

/// Prefix of the values that operators set for a cluster.
const VARS: &str = "vars.";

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
    /// Source of the argument, a path or an assignment, and its offset in the text of the file.
    path: SourceId,
    begins: u32,
}

/// Form of the argument.
#[derive(Clone, Copy)]
enum Written<'t> {
    Path,
    /// An assignment to a path below `vars`.
    Assignment(&'t str),
}

impl Question {
    /// Creates the query of `path` in `file`, or in the standard library. Prints all errors.
    pub(super) fn new(
        path: &str,
        file: Option<&Path>,
        input_args: &InputArgs,
        console: &mut Console,
    ) -> Result<Self, Failure> {
        Self::read(path, Written::Path, file, input_args)?.validated(console)
    }

    /// Returns the query if it has no errors. Prints them otherwise.
    fn validated(self, console: &mut Console) -> Result<Self, Failure> {
        self.findings.fail_on_errors(console)?;
        Ok(self)
    }

    fn read(
        path: &str,
        by: Written<'_>,
        file: Option<&Path>,
        input_args: &InputArgs,
    ) -> Result<Self, Failure> {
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
        let (path, begins) = match by {
            Written::Path => (findings.sources.add("PATH", written), before.len()),
            Written::Assignment(text) => (
                findings.sources.add("NAME=VALUE", text),
                before.len() + VARS.len(),
            ),
        };
        let begins = u32::try_from(begins).unwrap_or(u32::MAX);
        load_modules(
            file.unwrap_or(Path::new(files::STANDARD_INPUT)),
            root,
            &mut findings,
        );
        let (inputs, input_errors) = input_args.read(&mut findings.sources);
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
        let mut resolver = DataSourceResolver::for_file(&self.file);
        match self.ask(&mut resolver) {
            Some(value) => Ok((value, resolver.into_origins().into_values().next_back())),
            None => {
                self.findings.show(console);
                Err(Failure::Reported)
            }
        }
    }

    /// Checks that `value` is a valid answer. Returns the name of the cluster.
    fn with_answer(&mut self, value: &str, console: &mut Console) -> Result<String, Failure> {
        let mut cluster = None;
        let length = self.findings.sources.text(self.path).len();
        let span = Span::from_bytes(self.path, length.saturating_sub(value.len())..length);
        let mut step = evaluate(&mut self.findings.sources, self.root, &self.inputs, NAME);
        if let Evaluation::Need(lookups) = &step {
            let answers: Vec<(String, Answer)> = lookups
                .iter()
                .map(|lookup| {
                    cluster.clone_from(&lookup.cluster);
                    let value = ParamValue::Text(value.to_owned());
                    (
                        lookup.key.clone(),
                        Answer {
                            value,
                            by: "this value".to_owned(),
                            span: Some(span),
                            parts: None,
                        },
                    )
                })
                .collect();
            self.inputs.answer(answers);
            step = evaluate(&mut self.findings.sources, self.root, &self.inputs, NAME);
        }
        if let Evaluation::Failed(mut found) = step {
            // Remove labels in the added declaration: the user did not write it.
            for one in &mut found.diagnostics {
                one.labels.retain(|label| {
                    label.span.source != self.root || label.span.end <= self.begins
                });
            }
            self.found(found);
            self.findings.show(console);
            return Err(Failure::Reported);
        }
        cluster.ok_or_else(|| {
            Failure::new(codes::NO_METADATA, "the cluster name is not known")
                .with_help("add --cluster NAME")
        })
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
pub(super) fn value_if_any(
    path: &str,
    file: Option<&Path>,
    input_args: &InputArgs,
) -> Option<Value> {
    let mut question = Question::read(path, Written::Path, file, input_args).ok()?;
    if question.findings.has_errors() {
        return None;
    }
    question.ask(&mut DataSourceResolver::for_file(&question.file))
}

/// Checks an assignment against the declarations of the file. Returns the name of the file's
/// cluster.
pub(super) fn checked_value(
    assignment: &str,
    file: &Path,
    input_args: &InputArgs,
    console: &mut Console,
) -> Result<String, Failure> {
    let (name, value) = assignment.split_once('=').unwrap_or((assignment, ""));
    let question = Question::read(
        &format!("{VARS}{name}"),
        Written::Assignment(assignment),
        Some(file),
        input_args,
    )?;
    question.validated(console)?.with_answer(value, console)
}
