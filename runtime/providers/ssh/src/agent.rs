//! `kitc host`: executes the requests of operators and managers on a host. The SSH server starts
//! it, and has authenticated them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, Write};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use kit_agent::{BootPaths, HOST_RECORD, Installation};
use kit_model::{CallError, ClusterUid, ErrorClass, Kitc, MachineId, VolumeId};
use kit_planner::VolumeRecord;
use kit_swarm::{Engine, ManagerEngine, run_command};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::file_lock::FileLock;
use kit_system::machine::controller_file_path;
use kit_system::own_program::is_replaced;
use kit_system::process::{is_plain, output_of};
use kit_system::{PathError, atomic_file, private_directory};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::authorized_keys;
use super::connection::{KNOWN_HOSTS, MANAGER_KEY};
use super::error::{AgentError, HostError};
use super::host_list::{HostList, PublicKey};
use super::protocol::{
    Change, Enrollment, HostRecord, MachineTags, NewMachine, PREFIX, READY, Report, Request,
    VolumeTags,
};
use super::provider::{NoReport, Reports, SshProvider};
use super::shared_reports::{recent_reports, share_reports};

/// File with the [`HostList`], in the directory of the boot document.
pub(super) const HOST_LIST: &str = "hosts.json";

/// Maximum size of the files of a host, in bytes. The list needs about 1 KiB for each host.
const MAX_FILE_BYTES: usize = 16 << 20;

/// Timeout for another change of this host, which may stop Docker.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout of a power command. Its request has 30 s.
const POWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Answers the requests on `input` until it ends, or until this program is replaced.
///
/// # Errors
/// If `input` or `output` fails.
pub async fn serve_host(
    paths: &BootPaths,
    input: impl BufRead,
    mut output: impl Write,
) -> io::Result<()> {
    let agent = Agent {
        host: Installation { paths },
    };
    writeln!(output, "{PREFIX}{READY}")?;
    output.flush()?;
    for line in input.lines().take_while(|_| !is_replaced()) {
        // The error of the parser may quote a secret.
        let request = serde_json::from_str(&line?)
            .map_err(|_| fatal(format!("unknown request; run `{}`", Kitc::Upgrade)));
        let answer = match request {
            Ok(request) => agent.answer(request).await,
            Err(error) => Err(error),
        };
        let answer = answer.map_err(CallError::from);
        writeln!(output, "{PREFIX}{}", json!(answer))?;
        output.flush()?;
    }
    Ok(())
}

/// Reads a JSON file of this host. None if it does not exist.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, AgentError> {
    atomic_file::read_json(path, MAX_FILE_BYTES).map_err(|source| AgentError::Read {
        path: path.to_owned(),
        source,
    })
}

fn fatal(error: impl ToString) -> AgentError {
    AgentError::Refused(ErrorClass::Fatal, error.to_string())
}

/// Error of a step that may succeed if it is repeated.
fn failed(error: impl ToString) -> AgentError {
    AgentError::Refused(ErrorClass::NotYet, error.to_string())
}

struct Agent<'a> {
    host: Installation<'a>,
}

