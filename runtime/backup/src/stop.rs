//! Work on data that no container uses. Docker says "converged" while a container still writes, so
//! only the local engine can tell.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{STOP_LEASE, StopStep};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::places::{Places, service_of, text};
use crate::{Error, Member, Result};

const POLL_EVERY: Duration = Duration::from_millis(250);

/// Time for the tasks to end. Docker kills them after their `stop_grace_period`.
const END_WITHIN: Duration = Duration::from_mins(30);

/// Data that must be quiet.
#[derive(Clone, Copy)]
pub(crate) struct Stop<'a> {
    pub(crate) member: &'a Member<'a>,
    pub(crate) service: &'a str,
    pub(crate) places: &'a Places,
    /// True if the work replaces the directories. A reader would keep the old ones.
    pub(crate) replaces: bool,
}

impl Stop<'_> {
    /// Fails if a stop would not make the data quiet. Changes nothing.
    pub(crate) async fn check(self) -> Result<()> {
        self.step(StopStep::Ask).await?;
        refuse(
            self.users()
                .await?
                .iter()
                .find(|it| is_running(it) && service_of(it) != self.service),
        )
    }

    /// Stops the service, runs `work`, and starts the service again. If the future is dropped,
    /// [`Member::run`] starts it, or else the leader.
    pub(crate) async fn during<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        (self.member.progress)(format!("stopping {}", self.service));
        self.member.stopped.replace(Some(self.service.to_owned()));
        let stopped = async {
            self.step(StopStep::Begin).await?;
            self.while_idle(work).await
        };
        let result = stopped.await;
        let ended = self
            .step(self.member.end_of_stop(self.service, self.replaces))
            .await;
        self.member.stopped.take();
        result.and_then(|value| ended.map(|()| value))
    }

    /// Makes the stop outlast this process, before the data changes.
    pub(crate) async fn lock(self) -> Result<()> {
        self.step(StopStep::Lock).await?;
        refuse(self.users().await?.iter().find(|it| is_running(it)))
    }

    /// Runs `work` once the last task of a service has ended that should have none.
    pub(crate) async fn while_idle<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let quiet = async {
            self.wait_for_tasks().await?;
            self.while_unused(work).await
        };
        tokio::select! {
            result = quiet => result,
            error = self.renew() => Err(error),
        }
    }

    /// Runs `work`, and fails if a container has run on the data in that time.
    async fn while_unused<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let before = self.users().await?;
        refuse(before.iter().find(|it| is_running(it)))?;
        let starts = BTreeSet::from_iter(before.iter().map(|it| text(&it["State"]["StartedAt"])));
        let has_run = |it: &&Value| {
            it["State"]["Status"] != "created" && !starts.contains(text(&it["State"]["StartedAt"]))
        };
        let check = async || refuse(self.users().await?.iter().find(has_run));
        // Docker forgets a removed container, so the end is too late to look.
        let watch = async {
            loop {
                sleep(8 * POLL_EVERY).await;
                if let Err(error) = check().await {
                    return error;
                }
            }
        };
        let value = tokio::select! {
            result = work => result?,
            error = watch => return Err(error),
        };
        check().await?;
        self.step(StopStep::Renew).await?;
        Ok(value)
    }

    async fn wait_for_tasks(self) -> Result<()> {
        let begun = Instant::now();
        loop {
            let users = self.users().await?;
            match users
                .iter()
                .find(|it| is_running(it) && service_of(it) == self.service)
            {
                Some(_) if begun.elapsed() < END_WITHIN => sleep(POLL_EVERY).await,
                running => return refuse(running),
            }
        }
    }

    async fn renew(self) -> Error {
        loop {
            sleep(STOP_LEASE / 6).await;
            if let Err(error) = self.step(StopStep::Renew).await {
                return error;
            }
        }
    }

    async fn step(self, step: StopStep) -> Result<()> {
        self.member.cluster.stop(self.service, step).await
    }

    async fn users(self) -> Result<Vec<Value>> {
        let mut containers = self.member.engine.containers().await?;
        containers.retain(|it| {
            self.places.are_used_by(it, self.replaces) && name_of(it) != crate::sandbox::NAME
        });
        Ok(containers)
    }
}

fn name_of(container: &Value) -> &str {
    text(&container["Name"]).trim_start_matches('/')
}

pub(crate) fn is_running(container: &Value) -> bool {
    container["State"]["Running"] == true
}

pub(crate) fn refuse(user: Option<&Value>) -> Result<()> {
    user.map_or(Ok(()), |it| Err(Error::InUse(name_of(it).to_owned())))
}
