//! The key of the encrypted configs: a post-quantum key of age.

use age::pq::{Identity, Recipient};
use age::secrecy::ExposeSecret as _;
use zeroize::Zeroizing;

/// Private key of a seal.
pub(crate) struct SealKey(Identity);

impl SealKey {
    pub(super) fn generate() -> Self {
        Self(Identity::generate())
    }

    /// Reads the result of [`Self::text`]. None if the bytes are not a key.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes).ok()?.parse().ok().map(Self)
    }

    pub(super) fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(self.0.to_string().expose_secret().to_owned())
    }

    /// Returns the public key.
    pub(super) fn recipient(&self) -> String {
        self.0.to_public().to_string()
    }

    pub(super) fn decrypt(&self, data: &[u8]) -> Result<Vec<u8>, age::DecryptError> {
        age::decrypt(&self.0, data)
    }
}

/// Encrypts `data`. None if `recipient` is not a public key.
pub(super) fn encrypt(recipient: &str, data: &[u8]) -> Option<Vec<u8>> {
    age::encrypt(&recipient.parse::<Recipient>().ok()?, data).ok()
}
