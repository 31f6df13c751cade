//! Boots of the managers that an operator creates in a cloud. No leader hears from these machines,
//! so the operator reads their console output or asks them over SSH, and sends `kitc` to those that
//! cannot download it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use std::time::Duration;

use kit_model::{Address, Inventory, Machine, MachineId, MachineState, RevisionId, Spec};
use kit_provider::AccessError;
use kit_provider::user_data::{WAITS_FOR_PROGRAM, WRITE_SECRETS};
use kit_system::console::{BootState, ConsoleLog};
use kit_system::machine_program::MachineProgram;
use kit_system::own_program::KITC;
use kit_system::ssh::{SshLogin, working_login};
use kit_system::{OperatorError, atomic_file, codes, private_directory};
use tokio::time::Instant;

use crate::launches::SeenTerminations;
use crate::logins::Logins;
use crate::{Operator, Progress};

/// Time for which a problem must last before the command ends. A machine repeats a failed boot
/// after 15 s, so one failure of a package mirror ends nothing.
const PATIENCE: Duration = Duration::from_secs(25);

/// The same for a console output that cannot be read. A machine that can download `kitc` boots in
/// this time without the operator.
const BLIND_PATIENCE: Duration = Duration::from_secs(300);

/// File in a cluster's directory with the revisions that this computer has given to a first
/// manager, one a line.
const FIRST_REVISIONS: &str = "first-revisions";

/// Help after a login to a new machine has failed.
pub(crate) const LOGIN_HELP: &str = "a machine needs a minute to start. ssh needs the private key of one of its SSH keys, and port 22 must be open for this computer's address";

/// Observations of booting machines.
#[derive(Debug, Default)]
pub(crate) struct BootWatch {
    /// First observation of a problem.
    problem_since: BTreeMap<MachineId, Instant>,
    /// Machines that got `kitc`. Their console output may lag.
    supplied: BTreeSet<MachineId>,
    /// First managers that got the secrets of the cluster over SSH.
    with_secrets: BTreeSet<MachineId>,
    /// Machines whose last login has failed.
    unreachable: BTreeSet<MachineId>,
    /// Machines whose boot has ended.
    booted: BTreeSet<MachineId>,
    /// Members whose machine runs `kitc`, as far as the operator can know.
    started: BTreeSet<Address>,
    terminations: SeenTerminations,
}

impl BootWatch {
    /// True if the machine of `member` no longer needs the operator.
    pub(crate) fn has_started(&self, member: &Address) -> bool {
        self.started.contains(member)
    }
}

impl Operator {
    /// Reads the console output of the running managers, and sends `kitc` to those that wait for
    /// it. Returns the problem of one.
    ///
    /// # Errors
    /// If a problem has lasted for [`PATIENCE`], and those of [`Self::check_launches`].
    pub(crate) async fn watch_boots(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        watch: &mut BootWatch,
        progress: &dyn Progress,
    ) -> Result<Option<String>, OperatorError> {
        self.check_launches(inventory, &mut watch.terminations, progress)?;
        let members = spec.managers().iter();
        let machines = members.flat_map(|address| inventory.machines_of(address));
        let mut first_problem = None;
        for machine in machines.filter(|machine| machine.state == MachineState::Running) {
            let Err(problem) = self
                .watch_boot(spec, inventory, machine, watch, progress)
                .await
            else {
                continue;
            };
            let patience = if problem.code == codes::PROVIDER_SILENT {
                BLIND_PATIENCE
            } else {
                PATIENCE
            };
            if watch
                .problem_since
                .entry(machine.id.clone())
                .or_insert_with(Instant::now)
                .elapsed()
                >= patience
            {
                return Err(problem);
            }
            first_problem.get_or_insert(problem.in_one_line());
        }
        Ok(first_problem)
    }

