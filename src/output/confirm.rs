//! Confirmation prompts.

use std::io::{BufRead as _, IsTerminal as _, Write as _};

use kit_model::Kitc;

use crate::{Console, Failure};

/// Prompts for confirmation unless `yes` is set. Fails if the answer is `no` or empty.
pub(crate) fn confirm(console: &mut Console, question: &str, yes: bool) -> Result<(), Failure> {
    // The plan appears before the work begins, also without a prompt.
    console.flush()?;
    if yes {
        return Ok(());
    }
    let help = "add --yes to skip the prompt";
    loop {
        let answer = prompt(console, question, "`yes`", help)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => return Ok(()),
            "" | "n" | "no" => return Err(refused("not confirmed; nothing was changed")),
            // A typo must not cost a plan, which may take a minute.
            _ => {}
        }
    }
}

/// Prompts for the cluster's name unless `confirmed_name` contains it. Fails if the answer is
/// another name.
pub(crate) fn confirm_by_name(
    console: &mut Console,
    question: &str,
    name: &str,
    confirmed_name: Option<&str>,
) -> Result<(), Failure> {
    console.flush()?;
    match confirmed_name {
        Some(confirmed) if confirmed == name => return Ok(()),
        Some(other) => {
            let why =
                format!("the cluster is {name}, but --yes names {other}; nothing was changed");
            return Err(Failure::new(kit_system::codes::NOT_NAMED, why));
        }
        None => {}
    }
    let help = format!(
        "nothing was deleted. Run the command in a terminal; `{}` describes --yes",
        Kitc::DestroyHelp
    );
    let answer = prompt(console, question, "the cluster's name", &help)?;
    if answer.trim() == name {
        Ok(())
    } else {
        Err(refused("the name does not match; nothing was changed"))
    }
}

/// Asks the user to type `expected`, and returns the line. `help` is for the error without a
/// terminal.
fn prompt(
    console: &mut Console,
    question: &str,
    expected: &str,
    help: &str,
) -> Result<String, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(
            refused("a confirmation is needed, but standard input is not a terminal")
                .with_help(help),
        );
    }
    let err = console.err();
    // An error on standard error has nowhere to be reported.
    let _ = write!(err, "{question} Type {expected} to continue: ").and_then(|()| err.flush());
    let mut answer = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut answer)
        .map_err(|error| refused(&format!("cannot read the answer: {error}")))?;
    Ok(answer)
}

fn refused(why: &str) -> Failure {
    Failure::new(kit_system::codes::NOT_CONFIRMED, why)
}
