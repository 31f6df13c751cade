//! Messages of the resolver and the type checker, one function each.

use itertools::Itertools as _;
use kit_lang::{Diagnostic, Span};

use crate::hir::{DeclKind, FieldTy, Program};
use crate::names::{BUILT_IN_TYPES, DECLARED_BY_FILES, is_word_char};
use crate::report::{Suggester, listed};
use crate::{codes, stdlib};

/// `` `name`: expected int, found string``; `subject` is the name, or empty.
fn expected(subject: &str, expected: &str, found: &str) -> String {
    format!("{}expected {expected}, found {found}", prefix(subject))
}

/// The beginning of a message about `subject`, which may be empty.
fn prefix(subject: &str) -> String {
    if subject.is_empty() {
        String::new()
    } else {
        format!("`{subject}`: ")
    }
}

/// Adds the name in Kit for a name of another language, as help and as a fix.
fn use_instead(error: Diagnostic, name: &str) -> Diagnostic {
    let span = error.span;
    error
        .with_help(format!("use `{name}`"))
        .with_fix(span, name, true)
}

// Names

/// Common functions of other languages.
const HINTS: [(&str, &str); 5] = [
    (
        "merge",
        "use `a + b` for maps, or `value with { name = … }`",
    ),
    ("len", "use `.count` of a list, or `.length` of a string"),
    ("length", "use `.count` of a list, or `.length` of a string"),
    ("range", "use `1..=3`, which includes both ends"),
    (
        "cidrsubnet",
        "use a method of the network, such as `cidr.subnet(24, 1)`",
    ),
];

/// Common constants and types of other languages, and those of Kit.
const SYNONYMS: [(&str, &str); 12] = [
    ("null", "none"),
    ("nil", "none"),
    ("yes", "true"),
    ("on", "true"),
    ("no", "false"),
    ("off", "false"),
    ("integer", "int"),
    ("number", "int"),
    ("boolean", "bool"),
    ("str", "string"),
    ("string", "string"),
    ("text", "string"),
];

/// The name in Kit for a common name of other languages.
fn synonym(name: &str, is_type: bool) -> Option<&'static str> {
    let mut synonyms = SYNONYMS
        .iter()
        .filter(|(_, own)| BUILT_IN_TYPES.contains(own) == is_type);
    synonyms
        .find(|(other, _)| other.eq_ignore_ascii_case(name))
        .map(|(_, own)| *own)
}

fn undefined_name(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(codes::UNDEFINED, span, format!("undefined name `{name}`"))
}

pub(crate) fn undefined<'n>(
    names: &mut Suggester,
    span: Span,
    name: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
    is_called: bool,
) -> Diagnostic {
    let error = undefined_name(span, name);
    if let Some(own) = synonym(name, false) {
        return use_instead(error, own);
    }
    if let Some((_, help)) = HINTS.iter().find(|(hint, _)| is_called && *hint == name) {
        return error.with_help(*help);
    }
    if let Some(module) = stdlib::MODULES.iter().find(|module| module.name == name) {
        let is_used =
            |other: &&stdlib::Module| known.clone().into_iter().any(|known| known == other.name);
        let mut providers = stdlib::MODULES
            .iter()
            .filter(|module| stdlib::has_provider(module));
        return match providers
            .find(is_used)
            .filter(|_| stdlib::has_provider(module))
        {
            Some(used) => {
                error.with_help(format!("use `{}`, as in the rest of the file", used.name))
            }
            None => error.with_help(format!("add `use {}` at the top of the file", module.path)),
        };
    }
    let help = if is_called {
        "declare it with `fn`"
    } else {
        "declare it with `let` or `param`; a string needs quotes"
    };
    names.suggest(error, name, known, "").or_help(help)
}

/// `name` is the first word of the string.
pub(crate) fn unquoted_string(span: Span, name: &str, string: &str) -> Diagnostic {
    undefined_name(span, name).with_help(format!("a string needs quotes: \"{string}\""))
}

/// `Machine` instead of `aws.Machine`.
pub(crate) fn name_of_module(span: Span, module: &str, name: &str) -> Diagnostic {
    undefined_name(span, name)
        .with_help(format!("use `{module}.{name}`"))
        .with_fix(span, format!("{module}.{name}"), false)
}