    async fn watch_boot(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        machine: &Machine,
        watch: &mut BootWatch,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let (id, address) = (&machine.id, &machine.ownership.address);
        if watch.booted.contains(id) {
            return Ok(());
        }
        let log = self.read_boot(spec, inventory, machine, watch).await?;
        if !matches!(log.state, BootState::Unknown | BootState::WaitingForProgram) {
            watch.started.insert(address.clone());
        }
        match log.state {
            BootState::WaitingForProgram if !watch.supplied.contains(id) => {
                self.send_program(inventory, machine).await.map_err(|why| {
                    OperatorError::new(codes::NOT_REACHABLE, format!("cannot send kitc to {address}: {why}")).with_help(
                        "ssh needs the private key for the machine, and port 22 must be open for this computer's address. Correct \
                         that and run the same command again, or add `kitc = { url, sha256 }` to the machine",
                    )
                })?;
                progress.step(&format!("{address}: sent kitc over SSH"));
                watch.supplied.insert(id.clone());
                watch.problem_since.remove(id);
            }
            BootState::Failed => {
                let error = OperatorError::new(
                    codes::NOT_FORMED,
                    format!("{address} cannot boot on machine {id}"),
                );
                let setup_for = spec
                    .machine_of(address)
                    .and_then(|it| it.properties.get("setup_for")?.as_str());
                let next = match setup_for {
                    Some("new") => "run `kitc destroy`, which keeps the volumes, and `kitc apply`",
                    _ => "run `kitc apply` again: it replaces the machine",
                };
                let help = format!(
                    "`kitc logs {address}` shows more. If the file is wrong, correct it and {next}"
                );
                return Err(error.with_causes(log.messages).with_help(help));
            }
            BootState::Booted => drop(watch.booted.insert(id.clone())),
            BootState::Unknown | BootState::WaitingForProgram | BootState::Booting => {}
        }
        Ok(())
    }

    /// Returns the state of a machine's boot. It is unknown after an error that may end by itself.
    async fn read_boot(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        machine: &Machine,
        watch: &mut BootWatch,
    ) -> Result<ConsoleLog, OperatorError> {
        let (id, address) = (&machine.id, &machine.ownership.address);
        if let Some(console) = self.provider().console() {
            return match self.within_time_limit(console.output(id)).await {
                Ok(output) => Ok(ConsoleLog::parse(&output)),
                Err(error) if error.is_permanent => Err(self
                    .provider_error(&error)
                    .about(format!("cannot watch the boot of {address}: {error}"))),
                Err(_) => Ok(ConsoleLog::default()),
            };
        }
        let details = inventory.details.get(id.as_str());
        if details.is_none_or(|details| details.login.is_none()) {
            return Ok(ConsoleLog::default());
        }
        match self
            .read_boot_over_ssh(spec, inventory, machine, watch)
            .await
        {
            Ok(log) => {
                if watch.unreachable.remove(id) {
                    watch.problem_since.remove(id);
                }
                Ok(log)
            }
            Err(why) => {
                watch.unreachable.insert(id.clone());
                // One manager that hangs must not end the recovery of the others.
                if inventory.has_joined(address) {
                    watch.problem_since.remove(id);
                }
                let why = format!("cannot log in to {address} yet: {why}");
                Err(OperatorError::new(codes::PROVIDER_SILENT, why).with_help(LOGIN_HELP))
            }
        }
    }

