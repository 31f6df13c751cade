//! Checks of a file against the project, for the plan.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Instance, SecretText};
use kit_model::{Address, Spec, VolumeId};
use kit_provider::{
    CloudError, CloudResult, labels, machines_of, parse_fields, ssh_port, ssh_sources,
};
use kit_system::machine_program::Architecture;
use serde_json::json;

use crate::catalog::ServerType;
use crate::client::{Client, Named, Token};
use crate::placement_groups::MAX_SPREAD;
use crate::servers::Fields;
use crate::volumes::Misplaced;
use crate::{Project, networks};

/// Maximum number of servers in a network.
const MAX_SERVERS: usize = 100;

/// Reason why a machine does not fit the others, or the project.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Misfit {
    #[error("the managers' placement group has room for {MAX_SPREAD} servers")]
    TooManyManagers,
    #[error(
        "the placement group {name} has room for {MAX_SPREAD} servers, and would have {servers}, \
         and {successors} more during an update. Divide them between several names, or lower \
         `update.max_surge`, or for members `update.max_unavailable`"
    )]
    PlacementGroupFull {
        name: String,
        servers: usize,
        successors: usize,
    },
    #[error("a network has room for {MAX_SERVERS} servers")]
    NetworkFull,
    #[error("{owner} has the primary IP {name}, too")]
    SharedPrimaryIp { owner: Address, name: String },
    #[error(
        "its type is {own}, and a manager gives new machines a kitc for {manager}. Add \
         `kitc = {{ url, sha256 }}` with a kitc for {own} to the machine"
    )]
    OtherArchitecture {
        own: Architecture,
        manager: Architecture,
    },
    #[error(
        "its volume {id} is in {location}, and cannot move. Keep that `location`, or replace the \
         member by one with another name"
    )]
    VolumeElsewhere { id: VolumeId, location: String },
}

/// Reason why a machine cannot have a primary IP. Its message follows the name of the IP.
#[derive(Debug, thiserror::Error)]
enum UnusableIp<'a> {
    #[error("is no IPv4 address")]
    NotIpv4,
    #[error("is in {own}, and the machine is in {wanted}")]
    Elsewhere { own: &'a str, wanted: &'a str },
    #[error(
        "would be deleted with its server; run `hcloud primary-ip update {name} --auto-delete=false`"
    )]
    AutoDelete { name: &'a str },
    #[error("is assigned to server {server}, which is not part of this cluster")]
    Assigned { server: u64 },
}

/// Returns the server type with this name, if a location has it.
fn offered<'a>(types: &'a [ServerType], name: &str, location: &str) -> CloudResult<&'a ServerType> {
    let offered = || types.iter().filter(|it| it.is_offered_in(location));
    offered().find(|it| it.name == name).ok_or_else(|| {
        let names = Vec::from_iter(offered().map(|it| it.name.as_str())).join(", ");
        CloudError::invalid(format!(
            "{location} has no server type {name}; it has {names}"
        ))
    })
}

/// Returns the architecture of a machine's types, if a location has them all.
fn architecture_of_all<'a>(
    types: &'a [ServerType],
    fields: &Fields,
    location: &str,
) -> CloudResult<&'a str> {
    let architecture = &offered(types, &fields.kind, location)?.architecture;
    for name in fields.types() {
        let other = &offered(types, name, location)?.architecture;
        if other != architecture {
            let why = format!(
                "the fallback type {name} is {other}, and {} is {architecture}",
                fields.kind
            );
            return Err(CloudError::invalid(why));
        }
    }
    Ok(architecture)
}

