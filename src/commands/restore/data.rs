//! Restores from the repository.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::Args;
use itertools::Itertools as _;
use kit_backup::{Choice, Job, StoredBackup, choose};
use kit_model::{Address, Consistency, Kitc, Repository, Timestamp};
use kit_operator::{DataLayout, Operator, Progress as _};
use kit_provider::Revision;
use kit_swarm::{Backup, ServiceDefinition};
use kit_system::ResultExt as _;
use kit_system::codes::{BAD_BACKUP, DATA_NOT_RESTORED, NO_SUCH_MEMBER};

use crate::cluster::addresses::first_address_in;
use crate::cluster::data_jobs::{DataJobs, describe, no_repository, no_such_service};
use crate::cluster::{ClusterArgs, notices};
use crate::input::Input;
use crate::output::confirm::confirm;
use crate::output::printable::printable_line;
use crate::output::progress::ProgressDisplay;
use crate::{Console, Failure, interrupt};

/// Time for the next member to join. It grows with `start_timeout`.
const JOIN_WITHIN: Duration = Duration::from_mins(10);
const POLL_EVERY: Duration = Duration::from_secs(5);

#[derive(Args)]
pub(super) struct DataArgs {
    /// ID of a backup, or the newest until a time in UTC (2026-11-24T19:30) or of an age (2h)
    /// [default: the newest]
    #[arg(long, value_name = "ID|TIME|AGE", value_parser = parse_choice)]
    at: Option<Choice>,

    /// Use the backups of another member, which may be down or removed
    #[arg(long, value_name = "MEMBER", requires = "target")]
    from: Option<Address>,

    /// Restore the service on this member [default: each that has lost its data, or its only one]
    #[arg(long, value_name = "MEMBER", requires = "target")]
    on: Option<Address>,
}

/// Names of services, by member.
type Wanted = BTreeMap<Address, BTreeSet<String>>;

/// The restore of one service on one member.
struct Step {
    member: Address,
    service: ServiceDefinition,
    /// One for each slot.
    backups: Vec<StoredBackup>,
    /// False if an ID has chosen one of several slots.
    has_all_slots: bool,
    /// The repository of another member.
    from: Option<Repository>,
}

fn parse_choice(text: &str) -> Result<Choice, &'static str> {
    if text.len() >= 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(Choice::Id(text.to_ascii_lowercase()));
    }
    let ago = || {
        jiff::Timestamp::now()
            .checked_sub(kit_graph::parse_duration(text).ok()?)
            .ok()
    };
    let time: Option<jiff::Timestamp> = text
        .parse()
        .or_else(|_| format!("{text}Z").parse())
        .ok()
        .or_else(ago);
    let seconds = time.and_then(|time| u64::try_from(time.as_second()).ok());
    let seconds = seconds.ok_or(
        "expected the ID of a backup, a time such as 2026-11-24T19:30, or an age such as 2h or 30min",
    )?;
    // A list shows whole seconds.
    Ok(Choice::Until(Timestamp::from_millis(seconds * 1000 + 999)))
}

impl DataArgs {
    /// Reads the backup of the Swarm from the repository of a file.
    pub(super) async fn fetch_swarm(
        &self,
        input: &Input,
        console: &mut Console,
    ) -> Result<Backup, Failure> {
        let compiled = input.with_given_secrets(console)?;
        let spec = Revision::of(&compiled.graph)?.spec;
        let help = "no Swarm answers, so add the parameters of `backup`: each as --set NAME=VALUE, \
                    or as --secret NAME=@FILE";
        let settings = spec
            .repository()
            .ok_or_else(|| no_repository(BAD_BACKUP).with_help(help))?;
        let repository =
            settings.open(&spec.cluster, None, &compiled.secrets.into_iter().collect());
        let repository =
            repository.map_err(|error| Failure::new(BAD_BACKUP, error).with_help(help))?;
        ProgressDisplay::of(&spec.moves, async |display| {
            let choice = self.at.as_ref().unwrap_or(&Choice::Latest);
            let archive =
                kit_backup::fetch_swarm(&repository, choice, &|text| display.activity(&text)).await;
            let what = "cannot read the backup of the Swarm";
            Backup::from_archive(&archive.context(BAD_BACKUP, what)?).context(BAD_BACKUP, what)
        })
        .await
    }

