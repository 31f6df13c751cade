//! `--expect`: pins `apply` and `commit` to a reviewed plan.

use std::str::FromStr;

use kit_graph::Graph;
use kit_model::Kitc;
use kit_operator::DryRun;

use crate::cluster::committed::CompiledForCluster;
use crate::input::arguments::Expected;
use crate::{Failure, codes};

/// Digits of a revision in messages, and the fewest that `--expect` accepts.
const SHORT_DIGITS: usize = 12;

/// Digits of the target that `kitc plan` prints. The author of a change could find two files that
/// agree in a short hash.
const TARGET_DIGITS: usize = 32;

/// Start of a plan that creates the cluster.
const NEW: &str = "new";

/// Start of a plan that restarts a destroyed cluster on its volumes.
const DESTROYED: &str = "destroyed";

/// Start and target of a plan, written as `START..TARGET`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{start}..{target}")]
pub(crate) struct PlanId {
    /// First digits of the committed revision, [`NEW`] or [`DESTROYED`].
    start: String,
    /// First digits of the hash of the planned graph and its files.
    target: String,
}

impl PlanId {
    /// Returns the ID of a plan.
    pub(crate) fn new(compiled: &CompiledForCluster, plan: &DryRun) -> Self {
        let mut id = Self::with_all_digits(compiled, plan);
        id.start.truncate(SHORT_DIGITS);
        id.target.truncate(TARGET_DIGITS);
        id
    }

    fn with_all_digits(compiled: &CompiledForCluster, plan: &DryRun) -> Self {
        let start = match &plan.base {
            Some(base) => digits(base.as_str()),
            None if plan.restarts => DESTROYED.to_owned(),
            None => NEW.to_owned(),
        };
        // Before its first secret a cluster has no key, and each command makes up its own.
        let target = if compiled.has_committed_secrets {
            target_of(&compiled.graph.hash, &compiled.graph)
        } else {
            digits_without_secrets(&compiled.graph)
        };
        Self { start, target }
    }

    /// Fails unless `plan` has this start and this target. A plan whose target is already committed
    /// passes, so that an interrupted command can be repeated.
    pub(crate) fn check(
        &self,
        compiled: &CompiledForCluster,
        plan: &DryRun,
    ) -> Result<(), Failure> {
        let actual = Self::with_all_digits(compiled, plan);
        let is_target = |digits: &str| digits.starts_with(&self.target);
        if plan.base.as_ref() == Some(&plan.revision)
            && (is_target(&actual.target) || is_target(&digits_without_secrets(&compiled.graph)))
        {
            return Ok(());
        }
        if !actual.start.starts_with(&self.start) {
            let why = format!(
                "the reviewed plan starts from {}, but this one starts from {}",
                self.describe_start(),
                actual.describe_start()
            );
            return Err(
                Failure::new(kit_system::codes::BASE_MOVED, why).with_help(format!(
                    "nothing was changed; run `{}` again, and review the new plan",
                    Kitc::Plan
                )),
            );
        }
        if !is_target(&actual.target) {
            let why = format!(
                "this is not the reviewed plan: --expect names {self}, but this plan is {}",
                Self::new(compiled, plan)
            );
            return Err(Failure::new(codes::NOT_REVIEWED, why).with_help(
                "nothing was changed; a file, a parameter, a secret or the answer of a data source differs",
            ));
        }
        Ok(())
    }

    fn describe_start(&self) -> String {
        match self.start.as_str() {
            NEW => "no cluster".to_owned(),
            DESTROYED => "a destroyed cluster".to_owned(),
            digits => format!("revision {digits:.SHORT_DIGITS$}"),
        }
    }
}

fn digits(hash: &str) -> String {
    hash.trim_start_matches("sha256:").to_owned()
}

/// Returns the digits for a graph with this hash. They also cover the files that its revision
/// stores, which the hash does not.
fn target_of(hash: &str, graph: &Graph) -> String {
    let all = serde_json::json!([hash, graph.source_files()]).to_string();
    digits(&kit_graph::sha256_hex(all.as_bytes()))
}

/// Returns [`target_of`] a graph without the fingerprints of its secrets.
fn digits_without_secrets(graph: &Graph) -> String {
    let mut graph = graph.clone();
    graph.fingerprints.clear();
    target_of(&graph.content_hash(), &graph)
}

impl FromStr for PlanId {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let is_hash = |text: &str| {
            let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            text.len() >= SHORT_DIGITS && text.bytes().all(is_digit)
        };
        let (start, target) = text.split_once("..").unwrap_or_default();
        if !(is_hash(start) || [NEW, DESTROYED].contains(&start)) || !is_hash(target) {
            return Err(Expected("START..TARGET, as in the last line of a plan"));
        }
        Ok(Self {
            start: start.to_owned(),
            target: target.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_needs_a_start_and_a_target() {
        for text in ["new..0123456789ab", "0123456789ab..0123456789abcdef"] {
            assert_eq!(text.parse::<PlanId>().unwrap().to_string(), text);
        }
        // A pipeline passes the first two if its plan step has failed.
        for text in [
            "",
            "null",
            "..",
            "0123456789ab",
            "new..",
            "new..01",
            "new..new",
        ] {
            assert!(text.parse::<PlanId>().is_err(), "{text}");
        }
    }
}
