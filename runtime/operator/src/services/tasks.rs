//! The task in which `kitc exec` runs a command.

use kit_model::{Address, Kitc, NodeState};
use kit_system::{OperatorError, codes};

use crate::{ClusterView, Operator, Result};

impl Operator {
    /// Returns the machine and the container of a running task. `name` is `SERVICE`, `SERVICE.SLOT`
    /// or `SERVICE.MEMBER`.
    ///
    /// # Errors
    /// If no manager answers, or no such task runs on a machine of the cluster.
    pub async fn find_task(&self, view: &ClusterView, name: &str) -> Result<(Address, String)> {
        let (service, which) = name
            .split_once('.')
            .map_or((name, None), |(service, which)| (service, Some(which)));
        let swarm = view.require_swarm()?;
        if !view.require_services()?.iter().any(|it| it.name == service) {
            let why = format!("cluster {} has no service {service}", self.cluster());
            return Err(
                OperatorError::new(codes::NO_SUCH_MEMBER, why).with_help(format!(
                    "`{}` lists the services",
                    Kitc::docker(["service", "ls"])
                )),
            );
        }
        let member = which
            .zip(view.committed())
            .map(|(which, spec)| Address::new(spec.moves.first(which)));
        let tasks = self
            .ask_a_manager(async |manager| Ok(manager.engine().running_tasks(service).await?))
            .await?;
        let found = tasks.into_iter().flatten().find_map(|task| {
            let address = swarm
                .node(&task.node)
                .filter(|it| it.state != NodeState::Down)?
                .address
                .clone()?;
            let slot = task.slot.map(|slot| slot.to_string());
            (which.is_none() || which == slot.as_deref() || member.as_ref() == Some(&address))
                .then_some((address, task.container))
        });
        found.ok_or_else(|| {
            OperatorError::new(
                codes::NO_SUCH_MEMBER,
                format!("{name} has no running task on a machine of the cluster"),
            )
            .with_help(format!(
                "`{}` shows its tasks",
                Kitc::ServiceTasks(service.into())
            ))
        })
    }
}
