//! Variables that a script does not use, and values that it uses without a variable.

use std::collections::{BTreeMap, BTreeSet};

use crate::codes;
use crate::hir::{DefKind, Expr, ExprId, Program};
use crate::names::words_of;
use crate::report::{Report, nearest};
use crate::walk::nested_fields;

/// The maximum number of constants between a `with` and its script.
const MAX_STEPS: u32 = 8;

/// The words of a script. They include the variables that it uses: `$NAME`, `${NAME:-x}`,
/// `test -v NAME`.
type Words<'a> = BTreeSet<&'a str>;

/// Variables of all scripts.
#[derive(Default)]
pub(super) struct Variables<'p> {
    /// By module and start of the script.
    by_script: BTreeSet<(u16, u32, &'p str)>,
    /// Variables of scripts that are known only after the evaluation.
    of_any: BTreeSet<&'p str>,
}

impl<'p> Variables<'p> {
    pub(super) fn new(program: &'p Program) -> Self {
        let mut variables = Self::default();
        for (index, module) in (0..).zip(&program.modules) {
            for expr in &module.exprs {
                let Expr::With { base, items } = expr else {
                    continue;
                };
                let names = nested_fields(items).map(|(name, ..)| program.names.text(name));
                match base_of(program, index, *base, MAX_STEPS) {
                    Base::Script(of, script, _) => {
                        let start = program.expr_span(of, script).start;
                        variables
                            .by_script
                            .extend(names.map(|name| (of, start, name)));
                    }
                    Base::Unknown => variables.of_any.extend(names),
                    Base::Record => {}
                }
            }
        }
        variables
    }
}

pub(super) fn find(program: &Program, index: u16, variables: &Variables<'_>, report: &mut Report) {
    let mut known: BTreeMap<(u16, ExprId), Words<'_>> = BTreeMap::new();
    let module = program.module(index);
    for expr in &module.exprs {
        let Expr::With { base, items } = expr else {
            continue;
        };
        let Base::Script(of, script, text) = base_of(program, index, *base, MAX_STEPS) else {
            continue;
        };
        let words = known
            .entry((of, script))
            .or_insert_with(|| words_of(text).collect());
        for (name, span, _) in nested_fields(items) {
            let name = program.names.text(name);
            if words.contains(name) || report.has_enough(codes::UNUSED_VARIABLE.as_str()) {
                continue;
            }
            let help = match nearest(name, words.iter().copied().filter(|word| is_variable(word))) {
                Some((near, _)) => format!("did you mean `{near}`?"),
                None => format!("remove it, or use it as `${name}`"),
            };
            let message = format!("the script does not use the variable `{name}`");
            report.warn(
                codes::UNUSED_VARIABLE,
                program.span(index, span),
                message,
                help,
            );
        }
    }
    for read in &module.in_scripts {
        let name = program.names.text(read.name);
        if variables.by_script.contains(&(index, read.script, name))
            || variables.of_any.contains(name)
        {
            continue;
        }
        let span = read.span.in_source(module.source);
        let message = format!("the script has no variable `{name}`");
        let help = format!("pass the value to the script: `with {{ {name} = … }}`");
        report.warn(codes::ONLY_TEXT, span, message, help);
    }
}

/// The value that a `with` changes.
enum Base<'p> {
    /// Its module, expression and text.
    Script(u16, ExprId, &'p str),
    Record,
    Unknown,
}

fn base_of(program: &Program, module: u16, expr: ExprId, steps: u32) -> Base<'_> {
    let Some(steps) = steps.checked_sub(1) else {
        return Base::Unknown;
    };
    match program.expr(module, expr) {
        Expr::Script(text) => Base::Script(module, expr, text),
        Expr::File(file) if file.is_shell => Base::Script(module, expr, &file.text),
        Expr::Record(_) | Expr::Construct { .. } => Base::Record,
        Expr::With { base, .. } => base_of(program, module, *base, steps),
        Expr::Def(def) => match &program.def(*def).kind {
            DefKind::Let { value, .. } => base_of(program, def.module, *value, steps),
            _ => Base::Unknown,
        },
        _ => Base::Unknown,
    }
}

/// True for a word in capitals, like most variables of scripts.
fn is_variable(word: &str) -> bool {
    word.bytes()
        .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
}
