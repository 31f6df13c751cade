//! Backups and restores that a command runs on members. The data never passes this computer.

use std::collections::BTreeMap;
use std::process::Stdio;

use kit_backup::{Job, Message, Outcome, StoredBackup};
use kit_model::{Address, Kitc, Repository, Timestamp, short_age, short_size};
use kit_operator::{DataLayout, Operator};
use kit_system::own_program::KITC;
use kit_system::process::{MAX_FILE_BYTES, MAX_STDERR_BYTES, all_of, last_error_line};
use kit_system::{AnyError, codes};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::cluster::ClusterArgs;
use crate::cluster::hosts::Access;
use crate::output::progress::ProgressDisplay;
use crate::output::timestamp;
use crate::{Console, Failure};

pub(crate) struct DataJobs<'a> {
    pub(crate) operator: &'a Operator,
    pub(crate) layout: DataLayout,
    cluster_args: &'a ClusterArgs,
    /// Code of the errors.
    code: &'static str,
    logins: BTreeMap<Address, Access>,
}

impl<'a> DataJobs<'a> {
    /// Observes the cluster, which must have a repository.
    pub(crate) async fn new(
        operator: &'a Operator,
        cluster_args: &'a ClusterArgs,
        code: &'static str,
    ) -> Result<Self, Failure> {
        if operator.is_simulated() {
            return Err(Failure::new(code, "a simulated cluster has no backups"));
        }
        let layout = operator.data_layout().await?;
        if layout.spec.repository().is_none() {
            return Err(no_repository(code));
        }
        Ok(Self {
            operator,
            layout,
            cluster_args,
            code,
            logins: BTreeMap::new(),
        })
    }

    /// Returns the address of a member for people.
    pub(crate) fn name_of(&self, member: &Address) -> Address {
        member.current(&self.layout.spec.moves)
    }

    /// Runs a job, and shows its progress. The job ends with this process. A member that does not
    /// answer is a failure in the outcome.
    pub(crate) async fn run(&mut self, member: &Address, job: &Job) -> Result<Outcome, Failure> {
        let failed = |why: String| Outcome {
            failures: vec![why],
            ..Outcome::default()
        };

        if !self.logins.contains_key(member) {
            match Access::to(
                self.operator,
                self.layout.view.clone(),
                self.cluster_args,
                member,
            )
            .await
            {
                Err(Failure::Coded(error, _)) => return Ok(failed(error.message)),
                access => self.logins.insert(member.clone(), access?),
            };
        }
        let display = ProgressDisplay::new(&self.layout.spec.moves);
        let show = |text: String| display.activity(&format!("{member}: {text}"));
        let outcome =
            crate::interrupt::or_fail_with_children(exchange(&self.logins[member], job, &show))
                .await?;
        Ok(outcome
            .unwrap_or_else(|error| failed(format!("the job has ended without a result: {error}"))))
    }

    /// Like [`Self::run`], and fails with the job.
    pub(crate) async fn require(
        &mut self,
        member: &Address,
        job: &Job,
    ) -> Result<Outcome, Failure> {
        let outcome = self.run(member, job).await?;
        match outcome.failures.first() {
            Some(why) => Err(Failure::new(
                self.code,
                format!("{}: {why}", self.name_of(member)),
            )),
            None => Ok(outcome),
        }
    }

    /// Asks the leader for the repository of a member, or for that of the Swarm.
    pub(crate) async fn repository_of(
        &mut self,
        member: Option<Address>,
    ) -> Result<Repository, Failure> {
        let outcome = self
            .require(&self.layout.leader.clone(), &Job::RepositoryOf { member })
            .await?;
        outcome.repository.ok_or_else(|| no_repository(self.code))
    }

    /// Names the members whose repositories may have further backups of a service on `home`.
    pub(crate) fn mention_former_homes(
        &self,
        service: &str,
        home: &Address,
        console: &mut Console,
    ) {
        for member in self.layout.former_homes(service, home) {
            let member = self.name_of(&member);
            console.warn(&format!("{service} has also run on {member}; the backups of that time may be newer, and need `--from {member}`"));
        }
    }

    /// Fails with the `failures` of several jobs, if there are any.
    pub(crate) fn conclude(&self, what: &str, failures: Vec<String>) -> Result<(), Failure> {
        match failures.is_empty() {
            true => Ok(()),
            false => Err(
                Failure::new(self.code, format!("{what}: {}", failures.join("; "))).with_help(
                    format!("`{}` has remedies", Kitc::Explain(self.code.into())),
                ),
            ),
        }
    }
}

pub(crate) fn no_repository(code: &'static str) -> Failure {
    Failure::new(code, "the managers have no `backup` with a `repository`").with_help(format!(
        "`{}` describes these fields",
        Kitc::Explain("std/swarm".into())
    ))
}

pub(crate) fn no_such_service(name: &str) -> Failure {
    Failure::new(
        codes::NO_SUCH_MEMBER,
        format!("no member has data of a service {name}"),
    )
    .with_help(format!("`{}` lists the services with data", Kitc::Status))
}

/// Returns `3f2a9c1e of 2026-11-24 19:30:00Z, 3h old, 120MiB, a dump`.
pub(crate) fn describe(backup: &StoredBackup, now: Timestamp) -> String {
    let summary = backup.summary;
    format!(
        "{} of {}, {} old, {}, {}",
        backup.short_id(),
        timestamp::date_and_second(summary.taken_at),
        short_age(now - summary.taken_at),
        short_size(summary.bytes),
        summary.consistency
    )
}

pub(super) async fn exchange(
    access: &Access,
    job: &Job,
    show: &dyn Fn(String),
) -> Result<Outcome, AnyError> {
    let mut command =
        tokio::process::Command::from(access.as_root(&[KITC, "boot", "--data"], false));
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    let (mut input, output) = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .ok_or("it has no pipes")?;
    let errors = tokio::spawn(all_of(child.stderr.take(), MAX_STDERR_BYTES));
    // If it ends early, its error output has the reason.
    let _ = input
        .write_all(format!("{}\n", serde_json::to_string(job)?).as_bytes())
        .await;
    let mut lines = BufReader::new(output.take(MAX_FILE_BYTES)).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line) {
            Ok(Message::Progress(text)) => show(text),
            Ok(Message::Done(outcome)) => return Ok(outcome),
            // A login shell may print a greeting.
            Err(_) => {}
        }
    }
    drop((input, lines));
    let errors = String::from_utf8_lossy(&errors.await??).into_owned();
    Err(match errors.contains("'--data'") {
        true => "its kitc is too old".into(),
        false => last_error_line(&errors).into(),
    })
}