    /// Restores `target`, or all lost data. It takes members as they become ready.
    pub(super) async fn restore(
        mut self,
        target: Option<&str>,
        operator: &Operator,
        cluster_args: &ClusterArgs,
        yes: bool,
        console: &mut Console,
    ) -> Result<(), Failure> {
        // Without a target, an ID is that of the Swarm's backup.
        self.at
            .take_if(|at| target.is_none() && matches!(at, Choice::Id(_)));
        let mut jobs = DataJobs::new(operator, cluster_args, DATA_NOT_RESTORED).await?;
        let named = target
            .map(|name| self.resolve(name, &jobs.layout))
            .transpose()?;

        let (mut tried, mut failures) = (BTreeSet::new(), Vec::new());
        while let Some(wanted) = interrupt::or_fail(next_members(
            &mut jobs,
            named.as_ref(),
            &tried,
            &mut failures,
        ))
        .await?
        {
            tried.extend(wanted.keys().cloned());
            let steps = self
                .plan(&wanted, &mut jobs, &mut failures, console)
                .await?;
            if !steps.is_empty() {
                console.print("The services lose what was written after these times. One that runs stops for the exchange of its data, and Kit keeps the former data.")?;
                confirm(console, "Restore?", yes)?;
            }
            let mut failed: Vec<&Step> = Vec::new();
            for step in &steps {
                // The next attempt would put the older backup over this one.
                if let Some(first) = failed.iter().find(|first| first.shares_data_with(step)) {
                    failures.push(format!(
                        "{} waits for {}, with which it shares data",
                        step.service.data.name, first.service.data.name
                    ));
                    continue;
                }
                match step.run(&mut jobs, console).await {
                    Err(Failure::Coded(error, _)) if error.code == DATA_NOT_RESTORED => {
                        failures.push(format!("{} on {}", step.service.data.name, error.message));
                        failed.push(step);
                    }
                    result => result?,
                }
            }
        }
        if self.at.is_some() && !tried.is_empty() && failures.is_empty() {
            console.print(&format!(
                "Later backups stay, and the next restore takes the newest. If this data is \
                 right, run `{}`",
                Kitc::BackUpData
            ))?;
        }
        if tried.is_empty() && failures.is_empty() {
            console.print("no member waits for data")?;
        }
        jobs.conclude("not all data is restored", failures)
    }

    /// Returns the data that a name selects. Only that of a member has a dot.
    fn resolve(&self, name: &str, layout: &DataLayout) -> Result<Wanted, Failure> {
        if let Some(source) = &self.from {
            first_address_in(&layout.spec, source.as_str())?;
        }
        let member_of = |given: &Address| {
            let member = Some(first_address_in(&layout.spec, given.as_str())?)
                .filter(|it| layout.spec.contains(it));
            member.ok_or_else(|| {
                Failure::new(
                    NO_SUCH_MEMBER,
                    format!("cluster {} has no member {given}", layout.spec.cluster),
                )
                .with_help(format!(
                    "`{}` lists the members; a file of `{}` needs --identity",
                    Kitc::Status,
                    Kitc::Backup.name()
                ))
            })
        };
        if name.contains('.') && self.on.is_none() {
            let member = member_of(&name.into())?;
            let Some(services) = layout.lost.get(&member) else {
                return Err(Failure::new(
                    DATA_NOT_RESTORED,
                    format!("{name} waits for no data; nothing was changed"),
                )
                .with_help(format!(
                    "if its disk is lost, `{}` says how it gets a new one; to go back in \
                         time, name a service",
                    Kitc::Status
                )));
            };
            return Ok([(member, services.clone())].into());
        }
        let members = match &self.on {
            Some(member) => Ok(vec![member_of(member)?]),
            None => default_members(
                name,
                &layout.lost,
                &layout.homes,
                self.from.is_some() || self.at.is_some(),
            ),
        };
        let members = members.map_err(|several| {
            let names = several
                .iter()
                .map(|member| member.current(&layout.spec.moves))
                .join(", ");
            Failure::new(
                DATA_NOT_RESTORED,
                format!("{name} has data on {names}; nothing was changed"),
            )
            .with_help("choose one of them with --on")
        })?;
        if members.is_empty() {
            first_address_in(&layout.spec, name)?;
            return Err(no_such_service(name).with_help(format!(
                "`{}` lists the services with data, and --on chooses another member",
                Kitc::Status
            )));
        }
        Ok(members
            .into_iter()
            .map(|member| (member, [name.to_owned()].into()))
            .collect())
    }

