//! Text of a script without the indentation of the file around it.

/// Text of a script, with its position in the raw text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptText {
    /// Text for the shell.
    pub text: String,
    /// Lines between the opening quotes and the first line of the script: 0 or 1.
    pub lines_before: u32,
    /// Bytes of indentation that were removed from each line.
    pub indent: usize,
}

/// Extracts the script from the raw text between the quotes.
///
/// Removes a line break directly after the opening quotes, the spaces before the closing quotes,
/// and the common indentation of all lines. Blank lines become empty and do not count for the
/// indentation, nor does text on the line of the opening quotes. Line ends become `\n`, also in
/// files with `\r\n`. Nothing else changes.
pub fn read(raw: &str) -> ScriptText {
    let mut lines: Vec<&str> = raw.split('\n').collect();
    let last = lines.len() - 1;
    for line in &mut lines[..last] {
        *line = line.strip_suffix('\r').unwrap_or(line);
    }
    if last == 0 {
        return ScriptText {
            text: raw.to_owned(),
            lines_before: 0,
            indent: 0,
        };
    }
    let below = is_blank(lines[0]);
    let indented = &lines[1..];
    let indent = common_indent(indented);
    let mut text = String::with_capacity(raw.len());
    if !below {
        text.push_str(lines[0]);
        text.push('\n');
    }
    for (index, line) in indented.iter().enumerate() {
        if index > 0 {
            text.push('\n');
        }
        if !is_blank(line) {
            text.push_str(&line[indent..]);
        }
    }
    ScriptText {
        text,
        lines_before: u32::from(below),
        indent,
    }
}

fn is_blank(line: &str) -> bool {
    line.bytes().all(|byte| matches!(byte, b' ' | b'\t'))
}

/// Returns the length of the common indentation of all lines that are not blank, in bytes.
fn common_indent(lines: &[&str]) -> usize {
    let mut common: Option<&str> = None;
    for line in lines.iter().filter(|line| !is_blank(line)) {
        let own = &line[..line.len() - line.trim_start_matches([' ', '\t']).len()];
        common = Some(match common {
            None => own,
            Some(before) => {
                let same = before
                    .bytes()
                    .zip(own.bytes())
                    .take_while(|(a, b)| a == b)
                    .count();
                &before[..same]
            }
        });
    }
    common.map_or(0, str::len)
}