/// Terraform's `aws_vpc.net.id` instead of `net`.
pub(crate) fn resource_by_type(span: Span, kind: &str, name: &str) -> Diagnostic {
    undefined_name(span, kind).with_help(format!("a resource has only its name: `{name}`"))
}

/// `var.size` instead of `size`.
pub(crate) fn value_by_name(span: Span, field: Span, prefix: &str, name: &str) -> Diagnostic {
    undefined_name(span, prefix)
        .with_help(format!("use `{name}`"))
        .with_fix(
            Span {
                end: field.end,
                ..span
            },
            name,
            true,
        )
}

pub(crate) fn undefined_type<'n>(
    names: &mut Suggester,
    span: Span,
    name: &str,
    declared: impl IntoIterator<Item = &'n str>,
) -> Diagnostic {
    let error = Diagnostic::error(codes::UNDEFINED, span, format!("undefined type `{name}`"));
    if matches!(name, "none" | "null") {
        return error.with_help("the type of an optional value ends with `?`, such as `string?`");
    }
    if let Some(own) = synonym(name, true) {
        return use_instead(error, own);
    }
    let known: Vec<&str> = BUILT_IN_TYPES.iter().copied().chain(declared).collect();
    let help = if name.starts_with(char::is_uppercase) {
        format!("declare it: `type {name} = …`")
    } else {
        format!("built-in types: {}", listed(BUILT_IN_TYPES.iter().copied()))
    };
    names.suggest(error, name, known, "").or_help(help)
}

pub(crate) fn not_in_module<'n>(
    names: &mut Suggester,
    span: Span,
    module: &str,
    name: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
    is_private: bool,
) -> Diagnostic {
    if is_private {
        let message = format!("`{name}` is private to the module `{module}`");
        return Diagnostic::error(codes::NOT_IN_MODULE, span, message);
    }
    let error = Diagnostic::error(
        codes::NOT_IN_MODULE,
        span,
        format!("the module `{module}` has no `{name}`"),
    );
    names.suggest(error, name, known, "names of the module")
}

pub(crate) fn wrong_kind(span: Span, expected: &str, kind: DeclKind, name: &str) -> Diagnostic {
    let message = format!("expected {expected}, found the {} `{name}`", kind.name());
    let help = match kind {
        DeclKind::Fn => Some(format!("call it: `{name}(…)`")),
        DeclKind::Component => Some(format!("create an instance: `{name} {{ … }}`")),
        DeclKind::Role => Some(format!("declare a group: `group name: {name} {{ … }}`")),
        DeclKind::Module => Some(format!("use one of its names: `{name}.…`")),
        _ => None,
    };
    Diagnostic::error(codes::WRONG_PLACE, span, message).maybe_help(help)
}

pub(crate) fn not_callable(span: Span) -> Diagnostic {
    Diagnostic::error(
        codes::WRONG_PLACE,
        span,
        "only functions and methods can be called",
    )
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

pub(crate) fn reserved_name(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::DECLARED_TWICE,
        span,
        format!("`{name}` is a built-in name"),
    )
}

/// A function or a component uses a name of one cluster, directly or through a constant.
pub(crate) fn not_visible(
    span: Span,
    in_component: bool,
    (kind, name): (DeclKind, &str),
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

// Places of declarations

pub(crate) fn not_in_component(span: Span, keyword: &str) -> Diagnostic {
    Diagnostic::error(
        codes::WRONG_PLACE,
        span,
        format!("`{keyword}` is not allowed in a component"),
    )
    .with_help(match keyword {
        "metadata" => METADATA_PLACE,
        _ => "move it to the top level of the file",
    })
}

const METADATA_PLACE: &str = "only the file of the cluster can declare data sources";

pub(crate) fn unknown_module<'n>(
    names: &mut Suggester,
    span: Span,
    path: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::UNKNOWN_MODULE,
        span,
        format!("unknown module `{path}`"),
    );
    match path.starts_with('.') || path.ends_with(".kit") {
        true => error.with_help(format!("the path of a file needs quotes: `use \"{path}\"`")),
        false => names.suggest(error, path, known, "modules"),
    }
}