    /// Groups the services by their member, and by the other member that has their backups.
    fn by_source<'a>(
        &self,
        wanted: &'a Wanted,
        layout: &DataLayout,
    ) -> BTreeMap<(&'a Address, Option<Address>), Vec<&'a String>> {
        let named_source = self
            .from
            .as_ref()
            .map(|member| member.first(&layout.spec.moves));
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (member, services) in wanted {
            for name in services {
                let source = named_source
                    .as_ref()
                    .or_else(|| layout.predecessor(member, name));
                groups
                    .entry((member, source.cloned()))
                    .or_default()
                    .push(name);
            }
        }
        groups
    }

    /// Chooses and prints the backups.
    async fn plan(
        &self,
        wanted: &Wanted,

        jobs: &mut DataJobs<'_>,
        failures: &mut Vec<String>,
        console: &mut Console,
    ) -> Result<Vec<Step>, Failure> {
        let mut steps = Vec::new();
        for ((member, source), services) in self.by_source(wanted, &jobs.layout) {
            let origin = source
                .iter()
                .map(|source| format!(" from {}", jobs.name_of(source)))
                .join("");
            let from = match source {
                Some(_) => Some(jobs.repository_of(source).await?),
                None => None,
            };
            for name in services.iter().filter(|_| from.is_none()) {
                jobs.mention_former_homes(name, member, console);
            }
            let listed = jobs.run(member, &Job::List { from: from.clone() }).await?;
            let (shown, now) = (jobs.name_of(member), jobs.operator.now().wall);
            failures.extend(
                listed
                    .failures
                    .iter()
                    .map(|why| format!("{shown}{origin}: {why}")),
            );
            for name in services.into_iter().filter(|_| listed.failures.is_empty()) {
                let Some(service) = jobs.layout.definitions.get(name).cloned() else {
                    failures.push(format!(
                        "{shown}: the Swarm has no service {name} with data; deploy it first"
                    ));
                    continue;
                };
                let chosen = match choose(
                    &listed.backups,
                    name,
                    self.at.as_ref().unwrap_or(&Choice::Latest),
                ) {
                    Ok(chosen) => chosen,
                    Err(error) => {
                        failures.push(format!("{shown}{origin}: {error}"));
                        continue;
                    }
                };
                for backup in &chosen {
                    console.print(&printable_line(&format!(
                        "{} on {shown}{origin}: backup {}",
                        backup.name,
                        describe(backup, now)
                    )))?;
                    let mut earlier = listed
                        .backups
                        .iter()
                        .filter(|it| it.name == backup.name && it.number < backup.number);
                    if let Some(larger) = earlier.rfind(|it| backup.has_shrunk_from(it)) {
                        console.warn(&format!(
                            "an earlier backup of {} has more than twice the data: {}",
                            backup.name,
                            describe(larger, now)
                        ));
                    }
                }
                let has_all_slots = !matches!(self.at, Some(Choice::Id(_)))
                    || is_only_slot(chosen[0], &listed.backups);
                steps.push(Step {
                    member: member.clone(),
                    has_all_slots,
                    from: from.clone(),
                    service,
                    backups: chosen.into_iter().cloned().collect(),
                });
            }
        }
        steps.sort_by_key(Step::rank);
        Ok(steps)
    }
}

/// Returns the members that have `lost` a service, or else its only home. The error has those among
/// which a person must choose.
fn default_members(
    service: &str,
    lost: &Wanted,
    homes: &Wanted,
    has_one_source: bool,
) -> Result<Vec<Address>, Vec<Address>> {
    let having = |all: &Wanted| {
        let own = all.iter().filter(|(_, names)| names.contains(service));
        own.map(|(member, _)| member.clone()).collect_vec()
    };
    let (members, needs_one) = match having(lost) {
        held if held.is_empty() => (having(homes), true),
        // A held member may have lost only an earlier copy.
        held if has_one_source => ([held, having(homes)].concat(), true),
        held => (held, false),
    };
    match needs_one && members.len() > 1 {
        true => Err(members),
        false => Ok(members),
    }
}

