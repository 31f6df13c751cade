//! Names of secrets that are derived from others.

/// End of the name of a secret that is escaped for JSON.
const ESCAPED: &str = ".json()";

/// Returns the name of the secret that has the text of `secret`, escaped for JSON.
pub(crate) fn escaped_name(secret: &str) -> String {
    format!("{secret}{ESCAPED}")
}

/// Returns the name of the parameter or data source from which a secret of a graph is derived.
#[must_use]
pub fn source_of_secret(secret: &str) -> &str {
    secret.trim_end_matches(ESCAPED)
}