pub(crate) fn module_not_loaded(span: Span, path: &str) -> Diagnostic {
    Diagnostic::error(
        codes::UNSUPPORTED,
        span,
        format!("the module \"{path}\" is not loaded"),
    )
    .with_help("use `kitc check`, which reads modules from files and URLs")
}

pub(crate) fn invalid_module_name(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::MODULE_NAME,
        span,
        format!("`{name}` is not a valid name of a module"),
    )
    .with_help("add a name: `use \"…\" as name`")
}

pub(crate) fn too_many_modules(span: Span, max: usize) -> Diagnostic {
    Diagnostic::error(codes::TOO_MUCH, span, format!("more than {max} modules"))
}

pub(crate) fn module_cycle(span: Span, cycle: &[&str]) -> Diagnostic {
    Diagnostic::error(
        codes::MODULE_CYCLE,
        span,
        format!("modules use each other: {}", cycle.join(" -> ")),
    )
    .with_help("move the common declarations to another module")
}

pub(crate) fn cluster_as_module(span: Span, cluster: Span) -> Diagnostic {
    Diagnostic::error(
        codes::IN_MODULE,
        span,
        "a file with a `cluster` block cannot be used as a module",
    )
    .with_label(cluster, "`cluster` block")
    .with_help("move the common declarations to another file")
}

pub(crate) fn not_in_used_module(span: Span, keyword: &str) -> Diagnostic {
    Diagnostic::error(
        codes::IN_MODULE,
        span,
        format!("`{keyword}` is not allowed in a module"),
    )
    .with_help(match keyword {
        "metadata" => METADATA_PLACE,
        _ => "move it to the file of the cluster, or into a component",
    })
}

