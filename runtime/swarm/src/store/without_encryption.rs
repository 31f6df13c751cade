//! `seal_key` in a build without encryption, in which no key can exist.

use kit_model::StoreError;
use kit_system::BUILT_TO_SIMULATE;
use zeroize::Zeroizing;

fn refusal() -> StoreError {
    StoreError::Unavailable(BUILT_TO_SIMULATE.to_owned())
}

pub(super) fn require() -> Result<(), StoreError> {
    Err(refusal())
}

pub(crate) enum SealKey {}

impl SealKey {
    pub(super) fn generate() -> Result<Self, StoreError> {
        Err(refusal())
    }

    pub(super) fn parse(_: &[u8]) -> Option<Self> {
        None
    }

    pub(super) fn text(&self) -> Zeroizing<String> {
        match *self {}
    }

    pub(super) fn recipient(&self) -> String {
        match *self {}
    }

    pub(super) fn decrypt(&self, _: &[u8]) -> Result<Vec<u8>, StoreError> {
        match *self {}
    }
}

pub(super) fn encrypt(_: &str, _: &[u8]) -> Option<Vec<u8>> {
    None
}
