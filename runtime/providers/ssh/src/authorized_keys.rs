//! Keys of the managers in a user's `authorized_keys`. Each can only run `kitc host`, and only from
//! the IP address of its manager.

use kit_agent::authorized_keys::{AuthorizedKeys, KeysError, OPERATORS};
use kit_system::own_program::KITC;

use super::host_list::HostList;

/// Lets exactly the managers of `list` log in as `user`. Without a list, the host is no longer part of
/// the cluster, and also loses the keys of its operators.
pub(super) async fn update(user: &str, list: Option<&HostList>) -> Result<(), KeysError> {
    let file = AuthorizedKeys::of(user).await?;
    let keys = list.map(|list| manager_keys(list, file.uid == 0));
    if keys.is_none() {
        file.replace(OPERATORS, &[])?;
    }
    file.replace("kit-manager", &keys.unwrap_or_default())
}

fn manager_keys(list: &HostList, is_root: bool) -> Vec<String> {
    let sudo = if is_root { "" } else { "sudo -n " };
    let keys = list
        .hosts
        .iter()
        .filter_map(|(ip, host)| Some((ip, host.manager_key.as_ref()?)));
    keys.map(|(ip, key)| format!("restrict,from=\"{ip}\",command=\"{sudo}{KITC} host\" {key}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_list::tests::three_hosts;

    #[test]
    fn key_of_a_manager_runs_only_kitc_from_its_address() {
        assert_eq!(
            manager_keys(&three_hosts(), false),
            [
                "restrict,from=\"10.0.0.1\",command=\"sudo -n /usr/local/bin/kitc host\" ssh-ed25519 MANAGER"
            ]
        );
    }
}
