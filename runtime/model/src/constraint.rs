//! Placement constraints of services, as Docker's scheduler evaluates them (swarmkit,
//! `manager/constraint`).

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

/// One placement constraint, such as `node.labels.disk == ssd`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Constraint<'a> {
    /// The attribute, such as `node.role`.
    pub key: &'a str,
    /// True for `==`, false for `!=`.
    pub is_equal: bool,
    value: &'a str,
}

/// Attributes of a node by the key of a constraint. Keys are in lower case, except for the names of
/// labels.
pub type NodeAttributes = BTreeMap<String, String>;

/// Prefix of the keys of node labels.
pub const NODE_LABELS: &str = "node.labels.";

/// Prefix of the keys of engine labels.
pub const ENGINE_LABELS: &str = "engine.labels.";

/// Keys other than labels. No node fits a constraint with an unknown key, also with `!=`.
const KEYS: [&str; 6] = [
    "node.id",
    "node.hostname",
    "node.ip",
    "node.role",
    "node.platform.os",
    "node.platform.arch",
];

impl<'a> Constraint<'a> {
    /// Parses a constraint. `None` if it has no operator.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let equal = text.split_once("==").map(|sides| (sides, true));
        let ((key, value), is_equal) =
            equal.or_else(|| text.split_once("!=").map(|sides| (sides, false)))?;
        Some(Self {
            key: key.trim(),
            is_equal,
            value: value.trim(),
        })
    }

    /// Returns its key as [`NodeAttributes`] has it, or `None` if Docker does not know it.
    #[must_use]
    pub fn attribute(&self) -> Option<String> {
        let label = |prefix| Some(format!("{prefix}{}", self.key_after(prefix)?));
        let fixed = KEYS
            .into_iter()
            .find(|key| key.eq_ignore_ascii_case(self.key))
            .map(str::to_owned);
        fixed
            .or_else(|| label(NODE_LABELS))
            .or_else(|| label(ENGINE_LABELS))
    }

    /// Returns the name of its node label, if it is about one.
    #[must_use]
    pub fn node_label(&self) -> Option<&'a str> {
        self.key_after(NODE_LABELS)
    }

    fn key_after(&self, prefix: &str) -> Option<&'a str> {
        let (start, name) = self.key.split_at_checked(prefix.len())?;
        start.eq_ignore_ascii_case(prefix).then_some(name)
    }

    /// True if a node fits whose label, role or name has this value.
    #[must_use]
    pub fn allows_value(&self, actual: &str) -> bool {
        actual.eq_ignore_ascii_case(self.value) == self.is_equal
    }

    /// True unless it is about a node label, and a node with these labels does not fit.
    #[must_use]
    pub fn allows_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.node_label()
            .is_none_or(|name| self.allows_value(labels.get(name).map_or("", String::as_str)))
    }

    /// True if a node fits. Values are compared without regard to case, and a missing label is
    /// empty.
    #[must_use]
    pub fn allows(&self, node: &NodeAttributes) -> bool {
        let Some(key) = self.attribute() else {
            return false;
        };
        let actual = node.get(&key).map_or("", String::as_str);
        match self.value.parse::<IpNet>() {
            Ok(network) if key == "node.ip" => {
                actual
                    .parse::<IpAddr>()
                    .is_ok_and(|ip| network.contains(&ip))
                    == self.is_equal
            }
            _ => self.allows_value(actual),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_follow_the_rules_of_docker() {
        let node = [
            ("node.role", "worker"),
            ("node.ip", "10.0.1.7"),
            ("node.labels.Disk", "ssd"),
        ];
        let node: NodeAttributes = node
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();
        for (text, fits) in [
            ("node.role==worker", true),
            ("Node.Role == WORKER", true),
            ("node.role != worker", false),
            ("node.labels.Disk == SSD", true),
            ("node.labels.disk == ssd", false),
            ("node.labels.zone != a", true),
            ("node.ip == 10.0.1.0/24", true),
            ("node.ip != 10.0.1.7", false),
            ("node.colour != red", false),
        ] {
            assert_eq!(
                Constraint::parse(text).unwrap().allows(&node),
                fits,
                "{text}"
            );
        }
        assert_eq!(Constraint::parse("node.role"), None);
    }
}
