//! Boots of the managers that an operator creates in a cloud. No leader hears from these machines,
//! so the operator reads their console output or asks them, and sends `kitc` to those that
//! cannot download it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{Address, Inventory, Kitc, Machine, MachineId, MachineState};
use kit_provider::user_data::{WAITS_FOR_PROGRAM, WRITE_SECRETS};
use kit_provider::{AccessError, Transport as _};
use kit_system::console::{BootState, ConsoleLog};
use kit_system::machine_program::{Architecture, MachineProgram};
use kit_system::own_program::KITC;
use kit_system::process::RootCommand;
use kit_system::ssh::{SharedLogin, SshLogin};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::Driver;
use super::launches::SeenTerminations;
use crate::{Operator, Result, Route};

/// Time for which a problem must last before the command ends. A machine repeats a failed boot
/// after 15 s, so one failure of a package mirror ends nothing.
const PATIENCE: Duration = Duration::from_secs(25);

/// The same for a console output that cannot be read. A machine that can download `kitc` boots in
/// this time without the operator.
const BLIND_PATIENCE: Duration = Duration::from_secs(300);

/// Help after a login to a new machine has failed.
pub(crate) const LOGIN_HELP: &str = "a machine needs a minute to start. ssh needs the private key of one of its SSH keys, and its SSH port (22, or `ssh_port`) must be open for this computer's address";

/// Observations of booting machines.
#[derive(Default)]
pub(crate) struct BootWatch {
    /// First observation of a problem.
    problem_since: BTreeMap<MachineId, Instant>,
    /// Machines that got `kitc`. Their console output may lag.
    supplied: BTreeSet<MachineId>,
    /// First managers that got the secrets of the cluster.
    with_secrets: BTreeSet<MachineId>,
    /// Machines whose last login has failed.
    pub(crate) unreachable: BTreeSet<MachineId>,
    /// Machines whose boot has ended.
    booted: BTreeSet<MachineId>,
    /// Members whose machine runs `kitc`, as far as the operator can know. They no longer need it.
    pub(crate) started: BTreeSet<Address>,
    /// Logins that have worked. A machine is asked every two seconds until its boot ends.
    logins: BTreeMap<MachineId, (SshLogin, SharedLogin)>,
    terminations: SeenTerminations,
}

impl<'a> Driver<'a> {
    /// Reads the console output of the running managers, and sends `kitc` to those that wait for
    /// it. Returns the problem of one.
    ///
    /// # Errors
    /// If a problem has lasted for [`PATIENCE`], and those of [`Operator::check_launches`].
    pub(crate) async fn watch_boots(&mut self, inventory: &Inventory) -> Result<Option<String>> {
        self.watch_boots_of(self.spec.managers(), inventory).await
    }

