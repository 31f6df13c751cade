//! Conversion of a graph to a [`Spec`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Graph, Group, Instance, Population, Properties, Value};

use super::content::{content_of, with_software};
use super::{DRAIN_TIMEOUT, EnsembleScripts, secrets_of_setup};
use crate::fields::{
    InvalidField, Parsed, duration, from_text, list, number, optional, percent, public_script,
    record, required, resolved_script,
};
use crate::{
    Address, Amount, Autoscale, BackupSchedule, EnsembleSpec, GroupSpec, MaintenanceWindow,
    MemberSpec, NodeSettings, ResourceSpec, Role, SERVICE_TIMEOUT, SnapshotPolicy, Spec,
    credentials_of,
};

/// Default time before a manager that is down is repaired: until then, the quorum has one voter
/// less.
const MANAGER_GRACE: Duration = Duration::from_mins(1);
/// Default time before a worker that is down is repaired. Its tasks run elsewhere.
const WORKER_GRACE: Duration = Duration::from_mins(5);

/// Error of a graph that this runtime cannot apply.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct SpecError(InvalidField);

impl Spec {
    /// Converts a graph.
    ///
    /// # Errors
    /// When it has an unknown role or an invalid value, which the standard library prevents.
    pub fn from_graph(graph: &Graph) -> Result<Self, SpecError> {
        let resources = graph.resources.iter().map(|resource| {
            let instance = Instance {
                kind: resource.kind.clone(),
                properties: resource.properties.clone(),
            };
            ResourceSpec {
                address: Address::new(&resource.address),
                content: content_of(&instance, &graph.fingerprints),
                instance: Arc::new(instance),
                depends_on: resource.depends_on.iter().map(Address::new).collect(),
            }
        });
        let mut spec = Self {
            cluster: graph.cluster.name.clone(),
            revision: graph.hash.as_str().into(),
            provider: graph.cluster.provider.clone(),
            leader: graph.cluster.leader.clone(),
            resources: resources.collect(),
            fingerprints: graph.fingerprints.clone(),
            moves: Arc::new(graph.moves()),
            ..Self::default()
        };
        for group in &graph.groups {
            spec.add_group(group).map_err(|source| {
                let name = group.name.clone();
                SpecError(InvalidField { name, source })
            })?;
        }
        // The settings of a provider never change, but a commit can update a plugin's program.
        if spec.provider.plugin().is_some() {
            spec.provider.properties.remove(kit_graph::PLUGIN);
        }
        Ok(spec)
    }

    fn add_group(&mut self, group: &Group) -> Parsed<()> {
        let (name, fields) = (&group.name, &group.role.properties);
        let role = role_of(group)?;
        check_secrets(group, role, &self.provider)?;
        if self.leader.as_ref() == Some(name) {
            self.read_cluster_settings(fields)?;
        } else if role == Role::Manager {
            // A manager without a controller could become the leader, and nothing would be
            // repaired.
            return Err("the cluster already has another group of managers".into());
        }
        if let Some(usage) = optional(fields, "prune_images_above", percent)? {
            self.monitoring
                .prune_images_above
                .insert(name.clone(), usage);
        }
        let (ensemble, health, default_unavailable) = match role {
            Role::Stateful => (Some(ensemble_of(fields)?), None, Amount::Count(1)),
            _ => (
                None,
                optional(fields, "health", public_script)?,
                Amount::Percent(25),
            ),
        };
        let no_fields = Properties::new();
        let update = optional(fields, "update", record)?.unwrap_or(&no_fields);
        let max_unavailable =
            optional(update, "max_unavailable", amount)?.unwrap_or(default_unavailable);
        let can_surge = role == Role::Worker && !matches!(group.population, Population::Members(_));
        let (count, autoscale) = match group.population {
            Population::Members(ref members) => (members.len().try_into()?, None),
            Population::Count(count) => (count, None),
            Population::Range { min, max } => {
                let settings = optional(fields, "autoscale", record)?.unwrap_or(&no_fields);
                (min, Some(Autoscale::from_fields(min, max, settings)?))
            }
        };
        let docker = optional(fields, "docker", record)?;
        let docker_source = docker.map(crate::DockerSource::from_fields).transpose()?;
        let docker_version: Option<String> = match docker {
            Some(docker) => optional(docker, "version", from_text)?,
            None => optional(fields, "docker_version", from_text)?,
        };
        let mut spec = GroupSpec {
            name: name.clone(),
            role,
            machine: Arc::new(group.machine.clone()),
            content: with_software(
                content_of(&group.machine, &self.fingerprints),
                ensemble.as_ref(),
                docker_version.as_deref(),
                docker_source.as_ref(),
            ),
            docker_version,
            docker_source,
            count,
            skipped: Default::default(),
            members: Vec::new(),
            max_unavailable,
            max_surge: match can_surge {
                true => optional(update, "max_surge", amount)?.unwrap_or(max_unavailable),
                false => Amount::Count(0),
            },
            health: health.map(Arc::new),
            drain_timeout: optional(update, "drain", duration)?.unwrap_or(DRAIN_TIMEOUT),
            service_timeout: optional(update, "service_timeout", duration)?
                .unwrap_or(SERVICE_TIMEOUT),
            grace: optional(fields, "grace", duration)?.unwrap_or(match role {
                Role::Manager => MANAGER_GRACE,
                _ => WORKER_GRACE,
            }),
            start_timeout: optional(fields, "start_timeout", duration)?,
            labels: with_labels(BTreeMap::new(), fields)?,
            tasks: fields.get("tasks").and_then(Value::as_bool).unwrap_or(true),
            nodes: BTreeMap::new(),
            window: optional(fields, "maintenance", MaintenanceWindow::from_field)?.map(Arc::new),
            readiness: crate::Readiness::of_role(fields)?,
            ensemble: ensemble.map(Arc::new),
            autoscale: autoscale.map(Arc::new),
        };
        self.monitoring
            .readiness
            .insert(name.clone(), spec.readiness);
        if spec.floating_ip().is_some() {
            let all = crate::FloatingIp::of_role(fields)?;
            self.monitoring.floating_ips.insert(name.clone(), all);
        }
        for (id, node) in optional(fields, "nodes", record)?.unwrap_or(&no_fields) {
            let node = record(node)?;
            let settings = NodeSettings {
                labels: with_labels(spec.labels.clone(), node)?,
                availability: optional(node, "availability", from_text)?,
                data_path_ip: optional(node, "data_path_ip", from_text)?,
            };
            spec.nodes
                .insert(Address::new(format!("{name}.{id}")), settings);
        }
        for member in group.members() {
            self.add_member(&mut spec, member)?;
        }
        self.groups.insert(name.clone(), spec);
        Ok(())
    }

