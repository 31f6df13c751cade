//! Firewall rules for SSH: the entries `{ port = 22, from = CIDR }` in a resource's field `allow`.

use ipnet::IpNet;
use kit_graph::Value;
use kit_model::ResourceSpec;

/// Returns the rules of a resource that open port 22.
pub fn ssh_rules(resource: &ResourceSpec) -> impl Iterator<Item = &Value> {
    let rules = match resource.instance.properties.get("allow") {
        Some(Value::List(rules)) => rules.as_slice(),
        _ => &[],
    };
    let is_ssh = |rule: &&Value| opens(rule, 22);
    rules.iter().filter(is_ssh)
}

/// True if a rule has the TCP port `port`, alone or in its range up to `to_port`.
fn opens(rule: &Value, port: u16) -> bool {
    let number = |name| rule.get(name).and_then(Value::as_int);
    let protocol = rule.get("protocol").and_then(Value::as_str);
    let ports = number("port").map(|first| first..=number("to_port").unwrap_or(first));
    matches!(protocol, None | Some("tcp")) && ports.is_some_and(|it| it.contains(&i64::from(port)))
}

/// Returns a warning if a change of the resources closes port 22 for some addresses. Kit does not
/// know the operator's public address.
#[must_use]
pub fn lockout_warning(before: &[ResourceSpec], after: &[ResourceSpec]) -> Option<String> {
    let closed = closed_sources(ssh_sources(before), &ssh_sources(after));
    (!closed.is_empty()).then(|| {
        format!(
            "port 22 closes for addresses in {}. If this computer has one of them, it reaches no manager until you apply a file that allows it again",
            closed.join(", ")
        )
    })
}

/// Returns the addresses for which resources open port 22.
fn ssh_sources(resources: &[ResourceSpec]) -> Vec<IpNet> {
    resources
        .iter()
        .flat_map(ssh_rules)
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
