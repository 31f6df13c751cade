//! Semantic tokens: highlighting by symbol kind for names, and by syntax for everything else.

use std::collections::BTreeMap;

use kit_compiler::SymbolKind;
use kit_lang::{SyntaxKind, SyntaxToken, to_u32};
use lsp_types::{
    Range, SemanticToken, SemanticTokenModifier, SemanticTokenType, SemanticTokens,
    SemanticTokensLegend, TextDocumentIdentifier,
};

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;

/// Token types. The index in this array is the number used in the protocol.
const TYPES: [SemanticTokenType; 16] = [
    SemanticTokenType::NAMESPACE,
    SemanticTokenType::TYPE,
    SemanticTokenType::CLASS,
    SemanticTokenType::INTERFACE,
    SemanticTokenType::PARAMETER,
    SemanticTokenType::VARIABLE,
    SemanticTokenType::PROPERTY,
    SemanticTokenType::ENUM_MEMBER,
    SemanticTokenType::FUNCTION,
    SemanticTokenType::METHOD,
    SemanticTokenType::KEYWORD,
    SemanticTokenType::COMMENT,
    SemanticTokenType::STRING,
    SemanticTokenType::NUMBER,
    SemanticTokenType::OPERATOR,
    SemanticTokenType::DECORATOR,
];

const MODIFIERS: [SemanticTokenModifier; 5] = [
    SemanticTokenModifier::DECLARATION,
    SemanticTokenModifier::READONLY,
    SemanticTokenModifier::DEFAULT_LIBRARY,
    SemanticTokenModifier::DOCUMENTATION,
    SemanticTokenModifier::ASYNC,
];
const DECLARATION: u32 = 1;
const READONLY: u32 = 1 << 1;
const DEFAULT_LIBRARY: u32 = 1 << 2;
const DOCUMENTATION: u32 = 1 << 3;
/// Runtime fields. LSP has no such modifier, so `async` is used.
const LIVE: u32 = 1 << 4;

pub(crate) fn legend() -> SemanticTokensLegend {
    SemanticTokensLegend {
        token_types: TYPES.to_vec(),
        token_modifiers: MODIFIERS.to_vec(),
    }
}

/// The semantic tokens of a range, or of the whole document.
pub(crate) fn tokens(
    state: &mut State,
    document: &TextDocumentIdentifier,
    range: Option<Range>,
) -> Result<SemanticTokens, RequestError> {
    let view = View::new(state, &document.uri)?;
    let (start, end) = range.map_or((0, to_u32(view.text().len())), |range| view.bytes(range));
    Ok(SemanticTokens {
        result_id: None,
        data: between(&view, start, end, state.has_grammar),
    })
}

/// The semantic tokens of a range. If the client has its own grammar, only declared names are
/// included: the grammar already highlights fields, numbers, scripts and addresses, and in more
/// detail.
fn between(view: &View, start: u32, end: u32, has_grammar: bool) -> Vec<SemanticToken> {
    let names = names(view);
    let mut data = Vec::new();
    let mut last = lsp_types::Position::default();
    let root = view.root();
    let mut next = root
        .token_at_offset(start.min(root.text_range().end().into()).into())
        .left_biased();
    while let Some(token) = next {
        next = token.next_token();
        let place = token.text_range();
        let (from, to) = (u32::from(place.start()), u32::from(place.end()));
        if from > end {
            break;
        }
        let named = names
            .get(&from)
            .copied()
            .filter(|(kind, _)| !has_grammar || *kind != number(&SemanticTokenType::PROPERTY));
        let by_grammar = || plain(&token).filter(|_| !has_grammar);
        let Some((kind, modifiers)) = named.or_else(by_grammar) else {
            continue;
        };
        // A token must not span lines, so split it.
        let mut at = from;
        for piece in token.text().split_inclusive('\n') {
            let piece_end = at + to_u32(piece.trim_end_matches(['\n', '\r']).len());
            if piece_end > at && piece_end <= to {
                let position = view.position(at);
                let delta_line = position.line - last.line;
                data.push(SemanticToken {
                    delta_line,
                    delta_start: if delta_line == 0 {
                        position.character - last.character
                    } else {
                        position.character
                    },
                    length: view.program.encoding.length(view.slice(at, piece_end)),
                    token_type: kind,
                    token_modifiers_bitset: modifiers,
                });
                last = position;
            }
            at += to_u32(piece.len());
        }
    }
    data
}