    /// Reads the fields of the managers that concern the whole cluster.
    fn read_cluster_settings(&mut self, fields: &Properties) -> Parsed<()> {
        self.overlay_pool = optional(fields, "overlay_pool", from_text)?;
        self.swarm.data_path_port = optional(fields, "data_path_port", number)?;
        self.swarm.overlay_prefix = optional(fields, "overlay_prefix", number)?;
        self.swarm.ingress_mtu = optional(fields, "ingress_mtu", number)?;
        self.swarm.options = crate::SwarmOptions::from_fields(fields)?;
        self.backup = optional(fields, "backup", BackupSchedule::from_field)?;
        self.monitoring.has_repository = self.repository().is_some();
        self.monitoring.authorized_keys =
            optional(fields, "authorized_keys", lines)?.unwrap_or_default();
        self.monitoring.metrics_ip = optional(fields, "metrics_ip", from_text)?;
        self.monitoring.metrics_port = optional(fields, "metrics_port", number)?;
        self.monitoring.notify = optional(fields, "notify", resolved_script)?.map(Arc::new);
        Ok(())
    }

    fn add_member(&mut self, group: &mut GroupSpec, member: &kit_graph::Member) -> Parsed<()> {
        let address = Address::new(format!("{}.{}", group.name, member.id));
        let mut spec = MemberSpec {
            address: address.clone(),
            group: group.name.clone(),
            ip: member.ip,
            volume: member.volume.clone(),
            snapshots: None,
            machine: Arc::clone(&group.machine),
            content: group.content.clone(),
        };
        if let Some(volume) = &member.volume {
            spec.snapshots =
                optional(volume, "snapshots", snapshot_policy).map_err(|source| InvalidField {
                    name: format!("the volume of {address}"),
                    source,
                })?;
        }
        if !member.machine.is_empty() {
            let machine = Arc::make_mut(&mut spec.machine);
            machine.properties.extend(member.machine.clone());
            spec.content = with_software(
                content_of(machine, &self.fingerprints),
                group.ensemble.as_deref(),
                group.docker_version.as_deref(),
                group.docker_source.as_ref(),
            );
        }
        group.members.push(address.clone());
        self.members.insert(address, spec);
        Ok(())
    }
}

fn role_of(group: &Group) -> Parsed<Role> {
    match group.role.kind.as_str() {
        "swarm.Manager" => Ok(Role::Manager),
        "swarm.Worker" => Ok(Role::Worker),
        "plain.Node" => Ok(Role::Plain),
        "stateful.Member" => Ok(Role::Stateful),
        other => Err(format!("unknown role \"{other}\"").into()),
    }
}

/// Checks that the machines of a group may have the secrets that their setup scripts read.
fn check_secrets(group: &Group, role: Role, provider: &Instance) -> Parsed<()> {
    let credentials = credentials_of(provider);
    let own = group.members().iter().map(|member| &member.machine);
    for name in own
        .chain([&group.machine.properties])
        .flat_map(secrets_of_setup)
    {
        let why = match role {
            // Only machines with a join ticket can get secrets.
            Role::Plain => "only machines of a Swarm may do",
            _ if role == Role::Manager || !credentials.contains(name) => continue,
            _ => "controls the provider; only managers may have it",
        };
        return Err(format!("its setup script reads the secret {name}, which {why}").into());
    }
    Ok(())
}

