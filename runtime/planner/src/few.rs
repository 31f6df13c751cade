//! A list that usually has one item. `SmallVec` does not fit, because it makes the lifetime of its
//! items invariant.

use std::ops::Deref;

/// List that allocates only for a second item.
pub enum Few<T> {
    One(T),
    Other(Vec<T>),
}

impl<T: Copy> Few<T> {
    pub(crate) fn push(&mut self, item: T) {
        match self {
            Self::One(first) => *self = Self::Other(vec![*first, item]),
            Self::Other(items) if items.is_empty() => *self = Self::One(item),
            Self::Other(items) => items.push(item),
        }
    }
}

impl<T> Default for Few<T> {
    fn default() -> Self {
        Self::Other(Vec::new())
    }
}

impl<T> Deref for Few<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match self {
            Self::One(item) => std::slice::from_ref(item),
            Self::Other(items) => items,
        }
    }
}

impl<T> FromIterator<T> for Few<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Other(items.into_iter().collect())
    }
}