/// Token type and modifiers of each name, by start offset.
fn names(view: &View) -> BTreeMap<u32, (u32, u32)> {
    let Some(index) = view.index() else {
        return BTreeMap::new();
    };
    let uses = view.program.uses().iter();
    uses.map(|name| {
        let named = index.kind(&name.symbol);
        let mut modifiers = if name.declares { DECLARATION } else { 0 };
        if named.1 {
            modifiers |= DEFAULT_LIBRARY;
        }
        let (kind, more) = match named.0 {
            SymbolKind::Module => (SemanticTokenType::NAMESPACE, 0),
            SymbolKind::Type => (SemanticTokenType::TYPE, 0),
            SymbolKind::ResourceType | SymbolKind::Component => (SemanticTokenType::CLASS, 0),
            SymbolKind::Role => (SemanticTokenType::INTERFACE, 0),
            SymbolKind::Parameter => (SemanticTokenType::PARAMETER, 0),
            SymbolKind::Constant | SymbolKind::Output => (SemanticTokenType::VARIABLE, READONLY),
            SymbolKind::Resource | SymbolKind::Group | SymbolKind::Variable => {
                (SemanticTokenType::VARIABLE, 0)
            }
            SymbolKind::Member => (SemanticTokenType::ENUM_MEMBER, 0),
            SymbolKind::Function => (SemanticTokenType::FUNCTION, 0),
            SymbolKind::Method => (SemanticTokenType::METHOD, 0),
            SymbolKind::RuntimeField => (SemanticTokenType::PROPERTY, LIVE),
            SymbolKind::Field | SymbolKind::BuiltInField | SymbolKind::Metadata => {
                (SemanticTokenType::PROPERTY, 0)
            }
        };
        (name.span.start, (number(&kind), modifiers | more))
    })
    .collect()
}

fn number(kind: &SemanticTokenType) -> u32 {
    TYPES
        .iter()
        .position(|known| known == kind)
        .map_or(0, to_u32)
}

/// Token type by syntax alone.
fn plain(token: &SyntaxToken) -> Option<(u32, u32)> {
    use SyntaxKind::*;
    let kind = token.kind();
    let (token_type, modifiers) = match kind {
        DOC_COMMENT => (SemanticTokenType::COMMENT, DOCUMENTATION),
        COMMENT => (SemanticTokenType::COMMENT, 0),
        MODULE_PATH => (SemanticTokenType::NAMESPACE, 0),
        ADDRESS => (SemanticTokenType::VARIABLE, READONLY),
        QUOTE | STRING_TEXT | SCRIPT_START | SCRIPT_TEXT | SCRIPT_END => {
            (SemanticTokenType::STRING, 0)
        }
        INT | IP | CIDR | BYTES | DURATION | PERCENT => (SemanticTokenType::NUMBER, 0),
        IDENT | TYPE_IDENT => match token.parent().map(|parent| parent.kind()) {
            Some(NAMED_TYPE) => (SemanticTokenType::TYPE, DEFAULT_LIBRARY),
            Some(FIELD | FIELD_DECL) => (SemanticTokenType::PROPERTY, 0),
            _ => return None,
        },
        PIPE | PLUS | MINUS | STAR | BANG | EQ_EQ | NOT_EQ | LESS | LESS_EQ | GREATER
        | GREATER_EQ | AND_AND | OR_OR | COALESCE | RANGE | FAT_ARROW | THIN_ARROW | QUESTION => {
            (SemanticTokenType::OPERATOR, 0)
        }
        _ if SyntaxKind::from_keyword(token.text()) == Some(kind) => {
            (SemanticTokenType::KEYWORD, 0)
        }
        _ => return None,
    };
    Some((number(&token_type), modifiers))
}
