//! Size of the `ingress` network of a new Swarm. With Docker's default, large packets do not fit a
//! network with a smaller MTU, such as a VPN.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use kit_swarm::{DEFAULT_MTU, EngineError};
use kit_system::mounts::is_mounted;
use kit_system::{atomic_file, own_address};
use tokio::time::{Instant, sleep};

use super::{Machine, POLL_INTERVAL};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// File in the directory of the boot document with the MTU. It exists from before the Swarm until
/// the network fits, so that an interrupted boot leaves no Swarm without one.
pub(super) const PENDING: &str = "ingress.pending";

/// Maximum size of this file, in bytes.
const MAX_BYTES: usize = 16;

/// Longest pause before each step. Docker creates and removes the network's interfaces in the
/// background.
const STEP_EVERY: Duration = Duration::from_secs(2);

/// Network namespace of these interfaces. It is mounted while they exist; its file stays longer.
const SANDBOX: &str = "/run/docker/netns/ingress_sbox";

/// Timeout of all steps. The boot then fails, and is repeated.
const RESIZE_TIMEOUT: Duration = Duration::from_secs(60);

impl Machine<'_> {
    /// Notes a small MTU before the Swarm is initialized: that of the file, or that of the interface
    /// with the address `own`.
    pub(super) fn plan_ingress(&self, own: IpAddr, of_file: Option<u16>) -> Result<(), BootError> {
        let mtu = of_file
            .map(u32::from)
            .or_else(|| own_address::mtu_toward(own));
        let Some(mtu) = mtu.filter(|mtu| *mtu < DEFAULT_MTU) else {
            return Ok(());
        };
        let path = self.paths.file(PENDING);
        atomic_file::replace(&path, mtu.to_string().as_bytes()).at_path(&path)
    }

    /// Creates the network again with the noted MTU, if there is one.
    pub(super) async fn resize_ingress(&mut self) -> Result<(), BootError> {
        let path = self.paths.file(PENDING);
        let Some(mtu) = atomic_file::read_json(&path, MAX_BYTES).at_path(&path)? else {
            return Ok(());
        };
        let what = format!("cannot give the network ingress the MTU {mtu}");
        let begun = Instant::now();
        let is_done = |step: Result<bool, EngineError>| match step {
            Ok(true) => Ok(true),
            _ if begun.elapsed() < RESIZE_TIMEOUT => Ok(false),
            Ok(false) => Err(BootError::new(ErrorKind::NotInSwarm, what.clone())),
            Err(error) => Err(error).context(ErrorKind::NotInSwarm, what.clone()),
        };
        let mut has_sandbox = await_sandbox(true).await;
        while !is_done(self.engine.resize_ingress(mtu).await)? {
            has_sandbox = await_sandbox(!has_sandbox).await;
        }
        // Without two changes of the node, it may serve no published port.
        for is_labelled in [true, false] {
            while !is_done(self.engine.label_for_ingress(is_labelled).await)? {
                sleep(POLL_INTERVAL).await;
            }
            await_sandbox(true).await;
        }
        atomic_file::remove(&path).with_kind(ErrorKind::NotInSwarm)?;
        let what = format!("the network ingress has the MTU {mtu}");
        self.steps.did("boot-swarm", what);
        Ok(())
    }
}

/// Waits until Docker has followed the last step, and returns whether the sandbox exists.
async fn await_sandbox(is_expected: bool) -> bool {
    let begun = Instant::now();
    loop {
        let exists = is_mounted(Path::new(SANDBOX)).unwrap_or(false);
        // Also after the change, because the interfaces follow their namespace.
        sleep(POLL_INTERVAL).await;
        if exists == is_expected || begun.elapsed() >= STEP_EVERY {
            return exists;
        }
    }
}
