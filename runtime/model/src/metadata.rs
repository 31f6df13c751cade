//! Data sources. The compiler queries them; controllers never do.

use kit_graph::{Instance, Value};

/// Query of a data source.
#[derive(Debug, Clone, PartialEq)]
pub struct MetadataQuery {
    /// Path after the name of the source: `image` in `meta.aws.image`.
    pub path: String,
    /// Arguments by name, in the order of the declaration.
    pub arguments: Vec<(String, Value)>,
    /// Provider of the cluster, if it is known and the query depends on it.
    pub provider: Option<Instance>,
}

/// Answer of a data source.
#[derive(Debug, Clone, PartialEq)]
pub struct MetadataAnswer {
    pub value: MetadataValue,
    /// Description of the source, such as "the environment".
    pub by: String,
}

/// Value of an answer.
#[derive(Debug, Clone, PartialEq)]
pub enum MetadataValue {
    /// Text. The declared type determines how it is parsed.
    Text(String),
    /// Structured data.
    Data(Value),
    /// Text that its source marks as secret. Its declared type must be a secret.
    Secret(kit_graph::SecretText),
    /// No value, with the reason. It becomes `none` if the declared type allows that.
    Absent(String),
}

impl MetadataAnswer {
    /// Creates an answer with text.
    #[must_use]
    pub fn text(text: impl Into<String>, by: impl Into<String>) -> Self {
        Self {
            value: MetadataValue::Text(text.into()),
            by: by.into(),
        }
    }

    /// Creates an answer with structured data.
    #[must_use]
    pub fn data(value: Value, by: impl Into<String>) -> Self {
        Self {
            value: MetadataValue::Data(value),
            by: by.into(),
        }
    }

    /// Creates an answer without a value.
    #[must_use]
    pub fn absent(why: impl Into<String>) -> Self {
        Self {
            value: MetadataValue::Absent(why.into()),
            by: String::new(),
        }
    }
}

/// Error of a data source. It never contains a value that was read, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct MetadataError {
    pub why: String,
    pub help: Option<String>,
}

impl MetadataError {
    /// Creates an error without a suggestion.
    #[must_use]
    pub fn new(why: impl ToString) -> Self {
        Self {
            why: why.to_string(),
            help: None,
        }
    }

    /// Adds a suggestion.
    #[must_use]
    pub fn with_help(self, help: impl Into<String>) -> Self {
        Self {
            help: Some(help.into()),
            ..self
        }
    }
}

/// Data source, such as `meta.sim`. A query changes nothing. It may block, but the caller enforces
/// a timeout.
pub trait MetadataSource: Send + Sync {
    /// Name of the source, such as `sim`.
    fn name(&self) -> &'static str;

    /// Answers a query.
    ///
    /// # Errors
    /// When the source cannot be read. A missing value is not an error.
    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError>;
}
