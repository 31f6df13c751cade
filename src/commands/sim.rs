//! `kitc simulate kill` and its siblings: injects faults into a running
//! simulated cluster, and shows its actual state.

use std::io::Write as _;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use kit_model::{Address, Kitc};
use kit_operator::SimulatedCloud;
use kit_sim::CloudFault;

use crate::cluster::ClusterArgs;
use crate::cluster::addresses::check_full_address;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure};

// Commands for a running simulated cluster.
#[derive(Subcommand)]
pub(crate) enum Verb {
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
#[derive(Args)]
pub(crate) struct TargetArgs {
    /// Machines, such as managers.m1 or workers.1, or `leader`
    #[arg(required = true, value_name = "ADDRESS")]
    addresses: Vec<String>,

    #[command(flatten)]
    cluster_args: ClusterArgs,
}

/// Options of `kitc simulate status`.
#[derive(Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    cluster_args: ClusterArgs,

    /// Also show terminated machines
    #[arg(long)]
    all: bool,
}

impl Verb {
    /// Injects the fault, or prints the state.
    pub(crate) fn run(self, file: Option<PathBuf>, console: &mut Console) -> Result<Exit, Failure> {
        use Target::{Ip, Machine};
        let (on, done, fault) = match self {
            Self::Kill(on) => (on, "killed", Machine(CloudFault::Kill)),
            Self::Stop(on) => (on, "stopped", Machine(CloudFault::Stop)),
            Self::Start(on) => (on, "started", Machine(CloudFault::Start)),
            Self::Reboot(on) => (on, "rebooted", Machine(CloudFault::Reboot)),
            Self::Freeze(on) => (on, "frozen", Machine(CloudFault::Freeze)),
            Self::Thaw(on) => (on, "thawed", Machine(CloudFault::Thaw)),
            Self::Cut(on) => (on, "disconnected", Machine(CloudFault::Cut)),
            Self::Mend(on) => (on, "reconnected", Machine(CloudFault::Mend)),
            Self::LoseVolume(on) => (on, "volume deleted", Machine(CloudFault::LoseVolume)),
            Self::Wipe(on) => (on, "disk erased", Machine(CloudFault::WipeDisk)),
            Self::Impersonate(on) => (
                on,
                "impersonated by a worker",
                Machine(CloudFault::Impersonate),
            ),
            Self::FailDocker(on) => (on, "Docker Engine stopped", Machine(CloudFault::FailDocker)),
            Self::StartDocker(on) => (
                on,
                "Docker Engine started",
                Machine(CloudFault::StartDocker),
            ),
            Self::UnmanagedResource(on) => (
                on,
                "used by an unmanaged machine",
                Ip(CloudFault::UnmanagedResource),
            ),
            Self::Leave(on) => (on, "free again", Ip(CloudFault::RemoveUnmanaged)),
            Self::Status(seen) => return seen.status(file, console),
        };
        let cloud = on.cluster_args.simulated(file, console)?;
        console.moves = cloud.moves()?;
        check_targets_exist(
            &cloud,
            &on.addresses,
            &console.moves,
            matches!(fault, Ip(_)),
        )?;
        for text in &on.addresses {
            let first = console.moves.first(text);
            let target = match fault {
                Machine(fault) => cloud
                    .inject(&first, fault)?
                    .current(&console.moves)
                    .to_string(),
                Ip(fault) => cloud.inject_at_ip(&first, fault)?.to_string(),
            };
            writeln!(console.out(), "{}: {done}", printable(&target))?;
        }
        Ok(Exit::Success)
    }
}

/// A fault, by the kind of its target.
enum Target {
    Machine(fn(Address) -> CloudFault),
    Ip(fn(std::net::IpAddr) -> CloudFault),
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
        check_full_address(text, known.into_iter())?;
        let why = format!("the simulated cloud has no machine {}", printable(text));
        return Err(
            Failure::new(kit_system::codes::SIM_REFUSED, why).with_help(format!(
                "`{}` lists all machines",
                Kitc::SimulatedStatusOfAll
            )),
        );
    }
    Ok(())
}

/// Target for the current Swarm leader.
const LEADER: &str = "leader";

impl StatusArgs {
    fn status(&self, file: Option<PathBuf>, console: &mut Console) -> Result<Exit, Failure> {
        let connection = self.cluster_args.simulated(file, console)?;
        let moves = connection.moves()?;
        for line in connection.truth(self.all)? {
            writeln!(console.out(), "{}", printable(&moves.in_text(&line)))?;
        }
        Ok(Exit::Success)
    }
}