/// Reads a list of lines, without the white space around each.
fn lines(value: &Value) -> Parsed<Vec<String>> {
    list(value)?
        .iter()
        .map(|item| Ok(from_text::<String>(item)?.trim().to_owned()))
        .collect()
}

fn amount(value: &Value) -> Parsed<Amount> {
    match value {
        Value::String(_) => percent(value).map(Amount::Percent),
        _ => number(value).map(Amount::Count),
    }
}

/// Reads the field `snapshots` of a volume.
pub(super) fn snapshot_policy(field: &Value) -> Parsed<SnapshotPolicy> {
    let fields = record(field)?;
    Ok(SnapshotPolicy {
        every: required(fields, "every", duration)?,
        keep: required(fields, "keep", number)?,
    })
}

/// Adds the field `labels` to inherited labels.
fn with_labels(
    mut labels: BTreeMap<String, String>,
    fields: &Properties,
) -> Parsed<BTreeMap<String, String>> {
    for (name, value) in optional(fields, "labels", record)?.into_iter().flatten() {
        let text = value
            .as_str()
            .ok_or_else(|| format!("the label \"{name}\" is not a string"))?;
        labels.insert(name.clone(), text.to_owned());
    }
    Ok(labels)
}

/// Reads the fields of an ensemble.
fn ensemble_of(fields: &Properties) -> Parsed<EnsembleSpec> {
    let mut scripts = Properties::new();
    for name in EnsembleScripts::NAMES {
        if let Some(script) = optional(fields, name, public_script)? {
            scripts.insert(name.to_owned(), Value::Script(script.into()));
        } else if matches!(name, "run" | "health") {
            return Err(format!("the script {name} is missing").into());
        }
    }
    Ok(EnsembleSpec {
        data: required(fields, "data", from_text)?,
        scripts: EnsembleScripts(scripts),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    /// Converts a graph with the group `db`. The provider's credentials are the secret `key`.
    fn read(role: &str, fields: Json, machine: Json) -> Result<GroupSpec, String> {
        let instance = |kind: &str, fields| Instance {
            kind: kind.to_owned(),
            properties: serde_json::from_value(fields).unwrap(),
        };
        let graph = Graph {
            version: kit_graph::FORMAT_VERSION,
            hash: String::new(),
            cluster: kit_graph::Cluster {
                name: "demo".to_owned(),
                provider: instance("sim.Provider", json!({"key": {"$secret": "key"}})),
                leader: (role == "swarm.Manager").then(|| "db".to_owned()),
            },
            resources: Vec::new(),
            groups: vec![Group {
                name: "db".to_owned(),
                role: instance(role, fields),
                machine: instance("sim.Machine", machine),
                population: Population::Count(1),
                depends_on: Vec::new(),
            }],
            outputs: Properties::new(),
            lookups: BTreeMap::new(),
            fingerprints: BTreeMap::new(),
            provenance: BTreeMap::new(),
        };
        let spec = Spec::from_graph(&graph).map_err(|error| error.to_string())?;
        Ok(spec.groups["db"].clone())
    }

    fn script_with(variable: Json) -> Json {
        json!({"$script": {"text": "login", "variables": {"VALUE": variable}}})
    }

    #[test]
    fn node_overrides_the_labels_of_its_group() {
        let node = json!({"labels": {"rack": "b"}, "availability": "pause"});
        let fields = json!({"labels": {"rack": "a", "disk": "ssd"}, "nodes": {"w1": node}});
        let group = read("swarm.Worker", fields, json!({})).unwrap();
        let node = &group.nodes[&"db.w1".into()];
        assert_eq!(json!(group.labels), json!({"rack": "a", "disk": "ssd"}));
        assert_eq!(json!(node.labels), json!({"rack": "b", "disk": "ssd"}));
        assert_eq!(node.availability, Some(crate::Availability::Pause));
    }

    #[test]
    fn error_names_the_invalid_field() {
        for (fields, expected) in [
            (json!({"labels": {"rack": 3}}), "\"rack\" is not a string"),
            (json!({"labels": 3}), "db: labels: expected a map"),
            (json!({"backup": {}}), "db: backup: every is missing"),
            (json!({"metrics_port": 70000}), "db: metrics_port: "),
            (
                json!({"health": script_with(json!({"$secret": "token"}))}),
                "health: the script reads the secret token",
            ),
            (
                json!({"notify": script_with(json!({"$ref": "net.id"}))}),
                "notify: the script reads net.id",
            ),
        ] {
            let error = read("swarm.Manager", fields, json!({})).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn only_swarm_machines_may_read_secrets() {
        let with_secret = |role, secret| {
            let setup = script_with(json!({"$secret": secret}));
            read(role, json!({}), json!({"setup": setup}))
        };
        assert!(with_secret("swarm.Worker", "token").is_ok());
        assert!(
            with_secret("plain.Node", "token")
                .is_err_and(|why| why.contains("reads the secret token"))
        );
        // The provider's credentials are only for managers.
        assert!(with_secret("swarm.Manager", "key").is_ok());
        assert!(with_secret("swarm.Worker", "key").is_err());
    }
}
