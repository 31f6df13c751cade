//! Encryption of backups with age. The program `age` reads and writes the same files.

#![expect(deprecated, reason = "`age-keygen` creates X25519 keys by default")]

use std::io;
use std::io::{Read as _, Write as _};
use std::path::Path;

use age::{DecryptError, Decryptor, Encryptor, IdentityFile, pq, x25519};
use kit_swarm::Backup;
use kit_system::{OperatorError, ResultExt as _, codes};

use crate::Result;

/// Public key of age, to which a backup is encrypted.
pub(crate) type Recipient = Box<dyn age::Recipient + Send>;

/// Parses a public key. The error does not repeat the text, because it may be a private key.
pub(crate) fn parse_recipient(text: &str) -> Result<Recipient> {
    if let Ok(key) = text.parse::<x25519::Recipient>() {
        return Ok(Box::new(key));
    }
    let why = "invalid recipient: expected a complete public key of age: `age1` and 58 more characters; `age-keygen` creates one";
    let key = text.parse::<pq::Recipient>().or(Err(why));
    Ok(Box::new(key.with_code(codes::BACKUP_FAILED)?))
}

/// Encrypts `archive`, so that the private key of each recipient opens it.
pub(crate) fn encrypt(archive: &[u8], recipients: &[Recipient]) -> io::Result<Vec<u8>> {
    let recipients = recipients.iter().map(|key| &**key as &dyn age::Recipient);
    let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
    let mut writer = encryptor.wrap_output(Vec::new())?;
    writer.write_all(archive)?;
    writer.finish()
}

fn decrypt(
    encrypted: &[u8],
    identities: IdentityFile<age::NoCallbacks>,
) -> Result<Vec<u8>, DecryptError> {
    let identities = identities.into_identities()?;
    let identities = identities.iter().map(|key| &**key as &dyn age::Identity);
    let mut archive = Vec::new();
    Decryptor::new_buffered(encrypted)?
        .decrypt(identities)?
        .read_to_end(&mut archive)?;
    Ok(archive)
}

/// Decrypts the backup at `path` with a private key in the file `identity`, and verifies it.
///
/// # Errors
/// If a file cannot be read, no key fits, or the backup is damaged.
pub fn open_backup(path: &Path, identity: &Path) -> Result<Backup> {
    let (name, key_name) = (path.display(), identity.display());
    let identities = std::fs::read(identity)
        .and_then(|keys| IdentityFile::from_buffer(keys.as_slice()))
        .context(codes::BAD_BACKUP, format!("cannot read the key {key_name}"))?;
    let encrypted =
        std::fs::read(path).context(codes::BAD_BACKUP, format!("cannot read {name}"))?;
    let archive = decrypt(&encrypted, identities).map_err(|error| {
        let why = match &error {
            DecryptError::NoMatchingKeys => format!("no key in {key_name} decrypts {name}"),
            error => format!("{name} is damaged, or is not a backup: {error}"),
        };
        OperatorError::new(codes::BAD_BACKUP, why).with_source(error)
    })?;
    Backup::from_archive(&archive).context(codes::BAD_BACKUP, format!("cannot use {name}"))
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    fn error_of(file: &[u8], key: &x25519::Identity) -> String {
        let directory = tempfile::tempdir().unwrap();
        let [path, identity] = ["backup", "key"].map(|name| directory.path().join(name));
        std::fs::write(&path, file).unwrap();
        std::fs::write(&identity, key.to_string().expose_secret()).unwrap();
        open_backup(&path, &identity).err().unwrap().message
    }

    #[test]
    fn only_the_keys_of_recipients_decrypt() {
        let keys = [(); 3].map(|()| x25519::Identity::generate());
        let recipients = [&keys[0], &keys[1]].map(|key| Box::new(key.to_public()) as Recipient);
        let file = encrypt(b"", &recipients).unwrap();
        assert!(error_of(&file, &keys[0]).ends_with("it lacks the file manifest.json"));
        assert!(error_of(&file, &keys[1]).ends_with("it lacks the file manifest.json"));
        assert!(error_of(&file, &keys[2]).starts_with("no key in"));
    }

    #[test]
    fn changed_or_shortened_file_is_refused() {
        let key = x25519::Identity::generate();
        let mut file = encrypt(&[0; 1024], &[Box::new(key.to_public()) as Recipient]).unwrap();
        assert!(error_of(&file[..file.len() - 1], &key).contains("is damaged"));
        *file.last_mut().unwrap() ^= 1;
        assert!(error_of(&file, &key).contains("is damaged"));
    }
}