impl Agent<'_> {
    async fn answer(&self, request: Request) -> Result<Value, AgentError> {
        Ok(match request {
            Request::Report => json!(self.report().await?),
            Request::GetList => json!(self.list()?),
            Request::ReadFile { name } if is_plain(&name, "/%") && !name.contains("..") => {
                let record = self.record()?.ok_or_else(not_enrolled)?;
                json!(
                    fs::read_to_string(controller_file_path(&record.enrollment.address, &name))
                        .ok()
                )
            }
            Request::ReadFile { name } => return Err(fatal(format!("invalid file name {name:?}"))),
            Request::CheckLogins => json!(self.check_logins().await.map_err(failed)?),
            Request::RecentReports => json!(recent_reports()),
            Request::CollectReports => json!(self.collect_reports().await.map_err(failed)?),
            Request::RunPower { ip } => json!(self.run_power(ip).await.map_err(fatal)?),
            Request::Change(uid, change) => json!(self.change(&uid, *change).await?),
        })
    }

    fn record(&self) -> Result<Option<HostRecord>, AgentError> {
        read(&self.host.file(HOST_RECORD))
    }

    fn list(&self) -> Result<Option<HostList>, AgentError> {
        read(&self.host.file(HOST_LIST))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), AgentError> {
        let path = self.host.file(name);
        Ok(atomic_file::replace_private(&path, bytes).map_err(PathError::at(&path))?)
    }

    fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), AgentError> {
        self.write(name, &serde_json::to_vec(value)?)
    }

    async fn report(&self) -> Result<Option<Report>, AgentError> {
        let Some(record) = self.record()? else {
            return Ok(None);
        };
        let key_at = |path: &Path| PublicKey::try_from(fs::read_to_string(path).ok()?).ok();
        let host_key =
            |kind: &str| key_at(&self.host.paths.ssh.join(format!("ssh_host_{kind}_key.pub")));
        Ok(Some(Report {
            list_version: self.list()?.map_or(0, |list| list.version),
            is_started: self.host.is_started(),
            problem: if record.live_machine().is_some() {
                self.host.problem().await
            } else {
                None
            },
            work: self.host.work(),
            maintenance: Some(kit_agent::maintenance_report(self.host.paths)),
            host_keys: ["ed25519", "ecdsa", "rsa"]
                .into_iter()
                .filter_map(host_key)
                .collect(),
            manager_key: key_at(&self.host.file(MANAGER_KEY).with_extension("pub")),
            record,
        }))
    }

    /// Returns the errors of this manager's logins to the other hosts.
    async fn check_logins(&self) -> Result<BTreeMap<IpAddr, NoReport>, HostError> {
        let provider = SshProvider::on_manager(&self.host.paths.document)?;
        let observed = provider.observe().await?;
        let reports = observed.into_iter().flat_map(|(_, reports)| reports);
        Ok(reports
            .filter_map(|(ip, report)| Some((ip, report.err()?)))
            .collect())
    }

    async fn collect_reports(&self) -> Result<Reports, HostError> {
        let provider = SshProvider::on_manager(&self.host.paths.document)?;
        let (_, reports) = provider.observe().await?.ok_or(HostError::NoList)?;
        share_reports(&reports);
        Ok(reports)
    }

    async fn run_power(&self, ip: IpAddr) -> Result<(), AgentError> {
        let host = self.list()?.and_then(|mut list| list.hosts.remove(&ip));
        let (address, script) = host
            .and_then(|host| Some((host.address, host.power?)))
            .ok_or(AgentError::NoPower)?;
        // The shell of its first line reads it. Its arguments would be visible to all users.
        let name = format!("power-{ip}");
        self.write(&name, script.as_bytes())?;
        let path = self.host.file(&name);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700))
            .map_err(AgentError::PowerPermissions)?;
        let mut command = std::process::Command::new("sh");
        command.args(["-c", "exec \"$0\""]).arg(&path);
        command
            .env("KIT_ID", address.within_group().unwrap_or_default())
            .env("KIT_IP", ip.to_string());
        command.env(
            "HOME",
            std::env::home_dir().unwrap_or_else(|| "/root".into()),
        );
        match timeout(POWER_TIMEOUT, output_of(command)).await {
            Ok(result) => result.map(drop).map_err(AgentError::PowerFailed),
            Err(_) => Err(AgentError::PowerTimeout(POWER_TIMEOUT)),
        }
    }

    async fn change(&self, uid: &ClusterUid, change: Change) -> Result<(), AgentError> {
        let lock = self.host.file("host.lock");
        let directory = lock.parent().map_or(Ok(()), private_directory::create);
        directory.map_err(PathError::at(&lock))?;
        let _lock = FileLock::take(&lock, LOCK_TIMEOUT)
            .await
            .map_err(PathError::at(&lock))?;
        let mut record = self.record_to_change(uid, &change)?;
        let ip = record.enrollment.ip;
        let machine = record.live_machine().map(|machine| machine.id(ip));
        let volume = record.volume.as_ref().map(|volume| volume.id(ip));
        let is_live = |id: &MachineId| machine.as_ref() == Some(id);
        let is_current = |id: &VolumeId| volume.as_ref() == Some(id);
        let interrupts = match &change {
            Change::Start(id) | Change::Reboot(id) | Change::Terminate(id) => is_live(id),
            Change::StopController | Change::Leave | Change::Uninstall => true,
            _ => false,
        };
        if interrupts && let Some(work) = self.host.work() {
            return Err(failed(work));
        }
        let _setup = interrupts.then(|| self.lock_setup()).transpose()?;
        match change {
            Change::Enroll(enrollment) => self.enroll(record, enrollment).await,
            Change::SetList(list) => self.set_list(record, &list).await,
            Change::CreateVolume(tags) => self.create_volume(record, tags),
            Change::MarkFormed(id) if is_current(&id) => {
                record
                    .volume
                    .iter_mut()
                    .for_each(|volume| volume.formed = true);
                self.write_json(HOST_RECORD, &record)
            }
            Change::MarkFormed(id) => Err(failed(format!("the host has no volume {id}"))),
            Change::RetireVolume(id) if is_current(&id) => {
                self.retire_volume(&mut record).await?;
                self.write_json(HOST_RECORD, &record)
            }
            Change::CreateMachine(new) => self.create_machine(record, *new).await,
            Change::Start(id) if is_live(&id) => Ok(self.host.start().await?),
            Change::Reboot(id) if is_live(&id) => {
                run_command(&["systemctl", "reboot", "--no-block"]).await?;
                Ok(())
            }
            Change::Terminate(id) if is_live(&id) => self.terminate(record).await,
            Change::Terminate(_) | Change::RetireVolume(_) => Ok(()),
            Change::Start(id) | Change::Reboot(id) => {
                Err(failed(format!("the host has no machine {id}")))
            }
            Change::StopController => Ok(self.host.stop_kit().await?),
            Change::Leave => {
                self.retire_volume(&mut record).await?;
                self.uninstall(&record).await
            }
            Change::Uninstall => {
                // An update may have stopped Docker. A terminated manager stays off: it may have a
                // former Swarm.
                if record.live_machine().is_some() {
                    self.host.stop_kit().await?;
                    self.host.start_engine().await?;
                }
                self.delete_cluster(&record.enrollment).await?;
                self.uninstall(&record).await
            }
        }
    }

    /// Returns the record of this host, or a new one for an enrollment. Fails if the host is not
    /// part of the cluster `uid`.
    fn record_to_change(
        &self,
        uid: &ClusterUid,
        change: &Change,
    ) -> Result<HostRecord, AgentError> {
        match (self.record()?, change) {
            (Some(record), _) if record.enrollment.uid == *uid => Ok(record),
            (Some(record), Change::Enroll(new)) if record.enrollment.cluster == new.cluster => {
                Err(fatal(format!(
                    "another command has just begun to create {} on it; run this one again after that has ended",
                    new.cluster
                )))
            }
            (Some(record), _) => Err(fatal(format!(
                "it belongs to another cluster, {}",
                record.enrollment.cluster
            ))),
            (None, Change::Enroll(enrollment)) => Ok(HostRecord {
                enrollment: enrollment.clone(),
                volume: None,
                machine: None,
            }),
            (None, _) => Err(not_enrolled()),
        }
    }

    /// Keeps the `setup` script from starting while the lock is held. Fails if a script runs,
    /// or Kit changes Docker: both hold the same lock.
    fn lock_setup(&self) -> Result<FileLock, AgentError> {
        let lock = self.host.lock_setup().map_err(AgentError::SetupLock)?;
        lock.ok_or_else(|| {
            let work = self.host.work();
            work.map_or(AgentError::EngineChanges, AgentError::Busy)
        })
    }

    async fn enroll(
        &self,
        mut record: HostRecord,
        mut enrollment: Enrollment,
    ) -> Result<(), AgentError> {
        let former = &record.enrollment;
        if record.live_machine().is_some() && former.address != enrollment.address {
            return Err(fatal(format!(
                "it still runs as {}; try again when that is removed",
                former.address
            )));
        }
        if former.user != enrollment.user {
            authorized_keys::update(&former.user, None).await?;
        }
        if record.machine.is_some() && former.address == enrollment.address {
            // Only its login has changed.
            enrollment.adopts = None;
        }
        if former.address != enrollment.address {
            self.retire_volume(&mut record).await?;
            record.machine = None;
        } else if record.machine.is_none() && former.adopts != enrollment.adopts {
            // An interrupted command may have claimed the data for another node.
            record.volume = None;
        }
        let key = self.host.file(MANAGER_KEY);
        let public_key = key.with_extension("pub");
        if !enrollment.is_manager || !public_key.exists() {
            atomic_file::remove(&public_key)?;
            atomic_file::remove(&key)?;
        }
        if enrollment.is_manager && !key.exists() {
            let path = key.display().to_string();
            run_command(&["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", &path])
                .await
                .map_err(fatal)?;
            run_command(&["sync", &path, &format!("{path}.pub")]).await?;
        }
        record.enrollment = enrollment;
        self.write_json(HOST_RECORD, &record)
    }

    async fn set_list(&self, record: HostRecord, list: &HostList) -> Result<(), AgentError> {
        if self
            .list()?
            .is_some_and(|known| known.version > list.version)
        {
            return Ok(());
        }
        let own = list.hosts.get(&record.enrollment.ip);
        authorized_keys::update(&record.enrollment.user, own.and(Some(list))).await?;
        self.write(KNOWN_HOSTS, list.known_hosts().as_bytes())?;
        if record
            .live_machine()
            .zip(own)
            .is_some_and(|(machine, own)| machine.list_version < own.fenced_at)
        {
            // A manager of a former Swarm does not wait for a package manager, which the stop does
            // not end.
            let _setup = self.lock_setup()?;
            self.terminate(record).await?;
        }
        // Last, so that the sender repeats an interrupted request.
        self.write_json(HOST_LIST, list)
    }

    fn create_volume(&self, mut record: HostRecord, tags: VolumeTags) -> Result<(), AgentError> {
        match &record.volume {
            Some(volume) if volume.token == tags.token => return Ok(()),
            Some(_) => {
                return Err(AgentError::Refused(
                    ErrorClass::Conflict,
                    "the host has a volume already".into(),
                ));
            }
            None => {}
        }
        let Enrollment {
            uid,
            address,
            adopts,
            ..
        } = record.enrollment.clone();
        let node = self.host.node()?;
        if let Some(node) = node.as_ref().filter(|_| node != adopts) {
            return Err(fatal(format!(
                "the host is node {node} of a Swarm; run `{}` to check it",
                Kitc::Apply
            )));
        }
        self.host.claim_data(&VolumeRecord {
            uid,
            address,
            node,
            discarded_by: None,
        })?;
        record.volume = Some(tags);
        self.write_json(HOST_RECORD, &record)
    }

    async fn retire_volume(&self, record: &mut HostRecord) -> Result<(), AgentError> {
        if record.live_machine().is_some() {
            return Err(failed("Docker still uses its data"));
        }
        // Without an earlier machine, a node on the disk is not Kit's, and its Docker may run.
        if record.volume.take().is_some() && record.machine.is_some() {
            self.host.retire_data(SystemClock.now().wall).await?;
        }
        Ok(())
    }

    async fn create_machine(
        &self,
        mut record: HostRecord,
        new: NewMachine,
    ) -> Result<(), AgentError> {
        let (mut boot, token) = (new.boot, new.token);
        match &record.machine {
            Some(last) if last.token == token && last.generation != boot.generation => {
                return Err(fatal("the token has already created another machine"));
            }
            Some(last) if last.token == token => return Ok(()),
            Some(last) if !last.is_terminated || last.generation > boot.generation => {
                return Err(AgentError::Refused(
                    ErrorClass::Conflict,
                    "the host has another machine".into(),
                ));
            }
            _ if record.volume.is_none() || boot.address != record.enrollment.address => {
                return Err(failed(format!(
                    "the host has no volume of {}",
                    boot.address
                )));
            }
            _ => {}
        }
        // Nothing is mounted: the data is on the host's own disk.
        boot.has_volume = false;
        // An adopted node keeps running: it keeps its state, and runs no `setup`, which would
        // restart Docker.
        let adopted = record.enrollment.adopts.take();
        let is_adopted = adopted.is_some();
        if let Some(node) = adopted.filter(|_| boot.manager) {
            // A manager may connect from another address than it advertises, and would not be
            // recognized by that.
            let swarm = self.swarm(&record.enrollment)?;
            swarm.record_member(&node, &boot.address).await?;
        }
        boot.new_node &= !is_adopted;
        let setup = new.setup.filter(|_| !is_adopted);
        self.host
            .configure(
                &boot,
                setup.as_ref(),
                new.patch.as_ref(),
                new.revision.as_deref(),
                new.secrets.as_deref(),
            )
            .await
            .map_err(fatal)?;
        self.host.enable_engine().await?;
        record.machine = Some(MachineTags {
            generation: boot.generation,
            token,
            content: new.content,
            created_at: SystemClock.now().wall,
            list_version: self.list()?.map_or(0, |list| list.version),
            is_terminated: false,
        });
        self.write_json(HOST_RECORD, &record)?;
        Ok(self.host.start().await?)
    }

    async fn terminate(&self, mut record: HostRecord) -> Result<(), AgentError> {
        self.host.stop().await?;
        record
            .machine
            .iter_mut()
            .for_each(|machine| machine.is_terminated = true);
        self.write_json(HOST_RECORD, &record)
    }

    /// Deletes Kit's data in the Swarm. Without a leader it stays, which does no harm.
    async fn delete_cluster(&self, own: &Enrollment) -> Result<(), AgentError> {
        if !own.is_manager
            || Engine::at(&self.host.paths.socket)
                .swarm_pin()
                .await
                .is_err()
        {
            return Ok(());
        }
        Ok(self.swarm(own)?.delete_cluster().await?)
    }

    fn swarm(&self, own: &Enrollment) -> Result<ManagerEngine, AgentError> {
        let engine = Engine::at(&self.host.paths.socket);
        Ok(ManagerEngine::without_unit(engine, own.uid.clone())?)
    }

    async fn uninstall(&self, record: &HostRecord) -> Result<(), AgentError> {
        self.host.uninstall().await?;
        if record.machine.is_some() && self.host.node()?.is_none() {
            self.host.enable_engine().await?;
        }
        authorized_keys::update(&record.enrollment.user, None).await?;
        self.host
            .paths
            .document
            .parent()
            .map_or(Ok(()), atomic_file::remove)?;
        Ok(())
    }
}