impl Project {
    pub(crate) async fn check_server(&self, fields: &Fields) -> CloudResult {
        let location = self.location_of(fields);
        let zone = self.api.network_zone(&self.location).await?;
        if location != self.location && self.api.network_zone(location).await? != zone {
            return Err(CloudError::invalid(format!(
                "{location} is not in {zone}, the network zone of {}, and a private network cannot span two zones",
                self.location
            )));
        }
        let types = self.api.server_types().await?;
        let architecture = architecture_of_all(&types, fields, location)?;
        if self.api.image(&fields.image, architecture).await?.is_none() {
            return Err(CloudError::invalid(format!(
                "the project has no image {} for {architecture}; `hcloud image list --architecture {architecture}` shows the existing ones",
                fields.image
            )));
        }
        self.check_ssh_keys(fields).await?;
        match &fields.primary_ip {
            Some(name) => self.check_primary_ip(name, location).await,
            None => Ok(()),
        }
    }

    async fn check_ssh_keys(&self, fields: &Fields) -> CloudResult {
        let keys = self.api.ssh_keys().await?;
        let mut names = fields.ssh_keys.iter().flatten();
        match names.find(|name| keys.iter().all(|key| key.name != **name)) {
            Some(name) => Err(CloudError::invalid(format!("the project has no SSH key {name}; `hcloud ssh-key list` shows the existing ones"))),
            None if keys.is_empty() => Err(CloudError::invalid(
                "the project has no SSH key, and kitc needs one to log in; run `hcloud ssh-key create --name $USER --public-key-from-file ~/.ssh/id_ed25519.pub`".to_owned(),
            )),
            None => Ok(()),
        }
    }

    async fn check_primary_ip(&self, name: &str, location: &str) -> CloudResult {
        let (ip, uid) = tokio::try_join!(self.primary_ip(name), self.uid())?;
        let is_own = |labels: &_| {
            uid.iter()
                .any(|it| labels::address_in(labels, it).is_some())
        };
        let own_location = &ip.location.name;
        let why = if ip.kind != "ipv4" {
            UnusableIp::NotIpv4
        } else if own_location != location {
            UnusableIp::Elsewhere {
                own: own_location,
                wanted: location,
            }
        } else if ip.auto_delete {
            UnusableIp::AutoDelete { name }
        } else if let Some(id) = ip.assignee_id
            && !is_own(&self.server(&id.to_string()).await?.labels)
        {
            UnusableIp::Assigned { server: id }
        } else {
            return Ok(());
        };
        Err(CloudError::invalid(format!("the primary IP {name} {why}")))
    }

    /// Finds a machine that does not fit the others. One without the field `kitc` gets that of any
    /// manager, also of one that an update is about to replace.
    pub(crate) async fn find_misfit(&self, spec: &Spec) -> CloudResult<Option<(Address, Misfit)>> {
        if let Some(address) = spec.managers().get(MAX_SPREAD) {
            return Ok(Some((address.clone(), Misfit::TooManyManagers)));
        }
        let machines: Vec<(Address, Fields)> = machines_of(spec)?;
        if let Some((address, _)) = machines.get(MAX_SERVERS) {
            return Ok(Some((address.clone(), Misfit::NetworkFull)));
        }
        let (types, servers) = tokio::try_join!(self.api.server_types(), self.servers())?;
        let architecture_of = |name: &str| {
            let kind = types.iter().find(|it| it.name == name)?;
            Some(kind.program_architecture())
        };
        let group = self.placement_group(&self.cluster).await?.map(|it| it.id);
        let running = servers.iter().filter(|server| {
            group.is_some() && server.placement_group.as_ref().map(|it| it.id) == group
        });
        let running = running.filter_map(|it| Some(&it.server_type.as_ref()?.name));
        let planned = machines
            .iter()
            .filter(|(address, _)| spec.managers().contains(address));
        let managers = running.chain(planned.map(|(_, fields)| &fields.kind));
        let managers: BTreeSet<_> = managers.filter_map(|name| architecture_of(name)).collect();
        let mut owners = BTreeMap::new();
        for (address, fields) in &machines {
            if let Some(name) = &fields.primary_ip
                && let Some(owner) = owners.insert(name, address)
            {
                let why = Misfit::SharedPrimaryIp {
                    owner: owner.clone(),
                    name: name.clone(),
                };
                return Ok(Some((address.clone(), why)));
            }
            if let Some(own) = architecture_of(&fields.kind).filter(|_| fields.kitc.is_none())
                && let Some(other) = managers.iter().find(|other| **other != own)
            {
                let why = Misfit::OtherArchitecture {
                    own,
                    manager: other.clone(),
                };
                return Ok(Some((address.clone(), why)));
            }
        }
        let misplaced = self.misplaced_volumes(spec).await?;
        let volume = misplaced.into_iter().find(|volume| volume.may_have_data);
        Ok(volume.map(|volume| {
            let (id, location) = (volume.id, volume.location);
            (volume.member, Misfit::VolumeElsewhere { id, location })
        }))
    }

