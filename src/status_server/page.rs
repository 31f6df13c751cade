//! Web page without external resources, and its Content-Security-Policy.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");
const FRAME: &str = include_str!("page.html");

/// The page, and its `Content-Security-Policy`.
pub(super) struct Page {
    pub(super) html: String,
    pub(super) policy: String,
}

impl Page {
    /// Renders the page.
    pub(super) fn new() -> Self {
        let hash = |text: &str| BASE64_STANDARD.encode(Sha256::digest(text.as_bytes()));
        Self {
            html: FRAME
                .replace("{{style}}", STYLE)
                .replace("{{script}}", SCRIPT),
            // The only image is the tab icon, which the script draws.
            policy: format!(
                "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; connect-src 'self'; img-src data:; \
                 base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
                hash(SCRIPT),
                hash(STYLE)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_loads_nothing_and_shows_data_as_text() {
        let page = Page::new();
        assert!(
            page.html.contains(STYLE) && page.html.contains(SCRIPT) && !page.html.contains("{{")
        );
        let outside = ["http://", "https://", "src=", "@import", "url(", "style="];
        assert!(
            outside.iter().all(|one| !page.html.contains(one)),
            "external resource"
        );
        for markup in [
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "setTimeout(\"",
        ] {
            assert!(
                !SCRIPT.contains(markup),
                "{markup} can interpret data as markup"
            );
        }
    }
}
