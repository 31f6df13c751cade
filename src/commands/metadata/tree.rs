//! `kitc metadata ls` and `tree`: list the declared data sources.

use std::io::Write as _;
use std::path::Path;

use itertools::Itertools as _;
use kit_compiler::{MetadataKind, MetadataNode};
use serde_json::json;

use super::{ListArgs, SourceArgs, no_path, query};
use crate::input::load::{cluster_file, load_program};
use crate::output::findings::Findings;
use crate::output::formats::{Format, column_width, json_line, nearest};
use crate::output::printable::printable;
use crate::{Console, Exit, Failure};

/// Prefixes of data sources that need no network, so that `tree` can show their values.
const CHEAP: [&str; 2] = ["env.", "sim."];

/// Lists the data sources directly below a path.
pub(super) fn ls(below: &ListArgs, console: &mut Console) -> Result<Exit, Failure> {
    let roots = roots(below.of.file.as_deref(), console)?;
    let found = at(&roots, &below.path)?;
    let out = console.out();
    if below.of.format == Format::Json {
        let names: Vec<_> = found
            .iter()
            .map(|node| json!({ "name": node.name, "path": node.path, "branch": is_branch(node) }))
            .collect();
        writeln!(out, "{:#}", json!(names))?;
        return Ok(Exit::Success);
    }
    for node in found {
        let mark = if is_branch(node) { "/" } else { "" };
        writeln!(out, "{}{mark}", node.name)?;
    }
    Ok(Exit::Success)
}

/// Shows all data sources below a path.
pub(super) fn tree(below: &ListArgs, console: &mut Console) -> Result<Exit, Failure> {
    let roots = roots(below.of.file.as_deref(), console)?;
    let found = at(&roots, &below.path)?;
    let mut lines = Vec::new();
    for node in &found {
        write_node(node, 0, &below.of, &mut lines);
    }
    let out = console.out();
    if below.of.format == Format::Json {
        let nodes: Vec<_> = found.iter().map(|node| in_json(node, &below.of)).collect();
        writeln!(out, "{:#}", json!(nodes))?;
        return Ok(Exit::Success);
    }
    let width = column_width(&lines);
    for (line, doc) in &lines {
        match doc {
            Some(doc) => writeln!(out, "{:width$}  ## {}", printable(line), printable(doc))?,
            None => writeln!(out, "{}", printable(line))?,
        }
    }
    Ok(Exit::Success)
}

/// Returns the data sources of a file, or of the standard library.
pub(super) fn roots(
    file: Option<&Path>,
    console: &mut Console,
) -> Result<Vec<MetadataNode>, Failure> {
    let mut findings = Findings::default();
    let root = match file {
        Some(file) => load_program(&cluster_file(file), &mut findings),
        None => Some(
            findings
                .sources
                .add("the standard library", query::all_modules()),
        ),
    };
    let nodes = root.map(|root| {
        let (nodes, found) = kit_compiler::metadata(&mut findings.sources, root);
        findings.add(found);
        nodes
    });
    findings.fail_on_errors(console)?;
    Ok(nodes.unwrap_or_default())
}

/// Returns the nodes below a path, or the leaf at the path.
fn at<'n>(roots: &'n [MetadataNode], path: &str) -> Result<Vec<&'n MetadataNode>, Failure> {
    let mut here: Vec<&MetadataNode> = roots.iter().collect();
    let mut walked = String::new();
    let words = path.strip_prefix("meta.").unwrap_or(path);
    for word in words.split(['.', '/']).filter(|word| !word.is_empty()) {
        let Some(found) = here.iter().copied().find(|node| node.name == word) else {
            let help = match nearest(word, here.iter().map(|node| node.name.as_str())) {
                Some(name) if walked.is_empty() => format!("did you mean {name}?"),
                Some(name) => format!("did you mean {walked}.{name}?"),
                None if !here.is_empty() => {
                    format!(
                        "available: {}",
                        here.iter().map(|node| &node.path).join(", ")
                    )
                }
                None if walked.is_empty() => "the file has no data sources".to_owned(),
                None => format!("{walked} is a value; print it with `kitc metadata cat {walked}`"),
            };
            return Err(no_path(words, help));
        };
        walked.clone_from(&found.path);
        match &found.kind {
            MetadataKind::Branch(inner) => here = inner.iter().collect(),
            MetadataKind::Leaf { .. } => return Ok(vec![found]),
        }
    }
    Ok(here)
}

fn is_branch(node: &MetadataNode) -> bool {
    matches!(node.kind, MetadataKind::Branch(_))
}

/// Formats a node and the nodes below it, one per line.
fn write_node(
    node: &MetadataNode,
    depth: usize,
    source_args: &SourceArgs,
    lines: &mut Vec<(String, Option<String>)>,
) {
    let indent = "  ".repeat(depth);
    let doc = node.doc.as_ref().map(|doc| doc.lines().join(" "));
    match &node.kind {
        MetadataKind::Branch(inner) => {
            lines.push((format!("{indent}{}", node.name), doc));
            for node in inner {
                write_node(node, depth + 1, source_args, lines);
            }
        }
        MetadataKind::Leaf { .. } => {
            let value = cheap_value(node, source_args).map(|value| match value {
                kit_graph::Value::Null => " = none".to_owned(),
                value => format!(" = {}", json_line(&value)),
            });
            lines.push((
                format!("{indent}{}{}", declaration(node), value.unwrap_or_default()),
                doc,
            ));
        }
    }
}

/// Formats the declaration of a leaf.
fn declaration(node: &MetadataNode) -> String {
    let MetadataKind::Leaf { ty, params, .. } = &node.kind else {
        return node.name.clone();
    };
    let params = params.as_ref().map(|params| {
        let mut params = params.iter().map(|param| match &param.default {
            Some(default) => format!("{}: {} = {default}", param.name, param.ty),
            None => format!("{}: {}", param.name, param.ty),
        });
        format!("({})", params.join(", "))
    });
    format!("{}{}: {ty}", node.name, params.unwrap_or_default())
}

/// Returns the value of a leaf, if it needs no network. None for a secret, and if there is no
/// answer.
fn cheap_value(node: &MetadataNode, source_args: &SourceArgs) -> Option<kit_graph::Value> {
    let MetadataKind::Leaf {
        params: None,
        secret: false,
        ..
    } = &node.kind
    else {
        return None;
    };
    if !CHEAP.iter().any(|cheap| node.path.starts_with(cheap)) {
        return None;
    }
    query::value_if_any(&node.path, source_args)
}

fn in_json(node: &MetadataNode, source_args: &SourceArgs) -> serde_json::Value {
    let mut entry = json!({ "name": node.name, "path": node.path, "documentation": node.doc });
    match &node.kind {
        MetadataKind::Branch(inner) => {
            entry["children"] = inner
                .iter()
                .map(|node| in_json(node, source_args))
                .collect();
        }
        MetadataKind::Leaf {
            ty,
            params,
            ambient,
            secret,
        } => {
            entry["type"] = ty.as_str().into();
            entry["ambient"] = (*ambient).into();
            entry["secret"] = (*secret).into();
            if let Some(params) = params {
                entry["parameters"] = params
                    .iter()
                    .map(|param| json!({ "name": param.name, "type": param.ty, "default": param.default }))
                    .collect();
            }
            if let Some(value) = cheap_value(node, source_args) {
                entry["value"] = json!(value);
            }
        }
    }
    entry
}
