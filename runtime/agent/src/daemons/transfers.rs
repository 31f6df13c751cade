//! This member's part in the move of data: it follows the leader's transfer, and reports its end.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::select_ok;
use kit_backup::Error;
use kit_backup::transfer::{End, Link, Status, Stream};
use kit_join::{NodeAnswer, NodeRequest, PORT, ask_as_node, connect_to_peer};
use kit_model::{CopyProgress, Timestamp, Transfer, TransferPhase, TransferReport, TransferState};
use kit_swarm::Engine;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::boot::{BootPaths, Steps};

/// Pause between two reports. The short one is part of the outage.
const COPYING_EVERY: Duration = Duration::from_secs(1);
const FINISHING_EVERY: Duration = Duration::from_millis(200);

/// Timeout of one request to a manager.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

struct Leader<'a> {
    certificates: PathBuf,
    managers: &'a watch::Receiver<Vec<IpAddr>>,
    /// The manager that has answered last.
    ip: watch::Sender<Option<IpAddr>>,
}

/// One transfer.
struct Session<'a> {
    leader: &'a Leader<'a>,
    id: Timestamp,
    phase: watch::Sender<TransferPhase>,
    status: Status,
}

/// Takes part in each transfer that the leader announces. Runs until it is dropped.
pub(super) async fn follow(
    paths: &BootPaths,
    steps: Steps<'_>,
    managers: &watch::Receiver<Vec<IpAddr>>,
    mut has_transfer: watch::Receiver<bool>,
) {
    let engine = Engine::at(&paths.socket);
    let leader = Leader {
        certificates: paths.state.join("swarm/certificates"),
        managers,
        ip: watch::Sender::new(None),
    };
    while has_transfer.wait_for(|it| *it).await.is_ok() {
        if let Some(NodeAnswer::Transfer(Some((transfer, is_source)))) =
            leader.ask(&NodeRequest::Transfer(None)).await
        {
            let session = Session::new(&leader, &transfer);
            let work = async {
                if let Err(error) = session.work(paths, &engine, &steps, is_source).await {
                    steps.warn("move", format!("the copy of data has failed: {error}"));
                    session.status.lock().0 = TransferState::Failed(error.to_string());
                }
                std::future::pending().await
            };
            tokio::select! {
                () = session.report() => {}
                () = Box::pin(work) => {}
            }
        }
        sleep(COPYING_EVERY).await;
    }
}

impl Leader<'_> {
    /// Asks the last leader, and then all managers.
    async fn ask(&self, request: &NodeRequest) -> Option<NodeAnswer> {
        let choices = [
            Vec::from_iter(*self.ip.borrow()),
            self.managers.borrow().clone(),
        ];
        for managers in choices.into_iter().filter(|it| !it.is_empty()) {
            let answers = managers.into_iter().map(|ip| {
                Box::pin(async move {
                    match ask_as_node(SocketAddr::new(ip, PORT), None, &self.certificates, request)
                        .await
                    {
                        Ok(NodeAnswer::Refused) | Err(_) => Err(()),
                        Ok(answer) => Ok((ip, answer)),
                    }
                })
            });
            if let Ok(Ok(((ip, answer), _))) = timeout(ANSWER_WITHIN, select_ok(answers)).await {
                self.ip
                    .send_if_modified(|known| known.replace(ip) != Some(ip));
                return Some(answer);
            }
        }
        // The same manager may return after a reboot, without its connections.
        self.ip.send_if_modified(|known| known.take().is_some());
        None
    }
}

impl<'a> Session<'a> {
    fn new(leader: &'a Leader<'a>, transfer: &Transfer) -> Self {
        Self {
            leader,
            id: transfer.id,
            phase: watch::Sender::new(transfer.phase),
            status: Arc::new((TransferState::Copying, CopyProgress::default()).into()),
        }
    }

    /// Reports until a leader says that the transfer is over.
    async fn report(&self) {
        loop {
            let (state, progress) = self.status.lock().clone();
            let is_early = *self.phase.borrow() == TransferPhase::Copy;
            let report = TransferReport {
                id: self.id,
                state,
                progress,
            };
            match self.leader.ask(&NodeRequest::Transfer(Some(report))).await {
                Some(NodeAnswer::Transfer(Some((transfer, _)))) if transfer.id == self.id => {
                    self.phase
                        .send_modify(|phase| *phase = transfer.phase.max(*phase));
                }
                Some(_) => return,
                None => {}
            }
            sleep(if is_early {
                COPYING_EVERY
            } else {
                FINISHING_EVERY
            })
            .await;
        }
    }

    async fn work(
        &self,
        paths: &BootPaths,
        engine: &Engine,
        steps: &Steps<'_>,
        is_source: bool,
    ) -> Result<(), Error> {
        let wanted = loop {
            match self.leader.ask(&NodeRequest::TransferData(self.id)).await {
                Some(NodeAnswer::TransferData(wanted)) => break wanted,
                _ => sleep(COPYING_EVERY).await,
            }
        };
        let directories = super::data_jobs::directories(paths);
        for service in &wanted.services {
            directories.check_whole(&service.name)?;
            if !is_source {
                directories.note_arrival(&service.name, self.id)?;
            }
        }
        let end = End {
            engine,
            wanted: &wanted,
            link: self,
            phase: self.phase.subscribe(),
            status: Arc::clone(&self.status),
        };
        let on_rename = |path: PathBuf| {
            steps.warn(
                "move",
                format!("the data that was here is now in {}", path.display()),
            )
        };
        match is_source {
            true => end.send().await,
            false => end.receive(&on_rename).await,
        }
    }
}

#[async_trait]
impl Link for Session<'_> {
    async fn connect(&self) -> Result<Box<dyn Stream>, Error> {
        let ip = *self.leader.ip.borrow();
        let ip = ip.ok_or_else(|| Error::Link("no Swarm leader answers".to_owned()))?;
        match connect_to_peer(
            SocketAddr::new(ip, PORT),
            &self.leader.certificates,
            self.id,
        )
        .await
        {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(Error::Link(error.to_string())),
        }
    }

    async fn lost(&self) {
        // The sender outlives this call.
        let _ = self.leader.ip.subscribe().changed().await;
    }
}