pub(crate) fn not_in_policy(span: Span, keyword: &str) -> Diagnostic {
    Diagnostic::error(
        codes::IN_MODULE,
        span,
        format!("`{keyword}` is not allowed in a policy"),
    )
    .with_help("a policy reads a cluster through its parameters, and creates nothing")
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

pub(crate) fn value_in_file(span: Span, name: &str) -> Diagnostic {
    if name == "cluster" {
        return Diagnostic::error(
            codes::VALUE_IN_FILE,
            span,
            "expected `cluster {`, found `cluster =`",
        )
        .with_help("remove the `=`");
    }
    Diagnostic::error(
        codes::VALUE_IN_FILE,
        span,
        format!("expected a declaration, found the value of `{name}`"),
    )
    .with_help(format!(
        "use `let {} = …`; values of parameters belong in a parameter file",
        if name == "let" { "name" } else { name }
    ))
}

// Types

pub(crate) const UNION_OF_SCALARS: &str = "a union can have only scalar types and literals";
pub(crate) const TYPE_CYCLE: &str = "contains itself";
pub(crate) const TYPE_SIZE: &str = "is too large or nested too deeply";

pub(crate) fn invalid_type(span: Span, message: &str) -> Diagnostic {
    Diagnostic::error(codes::MISMATCH, span, message)
}

pub(crate) fn invalid_alias(span: Span, name: &str, problem: &str) -> Diagnostic {
    let code = if problem == TYPE_CYCLE {
        codes::CYCLE
    } else {
        codes::TOO_MUCH
    };
    Diagnostic::error(code, span, format!("the type `{name}` {problem}"))
}

pub(crate) fn mismatch(span: Span, subject: &str, wanted: &str, found: &str) -> Diagnostic {
    Diagnostic::error(codes::MISMATCH, span, expected(subject, wanted, found))
}

pub(crate) fn different_types(
    span: Span,
    found: &str,
    (first, wanted): (Span, &str),
) -> Diagnostic {
    mismatch(span, "", wanted, found).with_label(first, format!("{wanted} here"))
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

pub(crate) fn never_none(span: Span, is_index: bool) -> Diagnostic {
    let help = if is_index {
        "use `.get(key) ?? …` for a key that may be missing"
    } else {
        "remove `??` and the default"
    };
    Diagnostic::error(
        codes::BAD_OPERANDS,
        span,
        "this is never `none`, so the default after `??` is not used",
    )
    .with_help(help)
}

pub(crate) fn config_for_resource(span: Span, subject: &str, kind: &str) -> Diagnostic {
    let found = format!("a configuration of `{kind}`");
    let message = expected(subject, &format!("a declared `{kind}`"), &found);
    Diagnostic::error(codes::CONFIG_OR_RESOURCE, span, message)
        .with_help(format!("declare it: `resource name = {kind} {{ … }}`"))
}

pub(crate) fn resource_for_config(span: Span, subject: &str, kind: &str) -> Diagnostic {
    let wanted = format!("a configuration of `{kind}`");
    let message = expected(subject, &wanted, &format!("a declared `{kind}`"));
    Diagnostic::error(codes::CONFIG_OR_RESOURCE, span, message)
        .with_help("write the fields here: `{ … }`")
}

pub(crate) fn not_allowed(
    names: &mut Suggester,
    span: Span,
    subject: &str,
    value: &str,
    allowed: &[String],
) -> Diagnostic {
    let subject = prefix(subject);
    let error = Diagnostic::error(
        codes::NOT_ALLOWED,
        span,
        format!("{subject}`{value}` is not allowed"),
    );
    names.suggest(
        error,
        value,
        allowed.iter().map(String::as_str),
        "allowed values",
    )
}

pub(crate) fn not_scalar(span: Span, place: &str, found: &str) -> Diagnostic {
    mismatch(span, "", &format!("a scalar value in {place}"), found)
}

pub(crate) fn not_iterable(span: Span, found: &str, is_pair: bool) -> Diagnostic {
    let wanted = if is_pair {
        "a list or a map"
    } else {
        "a list or a range"
    };
    let help = "a map has two variables: `for key, value in …`";
    mismatch(span, "", wanted, found).maybe_help(found.starts_with("map").then(|| help.to_owned()))
}

pub(crate) fn not_indexable(span: Span, found: &str) -> Diagnostic {
    let help = found
        .strip_prefix("group ")
        .map(|group| format!("use the ID of a member: `{group}.ID`"));
    mismatch(span, "", "a list or a map", found).maybe_help(help)
}

pub(crate) fn member_by_position(span: Span, group: &str) -> Diagnostic {
    mismatch(span, "", "the ID of a member", "int")
        .with_help(format!("use `{group}.members[\"ID\"]`"))
}

pub(crate) fn invalid_with(span: Span, found: &str) -> Diagnostic {
    mismatch(
        span,
        "",
        "a record, a map, a script or a resource configuration",
        found,
    )
}

pub(crate) fn invalid_output(span: Span, found: &str) -> Diagnostic {
    mismatch(span, "", "data", found).with_help("use one of its fields")
}

pub(crate) fn operands(
    span: Span,
    operator: &str,
    left: &str,
    right: &str,
    hint: Option<String>,
) -> Diagnostic {
    let message = format!("`{operator}` does not support {left} and {right}");
    let hint = match (operator, left, right) {
        ("+", "script", _) | ("+", _, "script") => hint,
        ("+", "string", _) | ("+", _, "string") => Some("use \"${a}${b}\"".to_owned()),
        ("+", ..) if left.starts_with("list") => {
            Some("use [for x in a { x }, for x in b { x }]".to_owned())
        }
        (_, left, right) if hint.is_none() && (left.ends_with('?') || right.ends_with('?')) => {
            Some("add a default with `??`".to_owned())
        }
        _ => hint,
    };
    Diagnostic::error(codes::BAD_OPERANDS, span, message).maybe_help(hint)
}

pub(crate) fn overflow(span: Span) -> Diagnostic {
    Diagnostic::error(codes::ARITHMETIC, span, "the value exceeds 64 bits")
}

pub(crate) fn too_deep(span: Span, max: u32) -> Diagnostic {
    Diagnostic::error(
        codes::TOO_MUCH,
        span,
        format!("the expression has more than {max} levels"),
    )
    .with_help("name parts of it with `let`")
}

pub(crate) fn dependencies_too_deep(span: Span, max: u32) -> Diagnostic {
    Diagnostic::error(
        codes::TOO_MUCH,
        span,
        format!("more than {max} definitions depend on each other"),
    )
}

pub(crate) fn record_too_large(span: Span, max: usize) -> Diagnostic {
    Diagnostic::error(
        codes::TOO_MUCH,
        span,
        format!("the record has more than {max} parts"),
    )
}

// Fields and items

pub(crate) fn unknown_field<'n>(
    names: &mut Suggester,
    span: Span,
    owner: &str,
    field: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
    help: Option<String>,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::UNKNOWN_FIELD,
        span,
        format!("{owner} has no field `{field}`"),
    );
    match help {
        Some(help) => error.with_help(help),
        None => names.suggest(error, field, known, "fields"),
    }
}

