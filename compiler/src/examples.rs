//! Example values of types, for messages and for commands that query nothing.

use kit_graph::{Properties, Value as GraphValue};

use crate::hir::{Lit, Program, Ty};

/// A placeholder for the answer of the data source `path`.
pub(crate) fn placeholder(program: &Program, ty: &Ty, path: &str) -> GraphValue {
    let of = |ty: &Ty| placeholder(program, ty, path);
    match program.strip(ty) {
        Ty::Opt(_) | Ty::None => GraphValue::Null,
        Ty::Bool => GraphValue::Bool(true),
        Ty::Int => GraphValue::Int(3),
        Ty::Lit(Lit::Int(number)) => GraphValue::Int(*number),
        Ty::Lit(Lit::Str(text)) => GraphValue::String(text.to_string()),
        Ty::Union(alternatives) => alternatives.first().map_or(GraphValue::Null, of),
        Ty::Secret(inner) => of(inner),
        Ty::List(element) => GraphValue::List(vec![of(element)]),
        Ty::Map(_) => GraphValue::Map(Properties::new()),
        Ty::Record(record) => {
            let fields = record.fields.iter();
            GraphValue::Map(
                fields
                    .map(|field| (program.names.text(field.name).to_owned(), of(&field.ty)))
                    .collect(),
            )
        }
        scalar => GraphValue::String(
            of_scalar(scalar).map_or_else(|| format!("placeholder for {path}"), str::to_owned),
        ),
    }
}

/// An example of a scalar type.
pub(crate) fn of_scalar(ty: &Ty) -> Option<&'static str> {
    Some(match ty {
        Ty::Bool => "true",
        Ty::Int => "3",
        Ty::Ip => "10.0.0.5",
        Ty::Cidr => "10.0.0.0/16",
        Ty::Bytes => "20GiB",
        Ty::Duration => "30s",
        Ty::Percent => "25%",
        _ => return None,
    })
}