fn not_enrolled() -> AgentError {
    fatal("the host is not part of a cluster")
}

#[cfg(test)]
mod tests {
    use kit_model::{Generation, HostWork, Timestamp, Token};

    use super::*;
    use crate::host_list::tests::ip;

    fn paths_in(directory: &std::path::Path) -> BootPaths {
        let at = |name: &str| directory.join(name);
        BootPaths {
            document: at("boot.json"),
            state: at("data"),
            engine_config: at("daemon.json"),
            ssh: at("ssh"),
            console: at("console"),
            units: at("units"),
            run: at("run"),
            socket: at("docker.sock"),
            program: at("kitc"),
        }
    }

    #[tokio::test]
    async fn late_request_leaves_the_next_volume_alone() {
        let directory = tempfile::tempdir().unwrap();
        let paths = paths_in(directory.path());
        let agent = Agent {
            host: Installation { paths: &paths },
        };
        let volume = |token| VolumeTags {
            generation: Generation(1),
            token: Token::new(token),
            formed: false,
        };
        let (old, new) = (volume("old"), volume("new"));
        let (uid, enrollment) = (
            ClusterUid::from("u"),
            crate::provider::tests::enrollment("managers.m1"),
        );
        agent
            .write_json(
                HOST_RECORD,
                &HostRecord {
                    enrollment,
                    volume: Some(new.clone()),
                    machine: None,
                },
            )
            .unwrap();
        let stored = || agent.record().unwrap().unwrap().volume;

        agent
            .change(&uid, Change::MarkFormed(old.id(ip(1))))
            .await
            .unwrap_err();
        agent
            .change(&uid, Change::RetireVolume(old.id(ip(1))))
            .await
            .unwrap();
        assert_eq!(stored(), Some(new.clone()));

        agent
            .change(&uid, Change::MarkFormed(new.id(ip(1))))
            .await
            .unwrap();
        assert!(stored().unwrap().formed);
        agent
            .change(&uid, Change::RetireVolume(new.id(ip(1))))
            .await
            .unwrap();
        assert_eq!(stored(), None);
    }

