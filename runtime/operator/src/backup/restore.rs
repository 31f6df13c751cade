//! Restore of a backup, for a cluster whose managers have all lost their Swarm state. The planner's
//! module of the same name describes the steps. An interrupted restore can be repeated.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Action, Address, Generation, Inventory, Kitc, Spec, Step, Timestamp};
use kit_planner::{RESTORE_PAUSE, identify_nodes, machines_outside};
use kit_provider::{Revision, Transport as _};
use kit_swarm::{Backup, BackupOrigin};
use kit_system::machine::RESTORED_BACKUP;
use kit_system::process::RootCommand;
use kit_system::{OperatorError, ResultExt as _, codes};

use super::TRANSFER_TIMEOUT;
use crate::driver::Driver;
use crate::hosts::host_refused;
use crate::operator::within;
use crate::recovery::managers::Managers;
use crate::{Operator, Progress, Result, Route};

/// Timeout for the manager to boot and start the Swarm. It grows with `start_timeout`.
const TIME_LIMIT: Duration = Duration::from_mins(15);

/// Time in which workers that the backup knows connect again. They usually need 15 s.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Progress of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStage {
    /// No manager has a Swarm state.
    Needed,
    /// The Swarm runs from a backup, and the cluster is still paused.
    SwarmStarted,
}

impl Operator {
    /// Checks that a backup can be restored. Changes nothing. `spec` has the members that the
    /// cluster will have.
    ///
    /// # Errors
    /// If the backup is from another cluster, or a manager may still have a Swarm state.
    pub async fn check_restore(&self, origin: &BackupOrigin, spec: &Spec) -> Result<RestoreStage> {
        if let Some(hosts) = self.provider().hosts() {
            let expected = hosts.expect_cluster(spec, &origin.uid).await;
            expected.map_err(host_refused)?;
        }
        let Some(claim) = self.cluster_claim().await? else {
            return Ok(RestoreStage::Needed);
        };
        if claim.uid != origin.uid {
            let why = format!(
                "the backup is from another cluster named {}: it has the ID {}, and this one {}",
                self.cluster(),
                origin.uid,
                claim.uid
            );
            return Err(OperatorError::new(codes::BAD_BACKUP, why));
        }
        if let Some(manager) = self.restored_manager(spec).await {
            self.check_same_backup(&manager, origin).await?;
            return Ok(RestoreStage::SwarmStarted);
        }
        let mut inventory = self.list(&origin.uid, Some(spec)).await?;
        if let Some(hosts) = self.provider().hosts() {
            let new_hosts = hosts.check_hosts(spec).await.map_err(host_refused)?.new;
            if let Some((member, _)) = new_hosts.iter().find(|(_, host)| host.is_adopted) {
                let why = format!("the host of {member} is a node of a running Swarm");
                return Err(OperatorError::new(codes::MANAGERS_RUN, why)
                    .with_help(format!("`{}` takes that Swarm over", Kitc::Apply)));
            }
            // The listing cannot tell a host that was installed again from one that is off.
            inventory
                .volumes
                .retain(|volume| !new_hosts.contains_key(&volume.ownership.address));
        }
        self.check_states_are_lost(origin, spec, &inventory).await?;
        Ok(RestoreStage::Needed)
    }

    /// Checks that no manager has a Swarm state. It would be newer than the backup, and could form
    /// a second Swarm.
    async fn check_states_are_lost(
        &self,
        origin: &BackupOrigin,
        spec: &Spec,
        inventory: &Inventory,
    ) -> Result<()> {
        if !inventory.complete {
            let why = "cannot check all managers for a Swarm state: the listing is incomplete";
            return Err(OperatorError::new(codes::NOT_ALL_SEEN, why));
        }
        let formed = inventory.volumes.iter().filter(|volume| volume.formed);
        for member in formed.map(|volume| &volume.ownership.address) {
            // The boot of the restored manager checks its own volume. A host that the file no
            // longer has is stopped when it returns.
            let is_checked_later = match inventory.live_machines_of(member).next() {
                None => *member == origin.member,
                Some(_) => inventory.has_unreachable_host(member) && !spec.contains(member),
            };
            if is_checked_later {
                continue;
            }
            let refusal = match Managers::new(self, spec, None).read_state(member).await {
                Ok(Some(state)) if state.has_leader => {
                    let reached = self.reach_unverified(Some(spec)).await;
                    if reached.is_ok_and(|reached| reached.cluster_state.is_none()) {
                        return Err(self.state_lost());
                    }
                    let why = format!("{member} answers, so the cluster does not need a restore");
                    return Err(OperatorError::new(codes::MANAGERS_RUN, why));
                }
                Ok(Some(state)) if state.committed > Some(0) => {
                    let why =
                        format!("{member} still has a Swarm state, which a restore would discard");
                    OperatorError::new(codes::RESTORE_REFUSED, why)
                }
                Ok(_) => continue,
                Err(error) => {
                    let what = format!("{member} may still have a Swarm state");
                    OperatorError::caused_by(codes::RESTORE_REFUSED, what, error)
                }
            };
            return Err(refusal.with_help(format!(
                "`{}` without a backup uses that state; `{}` says how to give it up",
                Kitc::Recover,
                Kitc::Explain("KIT8057".into())
            )));
        }
        Ok(())
    }

