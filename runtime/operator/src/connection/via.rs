//! Check of the machine that an operator names with `--via`. Root on a worker can answer all that a
//! manager does, so only the address of the login counts.

use std::time::Duration;

use kit_model::Inventory;
use kit_provider::KnownMachine;
use kit_system::ssh::{SshLogin, SshSettings};
use kit_system::{OperatorError, codes};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::{Operator, Result};

/// Timeout of the listing, and of the name's resolution. `--via` must work while they are down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

impl Operator {
    /// Returns true if `via` has the address of a manager, and false if its address is not known.
    /// The operator must come from a file or from this computer's settings, and not from `via`.
    ///
    /// # Errors
    /// If it has the address of another machine of the cluster.
    pub async fn confirms_manager(&self, via: &SshLogin) -> Result<bool> {
        let mut machines = match self.machines().and_then(|it| it.configured_machines()) {
            Some(machines) => machines,
            None => match timeout(LOOKUP_TIMEOUT, self.inventory()).await {
                Ok(Ok(inventory)) => listed_machines(&inventory),
                _ => return Ok(false),
            },
        };
        let names = names_of(via.host()).await;
        machines.retain(|machine| machine.hosts.iter().any(|host| names.contains(host)));
        let has_manager = machines.iter().any(|machine| machine.is_manager);
        match machines.iter().find(|machine| !machine.is_manager) {
            None => Ok(has_manager),
            // Behind a NAT, several machines have one address.
            Some(_) if has_manager => Ok(false),
            Some(KnownMachine { member, .. }) => {
                let (via, cluster) = (via.url(), self.cluster());
                let why = format!("{via} is {member}, which is not a manager of {cluster}");
                Err(OperatorError::new(codes::NOT_A_MANAGER, why).with_help(
                    "name a manager, or leave out --via; if its role has changed, add the cluster's current file to the command",
                ))
            }
        }
    }
}

/// Returns the live machines. Before the Swarm is formed, their roles are not known.
fn listed_machines(inventory: &Inventory) -> Vec<KnownMachine> {
    let Some(formed) = inventory.volumes.iter().find(|volume| volume.formed) else {
        return Vec::new();
    };
    let machines = inventory.live_machines().map(|machine| {
        let details = inventory.details.get(machine.id.as_str());
        let ips = [machine.ip, details.and_then(|it| it.public_ip)];
        let ips = ips.into_iter().flatten().map(|ip| ip.to_string());
        KnownMachine {
            member: machine.ownership.address.clone(),
            is_manager: machine.ownership.address.group() == formed.ownership.address.group(),
            hosts: ips.chain([machine.id.to_string()]).collect(),
        }
    });
    machines.collect()
}

/// Returns `host`, its `HostName` in the configuration of ssh, and the IP addresses of that.
async fn names_of(host: &str) -> Vec<String> {
    let settings = SshSettings::of(host).await.ok();
    let real = settings.as_ref().and_then(|it| it.get("hostname"));
    let real = real.unwrap_or(host);
    let mut names = vec![host.to_owned(), real.to_owned()];
    if let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host((real, 0))).await {
        names.extend(found.map(|address| address.ip().to_string()));
    }
    names
}
