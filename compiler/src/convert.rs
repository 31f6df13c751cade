//! Conversion of parameters and answers of data sources to values.

use std::rc::Rc;

use kit_graph::Value as GraphValue;
use kit_lang::ast::LiteralValue;
use kit_lang::{Code, Diagnostic};

use crate::examples;
use crate::hir::{Lit, Program, Ty};
use crate::inputs::ParamValue;
use crate::places::{self, Places};
use crate::report::listed;
use crate::types::widen;
use crate::value::{Data, Origin, Script, Value};

/// The maximum number of errors in one value.
const MAX_PROBLEMS: usize = 20;

/// An error in a value from outside of the file.
#[derive(Debug)]
pub(crate) struct Problem {
    message: String,
    help: Option<String>,
    /// The path to the wrong part, in reverse.
    steps: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Problems(Vec<Problem>);

impl Problems {
    /// One problem in the value itself.
    fn new(message: String, help: Option<String>) -> Self {
        Self(vec![Problem {
            message,
            help,
            steps: Vec::new(),
        }])
    }

    /// The same problems in the value that has this value at `step`.
    fn inside(mut self, step: &str) -> Self {
        self.0
            .iter_mut()
            .for_each(|problem| problem.steps.push(step.to_owned()));
        self
    }

    /// One diagnostic for each problem: `` `rule.port`: expected int, found "a" ``.
    pub(crate) fn into_diagnostics(
        self,
        code: Code,
        places: &Places,
        subject: &str,
    ) -> Vec<Diagnostic> {
        let diagnostic = |problem: Problem| {
            let (mut path, mut places) = (subject.to_owned(), places);
            for step in problem.steps.iter().rev() {
                if !step.starts_with('[') {
                    path.push('.');
                }
                path.push_str(step);
                places = places.step(step);
            }
            Diagnostic::error(code, places.span, format!("`{path}`: {}", problem.message))
                .maybe_help(problem.help)
        };
        self.0.into_iter().map(diagnostic).collect()
    }
}

fn mismatch(program: &Program, ty: &Ty, found: &str) -> Problems {
    let example = match program.strip(ty) {
        Ty::List(_) => Some("'[…, …]'"),
        Ty::Map(_) | Ty::Record(_) => Some("'{\"name\": …}'"),
        scalar => examples::of_scalar(scalar),
    };
    let help = example.map(|example| format!("for example {example}"));
    Problems::new(
        format!(
            "expected {}, found {found}",
            program.show(&widen(program.strip(ty)))
        ),
        help,
    )
}

/// Collects the parts of a value, or the problems of all parts.
fn collect<T>(parts: impl Iterator<Item = Result<T, Problems>>) -> Result<Vec<T>, Problems> {
    let (mut all, mut problems) = (Vec::new(), Vec::new());
    for part in parts {
        match part {
            Ok(part) => all.push(part),
            Err(Problems(found)) => {
                problems.extend(found.into_iter().take(MAX_PROBLEMS - problems.len()))
            }
        }
    }
    if problems.is_empty() {
        Ok(all)
    } else {
        Err(Problems(problems))
    }
}

/// Converts text from the command line or the environment to a type.
fn from_text(program: &Program, text: &str, ty: &Ty, origin: Origin) -> Result<Value, Problems> {
    let value = |data| Ok(Value::new(data, origin));
    // Messages never show a part of a secret.
    let found = if program.holds_secret(ty) {
        "another value".to_owned()
    } else {
        format!("`{text}`")
    };
    let type_error = || mismatch(program, ty, &found);
    match program.strip(ty) {
        Ty::Str => value(Data::Str(text.into())),
        Ty::Lit(Lit::Str(allowed)) if **allowed == *text => value(Data::Str(text.into())),
        Ty::Lit(Lit::Int(allowed)) if text.parse() == Ok(*allowed) => value(Data::Int(*allowed)),
        Ty::Lit(_) => Err(type_error()),
        Ty::Script => value(script(text)?),
        Ty::Secret(inner) => {
            from_text(program, text, inner, origin).map_err(|_| invalid_secret(program, inner))
        }
        Ty::Opt(_) if text == "none" => value(Data::None),
        Ty::Opt(inner) => from_text(program, text, inner, origin),
        Ty::Union(alternatives) => union(program, alternatives, Some(text), origin, |one| {
            from_text(program, text, one, origin).ok()
        })
        .ok_or_else(type_error),
        Ty::List(_) | Ty::Map(_) | Ty::Record(_) => {
            match serde_json::from_str::<GraphValue>(text) {
                Ok(json) => from_data(program, &json, ty, origin, false),
                Err(_) => Err(mismatch(
                    program,
                    ty,
                    &format!("{found}, which is not JSON"),
                )),
            }
        }
        Ty::Error => value(Data::Error),
        scalar if scalar.is_scalar() => value(read_literal(text, scalar).ok_or_else(type_error)?),
        other => Err(Problems::new(
            format!("a {} cannot be a parameter", program.show(other)),
            None,
        )),
    }
}

/// Reads a scalar value that is not a string.
pub(crate) fn read_literal(text: &str, ty: &Ty) -> Option<Data> {
    if *ty == Ty::Bool {
        return text.parse().ok().map(Data::Bool);
    }
    if *ty == Ty::Int {
        return text.parse().ok().map(Data::Int);
    }
    let amount = |number: u64| i64::try_from(number).ok();
    match (ty, kit_lang::literal::read(text).ok()?) {
        (Ty::Ip, LiteralValue::Ip(ip)) => Some(Data::Ip(ip)),
        (Ty::Cidr, LiteralValue::Cidr(net)) => Some(Data::Cidr(net)),
        (Ty::Bytes, LiteralValue::Bytes(bytes)) => amount(bytes).map(Data::Bytes),
        (Ty::Duration, LiteralValue::DurationMs(duration_ms)) => {
            amount(duration_ms).map(Data::Duration)
        }
        (Ty::Percent, LiteralValue::Percent(percent)) => Some(Data::Percent(i64::from(percent))),
        _ => None,
    }
}

fn script(text: &str) -> Result<Data, Problems> {
    match kit_graph::check_script(text) {
        Ok(_) => Ok(Data::Script(Rc::new(Script::new(text.into())))),
        Err(reason) => Err(Problems::new(reason.to_string(), None)),
    }
}

/// Converts a value to the first alternative that fits. Literals come first, and strings last.
fn union(
    program: &Program,
    alternatives: &[Ty],
    text: Option<&str>,
    origin: Origin,
    read: impl Fn(&Ty) -> Option<Value>,
) -> Option<Value> {
    let is_string = |one: &Ty| matches!(program.strip(one), Ty::Str);
    let is_text = |one: &Ty| matches!(program.strip(one), Ty::Lit(Lit::Str(allowed)) if Some(&**allowed) == text);
    let text = text.map(|text| Value::new(Data::Str(text.into()), origin));
    if alternatives.iter().any(is_text) {
        return text;
    }
    let other = alternatives
        .iter()
        .filter(|one| !is_string(one))
        .find_map(read);
    other.or(text.filter(|_| alternatives.iter().any(is_string)))
}

/// Converts the text or the data of a parameter or an answer to a type. Other inputs are the error
/// value.
pub(crate) fn from_input(
    program: &Program,
    input: &ParamValue,
    ty: &Ty,
    origin: Origin,
    is_revision: bool,
) -> Result<Value, Problems> {
    match input {
        ParamValue::Text(text) => from_text(program, text, ty, origin),
        ParamValue::Data(value) => from_data(program, value, ty, origin, is_revision),
        ParamValue::InParamsFile | ParamValue::Refused | ParamValue::Unparsed => {
            Ok(Value::error(origin))
        }
    }
}

/// Converts JSON from a parameter file or the answer of a data source to a type. A parameter of an
/// earlier revision can have names of secrets, and scripts with variables.
pub(crate) fn from_data(
    program: &Program,
    value: &GraphValue,
    ty: &Ty,
    origin: Origin,
    is_revision: bool,
) -> Result<Value, Problems> {
    let from = |value: &GraphValue, ty: &Ty, step: &str| {
        from_data(program, value, ty, origin, is_revision).map_err(|problems| problems.inside(step))
    };
    let type_error = || mismatch(program, ty, &shown(program, value, ty));
    let stripped = program.strip(ty);
    let data = match (stripped, value) {
        (Ty::Error, _) => Data::Error,
        (Ty::Secret(_), GraphValue::Secret(name)) if is_revision => Data::secret(name.as_str()),
        (Ty::Script, GraphValue::Script(script)) if is_revision => revision_script(script, origin),
        (Ty::Opt(_), GraphValue::Null) => Data::None,
        (Ty::Opt(inner), _) => return from_data(program, value, inner, origin, is_revision),
        (Ty::Secret(inner), _) => {
            return from_data(program, value, inner, origin, is_revision)
                .map_err(|_| invalid_secret(program, inner));
        }
        (Ty::Bool, GraphValue::Bool(truth)) => Data::Bool(*truth),
        (Ty::Int, GraphValue::Int(number)) => Data::Int(*number),
        (Ty::Lit(Lit::Int(allowed)), GraphValue::Int(number)) if allowed == number => {
            Data::Int(*number)
        }
        (Ty::Str, GraphValue::String(text)) => Data::Str(text.as_str().into()),
        (Ty::Lit(Lit::Str(allowed)), GraphValue::String(text)) if **allowed == **text => {
            Data::Str(text.as_str().into())
        }
        (Ty::Script, GraphValue::String(text)) => script(text)?,
        // The answer of a data source, as a revision or a snapshot stores it.
        (Ty::Script, GraphValue::Script(stored)) if stored.variables.is_empty() => {
            script(&stored.text)?
        }
        (Ty::Ip | Ty::Cidr | Ty::Bytes | Ty::Duration | Ty::Percent, GraphValue::String(text)) => {
            return from_text(program, text, stripped, origin);
        }
        (Ty::Union(alternatives), _) => {
            let read = |one: &Ty| from_data(program, value, one, origin, is_revision).ok();
            let found = union(program, alternatives, value.as_str(), origin, read);
            return found.ok_or_else(type_error);
        }
        (Ty::List(element), GraphValue::List(items)) => {
            let items = items.iter().enumerate();
            Data::List(Rc::new(collect(
                items.map(|(at, item)| from(item, element, &places::element(at))),
            )?))
        }
        (Ty::Map(of), GraphValue::Map(entries)) => {
            let entries = collect(
                entries
                    .iter()
                    .map(|(key, entry)| match key.starts_with('$') {
                        true => Err(Problems::new(
                            format!("invalid key {key:?}: keys with `$` are reserved"),
                            None,
                        )),
                        false => Ok((Rc::from(key.as_str()), from(entry, of, key)?)),
                    }),
            );
            Data::map(entries?)
        }
        (Ty::Record(record), GraphValue::Map(entries)) => {
            let fields = entries.iter().map(|(key, entry)| {
                let Some(field) = program.names.find(key).and_then(|name| record.field(name))
                else {
                    let names = listed(program.field_names(record));
                    let help = Some(format!("fields: {names}"));
                    return Err(Problems::new("unknown field".to_owned(), help).inside(key));
                };
                Ok((field.name, from(entry, &field.ty, key)?))
            });
            Data::record(collect(fields)?)
        }
        _ => return Err(type_error()),
    };
    Ok(Value::new(data, origin))
}

/// A script of a revision, with its variables.
fn revision_script(script: &kit_graph::Script, origin: Origin) -> Data {
    let single = |value: &GraphValue| match value {
        GraphValue::Bool(truth) => Data::Bool(*truth),
        GraphValue::Int(number) => Data::Int(*number),
        GraphValue::String(text) => Data::Str(text.as_str().into()),
        GraphValue::Secret(name) => Data::secret(name.as_str()),
        // Parameters have no runtime fields.
        _ => Data::Error,
    };
    let variables = script
        .variables
        .iter()
        .map(|(name, value)| (name.as_str().into(), Value::new(single(value), origin)));
    Data::Script(Rc::new(Script {
        variables: variables.collect(),
        ..Script::new(script.text.as_str().into())
    }))
}

/// The error of a secret does not show its value.
fn invalid_secret(program: &Program, ty: &Ty) -> Problems {
    Problems::new(
        format!(
            "expected {}, found another value, which is secret",
            program.show(ty)
        ),
        None,
    )
}

/// A value in a message. A value near a secret is not shown.
fn shown(program: &Program, value: &GraphValue, ty: &Ty) -> String {
    match value {
        GraphValue::Null => "null".to_owned(),
        GraphValue::List(_) => "a list".to_owned(),
        GraphValue::Map(_) => "an object".to_owned(),
        _ if program.holds_secret(ty) => "another value".to_owned(),
        other => serde_json::to_string(other).unwrap_or_default(),
    }
}