    /// Checks that a token can write to this project. With that of another project, the managers
    /// would see none of their machines. IDs are unique across projects.
    pub(crate) async fn check_token(&self, token: &SecretText) -> CloudResult {
        let candidate = Client::new(Token::Candidate(token.clone()));
        for collection in ["placement_groups", "ssh_keys"] {
            let (own, other): (Vec<Named>, Vec<Named>) = tokio::try_join!(
                self.api.list(collection, &[]),
                candidate.list(collection, &[])
            )?;
            let Some(object) = own.first() else { continue };
            if !other.contains(object) {
                let why = "it belongs to another project than the token in HCLOUD_TOKEN";
                return Err(CloudError::invalid(why));
            }
            // An update without fields changes nothing, and a read-only token cannot send it.
            let path = format!("{collection}/{}", object.id);
            return candidate.put(&path, json!({})).await;
        }
        Ok(())
    }

    /// Returns warnings about what would fail later: logins and repairs.
    pub(crate) async fn spec_warnings(&self, spec: &Spec) -> Vec<String> {
        let mut warnings = BTreeSet::new();
        for manager in spec.managers() {
            if !ssh_sources(spec, manager)
                .iter()
                .any(|from| from.addr().is_ipv4())
            {
                warnings.insert(format!(
                    "port {} of {manager} is closed for IPv4, so kitc can create or recover it only \
                     from inside the network; add the port to `allow`",
                    ssh_port(spec, manager)
));
            }
        }
        for Misplaced {
            member,
            id,
            location,
            may_have_data,
        } in self.misplaced_volumes(spec).await.unwrap_or_default()
        {
            warnings.extend((!may_have_data).then(|| format!("{member} gets a new volume, and Kit deletes its unused volume {id} in {location}")));
        }
        // Without an answer, the checks of the machines have the error.
        let Ok(types) = self.api.server_types().await else {
            return warnings.into_iter().collect();
        };
        for (_, fields) in machines_of::<Fields>(spec).unwrap_or_default() {
            let location = self.location_of(&fields);
            // A change of `or_types` creates no machine, so the plan does not refuse it.
            if offered(&types, &fields.kind, location).is_ok() {
                let checked = architecture_of_all(&types, &fields, location);
                warnings.extend(checked.err().map(|error| error.to_string()));
            }
            let is_sold_out = |name: &&str| {
                offered(&types, name, location).is_ok_and(|kind| kind.is_sold_out_in(location))
            };
            if fields.types().iter().all(is_sold_out) {
                warnings.insert(format!("Hetzner lists {} as sold out in {location}, so new machines may have to wait; add other types to `or_types`", fields.types().join(" and ")));
            }
            for kind in types
                .iter()
                .filter(|it| fields.types().contains(&it.name.as_str()))
            {
                warnings.extend(kind.end_in(location).map(|end| {
                    format!("Hetzner creates no {} in {location} after {end}, also not for a repair; choose another type", kind.name)
                }));
            }
        }
        warnings.into_iter().collect()
    }
}

/// Returns the fields of a resource, if it is a network.
pub(crate) fn parse_network(resource: &Instance) -> Option<networks::Fields> {
    parse_fields(&resource.properties).ok()
}
