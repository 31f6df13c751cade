//! Conversion of values to those of the graph.

use std::rc::Rc;

use kit_graph::Value as GraphValue;

use super::Evaluator;
use crate::hir::{Expr, Ty};
use crate::value::{Data, RuntimeValue, Value, show_value};

impl Evaluator<'_> {
    /// Converts a parameter or an answer of the type `ty` to the form in which a revision stores
    /// it. Unlike `to_graph`, it keeps a field that is `none` if its absence would mean a default.
    pub(crate) fn to_stored(&self, value: &Value, ty: &Ty) -> GraphValue {
        let program = self.program;
        match (&value.data, program.strip_optional(ty)) {
            (Data::List(items), Ty::List(of)) => {
                GraphValue::List(items.iter().map(|item| self.to_stored(item, of)).collect())
            }
            (Data::Map(entries), Ty::Map(of)) => {
                let entries = entries.iter();
                GraphValue::Map(
                    entries
                        .map(|(key, entry)| (key.to_string(), self.to_stored(entry, of)))
                        .collect(),
                )
            }
            (Data::Record(fields), Ty::Record(record)) => {
                let entry = |(name, value): &(_, Value)| {
                    let field = record.field(*name)?;
                    let default = field.default.map(|it| program.expr(it.module, it.expr));
                    let is_implied = value.is_none() && matches!(default, None | Some(Expr::None));
                    let key = program.names.text(*name).to_owned();
                    (!is_implied).then(|| (key, self.to_stored(value, &field.ty)))
                };
                GraphValue::Map(fields.iter().filter_map(entry).collect())
            }
            _ => self.to_graph(value),
        }
    }

    /// Converts a value to a value of the graph. The graph has no unknown values and no errors.
    pub(crate) fn to_graph(&self, value: &Value) -> GraphValue {
        let program = self.program;
        let convert = |value: &Value| self.to_graph(value);
        let entry = |(key, value): (&Rc<str>, &Value)| (key.to_string(), convert(value));
        let field = |(name, value): (&str, &Value)| (name.to_owned(), convert(value));
        match &value.data {
            Data::Bool(truth) => GraphValue::Bool(*truth),
            Data::Int(number) => GraphValue::Int(*number),
            Data::Str(text) => GraphValue::String(text.to_string()),
            Data::Ip(_) | Data::Cidr(_) | Data::Bytes(_) | Data::Duration(_) | Data::Percent(_) => {
                GraphValue::String(show_value(program, value))
            }
            Data::Range(first, last) => {
                GraphValue::List((*first..=*last).map(GraphValue::Int).collect())
            }
            Data::List(items) => GraphValue::List(items.iter().map(convert).collect()),
            Data::Map(entries) => GraphValue::Map(entries.iter().map(entry).collect()),
            Data::Record(fields) => GraphValue::Map(
                fields
                    .iter()
                    .filter(|(_, field)| !field.is_none())
                    .map(|(name, value)| field((program.names.text(*name), value)))
                    .collect(),
            ),
            Data::Config(config) => {
                GraphValue::Map(config.set_fields(program).map(field).collect())
            }
            Data::Script(script) => GraphValue::Script(Box::new(kit_graph::Script {
                text: script.text.to_string(),
                variables: script.variables.iter().map(entry).collect(),
            })),
            Data::Runtime(runtime) => match &**runtime {
                RuntimeValue::Field(_, address) => GraphValue::Ref(address.clone()),
                RuntimeValue::Concat(parts) => {
                    GraphValue::Concat(parts.iter().map(convert).collect())
                }
                RuntimeValue::Secret(name) => GraphValue::Secret(name.to_string()),
            },
            Data::Resource(resource) => GraphValue::Ref(self.address(*resource)),
            Data::None | Data::Error | Data::Missing | Data::Unknown(_) => GraphValue::Null,
        }
    }
}
