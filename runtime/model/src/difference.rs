//! Drift of settings that only operators may change, such as firewall rules.

use std::collections::BTreeSet;

use derive_more::Display;

use crate::Address;

/// One setting of a resource or a machine. Equal settings have equal texts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Setting {
    /// A firewall rule for incoming packets. `ports` is like `22/tcp`, `80-90/udp` or `icmp`.
    #[display("the rule {ports} from {from}")]
    Rule { ports: String, from: String },
    /// A declared firewall on a machine.
    #[display("the firewall {_0}")]
    Firewall(Address),
    /// A noun phrase for what a running machine cannot get, such as `the placement group web`.
    AtCreation(String),
    /// A noun phrase, such as `the type lb11`.
    Other(String),
}

impl Setting {
    /// True for a rule that has the TCP port `port`, alone or in a range.
    #[must_use]
    pub fn opens(&self, port: u16) -> bool {
        let Self::Rule { ports, .. } = self else {
            return false;
        };
        let ports = ports.strip_suffix("/tcp").unwrap_or_default();
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        first.parse().is_ok_and(|first: u16| first <= port)
            && last.parse().is_ok_and(|last: u16| port <= last)
    }
}

/// A setting that only the provider has, or only the file.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("{} {setting}", if *is_missing { "add" } else { "remove" })]
pub struct Difference {
    /// The resource, member or slot.
    pub address: Address,
    pub setting: Setting,
    /// True if only the file has it.
    pub is_missing: bool,
}

impl Difference {
    /// True if only a new machine corrects it, which `kitc apply` does not order.
    #[must_use]
    pub const fn needs_replacement(&self) -> bool {
        matches!(self.setting, Setting::AtCreation(_))
    }

    /// Compares the settings in the file with those at the provider.
    pub fn between(
        address: &Address,
        wanted: impl IntoIterator<Item = Setting>,
        actual: impl IntoIterator<Item = Setting>,
    ) -> Vec<Self> {
        let (wanted, actual) = (BTreeSet::from_iter(wanted), BTreeSet::from_iter(actual));
        let difference = |setting: &Setting| Self {
            address: address.clone(),
            setting: setting.clone(),
            is_missing: wanted.contains(setting),
        };
        wanted
            .symmetric_difference(&actual)
            .map(difference)
            .collect()
    }
}
