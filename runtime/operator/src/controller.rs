//! Controllers of this process: one on a manager, or one for each simulated manager.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use kit_controller::{Controller, ControllerExit, Hooks, IfRunning};
use kit_model::Address;
use kit_system::event_log::EventSink;
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::{Operator, Result};

/// Controllers that run in this process.
pub struct ControllerSet {
    operator: Operator,
    events: Arc<dyn EventSink>,
    if_running: IfRunning,
    hooks: Hooks,
    members: BTreeSet<Address>,
    tasks: JoinSet<(Address, io::Result<ControllerExit>)>,
    stop: watch::Sender<bool>,
}

impl ControllerSet {
    /// Starts the controller of each of `members`. `if_running` selects what happens if another
    /// process runs one.
    ///
    /// # Errors
    /// If the directory of one cannot be created.
    pub fn start(
        operator: &Operator,
        members: &[Address],
        events: &Arc<dyn EventSink>,
        if_running: IfRunning,
        hooks: Hooks,
    ) -> Result<Self> {
        let mut hosted = Self {
            operator: operator.clone(),
            events: Arc::clone(events),
            if_running,
            hooks,
            members: BTreeSet::new(),
            tasks: JoinSet::new(),
            stop: watch::Sender::new(false),
        };
        hosted.host(members)?;
        Ok(hosted)
    }

    /// Starts the controllers of `members` that do not run here yet.
    ///
    /// # Errors
    /// If the directory of one cannot be created.
    pub fn host(&mut self, members: &[Address]) -> Result<()> {
        for member in members {
            if !self.members.insert(member.clone()) {
                continue;
            }
            let state = self.operator.open_member_directory(member)?;
            let controller = Controller {
                member: member.clone(),
                context: self.operator.controller_context(member)?,
                state: Arc::new(state),
                policy: self.operator.policy(),
                events: Arc::clone(&self.events),
                hooks: self.hooks,
            };
            let (member, if_running, stopping) =
                (member.clone(), self.if_running, self.stop.subscribe());
            self.tasks.spawn(async move {
                let end = controller.run(if_running, stopping).await;
                (member, end)
            });
        }
        Ok(())
    }

    /// Waits for the next controller to end. None once all have ended.
    ///
    /// # Errors
    /// If its lock file cannot be opened, or it crashed.
    pub async fn ended(&mut self) -> Option<Result<(Address, ControllerExit)>> {
        Some(match self.tasks.join_next().await? {
            Ok((member, end)) => {
                let what = format!("cannot lock the controller of {member}");
                end.map(|end| (member, end))
                    .context(codes::STATE_UNREADABLE, what)
            }
            Err(error) => Err(OperatorError::caused_by(
                codes::STATE_UNREADABLE,
                "a controller crashed",
                error,
            )),
        })
    }

    /// Stops all and waits until they have ended.
    pub async fn stop(mut self) {
        // The channel is closed if all have ended.
        let _ = self.stop.send(true);
        while self.tasks.join_next().await.is_some() {}
    }
}
