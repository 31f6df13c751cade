//! The host name of a member. All its machines have the same one, because services are pinned by it.
//!
//! A new member is named after its address. Earlier versions left the name to the provider, and
//! their members keep that name.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::{fs, io};

use kit_model::{BootDocument, is_host_name};
use kit_planner::VolumeRecord;
use kit_system::{atomic_file, own_address};

use super::{BootPaths, HOST_RECORD, Machine};

/// File on a volume with the host name of its member.
const RECORD: &str = "kit/host-name";

/// Kind of events about the host name.
const EVENT: &str = "boot-host-name";

pub(super) fn current() -> String {
    rustix::system::uname().nodename().to_string_lossy().into()
}

fn recorded(state: &Path) -> Option<String> {
    let name = fs::read_to_string(state.join(RECORD)).ok()?;
    Some(name.trim().to_owned()).filter(|name| is_host_name(name))
}

fn record(state: &Path, name: &str) -> io::Result<()> {
    if recorded(state).as_deref() == Some(name) {
        return Ok(());
    }
    let path = state.join(RECORD);
    atomic_file::create_parent(&path)?;
    atomic_file::replace(&path, name.as_bytes())
}

/// Records the host name of a manager that an earlier version has booted. Its next machine may be
/// created without a leader, which would know the name.
///
/// # Errors
/// If the volume cannot be written.
pub fn keep_host_name(paths: &BootPaths) -> io::Result<()> {
    if paths.file(HOST_RECORD).exists() || recorded(&paths.state).is_some() {
        return Ok(());
    }
    record(&paths.state, &current())
}

/// Returns the name of the member. None if an earlier version has used its disk, and nothing tells
/// the name.
fn of_member(document: &BootDocument, state: &Path, is_new_disk: bool) -> Option<String> {
    recorded(state)
        .or_else(|| document.join.as_ref()?.host_name.clone())
        .or_else(|| is_new_disk.then(|| document.address.host_name()))
}

/// Adds a name to a file such as `/etc/hosts`, unless that has it. `sudo` and Java resolve it.
fn add_to_hosts(path: &Path, ip: IpAddr, name: &str) -> io::Result<()> {
    let hosts = fs::read_to_string(path)?;
    if hosts.split_whitespace().any(|word| word == name) {
        return Ok(());
    }
    atomic_file::append(path, format!("\n{ip} {name}\n").as_bytes())
}

impl Machine<'_> {
    /// Gives the machine the name of its member. It must run before `claim` is written, after
    /// which the disk counts as used. An error, such as a full disk, does not prevent the boot.
    pub(super) fn set_host_name(&mut self, claim: Option<&VolumeRecord>) {
        if self.is_host() {
            return;
        }
        let is_new_disk = claim.is_some_and(|claim| claim.node.is_none());
        let name = of_member(&self.document, &self.paths.state, is_new_disk)
            .or_else(|| self.backup.as_ref()?.origin.host_name.clone())
            .unwrap_or_else(current);
        self.record_host_name(&name);
        if let Err(why) = self.rename(&name) {
            let what = format!("cannot configure the host name {name}: {why}");
            self.steps.warn(EVENT, what);
        }
    }

    fn rename(&mut self, name: &str) -> io::Result<()> {
        if current() != name {
            rustix::system::sethostname(name.as_bytes())?;
            self.steps.did(EVENT, format!("set the host name {name}"));
            // In a container it is a mount point, which cannot be replaced.
            fs::write("/etc/hostname", format!("{name}\n"))?;
        }
        let mut managers = self.document.manager_ips.iter().copied();
        let ip = managers.find_map(own_address::toward);
        let ip = ip.unwrap_or(Ipv4Addr::new(127, 0, 1, 1).into());
        add_to_hosts("/etc/hosts".as_ref(), ip, name)
    }

    pub(super) fn record_host_name(&self, name: &str) {
        if let Err(why) = record(&self.paths.state, name) {
            let what = format!("cannot record the host name {name}: {why}");
            self.steps.warn(EVENT, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by a version that set no host names.
    const DOCUMENT: &str = r#"{"uid":"u","address":"db.d_1","generation":1,"revision":"sha256:1","manager":false,"manager_ips":[],"seed":false,"has_volume":true}"#;

    fn document() -> BootDocument {
        serde_json::from_str(DOCUMENT).unwrap()
    }

    #[test]
    fn only_a_new_member_is_named_after_its_address() {
        let state = tempfile::tempdir().unwrap();
        let name = |is_new_disk| of_member(&document(), state.path(), is_new_disk);
        assert_eq!(name(true).as_deref(), Some("db-d-1"));
        assert_eq!(name(false), None);
    }

    #[test]
    fn machine_gets_the_name_of_the_former_node() {
        let (state, mut document) = (tempfile::tempdir().unwrap(), document());
        let join = serde_json::json!({
            "ticket": "0".repeat(64), "pin": { "swarm": "s", "ca": [], "managers": [] }, "host_name": "ip-10-0-0-1",
        });
        document.join = serde_json::from_value(join).unwrap();
        for is_new_disk in [true, false] {
            let name = of_member(&document, state.path(), is_new_disk);
            assert_eq!(name.as_deref(), Some("ip-10-0-0-1"));
        }
    }

    #[test]
    fn upgraded_manager_keeps_its_name_without_a_leader() {
        let directory = tempfile::tempdir().unwrap();
        let paths = BootPaths::in_directory(directory.path());
        keep_host_name(&paths).unwrap();
        assert_eq!(of_member(&document(), &paths.state, false), Some(current()));
    }

    #[test]
    fn host_name_is_not_in_the_hashed_document() {
        assert_eq!(serde_json::to_string(&document()).unwrap(), DOCUMENT);
    }

    #[test]
    fn hosts_file_gets_the_name_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "127.0.1.1 kit-db-1-2f").unwrap();
        for _ in 0..2 {
            add_to_hosts(file.path(), [10, 0, 0, 1].into(), "db-1").unwrap();
        }
        let hosts = fs::read_to_string(&file).unwrap();
        assert_eq!(hosts, "127.0.1.1 kit-db-1-2f\n10.0.0.1 db-1\n");
    }
}
