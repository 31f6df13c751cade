//! Numbers of the slots of a group with a count.

use serde::{Deserialize, Serialize};

/// Slot numbers that a group does not use, as ascending ranges that include both ends. Its slots
/// are the first `count` of the other numbers, from 1.
///
/// ```
/// let skipped = kit_model::SkippedSlots::between([1, 4]);
/// assert_eq!(Vec::from_iter(skipped.slots(3)), [1, 4, 5]);
/// assert!(skipped.has_slot(3, 5) && !skipped.has_slot(3, 2) && !skipped.has_slot(3, 6));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SkippedSlots(Vec<(u32, u32)>);

impl SkippedSlots {
    /// Returns the gaps before and between ascending `slots`.
    pub fn between(slots: impl IntoIterator<Item = u32>) -> Self {
        let mut next = 1;
        let gap_before = |slot: u32| {
            let first = std::mem::replace(&mut next, slot.saturating_add(1));
            (first < slot).then(|| (first, slot - 1))
        };
        Self(slots.into_iter().filter_map(gap_before).collect())
    }

    /// Number of ranges.
    #[must_use]
    pub const fn gaps(&self) -> usize {
        self.0.len()
    }

    /// Returns the slots of a group with `count` machines, ascending.
    pub fn slots(&self, count: u32) -> impl Iterator<Item = u32> + '_ {
        let numbers = (1..=u32::MAX).filter(|slot| !self.contains(*slot));
        numbers.take(count as usize)
    }

    /// True if a group with `count` machines has this slot.
    #[must_use]
    pub fn has_slot(&self, count: u32, slot: u32) -> bool {
        let below = self.0.iter().filter(|(_, last)| *last < slot);
        let position = below.fold(slot, |position, (first, last)| {
            position.saturating_sub(last.saturating_sub(*first) + 1)
        });
        !self.contains(slot) && (1..=count).contains(&position)
    }

    fn contains(&self, slot: u32) -> bool {
        self.0
            .iter()
            .any(|&(first, last)| (first..=last).contains(&slot))
    }
}
