//! `kitc backup --data`, `--list` and `--check`.

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args};
use kit_backup::{Job, Outcome, SWARM};
use kit_model::Address;
use kit_operator::{DataLayout, Operator};
use kit_system::codes;
use serde_json::json;

use crate::cluster::ClusterArgs;
use crate::cluster::addresses::first_address_in;
use crate::cluster::data_jobs::{DataJobs, describe, no_such_service};
use crate::output::formats::{Format, write_json};
use crate::output::printable::printable_line;
use crate::{Console, Exit, Failure};

#[derive(Args)]
#[command(group = ArgGroup::new("in_repository").conflicts_with_all(["recipient", "output", "verify"]))]
pub(super) struct DataArgs {
    /// Back up the data of services and the Swarm now
    #[arg(long, group = "in_repository")]
    data: bool,

    /// List the backups
    #[arg(long, group = "in_repository")]
    list: bool,

    /// Check the repositories, restore each newest backup next to its data, and run the service's
    /// check on that copy
    #[arg(long, group = "in_repository")]
    check: bool,

    /// Only these services
    #[arg(
        long,
        value_name = "NAME,...",
        value_delimiter = ',',
        requires = "in_repository"
    )]
    service: Vec<String>,

    /// List the backups of this member, which may be down or removed
    #[arg(long, value_name = "MEMBER", requires = "list", conflicts_with_all = ["data", "check"])]
    from: Option<Address>,

    /// Output format of --data, --list and --check
    #[arg(long, value_enum, default_value_t, requires = "in_repository")]
    format: Format,
}

impl DataArgs {
    pub(super) const fn is_given(&self) -> bool {
        self.data || self.list || self.check
    }

    /// Runs the jobs one after another, so that no two replicas are stopped at once.
    pub(super) async fn run(
        &self,
        operator: &Operator,
        cluster_args: &ClusterArgs,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let mut jobs = DataJobs::new(operator, cluster_args, codes::NO_GOOD_BACKUP).await?;
        let (mut rows, mut failures) = (Vec::new(), Vec::new());
        for (member, services) in self.selection(&jobs.layout)? {
            let outcome = self.run_on(&member, &services, &mut jobs).await?;
            for name in services.iter().filter(|_| self.list) {
                jobs.mention_former_homes(name, &member, console);
            }
            let member = jobs.name_of(&member);
            failures.extend(
                outcome
                    .failures
                    .iter()
                    .map(|why| format!("{member}: {why}")),
            );
            let mut lines = outcome.notes;
            for backup in outcome
                .backups
                .iter()
                .filter(|it| self.selects(it.service()))
            {
                let mut row = json!(backup.summary);
                (row["member"], row["name"], row["id"]) =
                    (json!(member), json!(backup.name), json!(backup.id));
                rows.push(row);
                lines.extend((!self.check).then(|| {
                    format!(
                        "{}: backup {}",
                        backup.name,
                        describe(backup, operator.now().wall)
                    )
                }));
            }
            for line in lines.iter().filter(|_| self.format == Format::Human) {
                console.print(&printable_line(&format!("{member}: {line}")))?;
            }
            console.flush()?;
        }
        jobs.conclude("not all backups are good", failures)?;
        if self.format == Format::Json {
            write_json(console.out(), &json!({ "backups": rows }))?;
        }
        Ok(Exit::Success)
    }

    fn selects(&self, service: &str) -> bool {
        self.service.is_empty() || self.service.iter().any(|it| it == service)
    }

    /// Returns the services of each member. The leader also has the Swarm.
    fn selection(
        &self,
        layout: &DataLayout,
    ) -> Result<BTreeMap<Address, BTreeSet<String>>, Failure> {
        if let Some(member) = &self.from {
            return Ok([(
                first_address_in(&layout.spec, member.as_str())?,
                BTreeSet::new(),
            )]
            .into());
        }
        let mut all = layout.homes.clone();
        all.extend(layout.lost.clone());
        all.entry(layout.leader.clone())
            .or_default()
            .insert(SWARM.to_owned());
        all.retain(|_, services| {
            services.retain(|name| {
                self.selects(name)
                    && (!layout.skipped.contains(name) || self.service.contains(name))
            });
            !services.is_empty()
        });
        match self
            .service
            .iter()
            .find(|name| !all.values().any(|it| it.contains(*name)))
        {
            Some(unknown) => Err(no_such_service(unknown)),
            None => Ok(all),
        }
    }

    async fn run_on(
        &self,
        member: &Address,
        services: &BTreeSet<String>,
        jobs: &mut DataJobs<'_>,
    ) -> Result<Outcome, Failure> {
        if self.list {
            return self.list_of(member, services, jobs).await;
        }
        let job = match self.check {
            true => Job::Check {
                services: services
                    .iter()
                    .filter_map(|name| jobs.layout.definition_for(name, member))
                    .collect(),
            },
            false => Job::BackUp {
                services: services.iter().cloned().collect(),
            },
        };
        let mut outcome = jobs.run(member, &job).await?;
        if outcome.failures.is_empty() {
            let missing = services
                .iter()
                .filter(|name| !outcome.backups.iter().any(|it| it.service() == *name));
            outcome.failures.extend(missing.map(|name| {
                let why = match () {
                    () if name == SWARM => "the leader has changed, or a restore is not finished",
                    () if jobs.layout.lost.contains_key(member) => "the member has lost its disk",
                    () if jobs.layout.skipped.contains(name) => "it has the label kit.backup=none",
                    () => "it has no running task, or no data on this member",
                };
                format!("{name} was left out: {why}")
            }));
        }
        Ok(outcome)
    }

    /// The leader reads the repositories, because a member may be down.
    async fn list_of(
        &self,
        member: &Address,
        services: &BTreeSet<String>,
        jobs: &mut DataJobs<'_>,
    ) -> Result<Outcome, Failure> {
        let has_data = self.from.is_some() || services.iter().any(|name| name != SWARM);
        let owners = [
            services.contains(SWARM).then_some(None),
            has_data.then(|| Some(member.clone())),
        ];
        let mut all = Outcome::default();
        for owner in owners.into_iter().flatten() {
            let from = Some(jobs.repository_of(owner).await?);
            let outcome = jobs
                .run(&jobs.layout.leader.clone(), &Job::List { from })
                .await?;
            all.backups.extend(outcome.backups);
            // The first backup creates the repository. The name of a former member may be a typo.
            if outcome.lacks_repository && jobs.layout.spec.contains(member) {
                all.notes.extend(
                    outcome
                        .failures
                        .iter()
                        .map(|why| format!("no backups: {why}")),
                );
            } else {
                all.failures.extend(outcome.failures);
            }
        }
        Ok(all)
    }
}
