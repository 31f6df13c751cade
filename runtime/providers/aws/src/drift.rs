//! Comparison of security groups, load balancers and instances with the file, and the changes of a
//! running instance.

use std::collections::BTreeSet;

use aws_sdk_ec2::types::{GroupIdentifier, Instance, InstanceNetworkInterface, Tag};
use kit_graph::Properties;
use kit_model::{Address, ClusterUid, Difference, MachineId, Setting, Spec};
use kit_provider::labels::{self, LabelChanges};
use kit_provider::{CloudMachine, CloudResult, Scope};

use crate::connection::Connection;
use crate::listing::filter;
use crate::references::security_groups;
use crate::requests::done;
use crate::tags;

/// Returns the network interface that Kit has created with an instance, and its security groups.
fn own_interface<'i>(
    instance: &'i Instance,
    fields: &Properties,
) -> Option<(&'i str, BTreeSet<String>)> {
    let is_first = |interface: &&InstanceNetworkInterface| {
        interface
            .attachment()
            .and_then(|attachment| attachment.device_index)
            == Some(0)
    };
    let interface = instance
        .network_interfaces()
        .iter()
        .find(is_first)
        .filter(|_| !fields.contains_key("interface"))?;
    Some((
        interface.network_interface_id()?,
        ids_of(interface.groups()),
    ))
}

fn ids_of(groups: &[GroupIdentifier]) -> BTreeSet<String> {
    groups
        .iter()
        .filter_map(|group| group.group_id.clone())
        .collect()
}

impl Connection {
    pub(crate) async fn differences(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        let mut differences = self.compare_policies(spec).await?;
        let resources = self.resources(uid).await?;
        self.known.learn(uid, &resources);
        for live in resources {
            let Some(resource) = spec.resource(&live.owner.address).filter(|_| live.ready) else {
                continue;
            };
            if live.id.starts_with("sg-") && live.target_group.is_none() {
                differences.extend(self.compare_ports(uid, &live.id, resource).await?);
            }
            if live.is_load_balancer {
                differences.extend(self.compare_listeners(&live.id, resource).await?);
            }
            if live.id.starts_with("eni-") {
                for interface in self
                    .interfaces_by(vec![filter("network-interface-id", [&live.id])])
                    .await?
                {
                    differences.extend(self.compare_groups(
                        uid,
                        &resource.address,
                        &resource.instance.properties,
                        ids_of(interface.groups()),
                    ));
                }
            }
        }
        let instances = self.instances(Scope::Cluster(uid)).await?;
        for (address, machine) in machines {
            differences.extend(labels::differences(spec, address, &machine.labels));
            if let Some((instance, wanted)) = instances
                .get(machine.id.as_str())
                .zip(spec.machine_of(address))
                && let Some((_, groups)) = own_interface(instance, &wanted.properties)
            {
                differences.extend(self.compare_groups(uid, address, &wanted.properties, groups));
            }
        }
        Ok(differences)
    }

    fn compare_groups(
        &self,
        uid: &ClusterUid,
        address: &Address,
        fields: &Properties,
        actual: BTreeSet<String>,
    ) -> Vec<Difference> {
        let setting = |id| Setting::Other(format!("the security group {id}"));
        let wanted = security_groups(fields).map(|group| self.known.id_or_address(uid, group));
        Difference::between(
            address,
            wanted.map(setting),
            actual.into_iter().map(setting),
        )
    }

    /// Gives a network interface exactly these security groups.
    pub(crate) async fn set_groups(&self, interface: &str, groups: Vec<String>) -> CloudResult {
        let request = self
            .writer
            .modify_network_interface_attribute()
            .network_interface_id(interface);
        done(request.set_groups(Some(groups)).send()).await
    }

    /// Corrects the security groups, removes tags, and then sets the others. In this order, the instance
    /// never has too many.
    pub(crate) async fn change_instance(
        &self,
        uid: &ClusterUid,
        id: &MachineId,
        fields: &Properties,
        labels: &LabelChanges,
    ) -> CloudResult {
        let wanted = self.groups_of(uid, fields).await?;
        let instances = self.instances(Scope::Machine(id)).await?;
        if let Some((interface, actual)) = instances
            .get(id.as_str())
            .and_then(|instance| own_interface(instance, fields))
            && actual != wanted.iter().cloned().collect()
        {
            self.set_groups(interface, wanted).await?;
        }
        let tags = labels.iter().map(|(name, value)| {
            Tag::builder()
                .key(tags::key_of(name))
                .set_value(value.clone())
                .build()
        });
        let (set, removed): (Vec<Tag>, Vec<Tag>) = tags.partition(|tag| tag.value.is_some());
        // Without any tag, DeleteTags deletes all.
        if !removed.is_empty() {
            done(
                self.writer
                    .delete_tags()
                    .resources(id.as_str())
                    .set_tags(Some(removed))
                    .send(),
            )
            .await?;
        }
        if !set.is_empty() {
            done(
                self.writer
                    .create_tags()
                    .resources(id.as_str())
                    .set_tags(Some(set))
                    .send(),
            )
            .await?;
        }
        Ok(())
    }
}
