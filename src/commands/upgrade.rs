//! `kitc upgrade`: installs this version of kitc on all managers, and on workers that are hosts.

use std::fmt::Display;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_model::{Address, Kitc, Role};
use kit_operator::{Operator, Report, Route};
use kit_provider::Transport as _;
use kit_system::codes;
use kit_system::machine_program::{Architecture, MachineProgram};
use kit_system::own_program::KITC;
use kit_system::process::RootCommand;
use semver::Version;

use crate::cluster::AnyCluster;
use crate::output::confirm;
use crate::{Console, Exit, Failure, interrupt};

const INSTALLED: &str = "this kitc is already installed";

/// Install this version of kitc on all managers and hosts, one at a time
#[derive(Args)]
#[command(after_help = "Examples:
  kitc upgrade
  kitc upgrade shop.kit --yes                      a cluster on Docker

The Swarm, its services and the machines keep running. Only the controllers restart, the one on the Swarm leader last. A manager whose
new controller fails gets its former version back, and the upgrade stops. Run the command
again after an error: managers with this version are skipped. New machines get kitc from the managers. Workers on hosts of
std/ssh are upgraded too, except with --via. Until its own upgrade, a manager may log requests of the new version as
refused (KIT8047).")]
pub(crate) struct Upgrade {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,

    /// Install it also on managers that have a newer version
    #[arg(long)]
    allow_downgrade: bool,
}

impl Upgrade {
    /// Installs it on one manager after the other. Stops at the first error.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        let report = operator.report(None).await?;
        let moves = &*report.moves;
        console.moves.clone_from(moves);
        // Kit never replaces a host, so workers on hosts would keep their version.
        let managers = members(
            &report,
            operator.has_hosts() && operator.manager().is_none(),
        );
        if managers.is_empty() {
            let why = format!("no manager of {} has a machine", report.cluster);
            return Err(Failure::new(codes::NOT_UPGRADED, why)
                .with_help(format!("`{}` shows the reason", Kitc::Status)));
        }
        if let Some(why) = why_no_upgrade(operator.route()) {
            return Err(not_upgraded(managers[0], why));
        }
        if !self.allow_downgrade {
            for member in members(&report, false) {
                // A kitc that does not run has no version, and the upgrade repairs it.
                let version = RootCommand::kitc(&["--version"]);
                let output = operator.run(member, version).await;
                check_version(
                    member,
                    &String::from_utf8_lossy(&output.unwrap_or_default()),
                )?;
            }
        }
        let (mut installations, unreachable) = prepare(&operator, &managers).await?;
        // Otherwise each new controller must prove itself before the next manager gets one.
        if installations.iter().all(|it| it.is_installed) && report.controller_down.is_none() {
            let mut members = installations.drain(..).map(|it| it.member.current(moves));
            writeln!(console.out(), "{}: {INSTALLED}", members.join(", "))?;
        }
        for first in installations.iter().unique_by(|it| it.program.sha256()) {
            let same = installations
                .iter()
                .filter(|it| it.program == first.program);
            writeln!(
                console.out(),
                "Install kitc {} for {} ({}) on {}",
                env!("CARGO_PKG_VERSION"),
                first.architecture,
                &first.program.sha256()[..12],
                same.map(|it| it.member.current(moves)).join(", ")
            )?;
        }
        confirm::confirm(console, "Continue?", self.yes || installations.is_empty())?;
        for installation in installations {
            let (member, sha256) = (installation.member, installation.program.sha256());
            let install = operator.install_kitc(member, &installation.path, sha256);
            let installed = interrupt::or_fail_with_children(install).await?;
            installed.map_err(|why| not_upgraded(member, why))?;
            let member = member.current(moves);
            match installation.is_installed {
                true => writeln!(console.out(), "{member}: {INSTALLED}")?,
                false => writeln!(console.out(), "{member}: upgraded")?,
            }
            console.flush()?;
        }
        if let Some(failure) = unreachable {
            return Err(failure);
        }
        if let Err(error) = operator.finish_upgrade().await {
            console.warn(&format!(
                "the cluster keeps its format until its next change: {}",
                error.in_one_line()
            ));
        }
        operator.record_command().await;
        Ok(Exit::Success)
    }
}