/// Names of a count in other languages.
fn is_count(name: &str) -> bool {
    matches!(name, "length" | "len" | "size")
}

pub(crate) fn unknown_attribute(
    names: &mut Suggester,
    span: Span,
    owner: &str,
    field: &str,
    known: &[&str],
    by_key: bool,
) -> Diagnostic {
    let help = match field {
        _ if is_count(field) && known.contains(&"count") => Some("use `.count`".to_owned()),
        _ if by_key => Some(format!("use a key: `[\"{field}\"]`")),
        _ => None,
    };
    unknown_field(names, span, owner, field, known.iter().copied(), help)
}

pub(crate) fn unknown_member<'n>(
    names: &mut Suggester,
    span: Span,
    group: &str,
    member: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
    has_generated: bool,
) -> Diagnostic {
    let message = format!("the group `{group}` has no member `{member}`");
    let error = Diagnostic::error(codes::UNKNOWN_FIELD, span, message);
    match has_generated {
        _ if is_count(member) => error.with_help("use `.count`"),
        true => error.with_help(format!(
            "members of a `for` are read by ID: `{group}.members[\"{member}\"]`"
        )),
        false => names.suggest(error, member, known, "members and fields"),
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

pub(crate) fn runtime_field_set(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::RUNTIME_FIELD_SET,
        span,
        format!("`{name}` is known only at run time and cannot be set"),
    )
}

pub(crate) fn runtime_field_of_config(span: Span, name: &str, kind: &str) -> Diagnostic {
    let message = format!("`{name}` belongs to a declared `{kind}`, not to its configuration");
    Diagnostic::error(codes::RUNTIME_FIELD_OF_CONFIG, span, message).with_help(format!(
        "declare the resource: `resource name = {kind} {{ … }}`"
    ))
}

pub(crate) fn field_of_none(span: Span, name: &str, written: Option<&str>) -> Diagnostic {
    let written = written.unwrap_or("x");
    Diagnostic::error(
        codes::MAY_BE_NONE,
        span,
        format!("this may be `none`, which has no `{name}`"),
    )
    .with_help(format!(
        "use `if {written} != none then {written}.{name} else …`, or a default with `??`"
    ))
}

pub(crate) fn misplaced(span: Span, what: &str, place: &str) -> Diagnostic {
    Diagnostic::error(
        codes::WRONG_PLACE,
        span,
        format!("{what} is not allowed {place}"),
    )
}

pub(crate) fn conditional_field(span: Span, name: &str) -> Diagnostic {
    misplaced(
        span,
        &format!("the field `{name}`"),
        "in the `for` or `if` of a group",
    )
    .with_help(format!("use `{name} = if … then … else …`"))
}

pub(crate) fn quoted_field(span: Span, name: &str) -> Diagnostic {
    let is_name = name.chars().all(is_word_char);
    Diagnostic::error(
        codes::WRONG_PLACE,
        span,
        "expected a field name without quotes",
    )
    .with_help(format!("remove the quotes: {name}"))
    .with_fix(span, name, is_name)
}

// Calls

pub(crate) fn argument_count<'n>(
    span: Span,
    name: &str,
    params: impl IntoIterator<Item = &'n str>,
    found: usize,
) -> Diagnostic {
    let params: Vec<&str> = params.into_iter().collect();
    method_argument_count(span, name, params.len(), found)
        .with_help(format!("use `{name}({})`", params.join(", ")))
}

