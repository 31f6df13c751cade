//! `meta.http`: text fetched from a URL.

use std::sync::{Arc, OnceLock};

use kit_loader::{FetchError, Fetcher};
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};
use url::Url;

use super::{FETCH_LIMITS, argument, without_line_break};

/// Data source for HTTPS URLs, and for plain HTTP URLs with a loopback address.
#[derive(Debug, Clone, Default)]
pub(crate) struct HttpSource {
    /// Created for the first query, because loading the certificate authorities takes time.
    pub(super) fetcher: Arc<OnceLock<Result<Fetcher, FetchError>>>,
}

impl MetadataSource for HttpSource {
    fn name(&self) -> &'static str {
        "http"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let text = argument(&question.arguments)?;
        let url = Url::parse(text).map_err(|error| {
            MetadataError::new(format!("\"{text}\" is not a valid URL: {error}"))
        })?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(MetadataError::new(
                "URLs with a user name or password are not allowed, because URLs are logged and shown",
            ));
        }
        let fetcher = self
            .fetcher
            .get_or_init(|| Fetcher::with_loopback(None, FETCH_LIMITS));
        let fetcher = fetcher.as_ref().map_err(|error| refused(error, &url))?;
        match fetcher.get(&url) {
            Ok(text) => Ok(MetadataAnswer::text(without_line_break(&text), shown(&url))),
            Err(error) if error.is_absent => {
                Ok(MetadataAnswer::absent(without_query(&error.message, &url)))
            }
            Err(error) => Err(refused(&error, &url)),
        }
    }
}

/// Returns the URL without query and fragment, which may contain credentials.
fn shown(url: &Url) -> String {
    let mut shown = url.clone();
    shown.set_fragment(None);
    if url.query().is_some() {
        shown.set_query(None);
        return format!("{shown}?…");
    }
    shown.to_string()
}

fn refused(error: &FetchError, url: &Url) -> MetadataError {
    MetadataError::new(without_query(&error.message, url))
}

/// Removes query and fragment of the URL from a message.
fn without_query(message: &str, url: &Url) -> String {
    message.replace(url.as_str(), &shown(url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_removed_from_urls() {
        for (url, kept) in [
            (
                "https://example.com/a?token=hunter2#hunter2",
                "https://example.com/a?…",
            ),
            ("https://example.com/a#hunter2", "https://example.com/a"),
        ] {
            let url = Url::parse(url).unwrap();
            assert_eq!(shown(&url), kept);
            assert_eq!(
                without_query(&format!("{url} cannot be fetched"), &url),
                format!("{kept} cannot be fetched")
            );
        }
    }
}
