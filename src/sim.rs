//! `kitc sim`: injects faults into a running simulated cluster, and shows its actual state.

use std::io::Write as _;

use clap::{Args, Subcommand};
use kit_lang::Code;
use kit_model::Address;
use kit_runtime::SimulatedBackend;
use kit_sim::CloudFault;

use crate::cluster::ClusterArgs;
use crate::console::Console;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::printable::printable;

/// Inject faults into a simulated cluster, or show its actual state
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc sim kill leader
  kitc sim cut managers.m2        disconnect it from the other machines, not from the cloud
  kitc sim lose-volume managers.m3
  kitc sim status

An address is a machine, such as managers.m1 or workers.1, or `leader`.")]
pub(crate) struct Sim {
    #[command(subcommand)]
    deed: Deed,
}

#[derive(Debug, Subcommand)]
enum Deed {
    /// Terminate machines, as if their host had failed
    Kill(On),
    /// Stop machines
    Stop(On),
    /// Start stopped machines
    Start(On),
    /// Reboot machines
    Reboot(On),
    /// Freeze machines; the cloud still reports them as running
    Freeze(On),
    /// Let frozen machines continue
    Thaw(On),
    /// Disconnect machines from all others, but not from the cloud
    Cut(On),
    /// Reconnect machines
    Mend(On),
    /// Destroy the volumes of members
    LoseVolume(On),
    /// Erase the disks of members; this takes effect at their next boot
    Wipe(On),
    /// Assign the IP addresses of members to unmanaged machines, where they are free
    UnmanagedResource(On),
    /// Remove these unmanaged machines
    Leave(On),
    /// Let a worker's Docker Engine claim the identity of a manager
    Impersonate(On),
    /// Stop the Docker Engines of machines
    FailDocker(On),
    /// Start the Docker Engines of machines
    StartDocker(On),
    /// Show the actual machines, voters and volumes
    Status(Seen),
}

/// Targets of a fault.
#[derive(Debug, Args)]
struct On {
    /// Machines, such as managers.m1 or workers.1, or `leader`
    #[arg(required = true, value_name = "ADDRESS")]
    addresses: Vec<String>,

    #[command(flatten)]
    place: ClusterArgs,
}

/// Options of `kitc sim status`.
#[derive(Debug, Args)]
struct Seen {
    #[command(flatten)]
    place: ClusterArgs,

    /// Also show terminated machines
    #[arg(long)]
    all: bool,
}

impl Sim {
    /// Injects the fault, or prints the state.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.deed {
            Deed::Kill(on) => on.hurt("killed", CloudFault::Kill, console),
            Deed::Stop(on) => on.hurt("stopped", CloudFault::Stop, console),
            Deed::Start(on) => on.hurt("started", CloudFault::Start, console),
            Deed::Reboot(on) => on.hurt("rebooted", CloudFault::Reboot, console),
            Deed::Freeze(on) => on.hurt("frozen", CloudFault::Freeze, console),
            Deed::Thaw(on) => on.hurt("thawed", CloudFault::Thaw, console),
            Deed::Cut(on) => on.hurt("disconnected", CloudFault::Cut, console),
            Deed::Mend(on) => on.hurt("reconnected", CloudFault::Mend, console),
            Deed::LoseVolume(on) => on.hurt("volume deleted", CloudFault::LoseVolume, console),
            Deed::Wipe(on) => on.hurt("disk erased", CloudFault::WipeDisk, console),
            Deed::Impersonate(on) => on.hurt("impersonated by a worker", CloudFault::Impersonate, console),
            Deed::FailDocker(on) => on.hurt("Docker Engine stopped", CloudFault::FailDocker, console),
            Deed::StartDocker(on) => on.hurt("Docker Engine started", CloudFault::StartDocker, console),
            Deed::UnmanagedResource(on) => {
                on.strange("used by an unmanaged machine", CloudFault::UnmanagedResource, console)
            }
            Deed::Leave(on) => on.strange("free again", CloudFault::RemoveStranger, console),
            Deed::Status(seen) => seen.status(console),
        }
    }
}

impl On {
    fn hurt(&self, done: &str, hurt: fn(Address) -> CloudFault, console: &mut Console) -> Result<Exit, Failure> {
        let backend = self.place.simulated()?;
        refuse_strange(&backend, &self.addresses, false)?;
        for text in &self.addresses {
            let address = backend.hurt(text, hurt)?;
            writeln!(console.out(), "{}: {done}", printable(address.as_str()))?;
        }
        Ok(Exit::Fine)
    }

    fn strange(
        &self,
        done: &str,
        hurt: fn(std::net::IpAddr) -> CloudFault,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let backend = self.place.simulated()?;
        refuse_strange(&backend, &self.addresses, true)?;
        for text in &self.addresses {
            let ip = backend.hurt_ip(text, hurt)?;
            writeln!(console.out(), "{ip}: {done}")?;
        }
        Ok(Exit::Fine)
    }
}

/// Fails if a target never existed, before any fault is injected. `ips_too` allows IP addresses.
fn refuse_strange(backend: &SimulatedBackend, texts: &[String], ips_too: bool) -> Result<(), Failure> {
    let known = backend.addresses()?;
    for text in texts {
        let address = Address::from(text.as_str());
        let is_ip = ips_too && text.parse::<std::net::IpAddr>().is_ok();
        if text == LEADER || is_ip || known.contains(&address) {
            continue;
        }
        let of_group: Vec<&str> = known.iter().filter(|one| one.group() == text).map(Address::as_str).collect();
        let failure = |why: String| Failure::new(Code(kit_runtime::codes::SIM_REFUSED), why);
        if !of_group.is_empty() {
            let listed: Vec<&str> = of_group.iter().take(MAX_NAMED).copied().collect();
            let rest = if of_group.len() > MAX_NAMED { " …" } else { "" };
            return Err(failure(format!("{} is a group, not a machine", printable(text)))
                .with_help(format!("its machines are {}{rest}", listed.join(" "))));
        }
        let near = known.iter().map(Address::as_str).chain([LEADER]);
        let near = near.map(|one| (strsim::damerau_levenshtein(one, text), one)).min();
        let strange = failure(format!("the simulated cloud has no machine {}", printable(text)));
        return Err(match near {
            // Suggest an address if at most a third of the text differs.
            Some((distance, one)) if distance <= text.chars().count().div_ceil(3) => {
                strange.with_help(format!("did you mean {one}?"))
            }
            _ => strange.with_help("`kitc sim status --all` lists all machines"),
        });
    }
    Ok(())
}

/// Target for the current Swarm leader.
const LEADER: &str = "leader";

/// Maximum number of machines that a message lists.
const MAX_NAMED: usize = 8;

impl Seen {
    fn status(&self, console: &mut Console) -> Result<Exit, Failure> {
        let backend = self.place.simulated()?;
        let lines = backend.truth(self.all).map_err(|error| Failure::new(Code(error.code), error.message))?;
        for line in lines {
            writeln!(console.out(), "{}", printable(&line))?;
        }
        Ok(Exit::Fine)
    }
}
