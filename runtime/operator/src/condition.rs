//! Reasons why members are pending or need a person, as `kitc status`, `kitc plan` and the web page
//! show them.

use kit_model::{Address, BlockedCondition};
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

impl From<&BlockedCondition> for ConditionReport {
    fn from(blocked: &BlockedCondition) -> Self {
        let BlockedCondition { address, reason } = blocked;
        Self {
            address: address.clone(),
            code: reason.code(),
            message: reason.to_string(),
            action_required: reason.needs_action(),
            command: reason.command(address.as_ref()),
        }
    }
}

/// True if two messages differ only in IDs, numbers and times.
fn same_words(one: &str, other: &str) -> bool {
    let words = |text: &'_ str| {
        text.split_whitespace()
            .filter(|word| !word.contains(|one: char| one.is_ascii_digit()))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    one == other || words(one) == words(other)
}

/// Merges conditions with the same cause, those that need a person first.
pub(crate) fn grouped<'c>(
    conditions: impl Iterator<Item = &'c ConditionReport>,
) -> Vec<ConditionGroup> {
    let mut causes: Vec<(&ConditionReport, Vec<&ConditionReport>)> = Vec::new();
    for condition in conditions {
        let is_same = |other: &ConditionReport| {
            other.code == condition.code && same_words(&other.message, &condition.message)
        };
        match causes.iter_mut().find(|(first, _)| is_same(first)) {
            Some((_, all)) => all.push(condition),
            None => causes.push((condition, vec![condition])),
        }
    }
    causes.sort_by_key(|(first, _)| !first.action_required);
    causes
        .into_iter()
        .map(|(first, all)| group(first, &all))
        .collect()
}

fn group(first: &ConditionReport, all: &[&ConditionReport]) -> ConditionGroup {
    let mut text = first.message.clone();
    let addresses: Vec<&str> = all
        .iter()
        .filter_map(|one| one.address.as_ref())
        .map(Address::as_str)
        .collect();
    if !addresses.is_empty() {
        text = format!("{}: {text}", list(&addresses, MAX_MEMBERS));
    }
    let mut commands: Vec<String> = all.iter().filter_map(|one| one.command.clone()).collect();
    commands.dedup();
    ConditionGroup {
        text: format!("{text} [{}]", first.code),
        action_required: first.action_required,
        commands,
    }
}

/// Joins names with commas: the first `max`, and the number of the others.
pub(crate) fn list(names: &[&str], max: usize) -> String {
    let listed = names
        .iter()
        .take(max)
        .copied()
        .collect::<Vec<_>>()
        .join(", ");
    match names.len().checked_sub(max) {
        None | Some(0) => listed,
        Some(others) => format!("{listed} and {others} more"),
    }
}
