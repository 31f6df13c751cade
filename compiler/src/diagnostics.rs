//! Messages that several rules report. The others are written where their rule is checked.

use itertools::Itertools as _;
use kit_lang::{Diagnostic, Span};

use crate::hir::{FieldTy, MAX_DEPENDENCY_DEPTH, Program, SymbolKind};
use crate::report::{listed, suggest};
use crate::{codes, stdlib};

/// `` `name`: expected int, found string``; `subject` is the name, or empty.
pub(crate) fn expected(subject: &str, expected: &str, found: &str) -> String {
    format!("{}expected {expected}, found {found}", prefix(subject))
}

/// The beginning of a message about `subject`, which may be empty.
pub(crate) fn prefix(subject: &str) -> String {
    if subject.is_empty() {
        String::new()
    } else {
        format!("`{subject}`: ")
    }
}

pub(crate) fn too_deep(span: Span) -> Diagnostic {
    let message = format!("more than {MAX_DEPENDENCY_DEPTH} definitions depend on each other");
    Diagnostic::error(codes::TOO_MUCH, span, message)
}

// Names

/// The help for an unknown name that is a module of the standard library.
pub(crate) fn add_use(name: &str) -> Option<String> {
    let module = stdlib::MODULES.iter().find(|module| module.name == name)?;
    Some(format!("add `use {}` at the top of the file", module.path))
}

pub(crate) fn declared_twice(span: Span, first: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::DECLARED_TWICE,
        span,
        format!("`{name}` is declared twice"),
    )
    .with_label(first, "first declaration")
}

pub(crate) fn shadowed(span: Span, first: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::SHADOWED,
        span,
        format!("`{name}` hides another `{name}`"),
    )
    .with_label(first, "first declaration")
    .with_help("rename one of them")
}

/// A function or a component uses a name of one cluster, directly or through a constant.
pub(crate) fn not_visible(
    span: Span,
    in_component: bool,
    (kind, name): (SymbolKind, &str),
    constant: Option<&str>,
) -> Diagnostic {
    let (code, user, help) = match in_component {
        true => (
            codes::COMPONENT_SCOPE,
            "a component",
            "add a parameter to the component, and set it in each instance",
        ),
        false => (
            codes::FUNCTION_SCOPE,
            "a function or a default value",
            "pass the value as an argument, or set the field",
        ),
    };
    let name = format!("the {} `{name}`", kind.name());
    let name = constant.map_or(name.clone(), |constant| {
        format!("`{constant}`, which depends on {name}")
    });
    Diagnostic::error(code, span, format!("{user} cannot use {name}")).with_help(help)
}

pub(crate) fn only_in_std(span: Span, keyword: &str) -> Diagnostic {
    Diagnostic::error(
        codes::STDLIB_ONLY,
        span,
        format!("`{keyword}` is reserved for the standard library"),
    )
    .maybe_help((keyword == "extern resource").then(|| {
        "the schema of a plugin can use it, too: a module whose `extern resource Provider` has the field `plugin`".to_owned()
    }))
}

// Types

pub(crate) fn mismatch(span: Span, subject: &str, wanted: &str, found: &str) -> Diagnostic {
    Diagnostic::error(codes::MISMATCH, span, expected(subject, wanted, found))
}

/// `written` is the path of the value, if it is one.
pub(crate) fn may_be_none(
    span: Span,
    subject: &str,
    wanted: &str,
    written: Option<&str>,
) -> Diagnostic {
    let found = if written.is_some() {
        "a value that may be `none`"
    } else {
        "`none`"
    };
    let error = Diagnostic::error(codes::MAY_BE_NONE, span, expected(subject, wanted, found));
    error.maybe_help(written.map(|written| format!("add a default: `{written} ?? …`")))
}

// Fields and items

pub(crate) fn unknown_field<'n>(
    span: Span,
    owner: &str,
    field: &str,
    known: impl IntoIterator<Item = &'n str>,
    help: Option<String>,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::UNKNOWN_FIELD,
        span,
        format!("{owner} has no field `{field}`"),
    );
    match help {
        Some(help) => error.with_help(help),
        None => suggest(error, field, known, "fields"),
    }
}

pub(crate) fn missing_fields<'f>(
    program: &Program,
    span: Span,
    owner: &str,
    fields: impl IntoIterator<Item = &'f FieldTy>,
) -> Diagnostic {
    let fields: Vec<&FieldTy> = fields.into_iter().collect();
    let names = listed(fields.iter().map(|field| program.names.text(field.name)));
    let describe = |field: &&FieldTy| {
        format!(
            "`{} = …` ({})",
            program.names.text(field.name),
            program.show(&field.ty)
        )
    };
    let owner = if owner.is_empty() {
        String::new()
    } else {
        format!(" of `{owner}`")
    };
    let plural = if fields.len() == 1 { "" } else { "s" };
    Diagnostic::error(
        codes::MISSING_FIELD,
        span,
        format!("missing field{plural} {names}{owner}"),
    )
    .with_help(format!("add {}", fields.iter().map(describe).join(", ")))
}

