//! Messages of the protocol: JSON with a length prefix.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use kit_graph::{SecretText, Secrets, Value};
use kit_model::{
    Address, BootReport, ClusterUid, EnsembleOrders, Generation, Nonce, SignedPin, Ticket,
    Timestamp, VoucherStep,
};
use kit_system::event_log::EventRecord;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use zeroize::Zeroizing;

/// Maximum size of a request, in bytes.
pub(crate) const MAX_REQUEST_BYTES: usize = 4 << 10;

/// The maximum size of an answer, in bytes: 64 secrets of the maximum size.
pub(crate) const MAX_ANSWER_BYTES: usize = 4 << 20;

/// Version of the format.
const FORMAT: u32 = 1;

/// Request of a new machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    format: u32,
    /// The cluster's ID.
    pub uid: ClusterUid,
    /// The member or slot.
    pub address: Address,
    /// The generation of the machine.
    pub generation: Generation,
    /// The join ticket.
    pub ticket: Ticket,
    /// Random number that identifies the machine in repeated requests.
    pub nonce: Nonce,
    /// The boot error, if the machine reports why it did not start Docker, instead of joining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<BootReport>,
    /// True if it asks for the secrets that its `setup` reads, and does not join yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secrets: bool,
    /// Set if another manager asks for the events of this one after this time, in milliseconds
    /// since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events_after: Option<Timestamp>,
    /// Set if the machine has no ticket yet. `ticket` is then the proof of its voucher for this step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voucher: Option<VoucherStep>,
}

impl Request {
    /// Returns a join request.
    pub const fn new(
        uid: ClusterUid,
        address: Address,
        generation: Generation,
        ticket: Ticket,
        nonce: Nonce,
    ) -> Self {
        Self {
            format: FORMAT,
            uid,
            address,
            generation,
            ticket,
            nonce,
            found: None,
            secrets: false,
            events_after: None,
            voucher: None,
        }
    }

    /// Converts to a report of a boot error.
    pub fn reporting(self, found: BootReport) -> Self {
        Self {
            found: Some(found),
            ..self
        }
    }

    /// Converts to a request for the events after a time.
    pub fn for_events(self, after: Timestamp) -> Self {
        Self {
            events_after: Some(after),
            ..self
        }
    }

    /// Converts to a request for the secrets that `setup` reads.
    pub fn for_secrets(self) -> Self {
        Self {
            secrets: true,
            ..self
        }
    }
}

/// Answer of a manager. Its JSON has tokens and secrets in plain text, and is only sent inside TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Answer {
    /// The machine may join.
    #[serde(rename = "welcome")]
    Granted(JoinGrant),
    /// This manager is not the Swarm leader.
    #[serde(rename = "not-here")]
    NotLeader {
        /// The leader's IP address, if it is known.
        leader: Option<IpAddr>,
    },
    /// The secrets that its `setup` reads, by name.
    Secrets {
        #[serde(serialize_with = "expose_all", deserialize_with = "hide_all")]
        secrets: Secrets,
    },
    /// The answer to [`VoucherStep::Pin`].
    Pin(SignedPin),
    /// The answer to [`VoucherStep::Ticket`].
    Ticket(Ticket),
    /// The report was stored.
    #[serde(rename = "heard")]
    Stored {},
    /// Orders for the machine of an ensemble, as the answer to its report.
    Orders { orders: Box<EnsembleOrders> },
    /// The group's `health` script, while an update waits for its result on this machine.
    Health { script: Value },
    /// Events of this manager, the oldest first.
    Events { events: Vec<EventRecord> },
    /// The request is refused.
    Refused {
        /// A stable code.
        code: String,
        message: String,
        /// True if a later request may succeed.
        passes: bool,
    },
}

impl Answer {
    /// Returns a refusal after which a later request may succeed.
    pub fn try_again(code: &str, message: impl ToString) -> Self {
        Self::Refused {
            code: code.to_owned(),
            message: message.to_string(),
            passes: true,
        }
    }
}

/// Parameters for joining the Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinGrant {
    /// The Swarm's join token.
    #[serde(serialize_with = "expose", deserialize_with = "hide")]
    pub token: SecretText,
    /// IP addresses of the managers.
    pub managers: Vec<IpAddr>,
    /// The IP address that the machine advertises.
    pub ip: IpAddr,
    /// Its address for overlay networks, if the file sets one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_path_ip: Option<IpAddr>,
    /// Set if services had data on the member's disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drained: Option<kit_model::JoinDrained>,
}

fn expose<S: Serializer>(text: &SecretText, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(text.expose())
}

fn hide<'de, D: Deserializer<'de>>(input: D) -> Result<SecretText, D::Error> {
    String::deserialize(input).map(SecretText::new)
}

fn expose_all<S: Serializer>(secrets: &Secrets, out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(secrets.iter().map(|(name, text)| (name, text.expose())))
}

fn hide_all<'de, D: Deserializer<'de>>(input: D) -> Result<Secrets, D::Error> {
    let secrets = BTreeMap::<String, String>::deserialize(input)?.into_iter();
    Ok(secrets
        .map(|(name, text)| (name, SecretText::new(text)))
        .collect())
}