pub(crate) fn method_argument_count(
    span: Span,
    name: &str,
    wanted: usize,
    found: usize,
) -> Diagnostic {
    let plural = if wanted == 1 { "" } else { "s" };
    Diagnostic::error(
        codes::BAD_ARGUMENTS,
        span,
        format!("`{name}`: expected {wanted} argument{plural}, found {found}"),
    )
}

pub(crate) fn data_source_called(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::BAD_ARGUMENTS,
        span,
        format!("`{name}` has no arguments"),
    )
    .with_help("remove the parentheses")
}

pub(crate) fn unknown_method(
    names: &mut Suggester,
    span: Span,
    owner: &str,
    method: &str,
    known: &[&str],
    attributes: &[&str],
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::UNKNOWN_METHOD,
        span,
        format!("{owner} has no method `{method}`"),
    );
    match method {
        _ if attributes.contains(&method) => {
            error.with_help(format!("use `.{method}` without parentheses"))
        }
        _ if is_count(method) && attributes.contains(&"count") => error.with_help("use `.count`"),
        _ => names.suggest(error, method, known.iter().copied(), "methods"),
    }
}

// Patterns

pub(crate) fn invalid_pattern(span: Span, name: &str) -> Diagnostic {
    let message = format!("expected a literal, a range, a scalar type or `_`, found `{name}`");
    Diagnostic::error(codes::MATCH_ARMS, span, message)
}

pub(crate) fn unreachable_arm(span: Span, reason: &str) -> Diagnostic {
    Diagnostic::error(
        codes::MATCH_ARMS,
        span,
        format!("unreachable pattern: {reason}"),
    )
}

/// `value` is empty for a range.
pub(crate) fn impossible_pattern(
    names: &mut Suggester,
    span: Span,
    value: &str,
    allowed: &[String],
) -> Diagnostic {
    let value_shown = if value.is_empty() {
        "in this range".to_owned()
    } else {
        format!("`{value}`")
    };
    let error = Diagnostic::error(
        codes::MATCH_ARMS,
        span,
        format!("unreachable pattern: the value is never {value_shown}"),
    );
    names.suggest(error, value, allowed.iter().map(String::as_str), "values")
}

pub(crate) fn missing_arms(span: Span, values: &[String]) -> Diagnostic {
    Diagnostic::error(
        codes::MATCH_ARMS,
        span,
        format!("no arm for {}", values.join(", ")),
    )
    .with_help("add the arm, or `_ => …` for all other values")
}

// Clusters and groups

pub(crate) fn machine_as_resource(span: Span) -> Diagnostic {
    Diagnostic::error(codes::WRONG_PLACE, span, "a machine cannot be a `resource`")
        .with_help("use `let`, and the name as the `machine` of a group")
}

pub(crate) fn missing_cluster_field(span: Span, field: &str) -> Diagnostic {
    Diagnostic::error(
        codes::MISSING_FIELD,
        span,
        format!("missing field `{field}` of the cluster"),
    )
}

pub(crate) fn machine_uses_members(span: Span, group: &str) -> Diagnostic {
    Diagnostic::error(
        codes::CYCLE,
        span,
        format!("the machine of `{group}` depends on its members"),
    )
    .with_help("it can use only their `id`, and an `ip` that is set in the member")
}

pub(crate) fn bad_leader(span: Span, found: &str) -> Diagnostic {
    Diagnostic::error(
        codes::BAD_LEADER,
        span,
        expected("leader", "a group", found),
    )
}

/// Adds help to the error of a string with a declared name, where no string is allowed.
pub(crate) fn quoted_name(error: Diagnostic, name: &str) -> Diagnostic {
    let span = error.span;
    error
        .with_help(format!("remove the quotes: {name}"))
        .with_fix(span, name, true)
}

