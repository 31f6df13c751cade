//! Deletion of old revisions.
//!
//! A config is marked by a versioned update before it is deleted by its ID. If another process
//! stores the same revision at that time, the mark fails, or the process sees it and writes the
//! revision with a new ID, which the deletion does not affect.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{RevisionId, StoreError, Timestamp};

use super::revisions::{
    PENDING_DELETION_LABEL, PUT_LABEL, is_pending_deletion, parts_of, revision_in,
};
use super::{RETAINED_REVISIONS, StoredConfig, all_named, cluster_state, relabel, remove};
use crate::engine::Engine;
use crate::names::Names;

/// Minimum age of a revision before it is deleted. A commit stores its revision before the cluster
/// state that refers to it.
const PRUNE_AFTER: Duration = Duration::from_hours(1);

/// Deletes revisions beyond the newest [`RETAINED_REVISIONS`] that the cluster state does not use.
/// `put` was just stored.
pub(crate) async fn prune(
    engine: &Engine,
    names: &Names,
    put: &RevisionId,
    now: Timestamp,
) -> Result<(), StoreError> {
    let Some(cluster_state) = cluster_state::read(engine, names).await? else {
        return Ok(());
    };
    let named: BTreeSet<&RevisionId> = cluster_state.value.revisions().chain([put]).collect();
    let configs = all_named(engine, &names.revisions()).await?;
    for first in surplus(&configs, &named, names, now) {
        if !is_pending_deletion(first) {
            let mut labels = first.labels.clone();
            labels.insert(PENDING_DELETION_LABEL.to_owned(), String::new());
            if !relabel(engine, first, labels).await? {
                // Another process stored it again.
                continue;
            }
        }
        for id in std::iter::once(first.id.as_str()).chain(parts_of(first)) {
            remove(engine, names, id).await?;
        }
    }
    for part in orphans(&configs, names, now) {
        remove(engine, names, &part.id).await?;
    }
    Ok(())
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
    let is_ours = |config: &StoredConfig| config.labels.contains_key(super::revisions::PART_LABEL);
    parts
        .into_iter()
        .filter(|part| is_ours(part) && !named.contains(part.id.as_str()) && is_old(part, now))
        .collect()
}

/// Returns the time of a config. Without one, it counts as old.
fn put_at(config: &StoredConfig) -> Timestamp {
    config
        .labels
        .get(PUT_LABEL)
        .and_then(|text| text.parse().ok())
        .map_or(Timestamp::ZERO, Timestamp::from_millis)
}

pub(crate) fn is_old(config: &StoredConfig, now: Timestamp) -> bool {
    now - put_at(config) > PRUNE_AFTER
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use kit_graph::sha256_hex;

    use super::super::revisions::{PART_LABEL, PARTS_LABEL, REVISION_LABEL};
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
