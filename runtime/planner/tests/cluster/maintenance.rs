//! Lines of a scenario about maintenance and the settings of single nodes.
//!
//! | line | meaning |
//! | --- | --- |
//! | `hosts` | the machines so far are hosts, and the managers have a `patch` script |
//! | `window GROUP open\|closed [updates]` | the group has a window in each revision |
//! | `reboot TARGET [patch] [if-required] [window]` | an order from generation 4 |
//! | `maintenance MEMBER [done] [pending] [failed] [required] [unknown]` | the report of its host |
//! | `pause MEMBER` | an operator has paused it |
//! | `settings MEMBER AVAILABILITY` | its entry in `nodes`, with the label `data=primary` |

use std::fmt::Write as _;
use std::sync::Arc;

use kit_graph::{Properties, Script, Value};
use kit_model::{
    Address, Availability, ClusterState, Generation, GroupSpec, Maintenance, MaintenanceCause,
    MaintenanceOrder, MaintenanceReport, MaintenanceWindow, NodeSettings, RebootPolicy, Timestamp,
};
use serde_json::json;

use super::TestCluster;

/// Start of an open window: 22:00 UTC. Scenarios start at 22:13:20.
const WINDOW_START: Timestamp = Timestamp::from_millis(1_699_999_200_000);

impl TestCluster {
    pub(super) fn apply_maintenance(&mut self, words: &[&str]) {
        let has = |word: &str| words.contains(&word);
        let address = Address::from(words.get(1).copied().unwrap_or_default());
        match words[0] {
            "hosts" => self.become_hosts(),
            "window" => {
                let fields = json!({
                    "days": ["tue"], "start": if has("open") { "22:00" } else { "23:00" },
                    "length": "1h", "time_zone": "UTC", "updates": has("updates"),
                });
                let fields = serde_json::from_value(fields).expect("a value");
                let window = Arc::new(MaintenanceWindow::from_field(&fields).expect("a window"));
                self.change_group(&address, |group| group.window = Some(Arc::clone(&window)));
            }
            "reboot" => {
                let work = Maintenance {
                    patch: has("patch"),
                    reboot: match has("if-required") {
                        true => RebootPolicy::IfRequired,
                        false => RebootPolicy::Always,
                    },
                };
                let cause = match has("window") {
                    true => MaintenanceCause::Window(WINDOW_START),
                    false => MaintenanceCause::Operator(work),
                };
                let address = match cause {
                    MaintenanceCause::Window(_) => MaintenanceOrder::window_key(address.as_str()),
                    MaintenanceCause::Operator(_) => address,
                };
                let after = Generation(4);
                self.state
                    .maintenance
                    .insert(address, MaintenanceOrder { after, cause });
            }
            "maintenance" => {
                let report = MaintenanceReport {
                    done: Generation(if has("done") { 4 } else { 0 }),
                    is_pending: has("pending"),
                    failure: has("failed").then(|| "the patch script failed".to_owned()),
                    requires_reboot: has("required"),
                };
                let id = self.machine(&address).id.clone();
                self.inventory.maintenance.insert(id.clone(), report);
                if has("unknown") {
                    self.inventory.maintenance.remove(&id);
                }
            }
            "drain" => _ = self.state.drains.insert(address),
            "pause" => _ = self.state.paused_members.insert(address, "new disk".into()),
            _ => {
                let availability = match words[2] {
                    "drain" => Availability::Drain,
                    "pause" => Availability::Pause,
                    _ => Availability::Active,
                };
                let settings = NodeSettings {
                    data_path_ip: None,
                    labels: [("data".to_owned(), "primary".to_owned())].into(),
                    availability: Some(availability),
                };
                self.change_group(&address, |group| {
                    group.nodes.insert(address.clone(), settings.clone());
                });
            }
        }
    }

    fn become_hosts(&mut self) {
        self.inventory.self_reported = true;
        let ids = self.inventory.machines.iter().map(|it| it.id.clone());
        self.inventory.maintenance = ids.map(|id| (id, MaintenanceReport::default())).collect();
        let script = Value::Script(Box::new(Script {
            text: "true".to_owned(),
            variables: Properties::new(),
        }));
        let specs = self.specs.values_mut().map(Arc::make_mut);
        for member in specs.flat_map(|spec| spec.members.values_mut()) {
            let fields = &mut Arc::make_mut(&mut member.machine).properties;
            fields.insert("patch".to_owned(), script.clone());
        }
    }

    fn change_group(&mut self, address: &Address, change: impl Fn(&mut GroupSpec)) {
        let specs = self.specs.values_mut().map(Arc::make_mut);
        specs
            .filter_map(|spec| spec.groups.get_mut(address.group()))
            .for_each(change);
    }
}

/// Describes the orders that a plan records or ends.
pub(super) fn changes(text: &mut String, before: &ClusterState, after: &ClusterState) {
    for (one, other, verb) in [(after, before, "ordered"), (before, after, "ended")] {
        for target in one.maintenance.keys() {
            if !other.maintenance.contains_key(target) {
                let _ = writeln!(text, "  {target}: maintenance {verb}");
            }
        }
    }
}
