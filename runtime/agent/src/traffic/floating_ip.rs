//! The floating IPs of this node's group. keepalived runs while the readiness port is open, and
//! chooses the node that has each address.
//!
//! It is a transient unit of systemd. So it outlasts a new `kitc`, ends with Docker, and does not
//! start after a reboot before the node is ready. A keepalived of the user is not touched.

mod config;
mod neighbors;
mod switch;

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kit_model::{FloatingIp, FloatingIpFacts, FloatingIpFault};
use kit_swarm::run_command;
use kit_system::process::output_of;
use kit_system::{AnyError, atomic_file, own_address};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::config::Instance;
use self::neighbors::Neighbors;
use self::switch::Switches;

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

/// The floating IPs of this node, and its own address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) ips: Vec<FloatingIp>,
    /// The one that it shares with nodes of an earlier version.
    pub(crate) legacy_ip: Option<Ipv4Addr>,
    /// Time by which another node may get the same order later.
    pub(crate) report_every: Duration,
    pub(crate) own: IpAddr,
    /// True while the readiness port is open.
    pub(crate) serves: bool,
}

/// State of a floating IP on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct State {
    ip: Ipv4Addr,
    holds: bool,
    since: Instant,
    fault: Option<FloatingIpFault>,
    neighbor: Option<Ipv4Addr>,
    has_password: bool,
}

