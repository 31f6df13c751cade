//! Check that the managers' version of `kitc` can read a change. An older controller stops all
//! repairs if the cluster state has a newer format, and ignores fields of a graph that it does not
//! know.

use std::path::Path;

use futures_util::future::join_all;
use kit_controller::{STATUS, StateDirectory};
use kit_graph::Graph;
use kit_model::{Address, Approval, ClusterState, Spec};
use kit_system::{OperatorError, codes};
use serde::Deserialize;
use tokio::time::timeout;

use crate::{Operator, Route};

/// The part of [`crate::PublishedStatus`] that is the same in all versions.
#[derive(Deserialize)]
struct PublishedVersion {
    process: u32,
    #[serde(default)]
    state_format: u32,
}

/// Format that the managers must read before a change is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NeededFormat {
    format: u32,
    /// Field of the graph that needs it. None if the cluster state does.
    field: Option<&'static str>,
    /// True if the change may start an update. A leader then writes its own newest format, so all
    /// managers must read the same.
    may_update: bool,
}

impl NeededFormat {
    /// Format of the first version whose controllers protect the data of services.
    pub(crate) const DATA: Self = Self {
        format: 11,
        field: None,
        may_update: false,
    };

    /// Returns what the change from `before` to `after` needs, with the new revision `graph`. None
    /// if it needs nothing new: a pause or a destruction must work with any version.
    pub(crate) fn for_change(
        before: &ClusterState,
        after: &ClusterState,
        graph: Option<&Graph>,
    ) -> Option<Self> {
        let format = after.format.max(after.needed_format());
        let of_state = (format > before.format).then_some(Self {
            format,
            field: None,
            may_update: false,
        });
        let of_graph = graph
            .and_then(kit_model::newest_field)
            .map(|(name, format)| Self {
                format,
                field: Some(name),
                may_update: false,
            });
        let replaces_slot = |it: &Approval| matches!(it, Approval::Replace { address, .. } if address.slot().is_some());
        let may_update = after.revision != before.revision
            || after
                .approvals
                .difference(&before.approvals)
                .any(replaces_slot);
        let of_update = may_update.then_some(Self {
            format: 0,
            field: None,
            may_update,
        });
        of_state.max(of_graph).max(of_update).map(|needed| Self {
            may_update,
            ..needed
        })
    }
}

impl Operator {
    /// Checks the controllers of the managers of `committed`. Returns the managers whose version
    /// this machine cannot read. They do not prevent the change, which may be the repair of one of
    /// them.
    ///
    /// # Errors
    /// If a controller reads only an older format.
    pub(crate) async fn check_versions(
        &self,
        committed: &Spec,
        needed: Option<NeededFormat>,
    ) -> Result<Vec<Address>, OperatorError> {
        let (Some(needed), Some(managers)) = (needed, committed.manager_group()) else {
            return Ok(Vec::new());
        };
        let formats = join_all(
            managers
                .members
                .iter()
                .map(|member| self.newest_format_of(member)),
        )
        .await;
        let newest = formats
            .iter()
            .flatten()
            .copied()
            .max()
            .filter(|newest| needed.may_update && *newest > needed.format);
        let needed = newest.map_or(needed, |format| NeededFormat {
            format,
            field: None,
            ..needed
        });
        let (mut old, mut unknown) = (Vec::new(), Vec::new());
        for (member, format) in managers.members.iter().zip(formats) {
            match format {
                Some(format) if format < needed.format => old.push(member.as_str()),
                None if self.route() != Route::Simulated => unknown.push(member.clone()),
                Some(_) | None => {}
            }
        }
        if old.is_empty() {
            return Ok(unknown);
        }
        let what = needed.field.map_or_else(
            || "this change".to_owned(),
            |name| format!("the field `{name}`"),
        );
        let why = format!(
            "the kitc on {} is too old for {what}, which needs format {}",
            old.join(", "),
            needed.format
        );
        let help = match self.route() != Route::Simulated {
            true => {
                "run `kitc upgrade`, with the same --via if you gave one, and then this command again"
            }
            false => "stop `kitc apply --watch`, and start it again with this version of kitc",
        };
        Err(OperatorError::new(codes::CHANGE_REFUSED, why).with_help(help))
    }

    /// Returns the newest format that the controller of `member` reads, from its status file.
    async fn newest_format_of(&self, member: &Address) -> Option<u32> {
        if self.route().reaches_other_machines() {
            let bytes = timeout(
                self.time_limit(),
                self.connection.remote_file(member, STATUS),
            )
            .await
            .ok()?
            .ok()??;
            return Some(
                serde_json::from_slice::<PublishedVersion>(&bytes)
                    .ok()?
                    .state_format,
            );
        }
        let status: PublishedVersion =
            StateDirectory::observe(&self.connection.member_directory(member), STATUS).ok()??;
        // The file of a controller on this machine stays when its process ends.
        Path::new("/proc")
            .join(status.process.to_string())
            .exists()
            .then_some(status.state_format)
    }
}
