//! Descriptions and choices of the parameters of a file, for forms such as that of CloudFormation.

use kit_lang::SourceId;
use kit_lang::ast::{AstNode as _, Decl};
use serde_json::{Value, json};

use crate::compile::load;
use crate::hir::{DefKind, Lit, Program, Ty};
use crate::report::Report;
use crate::sources::Sources;

/// Returns an object with the JSON Schema of each parameter, by name. It has only the keywords
/// `description` and `enum`, where they apply. The file must have no errors.
pub fn parameter_schemas(sources: &mut Sources, root: SourceId) -> Value {
    let declarations = sources.parse(root).file().declarations();
    let docs = Vec::from_iter(declarations.filter_map(|declaration| match &declaration {
        Decl::Param(param) => Some((param.name()?.text().to_owned(), declaration.doc()?)),
        _ => None,
    }));
    let (program, _) = load(sources, root, &mut Report::default());
    let mut schemas = json!({});
    for def in &program.module(0).defs {
        let DefKind::Param { ty, refinement, .. } = &def.kind else {
            continue;
        };
        let name = program.names.text(def.name);
        let doc = docs.iter().find(|(known, _)| known == name);
        let rule = refinement.as_ref();
        let rule = rule.and_then(|refinement| program.constant_message(refinement));
        let lines = doc.map(|(_, doc)| doc.as_str()).into_iter().chain(rule);
        let description = Some(Vec::from_iter(lines).join("\n")).filter(|text| !text.is_empty());
        schemas[name] = json!({ "description": description, "enum": choices(&program, ty) });
    }
    schemas
}

/// Returns the values of a union of literals.
fn choices(program: &Program, ty: &Ty) -> Option<Vec<Value>> {
    let literals = program
        .literals(ty)
        .filter(|_| matches!(program.strip(ty), Ty::Union(_)))?;
    let values = literals.iter().map(|literal| match literal {
        Lit::Str(text) => json!(&**text),
        Lit::Int(number) => json!(number),
    });
    Some(values.collect())
}
