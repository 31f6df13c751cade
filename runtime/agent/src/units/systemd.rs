//! Commands of systemd, and Docker as its unit.

use async_trait::async_trait;
use itertools::Itertools as _;
use kit_swarm::{CommandError, EngineUnit, run_command};
use kit_system::AnyError;

use super::UnitError;

/// Lines of Docker's log that an error shows, if none has the reason.
const LAST_LINES: usize = 3;

/// The programs of systemd.
#[derive(Debug)]
pub(crate) struct Systemd {
    pub(super) systemctl: &'static str,
    pub(super) journalctl: &'static str,
}

pub(crate) const SYSTEMD: Systemd = Systemd {
    systemctl: "systemctl",
    journalctl: "journalctl",
};

impl Systemd {
    /// Runs `systemctl`, and returns its output.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<String, CommandError> {
        run_command(&[&[self.systemctl], arguments].concat()).await
    }

    /// Returns a property of a unit, such as `LoadState`.
    pub(crate) async fn show(&self, property: &str, unit: &str) -> Result<String, CommandError> {
        let line = self.run(&["show", "-p", property, unit]).await?;
        let (_, value) = line.trim().split_once('=').unwrap_or_default();
        Ok(value.to_owned())
    }

    pub(crate) async fn is_active(&self, unit: &str) -> bool {
        self.run(&["is-active", unit]).await.is_ok()
    }

    /// Returns the lines of Docker's log that say why it ended.
    pub(super) async fn last_words(&self) -> Option<String> {
        // Lines by Docker alone, without those of systemd about it.
        let log = [
            self.journalctl,
            "--no-pager",
            "-o",
            "cat",
            "-n",
            "200",
            "_SYSTEMD_UNIT=docker.service",
        ];
        reason_in(&run_command(&log).await.ok()?)
    }
}

#[async_trait]
impl EngineUnit for Systemd {
    async fn stop(&self) -> Result<(), AnyError> {
        // The socket's unit stops too: otherwise the next request would start Docker again.
        self.run(&["stop", "docker.socket", "docker.service"])
            .await?;
        Ok(())
    }

    async fn start(&self) -> Result<(), AnyError> {
        // Docker's unit allows three starts a minute. Failed starts by systemd itself count too.
        let _ = self
            .run(&["reset-failed", "docker.service", "docker.socket"])
            .await;
        // A start must not cancel a stop: the boot stops Docker before it mounts the volume.
        let Err(error) = self
            .run(&["start", "--job-mode=fail", "docker.service"])
            .await
        else {
            return Ok(());
        };
        Err(match self.last_words().await {
            Some(log) => UnitError::EngineStart(error, log).into(),
            None => error.into(),
        })
    }
}

/// Returns the last panic or fatal error in Docker's log, otherwise its last lines.
fn reason_in(log: &str) -> Option<String> {
    let lines = log.lines().map(str::trim).filter(|line| !line.is_empty());
    let is_reason = |line: &&str| {
        ["panic: ", "failed to start daemon", "level=fatal"]
            .iter()
            .any(|it| line.contains(it))
    };
    let reason = lines.clone().rfind(is_reason);
    let reason = reason.map_or_else(|| lines.tail(LAST_LINES).join(" | "), str::to_owned);
    Some(reason).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_is_the_last_panic_or_the_end_of_the_log() {
        // dockerd 28.5 with a Raft log that lost its end.
        let panic = "panic: tocommit(9) is out of range [lastIndex(4)]. Was the raft log corrupted, truncated, or lost?";
        let log = format!(
            "level=info msg=x\n{panic}\ngoroutine 1 [running]:\nmain.main()\n\t/go/main.go:1\n"
        );
        assert_eq!(reason_in(&log).unwrap(), panic);
        assert_eq!(reason_in("a\nb\n\nc\nd\n").unwrap(), "b | c | d");
        assert_eq!(reason_in("\n"), None);
    }
}
