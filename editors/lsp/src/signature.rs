//! Signature help: the parameters of the call at the cursor.

use kit_compiler::Signature;
use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SyntaxKind, SyntaxNode, to_u32};
use lsp_types::{
    Documentation, ParameterInformation, ParameterLabel, SignatureHelp, SignatureHelpParams,
    SignatureInformation,
};

use crate::hover::documentation_at;
use crate::patched::patched;
use crate::server::Reply;
use crate::state::State;
use crate::view::View;

pub(crate) fn help(state: &mut State, params: SignatureHelpParams) -> Reply<SignatureHelp> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    // An unfinished call may lack its closing parenthesis or its last argument.
    Ok(help_at(&view, offset).or_else(|| {
        let (view, offset) = patched(state, &view, offset);
        help_at(&view, offset)
    }))
}

fn help_at(view: &View, offset: u32) -> Option<SignatureHelp> {
    let index = view.index()?;
    let args = arguments_around(view, offset)?;
    let (name, receiver) = match ast::CallExpr::cast(args.parent()?)?.callee()? {
        ast::Expr::Name(name) => (name.name()?, None),
        ast::Expr::Field(field) => (field.field()?, field.base()),
        _ => return None,
    };
    let symbol = view
        .use_at(name.span(view.source()).start)
        .map(|found| &found.symbol);
    let signature = symbol
        .and_then(|symbol| index.signature(symbol, &view.program.sources))
        .or_else(|| index.method_signature(view.span_of(receiver?.syntax()), name.text()))?;
    let commas = args.children_with_tokens().filter(|part| {
        part.kind() == SyntaxKind::COMMA && u32::from(part.text_range().start()) < offset
    });
    let active_parameter = Some(to_u32(commas.count()));
    let (label, parameters) = label_of(&signature);
    let documentation = symbol.and_then(|symbol| documentation_at(view, index.declared(symbol)?));
    Some(SignatureHelp {
        signatures: vec![SignatureInformation {
            label,
            parameters: Some(parameters),
            documentation: documentation.map(Documentation::String),
            active_parameter,
        }],
        active_signature: Some(0),
        active_parameter,
    })
}

/// Returns the innermost list of arguments whose parentheses enclose `offset`.
fn arguments_around(view: &View, offset: u32) -> Option<SyntaxNode> {
    let before = view.root().token_at_offset(offset.into()).left_biased()?;
    // Right after a closing parenthesis, the cursor is outside of that pair.
    let closed = usize::from(before.kind() == SyntaxKind::R_PAREN);
    before
        .parent_ancestors()
        .skip(closed)
        .find(|node| node.kind() == SyntaxKind::ARG_LIST)
}

/// Returns a signature as one line, and the range of each parameter in UTF-16 units.
fn label_of(signature: &Signature) -> (String, Vec<ParameterInformation>) {
    let units = |text: &str| to_u32(text.encode_utf16().count());
    let (mut label, mut parameters) = (format!("{}(", signature.name), Vec::new());
    for param in &signature.params {
        if !parameters.is_empty() {
            label.push_str(", ");
        }
        let start = units(&label);
        label.push_str(param);
        parameters.push(ParameterInformation {
            label: ParameterLabel::LabelOffsets([start, units(&label)]),
            documentation: None,
        });
    }
    label.push(')');
    label.extend(signature.result.iter().map(|result| format!(": {result}")));
    (label, parameters)
}
