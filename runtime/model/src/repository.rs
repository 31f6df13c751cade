//! Repositories of restic. Each writer of one can also read it, so each member has its own, with
//! its own password.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Properties, SecretText, Secrets, Value};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use crate::Address;
use crate::fields::{Parsed, from_text, number, optional, record};

const DEFAULT_KEEP: usize = 14;

/// A stolen member can test guesses of the key against its own password.
const MIN_KEY_CHARS: usize = 20;

/// The fields of `backup` about its storage. Secrets have only their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepositorySettings {
    /// The location above all repositories, without a final slash.
    pub location: String,
    /// Number of good backups to keep of each service. `None` for all.
    pub keep: Option<usize>,
    /// The fields `key`, `ssh_key` and `host_key`.
    keys: Properties,
    env: Properties,
}

/// One repository with its credentials. Its JSON has them in plain text, and is sent only inside
/// TLS, SSH or a pipe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub location: String,
    /// Environment variables of restic, with `RESTIC_PASSWORD`.
    #[serde(serialize_with = "expose", deserialize_with = "hide")]
    pub env: Secrets,
    /// The fields `ssh_key` and `host_key`, if they are set.
    #[serde(serialize_with = "expose", deserialize_with = "hide")]
    pub ssh: Secrets,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepositoryError {
    #[error("the secret in `{0}` of `backup` has no value")]
    MissingSecret(String),
    #[error(
        "the `key` of `backup` has fewer than {MIN_KEY_CHARS} characters; `openssl rand -hex 32` prints a good one"
    )]
    ShortKey,
}

impl RepositorySettings {
    /// Reads the record `backup`. `None` if it has no repository.
    pub(crate) fn from_fields(fields: &Properties) -> Parsed<Option<Self>> {
        let Some(location) = optional(fields, "repository", from_text::<String>)? else {
            return Ok(None);
        };
        let keep = optional(fields, "keep", |keep| match keep.as_str() {
            Some("all") => Ok(None),
            _ => number(keep).map(Some),
        })?;
        let keys = ["key", "ssh_key", "host_key"]
            .into_iter()
            .filter_map(|name| {
                let value = fields.get(name).filter(|value| **value != Value::Null)?;
                Some((name.to_owned(), value.clone()))
            });
        let env = [
            optional(fields, "env", record)?,
            optional(fields, "secret_env", record)?,
        ];
        Ok(Some(Self {
            location: location.trim_end_matches('/').to_owned(),
            keep: keep.unwrap_or(Some(DEFAULT_KEEP)),
            keys: keys.collect(),
            env: env
                .into_iter()
                .flatten()
                .flatten()
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect(),
        }))
    }

    /// Returns the names of its secrets.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        kit_graph::secrets_in(&self.keys, &mut names);
        kit_graph::secrets_in(&self.env, &mut names);
        names
    }

    /// Returns the repository of `member`, or that of the Swarm. `secrets` are by name. The
    /// location and the password must never change: the guide has both, for restic by hand.
    ///
    /// # Errors
    /// If the key is too short, or else if a secret is missing.
    pub fn open(
        &self,
        cluster: &str,
        member: Option<&Address>,
        secrets: &Secrets,
    ) -> Result<Repository, RepositoryError> {
        let missing = |name: &str| RepositoryError::MissingSecret(name.to_owned());
        let key = self.keys.get("key").and_then(|key| text_of(key, secrets));
        let key = key.ok_or_else(|| missing("key"))?;
        if key.expose().chars().count() < MIN_KEY_CHARS {
            return Err(RepositoryError::ShortKey);
        }
        let name =
            directory_name(&member.map_or(cluster.to_owned(), |it| format!("{cluster}.{it}")));
        let lines = [&name, "\n", key.expose(), "\n"];
        let digest = lines.into_iter().fold(Sha256::new(), Sha256::chain_update);
        let password = SecretText::new(hex::encode(digest.finalize()));
        let password = Ok(("RESTIC_PASSWORD".to_owned(), password));
        let fill = |(name, value): (&String, &Value)| {
            let text = text_of(value, secrets).ok_or_else(|| missing(name));
            text.map(|text| (name.clone(), text))
        };
        let ssh = self.keys.iter().filter(|(name, _)| *name != "key");
        // "sftp:HOST:" is the home directory.
        let slash = if self.location.ends_with(':') {
            ""
        } else {
            "/"
        };
        Ok(Repository {
            location: format!("{}{slash}{name}", self.location),
            env: self
                .env
                .iter()
                .map(fill)
                .chain([password])
                .collect::<Result<_, _>>()?,
            ssh: ssh.map(fill).collect::<Result<_, _>>()?,
        })
    }
}

/// Returns a name that needs no encoding in a path or a URL.
fn directory_name(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b".-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("~{byte:02x}"),
    };
    text.bytes().map(encode).collect()
}

fn text_of(value: &Value, secrets: &Secrets) -> Option<SecretText> {
    match value {
        Value::Secret(name) => secrets.get(name).cloned(),
        Value::Concat(parts) => {
            let parts: Option<Vec<_>> = parts.iter().map(|part| text_of(part, secrets)).collect();
            Some(SecretText::new(
                parts?.iter().map(SecretText::expose).collect(),
            ))
        }
        other => Some(SecretText::new(other.as_str()?.to_owned())),
    }
}

pub(crate) fn expose<S: Serializer>(secrets: &Secrets, out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(secrets.iter().map(|(name, text)| (name, text.expose())))
}

pub(crate) fn hide<'de, D: Deserializer<'de>>(input: D) -> Result<Secrets, D::Error> {
    let texts = BTreeMap::<String, String>::deserialize(input)?.into_iter();
    Ok(texts
        .map(|(name, text)| (name, SecretText::new(text)))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "0123456789abcdefghij";

    fn open(member: &str, key: &str) -> Result<Repository, RepositoryError> {
        let fields = Properties::from_iter([
            ("repository".to_owned(), Value::from("/mnt/")),
            ("key".to_owned(), Value::Secret("k".to_owned())),
        ]);
        let secrets = Secrets::from_iter([("k".to_owned(), SecretText::new(key.to_owned()))]);
        let settings = RepositorySettings::from_fields(&fields).unwrap().unwrap();
        settings.open("shop", Some(&member.into()), &secrets)
    }

    #[test]
    fn location_and_password_never_change() {
        let repository = open("db.d1", KEY).unwrap();
        assert_eq!(repository.location, "/mnt/shop.db.d1");
        let password = repository.env.get("RESTIC_PASSWORD").unwrap().expose();
        assert_eq!(
            password,
            "ba8dc812d915df44db894ae5ce574deb66d55643c443d7b3c1bc11bbe0ee37b8"
        );
        assert!(!format!("{repository:?}").contains(password));
    }

    #[test]
    fn member_gets_neither_the_key_nor_another_password() {
        let [one, other] = ["db.d1", "db.d2"].map(|member| open(member, KEY).unwrap());
        assert_ne!(one.env, other.env);
        assert!(!serde_json::to_string(&one).unwrap().contains(KEY));
        assert_eq!(open("db.d1", "hunter2"), Err(RepositoryError::ShortKey));
    }
}