pub(crate) fn volume_twice(span: Span, first: Span) -> Diagnostic {
    Diagnostic::error(
        codes::VOLUME_TWICE,
        span,
        "the volume belongs to two members",
    )
    .with_label(first, "first member")
    .with_help("a volume belongs to one member for its whole life: use `volume = { size = … }`")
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

pub(crate) fn secret_in_test(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::MISMATCH,
        span,
        format!("a test cannot set the secret `{name}`"),
    )
    .with_help("remove it: tests use placeholders for secrets")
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

pub(crate) fn declaration_in_params_file(span: Span, keyword: &str, name: &str) -> Diagnostic {
    let name = if name.is_empty() { "name" } else { name };
    Diagnostic::error(
        codes::IN_PARAMS_FILE,
        span,
        format!("`{keyword}` is not allowed in a parameter file"),
    )
    .with_help(format!("use `{name} = …`"))
}

// Scripts

pub(crate) fn script_text(span: Span, reason: &str) -> Diagnostic {
    Diagnostic::error(codes::SCRIPT_TEXT, span, reason)
}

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

pub(crate) fn script_variable_value(span: Span, found: &str, written: Option<&str>) -> Diagnostic {
    let written = written.unwrap_or("list");
    let help = found
        .starts_with("list")
        .then(|| format!("use `{written}.join(\" \")`"));
    Diagnostic::error(
        codes::SCRIPT_VALUE,
        span,
        expected("", "a scalar value for a script variable", found),
    )
    .maybe_help(help)
}

// Data sources

pub(crate) fn unknown_data_source<'n>(
    names: &mut Suggester,
    span: Span,
    prefix: &str,
    name: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::UNKNOWN_METADATA,
        span,
        format!("unknown data source `meta.{prefix}{name}`"),
    );
    match stdlib::MODULES
        .iter()
        .find(|module| prefix.is_empty() && module.name == name)
    {
        Some(module) => {
            error.with_help(format!("add `use {}` at the top of the file", module.path))
        }
        None if prefix.is_empty() && DECLARED_BY_FILES.contains(&name) => {
            error.with_help(format!("declare its values: `metadata {name} {{ … }}`"))
        }
        None => names.suggest(error, name, known, "known names"),
    }
}

pub(crate) fn incomplete_data_source(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::UNKNOWN_METADATA,
        span,
        format!("`meta.{name}` is a group of data sources, not a value"),
    )
    .with_help(format!("use one of them: `meta.{name}.…`"))
}

pub(crate) fn undeclarable_data_source(
    names: &mut Suggester,
    span: Span,
    name: &str,
) -> Diagnostic {
    let message = format!("the data source `{name}` is reserved for the standard library");
    let error = Diagnostic::error(codes::STDLIB_ONLY, span, message);
    names.suggest(error, name, DECLARED_BY_FILES, "files can declare")
}

pub(crate) fn data_source_form(span: Span, message: String) -> Diagnostic {
    Diagnostic::error(codes::METADATA_SHAPE, span, message)
}

// Tests

pub(crate) fn invalid_test_name(span: Span) -> Diagnostic {
    Diagnostic::error(
        codes::TEST_NAME,
        span,
        "the name of a test must be a constant string that is not empty",
    )
}

pub(crate) fn test_twice(span: Span, first: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::TEST_NAME,
        span,
        format!("two tests have the name \"{name}\""),
    )
    .with_label(first, "first test")
}

pub(crate) fn unknown_test_field(
    names: &mut Suggester,
    span: Span,
    name: &str,
    known: &str,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::WRONG_PLACE,
        span,
        format!("a test has no field `{name}`"),
    );
    names.suggest(error, name, [known], "").or_help(format!(
        "parameters belong before the braces: `test \"…\" with {{ {name} = … }} {{ … }}`"
    ))
}

pub(crate) fn invalid_expected_error(span: Span, field: &str) -> Diagnostic {
    mismatch(
        span,
        field,
        "an error code or a part of a message",
        "another value",
    )
    .with_help("use a constant string, such as \"KIT5004\"")
}

pub(crate) fn unknown_parameter<'n>(
    names: &mut Suggester,
    span: Span,
    name: &str,
    known: impl IntoIterator<Item = &'n str> + Clone,
) -> Diagnostic {
    let error = Diagnostic::error(
        codes::PARAM_UNKNOWN,
        span,
        format!("unknown parameter `{name}`"),
    );
    names.suggest(error, name, known, "parameters")
}

pub(crate) fn missing_parameter(span: Span, name: &str) -> Diagnostic {
    Diagnostic::error(
        codes::PARAM_MISSING,
        span,
        format!("missing parameter `{name}`"),
    )
}
