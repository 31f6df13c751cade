//! `kitc status --format ansible`: prints the running machines in the format of Ansible's inventory scripts.

use std::collections::BTreeMap;
use std::io::Write as _;

use kit_model::{Role, Spec};
use kit_operator::Operator;
use serde_json::{Value, json};

use crate::cluster::ClusterArgs;
use crate::cluster::hosts::{Access, Host, Hosts};
use crate::{Console, Exit, Failure, codes};

/// Prints the inventory as JSON.
pub(super) async fn write(
    operator: &Operator,
    cluster_args: &ClusterArgs,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let Hosts { spec, running } = Hosts::of(operator, cluster_args, None, None).await?;
    let spec = spec?;
    let mut groups: BTreeMap<String, Vec<String>> = spec
        .groups
        .keys()
        .map(|it| (group_name(&spec.moves.current(it)), Vec::new()))
        .collect();
    let mut hosts = BTreeMap::new();
    for host in &running {
        if host.address.as_str().contains('{') {
            let why = format!(
                "invalid member {:?}: Ansible would read it as a template",
                host.address.as_str()
            );
            return Err(Failure::new(codes::NO_LOGIN, why));
        }
        let role = spec.group_of(&host.address).map(|group| match group.role {
            Role::Manager => "kit_managers",
            Role::Worker => "kit_workers",
            Role::Plain => "kit_plain",
            Role::Stateful => "kit_stateful",
        });
        let address = host.address.current(&spec.moves);
        for group in [
            Some(address.group()),
            role,
            host.is_leader.then_some("kit_leader"),
        ]
        .into_iter()
        .flatten()
        {
            groups
                .entry(group_name(group))
                .or_default()
                .push(address.to_string());
        }
        hosts.insert(address.to_string(), variables(&spec, host));
    }
    let groups = groups
        .into_iter()
        .map(|(name, hosts)| (name, json!({ "hosts": hosts })));
    let printed =
        Value::from_iter(groups.chain([("_meta".to_owned(), json!({ "hostvars": hosts }))]));
    writeln!(console.out(), "{printed:#}")?;
    Ok(Exit::Success)
}

/// Returns a name that Ansible accepts for a group: `zones["a"].workers` becomes `zones_a_workers`.
fn group_name(group: &str) -> String {
    let words = group
        .split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
        .filter(|word| !word.is_empty());
    Vec::from_iter(words).join("_")
}

/// Returns a value that Ansible uses as it is. Without the mark, it evaluates templates in a value,
/// and these can run commands.
fn literal(text: &str) -> Value {
    if text.contains('{') {
        json!({ "__ansible_unsafe": text })
    } else {
        json!(text)
    }
}

fn variables(spec: &Spec, host: &Host) -> Value {
    let labels = spec
        .group_of(&host.address)
        .into_iter()
        .flat_map(|group| &group.labels);
    let mut variables = vec![
        ("kit_cluster", literal(&spec.cluster)),
        ("kit_ip", json!(host.ip)),
        ("kit_machine", literal(host.machine.as_str())),
        (
            "kit_labels",
            labels.map(|(name, value)| (name, literal(value))).collect(),
        ),
    ];
    variables.extend(connection_variables(&host.access));
    variables
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .collect()
}

fn connection_variables(access: &Access) -> Vec<(&'static str, Value)> {
    match access {
        // A login has no special characters.
        Access::Ssh(login) => vec![
            ("ansible_host", json!(login.host())),
            ("ansible_user", json!(login.user())),
            ("ansible_port", json!(login.port())),
            (
                "ansible_ssh_common_args",
                json!(login.jump().map(|jump| format!("-o ProxyJump={jump}"))),
            ),
        ],
        Access::Shell(shell) => {
            let variables = shell.ansible.iter();
            variables
                .map(|(name, value)| (*name, literal(value)))
                .collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_a_provider_are_no_templates() {
        let access = Access::Shell(kit_provider::Shell {
            exec: Vec::new(),
            terminal: Vec::new(),
            logs: None,
            ansible: vec![("plain", "a".to_owned()), ("odd", "{{ b }}".to_owned())],
        });
        assert_eq!(
            Value::from_iter(connection_variables(&access)),
            json!({ "plain": "a", "odd": { "__ansible_unsafe": "{{ b }}" } })
        );
    }
}
