//! The table of nodes in `kitc status` and on the web page.

use std::fmt::Display;

use itertools::Itertools as _;
use kit_model::{
    Availability, NodeRole, NodeState, OperationKind, Role, Timestamp, short_duration,
};
use serde::Serialize;

use crate::{MemberReport, MemberState, NodeReport, Report};

/// One row of the table of nodes. A cell without a value is `-`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The member or slot; or a group and the number of its nodes, if these are summarised.
    pub name: String,
    /// `leader`, `manager`, `worker`, or `-` for a machine outside the Swarm.
    pub role: String,
    /// `Ready`, `Ready, outdated`, `NotReady`.
    pub status: String,
    /// The host name of its node.
    pub hostname: String,
    /// The private IP address.
    pub ip: String,
    /// The public IP address.
    pub public_ip: String,
    /// The instance type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// IDs of its machines.
    pub machine: String,
    /// ID and size of its volume.
    pub volume: String,
    /// Usage of Docker's disk: `42%`. For a group, that of the fullest one.
    pub disk: String,
    /// Age of its machine: `3h`.
    pub age: String,
    /// True if all nodes of the row are ready.
    pub ready: bool,
}

/// A group with more nodes than this is summarised in one row.
pub(super) const MAX_ROWS_PER_GROUP: usize = 12;

/// A cell without a value.
const NONE: &str = "-";

impl Report {
    /// The nodes as rows of a table. Unless `all`, a group with many nodes is one row.
    #[must_use]
    pub fn rows(&self, all: bool) -> Vec<Row> {
        let groups = self
            .members
            .iter()
            .into_group_map_by(|member| &member.group);
        let mut rows = Vec::new();
        for group in self.members.iter().map(|member| &member.group).unique() {
            let members = &groups[group];
            if all || members.len() <= MAX_ROWS_PER_GROUP {
                rows.extend(members.iter().map(|member| member.row(self.observed_at)));
            } else {
                rows.push(summary(group, members));
            }
        }
        rows.extend(self.unmanaged_nodes.iter().map(NodeReport::unmanaged_row));
        rows
    }
}

/// A group with many nodes in one row: `web (40)`, `26 Ready, 14 Pending`.
fn summary(group: &str, members: &[&MemberReport]) -> Row {
    let counts = members.iter().counts_by(|member| match member.state {
        MemberState::Ready if member.outdated => "Ready, outdated",
        state => state.name(),
    });
    Row {
        name: format!("{group} ({})", members.len()),
        role: cell(members.iter().map(|member| member.role()).max()),
        status: counts
            .into_iter()
            .sorted_by_key(|&(status, count)| (std::cmp::Reverse(count), status))
            .map(|(status, count)| format!("{count} {status}"))
            .join("; "),
        disk: disk_cell(members),
        ready: members.iter().all(|member| member.is_ready()),
        ..Row::empty()
    }
}

/// Returns the cell of a table with these values.
fn cell(values: impl IntoIterator<Item: Display>) -> String {
    let mut values = values.into_iter().peekable();
    match values.peek() {
        Some(_) => values.join(", "),
        None => NONE.to_owned(),
    }
}

fn disk_cell(members: &[&MemberReport]) -> String {
    let fullest = members
        .iter()
        .filter_map(|member| member.disk_percent())
        .max();
    cell(fullest.map(|percent| format!("{percent}%")))
}

impl Row {
    /// Empties the cells with IDs.
    pub fn hide_ids(&mut self) {
        (self.machine, self.volume) = (NONE.to_owned(), NONE.to_owned());
    }

    fn empty() -> Self {
        let none = || NONE.to_owned();
        Self {
            name: none(),
            role: none(),
            status: none(),
            hostname: none(),
            ip: none(),
            public_ip: none(),
            type_name: none(),
            machine: none(),
            volume: none(),
            disk: none(),
            age: none(),
            ready: false,
        }
    }
}

impl NodeReport {
    const fn role_name(&self) -> &'static str {
        match self.role {
            NodeRole::Manager if self.leader => "leader",
            NodeRole::Manager => "manager",
            NodeRole::Worker => "worker",
        }
    }

    /// Returns the row of a node that belongs to no member.
    fn unmanaged_row(&self) -> Row {
        let state = match self.state {
            NodeState::Ready => MemberState::Ready,
            NodeState::Unknown => MemberState::Unknown,
            NodeState::Down | NodeState::Disconnected => MemberState::NotReady,
        };
        Row {
            name: self.id.to_string(),
            role: self.role_name().to_owned(),
            status: format!("{}, not in the file", state.name()),
            hostname: cell(&self.host_name),
            ip: cell(self.ip),
            ready: state == MemberState::Ready,
            ..Row::empty()
        }
    }
}

impl MemberReport {
    fn role(&self) -> &'static str {
        // The role in the Swarm counts, not that in the file.
        let node = self
            .nodes
            .iter()
            .max_by_key(|node| (node.leader, node.state == NodeState::Ready));
        match (node, self.role) {
            (Some(node), _) => node.role_name(),
            (None, Role::Manager) => "manager",
            (None, Role::Worker) => "worker",
            (None, Role::Plain | Role::Stateful) => NONE,
        }
    }

    /// Its state with what else an operator wants to know: `Ready, outdated`.
    #[must_use]
    pub fn status(&self) -> String {
        let mut words = vec![self.state.name()];
        let has_failed = self.state == MemberState::NotReady;
        if self
            .conditions
            .iter()
            .any(|condition| condition.action_required)
        {
            words.push("action required");
        } else if has_failed && self.operation == Some(OperationKind::Repair) {
            words.push("repairing");
        }
        if self.is_ready() && self.outdated {
            words.push("outdated");
        }
        if self.is_paused() {
            words.push("paused");
        }
        for node in &self.nodes {
            match (self.role, node.role) {
                (Role::Worker, NodeRole::Manager) => words.push("promoted"),
                (Role::Manager, NodeRole::Worker) if has_failed => words.push("demoted"),
                _ => {}
            }
            match node.availability {
                Availability::Active => {}
                Availability::Pause => words.push("no new tasks"),
                Availability::Drain => words.push("drained"),
            }
        }
        words.join(", ")
    }

    fn row(&self, now: Timestamp) -> Row {
        let newest = self.machines.last();
        let volumes =
            self.volume
                .iter()
                .chain(&self.data_volume)
                .map(|volume| match &volume.size {
                    Some(size) => format!("{} {size}", volume.id),
                    None => volume.id.clone(),
                });
        let created = newest.and_then(|machine| machine.created_at);
        Row {
            name: self.address.to_string(),
            role: self.role().to_owned(),
            status: self.status(),
            hostname: cell(self.nodes.iter().flat_map(|node| &node.host_name).unique()),
            ip: cell(self.ip),
            public_ip: cell(newest.and_then(|machine| machine.public_ip)),
            type_name: cell(newest.and_then(|machine| machine.type_name.as_ref())),
            machine: cell(self.machines.iter().map(|machine| &machine.id)),
            volume: cell(volumes),
            disk: disk_cell(&[self]),
            age: cell(created.map(|created| short_duration(now - created))),
            ready: self.is_ready(),
        }
    }
}
