//! Commit of a new revision, and the errors of changes that the planner refuses.

use kit_model::{ClusterState, Commit, Consent, Difference, Kitc, RevisionId};
use kit_planner::ChangeRefused;
use kit_provider::Revision;
use kit_system::{OperatorError, codes};

use super::author::author;
use crate::{Changed, Operator, Progress, Result};

impl Operator {
    /// Commits `new`, which was planned against the revision `base`. Its new and changed resources
    /// are ready before, and the `differences` of its plan are corrected.
    ///
    /// # Errors
    /// If another revision is committed by now, the change is not allowed, or no manager answers.
    pub async fn commit(
        &self,
        base: &RevisionId,
        new: &Revision,
        consent: &Consent,
        differences: &[Difference],
        progress: &dyn Progress,
    ) -> Result<Changed> {
        let reached = self.reach_for(Some(&new.spec)).await?;
        let state = &self.state_at(&reached).await?.value;
        let committed = self
            .revision_at(&*reached.engine, base)
            .await?
            .spec
            .scaled(state);
        let commits = |cluster_state: &ClusterState| {
            kit_planner::commit_revision(cluster_state, base, &committed, &new.spec)
        };
        if commits(state).is_ok() {
            self.check_versions(state, &committed).await?;
            self.prepare_hosts(&new.spec, progress).await?;
            self.update_resources(&committed, &new.spec.at_maximum(), differences, progress)
                .await?;
            self.update_swarm_options(&committed, &new.spec, progress)
                .await?;
        }
        let commit = Commit {
            by: author(),
            at: self.now().wall,
        };
        self.change_state(Some(&committed), Some(new), &|cluster_state| {
            match commits(cluster_state) {
                Ok(mut next) => {
                    next.allow(consent);
                    Ok(next.signed(commit.clone()))
                }
                // Committed before, possibly by an earlier attempt whose answer was lost.
                Err(ChangeRefused::NothingChanged) => Ok(cluster_state.clone()),
                Err(ChangeRefused::BaseMoved { .. })
                    if cluster_state.revision == new.spec.revision =>
                {
                    Ok(cluster_state.clone())
                }
                Err(refusal) => Err(refused(refusal)),
            }
        })
        .await
    }
}

/// Converts a refused change to an error with a code.
pub(crate) fn refused(refusal: ChangeRefused) -> OperatorError {
    let code = match &refusal {
        ChangeRefused::NoSuchRevision { history, .. } if history.is_empty() => {
            return OperatorError::new(
                codes::NO_SUCH_REVISION,
                "no earlier revision: the current one is the first",
            );
        }
        ChangeRefused::BaseMoved { .. } => codes::BASE_MOVED,
        ChangeRefused::NoSuchAddress { .. } => codes::NO_SUCH_MEMBER,
        ChangeRefused::NoSuchRevision { .. } | ChangeRefused::AmbiguousRevision { .. } => {
            codes::NO_SUCH_REVISION
        }
        _ => codes::CHANGE_REFUSED,
    };
    let help = match &refusal {
        ChangeRefused::BaseMoved { .. } => &format!(
            "see the changes with `{}`, then plan and commit again",
            Kitc::History
        ),
        ChangeRefused::NoSuchAddress { .. } => &format!("`{}` lists the addresses", Kitc::Status),

        ChangeRefused::NoSuchRevision { .. } | ChangeRefused::AmbiguousRevision { .. } => {
            &format!("`{}` lists the revisions", Kitc::History)
        }
        ChangeRefused::Pairing { .. } | ChangeRefused::IpCrossed { .. } => {
            "write the committed value again. A member with another ID starts with an empty volume; to give it this IP \
             address, remove the former member in one commit, and add it in the next"
        }
        ChangeRefused::QuorumReaddressed { .. } => {
            "change one manager at a time, in a cluster with at least three"
        }
        ChangeRefused::EnsembleSize { .. } => {
            "add the script to the group; the page \"Ensembles\" of the documentation describes it"
        }
        ChangeRefused::Network { .. } => {
            "give the network its former settings, and add a `moved` line if it has another address. To use a new \
             network, create another cluster in it"
        }
        ChangeRefused::OtherFirstAddress {
            address, committed, ..
        } if address == committed => "remove the `moved` line for it",
        ChangeRefused::OtherFirstAddress { .. } => {
            "keep the `moved` line in the file: the provider knows machines and volumes by their first address"
        }
        ChangeRefused::MovedKind { .. } => "correct or remove the line",
        ChangeRefused::GroupRole { .. } => "add a group with another name for the new role",
        ChangeRefused::OtherCluster { .. } => {
            "write the committed value again; it cannot change while the cluster exists"
        }
        _ => return OperatorError::from_source(code, refusal),
    };
    OperatorError::from_source(code, refusal).with_help(help)
}
