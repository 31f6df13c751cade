//! Findings about the Docker Engines of the nodes: known defects, other versions than declared, and
//! data that an engine has lost.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use kit_model::{
    Address, DefectKind, ENGINE_DEFECTS, EngineDefect, EngineVersion, Kitc, RECOMMENDED_ENGINE,
};

use super::conditions::{MAX_NAMES, list};
use crate::{ClusterView, ConditionReport, MemberReport, Report};

/// Code of a running manager without its Raft directory.
const RAFT_DELETED: &str = "KIT7140";

/// Members, groups or unmanaged nodes, each with a version that it runs or will run.
pub(crate) type Engines = BTreeSet<(Address, EngineVersion)>;

impl ClusterView {
    /// Returns the versions that the Swarm knows of its nodes.
    pub(crate) fn engines(&self) -> Engines {
        let nodes = self.swarm.iter().flat_map(|swarm| &swarm.nodes);
        nodes
            .filter(|node| node.address.is_some() || node.is_ready())
            .filter_map(|node| {
                let name = node
                    .address
                    .clone()
                    .unwrap_or_else(|| node.id.as_str().into());
                Some((name, node.engine_version?))
            })
            .collect()
    }

    /// Returns the command with which Kit starts Docker again. No leader can do that for the only
    /// manager.
    fn restart_command(&self, member: &Address) -> Kitc {
        if self
            .committed()
            .is_some_and(|it| it.is_only_manager(member))
        {
            let script = "systemctl stop docker.socket docker && systemctl restart kit-boot";
            return Kitc::ssh(member, ["sudo", "sh", "-c", script]);
        }
        Kitc::Replace(member.into())
    }

    /// Returns the version of a member and the declared one, if they differ and no update is due.
    fn other_version(&self, member: &MemberReport) -> Option<(EngineVersion, &str)> {
        let group = self.committed()?.group_of(&member.address)?;
        let declared = group.docker_version.as_deref()?;
        let mut nodes = self.swarm.as_ref().ok()?.nodes_of(&member.address);
        let found = nodes.find(|node| node.is_ready())?.engine_version?;
        let is_settled = member.is_ready()
            && !member.outdated
            && self.state()?.intent(&member.address).is_none();
        (is_settled && !found.is_in(declared)).then_some((found, declared))
    }
}

/// Returns a warning for each bad release and each bad mixture among `engines`.
pub(crate) fn defect_warnings(engines: &Engines) -> Vec<String> {
    let warning = |defect: &EngineDefect| {
        let affected = || {
            engines
                .iter()
                .filter(|(_, version)| defect.affects(*version))
        };
        let applies = match defect.kind {
            DefectKind::BadRelease => true,
            DefectKind::BadMixture => affected().count() < engines.len(),
            DefectKind::Workaround => false,
        };
        let names = list(affected().map(|(name, _)| name).dedup(), MAX_NAMES)?;
        let versions = affected().map(|(_, version)| version).sorted().dedup();
        let versions = list(versions, MAX_NAMES).filter(|_| applies)?;
        Some(format!(
            "{names}: with Docker {versions}, {} ({}). Use Docker {RECOMMENDED_ENGINE} or later",
            defect.effect, defect.source
        ))
    };
    ENGINE_DEFECTS.iter().filter_map(warning).collect()
}

impl Report {
    /// Adds the findings. The members must have their facts.
    pub(super) fn check_engines(&mut self, view: &ClusterView) {
        self.warnings.extend(defect_warnings(&view.engines()));
        self.warnings.extend(self.version_warning(view));
        self.warnings.extend(self.installation_warning(view));
        self.warnings.extend(self.store_warning(view));
        for member in &mut self.members {
            if member.is_manager() && member.facts.iter().any(|it| it.lacks_raft_state) {
                let message =
                    "its Raft directory was deleted, so it cannot return after a restart of Docker";
                let explain = Kitc::Explain(RAFT_DELETED.into());
                member.conditions.push(ConditionReport {
                    address: Some(member.address.clone()),
                    ..ConditionReport::urgent(RAFT_DELETED, message.to_owned(), Some(explain))
                });
            }
        }
    }

    fn version_warning(&self, view: &ClusterView) -> Option<String> {
        let mut members = self.members.iter();
        let (first, (found, declared)) =
            members.find_map(|it| Some((&it.address, view.other_version(it)?)))?;
        // While the update is stopped, an order would bring the last good declaration back.
        let stopped = view.state().and_then(|state| {
            state
                .stopped_updates
                .get(first.group())
                .filter(|it| it.revision == state.revision)
        });
        let after =
            stopped.map(|it| format!(" after `{}`", Kitc::ResumeMember((&it.because).into())));
        Some(format!(
            "{}: Docker has another version than declared ({found} instead of {declared} on {first}). \
             `{}` shows a failed installation, and `{}` tries again{}",
            self.names_of(|member| view.other_version(member).is_some())?,
            Kitc::Logs(first.into()),
            view.restart_command(first),
            after.unwrap_or_default()
        ))
    }

    /// Names the failed installations that leave the declared version, as a change of the source may.
    fn installation_warning(&self, view: &ClusterView) -> Option<String> {
        let has_failed = |member: &&MemberReport| {
            member.facts.iter().any(|it| it.has_failed_installation)
                && view.other_version(member).is_none()
        };
        let first = &self.members.iter().find(has_failed)?.address;
        Some(format!(
            "{}: the installation of Docker has failed, so its former packages run. `{}` shows why, and \
             `{}` tries again",
            self.names_of(has_failed)?,
            Kitc::Logs(first.into()),
            view.restart_command(first)
        ))
    }

    fn store_warning(&self, view: &ClusterView) -> Option<String> {
        let hides = |member: &&MemberReport| member.facts.iter().any(|it| it.hides_images);
        let first = &self.members.iter().find(hides)?.address;
        Some(format!(
            "{}: Docker no longer uses containerd's image store, so earlier images and containers \
             are hidden. `{}` starts it with that store",
            self.names_of(hides)?,
            view.restart_command(first)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(versions: &[&str]) -> Vec<String> {
        let engine = |(n, text): (usize, &&str)| {
            (
                Address::new(format!("web.{n}")),
                EngineVersion::parse(text).unwrap(),
            )
        };
        defect_warnings(&versions.iter().enumerate().map(engine).collect())
    }

    #[test]
    fn only_nodes_with_a_bad_release_are_named() {
        let found = warnings(&["20.10.24", "26.1.5", "29.6", "29.5.0", "29.7.0", "29"]);
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("web.2: with Docker 29.6, a refused registry login"));
    }

    #[test]
    fn bad_mixture_needs_both_kinds_of_releases() {
        assert_eq!(warnings(&["28.2.2", "28.2.2"]), [""; 0]);
        assert!(warnings(&["28.2.2", "28.5.2"])[0].contains("moby/moby#51951"));
    }
}
