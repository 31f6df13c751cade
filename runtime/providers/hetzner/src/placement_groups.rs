//! The placement groups that machines name. That of the managers is the cluster's claim.
//!
//! The creation of a server also creates its group. A declared resource would add a request to each
//! listing, and its deletion by a person would stop all repairs.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit_model::{Address, ClusterUid, ContentHash, Difference, Setting, Spec};
use kit_provider::labels::{self, Labels};
use kit_provider::{CloudError, CloudMachine, CloudResult};
use serde::Deserialize;
use serde_json::json;

use crate::Project;
use crate::checks::Misfit;
use crate::client::number_of;

/// Maximum number of servers in a spread placement group.
pub(crate) const MAX_SPREAD: usize = 10;

/// Label of a placement group with its name in the file.
const NAME: &str = "kit.placement_group";

#[derive(Deserialize)]
struct PlacementGroup {
    id: u64,
    labels: Labels,
    servers: Vec<u64>,
}

/// Returns the field `placement_group` of a member or slot.
fn name_of<'a>(spec: &'a Spec, address: &Address) -> Option<&'a str> {
    spec.machine_of(address)?
        .properties
        .get("placement_group")?
        .as_str()
}

/// Finds a machine whose placement group is too small, if each range has its maximum and an update
/// creates successors before it deletes servers.
pub(crate) fn find_overfull(spec: &Spec) -> Option<(Address, Misfit)> {
    let spec = Arc::new(spec.clone()).at_maximum();
    let mut sizes: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for group in spec.groups.values() {
        // Each member that an update takes first gets a stopped successor.
        let at_once = if group.members.is_empty() {
            group.max_surge
        } else {
            group.max_unavailable
        };
        let mut by_name: BTreeMap<&str, Vec<Address>> = BTreeMap::new();
        for address in group.addresses() {
            if let Some(name) = name_of(&spec, &address) {
                by_name.entry(name).or_default().push(address);
            }
        }
        for (name, mut addresses) in by_name {
            let (servers, successors) = sizes.entry(name).or_default();
            *servers += addresses.len();
            *successors += addresses.len().min(at_once.of(group.count) as usize);
            if *servers + *successors > MAX_SPREAD {
                let why = Misfit::PlacementGroupFull {
                    name: name.to_owned(),
                    servers: *servers,
                    successors: *successors,
                };
                return Some((addresses.pop()?, why));
            }
        }
    }
    None
}

impl Project {
    /// Lists the groups by their names in the file.
    async fn named_groups(
        &self,
        uid: &ClusterUid,
    ) -> CloudResult<BTreeMap<String, PlacementGroup>> {
        let groups: Vec<PlacementGroup> = self.api.list_own("placement_groups", uid).await?;
        let entry = |group: PlacementGroup| Some((group.labels.get(NAME)?.clone(), group));
        Ok(groups.into_iter().filter_map(entry).collect())
    }

    /// Returns the ID of the group with this name in the file. Creates it if it is missing.
    pub(crate) async fn ensure_placement_group(
        &self,
        uid: &ClusterUid,
        name: &str,
    ) -> CloudResult<u64> {
        if let Some(group) = self.named_groups(uid).await?.get(name) {
            return Ok(group.id);
        }
        let digest = ContentHash::of(&[uid.as_str().as_bytes()]);
        let group = json!({
            "name": format!("kit-{name}-{}", &digest.as_str()[..10]), "type": "spread",
            "labels": { labels::UID: uid, NAME: name },
        });
        kit_provider::check_lease().await?;
        // Names are unique, so all but one of the servers of a wave get an error.
        let created = self.api.post("placement_groups", group).await;
        let groups = self.named_groups(uid).await?;
        kit_provider::check_lease().await?;
        groups.get(name).map(|group| group.id).ok_or_else(|| {
            let why = format!("the new placement group {name} is gone again");
            created
                .err()
                .unwrap_or(CloudError::not_yet("NoPlacementGroup", why))
        })
    }

    /// Finds the servers that a person has removed from their group.
    pub(crate) async fn compare_placement(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        let mut differences = Vec::new();
        if machines
            .iter()
            .all(|(address, _)| name_of(spec, address).is_none())
        {
            return Ok(differences);
        }
        let groups = self.named_groups(uid).await?;
        for (address, server) in machines {
            let id = number_of(server.id.as_str())?;
            let lacks_it =
                |name: &&str| groups.get(*name).is_none_or(|it| !it.servers.contains(&id));
            let missing = name_of(spec, address).filter(lacks_it);
            let missing =
                missing.map(|name| Setting::AtCreation(format!("the placement group {name}")));
            differences.extend(Difference::between(address, missing, []));
        }
        Ok(differences)
    }

    pub(crate) async fn delete_placement_groups(&self, uid: &ClusterUid) -> CloudResult {
        for group in self.named_groups(uid).await?.values() {
            self.api
                .delete(&format!("placement_groups/{}", group.id))
                .await?;
        }
        Ok(())
    }
}
