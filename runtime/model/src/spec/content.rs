//! Which changes replace a machine, and which happen in place. Running machines have these hashes
//! in their tags, so the inputs must not change.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use kit_graph::{Instance, Properties, Script, Value, parse_bytes};

use crate::{ContentHash, EnsembleSpec, Inventory, OwnershipTags, Spec};

/// Fingerprints of secrets by name.
type Fingerprints = BTreeMap<String, String>;

/// Returns the hash of a configuration. Machines with another hash are replaced.
pub(super) fn content_of(instance: &Instance, fingerprints: &Fingerprints) -> ContentHash {
    hash(
        instance,
        &fields_requiring_replacement(instance),
        fingerprints,
    )
}

fn hash(instance: &Instance, properties: &Properties, fingerprints: &Fingerprints) -> ContentHash {
    let mut names = BTreeSet::new();
    // Saves time for groups with thousands of members.
    if !fingerprints.is_empty() {
        kit_graph::secrets_in(properties, &mut names);
    }
    let known = names.into_iter().filter_map(|name| fingerprints.get(name));
    let secrets = known.fold(String::new(), |all, one| all + one + "\n");
    ContentHash::of(&[
        instance.kind.as_bytes(),
        &json(properties),
        secrets.as_bytes(),
    ])
}

/// Fields that now change in place, and that the hashes of the commits 4e1dc86b and e1e5eafd include.
const FORMERLY_HASHED: [&[&str]; 2] = [
    &["labels", "cpus", "memory", "security_groups"],
    &["security_groups"],
];

/// The default `setup` of a `hetzner.Machine` in 4e1dc86b. A machine without one has its hash.
const FORMER_HETZNER_SETUP: &str =
    "command -v dockerd || { apt-get update && apt-get install -qy docker.io; }";

impl Spec {
    /// True if the machine with these tags needs no replacement for this revision.
    #[must_use]
    pub fn is_current(&self, tags: &OwnershipTags) -> bool {
        self.content_of(&tags.address) == Some(&tags.content)
            || FORMERLY_HASHED.iter().any(|names| {
                self.former_content(&tags.address, names).as_ref() == Some(&tags.content)
            })
    }

    /// Returns the hash with these fields of [`FORMERLY_HASHED`], unless all of them have their defaults.
    fn former_content(&self, address: &crate::Address, names: &[&str]) -> Option<ContentHash> {
        let (machine, group) = (self.machine_of(address)?, self.group_of(address)?);
        let fields = names
            .iter()
            .copied()
            .filter_map(|name| Some((name, machine.properties.get(name)?)));
        let mut fields = fields
            .filter(|(_, value)| value.as_map().is_none_or(|map| !map.is_empty()))
            .peekable();
        fields.peek()?;
        let mut properties = fields_requiring_replacement(machine).into_owned();
        properties.extend(fields.map(|(name, value)| (name.to_owned(), value.clone())));
        let content = hash(machine, &properties, &self.fingerprints);
        Some(with_software(
            content,
            group.ensemble.as_deref(),
            group.docker_version.as_deref(),
            group.docker_source.as_ref(),
        ))
    }

    /// Returns the listing with today's hashes for current machines that have a former one. `None` if
    /// it has no such machine.
    #[must_use]
    pub fn with_current_hashes(&self, inventory: &Inventory) -> Option<Inventory> {
        let mut converted: Option<Inventory> = None;
        for (index, machine) in inventory.machines.iter().enumerate() {
            let tags = &machine.ownership;
            if let Some(content) = self.content_of(&tags.address)
                && *content != tags.content
                && self.is_current(tags)
            {
                converted.get_or_insert_with(|| inventory.clone()).machines[index]
                    .ownership
                    .content = content.clone();
            }
        }
        converted
    }
}

