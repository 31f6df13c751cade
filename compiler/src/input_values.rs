//! Values of parameters: from flags, variables, files and earlier revisions.

use std::collections::BTreeMap;

use kit_lang::{Diagnostic, Span};

use crate::hir::{DefKind, ExprId, Program, Ty};
use crate::inputs::{InputSource, Inputs, ParamInput, ParamValue};
use crate::places::Places;
use crate::report::{Report, nearest};
use crate::sources::Sources;
use crate::value::{Origin, Value};
use crate::{codes, convert, diagnostics};

#[derive(Debug, Clone)]
pub(crate) enum InputValue {
    Known(Value),
    /// An expression of a parameter file.
    Written(u16, ExprId),
}

/// The value of a parameter.
#[derive(Debug, Clone)]
pub(crate) struct ParamBinding {
    pub(crate) value: InputValue,
    pub(crate) places: Places,
}

/// Hides the values of secrets in the text of diagnostics. A value for an unknown parameter may be
/// a secret, too.
pub(crate) fn hide_inputs(program: &Program, sources: &mut Sources, inputs: &Inputs) {
    let answers = inputs.answers.iter().filter_map(|(key, answer)| {
        let span = answer.places.as_ref()?.span;
        program.is_secret_lookup(key).then_some(span)
    });
    let params = inputs
        .params
        .iter()
        .filter(|(name, _)| program.may_be_secret(name))
        .map(|(_, input)| input.places.span);
    sources.hide_each(answers.chain(params));
}

/// Converts the values to the types of the parameters. Keys are indexes of definitions.
pub(crate) fn input_params(
    program: &Program,
    inputs: &Inputs,
    report: &mut Report,
) -> BTreeMap<u32, ParamBinding> {
    let mut parameters = BTreeMap::new();
    for (name, input) in &inputs.params {
        let Some((def, ty)) = program.param_named(name) else {
            if !matches!(input.value, ParamValue::Unparsed) && !program.may_be_in_secret(input.name)
            {
                let known = program
                    .params(0)
                    .map(|(_, def)| program.names.text(def.name));
                if input.by != InputSource::Variable
                    && !report.is_full()
                    && let Some((near, _)) = nearest(name, known.clone())
                    && let Some((def, _)) = program.param_named(near)
                {
                    // A parameter with a misspelt name is not missing.
                    let value = InputValue::Known(Value::error(Origin::param(def)));
                    parameters.entry(def.index).or_insert(ParamBinding {
                        value,
                        places: input.places.clone(),
                    });
                }
                unknown_parameter(name, input, known, report);
            }
            continue;
        };
        let (origin, declared) = (Origin::param(def), program.def_span(def));
        let value = if !check_source(program, ty, declared, name, input, report) {
            InputValue::Known(Value::error(origin))
        } else if input.value == ParamValue::InParamsFile {
            let Some((module, value)) = program.value_in_params_file(input.name.source, name)
            else {
                continue;
            };
            InputValue::Written(module, value)
        } else {
            let is_revision = input.by == InputSource::Revision;
            let value = convert::from_input(program, &input.value, ty, origin, is_revision);
            InputValue::Known(value.unwrap_or_else(|problems| {
                for error in problems.into_diagnostics(codes::PARAM_TYPE, &input.places, name) {
                    report.push(error.with_label(declared, "declared here"));
                }
                Value::error(origin)
            }))
        };
        parameters.insert(
            def.index,
            ParamBinding {
                value,
                places: input.places.clone(),
            },
        );
    }
    if inputs.is_preview {
        add_secret_placeholders(program, &mut parameters);
    }
    parameters
}

/// Gives each required parameter with a secret a value that has only the name of the secret.
fn add_secret_placeholders(program: &Program, parameters: &mut BTreeMap<u32, ParamBinding>) {
    for (param, def) in program.params(0) {
        let DefKind::Param {
            ty, default: None, ..
        } = &def.kind
        else {
            continue;
        };
        if program.is_optional(ty) {
            continue;
        }
        let Some(names) = secret_names(program, ty, program.def_name(param)) else {
            continue;
        };
        let names = ParamValue::Data(names);
        if let Ok(value) = convert::from_input(program, &names, ty, Origin::param(param), true) {
            parameters.entry(param.index).or_insert(ParamBinding {
                value: InputValue::Known(value),
                places: Places::at(program.def_span(param)),
            });
        }
    }
}

/// Returns the value of a secret, or of a record of secrets, as a revision stores it. None for a
/// type with other parts, such as the keys of a map: the graph may depend on them.
fn secret_names(program: &Program, ty: &Ty, name: &str) -> Option<kit_graph::Value> {
    match program.strip(ty) {
        Ty::Secret(_) => Some(kit_graph::Value::Secret(name.to_owned())),
        Ty::Record(record) if program.holds_secret(ty) => {
            let fields = record.fields.iter().map(|field| {
                let key = program.names.text(field.name);
                let value = secret_names(program, &field.ty, &format!("{name}.{key}"))?;
                Some((key.to_owned(), value))
            });
            Some(kit_graph::Value::Map(fields.collect::<Option<_>>()?))
        }
        _ => None,
    }
}

/// Reports a value for an unknown parameter. An environment variable may be for another file, so
/// only a similar name gives a warning.
fn unknown_parameter<'n>(
    name: &str,
    input: &ParamInput,
    known: impl Iterator<Item = &'n str>,
    report: &mut Report,
) {
    if input.by != InputSource::Variable {
        // A flag is not a file, so there is no fix.
        report.push_with(|| Diagnostic {
            fix: None,
            ..diagnostics::unknown_parameter(input.name, name, known)
        });
    } else if let Some((near, _)) = nearest(name, known) {
        let message = format!("this variable has no effect: the file has no parameter `{name}`");
        report.warn(
            codes::VARIABLE_UNUSED,
            input.places.span,
            message,
            format!("did you mean `{near}`?"),
        );
    }
}

/// Checks that a secret is not exposed by the way it is given, and that a value from a private
/// source is declared as a secret.
fn check_source(
    program: &Program,
    ty: &Ty,
    declared: Span,
    name: &str,
    input: &ParamInput,
    report: &mut Report,
) -> bool {
    let error = match (input.by, program.holds_secret(ty)) {
        (InputSource::Flag, true) => {
            let message =
                format!("the secret `{name}` is visible in the process list and the shell history");
            let help = format!("use --secret {name}=@FILE or --secret {name}=env:VARIABLE");
            report.warn(codes::SECRET_IN_FLAG, input.places.span, message, help);
            return true;
        }
        (InputSource::File { private: false }, true) => {
            let message = format!("other users can read the file with the secret `{name}`");
            Diagnostic::error(codes::SECRET_EXPOSED, input.places.span, message)
                .with_help(format!("use chmod 600, or --secret {name}=@FILE"))
        }
        (InputSource::Secret, false) => {
            let message = format!("the parameter `{name}` is not declared as a secret");
            Diagnostic::error(codes::NO_SECRET, input.places.span, message).with_help(format!(
                "declare it as `{name}: secret<{}>`, or use --set",
                program.show(ty)
            ))
        }
        _ if let Some(error) = program.revealed_input(name, ty, input) => error,
        _ => return true,
    };
    report.push(error.with_label(declared, "declared here"));
    false
}
