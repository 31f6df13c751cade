//! Options and steps of each command that changes nodes: forecast, consent, confirmation and wait.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kit_model::{Consent, Kitc};
use kit_operator::{Changed, Operator, Order, Review};

use crate::cluster::notices;
use crate::output::progress::ProgressDisplay;
use crate::output::{confirm, plan};
use crate::{Console, Exit, Failure, interrupt};

/// Default of `--timeout`, with the default `start_timeout`.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(30);

#[derive(Default, Args)]
pub(crate) struct ConsentArgs {
    /// Show the forecast, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Allow an outage that the forecast names: of a service that may not return, or of the only manager
    #[arg(long)]
    pub(crate) allow_outage: bool,
    /// Give up the data of these services or containers, where the forecast names it
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) allow_data_loss: Vec<String>,
}

impl ConsentArgs {
    pub(crate) fn data_loss(&self) -> BTreeSet<String> {
        self.allow_data_loss.iter().cloned().collect()
    }

    /// Returns the consent to commit with a change. `None` for a dry run.
    ///
    /// # Errors
    /// If the change needs more consent.
    pub(crate) fn check(
        &self,
        review: &Review,
        console: &mut Console,
    ) -> Result<Option<Consent>, Failure> {
        console.flush()?;
        for name in &self.allow_data_loss {
            if review
                .forecast
                .declinable_moves()
                .any(|loss| loss.owner == *name)
            {
                console.warn(&format!("--allow-data-loss declines the move: {name} starts WITHOUT its data, unless another service with its label moves"));
            } else if !review.forecast.losses().any(|loss| loss.owner == *name) {
                console.warn(&format!(
                    "--allow-data-loss has no effect for {name}: the forecast names no such loss"
                ));
            }
        }
        if self.dry_run {
            return Ok(None);
        }
        Ok(Some(review.check(&Consent {
            outage: self.allow_outage,
            data_loss: self.data_loss(),
            ..Consent::default()
        })?))
    }

    /// [`Self::check`], and then the prompt.
    pub(crate) fn confirm(
        &self,
        review: &Review,
        question: &str,
        console: &mut Console,
    ) -> Result<Option<Consent>, Failure> {
        let consent = self.check(review, console)?;
        confirm::confirm(console, question, self.yes || self.dry_run)?;
        Ok(consent)
    }
}

// The options of a change that the controllers carry out.
#[derive(Args)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
    /// Wait until the cluster is up to date
    #[arg(long)]
    wait: bool,
    /// With --wait, fail after this time [default: 30min; longer with `start_timeout`]
    #[arg(long, value_name = "DURATION", value_parser = kit_graph::parse_duration, requires = "wait")]
    timeout: Option<Duration>,
}

impl ChangeArgs {
    /// Shows the forecast of an order, and asks `question`. `None` for a dry run.
    pub(crate) async fn confirm_order(
        &self,
        operator: &Operator,
        order: &Order,
        question: &str,
        console: &mut Console,
    ) -> Result<Option<Consent>, Failure> {
        let review = operator.review_order(order).await?;
        plan::write_review(&review, console.out())?;
        if self.consent.dry_run {
            console.print(&format!("Without --dry-run: {question}"))?;
        }
        self.consent.confirm(&review, question, console)
    }

    /// Prints the `effect` of a committed change, warns if it does not start, and waits for it with
    /// `--wait`.
    pub(crate) async fn finish(
        &self,
        effect: &str,
        operator: &Operator,
        changed: &Changed,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        console.print(&format!("{effect}; `{}` shows the progress", Kitc::Status))?;
        notices::warn_if_on_hold(operator, changed.now.value.paused.as_deref(), console).await?;
        if self.wait {
            console.flush()?;
            let spec = operator.committed_spec().await?;
            let time_limit = self
                .timeout
                .unwrap_or_else(|| spec.time_for_starts(TIMEOUT));
            let progress = ProgressDisplay::new(&spec.moves);
            let follow = operator.follow(&spec, time_limit, &progress);
            // The same command would reboot, replace or roll back once more.
            let help = format!(
                "the managers continue, so do not repeat the command; `{}` shows the progress",
                Kitc::Status
            );
            interrupt::or_fail_with_children(follow)
                .await
                .map_err(|interrupted| interrupted.with_help(help))??;
            drop(progress);
            console.print(&operator.report(Some(&spec)).await?.headline())?;
        }
        Ok(Exit::Success)
    }
}
