//! Signature help.

use kit_lang::SyntaxKind;
use kit_lang::ast::{self, AstNode as _};
use lsp_types::{
    ParameterInformation, ParameterLabel, SignatureHelp, SignatureHelpParams, SignatureInformation,
};

use crate::labels;
use crate::patched::patched;
use crate::server::Reply;
use crate::state::State;
use crate::text::Encoding;
use crate::view::View;

pub(crate) fn help(state: &mut State, params: SignatureHelpParams) -> Reply<SignatureHelp> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    // An unfinished call may lack its closing parenthesis or last argument.
    Ok(of(&view, offset).or_else(|| {
        let (view, offset) = patched(state, &view, offset)?;
        of(&view, offset)
    }))
}

fn of(view: &View, offset: u32) -> Option<SignatureHelp> {
    let index = view.index()?;
    let token = view.root().token_at_offset(offset.into()).left_biased()?;
    let (call, args) = token.parent_ancestors().find_map(|node| {
        let call = ast::CallExpr::cast(node)?;
        let args = call.arg_list()?;
        let place = args.syntax().text_range();
        // The cursor must be between the parentheses.
        let open = u32::from(place.start()) < offset;
        let closed = args
            .syntax()
            .last_token()
            .is_some_and(|last| last.kind() == SyntaxKind::R_PAREN);
        let inside = if closed {
            offset < u32::from(place.end())
        } else {
            offset <= u32::from(place.end())
        };
        (open && inside).then_some((call, args))
    })?;
    let name = match call.callee()? {
        ast::Expr::Name(name) => name.name()?,
        ast::Expr::Field(field) => field.field()?,
        _ => return None,
    };
    let found = view.use_of(&name);
    let signature = found
        .and_then(|found| index.signature(&found.symbol))
        .or_else(|| match call.callee()? {
            ast::Expr::Field(field) => {
                index.method(view.span_of(field.base()?.syntax()), name.text())
            }
            _ => None,
        })?;
    let written = labels::signature(&signature, &view.program);
    let units = |bytes: usize| Encoding::Utf16.length(&written.label[..bytes]);
    let parameters = written
        .params
        .iter()
        .map(|(start, end)| ParameterInformation {
            label: ParameterLabel::LabelOffsets([units(*start), units(*end)]),
            documentation: None,
        });
    let before = args
        .syntax()
        .children_with_tokens()
        .filter_map(kit_lang::NodeOrToken::into_token);
    let commas = before.filter(|token| {
        token.kind() == SyntaxKind::COMMA && u32::from(token.text_range().start()) < offset
    });
    let active = u32::try_from(commas.count()).unwrap_or(0);
    let documentation = found
        .and_then(|found| index.declared(&found.symbol))
        .and_then(|declared| crate::hover::documentation_at(view, declared))
        .map(lsp_types::Documentation::String);
    Some(SignatureHelp {
        signatures: vec![SignatureInformation {
            parameters: Some(parameters.collect()),
            label: written.label.clone(),
            documentation,
            active_parameter: Some(active),
        }],
        active_signature: Some(0),
        active_parameter: Some(active),
    })
}
