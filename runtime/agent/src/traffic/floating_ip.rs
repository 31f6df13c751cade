//! The floating IP of this node's group. keepalived runs while the readiness port is open, and
//! chooses the node that has the address.
//!
//! It is a transient unit of systemd. So it outlasts a new `kitc`, ends with Docker, and does not
//! start after a reboot before the node is ready. A keepalived of the user is not touched.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kit_model::{FloatingIpFacts, FloatingIpFault};
use kit_swarm::run_command;
use kit_system::process::output_of;
use kit_system::{AnyError, atomic_file, own_address};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

const UNIT: &str = "kit-keepalived.service";

/// Places of keepalived: in Debian's package, and after a build from its source.
const PROGRAMS: [&str; 2] = ["/usr/sbin/keepalived", "/usr/local/sbin/keepalived"];

/// Directory of the guest API, in each container and virtual machine of Incus.
const INCUS_GUEST_API: &str = "/dev/incus";

/// A new machine often runs its first upgrade, and a power cut may have interrupted an installation.
const INSTALL: &str = "apt='apt-get -qy -o DPkg::Lock::Timeout=120'
$apt update; dpkg --configure -a; $apt install --no-remove --no-install-recommends keepalived";

/// Interval of checks without a new order, and the pause after an error.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// Time for open requests before the address moves, which resets their connections. New
/// connections wait: clients repeat their first packet after one and three seconds (RFC 6298).
const REQUESTS_END: Duration = Duration::from_secs(2);

/// Time for the next node to announce the address. It waits at most half a second, by its priority.
const TAKE_OVER: Duration = Duration::from_secs(1);

/// Time for keepalived to write the ID of its process.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The floating IP of this node, and its own address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) ip: Ipv4Addr,
    pub(crate) own: IpAddr,
    /// True while the readiness port is open.
    pub(crate) serves: bool,
}

/// State of the floating IP on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct State {
    ip: Ipv4Addr,
    holds: bool,
    since: Instant,
    fault: Option<FloatingIpFault>,
}

impl State {
    pub(crate) fn facts(self) -> FloatingIpFacts {
        FloatingIpFacts {
            ip: self.ip,
            holds: self.holds,
            age: self.since.elapsed(),
            fault: self.fault,
        }
    }
}

/// Returns the path of keepalived, if this machine has it.
fn program() -> Option<&'static str> {
    PROGRAMS.into_iter().find(|path| Path::new(path).exists())
}

/// Stops keepalived, which gives the address up.
async fn stop() {
    // It fails if the unit does not exist.
    let _ = run_command(&["systemctl", "stop", UNIT]).await;
}

/// Kit's keepalived on this machine.
pub(crate) struct Keepalived {
    /// Directory of its files, which a reboot deletes.
    pub(crate) directory: PathBuf,
    /// Variables for apt.
    pub(crate) environment: Vec<(String, String)>,
}

impl Keepalived {
    /// Follows `wanted` from its first change on, until this future is dropped.
    pub(crate) async fn follow(
        &self,
        mut wanted: watch::Receiver<Option<Wanted>>,
        state: &watch::Sender<Option<State>>,
        warn: impl Fn(String),
    ) {
        let _ = wanted.changed().await;
        let mut failure: Option<(Instant, FloatingIpFault)> = None;
        loop {
            let order = *wanted.borrow_and_update();
            let config = order.filter(|order| order.serves).map(config_of);
            let config = config.filter(|_| self.is_running());
            self.leave_unless(config.as_deref()).await;
            failure = failure.filter(|_| order.is_some());
            if let Some(order) = order
                && failure.is_none_or(|(at, _)| at.elapsed() >= RETRY_AFTER)
            {
                failure = self.provide(order).await.err().map(|(fault, why)| {
                    warn(format!("{fault}: {why}"));
                    (Instant::now(), fault)
                });
            }
            state.send_if_modified(|state| {
                let next = order.map(|order| {
                    let holds = own_address::has(order.ip.into());
                    let same = state.filter(|state| (state.ip, state.holds) == (order.ip, holds));
                    State {
                        ip: order.ip,
                        holds,
                        since: same.map_or_else(Instant::now, |state| state.since),
                        fault: failure.map(|(_, fault)| fault),
                    }
                });
                std::mem::replace(state, next) != next
            });
            let _ = timeout(CHECK_EVERY, wanted.changed()).await;
        }
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.directory.join("keepalived").with_extension(extension)
    }

    pub(crate) fn is_running(&self) -> bool {
        let pid = fs::read_to_string(self.file("vrrp")).unwrap_or_default();
        let name = fs::read_to_string(format!("/proc/{}/comm", pid.trim()));
        name.is_ok_and(|name| name.starts_with("keepalived"))
    }

    /// Installs keepalived, and starts it if the node serves.
    async fn provide(&self, wanted: Wanted) -> Result<(), (FloatingIpFault, AnyError)> {
        if program().is_none() {
            let mut shell = Command::new("sh");
            shell.args(["-c", INSTALL]).envs(self.environment.clone());
            let installed = output_of(shell).await;
            // The order may have changed during that time.
            return match (installed, program()) {
                (_, Some(_)) => Ok(()),
                (Err(error), None) => Err((FloatingIpFault::NotInstalled, error.into())),
                (Ok(_), None) => Err((FloatingIpFault::NotInstalled, "its file is missing".into())),
            };
        }
        if !wanted.serves || self.is_running() {
            return Ok(());
        }
        let started = self.start(&config_of(wanted)).await;
        started.map_err(|error| (FloatingIpFault::NotStarted, error))
    }

