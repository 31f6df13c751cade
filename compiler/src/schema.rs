//! JSON Schema of the parameters of a file. Editors use it to check and complete parameter files.

use std::collections::BTreeMap;

use kit_lang::SourceId;
use kit_lang::ast::{AstNode as _, Decl, doc_above};
use serde_json::{Value, json};

use crate::compile::{Findings, load};
use crate::eval::{Evaluator, Mode};
use crate::hir::{
    BinaryOp, DefKind, Expr, ExprId, Lit, Program, RecordTy, Refinement, Ty, UnaryOp,
};
use crate::inputs::{Inputs, SCHEMA_KEY};
use crate::report::Report;
use crate::sources::Sources;
use crate::walk::descendants;

/// Returns a JSON Schema (draft 2020-12) of an object with the parameters of a file.
///
/// Of the conditions after `where`, it has only constant bounds of integers, so the compiler may
/// refuse a value that it accepts. Secrets are never required, because they have other sources.
///
/// # Errors
/// The file's errors of syntax, names and types, and those of constant defaults.
pub fn parameter_schema(sources: &mut Sources, root: SourceId) -> Result<Value, Findings> {
    let declarations = sources.parse(root).file().declarations();
    let docs: BTreeMap<String, String> = declarations
        .filter(|one| matches!(one, Decl::Param(_)))
        .filter_map(|one| Some((one.name()?.text().to_owned(), doc_above(one.syntax())?)))
        .collect();
    let (mut report, inputs) = (Report::default(), Inputs::new());
    let (program, checked) = load(sources, root, &inputs, &mut report);
    if report.has_errors() {
        return Err(Findings::of(report));
    }
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, &inputs);
    let mut fields = vec![(SCHEMA_KEY, json!({ "type": "string" }), false)];
    for (param, def) in program.params(0) {
        let DefKind::Param {
            ty,
            default,
            refinement,
        } = &def.kind
        else {
            continue;
        };
        let name = program.def_name(param);
        let mut schema = of_refined(&program, ty, refinement.as_ref());
        if let Some(doc) = docs.get(name) {
            prepend_description(&mut schema, doc);
        }
        if default.is_some_and(|default| is_constant_data(&program, default)) {
            let value = evaluator.def_value(param);
            schema["default"] = json!(evaluator.to_stored(&value, ty));
        }
        let is_required =
            default.is_none() && !program.is_optional(ty) && !program.holds_secret(ty);
        fields.push((name, schema, is_required));
    }
    if report.has_errors() {
        return Err(Findings::of(report));
    }
    let mut schema = object(fields);
    schema[SCHEMA_KEY] = json!("https://json-schema.org/draft/2020-12/schema");
    schema["title"] = json!(format!("The parameters of {}", sources.name(root)));
    Ok(schema)
}

/// True if a default depends on no other value, and has the same JSON in graphs and parameter files.
fn is_constant_data(program: &Program, default: ExprId) -> bool {
    !descendants(program, 0, vec![default]).any(|expr| {
        matches!(
            expr,
            Expr::Def(_) | Expr::Meta(..) | Expr::CallFn { .. } | Expr::File(_) | Expr::Script(_)
        )
    })
}