    /// Asks a machine for the state of its boot, and sends the first manager its secrets.
    async fn read_boot_over_ssh(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        machine: &Machine,
        watch: &mut BootWatch,
    ) -> Result<ConsoleLog, AccessError> {
        let logins = Logins::of(&self.connection);
        let login = logins.working(inventory, machine).await;
        let login = login.map_err(AccessError::other)?;
        let script = format!(
            "[ -e /var/lib/kit/boot.json ] || exit 0; if {WAITS_FOR_PROGRAM}; then echo waits; else {KITC} boot --last-error; fi; true"
        );
        let output = login.pipe_as_root("sh", script.as_bytes()).await?;
        let output = String::from_utf8_lossy(&output);
        // A login shell may print lines before it.
        let answer = output.lines().last().unwrap_or_default();
        let (state, messages) = match serde_json::from_str::<Option<String>>(answer) {
            Ok(Some(error)) => (
                BootState::Failed,
                vec![error.replace(char::is_control, " ")],
            ),
            Ok(None) => (BootState::Booting, Vec::new()),
            Err(_) if answer == "waits" => (BootState::WaitingForProgram, Vec::new()),
            Err(_) => return Ok(ConsoleLog::default()),
        };
        let is_first = spec
            .seed()
            .is_some_and(|it| it.address == machine.ownership.address);
        if is_first
            && !kit_planner::is_formed(inventory)
            && !watch.with_secrets.contains(&machine.id)
            && let Some(secrets) = self
                .connection
                .bootstrap()
                .and_then(|it| it.first_secrets())
        {
            let line = format!("sh -c '{WRITE_SECRETS}'");
            login.pipe_as_root(&line, &secrets.to_json()).await?;
            watch.with_secrets.insert(machine.id.clone());
        }
        Ok(ConsoleLog {
            state,
            messages,
            ..ConsoleLog::default()
        })
    }

    async fn send_program(
        &self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<(), AccessError> {
        let login = Logins::of(&self.connection)
            .working(inventory, machine)
            .await
            .map_err(AccessError::other)?;
        let program = MachineProgram::find(&login.architecture().await?)?;
        let path = program.path()?;
        Ok(login.install_kitc(&path, program.sha256(), false).await?)
    }

    /// Sends the running managers what they wait for, if the provider runs commands on them.
    /// Returns what one of them still lacks.
    pub(crate) async fn supply_managers(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        progress: &dyn Progress,
    ) -> Option<String> {
        let bootstrap = self.connection.bootstrap()?;
        bootstrap
            .supply_managers(spec, inventory, &|line| progress.step(line))
            .await
    }

    /// Records that this computer gives `revision` to the first manager. After an error, a later
    /// `kitc apply` must be repeated once.
    pub(crate) fn note_first_revision(&self, revision: &RevisionId) {
        let directory = self.connection.directory();
        let (path, line) = (directory.join(FIRST_REVISIONS), format!("{revision}\n"));
        let _ = private_directory::create(directory)
            .and_then(|()| atomic_file::append(&path, line.as_bytes()));
    }

    /// True if this computer has given `revision` to the first manager in a cloud, perhaps before
    /// the operator corrected the file.
    #[must_use]
    pub fn has_sent_first(&self, revision: &RevisionId) -> bool {
        let sent = fs::read_to_string(self.connection.directory().join(FIRST_REVISIONS))
            .unwrap_or_default();
        sent.lines().any(|line| line == revision.as_str())
    }

    /// Returns the login to a machine of a cloud, by the same kind of address as that of the
    /// manager in use. None if the provider does not show its host key.
    pub async fn login_to(&self, inventory: &Inventory, machine: &Machine) -> Option<SshLogin> {
        let mut logins = Logins::of(&self.connection)
            .all(inventory, machine)
            .await
            .ok()?;
        let Some(manager) = self.connection.found_login() else {
            // If none works, ssh shows the error of the best one, or asks for a passphrase.
            return working_login(logins.clone())
                .await
                .ok()
                .or_else(|| logins.into_iter().next());
        };
        // None for an instance ID.
        let is_private = |login: &SshLogin| {
            let ip = login.host().parse().ok()?;
            Some(
                inventory
                    .machines
                    .iter()
                    .any(|machine| machine.ip == Some(ip)),
            )
        };
        if let Some(index) = logins
            .iter()
            .position(|login| is_private(login) == is_private(&manager))
        {
            return Some(logins.swap_remove(index));
        }
        manager.add_to_known_hosts().await;
        Some(
            logins
                .into_iter()
                .find(|login| is_private(login) == Some(true))?
                .through(&manager),
        )
    }
}