pub(crate) fn field_twice(span: Span, first: Span, name: &str) -> Diagnostic {
    Diagnostic::error(codes::FIELD_TWICE, span, format!("`{name}` is set twice"))
        .with_label(first, "first value")
}

pub(crate) fn runtime_field_of_config(span: Span, name: &str, kind: &str) -> Diagnostic {
    let message = format!("`{name}` belongs to a declared `{kind}`, not to its configuration");
    Diagnostic::error(codes::RUNTIME_FIELD_OF_CONFIG, span, message).with_help(format!(
        "declare the resource: `resource name = {kind} {{ … }}`"
    ))
}

// Calls

pub(crate) fn argument_count<'n>(
    span: Span,
    name: &str,
    params: impl IntoIterator<Item = &'n str>,
    required: usize,
    found: usize,
) -> Diagnostic {
    let params: Vec<&str> = params.into_iter().collect();
    method_argument_count(span, name, required..=params.len(), found)
        .with_help(format!("use `{name}({})`", params.join(", ")))
}

pub(crate) fn method_argument_count(
    span: Span,
    name: &str,
    wanted: std::ops::RangeInclusive<usize>,
    found: usize,
) -> Diagnostic {
    let wanted = match wanted.into_inner() {
        (1, 1) => "1 argument".to_owned(),
        (least, most) if least == most => format!("{most} arguments"),
        (least, most) => format!("{least} to {most} arguments"),
    };
    Diagnostic::error(
        codes::BAD_ARGUMENTS,
        span,
        format!("`{name}`: expected {wanted}, found {found}"),
    )
}

// Clusters

pub(crate) fn missing_cluster_field(span: Span, field: &str) -> Diagnostic {
    Diagnostic::error(
        codes::MISSING_FIELD,
        span,
        format!("missing field `{field}` of the cluster"),
    )
}

// Secrets

const SECRET_USE: &str = "secrets can only be passed to scripts, as variables";

pub(crate) fn secret_used(span: Span, action: &str) -> Diagnostic {
    Diagnostic::error(
        codes::SECRET_USED,
        span,
        format!("a secret cannot {action}"),
    )
    .with_help(SECRET_USE)
}

pub(crate) fn secret_shown(span: Span, place: &str) -> Diagnostic {
    Diagnostic::error(
        codes::SECRET_SHOWN,
        span,
        format!("{place} would show a secret"),
    )
    .with_help(SECRET_USE)
}

pub(crate) fn secret_in_file(span: Span) -> Diagnostic {
    Diagnostic::error(
        codes::SECRET_SHOWN,
        span,
        "a secret cannot be written in the file",
    )
    .with_help("use a parameter, and give its value with --secret")
}

pub(crate) fn secret_type(span: Span) -> Diagnostic {
    Diagnostic::error(codes::SECRET_TYPE, span, "`secret<…>` needs a scalar type")
        .with_help("use `secret<string>?` or `list<secret<string>>`")
}

/// Errors in the value of a secret, without the value.
pub(crate) fn without_values(errors: Vec<Diagnostic>) -> Vec<Diagnostic> {
    let mut all: Vec<Diagnostic> = errors
        .into_iter()
        .map(|error| Diagnostic::error(error.code, error.span, "invalid value of a secret"))
        .collect();
    all.dedup_by_key(|error| error.span);
    all
}

// Scripts

pub(crate) fn script_variable_name(name: &str, span: Span) -> Option<Diagnostic> {
    /// The maximum length of a name in a message, in bytes.
    const MAX_SHOWN: usize = 60;
    let reason = kit_graph::why_no_variable(name)?;
    let name = if name.len() > MAX_SHOWN {
        "this name".to_owned()
    } else {
        format!("`{name}`")
    };
    Some(Diagnostic::error(
        codes::SCRIPT_NAME,
        span,
        format!("{name} cannot be a script variable: {reason}"),
    ))
}

// Parameters

pub(crate) fn unknown_parameter<'n>(
    span: Span,
    name: &str,
    known: impl IntoIterator<Item = &'n str>,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::PARAM_UNKNOWN,
        span,
        format!("unknown parameter `{name}`"),
    );
    suggest(error, name, known, "parameters")
}
