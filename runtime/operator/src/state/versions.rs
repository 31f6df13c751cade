//! Check that the managers run a `kitc` with the format of this one. An older controller would
//! ignore the fields of a graph that it does not know, so each new field raises [`STATE_FORMAT`].
//!
//! A pause of the cluster, a destruction and a recovery skip the check: they must work before
//! an upgrade.

use std::sync::Arc;

use futures_util::future::join_all;
use kit_controller::STATUS;
use kit_model::{Address, ClusterState, Kitc, LAYOUT_FORMAT, STATE_FORMAT, Spec};
use kit_planner::RESTORE_PAUSE;
use kit_system::{OperatorError, codes};
use serde::Deserialize;

use crate::status::controllers::process_exists;
use crate::{Operator, Result, Route};

/// The part of a controller's status file that is the same in all versions.
#[derive(Deserialize)]
struct PublishedVersion {
    process: u32,
    state_format: u32,
}

impl Operator {
    /// Checks the controllers of the managers of `committed`. Returns the managers whose version
    /// this machine cannot read. They do not prevent the change, which may repair one of them.
    ///
    /// # Errors
    /// If a controller reads only an older format.
    pub(crate) async fn check_versions<'a>(
        &self,
        state: &ClusterState,
        committed: &'a Spec,
    ) -> Result<Vec<&'a Address>> {
        if state.paused.as_deref() == Some(RESTORE_PAUSE) {
            return Ok(Vec::new());
        }
        let managers = committed.managers();
        let formats = join_all(managers.iter().map(|member| self.format_of(member))).await;
        let (mut old, mut unknown) = (Vec::new(), Vec::new());
        for (member, format) in managers.iter().zip(formats) {
            match format {
                Some(format) if format < STATE_FORMAT => old.push(member.as_str()),
                None if self.route() != Route::Simulated => unknown.push(member),
                Some(_) | None => {}
            }
        }
        if old.is_empty() {
            return Ok(unknown);
        }
        let why = format!(
            "the kitc on {} is too old for this change, which needs format {STATE_FORMAT}",
            old.join(", ")
        );
        let help = match self.route() {
            Route::Simulated => {
                format!(
                    "stop `{}`, and start it again with this version of kitc",
                    Kitc::ApplyAndWatch
                )
            }
            _ => {
                format!(
                    "run `{}`, with the same --via if you gave one, and then this command again",
                    Kitc::Upgrade
                )
            }
        };
        Err(OperatorError::new(codes::CHANGE_REFUSED, why).with_help(help))
    }

    /// Returns the committed revision for a change, after [`Self::check_versions`].
    pub(crate) async fn spec_to_change(&self, spec: Option<&Spec>) -> Result<Arc<Spec>> {
        let (state, committed) = self.committed(spec).await?;
        self.check_versions(&state, &committed.spec).await?;
        Ok(committed.spec)
    }

    /// [`Self::spec_to_change`] for a change that older controllers understand. It needs the upgrade
    /// only if its write would stop them.
    pub(crate) async fn spec_to_continue(&self, spec: Option<&Spec>) -> Result<Arc<Spec>> {
        let (state, committed) = self.committed(spec).await?;
        if state.written_format() >= LAYOUT_FORMAT && state.voters.members.is_empty() {
            self.check_versions(&state, &committed.spec).await?;
        }
        Ok(committed.spec)
    }

    /// Gives the cluster state the current format, once all managers are upgraded. The leader then
    /// converts what older controllers have stored.
    ///
    /// # Errors
    /// If the Swarm does not answer, or a controller reads only an older format.
    pub async fn finish_upgrade(&self) -> Result<()> {
        self.spec_to_change(None).await?;
        let raise = |state: &ClusterState| {
            Ok(ClusterState {
                format: STATE_FORMAT,
                ..state.clone()
            })
        };
        self.change_state(None, None, &raise).await.map(drop)
    }

    /// Returns the newest format that the controller of `member` reads.
    async fn format_of(&self, member: &Address) -> Option<u32> {
        let status: PublishedVersion = self.controller_json(member, STATUS).await?;
        // The file of a controller on this machine stays when its process ends.
        (self.route().reaches_other_machines() || process_exists(status.process))
            .then_some(status.state_format)
    }
}