    /// Checks that the Swarm on `manager` was started from this backup, and not from another one.
    async fn check_same_backup(&self, manager: &Address, origin: &BackupOrigin) -> Result<()> {
        let taken_at: Option<Timestamp> = self.controller_json(manager, RESTORED_BACKUP).await;
        let why = match taken_at {
            Some(taken_at) if taken_at == origin.taken_at && *manager == origin.member => {
                return Ok(());
            }
            Some(_) => format!("the Swarm on {manager} runs from another backup"),
            None => format!(
                "the Swarm on {manager} runs from a backup, and Kit cannot read from which one"
            ),
        };
        Err(
            OperatorError::new(codes::RESTORE_REFUSED, why).with_help(format!(
                "finish that restore with its own backup; `{}` says how to give its state up",
                Kitc::Explain("KIT8057".into())
            )),
        )
    }

    /// Returns the manager if the Swarm runs from a backup, and its restore is not finished.
    async fn restored_manager(&self, spec: &Spec) -> Option<Address> {
        let connected = self.connect().await.ok().flatten();
        let reached = connected
            .as_ref()
            .unwrap_or(self)
            .reach_for(Some(spec))
            .await
            .ok()?;
        let paused = reached.cluster_state?.value.paused?;
        (paused == RESTORE_PAUSE).then_some(reached.via)
    }

    /// Starts the Swarm from `backup`, on a new machine of its manager. The cluster is then paused
    /// until [`Self::finish_restore`]. `spec` is that of [`Self::check_restore`].
    ///
    /// # Errors
    /// Those of [`Self::check_restore`]; if the provider refuses, or the Swarm does not start in
    /// time.
    pub async fn restore_swarm(
        &self,
        backup: &Backup,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<()> {
        let origin = &backup.origin;
        // Again, because the answer to the prompt may take long.
        if self.check_restore(origin, spec).await? == RestoreStage::SwarmStarted {
            return Ok(());
        }
        let revision = Revision::of(&backup.graph)?;
        self.prepare_provider(&revision, spec, progress).await?;
        if let Some(hosts) = self.provider().hosts() {
            let mut lost = hosts.removed_hosts();
            let inventory = self.list(&origin.uid, None).await?;
            lost.retain(|member| inventory.has_joined(member));
            hosts.fence_managers(&lost).await.map_err(host_refused)?;
        } else {
            // Claims the cluster's name again, with the ID of the backup.
            self.call_provider(
                self.provider()
                    .claim_cluster(self.cluster(), origin.uid.clone()),
            )
            .await?;
            if let Some(bootstrap) = self.creation() {
                bootstrap.finish_claim(&revision).await?;
            }
        }
        let inventory = self.list(&origin.uid, Some(spec)).await?;
        let age = self.now().wall - origin.taken_at;
        let mut run = RestoreRun {
            driver: Driver::new(
                self,
                &origin.uid,
                &revision.spec,
                spec.time_for_starts(TIME_LIMIT),
                progress,
            ),
            member: &origin.member,
            generation: kit_planner::restore_generation(origin.epoch, age, &inventory),
            archive: Some(backup.to_archive().with_code(codes::BAD_BACKUP)?),
        };
        let help = format!(
            "`{}` shows its boot; run the same command again to start over",
            Kitc::Logs((&origin.member).into())
        );
        while let Some(waits_for) = run.round().await? {
            run.driver
                .wait_for(&waits_for, "the Swarm did not start", &help)
                .await?;
        }
        Ok(())
    }

    /// Ends the pause of a restore. Returns the members and slots that now join as new nodes,
    /// because the Swarm of the backup does not know their machines.
    ///
    /// # Errors
    /// If no manager answers, or the controller would remove machines that the committed revision
    /// does not have. The cluster then stays paused.
    pub async fn finish_restore(
        &self,
        origin: &BackupOrigin,
        progress: &dyn Progress,
    ) -> Result<Vec<Address>> {
        let spec = self.committed_spec().await?;
        let mut poller = self.poller(RECONNECT_TIMEOUT);
        let (inventory, swarm, outside) = loop {
            let inventory = self.list(&origin.uid, Some(&spec)).await?;
            if !inventory.complete {
                let why = "the provider's listing is incomplete; run the same command again";
                return Err(OperatorError::new(codes::NOT_ALL_SEEN, why));
            }
            let nodes = self.reach_for(Some(&spec)).await?.engine.nodes().await;
            let swarm = identify_nodes(&nodes.with_code(codes::NO_MANAGER_ANSWERS)?, &inventory);
            let outside = machines_outside(&spec, &inventory, &swarm)
                .iter()
                .map(|machine| machine.ownership.address.clone())
                .collect_vec();
            match outside
                .iter()
                .find(|member| !spec.managers().contains(member))
            {
                Some(worker) if !poller.is_over() => {
                    progress.waits_for(&format!("{worker} to connect again"))
                }
                _ => break (inventory, swarm, outside),
            }
            poller.wait().await;
        };
        // An old revision must not remove any running machine.
        let largest = spec.at_maximum();
        let running = inventory
            .live_machines()
            .map(|machine| &machine.ownership.address);
        let later = running
            .filter(|member| !largest.contains(member))
            .join(", ");
        if !later.is_empty() {
            let why = format!(
                "the Swarm is restored, but {} stays paused: its revision does not have {later}, which Kit would remove",
                self.cluster()
            );
            return Err(OperatorError::new(codes::RESTORE_REFUSED, why)
                .with_help("run the same command again with a cluster file that has them"));
        }
        let (paused, now) = (origin.paused.as_deref(), self.now().wall);
        self.change_state(Some(&spec), None, &|state| {
            Ok(kit_planner::finish_restore(
                state, &spec, &inventory, &swarm, paused, now,
            ))
        })
        .await?;
        Ok(outside)
    }
}

/// State of [`Operator::restore_swarm`] between its rounds.
struct RestoreRun<'a> {
    /// It has the revision of the backup.
    driver: Driver<'a>,
    /// The manager of the backup.
    member: &'a Address,
    generation: Generation,
    /// None once the manager has it.
    archive: Option<Vec<u8>>,
}

