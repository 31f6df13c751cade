//! Deletion of old revisions and secrets.
//!
//! A config is marked by a versioned update before it is deleted by its ID. If another process
//! stores the same revision at that time, the mark fails, or the process sees it and writes the
//! revision with a new ID, which the deletion does not affect.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_graph::Graph;
use kit_model::{RevisionId, StoreError, Timestamp};
use kit_system::clock::{Clock as _, SystemClock};

use super::revisions::{PART_LABEL, parts_of, revision_in};
use super::{Labels, RETAINED_REVISIONS, StoredConfig, label};
use crate::ManagerEngine;
use crate::names::Names;

/// Label with the time of a config, in milliseconds since 1970.
pub(super) const PUT_LABEL: &str = "kit.put-ms";

/// Label of a config that is about to be deleted. A process that needs it writes it again.
pub(super) const PENDING_DELETION_LABEL: &str = "kit.condemned";

/// Minimum age of a revision before it is deleted. A commit stores its revision before the cluster
/// state that refers to it.
const PRUNE_AFTER: Duration = Duration::from_hours(1);

impl ManagerEngine {
    /// Deletes revisions beyond the newest [`RETAINED_REVISIONS`] that the cluster state does not
    /// use. `put` was just stored.
    pub(super) async fn prune_revisions(&self, put: &RevisionId) -> Result<(), StoreError> {
        let now = SystemClock.now().wall;
        let Some(cluster_state) = self.read_state().await? else {
            return Ok(());
        };
        let named: BTreeSet<&RevisionId> = cluster_state.value.revisions().chain([put]).collect();
        let configs = self.engine.configs(&self.names.revisions()).await?;
        for first in surplus(&configs, &named, &self.names, now) {
            self.mark_and_remove(first).await?;
        }
        for part in orphans(&configs, &self.names, now) {
            self.remove_config(&part.id).await?;
        }
        Ok(())
    }

    /// Deletes secrets that no stored revision uses and that are older than an hour. A commit
    /// stores them before its revision.
    pub(super) async fn prune_secrets(&self) -> Result<(), StoreError> {
        let (names, now) = (&self.names, SystemClock.now().wall);
        let mut unused = self.engine.configs(&names.secrets()).await?;
        unused.extend(self.engine.configs(&names.sealed(&names.secrets())).await?);
        unused.retain(|config| is_pending_deletion(config) || is_old(config, now));
        if unused.is_empty() {
            return Ok(());
        }
        for revision in self.list_revisions().await? {
            let graph = Graph::from_bytes(&self.read_revision(&revision).await?)
                .map_err(|error| StoreError::Corrupt(error.to_string()))?;
            for fingerprint in graph.fingerprints.values() {
                let name = names.secret(fingerprint);
                unused.retain(|config| config.name != name && config.name != names.sealed(&name));
            }
        }
        for config in &unused {
            self.mark_and_remove(config).await?;
        }
        Ok(())
    }

    /// Updates the time of a config, so that it is not pruned. Returns false if it must be written
    /// again: one that another process is about to delete is deleted by its ID.
    pub(super) async fn renew(&self, config: &StoredConfig) -> Result<bool, StoreError> {
        if is_pending_deletion(config) {
            self.remove_config(&config.id).await?;
            return Ok(false);
        }
        Ok(self.engine.relabel(config, put_now()).await?)
    }

    /// Deletes a config with its further parts, unless another process has stored it again.
    async fn mark_and_remove(&self, config: &StoredConfig) -> Result<(), StoreError> {
        let mark = label(PENDING_DELETION_LABEL, "");
        if is_pending_deletion(config) || self.engine.relabel(config, mark).await? {
            for id in std::iter::once(config.id.as_str()).chain(parts_of(config)) {
                self.remove_config(id).await?;
            }
        }
        Ok(())
    }
}

pub(super) fn is_pending_deletion(config: &StoredConfig) -> bool {
    config.labels.contains_key(PENDING_DELETION_LABEL)
}

/// Returns [`PUT_LABEL`] with the current time, which protects a config for [`PRUNE_AFTER`].
pub(super) fn put_now() -> Labels {
    label(PUT_LABEL, SystemClock.now().wall.as_millis())
}

/// Returns the first parts to delete: the oldest unused ones, and those that were marked before.
fn surplus<'a>(
    configs: &'a [StoredConfig],
    named: &BTreeSet<&RevisionId>,
    names: &Names,
    now: Timestamp,
) -> Vec<&'a StoredConfig> {
    let mut spare: Vec<&StoredConfig> = configs
        .iter()
        .filter(|config| {
            revision_in(config, names).is_some_and(|revision| !named.contains(&revision))
        })
        .collect();
    spare.sort_unstable_by_key(|config| (put_at(config), config.id.clone()));
    let condemned = spare
        .iter()
        .filter(|config| is_pending_deletion(config))
        .count();
    let surplus =
        (spare.len() - condemned).saturating_sub(RETAINED_REVISIONS.saturating_sub(named.len()));
    let mut living = 0;
    spare.retain(|config| {
        let goes = is_pending_deletion(config) || living < surplus;
        living += usize::from(!is_pending_deletion(config));
        goes && is_old(config, now)
    });
    spare
}

