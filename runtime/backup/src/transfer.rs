//! One end of the move of data to another member.
//!
//! Each connection carries one *pass*. The target lists the hashes of the blocks that it has, and the
//! source reads all data and sends the other blocks. Sizes and times decide nothing: a WAL file
//! keeps its size, and a write through `mmap` may keep the time.

mod attributes;
mod data;
mod receive;
mod send;
mod wire;

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_model::{CopyProgress, TransferData, TransferPhase, TransferState};
use kit_swarm::Engine;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional_with_sizes};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::data::Data;
pub(crate) use self::data::measure;
use self::receive::Receiver;
use self::send::Sender;
use self::wire::{BUFFER_BYTES, Wire, broken};
use crate::places::resolved;
use crate::sandbox::docker;
use crate::{Error, Result, blocking};

/// Size of a pass below which the next one would not shorten the outage, in bytes.
const SMALL_PASS: u64 = 32 << 20;

/// Least pause between passes while the leader does not stop the services. Each reads all data.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Number of failed connections in a row that end a transfer. Their pauses add up to three minutes,
/// which outlasts an election.
const MAX_ATTEMPTS: u32 = 60;
const PAUSE_PER_ATTEMPT: Duration = Duration::from_millis(100);

/// Time in which the last message of a pass leaves this machine.
const SENT_WITHIN: Duration = Duration::from_secs(2);

/// The thread of a cancelled transfer deletes its copy before the next one uses that directory.
static ONE_PASS: Mutex<()> = Mutex::new(());

/// Authenticated and encrypted connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// The way to the other member.
#[async_trait]
pub trait Link: Sync {
    /// Waits until the other member connects too. Fails with [`Error::Link`].
    async fn connect(&self) -> Result<Box<dyn Stream>>;

    /// Returns once the present connections are known to be useless.
    async fn lost(&self);
}

/// Report of this end to the leader.
pub type Status = Arc<Mutex<(TransferState, CopyProgress)>>;

/// This member's end of one transfer. Dropping its work deletes the unfinished copy.
pub struct End<'a> {
    pub engine: &'a Engine,
    pub wanted: &'a TransferData,
    pub link: &'a dyn Link,
    /// The phase in the cluster state.
    pub phase: watch::Receiver<TransferPhase>,
    pub status: Status,
}

