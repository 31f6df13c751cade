//! Files with expected output. `KIT_UPDATE=1` writes the actual output to them.

use std::fs;
use std::path::Path;

/// Compares the output with a file. Returns the first difference.
pub(crate) fn check(path: &Path, actual: &str) -> Result<(), String> {
    if std::env::var_os("KIT_UPDATE").is_some() {
        fs::write(path, actual).map_err(|error| format!("{}: {error}", path.display()))?;
        return Ok(());
    }
    let expected = fs::read_to_string(path).unwrap_or_default();
    if expected == actual {
        return Ok(());
    }
    let same = expected
        .lines()
        .zip(actual.lines())
        .take_while(|(expected, actual)| expected == actual)
        .count();
    let line = |text: &str| text.lines().nth(same).unwrap_or("(end of file)").to_owned();
    let (path, expected, found) = (path.display(), line(&expected), line(actual));
    Err(format!(
        "{path}:{}\n  expected: {expected}\n  found:    {found}\n  to accept the output, set KIT_UPDATE=1",
        same + 1
    ))
}