    /// The same for only some managers.
    pub(crate) async fn watch_boots_of(
        &mut self,
        managers: &[Address],
        inventory: &Inventory,
    ) -> Result<Option<String>> {
        self.operator
            .check_launches(inventory, &mut self.boots.terminations, self.progress)?;
        let members = managers.iter();
        let machines = members.flat_map(|address| inventory.machines_of(address));
        let mut first_problem = None;
        for machine in machines.filter(|machine| machine.state == MachineState::Running) {
            if self.supplies_through_api() {
                if let Err(why) = self.supply(inventory, machine).await {
                    let address = &machine.ownership.address;
                    first_problem.get_or_insert(format!("the boot of {address}: {why}"));
                }
                continue;
            }
            let Err(problem) = self.watch_boot(inventory, machine).await else {
                continue;
            };
            let patience = if problem.code == codes::PROVIDER_FAILED {
                BLIND_PATIENCE
            } else {
                PATIENCE
            };
            if self
                .boots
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

    /// Sends `kitc` to a manager that waits for it. [`Self::watch_boots`] reports its problems later.
    pub(crate) async fn supply_early(&mut self, manager: &Address, inventory: &Inventory) {
        let Some(machine) = inventory.running_machine_of(manager) else {
            return;
        };
        if self.supplies_through_api() {
            let _ = self.supply(inventory, machine).await;
        } else if self.operator.route() == Route::ProviderOnly
            && !self.boots.started.contains(manager)
        {
            let _ = self.watch_boot(inventory, machine).await;
        }
    }

    async fn watch_boot(&mut self, inventory: &Inventory, machine: &Machine) -> Result<()> {
        let (id, address) = (&machine.id, &machine.ownership.address);
        if self.boots.booted.contains(id) {
            return Ok(());
        }
        let log = self.read_boot(inventory, machine).await?;
        if !matches!(log.state, BootState::Unknown | BootState::WaitingForProgram) {
            self.boots.started.insert(address.clone());
        }
        match log.state {
            BootState::WaitingForProgram if !self.boots.supplied.contains(id) => {
                let port = kit_provider::ssh_port(self.spec, address);
                self.send_program(inventory, machine).await.map_err(|why| {
                    self.boots.logins.remove(id);
                    OperatorError::caused_by(codes::NOT_REACHABLE, format!("cannot send kitc to {address}"), why).with_help(format!(
                        "ssh needs the private key for the machine, and port {port} must be open for this computer's address. Correct \
                         that and run the same command again, or add `kitc = {{ url, sha256 }}` to the machine",
                    ))
                })?;

                self.boots.supplied.insert(id.clone());
                self.boots.problem_since.remove(id);
            }
            BootState::Failed => {
                let error = OperatorError::new(
                    codes::NOT_FORMED,
                    format!("{address} cannot boot on machine {id}"),
                );
                let setup_for = self
                    .spec
                    .machine_of(address)
                    .and_then(|it| it.properties.get("setup_for")?.as_str());
                let next = match setup_for {
                    Some("new") => format!(
                        "run `{}`, which keeps the volumes, and `{}`",
                        Kitc::Destroy,
                        Kitc::Apply
                    ),
                    _ => format!("run `{}` again: it replaces the machine", Kitc::Apply),
                };
                let help = format!(
                    "`{}` shows more. If the file is wrong, correct it and {next}",
                    Kitc::Logs(address.into())
                );
                return Err(error.with_causes(log.messages).with_help(help));
            }
            BootState::Booted => drop(self.boots.booted.insert(id.clone())),
            BootState::Unknown | BootState::WaitingForProgram | BootState::Booting => {}
        }
        Ok(())
    }

    /// Returns the state of a machine's boot. It is unknown after an error that may end by itself.
    async fn read_boot(&mut self, inventory: &Inventory, machine: &Machine) -> Result<ConsoleLog> {
        let (id, address) = (&machine.id, &machine.ownership.address);
        if let Some(console) = self.operator.provider().console() {
            return match self.operator.within_time_limit(console.output(id)).await {
                Ok(output) => Ok(ConsoleLog::parse(&output)),
                Err(error) if error.is_permanent => {
                    let what = format!("cannot watch the boot of {address}");
                    let blind =
                        OperatorError::caused_by(codes::PROVIDER_FAILED, what, error.clone());
                    Err(self.operator.with_remedy(blind, &error.code))
                }
                Err(_) => Ok(ConsoleLog::default()),
            };
        }
        let details = inventory.details.get(id.as_str());
        if details.is_none_or(|details| details.login.is_none()) {
            return Ok(ConsoleLog::default());
        }
        match self.ask_for_boot(inventory, machine).await {
            Ok(log) => {
                if self.boots.unreachable.remove(id) {
                    self.boots.problem_since.remove(id);
                }
                Ok(log)
            }
            Err(why) => {
                self.boots.logins.remove(id);
                self.boots.unreachable.insert(id.clone());
                // One manager that hangs must not end the recovery of the others.
                if inventory.has_joined(address) {
                    self.boots.problem_since.remove(id);
                }
                let what = format!("cannot log in to {address} yet");
                Err(OperatorError::caused_by(codes::PROVIDER_FAILED, what, why)
                    .with_help(LOGIN_HELP))
            }
        }
    }

    /// Asks a machine for the state of its boot, and sends the first manager its secrets.
    async fn ask_for_boot(
        &mut self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<ConsoleLog, AccessError> {
        let way = self.way_to(inventory, machine).await?;
        let script = format!(
            "[ -e /var/lib/kit/boot.json ] || exit 0; if {WAITS_FOR_PROGRAM}; then echo waits; else {KITC} boot --last-error; fi; true"
        );
        let shell = RootCommand::new(&["sh"]).with_input(script.as_bytes());
        let output = way.run(shell).await?;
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
        let is_first = self
            .spec
            .seed()
            .is_some_and(|it| it.address == machine.ownership.address);
        if is_first
            && !kit_planner::is_formed(inventory)
            && !self.boots.with_secrets.contains(&machine.id)
            && let Some(secrets) = self.operator.creation().and_then(|it| it.first_secrets())
        {
            let write = RootCommand::script(WRITE_SECRETS, &[]);
            way.run(write.with_input(&secrets.to_json())).await?;
            self.boots.with_secrets.insert(machine.id.clone());
        }
        Ok(ConsoleLog {
            state,
            messages,
            ..ConsoleLog::default()
        })
    }

    async fn send_program(
        &mut self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<(), AccessError> {
        let way = self.way_to(inventory, machine).await?;
        let output = way.run(RootCommand::architecture()).await?;
        let program = MachineProgram::find(&Architecture::from_output(&output))?;
        let path = program.path()?;
        let install = RootCommand::install_kitc(&path, program.sha256(), false);
        way.run(install).await?;
        let address = &machine.ownership.address;
        self.progress.step(&format!("{address}: sent kitc"));
        Ok(())
    }

    /// Sends a machine what it waits for, through the cloud's API. Returns why that must be tried
    /// again. The cluster's status shows the rest of such a boot.
    async fn supply(
        &mut self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<(), AccessError> {
        if self.boots.supplied.contains(&machine.id) {
            return Ok(());
        }
        match self.ask_for_boot(inventory, machine).await?.state {
            BootState::Unknown => return Err("its user data has not started kitc yet".into()),
            BootState::WaitingForProgram => self.send_program(inventory, machine).await?,
            BootState::Booting | BootState::Booted | BootState::Failed => {}
        }
        self.boots.supplied.insert(machine.id.clone());
        Ok(())
    }

    pub(crate) fn supplies_through_api(&self) -> bool {
        let bootstrap = self.operator.creation();
        bootstrap.is_some_and(|it| it.is_supplied_through_api())
    }

    async fn way_to(
        &mut self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<Way<'a>, AccessError> {
        if self.supplies_through_api() {
            return Ok(Way::Api(self.operator, machine.ownership.address.clone()));
        }
        if let Some((login, _)) = self.boots.logins.get(&machine.id) {
            return Ok(Way::Login(Box::new(login.clone())));
        }
        let (login, shared) = self.operator.shared_login(inventory, machine).await?;
        self.boots
            .logins
            .insert(machine.id.clone(), (login.clone(), shared));
        Ok(Way::Login(Box::new(login)))
    }
}

/// Access to a booting machine. A login is kept, because each search for one costs API requests.
enum Way<'a> {
    Api(&'a Operator, Address),
    Login(Box<SshLogin>),
}

impl Way<'_> {
    async fn run(&self, command: RootCommand<'_>) -> Result<Vec<u8>, AccessError> {
        match self {
            Self::Api(operator, member) => operator.run(member, command).await,
            Self::Login(login) => Ok(login.run(command).await?),
        }
    }
}
