//! One observation, grouped by member: machines, volumes, nodes and votes. No time passes here.

pub(crate) mod ensembles;
pub(crate) mod identity;
pub(crate) mod members;
pub(crate) mod node_settings;
pub(crate) mod outdated;
pub(crate) mod quorum;

/// Converts a number of items to the type of the counts in a cluster.
pub(crate) fn saturating_count(count: usize) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}
