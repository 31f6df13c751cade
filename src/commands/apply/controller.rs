//! `kitc apply --watch` for one controller: on its manager, or with `--as`.

use std::sync::Arc;

use itertools::Itertools as _;
use kit_controller::{ControllerExit, IfRunning, ThisMachine};
use kit_graph::Graph;
use kit_model::{Address, Spec};
use kit_operator::{ControllerSet, Operator, Route};
use kit_provider::Revision;
use kit_system::codes;
use kit_system::machine::{BOOT_DOCUMENT, MANAGER_DIRECTORY};
use tokio::time::sleep;

use super::watch::until_destroyed;
use super::{Apply, RETRY_INTERVAL, manager_tasks};
use crate::cluster::remote;
use crate::output::log::events;
use crate::output::progress::write_line;
use crate::providers::PROVIDERS;
use crate::status_server::{Listener, serve};
use crate::{Failure, interrupt};

impl Apply {
    /// Runs the controller of one manager until this process ends.
    pub(super) async fn run_controller(
        &self,
        graph: &Graph,
        revision: &Revision,
        member: Address,
        listener: Option<Listener>,
    ) -> Result<(), Failure> {
        let leaders = revision.spec.managers();
        if !leaders.contains(&member) {
            return Err(Failure::new(
                codes::NO_SUCH_MEMBER,
                format!(
                    "{member} is not a manager of cluster {}",
                    graph.cluster.name
                ),
            )
            .with_help(format!("the managers are {}", leaders.iter().join(", "))));
        }
        let operator = self.operator(graph).await?;
        if !operator.can_run_controller(&member) {
            return Err(runs_on_its_manager(&member));
        }

        if operator.route() == Route::Simulated {
            operator.cache_first_revision(&member, revision).await?;
        }
        self.run_one_controller(&operator, member, &revision.spec, listener)
            .await
    }

    /// Runs the controller of this machine, which is a manager. It reads the cluster from the
    /// machine's boot document and the Swarm.
    pub(super) async fn watch_here(&self, listener: Option<Listener>) -> Result<(), Failure> {
        let machine = ThisMachine::new(BOOT_DOCUMENT);
        let member = machine.read_boot_document()?.address;
        if let Some(other) = self.controller.as_ref().filter(|other| **other != member) {
            return Err(runs_on_its_manager(other).with_help(format!("this machine is {member}")));
        }
        let engine = remote::engine_of_this_machine()?;

        let mut reported = false;
        let (operator, graph) = loop {
            let unit = kit_agent::engine_of_this_machine();
            match Operator::of_this_machine(
                &machine,
                engine.clone(),
                unit,
                MANAGER_DIRECTORY,
                &PROVIDERS,
            )
            .await
            {
                Ok(found) => break found,
                // A new machine has not joined the Swarm yet.
                Err(error) if error.code == codes::NO_MANAGER_ANSWERS => {
                    if !reported {
                        write_line(&format!("waiting for the Swarm: {}", error.in_one_line()));
                    }
                    reported = true;
                }
                Err(error) => return Err(error.into()),
            }
            tokio::select! {
                () = interrupt::received() => return Ok(()),
                () = sleep(RETRY_INTERVAL) => {}
            }
        };
        operator.must_be(self.cluster_args.selected())?;
        let spec = Revision::of(&graph)?.spec;
        let join_service = operator
            .prepare_controller(Arc::clone(&spec), events(self.format))
            .await?;
        let _tasks =
            manager_tasks::start(&operator, &member, join_service, graph, events(self.format))?;
        self.run_one_controller(&operator, member, &spec, listener)
            .await
    }

    /// Runs the controller of `member` until it is stopped or the cluster is destroyed.
    async fn run_one_controller(
        &self,
        operator: &Operator,
        member: Address,
        spec: &Arc<Spec>,
        listener: Option<Listener>,
    ) -> Result<(), Failure> {
        let members = [member];
        let mut hosted = ControllerSet::start(
            operator,
            &members,
            &events(self.format),
            IfRunning::Exit,
            self.hooks(),
        )?;
        let _serving = serve(listener, operator, spec, &members)?;
        let result = tokio::select! {
            () = interrupt::received() => Ok(()),
            () = until_destroyed(operator, spec) => Ok(()),
            // The service manager starts the new version.
            () = replaced() => Ok(()),
            end = hosted.ended() => match end {
                Some(Ok((member, ControllerExit::AlreadyRunning))) => Err(runs_in_another_process(&member)),
                Some(Err(error)) => Err(error.into()),
                Some(Ok((_, ControllerExit::Stopped))) | None => Ok(()),
            },
        };
        hosted.stop().await;
        result
    }
}

/// Waits until `kitc upgrade` has replaced this program.
async fn replaced() {
    while !kit_system::own_program::is_replaced() {
        sleep(RETRY_INTERVAL).await;
    }
}

fn runs_on_its_manager(member: &Address) -> Failure {
    Failure::new(
        codes::NO_SUCH_MEMBER,
        format!("the controller of {member} runs on its own machine, not on this one"),
    )
}

fn runs_in_another_process(member: &Address) -> Failure {
    Failure::new(
        codes::RUNS_ELSEWHERE,
        format!("another process already runs the controller of {member}"),
    )
    .with_help("to run it here, stop the other process first")
}