/// Waits for members that are ready for their restore. `None` if none is left, or none comes.
async fn next_members(
    jobs: &mut DataJobs<'_>,
    named: Option<&Wanted>,
    tried: &BTreeSet<Address>,
    failures: &mut Vec<String>,
) -> Option<Wanted> {
    let (begun, display) = (
        Instant::now(),
        ProgressDisplay::new(&jobs.layout.spec.moves),
    );
    loop {
        let DataLayout {
            lost, absent, spec, ..
        } = &jobs.layout;
        let mut ready = named.unwrap_or(lost).clone();
        ready.retain(|member, _| !tried.contains(member) && !absent.contains(member));
        if !ready.is_empty() {
            return Some(ready);
        }
        let awaited = absent
            .difference(tried)
            .filter(|it| named.is_none_or(|named| named.contains_key(*it)));
        let awaited =
            Some(awaited.map(|it| jobs.name_of(it)).join(", ")).filter(|it| !it.is_empty())?;
        if begun.elapsed() > spec.time_for_starts(JOIN_WITHIN) {
            failures.push(format!(
                "{awaited}: no ready node; `{}` has the reason",
                Kitc::Status
            ));
            return None;
        }
        display.waits_for(&format!(
            "a ready node of {awaited}; `{}` says if that needs you",
            Kitc::Status
        ));
        tokio::time::sleep(POLL_EVERY).await;
        // A manager that joins may cause an election.
        if let Ok(layout) = jobs.operator.data_layout().await {
            jobs.layout = layout;
        }
    }
}

/// True if no other slot of its service has a backup.
fn is_only_slot(chosen: &StoredBackup, all: &[StoredBackup]) -> bool {
    let mut own = all
        .iter()
        .filter(|backup| backup.service() == chosen.service());
    chosen.name == chosen.service() || own.all(|backup| backup.name == chosen.name)
}

impl Step {
    /// Of two services that share a volume, the consistent backup must stay, or else the newer one.
    fn rank(&self) -> (bool, Timestamp) {
        let summary = self.backups[0].summary;
        (summary.consistency != Consistency::Live, summary.taken_at)
    }

    /// Fails if the service has left its member during the restore, which then hit the old copy.
    async fn check_not_moved(&self, jobs: &DataJobs<'_>) -> Result<(), Failure> {
        let name = &self.service.data.name;
        let is_home = |homes: &Wanted| {
            homes
                .get(&self.member)
                .is_some_and(|names| names.contains(name))
        };
        if !is_home(&jobs.layout.homes) {
            return Ok(());
        }
        let homes = jobs.operator.data_layout().await?.homes;
        match homes.iter().find(|(_, names)| names.contains(name)) {
            Some((other, _)) if !is_home(&homes) => {
                let (old, new) = (jobs.name_of(&self.member), jobs.name_of(other));
                let why = format!(
                    "{old}: it has moved to {new} since; repeat this with `--from {old} --on {new}`"
                );
                Err(Failure::new(DATA_NOT_RESTORED, why))
            }
            _ => Ok(()),
        }
    }

    fn shares_data_with(&self, other: &Self) -> bool {
        let mut pairs = self
            .service
            .data
            .mounts
            .iter()
            .cartesian_product(&other.service.data.mounts);
        self.member == other.member
            && pairs.any(|(own, theirs)| own.mount.source == theirs.mount.source)
    }

