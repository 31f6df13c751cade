//! Diagnostics: errors and warnings with a stable code, a position and advice.

use crate::codes::CODES;
use crate::source::Span;

/// Maximum number of diagnostics that are kept for one file. The others are only counted, so that
/// invalid files are not slower than valid ones.
pub const MAX_DIAGNOSTICS: usize = 100;

/// A stable code, such as `KIT1005`.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    derive_more::Display,
    derive_more::From,
)]
pub struct Code(pub &'static str);

impl Code {
    /// Returns the code as a string.
    pub fn as_str(self) -> &'static str {
        self.0
    }

    /// Returns the documentation of a code of this crate (`KIT10xx`).
    pub fn info(self) -> Option<&'static CodeInfo> {
        CODES.iter().find(|info| info.code == self)
    }
}

/// Documentation of a code, which `kitc explain CODE` prints.
#[derive(Clone, Copy, Debug)]
pub struct CodeInfo {
    pub code: Code,
    /// Title in one line.
    pub title: &'static str,
    /// Page in Markdown: the meaning, an invalid and a valid example.
    pub page: &'static str,
}

/// Severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The file cannot be compiled.
    Error,
    /// The file can be compiled, but probably has a mistake.
    Warning,
}

impl Severity {
    /// Returns `error` or `warning`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

/// An additional position with a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Label {
    pub span: Span,
    pub message: String,
}

/// A fix that programs can apply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fix {
    /// Title, with the same text as the advice: `write \`10GiB\``.
    pub title: String,
    /// Replaced text. An empty span is an insertion.
    pub span: Span,
    /// New text.
    pub replacement: String,
    /// True if the fix is certainly correct and can be applied without confirmation.
    pub safe: bool,
}

/// An error or a warning.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Diagnostic {
    /// Stable code.
    pub code: Code,
    pub severity: Severity,
    pub message: String,
    pub span: Span,
    /// Additional positions, such as the other side of a conflict.
    pub labels: Vec<Label>,
    pub help: Option<String>,
    /// Fix. It is boxed because few diagnostics have one.
    pub fix: Option<Box<Fix>>,
}

impl Diagnostic {
    pub fn error(code: Code, span: Span, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            code,
            severity: Severity::Error,
            message,
            span,
            labels: Vec::new(),
            help: None,
            fix: None,
        }
    }

    pub fn warning(code: Code, span: Span, message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warning,
            ..Self::error(code, span, message)
        }
    }

    /// Adds an additional position.
    #[must_use]
    pub fn with_label(mut self, span: Span, message: impl Into<String>) -> Self {
        self.labels.push(Label {
            span,
            message: message.into(),
        });
        self
    }

    /// Adds advice.
    #[must_use]
    pub fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Adds advice, if there is any.
    #[must_use]
    pub fn maybe_help(self, help: Option<String>) -> Self {
        Self {
            help: help.or(self.help),
            ..self
        }
    }

    /// Adds an additional position, if there is one.
    #[must_use]
    pub fn maybe_label(self, label: Option<(Span, impl Into<String>)>) -> Self {
        match label {
            Some((span, message)) => self.with_label(span, message),
            None => self,
        }
    }

    /// Adds a help text unless there is one, such as a suggestion.
    #[must_use]
    pub fn or_help(mut self, help: impl Into<String>) -> Self {
        self.help.get_or_insert(help.into());
        self
    }

    /// Adds a fix that replaces the text at `span`. Its title is the advice, if there is one.
    #[must_use]
    pub fn with_fix(mut self, span: Span, replacement: impl Into<String>, safe: bool) -> Self {
        let replacement = replacement.into();
        let title = self
            .help
            .clone()
            .unwrap_or_else(|| match replacement.as_str() {
                "" => "remove it".to_owned(),
                text => format!("write `{text}`"),
            });
        self.fix = Some(Box::new(Fix {
            title,
            span,
            replacement,
            safe,
        }));
        self
    }
}
