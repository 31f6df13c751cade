//! Codes of the command line (`KIT00xx` and `KIT806x`), and the list of all codes for
//! `kitc explain`.

use kit_lang::{Code, CodeInfo};
pub(crate) use kit_system::codes::ErrorPage as Page;

macro_rules! codes {
    ($($name:ident = $code:literal, $title:literal;)*) => {
        $(#[doc = $title] pub(crate) const $name: Code = Code($code);)*

        /// The codes of the command line, in order.
        pub(crate) const CODES: &[CodeInfo] = &[
            $(CodeInfo { code: $name, title: $title, page: include_str!(concat!("codes/", $code, ".md")) },)*
        ];
    };
}

codes! {
    NOT_FOUND = "KIT0001", "file not found";
    UNREADABLE = "KIT0003", "input cannot be read";
    NOT_WRITTEN = "KIT0004", "output cannot be written";
    NOTHING_TO_EXPLAIN = "KIT0006", "unknown error code or address";
    NOT_LISTED = "KIT0007", "not all errors are shown";
    NO_ANSWER = "KIT0008", "data source has no value";
    WRONG_CLUSTER = "KIT0009", "file belongs to another cluster";
    NOT_SIMULATED = "KIT0011", "cluster cannot be simulated";
    NO_METADATA = "KIT0013", "data source not found";
    SECRET_NOT_SHOWN = "KIT0014", "secret cannot be shown";
    SECRET_UNREADABLE = "KIT0015", "secret cannot be read";
    SECRET_NOT_KEPT = "KIT0017", "secret must be given again";
    NO_LOGIN = "KIT0019", "cannot run ssh or docker";

    FILE_EXISTS = "KIT0025", "file already exists";
    WRONG_USAGE = "KIT0026", "invalid arguments";
    NOTHING_THERE = "KIT0027", "nothing to check or test";

    SCRIPT_SYNTAX = "KIT0040", "shell found an error in a script";
    NO_SHELL = "KIT0041", "shell not available";

    EDITOR_GONE = "KIT0050", "connection to the editor was lost";
    NO_GIT_REVISION = "KIT0054", "Git revision cannot be read";

    CANNOT_LISTEN = "KIT8060", "cannot listen on the address";
    REMOTE_ADDRESS = "KIT8061", "other machines can reach the address";
    NOT_REVIEWED = "KIT8065", "not the reviewed plan";
}

/// Returns all codes, in order.
pub(crate) fn all() -> impl Iterator<Item = Page> {
    let language = [
        CODES,
        kit_lang::CODES,
        kit_loader::CODES,
        kit_compiler::CODES,
    ]
    .into_iter()
    .flatten();
    let language = language.map(|info| Page {
        code: info.code.as_str(),
        title: info.title,
        page: info.page,
    });
    let reasons =
        kit_model::condition_pages().map(|[code, title, page]| Page { code, title, page });
    let runtime = kit_system::codes::CODES.iter().copied();
    let mut all: Vec<Page> = language.chain(reasons).chain(runtime).collect();
    // The numbers of the crates are interleaved.
    all.sort_by_key(|info| info.code);
    all.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_sorted() {
        let codes: Vec<&str> = all().map(|info| info.code).collect();
        assert!(codes.windows(2).all(|pair| pair[0] < pair[1]), "{codes:?}");
        assert!(
            codes.len() > 100,
            "only {} codes: a table is missing",
            codes.len()
        );
    }

    /// Returns all codes that were ever assigned, with true for retired ones.
    fn registered() -> Vec<(&'static str, bool)> {
        let lines = include_str!("codes/registry.txt")
            .lines()
            .filter(|line| !line.starts_with('#'));
        lines
            .map(|line| match line.split_once(' ') {
                Some((code, word)) => {
                    assert_eq!(word, "retired", "{line}: expected `CODE` or `CODE retired`");
                    (code, true)
                }
                None => (line, false),
            })
            .collect()
    }

    #[test]
    fn no_code_is_dropped_in_silence_or_given_again() {
        let registered = registered();
        assert!(
            registered.windows(2).all(|pair| pair[0].0 < pair[1].0),
            "the registry is not in order"
        );
        assert!(
            registered.len() > 120,
            "only {} codes are registered",
            registered.len()
        );
        for (code, retired) in registered {
            let given = all().any(|info| info.code == code);
            assert!(
                given != retired,
                "{code} is {}",
                if retired {
                    "retired, but in use"
                } else {
                    "missing: mark it as retired"
                }
            );
        }
    }

    #[test]
    fn each_code_is_registered() {
        let registered = registered();
        for info in all() {
            let known = registered.iter().any(|(code, _)| *code == info.code);
            assert!(
                known,
                "{} is not registered: its number could be given again",
                info.code
            );
        }
        for (code, _) in registered {
            let digits = code.strip_prefix("KIT").unwrap_or_default();
            assert!(
                digits.len() == 4 && digits.bytes().all(|byte| byte.is_ascii_digit()),
                "{code} is no code"
            );
        }
    }

    #[test]
    fn each_page_has_its_code_and_text() {
        for info in all() {
            let heading = info.page.lines().next().unwrap_or_default();
            assert!(
                heading == format!("# {}: {}", info.code, info.title),
                "{}: {heading}",
                info.code
            );
            assert!(
                info.page.len() > heading.len() + 120,
                "the page of {} is empty",
                info.code
            );
            assert!(
                !info.title.is_empty() && !info.title.ends_with('.'),
                "{}: {}",
                info.code,
                info.title
            );
        }
    }
}
