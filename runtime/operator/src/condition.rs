//! Reasons why members are pending or need a person, as `kitc status`, `kitc plan` and the web page
//! show them.

use std::fmt::Display;

use itertools::Itertools as _;
use kit_model::{Address, BlockedCondition, Condition};
use serde::Serialize;

/// A reason why something is pending, or why it needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConditionReport {
    /// The member, slot or resource; none for the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// The code for `kitc explain`.
    pub code: &'static str,
    /// Description with its values.
    pub message: String,
    /// True if it does not resolve by itself.
    pub action_required: bool,
    /// The command that resolves it, if there is one. `FILE` in it is the cluster's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// One cause for one or more members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConditionGroup {
    /// `managers.m2: volume was deleted [KIT7020]`, with the first few members.
    pub text: String,
    /// True if it does not resolve by itself.
    pub action_required: bool,
    /// The commands that resolve it, one for each member.
    pub commands: Vec<String>,
}

/// The number of members that are listed for one cause.
const MAX_MEMBERS: usize = 5;

impl ConditionReport {
    pub(crate) fn new(address: Option<&Address>, reason: &Condition) -> Self {
        Self {
            address: address.cloned(),
            code: reason.code(),
            message: reason.to_string(),
            action_required: reason.needs_action(),
            command: reason.command(address),
        }
    }

    pub(crate) fn use_current_addresses(&mut self, moves: &kit_graph::Moves) {
        self.address = self.address.as_ref().map(|it| it.current(moves));
        self.message = moves.in_text(&self.message);
        // A shell would need quotes for a key, and commands accept the first address too.
        let command = self.command.as_ref().map(|it| moves.in_text(it));
        self.command = command
            .filter(|it| !it.contains('['))
            .or(self.command.take());
    }
}

impl From<&BlockedCondition> for ConditionReport {
    fn from(blocked: &BlockedCondition) -> Self {
        Self::new(blocked.address.as_ref(), &blocked.reason)
    }
}

/// True if two messages differ only in IDs, numbers and times.
fn same_words(one: &str, other: &str) -> bool {
    let is_word = |word: &&str| !word.contains(|one: char| one.is_ascii_digit());
    let [one, other] = [one, other].map(|text| text.split_whitespace().filter(is_word));
    one.eq(other)
}

/// Merges conditions with the same cause, those that need a person first.
pub(crate) fn grouped<'c>(
    conditions: impl Iterator<Item = &'c ConditionReport>,
) -> Vec<ConditionGroup> {
    let mut causes: Vec<Vec<&ConditionReport>> = Vec::new();
    for condition in conditions {
        let is_same = |other: &ConditionReport| {
            // Names of services and nodes may differ only in their digits.
            let has_names = ["KIT7096", crate::swarm_services::NO_NODE].contains(&other.code);
            other.code == condition.code
                && (other.message == condition.message
                    || (!has_names && same_words(&other.message, &condition.message)))
        };
        match causes.iter_mut().find(|all| is_same(all[0])) {
            Some(all) => all.push(condition),
            None => causes.push(vec![condition]),
        }
    }
    causes.sort_by_key(|all| !all[0].action_required);
    causes.iter().map(|all| group(all)).collect()
}

/// Merges one or more conditions with the same cause.
fn group(all: &[&ConditionReport]) -> ConditionGroup {
    let first = all[0];
    let mut text = first.message.clone();
    let addresses: Vec<&str> = all
        .iter()
        .filter_map(|one| one.address.as_ref())
        .map(Address::as_str)
        .collect();
    if !addresses.is_empty() {
        text = format!("{}: {text}", list(&addresses, MAX_MEMBERS));
    }
    let commands = all
        .iter()
        .filter_map(|one| one.command.clone())
        .dedup()
        .collect();
    ConditionGroup {
        text: format!("{text} [{}]", first.code),
        action_required: first.action_required,
        commands,
    }
}

/// Joins names with commas: the first `max`, and the number of the others.
pub(crate) fn list(names: &[&str], max: usize) -> String {
    let listed = names.iter().take(max).join(", ");
    match names.len().checked_sub(max) {
        None | Some(0) => listed,
        Some(others) => format!("{listed} and {others} more"),
    }
}

/// Returns `ADDRESS: MESSAGE`, or only the message if it is about the whole cluster.
pub(crate) fn about_address(address: Option<&Address>, message: &impl Display) -> String {
    address.map_or_else(
        || message.to_string(),
        |address| format!("{address}: {message}"),
    )
}
