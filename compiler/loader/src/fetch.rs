//! HTTPS client with limits on time, size and redirects. Plain HTTP is possible only to loopback
//! addresses.

use std::error::Error as _;
use std::io::Read as _;
use std::time::{Duration, Instant};

use reqwest::blocking::{Client, ClientBuilder};
use reqwest::redirect;
use rustls::crypto::ring;
use thiserror::Error;
use url::Url;

/// Maximum number of redirects: a short name, a mirror, a release, a store, and one to spare.
pub const MAX_REDIRECTS: usize = 5;

/// Size of the read buffer.
const CHUNK_BYTES: usize = 16 * 1024;

/// Limits of one fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Time from the first packet to the last byte. Modules are small, so a slower transfer is
    /// stuck.
    pub time: Duration,
    /// Maximum size in bytes, so that a server cannot exhaust the memory: a hundred times the
    /// largest hand-written module.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            time: Duration::from_secs(30),
            bytes: 4 * 1024 * 1024,
        }
    }
}

/// Failed fetch.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct FetchError {
    /// The cause, for the user.
    pub message: String,
    /// The suggested fix.
    pub help: Option<String>,
    /// True if the server answered that the resource does not exist (404 or 410).
    pub is_absent: bool,
}

impl FetchError {
    fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            help: None,
            is_absent: false,
        }
    }
}

/// Allowed transports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    Https,
    /// HTTPS, and plain HTTP to loopback addresses.
    HttpsOrLoopback,
}

impl Reach {
    /// Returns true if the URL may be fetched. `before` contains the URLs that redirected to it.
    fn allows(self, url: &Url, before: &[Url]) -> bool {
        match (self, url.scheme()) {
            (_, "https") => true,
            // A remote server must not redirect to services that only this machine can reach.
            (Self::HttpsOrLoopback, "http") => {
                is_loopback(url)
                    && before
                        .iter()
                        .all(|url| url.scheme() == "http" && is_loopback(url))
            }
            _ => false,
        }
    }
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(url::Host::Domain(name)) => name == "localhost",
        Some(url::Host::Ipv4(ip)) => ip.is_loopback(),
        Some(url::Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    }
}

/// Client that fetches text.
#[derive(Debug)]
pub struct Fetcher {
    client: Client,
    /// Client without a proxy, for loopback addresses.
    direct: Option<Client>,
    limits: Limits,
    reach: Reach,
}

impl Fetcher {
    /// Creates a fetcher that trusts this machine's certificate authorities and those in
    /// `authorities` (PEM).
    ///
    /// # Errors
    /// If `authorities` contains no certificate, or this machine has no certificate authorities.
    pub fn new(authorities: Option<&[u8]>, limits: Limits) -> Result<Self, FetchError> {
        let client = client(Reach::Https, authorities, limits, |builder| builder)?;
        Ok(Self {
            client,
            direct: None,
            limits,
            reach: Reach::Https,
        })
    }

    /// Creates a fetcher that also allows plain HTTP to loopback addresses.
    ///
    /// # Errors
    /// As [`Fetcher::new`].
    pub fn with_loopback(authorities: Option<&[u8]>, limits: Limits) -> Result<Self, FetchError> {
        let reach = Reach::HttpsOrLoopback;
        let client_of =
            |more: fn(ClientBuilder) -> ClientBuilder| client(reach, authorities, limits, more);
        let direct = Some(client_of(ClientBuilder::no_proxy)?);
        Ok(Self {
            client: client_of(|builder| builder)?,
            direct,
            limits,
            reach,
        })
    }

    /// Fetches the text at a URL.
    ///
    /// # Errors
    /// If it cannot be fetched within the limits, or is not UTF-8.
    pub fn get(&self, url: &Url) -> Result<String, FetchError> {
        let refused = |why: String| FetchError::new(format!("{url} cannot be fetched: {why}"));
        if !self.reach.allows(url, &[]) {
            return Err(refused("it is not HTTPS".to_owned()));
        }
        let client = self
            .direct
            .as_ref()
            .filter(|_| url.scheme() == "http")
            .unwrap_or(&self.client);
        let began = Instant::now();
        let mut response = client.get(url.clone()).send().map_err(|error| {
            let cause = cause(&error);
            if cause.contains("certificate") {
                let help =
                    "if the server uses a private certificate authority, set SSL_CERT_FILE to a file with its certificate in PEM";
                return FetchError { help: Some(help.to_owned()), ..refused(cause) };
            }
            refused(cause)
        })?;
        if !response.status().is_success() {
            let refused = refused(format!("the server answered {}", response.status()));
            return Err(FetchError {
                is_absent: matches!(response.status().as_u16(), 404 | 410),
                ..refused
            });
        }
        let mut bytes = Vec::new();
        let mut chunk = [0; CHUNK_BYTES];
        loop {
            let read = response
                .read(&mut chunk)
                .map_err(|error| match error.get_ref() {
                    Some(inner) => refused(last_cause(inner)),
                    None => refused(error.to_string()),
                })?;
            if read == 0 {
                break;
            }
            if bytes.len() + read > self.limits.bytes {
                return Err(refused(format!(
                    "it has more than {} bytes",
                    self.limits.bytes
                )));
            }
            // Ends transfers that are slow but never idle long enough for the client's own timeout.
            if began.elapsed() > self.limits.time {
                return Err(refused(format!(
                    "timed out after {} s",
                    self.limits.time.as_secs()
                )));
            }
            bytes.extend_from_slice(&chunk[..read]);
        }
        String::from_utf8(bytes).map_err(|error| {
            refused(format!(
                "invalid UTF-8 at byte {}",
                error.utf8_error().valid_up_to()
            ))
        })
    }
}

/// Creates a client that refuses redirects to URLs that `reach` does not allow.
fn client(
    reach: Reach,
    authorities: Option<&[u8]>,
    limits: Limits,
    more: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> Result<Client, FetchError> {
    let refused = |error: &reqwest::Error| {
        FetchError::new(format!(
            "cannot initialize the HTTPS client: {}",
            cause(error)
        ))
    };
    // Fails if a provider is already installed, which is then the same one.
    #[expect(deprecated, reason = "the same provider as that of kit-system")]
    let _ = ring::default_provider().install_default();
    let mut builder = Client::builder()
        .https_only(reach == Reach::Https)
        .referer(false)
        .user_agent(concat!("kitc/", env!("CARGO_PKG_VERSION")))
        .timeout(limits.time)
        .connect_timeout(limits.time)
        .redirect(redirect::Policy::custom(move |attempt| {
            if !reach.allows(attempt.url(), attempt.previous()) {
                let message = format!("it redirects to {}, which is not HTTPS", attempt.url());
                return attempt.error(message);
            }
            if attempt.previous().len() > MAX_REDIRECTS {
                return attempt.error(format!("it redirects more than {MAX_REDIRECTS} times"));
            }
            attempt.follow()
        }));
    if let Some(pem) = authorities {
        let certificates =
            reqwest::Certificate::from_pem_bundle(pem).map_err(|error| refused(&error))?;
        if certificates.is_empty() {
            return Err(FetchError::new(
                "the file of certificate authorities contains no certificate in PEM format",
            ));
        }
        builder = builder.tls_certs_merge(certificates);
    }
    more(builder).build().map_err(|error| refused(&error))
}

/// Returns the innermost cause, which is the most specific one.
fn cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "timed out".to_owned();
    }
    error.source().map_or_else(|| error.to_string(), last_cause)
}

fn last_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> String {
    let mut last = error;
    // Ends because the chain of causes is finite.
    while let Some(inner) = last.source() {
        last = inner;
    }
    last.to_string()
}
