//! The SSH port of a machine, and the firewall rules that open it: entries such as
//! `{ port = 22, from = CIDR }` in a resource's field `allow`.

use std::collections::BTreeSet;

use ipnet::IpNet;
use kit_graph::{Properties, Value};
use kit_model::{Address, ResourceSpec, Setting, Spec};

/// Fields of a machine that refer to its firewalls.
const FIREWALL_FIELDS: [&str; 3] = ["network", "firewalls", "security_groups"];

/// Returns the field `ssh_port` of a machine, if it is set.
#[must_use]
pub fn own_ssh_port(machine: &Properties) -> Option<u16> {
    machine.get("ssh_port")?.as_int()?.try_into().ok()
}

/// Returns the SSH port of a member or slot in a cloud. The default is 22.
#[must_use]
pub fn ssh_port(spec: &Spec, address: &Address) -> u16 {
    let machine = spec.machine_of(address);
    machine
        .and_then(|it| own_ssh_port(&it.properties))
        .unwrap_or(22)
}

/// Returns the rules of a resource that open the TCP port `port` for addresses. A rule whose source
/// is a security group admits no operator.
pub fn ssh_rules(resource: &ResourceSpec, port: u16) -> impl Iterator<Item = &Value> {
    let rules = match resource.instance.properties.get("allow") {
        Some(Value::List(rules)) => rules.as_slice(),
        _ => &[],
    };
    let is_ssh = move |rule: &&Value| opens(rule, port) && rule.get("from").is_some();
    rules.iter().filter(is_ssh)
}

/// True if a setting at the provider opens the SSH port of a manager.
#[must_use]
pub fn opens_ssh(spec: &Spec, setting: &Setting) -> bool {
    let mut ports = spec.managers().iter().map(|it| ssh_port(spec, it));
    ports.any(|port| match setting {
        Setting::Firewall(address) => spec
            .resource(address)
            .is_some_and(|firewall| ssh_rules(firewall, port).next().is_some()),
        _ => setting.opens(port),
    })
}

/// True if a rule has the TCP port `port`, alone or in its range up to `to_port`.
fn opens(rule: &Value, port: u16) -> bool {
    let number = |name| rule.get(name).and_then(Value::as_int);
    let protocol = rule.get("protocol").and_then(Value::as_str);
    let ports = number("port").map(|first| first..=number("to_port").unwrap_or(first));
    matches!(protocol, None | Some("tcp")) && ports.is_some_and(|it| it.contains(&i64::from(port)))
}

/// Returns a warning if a revision closes the SSH port of a running manager for some addresses. Kit
/// does not know the operator's public address.
#[must_use]
pub fn lockout_warning(before: &Spec, after: &Spec) -> Option<String> {
    before.managers().iter().find_map(|manager| {
        let port = ssh_port(before, manager);
        // A removed manager keeps its firewalls until it is gone.
        let machine_from = if after.contains(manager) {
            after
        } else {
            before
        };
        let open = sources(after, &firewalls_of(machine_from, manager), port);
        let closed = closed_sources(ssh_sources(before, manager), &open).join(", ");
        let effect = match ssh_port(after, manager) {
            new if new != port => format!(
                "Each manager listens there until its new machine has port {new}, so keep both \
                 ports open until the update has ended"
            ),
            _ => format!(
                "If this computer has one of them, it cannot connect to {manager} until you apply \
                 a file that allows it again"
            ),
        };
        (!closed.is_empty())
            .then(|| format!("port {port} closes for addresses in {closed}. {effect}"))
    })
}

/// Returns the addresses for which the file's firewalls open the SSH port of a member or slot.
#[must_use]
pub fn ssh_sources(spec: &Spec, address: &Address) -> Vec<IpNet> {
    sources(spec, &firewalls_of(spec, address), ssh_port(spec, address))
}

/// True if the file opens SSH on a manager, and not on this member or slot.
#[must_use]
pub fn needs_jump_host(spec: &Spec, address: &Address) -> bool {
    let is_open = |address| !ssh_sources(spec, address).is_empty();
    !is_open(address) && spec.managers().iter().any(is_open)
}

/// Returns the resources in the [`FIREWALL_FIELDS`] of a member or slot.
fn firewalls_of(spec: &Spec, address: &Address) -> BTreeSet<Address> {
    let mut resources = BTreeSet::new();
    let field = |name: &str| spec.machine_of(address)?.properties.get(name);
    for value in FIREWALL_FIELDS.into_iter().filter_map(field) {
        value.each_ref(&mut |name| {
            resources.insert(name.strip_suffix(".id").unwrap_or(name).into());
        });
    }
    resources
}

fn sources(spec: &Spec, firewalls: &BTreeSet<Address>, port: u16) -> Vec<IpNet> {
    firewalls
        .iter()
        .filter_map(|address| spec.resource(address))
        .flat_map(|resource| ssh_rules(resource, port))
        .filter_map(|rule| rule.get("from")?.as_str()?.parse().ok())
        .collect()
}

fn closed_sources(before: Vec<IpNet>, after: &[IpNet]) -> Vec<String> {
    let after = IpNet::aggregate(&after.to_vec());
    before
        .iter()
        .filter(|source| !after.iter().any(|open| open.contains(*source)))
        .map(IpNet::to_string)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_opens_its_tcp_ports() {
        let opens_ssh = |rule| opens(&serde_json::from_str(rule).unwrap(), 22);
        assert!(opens_ssh(
            r#"{"port": 20, "to_port": 22, "protocol": "tcp"}"#
        ));
        assert!(!opens_ssh(r#"{"port": 20, "to_port": 21}"#));
        assert!(!opens_ssh(r#"{"port": 22, "protocol": "udp"}"#));
    }

    #[test]
    fn only_a_smaller_range_closes_port_22() {
        let closed = |before: &str, after: &str| {
            let ranges =
                |text: &str| Vec::from_iter(text.split(' ').map(|range| range.parse().unwrap()));
            closed_sources(ranges(before), &ranges(after))
        };
        assert_eq!(closed("10.0.0.0/24", "10.0.0.0/25"), ["10.0.0.0/24"]);
        assert_eq!(closed("10.0.0.0/24", "10.0.0.0/25 10.0.0.128/25"), [""; 0]);
        assert_eq!(closed("10.0.0.0/24", "0.0.0.0/0"), [""; 0]);
    }
}
