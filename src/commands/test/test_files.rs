//! Finds the files that `kitc test` runs: the named files, and files with tests in the named
//! directories.

use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_loader::{Files as _, Project};

use crate::input::find_files::{Found, below, is_kit};
use crate::input::load::cluster_file_of;
use crate::{Failure, files};

/// A file and its tests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Unit {
    /// The tested file.
    pub(crate) file: PathBuf,
    /// Its test file, such as `cluster.test.kit`.
    pub(crate) tests: Option<PathBuf>,
    /// True if the tests in the file itself run too.
    pub(crate) own: bool,
    /// The environment file that gives the parameters.
    pub(crate) environment: Option<PathBuf>,
}

/// Returns each file once, in the order of `paths`, and what was skipped. Files in a directory are
/// sorted by name.
pub(crate) fn units(paths: &[PathBuf]) -> Result<(Vec<Unit>, Found), Failure> {
    let (mut units, mut skipped) = (Vec::new(), Found::default());
    for path in paths {
        if !files::is_stdio(path) && path.is_dir() {
            let found = below(path, is_kit)?;
            skipped.skipped.extend(found.skipped);
            units.extend(
                found
                    .files
                    .iter()
                    .filter_map(|path| with_tests(path))
                    .sorted(),
            );
        } else if let Some(cluster) = cluster_file_of(path) {
            units.push(Unit {
                environment: Some(path.clone()),
                ..named(&cluster)
            });
        } else {
            units.push(named(path));
        }
    }
    Ok((units.into_iter().unique().collect(), skipped))
}

/// Returns the unit of a named file: its own tests and those of its test file. For a test file,
/// only the tests in it.
fn named(path: &Path) -> Unit {
    if let Some(file) = kit_loader::tested(path) {
        return Unit {
            file,
            tests: Some(path.to_owned()),
            own: false,
            environment: None,
        };
    }
    let tests = kit_loader::tests_of(path).filter(|tests| tests.is_file());
    Unit {
        file: path.to_owned(),
        tests,
        own: true,
        environment: None,
    }
}

/// Returns the unit of a file in a directory. None if it has no tests, or if the unit of the tested
/// file contains them.
fn with_tests(path: &Path) -> Option<Unit> {
    if let Some(file) = kit_loader::tested(path) {
        // Tests of an existing file are found with that file.
        return (!file.is_file()).then(|| named(path));
    }
    let unit = named(path);
    // An unreadable file is not skipped: running its tests reports the error.
    let has_own = start_of(path).is_none_or(|text| text.lines().any(begins_a_test));
    (has_own || unit.tests.is_some()).then_some(unit)
}

/// Reads a file, up to the maximum size of a source.
fn start_of(path: &Path) -> Option<String> {
    let project = Project::of(path);
    let bytes = project.read(&project.identity(path).ok()?).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns true if a test may begin on this line. Unformatted files are allowed, so the line may be
/// indented.
fn begins_a_test(line: &str) -> bool {
    let line = line.trim_start_matches(['\u{feff}', ' ', '\t']);
    line.starts_with("test ") || line.starts_with("test\t")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::input::find_files::MAX_DEPTH;

    #[test]
    fn test_is_found_in_an_unformatted_file() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("indented.kit", "let a = 1\n  test \"a\" {}\n"),
            ("marked.kit", "\u{feff}test \"a\" {}\r\n"),
            ("none.kit", "let a = 1 # test\n"),
        ] {
            fs::write(directory.path().join(name), text).unwrap();
        }
        fs::write(
            directory.path().join("latin.kit"),
            b"# caf\xe9\ntest \"a\" {}\n",
        )
        .unwrap();
        let (found, _) = units(&[directory.path().to_owned()]).unwrap();
        let names: Vec<_> = found
            .iter()
            .filter_map(|unit| unit.file.file_name()?.to_str())
            .collect();
        assert_eq!(names, ["indented.kit", "latin.kit", "marked.kit"]);
    }

    #[test]
    fn links_to_files_are_found_but_not_those_to_directories() {
        use std::os::unix::fs::symlink;
        let (directory, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(elsewhere.path().join("far.kit"), "test \"a\" {}\n").unwrap();
        symlink(
            elsewhere.path().join("far.kit"),
            directory.path().join("link.kit"),
        )
        .unwrap();
        symlink(
            elsewhere.path().join("nothing.kit"),
            directory.path().join("lost.kit"),
        )
        .unwrap();
        symlink(directory.path(), directory.path().join("circle")).unwrap();
        symlink(elsewhere.path(), directory.path().join("directory.kit")).unwrap();
        let (found, _) = units(&[directory.path().to_owned()]).unwrap();
        let names: Vec<_> = found
            .iter()
            .filter_map(|unit| unit.file.file_name()?.to_str())
            .collect();
        assert_eq!(names, ["link.kit", "lost.kit"]);
    }

    #[test]
    fn no_test_is_passed_over_in_silence_for_its_depth() {
        let directory = tempfile::tempdir().unwrap();
        let mut deep = directory.path().to_owned();
        deep.extend(std::iter::repeat_n("d", MAX_DEPTH));
        fs::create_dir_all(&deep).unwrap();
        fs::write(deep.join("a.kit"), "test \"a\" {}\n").unwrap();
        assert_eq!(units(&[directory.path().to_owned()]).unwrap().0.len(), 1);
        fs::create_dir(deep.join("d")).unwrap();
        assert!(units(&[directory.path().to_owned()]).is_err());
    }
}
