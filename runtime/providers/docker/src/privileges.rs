//! Privileges of a machine's container: privileged, or all capabilities of this host.
//!
//! Some hosts lack a capability themselves, and Docker then refuses privileged containers. In that
//! case, the container gets all available capabilities.

use bollard::models::{HostConfig, HostConfigCgroupnsModeEnum};

/// Linux capabilities in the order of their numbers, with Docker's names.
const CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Gives a container all available privileges.
pub(crate) fn give(config: &mut HostConfig) {
    // This process runs on the Engine's host or in a container there, so its bounding set shows the
    // available capabilities.
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let last = std::fs::read_to_string("/proc/sys/kernel/cap_last_cap").unwrap_or_default();
    grant_except(config, &missing_capabilities(&status, &last));
    config.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::PRIVATE);
    // A machine's /run is empty after each boot.
    config.tmpfs = Some([("/run".to_owned(), "exec,mode=755".to_owned())].into());
}

fn grant_except(config: &mut HostConfig, missing_capabilities: &[&str]) {
    if missing_capabilities.is_empty() {
        config.privileged = Some(true);
        return;
    }
    config.cap_add = Some(vec!["ALL".to_owned()]);
    config.cap_drop = Some(
        missing_capabilities
            .iter()
            .map(|&name| name.to_owned())
            .collect(),
    );
    let unconfined = ["seccomp=unconfined", "apparmor=unconfined", "label=disable"];
    config.security_opt = Some(unconfined.map(str::to_owned).to_vec());
    config.device_cgroup_rules = Some(vec!["a *:* rwm".to_owned()]);
    // An empty list disables the restrictions; without a value, Docker uses its defaults.
    config.masked_paths = Some(Vec::new());
    config.readonly_paths = Some(Vec::new());
}

/// Stops dropping the capabilities that Docker reports as unknown: it cannot grant them either.
/// Returns true if the request has changed.
///
/// The known capabilities depend on the version of Docker.
pub(crate) fn take_back_unknown(config: &mut HostConfig, message: &str) -> bool {
    let Some(left_out) = &mut config.cap_drop else {
        return false;
    };
    let before = left_out.len();
    let words = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
    for named in message
        .split(words)
        .filter_map(|word| word.strip_prefix("CAP_"))
    {
        left_out.retain(|name| name != named);
    }
    left_out.len() < before
}

/// Returns the capabilities that the kernel supports but this process cannot get. Empty if they
/// cannot be determined.
fn missing_capabilities(status: &str, last: &str) -> Vec<&'static str> {
    let bound = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
    let bound = bound.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok());
    let (Some(bound), Ok(last)) = (bound, last.trim().parse::<usize>()) else {
        return Vec::new();
    };
    let known = CAPABILITIES.into_iter().enumerate();
    known
        .filter(|(number, _)| *number <= last && bound >> number & 1 == 0)
        .map(|(_, name)| name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_capabilities_are_dropped() {
        assert_eq!(
            missing_capabilities("CapBnd:\t000001fffeffffff\n", "40\n"),
            ["SYS_RESOURCE"]
        );
        assert_eq!(
            missing_capabilities("CapBnd:\t000001ffffffffff\n", "40\n"),
            [""; 0]
        );
        // Older kernels have fewer capabilities.
        assert_eq!(
            missing_capabilities("CapBnd:\t0000003fffffffff\n", "37\n"),
            [""; 0]
        );
        assert_eq!(missing_capabilities("nothing", "40"), [""; 0]);
        let mut full = HostConfig::default();
        grant_except(&mut full, &[]);
        assert_eq!((full.privileged, full.cap_add), (Some(true), None));
        let mut less = HostConfig::default();
        grant_except(&mut less, &["SYS_RESOURCE"]);
        assert_eq!(
            (less.privileged, less.cap_drop),
            (None, Some(vec!["SYS_RESOURCE".to_owned()]))
        );
    }

    #[test]
    fn unknown_capabilities_are_not_dropped() {
        let mut host = HostConfig::default();
        grant_except(&mut host, &["SYS_RESOURCE", "PERFMON", "BPF"]);
        assert!(take_back_unknown(
            &mut host,
            "invalid CapDrop: unknown capability: \"CAP_PERFMON\""
        ));
        assert!(!take_back_unknown(
            &mut host,
            "invalid CapDrop: unknown capability: \"CAP_PERFMON\""
        ));
        assert!(!take_back_unknown(
            &mut host,
            "something else about CAP and BPF"
        ));
        assert_eq!(
            host.cap_drop,
            Some(vec!["SYS_RESOURCE".to_owned(), "BPF".to_owned()])
        );
        assert!(!take_back_unknown(
            &mut HostConfig::default(),
            "unknown capability: \"CAP_BPF\""
        ));
    }
}