/// Program for the machine of one member.
struct Installation<'a> {
    member: &'a Address,
    architecture: Architecture,
    program: MachineProgram,
    path: PathBuf,
    /// True if the machine has exactly this program.
    is_installed: bool,
}

/// Gets the program for each of `members`, so that a missing one changes nothing. Skips members
/// that do not answer, and returns the first error too: only upgraded managers accept the change
/// that removes a lost host.
async fn prepare<'a>(
    operator: &Operator,
    members: &[&'a Address],
) -> Result<(Vec<Installation<'a>>, Option<Failure>), Failure> {
    let (mut installations, mut unreachable) = (Vec::new(), None);
    for &member in members {
        let output = operator.run(member, RootCommand::architecture());
        let architecture = match output.await {
            Ok(output) => Architecture::from_output(&output),
            Err(why) => {
                unreachable.get_or_insert(not_upgraded(member, why));
                continue;
            }
        };
        let program =
            MachineProgram::find(&architecture).map_err(|why| not_upgraded(member, why))?;
        let hash = operator
            .run(member, RootCommand::new(&["sha256sum", KITC]))
            .await;
        installations.push(Installation {
            is_installed: String::from_utf8_lossy(&hash.unwrap_or_default())
                .contains(program.sha256()),
            member,
            architecture,
            path: program.path().map_err(|why| not_upgraded(member, why))?,
            program,
        });
    }
    match unreachable {
        Some(failure) if installations.is_empty() => Err(failure),
        _ => Ok((installations, unreachable)),
    }
}

fn why_no_upgrade(route: Route) -> Option<String> {
    Some(match route {
        Route::ThroughManager | Route::Direct => return None,
        Route::Simulated => {
            format!(
                "the controllers of this cluster run in `{}`; start that again with the new version",
                Kitc::ApplyAndWatch
            )
        }
        Route::OnManager => {
            "a manager cannot reach the others: run this on your own computer".to_owned()
        }
        Route::ProviderOnly => format!(
            "this computer cannot log in to a manager; `{}` shows why",
            Kitc::Status
        ),
    })
}

fn not_upgraded(member: &Address, why: impl Display) -> Failure {
    Failure::new(codes::NOT_UPGRADED, format!("{member}: {why}"))
}

/// Fails if `output`, from `kitc --version` on `member`, names a newer version than this one.
fn check_version(member: &Address, output: &str) -> Result<(), Failure> {
    // A login shell may print other lines.
    let installed = output
        .lines()
        .find_map(|line| Version::parse(line.strip_prefix("kitc ")?.split(' ').next()?).ok());
    match (installed, Version::parse(env!("CARGO_PKG_VERSION"))) {
        (Some(installed), Ok(own)) if installed > own => {
            let why = format!("{member} has kitc {installed}, which is newer than this one, {own}");
            let help = "use a newer kitc, or add --allow-downgrade; an older controller stops if it cannot read the cluster state";
            Err(Failure::new(codes::NOT_UPGRADED, why).with_help(help))
        }
        _ => Ok(()),
    }
}

/// Returns the managers that have a machine, or `all` such members. The Swarm leader is last:
/// its new controller writes a format at which older ones stop.
fn members(report: &Report, all: bool) -> Vec<&Address> {
    let managers = report
        .members
        .iter()
        .filter(|it| (all || it.role == Role::Manager) && !it.machines.is_empty());
    managers
        .map(|member| &member.address)
        .sorted_by_key(|member| report.leader.as_ref() == Some(*member))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_version_on_a_manager_is_refused() {
        let is_accepted = |output: &str| check_version(&"managers.m1".into(), output).is_ok();
        assert!(!is_accepted("Welcome\nkitc 999.0.0\n"));
        for output in [
            "kitc 0.0.1\n",
            concat!("kitc ", env!("CARGO_PKG_VERSION")),
            "",
        ] {
            assert!(is_accepted(output), "{output}");
        }
    }
}
