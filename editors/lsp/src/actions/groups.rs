//! Code actions for group members: assign a free IP, add a volume.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use kit_compiler::GroupDescription;
use kit_lang::Severity;
use kit_lang::ast::{self, AstNode as _};
use lsp_types::{CodeAction, CodeActionKind};

use super::{in_document, insertion};
use crate::patched::with_edit;
use crate::state::State;
use crate::view::View;

/// Maximum number of candidate addresses to check. Providers reserve a few addresses in each
/// network.
const MAX_TRIES: usize = 8;

/// Maximum number of hosts to scan for a free address.
const MAX_HOSTS: usize = 4096;

pub(super) fn actions(state: &mut State, view: &View, at: u32) -> Vec<CodeAction> {
    let Some(member) = member_at(view, at) else {
        return Vec::new();
    };
    let Some(group) = group_of(view, &member) else {
        return Vec::new();
    };
    let ip = next_ip(state, view, &member, &group);
    ip.into_iter()
        .chain(volume(state, view, &member, &group))
        .collect()
}

fn member_at(view: &View, at: u32) -> Option<ast::Member> {
    view.token_at(at)?
        .parent_ancestors()
        .find_map(ast::Member::cast)
}

fn group_of(view: &View, member: &ast::Member) -> Option<GroupDescription> {
    let group = member.syntax().ancestors().find_map(ast::Group::cast)?;
    view.index()?.group_at(group.name()?.span(view.source()))
}

/// Assigns the next free IP of the group's network. Each candidate is checked by the compiler,
/// which knows the reserved addresses.
fn next_ip(
    state: &mut State,
    view: &View,
    member: &ast::Member,
    group: &GroupDescription,
) -> Option<CodeAction> {
    let network = group.networks.first()?;
    let groups = view.index()?.groups();
    let used: BTreeSet<IpAddr> = groups
        .iter()
        .flat_map(|group| &group.members)
        .filter_map(|member| member.ip)
        .collect();
    let last = group
        .members
        .iter()
        .filter_map(|member| member.ip)
        .filter(|ip| network.contains(ip))
        .max();
    let hosts = || network.hosts().take(MAX_HOSTS);
    let behind = hosts_behind(network, last);
    let free: Vec<IpAddr> = behind
        .into_iter()
        .chain(hosts())
        .filter(|ip| !used.contains(ip))
        .take(MAX_TRIES)
        .collect();
    let block = member.block()?;
    for ip in free {
        let text = ip.to_string();
        let edit = match block.field("ip").and_then(|field| field.value()) {
            Some(value) => {
                let place = value.syntax().text_range();
                (place.start().into(), place.end().into(), text.clone())
            }
            None => insertion(view, &block, &[format!("ip = {text}")])?,
        };
        if adds_no_errors(state, view, &edit) {
            let title = format!("use next free IP of {network}: {text}");
            return Some(in_document(
                view,
                title,
                CodeActionKind::REFACTOR_REWRITE,
                vec![edit],
            ));
        }
    }
    None
}

/// The addresses of a network after the last used one.
fn hosts_behind(network: &IpNet, last: Option<IpAddr>) -> Vec<IpAddr> {
    let next = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => u32::from(ip)
            .checked_add(1)
            .map(|next| IpAddr::V4(next.into())),
        IpAddr::V6(ip) => u128::from(ip)
            .checked_add(1)
            .map(|next| IpAddr::V6(next.into())),
    };
    let from = std::iter::successors(last.and_then(next), |ip| next(*ip));
    from.take_while(|ip| network.contains(ip))
        .take(MAX_HOSTS)
        .collect()
}

/// Adds a volume to a member without one, copied from another member of the group if possible.
fn volume(
    state: &mut State,
    view: &View,
    member: &ast::Member,
    group: &GroupDescription,
) -> Option<CodeAction> {
    let block = member.block()?;
    if block.field("volume").is_some() {
        return None;
    }
    let offered = view.index()?.fields_of_group(group.span, true);
    offered.iter().find(|field| field.name == "volume")?;
    let around = member.syntax().ancestors().find_map(ast::Group::cast)?;
    let mut others = around.syntax().descendants().filter_map(ast::Member::cast);
    let like = others.find_map(|other| other.block()?.field("volume")?.value());
    let text = like.map_or("{ size = 20GiB }".to_owned(), |like| {
        like.syntax().to_string()
    });
    let edit = insertion(view, &block, &[format!("volume = {text}")])?;
    adds_no_errors(state, view, &edit).then(|| {
        in_document(
            view,
            format!("add volume {text}"),
            CodeActionKind::REFACTOR_REWRITE,
            vec![edit],
        )
    })
}

/// Returns true if the edit adds no errors to the document.
fn adds_no_errors(state: &mut State, view: &View, edit: &(u32, u32, String)) -> bool {
    let errors = |view: &View| {
        let found = &view.program.found;
        found.omitted
            + found
                .diagnostics
                .iter()
                .filter(|found| found.severity == Severity::Error)
                .count()
    };
    errors(&with_edit(state, view, edit)) <= errors(view)
}
