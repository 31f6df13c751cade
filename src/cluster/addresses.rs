//! Addresses of members in the arguments of commands.

use itertools::Itertools as _;
use kit_model::{Address, GroupSpec, Spec};
use kit_operator::Operator;
use kit_provider::Revision;
use kit_system::codes::NO_SUCH_MEMBER;

use crate::{Console, Failure};

/// Returns the first address of what `argument` names, and lets `console` print current addresses.
pub(crate) async fn first_address(
    operator: &Operator,
    argument: &str,
    console: &mut Console,
) -> Result<Address, Failure> {
    if let Ok(graph) = operator.last_known_graph().await {
        console.moves = graph.moves();
        if let Ok(revision) = Revision::of(&graph) {
            return first_address_in(&revision.spec, argument);
        }
    }
    Ok(Address::new(console.moves.first(argument)))
}

/// Returns the first address of what `argument` names. That need not exist.
///
/// # Errors
/// If it is the name of a member without its group, or its host name.
pub(crate) fn first_address_in(spec: &Spec, argument: &str) -> Result<Address, Failure> {
    let first = spec.moves.first(argument);
    if !spec.groups.contains_key(&first) {
        let known = spec.groups.values().flat_map(GroupSpec::addresses);
        check_full_address(argument, known.map(|it| it.current(&spec.moves)))?;
    }
    Ok(Address::new(first))
}

/// Fails if `argument` is a short name of some of the `known` members, and names them.
pub(crate) fn check_full_address(
    argument: &str,
    known: impl Iterator<Item = Address>,
) -> Result<(), Failure> {
    let (name, volume) = argument.split_at(argument.find('/').unwrap_or(argument.len()));
    let meant = known
        .filter(|it| it.within_group() == Some(name) || it.host_name() == name)
        .map(|it| format!("{it}{volume}"))
        .join(" or ");
    if meant.is_empty() {
        return Ok(());
    }
    let why = format!("{argument} is not an address, which has the form GROUP.MEMBER");
    Err(Failure::new(NO_SUCH_MEMBER, why).with_help(format!("write {meant}")))
}
