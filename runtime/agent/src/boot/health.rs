//! The `health` script of a group. A new machine runs it for as long as its update waits for the
//! result.

use std::time::Duration;

use kit_graph::{Script, Secrets, Value};
use kit_join::Answer;
use kit_system::atomic_file;
use kit_system::process::{ScriptError, run_script_with_secrets};
use tokio::time::{Instant, sleep};

use super::Machine;

/// File in the directory of the boot document with the generation whose update no longer needs the
/// script.
const DONE: &str = "health.done";

/// Timeout of one run.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause after a run that failed, and between the reports of one that passed. The leader keeps a
/// result for two minutes.
const RETRY_EVERY: Duration = Duration::from_secs(5);
const REPEAT_EVERY: Duration = Duration::from_secs(20);

/// Time without an answer of a leader after which the boot ends. It holds a lock that a recovery of
/// the Swarm needs.
const LEADER_TIMEOUT: Duration = Duration::from_secs(300);

/// Name of the script in messages.
const NAME: &str = "the script `health`";

impl Machine<'_> {
    /// Runs the script that the leader sends until it passes, and reports the result until the
    /// leader no longer asks for one.
    pub(super) async fn report_health(&mut self) {
        let (generation, done) = (self.document.generation, self.paths.file(DONE));
        if !self.document.health
            || std::fs::read_to_string(&done).is_ok_and(|text| text == generation.to_string())
        {
            return;
        }
        let Ok(Some(managers)) = self.join_attempts().await else {
            return;
        };
        let mut failure = Some("the script `health` has not run yet".to_owned());
        let (mut answered, mut pause) = (Instant::now(), Duration::ZERO);
        while answered.elapsed() < LEADER_TIMEOUT {
            match managers.report_health(failure.clone()).await {
                Some(Answer::Health {
                    script: Value::Script(script),
                }) => {
                    answered = Instant::now();
                    sleep(pause).await;
                    if failure.is_some() {
                        failure = self
                            .run_health(&script)
                            .await
                            .err()
                            .map(|error| error.to_string());
                    }
                    pause = if failure.is_some() {
                        RETRY_EVERY
                    } else {
                        REPEAT_EVERY
                    };
                }
                // Nothing waits for a result.
                Some(_) => {
                    // Without the file, the next boot only asks again.
                    let _ = atomic_file::replace(&done, generation.to_string().as_bytes());
                    return;
                }
                None => sleep(RETRY_EVERY).await,
            }
        }
    }

    async fn run_health(&self, script: &Script) -> Result<(), ScriptError> {
        let home = super::home_directory();
        let variables = [
            ("KIT_ADDRESS", self.document.address.to_string()),
            ("HOME", home.display().to_string()),
        ];
        let secrets = Secrets::default();
        run_script_with_secrets(script, NAME, &variables, &secrets, SCRIPT_TIMEOUT).await
    }
}