/// Reason why a message cannot be read.
#[derive(Debug, Error)]
pub(crate) enum ReadError {
    #[error("the message is too large")]
    TooLarge,
    #[error("{0}")]
    Invalid(String),
    #[error("incomplete: {0}")]
    Incomplete(io::Error),
}

pub(crate) async fn read_request(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Request, ReadError> {
    let request: Request = read(stream, MAX_REQUEST_BYTES).await?;
    if request.format != FORMAT {
        return Err(ReadError::Invalid(format!(
            "expected format {FORMAT}, found {}",
            request.format
        )));
    }
    Ok(request)
}

pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    max: usize,
) -> Result<T, ReadError> {
    let length = stream.read_u32().await.map_err(ReadError::Incomplete)?;
    // No memory is allocated for a message that is too large.
    let length = usize::try_from(length)
        .ok()
        .filter(|length| *length <= max)
        .ok_or(ReadError::TooLarge)?;
    let mut bytes = Zeroizing::new(vec![0; length]);
    stream
        .read_exact(&mut bytes)
        .await
        .map_err(ReadError::Incomplete)?;
    // The error must not repeat the data, which may be a ticket.
    serde_json::from_slice(&bytes)
        .map_err(|error| ReadError::Invalid(format!("JSON error at character {}", error.column())))
}

pub(crate) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let bytes = Zeroizing::new(serde_json::to_vec(message)?);
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_u32(length).await?;
    stream.write_all(&bytes).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use kit_model::TicketKey;

    use super::*;

    fn request() -> Request {
        let (uid, address, generation) = ("u".into(), "managers.m2".into(), Generation(4));
        let ticket = Ticket::of(&TicketKey::new([1; 32]), &uid, &address, generation);
        Request::new(uid, address, generation, ticket, Nonce::new([2; 16]))
    }

    #[tokio::test]
    async fn messages_round_trip() {
        let mut wire = Vec::new();
        write(&mut wire, &request()).await.unwrap();
        assert_eq!(read_request(&mut wire.as_slice()).await.unwrap(), request());
        let grant = JoinGrant {
            data_path_ip: None,
            drained: None,
            token: SecretText::new("SWMTKN-1-x".to_owned()),
            managers: vec![[10, 0, 0, 1].into()],
            ip: [10, 0, 0, 2].into(),
        };
        let refused = Answer::Refused {
            code: "too-late".to_owned(),
            message: "why".to_owned(),
            passes: false,
        };
        let secrets = [(
            "token".to_owned(),
            SecretText::new("SWMTKN \"\n".to_owned()),
        )]
        .into_iter()
        .collect();
        for answer in [
            Answer::Granted(grant),
            Answer::Secrets { secrets },
            Answer::NotLeader { leader: None },
            refused,
        ] {
            let mut wire = Vec::new();
            write(&mut wire, &answer).await.unwrap();
            assert_eq!(
                read::<Answer>(&mut wire.as_slice(), MAX_ANSWER_BYTES)
                    .await
                    .unwrap(),
                answer
            );
            assert!(!format!("{answer:?}").contains("SWMTKN"));
        }
    }

    /// Machines and managers have different versions of `kitc`.
    #[test]
    fn json_of_answers_never_changes() {
        for json in [
            r#"{"welcome":{"token":"t","managers":["10.0.0.1"],"ip":"10.0.0.2"}}"#,
            r#"{"not-here":{"leader":null}}"#,
            r#"{"secrets":{"secrets":{"name":"text"}}}"#,
            r#"{"heard":{}}"#,
            r#"{"health":{"script":{"$script":{"text":"true"}}}}"#,
            r#"{"events":{"events":[]}}"#,
            r#"{"refused":{"code":"busy","message":"why","passes":true}}"#,
        ] {
            let answer: Answer = serde_json::from_str(json).unwrap();
            assert_eq!(serde_json::to_string(&answer).unwrap(), json);
        }
    }

    #[tokio::test]
    async fn invalid_requests_are_refused_without_their_text() {
        let valid = serde_json::to_value(request()).unwrap();
        let with = |name: &str, value: serde_json::Value| {
            let mut other = valid.clone();
            other[name] = value;
            other.to_string()
        };
        for wrong in [
            "".to_owned(),
            "{".to_owned(),
            "[]".to_owned(),
            with("format", 2.into()),
            with("more", 1.into()),
            with("ticket", "hunter2".into()),
            with("nonce", "hunter2".into()),
            with("generation", (-1).into()),
        ] {
            let mut wire = u32::try_from(wrong.len()).unwrap().to_be_bytes().to_vec();
            wire.extend_from_slice(wrong.as_bytes());
            let Err(ReadError::Invalid(why)) = read_request(&mut wire.as_slice()).await else {
                panic!("{wrong} was accepted")
            };
            assert!(!why.contains("hunter2"), "{why}");
        }
        let endless = [&u32::MAX.to_be_bytes()[..], &[b'x'; 64]].concat();
        assert_matches!(
            read_request(&mut endless.as_slice()).await,
            Err(ReadError::TooLarge)
        );
        let torn = [&100u32.to_be_bytes()[..], b"{"].concat();
        assert_matches!(
            read_request(&mut torn.as_slice()).await,
            Err(ReadError::Incomplete(_))
        );
    }
}
