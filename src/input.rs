//! A cluster file with its parameters, and its compilation to the resource graph.

pub(crate) mod arguments;
pub(crate) mod environment;
pub(crate) mod find_files;
pub(crate) mod former_secrets;
pub(crate) mod load;
pub(crate) mod policies;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_compiler::{Compiled, Inputs, Lookup, Sources, Step};
use kit_graph::{Graph, Value};
use kit_lang::SourceId;
use kit_lang::ast::{AstNode as _, Decl};

use self::load::{cluster_file, cluster_file_of, load_program};
use crate::data_sources::{Answers, DataSourceResolver};
use crate::input::arguments::InputArgs;
use crate::output::findings::Findings;
use crate::output::printable::printable;
use crate::{Console, Failure};

/// A file and its inputs.
#[derive(Clone, Args)]
pub(crate) struct Input {
    /// Cluster file or environment file; - reads standard input
    pub(crate) file: PathBuf,

    #[command(flatten)]
    pub(crate) input_args: InputArgs,
}

impl Input {
    /// Combines a file with its inputs.
    pub(crate) fn new(file: PathBuf, input_args: InputArgs) -> Input {
        Input { file, input_args }
    }

    /// Returns the inputs, with the file itself if that is an environment file.
    pub(crate) fn all_inputs(&self) -> InputArgs {
        match cluster_file_of(&self.file) {
            Some(_) => self.input_args.clone().with_environment(&self.file),
            None => self.input_args.clone(),
        }
    }

    /// Compiles the file. Prints all diagnostics.
    pub(crate) fn graph(&self, console: &mut Console) -> Result<Graph, Failure> {
        let mut resolver = DataSourceResolver::for_file(&self.file);
        Ok(self.built(&mut resolver, console)?.graph)
    }

    /// Compiles the file without a network. Data sources that need one get placeholders.
    pub(crate) fn compile_offline(&self, console: &mut Console) -> Result<Compiled, Failure> {
        let mut resolver = DataSourceResolver::for_file(&self.file).offline();
        let built = self.built(&mut resolver, console)?;
        if !resolver.placeholders.is_empty() {
            let keys = resolver.placeholders.iter().join(", ");
            writeln!(
                console.err(),
                "no network is used: placeholder values for {}; --metadata SNAPSHOT.json gives the real ones",
                printable(&keys)
            )?;
        }
        Ok(built)
    }

    /// Compiles the file. Prints all diagnostics.
    pub(crate) fn built(
        &self,
        resolver: &mut DataSourceResolver,
        console: &mut Console,
    ) -> Result<Compiled, Failure> {
        let mut findings = Findings::default();
        let built = self.read(&mut findings).and_then(|(root, mut inputs)| {
            findings.compile(root, &mut inputs, |lookups| resolver.answer(lookups))
        });
        if built.is_some() && !resolver.placeholders.is_empty() {
            // The real answer may meet the rule.
            findings
                .diagnostics
                .retain(|warning| !warning.message.contains("placeholder for "));
        }
        findings.show(console);
        built.ok_or(Failure::Reported)
    }

    /// Compiles the file, although secrets may be missing: a backup has all except its own.
    pub(crate) fn with_given_secrets(&self, console: &mut Console) -> Result<Compiled, Failure> {
        let (mut findings, mut resolver) = (
            Findings::default(),
            DataSourceResolver::for_file(&self.file),
        );
        let built = self.read(&mut findings).and_then(|(root, mut inputs)| {
            for name in required_secrets(findings.sources.text(root)) {
                inputs.add_committed(
                    &mut findings.sources,
                    "the backup",
                    &name,
                    Value::Secret(name.clone()),
                );
            }
            findings.compile(root, &mut inputs, |lookups| resolver.answer(lookups))
        });
        findings.show(console);
        built.ok_or(Failure::Reported)
    }

    /// Reads the file and its inputs. None if either has errors.
    pub(crate) fn read(&self, findings: &mut Findings) -> Option<(SourceId, Inputs)> {
        let cluster = cluster_file(&self.file);
        let root = load_program(&cluster, findings);
        let (inputs, input_errors) = self.all_inputs().read(&mut findings.sources);
        findings.diagnostics.extend(input_errors);
        let root = root?;
        findings
            .diagnostics
            .extend(self.input_args.other_environments(&cluster, root));
        if findings.has_errors() {
            // Report all other errors of the file and its inputs in the same run.
            let found = kit_compiler::check_with(&mut findings.sources, root, &inputs);
            findings.add(found);
            return None;
        }
        Some((root, inputs))
    }
}

/// Returns the names of the parameters of the type `secret<string>`.
fn required_secrets(text: &str) -> Vec<String> {
    let parse = kit_lang::parse(text);
    let names = parse
        .file()
        .declarations()
        .filter_map(|declaration| match declaration {
            Decl::Param(param)
                if param.ty()?.syntax().text() == "secret<string>" && param.default().is_none() =>
            {
                Some(param.name()?.text().to_string())
            }
            _ => None,
        });
    names.collect()
}

impl Findings {
    /// Like [`compile_with_lookups`], and adds the diagnostics.
    pub(crate) fn compile(
        &mut self,
        root: SourceId,
        inputs: &mut Inputs,
        answer: impl FnMut(&[Lookup]) -> Answers,
    ) -> Option<Compiled> {
        match compile_with_lookups(&mut self.sources, root, inputs, answer) {
            Ok(mut compiled) => {
                self.diagnostics.append(&mut compiled.warnings);
                Some(compiled)
            }
            Err(found) => {
                self.add(found);
                None
            }
        }
    }
}

/// Compiles the source `root`, and calls `answer` for each round of queries of data sources.
pub(crate) fn compile_with_lookups(
    sources: &mut Sources,
    root: SourceId,
    inputs: &mut Inputs,
    mut answer: impl FnMut(&[Lookup]) -> Answers,
) -> Result<Compiled, kit_compiler::Findings> {
    let unanswered = |diagnostics| kit_compiler::Findings {
        diagnostics,
        omitted: 0,
    };
    // Terminates: the compiler limits the rounds.
    loop {
        match kit_compiler::compile(sources, root, inputs) {
            Step::Done(compiled) => return Ok(*compiled),
            Step::Failed(found) => return Err(found),
            Step::Need(lookups) => inputs.answer(answer(&lookups).map_err(unanswered)?),
        }
    }
}