impl RestoreRun<'_> {
    /// Takes the next step. Returns what the restore waits for, or none if the Swarm runs.
    async fn round(&mut self) -> Result<Option<String>> {
        let driver = &mut self.driver;
        let mut inventory = match driver.list().await {
            Ok(inventory) => inventory,
            Err(error) => return Ok(Some(error.in_one_line())),
        };
        let manager = &driver.spec.members[self.member];
        let plan = driver.planner(&inventory).restore(manager, self.generation);
        driver.send_all(&plan.steps).await?;
        let step = plan.steps.first().map(|step| driver.describe(step));
        if let Some(pending) = step.or(driver.first_condition(&plan)) {
            return Ok(Some(pending));
        }
        // The boots of the other managers fail, because they have no state.
        inventory
            .machines
            .retain(|machine| machine.ownership.generation == self.generation);
        if let Some(problem) = driver.watch_boots(&inventory).await? {
            return Ok(Some(problem));
        }

        self.start_swarm(&inventory).await
    }

    /// Sends the backup to the running machine, and waits for its Swarm.
    async fn start_swarm(&mut self, inventory: &Inventory) -> Result<Option<String>> {
        let (operator, member) = (self.driver.operator, self.member);
        let managers = Managers::new(operator, self.driver.spec, None);
        if let Some(archive) = &self.archive {
            let restore = RootCommand::boot("--restore").with_input(archive);
            let sent = operator.run(member, restore);
            if let Err(error) = within(TRANSFER_TIMEOUT, sent).await {
                if let Ok(Some(state)) = managers.read_state(member).await
                    && state.committed > Some(0)
                {
                    let why = format!(
                        "the volume of {member} has a Swarm state, so its new machine uses that"
                    );
                    return Err(OperatorError::new(codes::RESTORE_REFUSED, why)
                        .with_help(format!("`{}` without a backup continues", Kitc::Recover)));
                }
                return Ok(Some(format!("{member} to accept the backup: {error}")));
            }
            self.archive = None;
            self.driver
                .progress
                .step(&format!("{member}: start the Swarm from the backup"));
        }
        // A paused controller does not tag it.
        if let Some(volume) = inventory.volume_of(member).filter(|it| !it.formed) {
            let step = Step {
                address: member.clone(),
                action: Action::MarkFormed {
                    volume: volume.id.clone(),
                },
                why: "it has the backup".to_owned(),
            };
            self.driver.send_all(&[step]).await?;
            return Ok(Some(format!("the tag of the volume of {member}")));
        }
        if operator.restored_manager(self.driver.spec).await.is_some() {
            return Ok(None);
        }
        let mut waits_for = format!("{member} to start the Swarm");
        // In a cloud, `watch_boots` reads the console.
        if operator.route() != Route::ProviderOnly
            && let Ok(Some(why)) = managers.last_boot_error(member).await
        {
            waits_for += &format!(": {why}");
        }
        Ok(Some(waits_for))
    }
}
