//! One observation, grouped by member: machines, volumes, nodes and votes. No time passes here.

pub(crate) mod ensembles;
pub(crate) mod identity;
pub(crate) mod members;
pub(crate) mod node_settings;
pub(crate) mod outdated;
pub(crate) mod quorum;

use std::hash::Hash;

use rustc_hash::FxHashMap;

/// Converts a number of items to the type of the counts in a cluster.
pub(crate) fn saturating_count(count: usize) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}

/// Returns the values of each key, in their order. The order of the keys has no meaning.
pub(crate) fn grouped<K: Eq + Hash, V>(
    pairs: impl Iterator<Item = (K, V)>,
) -> FxHashMap<K, Vec<V>> {
    let mut groups: FxHashMap<K, Vec<V>> = FxHashMap::default();
    pairs.for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups
}
