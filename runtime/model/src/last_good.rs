//! The last revision that each group completely ran, in a size that does not grow with the number
//! of groups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::identity::RevisionId;

/// Maximum number of groups that are stored by name. They need about 3 KiB.
const MAX_NAMED_GROUPS: usize = 32;

/// Last good revision by group.
///
/// Of many groups, only those are stored that differ from the group before them, in order of name.
/// Kit updates groups in that order, so there are few. [`Self::get`] is then right only for the
/// groups from which it was collected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct LastGood {
    entries: BTreeMap<String, Option<RevisionId>>,
    /// True if each entry also applies to the names between it and the next one.
    has_ranges: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Named(BTreeMap<String, Option<RevisionId>>),
    /// The first group of each range, by revision. A revision has 71 bytes, so each is written once.
    Ranges(Vec<(Option<RevisionId>, Vec<String>)>),
}

impl LastGood {
    /// Returns the last good revision of a group, if it has one.
    #[must_use]
    pub fn get(&self, group: &str) -> Option<&RevisionId> {
        if self.has_ranges {
            self.entries
                .iter()
                .rfind(|(first, _)| first.as_str() <= group)?
                .1
                .as_ref()
        } else {
            self.entries.get(group)?.as_ref()
        }
    }

    /// Returns the same record for exactly `groups`. Those that `is_new` have no last good
    /// revision, unless one is stored by name.
    #[must_use]
    pub fn for_groups<'g>(
        &self,
        groups: impl Iterator<Item = &'g String>,
        is_new: impl Fn(&str) -> bool,
    ) -> Self {
        let revision = |group: &str| {
            self.get(group)
                .filter(|_| !self.has_ranges || !is_new(group))
                .cloned()
        };
        let next: Self = groups
            .map(|group| (group.clone(), revision(group)))
            .collect();
        if next.has_ranges || self.has_ranges {
            next
        } else {
            self.clone()
        }
    }

    /// Records `revision` for `group`, unless it has one. `groups` are all groups that exist.
    pub fn set_if_missing<'g>(
        &mut self,
        group: &str,
        revision: &RevisionId,
        groups: impl Iterator<Item = &'g String>,
    ) {
        let entry = |name: &String| {
            let own = self.get(name).or((name == group).then_some(revision));
            (name.clone(), own.cloned())
        };
        *self = groups
            .map(entry)
            .chain(self.entries.keys().map(entry))
            .collect();
    }

    /// Returns all revisions in it, some of them repeatedly.
    pub fn revisions(&self) -> impl Iterator<Item = &RevisionId> {
        self.entries.values().flatten()
    }

    /// True if no group has a last good revision.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Collects all groups, also those without a last good revision.
impl FromIterator<(String, Option<RevisionId>)> for LastGood {
    fn from_iter<T: IntoIterator<Item = (String, Option<RevisionId>)>>(groups: T) -> Self {
        let mut entries: BTreeMap<_, _> = groups.into_iter().collect();
        let has_ranges = entries.len() > MAX_NAMED_GROUPS;
        let mut previous = None;
        entries.retain(|_, revision| match has_ranges {
            true => std::mem::replace(&mut previous, revision.clone()) != *revision,
            false => revision.is_some(),
        });
        // An empty record is not stored, and must equal the one that is read.
        Self {
            has_ranges: has_ranges && !entries.is_empty(),
            entries,
        }
    }
}

impl From<LastGood> for Stored {
    fn from(last_good: LastGood) -> Self {
        if !last_good.has_ranges {
            return Self::Named(last_good.entries);
        }
        let mut names: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (group, revision) in last_good.entries {
            names.entry(revision).or_default().push(group);
        }
        Self::Ranges(names.into_iter().collect())
    }
}

impl From<Stored> for LastGood {
    fn from(stored: Stored) -> Self {
        let has_ranges = matches!(stored, Stored::Ranges(_));
        let entries = match stored {
            Stored::Named(entries) => entries,
            Stored::Ranges(ranges) => ranges
                .into_iter()
                .flat_map(|(good, names)| names.into_iter().map(move |name| (name, good.clone())))
                .collect(),
        };
        Self {
            entries,
            has_ranges,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    fn name(number: usize) -> String {
        format!("tenant{number:04}")
    }

    /// The first ten groups run B, the next one has never been healthy, and the others run A.
    fn revision_of(number: usize) -> Option<RevisionId> {
        (number != 10).then(|| if number < 10 { "B" } else { "A" }.into())
    }

    fn with_groups(count: usize) -> LastGood {
        (0..count)
            .map(|number| (name(number), revision_of(number)))
            .collect()
    }

    #[test]
    fn few_groups_are_stored_by_name() {
        assert_eq!(
            to_value(with_groups(2)).unwrap(),
            json!({ "tenant0000": "B", "tenant0001": "B" })
        );
    }

    #[test]
    fn size_does_not_grow_with_the_groups() {
        let stored = to_value(with_groups(5000)).unwrap();
        assert_eq!(stored, to_value(with_groups(50)).unwrap());
        let read: LastGood = from_value(stored).unwrap();
        assert!((0..5000).all(|number| read.get(&name(number)) == revision_of(number).as_ref()));
    }

    #[test]
    fn new_group_inside_a_range_has_no_revision() {
        let names: Vec<String> = (0..50)
            .map(name)
            .chain(["tenant0020b".to_owned()])
            .collect();
        let last_good = with_groups(50).for_groups(names.iter(), |group| group == "tenant0020b");
        assert_eq!(last_good.get("tenant0020b"), None);
        assert_eq!(last_good.get("tenant0021"), Some(&"A".into()));
    }
}