    async fn run(&self, jobs: &mut DataJobs<'_>, console: &mut Console) -> Result<(), Failure> {
        let (name, shown) = (&self.service.data.name, jobs.name_of(&self.member));
        let mut lacking = BTreeSet::new();
        for backup in &self.backups {
            let job = Job::Restore {
                service: self.service.clone(),
                backup: backup.clone(),
                from: self.from.clone(),
            };
            let outcome = jobs.require(&self.member, &job).await?;
            lacking.extend(outcome.lacking);
            let line = [format!("restored {} on {shown}", backup.name)]
                .into_iter()
                .chain(outcome.notes)
                .join("; ");
            console.print(&printable_line(&line))?;
        }
        self.check_not_moved(jobs).await?;
        if jobs
            .layout
            .lost
            .get(&self.member)
            .is_some_and(|lost| lost.contains(name))
        {
            if !lacking.is_empty() {
                let mounts = lacking.iter().join(" and ");
                let why = format!(
                    "{shown}: the backup has nothing for {mounts}, so the member still takes no task"
                );
                return Err(Failure::new(DATA_NOT_RESTORED, printable_line(&why)));
            }
            if !self.has_all_slots {
                console.print(&format!(
                    "{name} has other slots, so {shown} still takes no task. Restore those, \
                     and run `{}`",
                    Kitc::ResumeRestored(shown.as_str().into(), name.into())
                ))?;
                return console.flush();
            }
            let (changed, left) = jobs
                .operator
                .confirm_restored(
                    &self.member,
                    std::slice::from_ref(name),
                    Some(&jobs.layout.view),
                )
                .await?;
            if left.is_empty() {
                console.print(&format!(
                    "{shown} waits for no more data. A task that runs on another node stays there"
                ))?;
                notices::warn_if_on_hold(
                    jobs.operator,
                    changed.now.value.paused.as_deref(),
                    console,
                )
                .await?;
            }
        }
        console.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn time_of_a_list_chooses_that_backup() {
        for text in [
            "2026-11-24 19:30:00Z",
            "2026-11-24T19:30",
            "2026-11-24T20:30+01:00",
        ] {
            assert_eq!(
                parse_choice(text),
                Ok(Choice::Until(Timestamp::from_millis(1_795_548_600_999)))
            );
        }
        assert_matches!(parse_choice("2d"), Ok(Choice::Until(_)));
        assert!(parse_choice("yesterday").is_err());
    }

    fn backup(name: &str, consistency: Consistency, time: u64) -> StoredBackup {
        let backup = serde_json::json!({
            "id": "", "name": name, "number": 1, "taken_wall_ms": time, "consistency": consistency,
            "bytes": 1, "paths": {}, "origin": "", "settings": "",
        });
        serde_json::from_value(backup).unwrap()
    }

    fn step(volume: &str, consistency: Consistency, time: u64) -> Step {
        let mut mount = kit_model::DataMount::default();
        mount.mount.source = volume.to_owned();
        let data = kit_model::DataService {
            mounts: vec![mount],
            ..Default::default()
        };
        Step {
            member: "db.d1".into(),
            service: ServiceDefinition {
                data,
                template: serde_json::Value::Null,
            },
            backups: vec![backup("db", consistency, time)],
            has_all_slots: true,
            from: None,
        }
    }

    #[test]
    fn one_of_several_slots_is_not_the_whole_service() {
        let all = ["db.1", "db.2", "queue.1", "db"].map(|name| backup(name, Consistency::Dump, 0));
        assert_eq!(
            all.each_ref().map(|chosen| is_only_slot(chosen, &all)),
            [false, false, true, true]
        );
    }

    #[test]
    fn better_backup_of_a_shared_volume_is_restored_last() {
        let [live, older, newer] = [
            (Consistency::Live, 3),
            (Consistency::Dump, 1),
            (Consistency::Stopped, 2),
        ]
        .map(|(consistency, time)| step("shared", consistency, time));
        assert!(live.rank() < older.rank() && older.rank() < newer.rank());
        assert!(live.shares_data_with(&newer));
        assert!(!live.shares_data_with(&step("other", Consistency::Live, 3)));
    }

    #[test]
    fn several_copies_are_restored_together_only_after_their_loss() {
        let both = Wanted::from(
            ["db.d1", "db.d2"].map(|member| (member.into(), ["db".to_owned()].into())),
        );
        let none = Wanted::new();
        assert_eq!(default_members("db", &both, &none, false).unwrap().len(), 2);
        assert!(default_members("db", &none, &both, false).is_err());
        assert!(default_members("db", &both, &none, true).is_err());
        let mut old = both;
        let new = old.split_off(&Address::from("db.d2"));
        assert!(default_members("db", &old, &new, true).is_err());
    }
}