impl End<'_> {
    /// Sends the data, and then watches that it stays unused. Runs until it is dropped.
    ///
    /// # Errors
    /// If the data cannot be read, or a container uses it during the last pass or later.
    pub async fn send(&self) -> Result<()> {
        let data = self.data(false).await?;
        let (layout, status) = (data.layout(), Arc::clone(&self.status));
        let sender = Arc::new(blocking(move || Ok(Sender::new(layout, status))).await?);
        let origin = data.origin()?;
        tokio::select! {
            result = self.send_live(&data, &origin, &sender) => result?,
            () = self.reaches(TransferPhase::Stop) => {}
        }
        self.reaches(TransferPhase::Finish).await;
        self.status.lock().1.done = 0;
        let stopped = data.wait_until_unused().await?;
        let finish = async {
            self.send_pass(&sender, true).await?;
            data.check_unused(&stopped).await?;
            data.check_origin(&origin).await?;
            self.status.lock().0 = TransferState::Verified;
            Ok(())
        };
        tokio::try_join!(finish, data.watch(&stopped)).map(drop)
    }

    async fn send_live(&self, data: &Data<'_>, origin: &str, sender: &Arc<Sender>) -> Result<()> {
        let mut before = u64::MAX;
        loop {
            let begun = Instant::now();
            let sent = self.send_pass(sender, false).await?;
            data.check_no_stranger().await?;
            data.check_origin(origin).await?;
            // A service may write faster than the network carries.
            if sent < SMALL_PASS || sent > before / 4 * 3 {
                self.status.lock().0 = TransferState::CaughtUp;
                sleep(IDLE_PAUSE.max(3 * begun.elapsed())).await;
            }
            before = sent;
        }
    }

    async fn send_pass(&self, sender: &Arc<Sender>, is_last: bool) -> Result<u64> {
        let sender = Arc::clone(sender);
        self.pass(move |wire| sender.pass(wire, is_last)).await
    }

    /// Receives the data, and puts it into its place. `kept` gets the new path of the data that was
    /// there. Runs until it is dropped.
    ///
    /// # Errors
    /// If the disk is full, the copy differs, or a container uses its place.
    pub async fn receive(&self, kept: &(dyn Fn(PathBuf) + Sync)) -> Result<()> {
        let data = self.data(true).await?;
        let stopped = data.wait_until_unused().await?;
        data.check_binds(&self.wanted.binds)?;
        for image in &self.wanted.images {
            if docker(self.engine, &["image", "inspect", image])
                .await
                .is_err()
            {
                // It only shortens the outage. A private image needs the credentials of its task.
                let _ = docker(self.engine, &["pull", "--quiet", image]).await;
            }
        }
        let mut receiver = Receiver::new(data.layout());
        receiver.binds = self
            .wanted
            .binds
            .iter()
            .map(|it| resolved(it.as_ref()))
            .collect();
        let receiver = Arc::new(Mutex::new(receiver));
        let receive_pass = || {
            let receiver = Arc::clone(&receiver);
            self.pass(move |wire| receiver.lock().pass(wire))
        };
        let copy = async {
            while !receive_pass().await? {
                self.status.lock().0 = TransferState::CaughtUp;
            }
            // Only the leader's word allows the exchange.
            self.reaches(TransferPhase::Finish).await;
            data.check_unused(&stopped).await
        };
        tokio::select! {
            result = copy => result?,
            result = data.watch(&stopped) => result?,
        }
        let complete = Arc::clone(&receiver);
        blocking(move || complete.lock().install())
            .await?
            .into_iter()
            .for_each(kept);
        self.status.lock().0 = TransferState::Verified;
        loop {
            // The source may have missed the last answer.
            receive_pass().await?;
        }
    }

    async fn data(&self, is_target: bool) -> Result<Data<'_>> {
        // The whole copy would be part of the outage, and the containers were not watched.
        if *self.phase.borrow() != TransferPhase::Copy {
            return Err(Error::Restarted);
        }
        let data = Data::find(self.engine, &self.wanted.services, is_target).await?;
        data.check_no_stranger().await?;
        Ok(data)
    }

    async fn reaches(&self, phase: TransferPhase) {
        if self
            .phase
            .clone()
            .wait_for(|it| *it >= phase)
            .await
            .is_err()
        {
            std::future::pending().await
        }
    }

    /// Runs `work` in a thread, with new connections until one lasts.
    async fn pass<T: Send + 'static>(
        &self,
        work: impl Fn(Wire) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let mut attempts = 0;
        loop {
            let result = tokio::select! {
                result = self.attempt(work.clone()) => result,
                () = self.link.lost() => Err(broken("the Swarm has another leader")),
            };
            match result {
                Err(Error::Link(_)) if attempts < MAX_ATTEMPTS => attempts += 1,
                result => return result,
            }
            sleep(attempts * PAUSE_PER_ATTEMPT).await;
        }
    }

    /// If this future is dropped, the thread ends at its next message.
    async fn attempt<T: Send + 'static>(
        &self,
        work: impl FnOnce(Wire) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut remote = self.link.connect().await?;
        let (own, of_thread) = UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let mut own = tokio::net::UnixStream::from_std(own)?;
        let mut forward = Box::pin(async move {
            // The thread notices each error.
            let _ =
                copy_bidirectional_with_sizes(&mut own, &mut remote, BUFFER_BYTES, BUFFER_BYTES)
                    .await;
        });
        let mut work = Box::pin(blocking(move || {
            let _turn = ONE_PASS.lock();
            work(Wire::new(of_thread)?)
        }));
        tokio::select! {
            result = &mut work => {
                let _ = timeout(SENT_WITHIN, forward).await;
                result
            }
            () = &mut forward => work.await,
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
