//! Resolution of module paths and addresses in `use`.

use std::path::{Path, PathBuf};

use url::Url;

/// File name suffix of modules.
pub(crate) const EXTENSION: &str = ".kit";

/// Maximum length of a path or address in bytes: twice the usual limit for URLs.
const MAX_LENGTH: usize = 4096;

/// Base for relative paths.
#[derive(Clone, Debug)]
pub(crate) enum Base {
    /// Directory of a local file.
    Directory(PathBuf),
    /// Address of a remote module.
    Remote(Url),
}

/// Location of a module or of a file that it reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Location {
    /// Path of a local file.
    File(PathBuf),
    /// Address in the source, before redirects.
    Remote(Url),
}

/// An invalid module path, with a suggested correction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InvalidPath {
    pub(crate) message: String,
    pub(crate) help: String,
}

fn invalid(message: impl Into<String>, help: impl Into<String>) -> InvalidPath {
    InvalidPath {
        message: message.into(),
        help: help.into(),
    }
}

/// Resolves a module path. The path of a file is not yet canonical.
pub(crate) fn locate(path: &str, base: &Base) -> Result<Location, InvalidPath> {
    if path.len() > MAX_LENGTH {
        return Err(invalid(
            format!("longer than {MAX_LENGTH} bytes"),
            "use a shorter name",
        ));
    }
    if path.contains(|character: char| character.is_control()) {
        return Err(invalid(
            "contains a control character",
            "type the path again",
        ));
    }
    if path.starts_with("https://") {
        return remote(path).map(Location::Remote);
    }
    if !path.starts_with("./") && !path.starts_with("../") {
        return Err(not_a_module_path(path));
    }
    if !path.ends_with(EXTENSION) {
        return Err(no_extension(path));
    }
    match base {
        Base::Directory(directory) => Ok(Location::File(directory.join(path))),
        Base::Remote(user) => {
            let joined = user
                .join(path)
                .map_err(|error| invalid(format!("{error}"), "write the complete address"))?;
            checked(joined).map(Location::Remote)
        }
    }
}

fn remote(path: &str) -> Result<Url, InvalidPath> {
    let url = Url::parse(path).map_err(|error| {
        invalid(
            format!("invalid address: {error}"),
            "an address has the form https://host/path/name.kit",
        )
    })?;
    checked(url)
}

fn checked(mut url: Url) -> Result<Url, InvalidPath> {
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid(
            "addresses with credentials are not allowed",
            "everyone who can read the file would know the password",
        ));
    }
    if url.fragment().is_some() {
        url.set_fragment(None);
        return Err(invalid(
            "fragments are not allowed",
            format!("write \"{url}\""),
        ));
    }
    if !url.path().ends_with(EXTENSION) {
        return Err(no_extension(url.as_str()));
    }
    Ok(url)
}

fn no_extension(path: &str) -> InvalidPath {
    let help = if path.ends_with('/') {
        "use a file in it".to_owned()
    } else {
        format!("write \"{path}{EXTENSION}\"")
    };
    invalid(
        format!("the name of a module must end in {EXTENSION}"),
        help,
    )
}

/// Error for a path that is neither a relative path nor an HTTPS address.
fn not_a_module_path(path: &str) -> InvalidPath {
    let scheme = path.split_once("://").map(|(scheme, _)| scheme);
    let is_std = path.starts_with("std/");
    let is_absolute = Path::new(path).is_absolute() || path.starts_with('~') || path.contains('\\');
    match scheme {
        Some("http") => {
            let rest = path.trim_start_matches("http");
            invalid(
                "plain HTTP is not allowed, because the module could be changed in transit",
                format!("write \"https{rest}\""),
            )
        }
        Some(scheme) => invalid(
            format!("unsupported scheme {scheme}"),
            "use a relative path, \"./name.kit\", or an https:// address",
        ),
        None if is_std => {
            let name = path.trim_end_matches(EXTENSION);
            invalid(
                "standard library modules are written without quotes",
                format!("write `use {name}`"),
            )
        }
        None if path.is_empty() => invalid("empty path", "use a relative path: \"./name.kit\""),
        None if is_absolute => invalid(
            "absolute paths are not allowed, because they differ between machines",
            "use a path relative to this file, with `/` as separator: \"../name.kit\"",
        ),
        None => {
            let extension = if path.ends_with(EXTENSION) {
                ""
            } else {
                EXTENSION
            };
            invalid(
                "a path must begin with ./ or ../",
                format!("write \"./{path}{extension}\""),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn here(path: &str) -> Result<Location, InvalidPath> {
        locate(path, &Base::Directory(PathBuf::from("/clusters")))
    }

    #[test]
    fn locate_files_and_addresses() {
        assert_eq!(
            here("./net.kit"),
            Ok(Location::File(PathBuf::from("/clusters/./net.kit")))
        );
        assert_eq!(
            here("../net.kit"),
            Ok(Location::File(PathBuf::from("/clusters/../net.kit")))
        );
        let url = |text: &str| Location::Remote(Url::parse(text).expect("an address"));
        assert_eq!(
            here("https://EXAMPLE.com:443/a/../net.kit"),
            Ok(url("https://example.com/net.kit"))
        );
        assert_eq!(
            here("https://example.com/net.kit?v=2"),
            Ok(url("https://example.com/net.kit?v=2"))
        );
    }

    #[test]
    fn invalid_paths_have_suggestions() {
        let help = |path: &str| here(path).expect_err(path).help;
        assert_eq!(help("net.kit"), "write \"./net.kit\"");
        assert_eq!(help("parts/net"), "write \"./parts/net.kit\"");
        assert_eq!(help("./net"), "write \"./net.kit\"");
        assert_eq!(help("std/swarm"), "write `use std/swarm`");
        assert_eq!(
            help("http://example.com/net.kit"),
            "write \"https://example.com/net.kit\""
        );
        assert_eq!(
            help("https://example.com/net.kit#a"),
            "write \"https://example.com/net.kit\""
        );
        for path in [
            "",
            "/etc/net.kit",
            "~/net.kit",
            "C:\\net.kit",
            "file:///net.kit",
            "git://host/net.kit",
        ] {
            assert!(here(path).is_err(), "{path}");
        }
        for path in [
            "https://ada:secret@example.com/net.kit",
            "https://",
            "https://host",
            "./net.kit\0",
            "./a\n.kit",
        ] {
            assert!(here(path).is_err(), "{path}");
        }
        assert!(here(&format!("./{}.kit", "a".repeat(5000))).is_err());
    }

    #[test]
    fn relative_paths_in_remote_modules() {
        let user =
            Base::Remote(Url::parse("https://example.com/kit/net.kit?v=2").expect("an address"));
        let url = |text: &str| Ok(Location::Remote(Url::parse(text).expect("an address")));
        assert_eq!(
            locate("./sizes.kit", &user),
            url("https://example.com/kit/sizes.kit")
        );
        assert_eq!(
            locate("../../../sizes.kit", &user),
            url("https://example.com/sizes.kit")
        );
        // After a dot, two slashes do not start a host name.
        assert_eq!(
            locate(".//evil.example/x.kit", &user),
            url("https://example.com/kit//evil.example/x.kit")
        );
        assert_eq!(
            locate("https://other.example/x.kit", &user),
            url("https://other.example/x.kit")
        );
        assert!(locate("//evil.example/x.kit", &user).is_err());
    }
}
