//! The way to the API. A manager has the cluster's certificate. An operator has the configuration
//! of the `incus` client, so no file can send an operator's key to a server of its choice.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use kit_graph::SecretText;
use kit_provider::{CloudError, CloudResult, Credentials};
use parking_lot::Mutex;
use reqwest::{Client, redirect};
use serde::Deserialize;

use crate::{Settings, tls};

/// A server in the same network answers at once, or is down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Sender of the requests.
pub(crate) struct Identity {
    pub(crate) route: Route,
    /// The client, and the credentials that it was made with.
    client: Mutex<Option<(Option<SecretText>, Client)>>,
}

pub(crate) enum Route {
    /// To the provider's `url`, with the cluster's certificate.
    Manager(Credentials),
    /// To a remote of the `incus` client, whose files are in `directory`.
    Remote {
        name: String,
        url: String,
        directory: PathBuf,
    },
    /// To the server on this machine.
    Local(PathBuf),
}

/// The client's `config.yml`.
#[derive(Deserialize)]
struct ClientConfig {
    remotes: BTreeMap<String, Remote>,
}

#[derive(Deserialize)]
struct Remote {
    addr: String,
}

impl Identity {
    pub(crate) fn manager(credentials: Credentials) -> Self {
        Self {
            route: Route::Manager(credentials),
            client: Mutex::default(),
        }
    }

    /// Returns the remote whose server has this fingerprint, or else the local server.
    pub(crate) fn operator(fingerprint: &str) -> Self {
        let home = env::home_dir().unwrap_or_default();
        let defaults =
            [".config/incus", "Library/Application Support/incus"].map(|it| home.join(it));
        let directories = env::var_os("INCUS_CONF").map_or(defaults.to_vec(), |it| vec![it.into()]);
        let remote = directories.iter().find_map(|it| remote_in(it, fingerprint));
        Self {
            route: remote.unwrap_or_else(|| Route::Local(local_socket())),
            client: Mutex::default(),
        }
    }

    /// Returns the URL of the API.
    pub(crate) fn url<'a>(&'a self, settings: &'a Settings) -> &'a str {
        match &self.route {
            Route::Manager(_) => &settings.url,
            // A remote of a cluster may list several addresses.
            Route::Remote { url, .. } => url.split(',').next().unwrap_or(url),
            Route::Local(_) => "http://incus",
        }
    }

    /// Returns the client for the next request. A manager gets a new one after a rotation.
    pub(crate) fn client(&self, settings: &Settings) -> CloudResult<Client> {
        let secret = match &self.route {
            Route::Manager(credentials) => Some(credentials.value(&settings.certificate)?),
            Route::Remote { .. } | Route::Local(_) => None,
        };
        let mut cached = self.client.lock();
        if let Some((_, client)) = cached.as_ref().filter(|(used, _)| *used == secret) {
            return Ok(client.clone());
        }
        let mut builder = Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(redirect::Policy::none());
        let mut pem = secret.as_ref().map(|it| it.expose().as_bytes().to_vec());
        match &self.route {
            Route::Manager(_) => builder = builder.no_proxy(),
            // With a pool of connections, the socket of Incus 6.0.4 has stopped answering at times.
            Route::Local(socket) => {
                builder = builder
                    .unix_socket(socket.as_path())
                    .pool_max_idle_per_host(0)
            }
            Route::Remote { directory, .. } => {
                let read = |name| {
                    let path = directory.join(name);
                    fs::read(&path)
                        .map_err(|error| unusable(format!("{}: {error}", path.display())))
                };
                pem = Some([read("client.crt")?, read("client.key")?].concat());
            }
        }
        let tls = tls::config(&settings.fingerprint, pem.as_deref()).map_err(unusable)?;
        let client = builder
            .tls_backend_preconfigured(tls)
            .build()
            .map_err(unusable)?;
        Ok(cached.insert((secret, client)).1.clone())
    }
}

pub(crate) fn unusable(why: impl std::fmt::Display) -> CloudError {
    let why = why.to_string();
    let why = why.trim_start_matches("unexpected error: ");
    CloudError::fatal("InvalidCertificate", why)
}

fn remote_in(directory: &Path, fingerprint: &str) -> Option<Route> {
    let config = fs::read_to_string(directory.join("config.yml")).ok()?;
    let config: ClientConfig = serde_saphyr::from_str(&config).ok()?;
    config.remotes.into_iter().find_map(|(name, remote)| {
        let certificate = fs::read(directory.join(format!("servercerts/{name}.crt"))).ok()?;
        let route = Route::Remote {
            name,
            url: remote.addr,
            directory: directory.to_owned(),
        };
        (tls::fingerprint_of(&certificate)? == fingerprint).then_some(route)
    })
}

/// Returns the socket that the `incus` client uses.
fn local_socket() -> PathBuf {
    let in_directory = env::var_os("INCUS_DIR").map(|it| Path::new(&it).join("unix.socket"));
    let in_run = Some(PathBuf::from("/run/incus/unix.socket")).filter(|it| it.exists());
    let socket = env::var_os("INCUS_SOCKET")
        .map(PathBuf::from)
        .or(in_directory)
        .or(in_run);
    socket.unwrap_or_else(|| "/var/lib/incus/unix.socket".into())
}
