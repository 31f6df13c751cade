//! Syntax check of the scripts in a file: `sh -n`, or the shell in the script's first line. Nothing
//! is executed.

use std::io::{Read as _, Seek as _, Write as _};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use kit_compiler::Sources;
use kit_lang::ast::{AstNode as _, Script};
use kit_lang::script_text::ScriptText;
use kit_lang::{Diagnostic, Source, Span};

use crate::codes;

/// Timeout for one script. A shell needs a few milliseconds.
const LONGEST: Duration = Duration::from_secs(5);

/// Timeout for all scripts of a file. It is enough for thousands of scripts.
const LONGEST_OF_ALL: Duration = Duration::from_secs(30);

/// Interval between checks for the end of the shell.
const STEP: Duration = Duration::from_millis(1);

/// Maximum size of a shell's output. Only the first line is used.
const MAX_ANSWER_BYTES: u64 = 4096;

/// Checks the scripts in all sources, and the files that are read as scripts. The standard library
/// has none.
pub(crate) fn scripts_of(sources: &mut Sources) -> Vec<Diagnostic> {
    let ids: Vec<_> = sources
        .iter()
        .filter(|source| source.text.contains("sh\"\"\""))
        .map(|source| source.id)
        .filter(|id| sources.text_files().all(|file| file.id != *id))
        .collect();
    let mut found = Vec::new();
    let until = Instant::now() + LONGEST_OF_ALL;
    for id in ids {
        let parsed = sources.parse(id);
        if parsed.has_errors() {
            // A script without an end would include the rest of the file.
            continue;
        }
        let Some(source) = sources.get(id) else {
            continue;
        };
        let scripts = parsed.syntax().descendants().filter_map(Script::cast);
        found.extend(scripts.filter_map(|script| {
            let raw = script.text()?.text_range().into();
            let whole = Span::new(source.id, script.syntax().text_range());
            one(source, raw, &script.content(), whole, until)
        }));
    }
    for file in sources.script_files() {
        let content = ScriptText {
            text: kit_compiler::normalized_text(&file.text),
            lines_before: 0,
            indent: 0,
        };
        let start = Span::from_bytes(file.id, 0..0);
        found.extend(one(file, 0..file.text.len(), &content, start, until));
    }
    found
}

/// Checks the script in the bytes `raw` of `source`. `whole` is the place of an error without a
/// line.
fn one(
    source: &Source,
    raw: Range<usize>,
    content: &ScriptText,
    whole: Span,
    until: Instant,
) -> Option<Diagnostic> {
    // An unsupported interpreter was reported before.
    let (shell, _) = kit_graph::shell_of(&content.text).ok()?;
    let shell = shell.program();
    let answer = match run_shell(shell, &content.text, until) {
        Ok(answer) => answer,
        Err(why) => {
            let message = format!("cannot check this script: {why}");
            return Some(
                Diagnostic::error(codes::NO_SHELL, whole, message).with_help(format!(
                    "install {shell}, or check the file without --shell"
                )),
            );
        }
    };
    let (line, message) = parse_message(shell, &answer.text)?;
    let place = line
        .and_then(|line| place(source, raw, content, line))
        .unwrap_or(whole);
    Some(if answer.accepted {
        Diagnostic::warning(
            codes::SCRIPT_SYNTAX,
            place,
            format!("{shell} warns about this script: {message}"),
        )
    } else {
        Diagnostic::error(
            codes::SCRIPT_SYNTAX,
            place,
            format!("{shell} reports a syntax error: {message}"),
        )
    })
}

struct Answer {
    /// True if the shell accepted the script.
    accepted: bool,
    text: String,
}

/// Reason why a shell has not checked a script.
#[derive(Debug, thiserror::Error)]
enum ShellError {
    #[error("all scripts together took longer than {} s", LONGEST_OF_ALL.as_secs())]
    NoTimeLeft,
    #[error("{0}: {1}")]
    Io(String, #[source] std::io::Error),
    #[error("{0} did not finish within {seconds} s", seconds = .1.as_secs())]
    Timeout(String, Duration),
}

/// Checks a script with a shell. The output goes to a file, because a full pipe would block the
/// shell.
fn run_shell(shell: &str, text: &str, until: Instant) -> Result<Answer, ShellError> {
    let began = Instant::now();
    let until = until.min(began + LONGEST);
    if began >= until {
        return Err(ShellError::NoTimeLeft);
    }
    let failed = |error| ShellError::Io(shell.to_owned(), error);
    let mut script = tempfile::tempfile().map_err(failed)?;
    script
        .write_all(text.as_bytes())
        .and_then(|()| script.rewind())
        .map_err(failed)?;
    let mut stderr = tempfile::tempfile().map_err(failed)?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut child = Command::new(shell)
        .arg("-n")
        // Some environment variables, such as BASH_ENV, make a shell execute a file.
        .env_clear()
        .env("PATH", path)
        .env("LC_ALL", "C")
        .stdin(script)
        .stdout(Stdio::null())
        .stderr(stderr.try_clone().map_err(failed)?)
        .spawn()
        .map_err(failed)?;
    let status = loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            break status;
        }
        if Instant::now() > until {
            // It may have ended in the meantime.
            let _ = child.kill();
            let _ = child.wait();
            return Err(ShellError::Timeout(shell.to_owned(), began.elapsed()));
        }
        std::thread::sleep(STEP);
    };
    let mut bytes = Vec::new();
    stderr
        .rewind()
        .and_then(|()| stderr.take(MAX_ANSWER_BYTES).read_to_end(&mut bytes))
        .map_err(failed)?;
    Ok(Answer {
        accepted: status.success(),
        text: String::from_utf8_lossy(&bytes).into_owned(),
    })
}

/// Parses the first message of a shell and its line number: `sh: 3: Syntax error: …` or
/// `bash: line 3: syntax error …`. None if the output is empty.
fn parse_message<'a>(shell: &str, answer: &'a str) -> Option<(Option<u32>, &'a str)> {
    let first = answer.lines().find(|line| !line.trim().is_empty())?;
    let rest = first
        .strip_prefix(shell)
        .and_then(|rest| rest.strip_prefix(": "))
        .unwrap_or(first);
    let numbered = rest.strip_prefix("line ").unwrap_or(rest);
    let line = numbered
        .split_once(": ")
        .and_then(|(number, message)| Some((number.parse().ok()?, message)));
    let (line, message) = line.map_or((None, rest), |(line, message)| (Some(line), message));
    let message = message.strip_prefix("warning: ").unwrap_or(message);
    Some((
        line,
        message.strip_prefix("Syntax error: ").unwrap_or(message),
    ))
}

/// Returns the position in the file of a line of a script, or of its last line.
fn place(source: &Source, raw: Range<usize>, content: &ScriptText, line: u32) -> Option<Span> {
    // A shell may report the line after the last one.
    let last = u32::try_from(content.text.trim_end().lines().count()).unwrap_or(u32::MAX);
    let first = source.position(u32::try_from(raw.start).ok()?).line + content.lines_before;
    let text = source.line(first + line.clamp(1, last.max(1)) - 1)?;
    // The slice is a part of the text: the distance of the pointers is its offset.
    let begins = text.as_ptr() as usize - source.text.as_ptr() as usize;
    let (start, end) = (begins.max(raw.start), (begins + text.len()).min(raw.end));
    let own = source.text.get(start..end)?;
    let start = start + (own.len() - own.trim_start().len());
    Some(Span::from_bytes(source.id, start..start + own.trim().len()))
}
