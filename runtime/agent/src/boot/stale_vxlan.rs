//! VXLAN interfaces that Docker has left on the host.
//!
//! Docker creates and deletes the interface of an overlay network in the host's namespace. If it
//! ends in between, no task of that network starts on the node: "error creating vxlan interface:
//! file exists". A restart of Docker does not help (moby/libnetwork#1765, seen with 26.1.5). An
//! update can cause this, because it stops Docker just after the last task has left.

use std::fs;
use std::path::Path;

use kit_swarm::run_command;

use super::Machine;

const INTERFACES: &str = "/sys/class/net";

/// Kind of the events.
const KIND: &str = "boot-engine";

impl Machine<'_> {
    /// Deletes these interfaces. Docker must not run. A failure is only a warning, because other
    /// networks still work.
    pub(super) async fn delete_stale_vxlan(&mut self) {
        for name in interfaces_of_docker(INTERFACES.as_ref()) {
            let what = format!("the interface {name}, which Docker has left behind");
            match run_command(&["ip", "link", "delete", &name]).await {
                Ok(_) => self.steps.did(KIND, format!("deleted {what}")),
                Err(why) => self
                    .steps
                    .warn(KIND, format!("cannot delete {what}: {why}")),
            }
        }
    }
}

/// Returns the VXLAN interfaces in `directory` that have Docker's names.
fn interfaces_of_docker(directory: &Path) -> Vec<String> {
    let is_vxlan = |name: &String| {
        fs::read_to_string(directory.join(name).join("uevent"))
            .is_ok_and(|text| text.lines().any(|line| line == "DEVTYPE=vxlan"))
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| is_name_of_docker(name) && is_vxlan(name))
        .collect()
}

/// True for a name like `vx-001001-mp01o`: the VXLAN ID, and the start of the network's ID.
fn is_name_of_docker(name: &str) -> bool {
    let parts = name.strip_prefix("vx-").and_then(|it| it.split_once('-'));
    parts.is_some_and(|(id, network)| {
        id.len() == 6 && id.bytes().all(|it| it.is_ascii_hexdigit()) && network.len() == 5
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_vxlan_interfaces_with_a_name_of_docker_are_stale() {
        let directory = tempfile::tempdir().unwrap();
        for (name, kind) in [
            ("vx-001001-mp01o", "vxlan"),
            ("vx-001002-mp01o", "bridge"),
            ("vx-office-paris", "vxlan"),
            ("vx-001001-lan", "vxlan"),
            ("vxlan0", "vxlan"),
        ] {
            let interface = directory.path().join(name);
            fs::create_dir(&interface).unwrap();
            let uevent = format!("DEVTYPE={kind}\nINTERFACE={name}\n");
            fs::write(interface.join("uevent"), uevent).unwrap();
        }
        assert_eq!(interfaces_of_docker(directory.path()), ["vx-001001-mp01o"]);
    }
}
