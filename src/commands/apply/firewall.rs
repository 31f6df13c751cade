//! `kitc apply` from an address that only the new file allows.

use std::time::Duration;

use kit_model::{Difference, Setting, Spec};
use kit_operator::Route;
use kit_provider::{Revision, opens_ssh, ssh_port, ssh_sources};
use serde_json::json;

use super::Apply;
use crate::cluster::committed::{CompiledForCluster, ParameterSource, ValueFrom};
use crate::output::confirm::confirm;
use crate::output::progress::{ProgressDisplay, write_line};
use crate::{Console, Failure};

/// Number of logins after the change, and their interval. A cloud applies rules within seconds.
const LOGINS: (u32, Duration) = (5, Duration::from_secs(2));

/// Returns a difference, or the SSH rules of the firewall that it adds to a machine.
fn as_rules(difference: &Difference, spec: &Spec) -> Vec<Difference> {
    let is_firewall = matches!(difference.setting, Setting::Firewall(_));
    if !(is_firewall && difference.is_missing && opens_ssh(spec, &difference.setting)) {
        return vec![difference.clone()];
    }
    let address = &difference.address;
    let rules = ssh_sources(spec, address)
        .into_iter()
        .map(|from| Setting::Rule {
            ports: format!("{}/tcp", ssh_port(spec, address)),
            from: from.to_string(),
        });
    Difference::between(address, rules, [])
}

/// True if a change may come only from the default of a parameter that was committed with a value.
fn may_undo_a_commit(
    difference: &Difference,
    parameters: &[ParameterSource],
    is_for_ssh: bool,
) -> bool {
    let mut defaults = parameters
        .iter()
        .filter(|parameter| parameter.from == ValueFrom::Default);
    match &difference.setting {
        Setting::Rule { from, .. } if is_for_ssh => {
            difference.is_missing
                && defaults.any(|parameter| json!(parameter.value).to_string().contains(from))
        }
        _ => defaults.next().is_some(),
    }
}

impl Apply {
    /// Changes the firewalls through the provider's API, if no manager answers and the file opens SSH
    /// for new addresses. Returns true if it has.
    pub(super) async fn open_firewalls(
        &mut self,
        compiled: &CompiledForCluster,
        console: &mut Console,
    ) -> Result<bool, Failure> {
        // Without a manager, Kit cannot check `--expect`, or that a watched file is up to date.
        if self.expect.is_some() || self.watch {
            return Ok(false);
        }
        let operator = self.cluster_args.find_operator(&compiled.graph).await?;
        let Some(operator) = operator.filter(|operator| operator.route() == Route::ProviderOnly)
        else {
            return Ok(false);
        };
        if !operator.is_formed().await? {
            return Ok(false);
        }
        let spec = Revision::of(&compiled.graph)?.spec;
        let differences = operator.closed_firewalls(&spec).await;
        if differences.is_empty() {
            return Ok(false);
        }
        if compiled.committed_revision().is_none()
            && let Some(difference) = differences
                .iter()
                .flat_map(|difference| as_rules(difference, &spec))
                .find(|difference| {
                    may_undo_a_commit(
                        difference,
                        &compiled.parameters,
                        opens_ssh(&spec, &difference.setting),
                    )
                })
        {
            write_line(&format!(
                "No manager answers, so the committed parameters are unknown here, and Kit does not {difference}. Give the file's parameters with --set."
            ));
            return Ok(false);
        }
        write_line(
            "No manager answers, and the file opens the SSH port for new addresses. The rest of the plan follows this change:",
        );
        for difference in &differences {
            write_line(&format!(
                "  ~ {}: {difference}",
                difference.address.current(&spec.moves)
            ));
        }
        if self.consent.dry_run {
            return Ok(false);
        }
        confirm(console, "Change the firewall now?", self.consent.yes)?;
        ProgressDisplay::of(&spec.moves, async |progress| {
            operator.open_firewalls(&spec, &differences, progress).await
        })
        .await?;
        for _ in 0..LOGINS.0 {
            if let Ok(Some(_)) = operator.connect().await {
                break;
            }
            tokio::time::sleep(LOGINS.1).await;
        }
        self.cluster_args = self.cluster_args.reopened();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_of_a_parameter_changes_no_rule() {
        let rule = |ports: &str, is_missing| Difference {
            address: "net".into(),
            setting: Setting::Rule {
                ports: ports.into(),
                from: "0.0.0.0/0".into(),
            },
            is_missing,
        };
        let admins = |from| {
            [ParameterSource {
                name: "admins".into(),
                value: "0.0.0.0/0".into(),
                from,
            }]
        };

        let may_undo_a_commit = |change: &Difference, parameters: &[ParameterSource]| {
            may_undo_a_commit(change, parameters, change.setting.opens(22))
        };
        // The new file closes a range with the SSH port. No default causes that.
        assert!(!may_undo_a_commit(
            &rule("20-30/tcp", false),
            &admins(ValueFrom::Default)
        ));
        for change in [rule("22/tcp", true), rule("443/tcp", false)] {
            assert!(may_undo_a_commit(&change, &admins(ValueFrom::Default)));
            assert!(!may_undo_a_commit(&change, &admins(ValueFrom::Given)));
        }
    }
}
