//! Display names of module files.

use std::path::{Component, Path, PathBuf};

/// Returns the path of a module for messages: relative to the root file's directory as the user
/// wrote it. The result is the same on every machine.
pub(crate) fn display_path(
    directory: &Path,
    identity_of_directory: &Path,
    identity: &Path,
) -> String {
    let relative = relative_path(identity_of_directory, identity);
    let mut path = PathBuf::new();
    for component in directory.components().chain(relative.components()) {
        match component {
            Component::CurDir => {}
            Component::ParentDir
                if matches!(path.components().next_back(), Some(Component::Normal(_))) =>
            {
                path.pop();
            }
            other => path.push(other),
        }
    }
    // A link may lead to a name with a line break, which would add a line to a log.
    path.to_string_lossy().replace('\n', "\\n")
}

/// Relative path from a directory to a file. Both paths must be canonical.
fn relative_path(from: &Path, to: &Path) -> PathBuf {
    let common = from
        .components()
        .zip(to.components())
        .take_while(|(one, other)| one == other)
        .count();
    let up = from.components().skip(common).map(|_| Component::ParentDir);
    up.chain(to.components().skip(common)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_path_is_relative_to_root_file() {
        let shown = |directory: &str, identity: &str| {
            display_path(
                Path::new(directory),
                Path::new("/home/ada/clusters"),
                Path::new(identity),
            )
        };
        assert_eq!(
            shown("clusters", "/home/ada/clusters/net.kit"),
            "clusters/net.kit"
        );
        assert_eq!(
            shown("", "/home/ada/clusters/parts/net.kit"),
            "parts/net.kit"
        );
        assert_eq!(shown(".", "/home/ada/net.kit"), "../net.kit");
        assert_eq!(shown("clusters", "/home/ada/net.kit"), "net.kit");
        assert_eq!(shown("clusters", "/srv/net.kit"), "../../srv/net.kit");
        assert_eq!(
            shown("/home/ada/clusters", "/home/ada/net.kit"),
            "/home/ada/net.kit"
        );
        assert_eq!(shown("../..", "/home/ada/net.kit"), "../../../net.kit");
    }
}
