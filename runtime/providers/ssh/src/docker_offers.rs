//! Check that the hosts of a change can get the declared Docker, before any node is drained.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_model::{EngineVersion, HostPlan, MemberSpec, Spec, plain_text};
use tokio::time::timeout;

use super::enroll::HostComparison;
use super::error::HostError;
use super::inspect::{Facts, run_script};
use super::provider::SshProvider;

/// Runs the check of the installer, and prints the `setup` that has succeeded on the host.
const CALL: &str = r#"answer=$(check 2>&1)
echo "fact exit $?"
printf 'fact answer %s\n' "$(echo "$answer" | tail -n 1)"
test ! -e /var/lib/kit/setup.done || printf 'fact setup %s\n' "$(cat /var/lib/kit/setup.json)""#;

/// Timeout of the script, with the wait for other logins.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Maximum length of a host's answer.
const MAX_ANSWER_CHARS: usize = 500;

/// Answer of one host.
#[derive(Debug, PartialEq, Eq)]
enum Offer {
    /// It has this version, or can get it.
    Version(Option<EngineVersion>),
    /// It cannot get the version, for this reason.
    Missing(String),
    /// Only the installation will show it, for this reason.
    Unknown(String),
}

impl Offer {
    /// Reads the output of the script. A new `setup` may add a proxy or a source, but no version to
    /// a declared repository.
    fn read(output: &Facts, has_new_setup: bool, has_repository: bool) -> Self {
        let answer = plain_text(output.one("answer"), MAX_ANSWER_CHARS);
        match output.one("exit") {
            "0" => Self::Version(EngineVersion::parse(output.one("answer"))),
            "2" if has_repository => Self::Missing(answer),
            "1" | "2" if has_new_setup => {
                Self::Unknown(format!("{answer}. Its `setup` may change that"))
            }
            "1" | "2" => Self::Missing(answer),
            _ => Self::Unknown(answer),
        }
    }
}

impl SshProvider {
    /// Adds the versions of the new and the outdated hosts to `plan`, or a warning if they are
    /// unknown.
    ///
    /// # Errors
    /// If a host cannot get its version.
    pub(super) async fn check_docker(
        &self,
        spec: &Spec,
        hosts: &HostComparison,
        plan: &mut HostPlan,
    ) -> Result<(), HostError> {
        for host in hosts.new.values() {
            let running = host.facts.info()["ServerVersion"]
                .as_str()
                .and_then(EngineVersion::parse);
            plan.engines
                .extend(running.map(|it| (host.target.address.clone(), it)));
            let declared = spec
                .group_of(&host.target.address)
                .and_then(|it| it.docker_version.as_deref());
            if let (Some(_), Some(running), Some(declared)) = (host.node(), running, declared)
                && !running.is_in(declared)
            {
                plan.warnings.push(format!("{} keeps Docker {running} until its next update or repair, which installs {declared}", host.target.address));
            }
        }
        let offers = spec.members.values().map(|member| async move {
            let ip = member
                .ip
                .filter(|ip| hosts.will_set_up(*ip, &member.content))?;
            Some((&member.address, ip, self.offer(spec, member, ip).await?))
        });
        let mut unknown = Vec::new();
        for (address, ip, offer) in join_all(offers).await.into_iter().flatten() {
            match offer {
                Offer::Version(version) => {
                    plan.engines.extend(version.map(|it| (address.clone(), it)))
                }
                Offer::Missing(why) => return Err(HostError::Check(why).on_member(address, ip)),
                Offer::Unknown(why) => unknown.push((address, why)),
            }
        }
        for (address, why) in unknown.iter().unique_by(|(address, _)| address.group()) {
            let series = spec
                .group_of(address)
                .and_then(|it| it.docker_version.as_deref());
            let version = series.and_then(EngineVersion::parse);
            plan.engines
                .extend(version.map(|it| (address.group().into(), it)));
            plan.warnings
                .push(format!("{address} may not get the declared Docker: {why}"));
        }
        Ok(())
    }

    /// Asks a host. `None` if its group declares no Docker.
    async fn offer(&self, spec: &Spec, member: &MemberSpec, ip: IpAddr) -> Option<Offer> {
        let group = spec.group_of(&member.address)?;
        let (source, version) = (
            group.docker_source.as_ref(),
            group.docker_version.as_deref(),
        );
        if source.is_none() && version.is_none() {
            return None;
        }
        let script = kit_agent::docker_script(source, version, CALL);
        let output = match timeout(TIMEOUT, run_script(&self.login(ip).ok()?, &script)).await {
            Ok(Ok(output)) => Facts(output),
            Ok(Err(error)) => return Some(Offer::Unknown(error.to_string())),
            Err(_) => {
                return Some(Offer::Unknown(format!(
                    "no answer within {} s",
                    TIMEOUT.as_secs()
                )));
            }
        };
        let setup = member
            .machine
            .properties
            .get("setup")
            .filter(|it| it.as_script().is_some());
        let former: Option<kit_graph::Value> = serde_json::from_str(output.one("setup")).ok();
        let has_new_setup = setup.is_some() && setup != former.as_ref();
        let has_repository = matches!(source, Some(kit_model::DockerSource::DockerCe { .. }));
        Some(Offer::read(&output, has_new_setup, has_repository))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn missing_version_is_refused_unless_a_new_setup_may_add_its_source() {
        let output = Facts("fact exit 2\nfact answer not offered\n".to_owned());
        let missing = Offer::Missing("not offered".to_owned());
        assert_eq!(Offer::read(&output, false, false), missing);
        assert_eq!(Offer::read(&output, true, true), missing);
        assert_matches!(Offer::read(&output, true, false), Offer::Unknown(_));
    }
}