impl State {
    pub(crate) fn facts(self) -> FloatingIpFacts {
        FloatingIpFacts {
            ip: self.ip,
            holds: self.holds,
            age: self.since.elapsed(),
            fault: self.fault,
            neighbor: self.neighbor,
            has_password: self.has_password,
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
        state: &watch::Sender<Vec<State>>,
        warn: impl Fn(String),
    ) {
        let _ = wanted.changed().await;
        let mut failure: Option<(Instant, FloatingIpFault)> = None;
        let (mut switches, mut neighbors) = (Switches::default(), Neighbors::default());
        loop {
            let order = wanted.borrow_and_update().clone();
            let running = self.running_instances();
            let of_order = Vec::from_iter(order.iter().flat_map(|it| instances_of(it, &running)));
            neighbors.listen(&of_order);
            let of_order = neighbors.avoid(&of_order, &running);
            let instances = match order.as_ref().filter(|order| order.serves) {
                Some(order) => switches.step(of_order, &running, order.report_every, holds),
                None => Vec::new(),
            };
            let stays = |old: &Instance| instances.iter().any(|it| it.address.ip == old.address.ip);
            if !running.iter().any(stays) {
                self.leave().await;
            }
            failure = failure.filter(|_| order.is_some());
            if let Some(order) = &order
                && failure.is_none_or(|(at, _)| at.elapsed() >= RETRY_AFTER)
            {
                failure = self
                    .provide(&instances, order.own)
                    .await
                    .err()
                    .map(|(fault, why)| {
                        warn(format!("{fault}: {why}"));
                        (Instant::now(), fault)
                    });
            }
            let neighbor_of = |ip| {
                let instance = instances.iter().find(|it| it.address.ip == ip)?;
                neighbors.router_with(instance.address.vrrp_id, instance)
            };
            state.send_if_modified(|states| {
                let next =
                    order
                        .iter()
                        .flat_map(|order| &order.ips)
                        .map(|&FloatingIp { ip, .. }| {
                            let holds = holds(ip);
                            let same = states.iter().find(|it| (it.ip, it.holds) == (ip, holds));
                            State {
                                ip,
                                holds,
                                since: same.map_or_else(Instant::now, |state| state.since),
                                fault: failure.map(|(_, fault)| fault),
                                neighbor: neighbor_of(ip),
                                has_password: order.iter().all(|it| it.legacy_ip != Some(ip)),
                            }
                        });
                let next = Vec::from_iter(next);
                std::mem::replace(states, next) != *states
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

    fn running_instances(&self) -> Vec<Instance> {
        match fs::read_to_string(self.file("conf")) {
            Ok(text) if self.is_running() => config::parse(&text),
            _ => Vec::new(),
        }
    }

    /// Installs keepalived, and runs it with these instances, if there are any.
    async fn provide(
        &self,
        instances: &[Instance],
        own: IpAddr,
    ) -> Result<(), (FloatingIpFault, AnyError)> {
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
        if instances.is_empty() {
            return Ok(());
        }
        let config = config::render(instances, own, Path::new(INCUS_GUEST_API).exists());
        let started = match fs::read_to_string(self.file("conf")) {
            Ok(former) if former == config => Ok(()),
            Ok(_) => self.reload(&config).await,
            Err(_) => self.start(&config).await,
        };
        started.map_err(|error| (FloatingIpFault::NotStarted, error))
    }

    /// Changes the configuration. Unlike a restart, this moves no address. If keepalived ends because
    /// of it, the next check removes the addresses that it has left behind.
    async fn reload(&self, config: &str) -> Result<(), AnyError> {
        atomic_file::replace_unsynced(&self.file("conf"), config.as_bytes())?;
        let pid = fs::read_to_string(self.file("pid"))?.trim().parse()?;
        let pid = Pid::from_raw(pid).ok_or("its process has no ID")?;
        Ok(kill_process(pid, Signal::HUP)?)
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

    /// Stops keepalived, after the open requests. The next process completes this if it is
    /// interrupted.
    pub(crate) async fn leave(&self) {
        let leaving = self.file("leaving");
        let _ = fs::rename(self.file("conf"), &leaving);
        let Ok(text) = fs::read_to_string(&leaving) else {
            return;
        };
        let instances = config::parse(&text);
        let own_instances = Vec::from_iter(instances.iter().filter(|it| holds(it.address.ip)));
        let mut are_waiting = false;
        for instance in &own_instances {
            are_waiting |= hold_connections("-I", instance).await;
        }
        if are_waiting {
            sleep(REQUESTS_END).await;
        }
        stop().await;
        for Instance {
            address, interface, ..
        } in &own_instances
        {
            // A keepalived that was killed leaves the address behind.
            let ip = format!("{}/32", address.ip);
            let _ = run_command(&["ip", "address", "del", &ip, "dev", interface]).await;
        }
        if !own_instances.is_empty() {
            sleep(TAKE_OVER).await;
        }
        for instance in &instances {
            while hold_connections("-D", instance).await {}
        }
        let _ = fs::remove_file(leaving);
    }
}

/// Returns the instances for an order. Each is on the interface in the network of its address, or
/// else on that with the node's own address. A network manager that restarts removes both for a
/// moment, so an instance that is `running` then stays where it is.
fn instances_of(order: &Wanted, running: &[Instance]) -> Vec<Instance> {
    let instance = |address: &FloatingIp| {
        let (ip, is_legacy) = (address.ip, order.legacy_ip == Some(address.ip));
        let former = running.iter().find(|it| it.address.ip == ip);
        let interface = own_address::interface_for(ip)
            .or_else(|| Some(former?.interface.clone()))
            .or_else(|| own_address::interface_with(order.own))?;
        let address = if is_legacy {
            FloatingIp::new(ip)
        } else {
            *address
        };
        Some(Instance {
            address,
            is_legacy,
            interface,
        })
    };
    order.ips.iter().filter_map(instance).collect()
}

fn holds(ip: Ipv4Addr) -> bool {
    own_address::has(ip.into())
}

/// Inserts (`-I`) or deletes (`-D`) the rule that makes new connections to an address wait. Returns
/// true if iptables has done that.
async fn hold_connections(verb: &str, instance: &Instance) -> bool {
    let (ip, interface) = (instance.address.ip, &instance.interface);
    let line = format!(
        "iptables -w -t mangle {verb} PREROUTING -i {interface} -d {ip} -p tcp --syn -j DROP"
    );
    run_command(&Vec::from_iter(line.split(' '))).await.is_ok()
}