/// Returns further parts without a first one, from interrupted writes.
fn orphans<'a>(
    configs: &'a [StoredConfig],
    names: &Names,
    now: Timestamp,
) -> Vec<&'a StoredConfig> {
    let (firsts, parts): (Vec<&StoredConfig>, Vec<&StoredConfig>) = configs
        .iter()
        .partition(|config| revision_in(config, names).is_some());
    let named: BTreeSet<&str> = firsts.into_iter().flat_map(parts_of).collect();
    let is_ours = |config: &StoredConfig| config.labels.contains_key(PART_LABEL);
    parts
        .into_iter()
        .filter(|part| is_ours(part) && !named.contains(part.id.as_str()) && is_old(part, now))
        .collect()
}

/// Returns the time of a config. Without one, it counts as old.
fn put_at(config: &StoredConfig) -> Timestamp {
    config
        .label(PUT_LABEL)
        .and_then(|text| text.parse().ok())
        .map_or(Timestamp::ZERO, Timestamp::from_millis)
}

fn is_old(config: &StoredConfig, now: Timestamp) -> bool {
    now - put_at(config) > PRUNE_AFTER
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use kit_graph::sha256_hex;

    use super::super::revisions::{PARTS_LABEL, REVISION_LABEL};
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn at_hour(hour: u32) -> Timestamp {
        Timestamp::ZERO + hour * HOUR
    }

    fn names() -> Names {
        Names::of(&"u".into()).unwrap()
    }

    fn revision(number: u64) -> RevisionId {
        RevisionId::new(sha256_hex(&number.to_be_bytes()))
    }

    fn config(id: &str, name: String, put_at: Duration, labels: &[(&str, &str)]) -> StoredConfig {
        let mut labels: HashMap<String, String> = labels
            .iter()
            .map(|(label, text)| ((*label).to_owned(), (*text).to_owned()))
            .collect();
        labels.insert(PUT_LABEL.to_owned(), put_at.as_millis().to_string());
        StoredConfig {
            id: id.to_owned(),
            version: 1,
            name,
            labels,
            data: String::new(),
        }
    }

    fn first(number: u64, put_at: Duration, labels: &[(&str, &str)]) -> StoredConfig {
        let of = revision(number);
        let labels = [labels, &[(REVISION_LABEL, of.as_str())]].concat();
        config(&number.to_string(), names().revision(&of), put_at, &labels)
    }

    fn ids(found: &[&StoredConfig]) -> Vec<String> {
        found.iter().map(|config| config.id.clone()).collect()
    }

    #[test]
    fn prune_deletes_oldest_unused_revisions() {
        let configs: Vec<StoredConfig> = (0..14)
            .map(|number| first(number, Duration::from_mins(30 * number), &[]))
            .collect();
        let (zero, five) = (revision(0), revision(5));
        let named = BTreeSet::from([&zero, &five]);
        // Twelve without a reference, of which eight remain in addition to the two.
        assert_eq!(
            ids(&surplus(&configs, &named, &names(), at_hour(100))),
            ["1", "2", "3", "4"]
        );
        assert_eq!(ids(&surplus(&configs, &named, &names(), at_hour(2))), ["1"]);
        assert!(surplus(&configs[..10], &named, &names(), at_hour(100)).is_empty());
    }

    #[test]
    fn prune_finishes_interrupted_deletions() {
        let mut configs: Vec<StoredConfig> = (1..4)
            .map(|number| first(number, Duration::ZERO, &[]))
            .collect();
        configs.push(first(4, Duration::ZERO, &[(PENDING_DELETION_LABEL, "")]));
        configs.push(first(5, Duration::ZERO, &[(PENDING_DELETION_LABEL, "")]));
        let five = revision(5);
        assert_eq!(
            ids(&surplus(
                &configs,
                &BTreeSet::from([&five]),
                &names(),
                at_hour(9)
            )),
            ["4"]
        );
    }

    #[test]
    fn prune_deletes_old_orphaned_parts() {
        let part = |id: &str, put_at: Duration| {
            config(
                id,
                names().part(&revision(1), 7),
                put_at,
                &[(PART_LABEL, revision(1).as_str())],
            )
        };
        let other = config(
            "stranger",
            format!("{}other", names().revisions()),
            Duration::ZERO,
            &[],
        );
        let configs = [
            first(1, Duration::ZERO, &[(PARTS_LABEL, "a,b")]),
            part("a", Duration::ZERO),
            part("b", Duration::ZERO),
            part("c", Duration::ZERO),
            part("d", HOUR),
            other,
        ];
        assert_eq!(ids(&orphans(&configs, &names(), at_hour(2))), ["c"]);
    }
}