    async fn start(&self, config: &str) -> Result<(), AnyError> {
        let path = self.file("conf");
        atomic_file::create_parent(&path)?;
        atomic_file::replace_unsynced(&path, config.as_bytes())?;
        stop().await;
        let option = |name, extension| format!("--{name}={}", self.file(extension).display());
        run_command(&[
            "systemd-run",
            &format!("--unit={UNIT}"),
            "--description=keepalived for the floating IP of Kit",
            "--collect",
            "--property=PartOf=docker.service",
            "--property=After=docker.service",
            "--property=KillMode=mixed",
            // A late advertisement would give the address to two nodes.
            "--nice=-10",
            program().unwrap_or_default(),
            "--dont-fork",
            "--vrrp",
            &option("use-file", "conf"),
            &option("pid", "pid"),
            &option("vrrp_pid", "vrrp"),
        ])
        .await?;
        let begun = Instant::now();
        while !self.is_running() {
            if begun.elapsed() > START_TIMEOUT {
                return Err(format!("see `journalctl -u {UNIT}`").into());
            }
            sleep(CHECK_EVERY / 10).await;
        }
        Ok(())
    }

    /// Stops a keepalived that has another configuration than `wanted`, after the open requests.
    /// The next process completes this if it is interrupted.
    pub(crate) async fn leave_unless(&self, wanted: Option<&str>) {
        let (path, leaving) = (self.file("conf"), self.file("leaving"));
        if fs::read_to_string(&path).is_ok_and(|config| Some(&*config) != wanted) {
            let _ = fs::rename(&path, &leaving);
        }
        let Ok(config) = fs::read_to_string(&leaving) else {
            return;
        };
        let address = address_in(&config);
        let hold_connections = async |verb: &str| {
            let (ip, interface) = address?;
            let line = format!(
                "iptables -w -t mangle {verb} PREROUTING -i {interface} -d {ip} -p tcp --syn -j DROP"
            );
            run_command(&Vec::from_iter(line.split(' '))).await.ok()
        };
        let holds = address.is_some_and(|(ip, _)| own_address::has(ip));
        if holds && hold_connections("-I").await.is_some() {
            sleep(REQUESTS_END).await;
        }
        stop().await;
        if let Some((ip, interface)) = address.filter(|_| holds) {
            // A keepalived that was killed leaves the address behind.
            let ip = format!("{ip}/32");
            let _ = run_command(&["ip", "address", "del", &ip, "dev", interface]).await;
            sleep(TAKE_OVER).await;
        }
        while hold_connections("-D").await.is_some() {}
        let _ = fs::remove_file(leaving);
    }
}

/// Returns the configuration for the interface in the network of the floating IP, or else for that
/// with the node's own address.
fn config_of(wanted: Wanted) -> String {
    let interface = own_address::interface_for(wanted.ip, wanted.own);
    let is_on_incus = Path::new(INCUS_GUEST_API).exists();
    config(wanted, &interface.unwrap_or_default(), is_on_incus)
}

/// Returns the configuration of keepalived. Source: keepalived.conf(5).
///
/// With `nopreempt`, the address moves only when its node gives it up. Its successor is the node
/// with the highest priority, which waits least (RFC 9568, section 6.1). Neighbouring addresses get
/// distant priorities, so that two nodes do not take it at the same moment.
///
/// A guest of Incus advertises from a link-local address. With `br_netfilter`, which Docker loads,
/// the NAT of Incus 6.0.4 also applies to multicast from the subnet within a bridge. That breaks the
/// checksum of VRRP 3, and lets only the first sender of VRRP 2 through. LXD had the same fault:
/// canonical/lxd#14279.
fn config(Wanted { ip, own, .. }: Wanted, interface: &str, is_on_incus: bool) -> String {
    let [.., high, low] = match own {
        IpAddr::V4(own) => own.to_ipv6_mapped().octets(),
        IpAddr::V6(own) => own.octets(),
    };
    let (id, priority) = (ip.octets()[3].max(1), 128 + u32::from(low) * 41 % 127);
    // `rp_filter` needs a route to the senders. It leaves out the metadata service, 169.254.169.254.
    let (route, source) = match is_on_incus {
        true => (
            format!("static_routes {{\n  169.254.0.0/17 dev {interface}\n}}\n"),
            format!("\n  mcast_src_ip 169.254.{}.{low}", high % 128),
        ),
        false => Default::default(),
    };
    format!(
        "{route}vrrp_instance kit {{
  version 3
  interface {interface}{source}
  virtual_router_id {id}
  priority {priority}
  nopreempt
  garp_master_refresh 60
  virtual_ipaddress {{
    {ip}/32 dev {interface}
  }}
}}
"
    )
}

/// Returns the floating IP and its interface in a [`config`].
fn address_in(config: &str) -> Option<(IpAddr, &str)> {
    let mut lines = config.lines();
    let (ip, interface) = lines.find_map(|line| line.trim().split_once("/32 dev "))?;
    Some((ip.parse().ok()?, interface))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: Wanted = Wanted {
        ip: Ipv4Addr::new(10, 77, 0, 10),
        own: IpAddr::V4(Ipv4Addr::new(10, 77, 3, 11)),
        serves: true,
    };

    #[test]
    fn next_process_finds_the_address_in_the_configuration() {
        let config = config(WANTED, "eth0.4000", true);
        assert_eq!(address_in(&config), Some((WANTED.ip.into(), "eth0.4000")));
    }

    #[test]
    fn source_is_link_local_only_on_incus() {
        assert!(config(WANTED, "eth0", true).contains("\n  mcast_src_ip 169.254.3.11\n"));
        assert!(!config(WANTED, "eth0", false).contains("169.254."));
    }
}
