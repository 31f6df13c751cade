//! `first + second`: one script that runs several scripts in turn.
//!
//! The result is an ordinary script, so machines need not know of parts. Each part is a quoted
//! argument of `eval` in a subshell: its syntax, options, variables and `exit` do not affect the
//! others. The last part runs in the shell itself, so that a service can end with `exec`.
//!
//! A change of the generated text replaces each machine that has a joined script.

use std::fmt::Write as _;
use std::rc::Rc;

use itertools::Itertools as _;
use kit_graph::{ScriptError, Shell, shell_of, why_no_variable};

use super::Evaluator;
use super::scripts::MAX_VARIABLES;
use crate::codes;
use crate::hir::{ExprId, Program};
use crate::value::{Data, Origin, Script, Value};

/// Ends the script if a part has failed. `( … ) || exit` would turn off `set -e` in the part.
const CHECK_STATUS: &str = "KIT_STATUS=$?; [ \"$KIT_STATUS\" = 0 ] || exit \"$KIT_STATUS\"\n";

impl Evaluator<'_> {
    /// Returns the script that runs `first` and then `second`.
    pub(super) fn join_scripts(
        &mut self,
        module: u16,
        expr: ExprId,
        scripts: [&Rc<Script>; 2],
    ) -> Value {
        // An empty script changes nothing, so that an optional part can be left out.
        let parts = scripts
            .into_iter()
            .flat_map(|script| match &script.parts[..] {
                [] if script.text.trim().is_empty() => &[],
                [] => std::slice::from_ref(script),
                parts => parts,
            });
        match &parts.cloned().collect_vec()[..] {
            [] => script_value(scripts[0].clone(), module, expr),
            [only] => script_value(only.clone(), module, expr),
            parts => self.script_of_parts(module, expr, parts),
        }
    }

    /// Returns the script that runs two or more `parts`.
    pub(super) fn script_of_parts(
        &mut self,
        module: u16,
        expr: ExprId,
        parts: &[Rc<Script>],
    ) -> Value {
        match joined(self.program, parts) {
            Ok(script) => {
                self.count_parts(script.text.len());
                script_value(Rc::new(script), module, expr)
            }
            Err(error) => self.fail(codes::SCRIPT_TEXT, module, expr, error.to_string(), None),
        }
    }
}

fn script_value(script: Rc<Script>, module: u16, expr: ExprId) -> Value {
    Value::new(Data::Script(script), Origin::expr(module, expr))
}

fn joined(program: &Program, parts: &[Rc<Script>]) -> Result<Script, ScriptError> {
    let has_secret = |part: &Rc<Script>| part.variables.values().any(|it| it.has_secret(program));
    let any_has_secret = parts.iter().any(has_secret);
    let mut script = Script::new("".into());
    let mut text = first_line(parts)?;
    for (number, part) in (1..).zip(parts) {
        let is_last = number == parts.len();
        // Writing to a String cannot fail.
        let _ = writeln!(text, "# part {number}{}", if is_last { "" } else { "\n(" });
        // A `setup` with a secret starts with the umask 077, and one without with 022.
        if any_has_secret && !has_secret(part) {
            text.push_str("umask 022\n");
        }
        for (name, value) in part.variables.iter().sorted_by_key(|(name, _)| *name) {
            let unique = format!("_{number}_{name}");
            if let Some(why) = why_no_variable(&unique) {
                return Err(ScriptError::Name { name: unique, why });
            }
            let _ = writeln!(text, "{name}=\"${unique}\"");
            script.variables.insert(unique.into(), value.clone());
        }
        let (head, body) = part.text.split_at(shell_of(&part.text)?.1);
        // Without letters, `set -` would have another meaning.
        for option in head
            .split_whitespace()
            .filter(|it| is_option(it) && it.len() > 1)
        {
            let _ = writeln!(text, "set {option}");
        }
        let _ = writeln!(text, "eval '{}'", body.replace('\'', "'\\''"));
        if !is_last {
            let _ = write!(text, ")\n{CHECK_STATUS}");
        }
    }
    shell_of(&text)?;
    if script.variables.len() > MAX_VARIABLES {
        let message = format!("more than {MAX_VARIABLES} script variables");
        return Err(ScriptError::Text(message));
    }
    script.text = text.into();
    script.parts = parts.to_vec();
    Ok(script)
}

/// Returns the line that selects the shell of all parts, without options. A script for `sh` runs in
/// dash and in bash, because `sh` can be either of them.
fn first_line(parts: &[Rc<Script>]) -> Result<String, ScriptError> {
    let mut selected: Option<(Shell, &str)> = None;
    for part in parts {
        let (shell, length) = shell_of(&part.text)?;
        match selected {
            None if shell != Shell::Sh => selected = Some((shell, &part.text[..length])),
            Some((other, _)) if shell != Shell::Sh && shell != other => {
                return Err(ScriptError::Text(format!(
                    "a script for {} cannot be joined with one for {}",
                    other.program(),
                    shell.program()
                )));
            }
            _ => {}
        }
    }
    Ok(selected.map_or_else(String::new, |(_, line)| {
        line.split_whitespace()
            .filter(|word| !is_option(word))
            .join(" ")
            + "\n"
    }))
}

fn is_option(word: &str) -> bool {
    word.starts_with('-')
}
