//! `kitc events`: prints the events of a cluster's controllers.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use kit_model::Kitc;
use kit_operator::Route;
use kit_system::event_log::{EventReader, EventRecord};
use kit_system::{ResultExt as _, codes, private_directory};

use crate::cluster::AnyCluster;
use crate::output::event_text;
use crate::output::formats::{Format, json_line};
use crate::{Console, Exit, Failure, interrupt};

/// Show the events of a cluster's controllers
#[derive(Args)]
#[command(after_help = "Examples:
  kitc events --last 50
  kitc events --follow --format json")]
pub(crate) struct Events {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Continue with new events until Ctrl-C
    #[arg(long, short)]
    follow: bool,

    /// Show only this many of the newest events
    #[arg(long, value_name = "COUNT")]
    last: Option<usize>,

    /// Also show routine waits, which JSON always has
    #[arg(long)]
    all: bool,

    /// Output format; JSON has one object per line
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Interval between reads of local logs with `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Interval between reads of logs on other machines, which are copied each time.
const REMOTE_POLL_INTERVAL: Duration = Duration::from_secs(2);

impl Events {
    /// Prints the events.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self
            .cluster
            .announced_if_simulated(console)
            .await?
            .for_display();
        let elsewhere = operator.route().reaches_other_machines();
        if operator.route() == Route::ProviderOnly {
            let why = "only the managers have the events, and this machine cannot reach one";
            return Err(Failure::new(codes::NOT_REACHABLE, why).with_help(format!(
                "`{}` shows why; --via ssh://USER@MANAGER chooses a manager",
                Kitc::Status
            )));
        }
        let brought = elsewhere
            .then(private_directory::temporary)
            .transpose()
            .context(
                codes::STATE_UNREADABLE,
                "cannot create a directory for the events",
            )?;
        let mut reader = match &brought {
            Some(brought) => EventReader::of(brought.path()),
            None => EventReader::new(operator.directory()),
        };
        // After a change of the tunnel's manager, the next one has the same events again.
        let mut printed = BTreeSet::new();
        let mut new_events = async || -> Result<Vec<EventRecord>, Failure> {
            if let Some(brought) = &brought {
                let outcome = interrupt::or_fail(operator.copy_events(brought.path())).await?;
                // Events that were copied before are shown while a manager does not answer.
                if let Err(why) = outcome
                    && brought.path().read_dir().into_iter().flatten().count() == 0
                {
                    return Err(Failure::new(codes::NOT_REACHABLE, why));
                }
            }
            let (mut events, copied) = reader.new_events()?;
            events.extend(copied);
            events.retain(|event| self.all || self.format == Format::Json || !event.is_routine());
            events.sort_by_key(|event| event.at);
            if operator.route() == Route::ThroughManager {
                events.retain(|event| printed.insert(serde_json::json!(event).to_string()));
            }
            Ok(events)
        };
        let mut events = new_events().await?;
        if let Some(last) = self.last {
            events.drain(..events.len().saturating_sub(last));
        }
        loop {
            for event in &events {
                let line = match self.format {
                    Format::Human => event_text::line(event, console.color_out()),
                    Format::Json => json_line(event),
                };
                writeln!(console.out(), "{line}")?;
            }
            console.flush()?;
            if !self.follow {
                return Ok(Exit::Success);
            }
            let pause = tokio::time::sleep(if elsewhere {
                REMOTE_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            });
            if interrupt::or_fail(pause).await.is_err() {
                return Ok(Exit::Success);
            }
            events = new_events().await?;
        }
    }
}
