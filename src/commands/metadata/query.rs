//! Query of one data source. The compiler evaluates it as a constant at the end of the file, so its
//! arguments and its answer get the same checks as in `kitc plan`.

use std::path::Path;

use kit_compiler::{Inputs, Lookup, QueryStep, evaluate_query};
use kit_graph::Value;
use kit_lang::ast::{AstNode as _, Decl, Expr};
use kit_lang::{Diagnostic, SourceId, Span};
use kit_loader::Project;
use kit_model::Kitc;

use super::scope::Scope;
use crate::codes;
use crate::data_sources::{Answers, DataSourceResolver};
use crate::input::load::{cluster_file, load_modules};
use crate::output::findings::Findings;

/// Name of that constant.
const NAME: &str = "kitc_metadata_query";

/// True if `key` is one path with its arguments, and no other expression.
pub(super) fn is_path(key: &str) -> bool {
    let query = format!("meta.{key}");
    let parsed = kit_lang::parse(&format!("let {NAME} = {query}\n"));
    let Some(Decl::Let(constant)) = parsed.file().declarations().next() else {
        return false;
    };
    constant.value().is_some_and(|value| {
        matches!(value, Expr::Field(_) | Expr::Call(_)) && value.syntax().text() == query.as_str()
    })
}

/// Returns the answer for a key such as `sim.image("debian-13")`, or else the errors.
pub(super) fn answer(scope: &Scope, key: &str) -> Result<Value, Box<Findings>> {
    if let Some(value) = scope.committed_answers().remove(key) {
        return Ok(value);
    }
    let mut findings = Box::<Findings>::default();
    let Some(file) = scope.load(&mut findings) else {
        return Err(findings);
    };
    let sources = &mut findings.sources;
    let before = format!("{}\nlet {NAME} = meta.", sources.text(file));
    let name = sources.name(file).to_owned();
    let root = sources.add(name, format!("{before}{key}\n"));
    if let Some(value) = evaluate(scope, root, &mut findings) {
        return Ok(value);
    }
    // The user has written an argument, and no line of the file.
    let argument = findings.sources.add("PATH", key);
    for found in &mut findings.diagnostics {
        let labels = found.labels.iter_mut().map(|label| &mut label.span);
        for span in labels.chain([&mut found.span]) {
            let bytes = span.bytes();
            if span.source == root && bytes.end > before.len() {
                let moved = |at: usize| at.saturating_sub(before.len()).min(key.len());
                *span = Span::from_bytes(argument, moved(bytes.start)..moved(bytes.end));
            }
        }
    }
    Err(findings)
}

fn evaluate(scope: &Scope, root: SourceId, findings: &mut Findings) -> Option<Value> {
    let without_file = || DataSourceResolver::for_file(Path::new(""));
    let (mut inputs, mut resolver) = match scope {
        Scope::File(input) => {
            let file = cluster_file(&input.file);
            load_modules(&Project::of(&file), &file, root, findings);
            let (inputs, errors) = input.all_inputs().read(&mut findings.sources);
            findings.diagnostics.extend(errors);
            (inputs, DataSourceResolver::for_file(&file))
        }
        Scope::Cluster(committed) => (
            Inputs::new(),
            without_file().keeping(committed.label(), scope.committed_answers()),
        ),
        Scope::Library => (Inputs::new(), without_file()),
    };
    // Terminates: each round answers one of the lookups in the query, or fails.
    loop {
        // Also after errors of the inputs, because the compiler hides their secrets in the sources.
        match evaluate_query(&mut findings.sources, root, &inputs, NAME) {
            QueryStep::Failed(found) => {
                findings.add(found);
                return None;
            }
            _ if findings.has_errors() => return None,
            QueryStep::Done(value) => return Some(value),
            QueryStep::Need(lookups) => match ask(scope, lookups, &mut resolver) {
                Ok(answers) => inputs.answer(answers),
                Err(errors) => {
                    findings.diagnostics.extend(errors);
                    return None;
                }
            },
        }
    }
}

/// Queries a round of data sources. Never reads a secret.
fn ask(scope: &Scope, mut lookups: Vec<Lookup>, resolver: &mut DataSourceResolver) -> Answers {
    for lookup in &mut lookups {
        if lookup.secret {
            let why = format!("meta.{} is a secret, which is never printed", lookup.key);
            return Err(vec![Diagnostic::error(
                codes::SECRET_NOT_SHOWN,
                lookup.span,
                why,
            )]);
        }
        if let Scope::Cluster(committed) = scope
            && !lookup.ambient
        {
            lookup.provider = Some(committed.graph.cluster.provider.clone());
        }
    }
    let lacks_provider = lookups
        .iter()
        .any(|it| !it.ambient && it.provider.is_none());
    resolver.default_help = Some(match lacks_provider {
        true => "to use the settings of a provider, add --file FILE or --cluster NAME".to_owned(),
        false => format!("`{}` describes the data sources", Kitc::DataSources),
    });
    resolver.answer(&lookups)
}
