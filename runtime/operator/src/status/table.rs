//! The table of nodes in `kitc status` and on the web page.

use std::fmt::Display;

use itertools::Itertools as _;
use kit_model::{
    Availability, NodeRole, NodeState, OperationKind, Role, Timestamp, short_duration,
};
use serde::Serialize;

use super::members::MEMBER_PAUSED;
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
        let mut groups: Vec<(&str, Vec<&MemberReport>)> = Vec::new();
        for member in &self.members {
            match groups.iter_mut().find(|(group, _)| *group == member.group) {
                Some((_, members)) => members.push(member),
                None => groups.push((&member.group, vec![member])),
            }
        }
        let rows = |(group, members): (&str, Vec<&MemberReport>)| match all
            || members.len() <= MAX_ROWS_PER_GROUP
        {
            true => members
                .into_iter()
                .map(|member| member.row(self.observed_at))
                .collect(),
            false => vec![summary(group, &members)],
        };
        groups
            .into_iter()
            .flat_map(rows)
            .chain(self.unmanaged_nodes.iter().map(NodeReport::unmanaged_row))
            .collect()
    }
}

/// A group with many nodes in one row: `web (40)`, `26 Ready, 14 Pending`.
fn summary(group: &str, members: &[&MemberReport]) -> Row {
    let counts = members.iter().counts_by(|member| {
        let outdated = if member.state == MemberState::Ready && member.outdated {
            ", outdated"
        } else {
            ""
        };
        format!("{}{outdated}", member.state.name())
    });
    let status = counts
        .into_iter()
        .sorted_by_key(|(status, count)| (std::cmp::Reverse(*count), status.clone()))
        .map(|(status, count)| format!("{count} {status}"))
        .join("; ");
    Row {
        name: format!("{group} ({})", members.len()),
        role: members
            .iter()
            .map(|member| member.role())
            .max()
            .unwrap_or(NONE)
            .to_owned(),
        status,
        disk: disk_cell(members),
        ready: members
            .iter()
            .all(|member| member.state == MemberState::Ready),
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
    let disks = members.iter().filter_map(|member| member.fullest_disk());
    let fullest = disks.map(kit_model::DiskFacts::percent).max();
    cell(fullest.map(|percent| format!("{percent}%")))
}

impl Row {
    fn empty() -> Self {
        let none = || NONE.to_owned();
        Self {
            name: none(),
            role: none(),
            status: none(),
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
            name: self.id.clone(),
            role: self.role_name().to_owned(),
            status: format!("{}, not in the file", state.name()),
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
        let mut status = self.state.name().to_owned();
        if self
            .conditions
            .iter()
            .any(|condition| condition.action_required)
        {
            status.push_str(", action required");
        } else if self.state == MemberState::NotReady
            && self.operation == Some(OperationKind::Repair)
        {
            status.push_str(", repairing");
        }
        if self.state == MemberState::Ready && self.outdated {
            status.push_str(", outdated");
        }
        if self
            .conditions
            .iter()
            .any(|condition| condition.code == MEMBER_PAUSED)
        {
            status.push_str(", paused");
        }
        for node in &self.nodes {
            match (self.role, node.role) {
                (Role::Worker, NodeRole::Manager) => status.push_str(", promoted"),
                (Role::Manager, NodeRole::Worker) if self.state == MemberState::NotReady => {
                    status.push_str(", demoted");
                }
                _ => {}
            }
            match node.availability {
                Availability::Active => {}
                Availability::Pause => status.push_str(", no new tasks"),
                Availability::Drain => status.push_str(", drained"),
            }
        }
        status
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
            ip: cell(&self.ip),
            public_ip: cell(newest.and_then(|machine| machine.public_ip)),
            type_name: cell(newest.and_then(|machine| machine.type_name.as_ref())),
            machine: cell(self.machines.iter().map(|machine| &machine.id)),
            volume: cell(volumes),
            disk: disk_cell(&[self]),
            age: cell(created.map(|created| short_duration(now - created))),
            ready: self.state == MemberState::Ready,
        }
    }
}
