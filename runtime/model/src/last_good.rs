//! The last revision that each group completely ran, in a size that does not grow with the number
//! of groups.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::identity::RevisionId;

/// Maximum number of groups that are stored by name, as all versions of kitc read it. They need
/// about 3 KiB.
const MAX_NAMED_GROUPS: usize = 32;

/// Last good revision by group.
///
/// Of many groups, only those are stored that differ from the group before them, in order of name.
/// Kit updates groups in that order, so there are few. [`Self::get`] is then right only for the
/// groups from which it was collected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LastGood {
    entries: BTreeMap<String, Option<RevisionId>>,
    /// True if each entry also applies to the names between it and the next one.
    has_ranges: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Named(BTreeMap<String, RevisionId>),
    /// Format 6. A revision has 71 bytes, so each is written once.
    ByRevision(BTreeMap<RevisionId, Vec<String>>),
    /// Format 8: the first group of each range, by revision.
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

    /// Returns the record of `groups`, in a form that the same versions of kitc can read. Only
    /// [`Self::for_groups`] changes to a newer one, in a commit, which checks the versions of the
    /// managers.
    #[must_use]
    pub fn replaced_by(&self, groups: impl Iterator<Item = (String, Option<RevisionId>)>) -> Self {
        if self.has_ranges || self.is_empty() {
            return groups.collect();
        }
        Self {
            entries: groups.filter(|(_, revision)| revision.is_some()).collect(),
            has_ranges: false,
        }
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

    pub(crate) const fn has_ranges(&self) -> bool {
        self.has_ranges
    }

    /// True for the record of an earlier version that names many groups.
    pub(crate) fn has_many_groups(&self) -> bool {
        self.entries.len() > MAX_NAMED_GROUPS
    }

    fn names_by_revision(&self) -> BTreeMap<Option<RevisionId>, Vec<String>> {
        let mut names: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (group, revision) in &self.entries {
            names
                .entry(revision.clone())
                .or_default()
                .push(group.clone());
        }
        names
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

impl Serialize for LastGood {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.has_ranges {
            Stored::Ranges(self.names_by_revision().into_iter().collect()).serialize(serializer)
        } else if self.has_many_groups() {
            let names = self
                .names_by_revision()
                .into_iter()
                .filter_map(|(revision, names)| Some((revision?, names)));
            Stored::ByRevision(names.collect()).serialize(serializer)
        } else {
            self.entries.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for LastGood {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (names, has_ranges): (Vec<_>, _) = match Stored::deserialize(deserializer)? {
            Stored::Named(groups) => (
                groups
                    .into_iter()
                    .map(|(name, good)| (Some(good), vec![name]))
                    .collect(),
                false,
            ),
            Stored::ByRevision(names) => (
                names
                    .into_iter()
                    .map(|(good, names)| (Some(good), names))
                    .collect(),
                false,
            ),
            Stored::Ranges(names) => (names, true),
        };
        let entries = names
            .into_iter()
            .flat_map(|(good, names)| names.into_iter().map(move |it| (it, good.clone())));
        Ok(Self {
            entries: entries.collect(),
            has_ranges,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json, to_value};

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

    #[test]
    fn only_a_commit_changes_to_ranges() {
        let names: Vec<String> = (0..50).map(name).collect();
        let stored: LastGood = from_value(json!({ "A": names })).unwrap();
        assert!(
            !stored
                .replaced_by(names.iter().map(|name| (name.clone(), Some("B".into()))))
                .has_ranges()
        );
        assert!(stored.for_groups(names.iter(), |_| false).has_ranges());
    }

    #[test]
    fn many_groups_of_earlier_versions_are_read() {
        let names: Vec<String> = (0..100).map(name).collect();
        let by_name: Value = names.iter().map(|name| (name.clone(), "A")).collect();
        for stored in [by_name, json!({ "A": names })] {
            let read: LastGood = from_value(stored).unwrap();
            assert_eq!(
                (read.get("tenant0099"), read.get("tenant0100")),
                (Some(&"A".into()), None)
            );
            assert_eq!(to_value(read).unwrap(), json!({ "A": names }));
        }
    }
}