/// Adds the ensemble or the version of Docker to the content of a machine, so that a change
/// replaces one machine after another.
pub(super) fn with_software(
    content: ContentHash,
    ensemble: Option<&EnsembleSpec>,
    docker_version: Option<&str>,
    docker_source: Option<&crate::DockerSource>,
) -> ContentHash {
    // Another mirror has the same packages.
    let content = match docker_source {
        Some(source) => ContentHash::of(&[content.as_bytes(), source.name().as_bytes()]),
        None => content,
    };
    if let Some(version) = docker_version {
        return ContentHash::of(&[content.as_bytes(), version.as_bytes()]);
    }
    let Some(EnsembleSpec { data, scripts }) = ensemble else {
        return content;
    };
    let scripts = ["run", "health"].map(|name| scripts.get(name).map(hashed_lines));
    ContentHash::of(&[content.as_bytes(), data.as_bytes(), &json(&scripts)])
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("each value of a graph is JSON")
}

/// End of a line in the scripts `run` and `health` that is not part of the hash. Only new machines
/// get such a line, so the standard library can add one without replacing any.
const UNHASHED_LINE: &str = " # replaces no machine\n";

fn hashed_lines(script: &Script) -> Script {
    let lines = script.text.split_inclusive('\n');
    Script {
        text: lines
            .filter(|line| !line.ends_with(UNHASHED_LINE))
            .collect(),
        variables: script.variables.clone(),
    }
}

/// Returns the fields that a running machine cannot change. It can change those that its schema
/// marks, the size and speed of its data volume, the subnets of its network, and a `setup` that is
/// only for new machines. The hash of a resource has all fields, because it shows each change.
fn fields_requiring_replacement(instance: &Instance) -> Cow<'_, Properties> {
    let mut properties = Cow::Borrowed(&instance.properties);
    for subnets in ["subnets", "public_subnets"] {
        if properties
            .get("network")
            .is_some_and(|network| network.get(subnets).is_some())
            && let Some(Value::Map(network)) = properties.to_mut().get_mut("network")
        {
            network.remove(subnets);
        }
    }
    // Incus 6.0 cannot add memory to a running virtual machine.
    let is_virtual =
        instance.properties.get("type").and_then(Value::as_str) == Some("virtual-machine");
    for field in instance.properties.keys() {
        if instance.kind.ends_with(".Machine")
            && kit_stdlib::changes_in_place(&instance.kind, field)
        {
            match field.as_str() {
                "memory" if is_virtual => None,
                // Running machines have a hash with this default.
                "labels" => properties
                    .to_mut()
                    .insert(field.clone(), Value::Map(Properties::new())),
                _ => properties.to_mut().remove(field),
            };
        }
    }
    if instance.kind == "hetzner.Machine" && !properties.contains_key("setup") {
        let script = Script {
            text: FORMER_HETZNER_SETUP.to_owned(),
            variables: Properties::new(),
        };
        properties
            .to_mut()
            .insert("setup".to_owned(), Value::Script(script.into()));
    }
    if let Some(mount) = properties
        .get("data_volume")
        .and_then(|volume| volume.get("mount"))
        .cloned()
    {
        properties.to_mut().insert("data_volume".to_owned(), mount);
    }
    if let Some(machines) = properties.get("setup_for").cloned() {
        properties.to_mut().remove("setup_for");
        if machines.as_str() == Some("new") {
            properties.to_mut().remove("setup");
        }
    }
    properties
}

/// Returns the fields of a machine that differ, and that its schema marks as changing in place.
pub fn changes_in_place<'a>(from: &'a Instance, to: &'a Instance) -> impl Iterator<Item = &'a str> {
    changed_fields(&from.properties, &to.properties)
        .filter(|name| kit_stdlib::changes_in_place(&to.kind, name))
}

/// True if a resource or a volume of the type `kind`, such as `aws.Volume`, can get other fields
/// while the cluster uses it. Its schema must mark each changed field, it cannot shrink, and it
/// stays in its network.
#[must_use]
pub fn can_change(kind: &str, from: &Properties, to: &Properties) -> bool {
    let size = |fields: &Properties| parse_bytes(fields.get("size")?.as_str()?).ok();
    let network = |fields: &Properties| fields.get("network")?.get("id").cloned();
    size(from) <= size(to)
        && network(from) == network(to)
        && changed_fields(from, to).all(|name| kit_stdlib::changes_in_place(kind, name))
}