/// The schema of an object. Each field has its name, its schema, and true if it is required.
fn object<'n>(fields: impl IntoIterator<Item = (&'n str, Value, bool)>) -> Value {
    let (mut properties, mut required) = (BTreeMap::new(), Vec::new());
    for (name, schema, is_required) in fields {
        properties.insert(name, schema);
        required.extend(is_required.then_some(name));
    }
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

/// The schema of a type, which is always an object. The checker limits the size of types.
fn of_type(program: &Program, ty: &Ty) -> Value {
    let inner = |ty: &Ty| of_type(program, ty);
    let text = |pattern: &str| json!({ "type": "string", "pattern": pattern });
    match ty {
        Ty::Alias(def) => match &program.def(*def).kind {
            DefKind::Type { ty, refinement } => of_refined(program, ty, refinement.as_ref()),
            _ => inner(program.alias_target(*def)),
        },
        Ty::Bool => json!({ "type": "boolean" }),
        Ty::Int => json!({ "type": "integer" }),
        Ty::Str | Ty::Script => json!({ "type": "string" }),
        Ty::Ip => text("^[0-9a-fA-F:.]+$"),
        Ty::Cidr => text("^[0-9a-fA-F:.]+/[0-9]{1,3}$"),
        Ty::Bytes => text("^[0-9]+(B|KiB|MiB|GiB|TiB)$"),
        Ty::Duration => text("^[0-9]+(ms|s|min|h|d)$"),
        Ty::Percent => text("^[0-9]+%$"),
        Ty::Lit(one) => json!({ "const": literal(one) }),
        Ty::List(element) => json!({ "type": "array", "items": inner(element) }),
        Ty::Map(entry) => json!({ "type": "object", "additionalProperties": inner(entry) }),
        Ty::Opt(some) => json!({ "anyOf": [inner(some), { "type": "null" }] }),
        Ty::Secret(of) => {
            let mut schema = inner(of);
            schema["writeOnly"] = json!(true);
            schema
        }
        Ty::Union(alternatives) => match program.literals(ty) {
            Some(all) => json!({ "enum": Vec::from_iter(all.iter().map(literal)) }),
            None => json!({ "anyOf": Vec::from_iter(alternatives.iter().map(inner)) }),
        },
        Ty::Record(record) => of_record(program, record),
        // A parameter file in JSON cannot have values of other types.
        _ => json!({ "not": {} }),
    }
}

fn of_record(program: &Program, record: &RecordTy) -> Value {
    object(record.fields.iter().map(|field| {
        let schema = of_refined(program, &field.ty, field.refinement.as_ref());
        (
            program.names.text(field.name),
            schema,
            !field.may_be_absent(),
        )
    }))
}

fn literal(literal: &Lit) -> Value {
    match literal {
        Lit::Str(text) => json!(&**text),
        Lit::Int(number) => json!(number),
    }
}

/// The schema of a type with the bounds of its condition, and with its message as the description.
fn of_refined(program: &Program, ty: &Ty, refinement: Option<&Refinement>) -> Value {
    let mut schema = of_type(program, ty);
    if let Some(&Refinement {
        module,
        condition,
        message,
        ..
    }) = refinement
    {
        add_bounds(program, module, condition, &mut schema);
        if let Some(Expr::Str(text)) = message.map(|message| program.expr(module, message)) {
            prepend_description(&mut schema, text);
        }
    }
    schema
}

fn prepend_description(schema: &mut Value, text: &str) {
    schema["description"] = match schema["description"].as_str() {
        Some(rest) => json!(format!("{text}\n{rest}")),
        None => json!(text),
    };
}

/// Narrows `minimum` and `maximum` by a condition such as `it > 3 && it <= 9`.
fn add_bounds(program: &Program, module: u16, condition: ExprId, schema: &mut Value) {
    let at = |expr: ExprId| program.expr(module, expr);
    let int = |expr: ExprId| match at(expr) {
        Expr::Int(number) => Some(*number),
        Expr::Unary {
            op: UnaryOp::Negate,
            operand,
        } if let Expr::Int(number) = at(*operand) => number.checked_neg(),
        _ => None,
    };
    let &Expr::Binary { op, left, right } = at(condition) else {
        return;
    };
    let (minimum, maximum) = match op {
        BinaryOp::And => {
            add_bounds(program, module, left, schema);
            return add_bounds(program, module, right, schema);
        }
        _ if !matches!(at(left), Expr::Local(_)) => return,
        BinaryOp::In if let Some((first, last)) = at(right).as_range() => (int(first), int(last)),
        BinaryOp::Greater => (int(right).map(|bound| bound.saturating_add(1)), None),
        BinaryOp::GreaterOrEqual => (int(right), None),
        BinaryOp::Less => (None, int(right).map(|bound| bound.saturating_sub(1))),
        BinaryOp::LessOrEqual => (None, int(right)),
        _ => return,
    };
    if let Some(minimum) = minimum.into_iter().chain(schema["minimum"].as_i64()).max() {
        schema["minimum"] = json!(minimum);
    }
    if let Some(maximum) = maximum.into_iter().chain(schema["maximum"].as_i64()).min() {
        schema["maximum"] = json!(maximum);
    }
}
