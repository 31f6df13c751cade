//! Lists of all tests. `tests/swarm-conformance/tests/complete.rs` checks that none is missing.

use std::pin::Pin;

use crate::CloudWorld;

/// A test for a program to run, with its name. It panics if the promise is broken.
pub type Promise<World> = (
    &'static str,
    fn(&World) -> Pin<Box<dyn Future<Output = ()> + '_>>,
);

/// Returns the tests of [`crate::provider_promises`].
#[must_use]
pub fn cloud_promises<World: CloudWorld>() -> Vec<Promise<World>> {
    let mut list: Vec<Promise<World>> = Vec::new();
    crate::provider_promises!(extend_list, list);
    list
}

/// Creates the tests that every provider passes, also one whose machines are existing hosts. The
/// expression returns a new [`crate::CloudWorld`].
#[macro_export]
macro_rules! machine_promises {
    ($world:expr) => {
        $crate::machine_promises!(promises, $world);
    };
    ($each:ident, $world:expr) => {
        $crate::$each!(
            provider,
            $world,
            refused_lease_check_sends_nothing,
            token_creates_one_machine,
            token_creates_one_volume,
            token_with_another_request_is_refused,
            late_creation_does_not_revive_a_machine,
            unfinished_machine_is_completed_or_discarded,
            call_without_a_reply_can_be_repeated,
            ip_address_is_in_use_until_termination,
            new_machine_runs_with_its_tags,
            starting_a_running_machine_succeeds,
            terminating_a_terminated_machine_succeeds,
            volume_survives_its_machine,
            formed_tag_of_a_volume_is_permanent,
            late_termination_spares_the_next_machine,
        );
    };
}

/// Creates all tests of a cloud: those of [`machine_promises`], and those of objects that hosts do
/// not have, such as a claim or a volume that can move.
#[macro_export]
macro_rules! provider_promises {
    ($world:expr) => {
        $crate::provider_promises!(promises, $world);
    };
    ($each:ident, $world:expr) => {
        $crate::machine_promises!($each, $world);
        $crate::$each!(
            provider,
            $world,
            cluster_name_is_claimed_once,
            only_the_owner_releases_a_cluster_name,
            machine_gets_time_to_shut_down,
            machines_of_a_member_have_one_host_name,
            volume_has_one_machine,
            forced_detach_from_another_machine_is_refused,
            retired_volume_is_listed_separately,
            listing_has_only_its_own_cluster,
            machine_of_another_cluster_is_unmanaged,
            declared_resource_is_created_once,
            snapshot_is_listed_and_taken_once,
        );
    };
}

/// Creates a `#[test]` for each function of a module.
#[doc(hidden)]
#[macro_export]
macro_rules! promises {
    ($module:ident, $world:expr, $($promise:ident,)*) => {
        $(
            #[tokio::test]
            async fn $promise() {
                $crate::$module::$promise(&$world).await;
            }
        )*
    };
}

/// Creates an ignored `#[test]` for each function of a module, for a provider that needs the lab:
/// `provider_promises!(lab_promises, world())`.
#[macro_export]
macro_rules! lab_promises {
    ($module:ident, $world:expr, $($promise:ident,)*) => {
        $(
            #[tokio::test]
            #[ignore = "needs the lab; see the README of this crate"]
            async fn $promise() {
                $crate::$module::$promise(&$world).await;
            }
        )*
    };
}

/// Adds each function of a module to a list of [`Promise`]s.
#[doc(hidden)]
#[macro_export]
macro_rules! extend_list {
    ($module:ident, $list:expr, $($promise:ident,)*) => {
        $($list.push((stringify!($promise), |world| Box::pin($crate::$module::$promise(world))));)*
    };
}