fn changed_fields<'a>(from: &'a Properties, to: &'a Properties) -> impl Iterator<Item = &'a str> {
    let names = from.keys().merge(to.keys()).dedup().map(String::as_str);
    names.filter(|name| from.get(*name) != to.get(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_without_secrets_is_stable() {
        let machine = Instance {
            kind: "sim.Machine".to_owned(),
            properties: Properties::new(),
        };
        let content = |fingerprints: &Fingerprints| content_of(&machine, fingerprints);
        let before = ContentHash::of(&[b"sim.Machine", b"{}", b""]);
        assert_eq!(content(&Fingerprints::new()), before);
        // Other secrets change nothing.
        assert_eq!(
            content(&Fingerprints::from([("token".to_owned(), "01".to_owned())])),
            before
        );
    }

    #[test]
    fn setup_for_new_machines_replaces_none() {
        let content = |setup: &str, machines: Option<&str>| {
            let setup = Value::Script(Box::new(Script {
                text: setup.to_owned(),
                variables: Properties::new(),
            }));
            let mut properties = Properties::from_iter([("setup".to_owned(), setup)]);
            properties
                .extend(machines.map(|machines| ("setup_for".to_owned(), Value::from(machines))));
            content_of(
                &Instance {
                    kind: "sim.Machine".to_owned(),
                    properties,
                },
                &Fingerprints::new(),
            )
        };
        assert_eq!(content("a", Some("new")), content("b", Some("new")));
        assert_ne!(content("a", Some("all")), content("b", Some("all")));
        assert_eq!(content("a", Some("all")), content("a", None), "the default");
    }

    #[test]
    fn marked_line_of_an_ensemble_replaces_no_machine() {
        let content = |run: &str| {
            let scripts = serde_json::json!({ "run": { "$script": { "text": run } } });
            let ensemble = EnsembleSpec {
                data: "/data".to_owned(),
                scripts: serde_json::from_value(scripts).unwrap(),
            };
            with_software(ContentHash::of(&[]), Some(&ensemble), None, None)
        };
        let before = content("exec etcd\n");
        assert_eq!(content("A=1 # replaces no machine\nexec etcd\n"), before);
        assert_ne!(content("A=1\nexec etcd\n"), before);
    }

    #[test]
    fn changes_in_place_replace_no_machine() {
        let content = |fields: &str| {
            let machine = Instance {
                kind: "aws.Machine".to_owned(),
                properties: serde_json::from_str(fields).unwrap(),
            };
            content_of(&machine, &Fingerprints::new())
        };
        let before =
            content(r#"{"data_volume": {"mount": "/data", "size": "1GiB"}, "network": {}}"#);
        let after = r#"{"data_volume": {"mount": "/data", "size": "2GiB"}, "load_balancers": [{"$ref": "web"}],
            "network": {"public_subnets": ["subnet-1"]}, "tags": {"team": "shop"}}"#;
        assert_eq!(content(after), before);
        assert_ne!(content(&after.replace("/data", "/srv")), before);
    }

    #[test]
    fn changed_secret_changes_the_hash() {
        let secret = Value::Concat(vec!["Bearer ".into(), Value::Secret("token".to_owned())]);
        let properties = Properties::from_iter([("labels".to_owned(), secret)]);
        let machine = Instance {
            kind: "sim.Machine".to_owned(),
            properties,
        };
        let content = |name: &str, fingerprint: &str| {
            content_of(
                &machine,
                &Fingerprints::from([(name.to_owned(), fingerprint.to_owned())]),
            )
        };
        assert_eq!(content("token", "01"), content("token", "01"));
        assert_ne!(content("token", "01"), content("token", "02"));
        assert_eq!(content("other", "01"), content("other", "02"));
    }
}
