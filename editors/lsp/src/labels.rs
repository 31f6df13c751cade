//! Names and descriptions of symbols and values, as shown to the user.

use kit_compiler::{Known, SymbolKind};
use kit_lang::Span;
use lsp_types::CompletionItemKind;

/// The keyword shown before a name.
pub(crate) fn kind(kind: SymbolKind) -> &'static str {
    match kind {
        SymbolKind::Param => "param",
        SymbolKind::Let | SymbolKind::Error => "let",
        SymbolKind::Fn => "fn",
        SymbolKind::ResourceType => "extern resource",
        SymbolKind::Role => "extern role",
        SymbolKind::Module => "use",
        SymbolKind::Variable => "for",
        SymbolKind::RuntimeField => "live",
        SymbolKind::Metadata => "metadata",
        _ => kind.name(),
    }
}

/// The icon in completion lists.
pub(crate) fn completion(kind: SymbolKind) -> CompletionItemKind {
    match kind {
        SymbolKind::Param | SymbolKind::Variable => CompletionItemKind::VARIABLE,
        SymbolKind::Let | SymbolKind::Output | SymbolKind::Error => CompletionItemKind::CONSTANT,
        SymbolKind::Type => CompletionItemKind::STRUCT,
        SymbolKind::Fn => CompletionItemKind::FUNCTION,
        SymbolKind::Resource | SymbolKind::Group => CompletionItemKind::VALUE,
        SymbolKind::Member => CompletionItemKind::ENUM_MEMBER,
        SymbolKind::Component | SymbolKind::ResourceType => CompletionItemKind::CLASS,
        SymbolKind::Role => CompletionItemKind::INTERFACE,
        SymbolKind::Module => CompletionItemKind::MODULE,
        SymbolKind::Field | SymbolKind::RuntimeField | SymbolKind::BuiltInField => {
            CompletionItemKind::FIELD
        }
        SymbolKind::Metadata => CompletionItemKind::PROPERTY,
        SymbolKind::Method => CompletionItemKind::METHOD,
    }
}

/// Describes what is known about a value. `place` formats a source position.
pub(crate) fn known(known: &Known, place: impl Fn(Span) -> String) -> String {
    match known {
        Known::Nothing => String::new(),
        Known::Values(values) if values.len() == 1 => format!("**known**: `{}`", values[0]),
        Known::Values(values) => format!("**known**, per iteration: `{}`", values.join("`, `")),
        Known::Unknown(what, since) => {
            format!("**not yet known**: depends on {what} ({})", place(*since))
        }
        Known::RuntimeValue(what) => format!("**known only at run time**: {what}"),
    }
}
