//! SSH logins to the machines of a cloud, found through its provider.
//!
//! The provider has the addresses, and the console output has the user and the host key. A login accepts only the key of its machine:
//! clusters share private addresses, so the user's `known_hosts` may have the keys of several for one address.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, Inventory, Machine, MachineState, Provider, ProviderError};
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::backend::ClusterBackend;
use crate::console::ConsoleLog;
use crate::ssh_tunnel::{InvalidLogin, PinnedKey, SshLogin, output_of, settings_command};
use crate::{atomic_file, file_name, private_directory};

/// Directory of a cluster with a `known_hosts` file for each machine. It outlasts the console output, of which EC2 keeps 64 KiB.
const HOST_KEYS: &str = "host-keys";

/// Time after which the next login is tried while the earlier ones still connect. A firewall that drops packets costs ssh 10 s.
const NEXT_ATTEMPT_AFTER: Duration = Duration::from_secs(3);

/// A host that no configuration of ssh names. Its settings are the user's defaults.
const UNCONFIGURED_HOST: &str = "unconfigured.invalid";

/// Reason why a machine has no login.
#[derive(Debug, Error)]
pub(crate) enum LoginError {
    #[error("cannot read its console output: {0}")]
    Console(#[from] ProviderError),
    #[error("its console output has no host key; if an older kitc created the machine, add `--via ssh://USER@MANAGER`")]
    NoHostKey,
    /// `ssh -G` failed, with this message.
    #[error("cannot read the configuration of ssh: {0}")]
    Configuration(String),
    #[error("cannot store its host key in {}: {source}", path.display())]
    Store { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Invalid(#[from] InvalidLogin),
    /// No login works; the error of ssh for the best one.
    #[error("{0}")]
    Ssh(String),
}

/// One way to a manager.
#[derive(Debug, Clone)]
pub(crate) struct ManagerLogin {
    pub(crate) address: Address,
    pub(crate) ip: IpAddr,
    pub(crate) login: SshLogin,
}

/// Finds the logins to the machines of one cluster.
#[derive(Clone)]
pub(crate) struct Logins {
    provider: Arc<dyn Provider>,
    directory: PathBuf,
}

impl Logins {
    pub(crate) fn of(backend: &dyn ClusterBackend) -> Self {
        Self { provider: backend.provider(), directory: backend.directory().join(HOST_KEYS) }
    }

    /// Returns the logins to a machine, the best first: its instance ID or private address if the user's configuration of ssh has a proxy
    /// for that, such as Session Manager or a jump host; its public address; its private address, as through a VPN.
    pub(crate) async fn all(&self, inventory: &Inventory, machine: &Machine) -> Result<Vec<SshLogin>, LoginError> {
        let (pinned, default_user) = self.pin_key(machine).await?;
        let public_ip = inventory.details.get(machine.id.as_str()).and_then(|details| details.public_ip);
        let defaults = SshSettings::of(UNCONFIGURED_HOST).await?;
        let ips = [public_ip, machine.ip].into_iter().flatten().map(|ip| (ip.to_string(), true));
        let mut logins = Vec::new();
        for (host, is_address) in std::iter::once((machine.id.to_string(), false)).chain(ips) {
            let settings = SshSettings::of(&host).await?;
            let is_own = |name: &str| settings.get(name).is_some() && settings.get(name) != defaults.get(name);
            let has_proxy = is_own("proxycommand") || is_own("proxyjump");
            if has_proxy || is_address {
                let user = default_user.as_deref().filter(|_| !is_own("user"));
                logins.push((has_proxy, SshLogin::direct(&host, user, None)?.with_pinned_key(pinned.clone())));
            }
        }
        logins.sort_by_key(|(has_proxy, _)| !has_proxy);
        Ok(logins.into_iter().map(|(_, login)| login).collect())
    }

    /// Returns the first login to a machine that works.
    pub(crate) async fn working(&self, inventory: &Inventory, machine: &Machine) -> Result<SshLogin, LoginError> {
        working_login(self.all(inventory, machine).await?).await.map_err(LoginError::Ssh)
    }

    /// Returns the logins to all running managers, with the best login of each before the others, and the errors of managers without one.
    pub(crate) async fn of_managers(&self, inventory: Inventory) -> (Vec<ManagerLogin>, BTreeMap<Address, String>) {
        let inventory = Arc::new(inventory);
        let mut reading = JoinSet::new();
        for (order, machine) in running_managers(&inventory).into_iter().cloned().enumerate() {
            let (logins, inventory) = (self.clone(), Arc::clone(&inventory));
            reading.spawn(async move { (order, logins.all(&inventory, &machine).await, machine) });
        }
        let (mut ranked, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for (order, logins, machine) in reading.join_all().await {
            let address = machine.ownership.address;
            match (logins, machine.ip) {
                (Ok(logins), Some(ip)) => {
                    for (rank, login) in logins.into_iter().enumerate() {
                        ranked.insert((rank, order), ManagerLogin { address: address.clone(), ip, login });
                    }
                }
                (Ok(_), None) => {}
                (Err(error), _) => drop(errors.insert(address, error.to_string())),
            }
        }
        (ranked.into_values().collect(), errors)
    }

    /// Stores the host key from the console output of a machine, with the default user as its comment. Returns the file and that user.
    /// Without a key in the output, the stored one stays.
    async fn pin_key(&self, machine: &Machine) -> Result<(PinnedKey, Option<String>), LoginError> {
        let alias = machine.id.to_string();
        let path = self.directory.join(file_name::of(&alias));
        let not_stored = |source| LoginError::Store { path: path.clone(), source };
        let mut entry = fs::read_to_string(&path).ok();
        let stored_user = entry.as_deref().and_then(|entry| entry.split_whitespace().nth(3)).map(str::to_owned);
        let console = match self.provider.console_output(&machine.id).await {
            Err(_) if entry.is_some() => ConsoleLog::default(),
            output => ConsoleLog::parse(&output?),
        };
        let user = console.user.or(stored_user);
        if let Some(key) = console.host_key {
            let current = format!("{alias} {key} {}\n", user.as_deref().unwrap_or_default());
            if entry.replace(current.clone()).as_ref() != Some(&current) {
                private_directory::create(&self.directory).map_err(not_stored)?;
                atomic_file::replace(&path, current.as_bytes()).map_err(not_stored)?;
            }
        }
        entry.ok_or(LoginError::NoHostKey)?;
        Ok((PinnedKey { alias, file: std::path::absolute(&path).map_err(not_stored)? }, user))
    }
}

impl SshLogin {
    /// Adds the verified host key of this login to the user's `known_hosts`, so that `ssh`, `DOCKER_HOST` and Ansible accept it. If that
    /// fails, they ask as for any new host.
    pub async fn add_to_known_hosts(&self) {
        let Some(entry) = self.pinned_key().and_then(|pinned| fs::read_to_string(&pinned.file).ok()) else { return };
        let key = Vec::from_iter(entry.split_whitespace().skip(1).take(2)).join(" ");
        if let Ok(settings) = SshSettings::of(self.host()).await
            && let Some(path) = settings.known_hosts()
        {
            let _ = add_known_host(&path, &format!("{} {key}", settings.name_in_known_hosts(self.host())));
        }
    }
}

/// Returns the running machines of managers that have joined the Swarm, the oldest first: a new one may still boot.
pub(crate) fn running_managers(inventory: &Inventory) -> Vec<&Machine> {
    let is_manager = |machine: &&Machine| inventory.volume_of(&machine.ownership.address).is_some_and(|it| it.formed);
    let running = inventory.machines.iter().filter(|machine| machine.state == MachineState::Running);
    let mut managers: Vec<&Machine> = running.filter(is_manager).collect();
    managers.sort_by_key(|machine| inventory.details.get(machine.id.as_str()).and_then(|it| it.created_wall_ms));
    managers
}

/// Returns the first of `logins` that works.
///
/// # Errors
/// The error of ssh for the first login.
pub(crate) async fn working_login(logins: Vec<SshLogin>) -> Result<SshLogin, String> {
    let attempts = logins.into_iter().map(|login| async move {
        let mut ssh = login.batch_command(&[]);
        ssh.arg("true");
        output_of(ssh, Stdio::null()).await.map(|_| login)
    });
    let no_address = || "no running machine has a login".to_owned();
    first_success(attempts).await.map_err(|errors| errors.into_iter().next().unwrap_or_else(no_address))
}

/// Starts one attempt after the other, until one succeeds. Slow ones continue in parallel, as in RFC 8305.
///
/// # Errors
/// The errors of all attempts, in their order.
pub(crate) async fn first_success<T: Send + 'static, E: Send + 'static>(
    attempts: impl IntoIterator<Item = impl Future<Output = Result<T, E>> + Send + 'static>,
) -> Result<T, Vec<E>> {
    let mut attempts = Vec::from_iter(attempts).into_iter().enumerate();
    let (mut running, mut errors) = (JoinSet::new(), BTreeMap::new());
    loop {
        if let Some((index, attempt)) = attempts.next() {
            running.spawn(async move { attempt.await.map_err(|error| (index, error)) });
        }
        match timeout(NEXT_ATTEMPT_AFTER, running.join_next()).await {
            Ok(Some(Ok(Ok(result)))) => return Ok(result),
            Ok(Some(Ok(Err((index, error))))) => drop(errors.insert(index, error)),
            Ok(Some(Err(panicked))) => std::panic::resume_unwind(panicked.into_panic()),
            Ok(None) => return Err(errors.into_values().collect()),
            Err(_) => {}
        }
    }
}

/// The settings that ssh would use for a host, from `ssh -G`.
struct SshSettings(String);

impl SshSettings {
    async fn of(host: &str) -> Result<Self, LoginError> {
        let output = output_of(settings_command(host), Stdio::null()).await.map_err(LoginError::Configuration)?;
        Ok(Self(String::from_utf8_lossy(&output).into_owned()))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    }

    /// Returns the user's first `known_hosts` file. ssh prints its paths without quotes, and before version 8.5 with `~`.
    fn known_hosts(&self) -> Option<PathBuf> {
        let files = self.get("userknownhostsfile")?;
        let first = files.split(" /").next()?.split(" ~/").next()?;
        match first.strip_prefix("~/") {
            Some(in_home) => Some(std::env::home_dir()?.join(in_home)),
            None => first.starts_with('/').then(|| PathBuf::from(first)),
        }
    }

    /// Returns the name under which ssh looks up the key of `host`. Source: sshd(8), "SSH_KNOWN_HOSTS FILE FORMAT".
    fn name_in_known_hosts(&self, host: &str) -> String {
        let name = self.get("hostname").unwrap_or(host);
        match (self.get("hostkeyalias"), self.get("port")) {
            (Some(alias), _) => alias.to_owned(),
            (None, None | Some("22")) => name.to_owned(),
            (None, Some(port)) => format!("[{name}]:{port}"),
        }
    }
}

/// Appends a line to a `known_hosts` file, unless it has that line. Other lines stay: ssh accepts a host if one of its keys matches.
fn add_known_host(path: &Path, entry: &str) -> io::Result<()> {
    let known = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        known => known?,
    };
    if known.split(|byte| *byte == b'\n').any(|line| line == entry.as_bytes()) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let separator = if known.last().is_none_or(|byte| *byte == b'\n') { "" } else { "\n" };
    OpenOptions::new().create(true).append(true).open(path)?.write_all(format!("{separator}{entry}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[test]
    fn known_host_is_added_once_and_keeps_other_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("known_hosts");
        fs::write(&path, "other key").unwrap();
        for _ in 0..2 {
            add_known_host(&path, "10.0.0.1 key").unwrap();
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), "other key\n10.0.0.1 key\n");
    }

    #[test]
    fn key_is_stored_under_the_name_that_ssh_looks_up() {
        let name = |settings: &str| SshSettings(settings.to_owned()).name_in_known_hosts("10.0.0.1");
        assert_eq!(name("hostname 10.0.0.1\nport 22\n"), "10.0.0.1");
        assert_eq!(name("hostname m1.example\nport 2222\n"), "[m1.example]:2222");
        assert_eq!(name("hostname 10.0.0.1\nport 2222\nhostkeyalias shop\n"), "shop");
    }

    #[test]
    fn path_of_known_hosts_may_have_spaces() {
        let path = |files: &str| SshSettings(format!("userknownhostsfile {files}\n")).known_hosts();
        assert_eq!(path("/home/a b/known_hosts /home/a b/known_hosts2"), Some("/home/a b/known_hosts".into()));
        assert_eq!(path("none"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_login_does_not_delay_the_next_one_until_its_timeout() {
        let attempt = async |seconds, result: Result<&'static str, &'static str>| {
            sleep(Duration::from_secs(seconds)).await;
            result
        };
        let started = Instant::now();
        let attempts = [attempt(10, Err("silent")), attempt(0, Err("refused")), attempt(1, Ok("open"))];
        assert_eq!((first_success(attempts).await, started.elapsed().as_secs()), (Ok("open"), 4));
        let attempts = [attempt(10, Err("silent")), attempt(0, Err("refused"))];
        assert_eq!(first_success(attempts).await, Err(vec!["silent", "refused"]));
    }
}
