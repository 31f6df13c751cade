//! `kitc simulate kill` and its siblings: injects faults into a running
//! simulated cluster, and shows its actual state.

use std::io::Write as _;

use clap::{Args, Subcommand};
use kit_model::Address;
use kit_operator::SimulatedCloud;
use kit_sim::CloudFault;

use crate::cluster::ClusterArgs;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure};

/// Inject faults into a simulated cluster, or show its actual state
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc simulate kill leader
  kitc simulate cut managers.m2        disconnect it from the other machines, not from the cloud
  kitc simulate lose-volume managers.m3
  kitc simulate status

An address is a machine, such as managers.m1 or workers.1, or `leader`.")]
pub(crate) struct Sim {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Terminate machines, as if their host had failed
    Kill(TargetArgs),
    /// Stop machines
    Stop(TargetArgs),
    /// Start stopped machines
    Start(TargetArgs),
    /// Reboot machines
    Reboot(TargetArgs),
    /// Freeze machines; the cloud still reports them as running
    Freeze(TargetArgs),
    /// Let frozen machines continue
    Thaw(TargetArgs),
    /// Disconnect machines from all others, but not from the cloud
    Cut(TargetArgs),
    /// Reconnect machines
    Mend(TargetArgs),
    /// Destroy the volumes of members
    LoseVolume(TargetArgs),
    /// Erase the disks of members; this takes effect at their next boot
    Wipe(TargetArgs),
    /// Assign the IP addresses of members to unmanaged machines, where they are free
    UnmanagedResource(TargetArgs),
    /// Remove these unmanaged machines
    Leave(TargetArgs),
    /// Let a worker's Docker Engine claim the identity of a manager
    Impersonate(TargetArgs),
    /// Stop the Docker Engines of machines
    FailDocker(TargetArgs),
    /// Start the Docker Engines of machines
    StartDocker(TargetArgs),
    /// Show the actual machines, voters and volumes
    Status(StatusArgs),
}

/// Targets of a fault.
#[derive(Debug, Args)]
struct TargetArgs {
    /// Machines, such as managers.m1 or workers.1, or `leader`
    #[arg(required = true, value_name = "ADDRESS")]
    addresses: Vec<String>,

    #[command(flatten)]
    cluster_args: ClusterArgs,
}

/// Options of `kitc simulate status`.
#[derive(Debug, Args)]
struct StatusArgs {
    #[command(flatten)]
    cluster_args: ClusterArgs,

    /// Also show terminated machines
    #[arg(long)]
    all: bool,
}

impl Sim {
    /// Injects the fault, or prints the state.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Kill(on) => on.inject("killed", CloudFault::Kill, console),
            Verb::Stop(on) => on.inject("stopped", CloudFault::Stop, console),
            Verb::Start(on) => on.inject("started", CloudFault::Start, console),
            Verb::Reboot(on) => on.inject("rebooted", CloudFault::Reboot, console),
            Verb::Freeze(on) => on.inject("frozen", CloudFault::Freeze, console),
            Verb::Thaw(on) => on.inject("thawed", CloudFault::Thaw, console),
            Verb::Cut(on) => on.inject("disconnected", CloudFault::Cut, console),
            Verb::Mend(on) => on.inject("reconnected", CloudFault::Mend, console),
            Verb::LoseVolume(on) => on.inject("volume deleted", CloudFault::LoseVolume, console),
            Verb::Wipe(on) => on.inject("disk erased", CloudFault::WipeDisk, console),
            Verb::Impersonate(on) => {
                on.inject("impersonated by a worker", CloudFault::Impersonate, console)
            }
            Verb::FailDocker(on) => {
                on.inject("Docker Engine stopped", CloudFault::FailDocker, console)
            }
            Verb::StartDocker(on) => {
                on.inject("Docker Engine started", CloudFault::StartDocker, console)
            }
            Verb::UnmanagedResource(on) => on.inject_at_ip(
                "used by an unmanaged machine",
                CloudFault::UnmanagedResource,
                console,
            ),
            Verb::Leave(on) => on.inject_at_ip("free again", CloudFault::RemoveUnmanaged, console),
            Verb::Status(seen) => seen.status(console),
        }
    }
}

impl TargetArgs {
    fn inject(
        &self,
        done: &str,
        fault: fn(Address) -> CloudFault,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let connection = self.cluster_args.simulated()?;
        console.moves = connection.moves()?;
        check_targets_exist(&connection, &self.addresses, &console.moves, false)?;
        for text in &self.addresses {
            let address = connection.inject(&console.moves.first(text), fault)?;
            let address = address.current(&console.moves);
            writeln!(console.out(), "{}: {done}", printable(address.as_str()))?;
        }
        Ok(Exit::Success)
    }

    fn inject_at_ip(
        &self,
        done: &str,
        fault: fn(std::net::IpAddr) -> CloudFault,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let connection = self.cluster_args.simulated()?;
        console.moves = connection.moves()?;
        check_targets_exist(&connection, &self.addresses, &console.moves, true)?;
        for text in &self.addresses {
            let ip = connection.inject_at_ip(&console.moves.first(text), fault)?;
            writeln!(console.out(), "{ip}: {done}")?;
        }
        Ok(Exit::Success)
    }
}

/// Fails if a target never existed, before any fault is injected. `ips_too` allows IP addresses.
fn check_targets_exist(
    connection: &SimulatedCloud,
    texts: &[String],
    moves: &kit_graph::Moves,
    ips_too: bool,
) -> Result<(), Failure> {
    let known = Vec::from_iter(connection.addresses()?.iter().map(|it| it.current(moves)));
    for text in texts {
        let address = Address::new(moves.current(&moves.first(text)));
        let is_ip = ips_too && text.parse::<std::net::IpAddr>().is_ok();
        if text == LEADER || is_ip || known.contains(&address) {
            continue;
        }
        let of_group: Vec<&str> = known
            .iter()
            .filter(|one| one.group() == text)
            .map(Address::as_str)
            .collect();
        let failure = |why: String| Failure::new(kit_system::codes::SIM_REFUSED, why);
        if !of_group.is_empty() {
            let listed = &of_group[..of_group.len().min(MAX_NAMED)];
            let rest = if of_group.len() > MAX_NAMED {
                " …"
            } else {
                ""
            };
            return Err(
                failure(format!("{} is a group, not a machine", printable(text)))
                    .with_help(format!("its machines are {}{rest}", listed.join(" "))),
            );
        }
        let near = known.iter().map(Address::as_str).chain([LEADER]);
        let near = near
            .map(|one| (strsim::damerau_levenshtein(one, text), one))
            .min();
        let unknown = failure(format!(
            "the simulated cloud has no machine {}",
            printable(text)
        ));
        return Err(match near {
            // Suggest an address if at most a third of the text differs.
            Some((distance, one)) if distance <= text.chars().count().div_ceil(3) => {
                unknown.with_help(format!("did you mean {one}?"))
            }
            _ => unknown.with_help("`kitc simulate status --all` lists all machines"),
        });
    }
    Ok(())
}

/// Target for the current Swarm leader.
const LEADER: &str = "leader";

/// Maximum number of machines that a message lists.
const MAX_NAMED: usize = 8;

impl StatusArgs {
    fn status(&self, console: &mut Console) -> Result<Exit, Failure> {
        let connection = self.cluster_args.simulated()?;
        let moves = connection.moves()?;
        for line in connection.truth(self.all)? {
            writeln!(console.out(), "{}", printable(&moves.in_text(&line)))?;
        }
        Ok(Exit::Success)
    }
}