    #[tokio::test]
    async fn second_creation_of_the_same_cluster_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let paths = paths_in(directory.path());
        let agent = Agent {
            host: Installation { paths: &paths },
        };
        let enrollment = crate::provider::tests::enrollment("managers.m1");
        let record = HostRecord {
            enrollment: enrollment.clone(),
            volume: None,
            machine: None,
        };
        agent.write_json(HOST_RECORD, &record).unwrap();

        let (other, enroll) = ("other".into(), Change::Enroll(enrollment));
        let error = CallError::from(agent.change(&other, enroll).await.unwrap_err());
        let expected = "another command has just begun to create shop on it";
        assert!(error.message.starts_with(expected), "{error:?}");
    }

    #[tokio::test]
    async fn running_setup_is_reported_and_not_interrupted() {
        let directory = tempfile::tempdir().unwrap();
        let paths = paths_in(directory.path());
        let agent = Agent {
            host: Installation { paths: &paths },
        };
        let (generation, token, content) = (Generation(1), Token::new("t"), "c".into());
        let machine = MachineTags {
            generation,
            token,
            content,
            created_at: Timestamp::ZERO,
            list_version: 1,
            is_terminated: false,
        };
        let (id, enrollment) = (
            machine.id(ip(1)),
            crate::provider::tests::enrollment("managers.m1"),
        );
        agent
            .write_json(
                HOST_RECORD,
                &HostRecord {
                    enrollment,
                    volume: None,
                    machine: Some(machine),
                },
            )
            .unwrap();
        let _running = agent.host.lock_setup().unwrap().unwrap();
        let work = agent.report().await.unwrap().unwrap().work;
        assert_ne!(work, Some(HostWork::Setup), "the host has no script");
        let refusal = agent.change(&"u".into(), Change::StopController).await;
        let refusal = refusal.unwrap_err().to_string();
        assert!(!refusal.contains("setup"), "{refusal}");
        fs::write(agent.host.file("setup.json"), "").unwrap();

        assert_eq!(
            agent.report().await.unwrap().unwrap().work,
            Some(HostWork::Setup)
        );
        for change in [Change::Terminate(id), Change::StopController] {
            let error = CallError::from(agent.change(&"u".into(), change).await.unwrap_err());
            assert_eq!(
                (error.class, error.message),
                (ErrorClass::NotYet, HostWork::Setup.to_string())
            );
        }
    }
}
