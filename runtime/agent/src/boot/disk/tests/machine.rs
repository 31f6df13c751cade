//! Simulated machine with loop devices as disks. Each test runs in a child process with its own
//! mount namespace. When that process ends, its mounts and loop devices are removed.

use std::cell::Cell;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt as _, symlink};
use std::process::Command;

use super::super::*;

pub(super) const MIB: u64 = 1 << 20;

/// Size of a disk. In a small file system, the superblock copies are close to each other.
pub(super) const BYTES: u64 = 24 * MIB;

/// Set in the child process with its own mounts.
pub(super) const CHILD_PROCESS: &str = "KIT_TEST_MOUNTS_APART";

/// Returns true in the child process, which runs the test. Otherwise starts that process.
pub(super) fn in_child_process(test: &str) -> bool {
    if std::env::var_os(CHILD_PROCESS).is_some() {
        return true;
    }
    let test = name_of(test);
    let output = Command::new("unshare")
        .args(["--mount", "--propagation", "private"])
        // The child is killed together with `unshare`.
        .args(["--fork", "--kill-child", "--"])
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", &test])
        .env(CHILD_PROCESS, "1")
        .output()
        .unwrap();
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        output.status.success() && printed.contains("1 passed"),
        "{printed}"
    );
    false
}

/// Returns the full name of a test in the parent module.
pub(super) fn name_of(test: &str) -> String {
    let module = module_path!().split_once("::").unwrap().1;
    format!("{}::{test}", module.rsplit_once("::").unwrap().0)
}

pub(super) fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(
        output.status.success(),
        "{program} {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// A machine with its device directories and a mount point, in a temporary file system.
pub(super) struct Machine {
    root: PathBuf,
    disks: Cell<usize>,
}

/// A loop device over a deleted file.
pub(super) struct Loop {
    pub(super) device: String,
    /// Keeps the device alive.
    _open: File,
    pub(super) image: File,
}

impl Machine {
    pub(super) fn new() -> Self {
        run("mount", &["-t", "tmpfs", "kit-test", "/mnt"]);
        let root = PathBuf::from("/mnt");
        for directory in ["dev/disk/by-id", "sys/class/block", "place", "state"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        Self {
            root,
            disks: Cell::new(0),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Creates a blank disk that is not attached.
    pub(super) fn disk(&self) -> Loop {
        self.disk_with(&[])
    }

    pub(super) fn disk_with(&self, flags: &[&str]) -> Loop {
        let number = self.disks.replace(self.disks.get() + 1);
        let path = self.path(&format!("image-{number}"));
        let image = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)
            .unwrap();
        image.set_len(BYTES).unwrap();
        let shown = path.display().to_string();
        let device = run("losetup", &[&["-f", "--show"], flags, &[&shown]].concat());
        let open = File::open(&device).unwrap();
        // The device is removed when it is no longer open.
        run("losetup", &["-d", &device]);
        fs::remove_file(path).unwrap();
        Loop {
            device,
            _open: open,
            image,
        }
    }

    /// Adds the disk under a device name, and optionally a link by its ID.
    pub(super) fn attach(&self, disk: &Loop, name: &str, id: Option<&str>) {
        symlink(&disk.device, self.path("dev").join(name)).unwrap();
        fs::create_dir_all(self.path("sys/class/block").join(name)).unwrap();
        if let Some(id) = id {
            symlink(&disk.device, self.path("dev/disk/by-id").join(id)).unwrap();
        }
    }

    /// Sets the serial number in the format of NVMe.
    pub(super) fn says_serial(&self, name: &str, serial: &str) {
        let device = self.path("sys/class/block").join(name).join("device");
        fs::create_dir_all(&device).unwrap();
        fs::write(device.join("serial"), format!("{serial}  \n")).unwrap();
    }

    pub(super) fn detach(&self) {
        for directory in ["dev/disk", "dev", "sys/class/block"] {
            fs::remove_dir_all(self.path(directory)).unwrap();
        }
        fs::create_dir_all(self.path("dev/disk/by-id")).unwrap();
        fs::create_dir_all(self.path("sys/class/block")).unwrap();
    }

    /// Replaces the machine. The new one has the same disks and has mounted none of them.
    pub(super) fn is_replaced(&self) {
        let _ = fs::remove_file(self.path("state/disk.json"));
    }

    pub(super) async fn mount(&self, it: &Boot) -> Result<MountedDisk, BootError> {
        let place = self.path("place");
        let root = self.path("");
        let disk = Disk {
            disk: &it.disk,
            name: DiskName::of(&it.uid.into(), &it.member.into()),
            place: &place,
            memory: self.path("state/disk.json"),
            root: &root,
            time_limit: it.time_limit,
        };
        let events = Events::default();
        disk.mount(&mut Steps::new(&it.member.into(), &events))
            .await?;
        Ok(events.0.into_inner())
    }

    pub(super) fn unmount(&self) {
        run("umount", &[&self.path("place").display().to_string()]);
    }

    /// Checks that the disk is refused with this error, that nothing is mounted, and that no disk
    /// was changed.
    pub(super) async fn refuses(
        &self,
        it: &Boot,
        disks: &[&Loop],
        kind: ErrorKind,
        words: &str,
    ) -> BootError {
        let all = || disks.iter().map(|disk| disk.bytes()).collect::<Vec<_>>();
        let before = all();
        let error = self.mount(it).await.expect_err(words);
        assert!(
            error.kind == kind && printed(&error).contains(words),
            "{words}: {error:?}"
        );
        assert!(all() == before, "{words}: bytes were changed");
        assert!(!self.path("place/kit").exists(), "{words}");
        error
    }
}

impl Loop {
    pub(super) fn bytes(&self) -> Vec<u8> {
        // Reads the file, not the device, whose cache may be outdated.
        let mut bytes = vec![0; usize::try_from(self.image.metadata().unwrap().len()).unwrap()];
        self.image.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    }

    pub(super) fn write(&self, place: u64, bytes: &[u8]) {
        let device = OpenOptions::new().write(true).open(&self.device).unwrap();
        device.write_all_at(bytes, place).unwrap();
        device.sync_all().unwrap();
    }

    pub(super) fn is_blank_again(&self) {
        self.write(0, &vec![0; usize::try_from(BYTES).unwrap()]);
    }

    pub(super) fn has_file_system(&self, program: &str, arguments: &[&str]) {
        run(program, &[arguments, &[&self.device]].concat());
    }
}

/// Returns the message and the help of an error.
pub(super) fn printed(error: &BootError) -> String {
    format!(
        "{}; {}",
        error.message,
        error.help.as_deref().unwrap_or_default()
    )
}

/// Offset on a disk, and the bytes there.
pub(super) type Piece = (u64, Vec<u8>);

/// Input of a boot.
#[derive(Clone)]
pub(super) struct Boot {
    pub(super) uid: &'static str,
    pub(super) member: &'static str,
    pub(super) disk: BootDisk,
    pub(super) time_limit: Duration,
}

/// Returns the input for the volume `vol1` of `managers.m1`.
pub(super) fn told(is_new: bool) -> Boot {
    let disk = BootDisk {
        serial: "vol1".to_owned(),
        device: None,
        bytes: None,
        is_new,
    };
    Boot {
        uid: "u",
        member: "managers.m1",
        disk,
        time_limit: Duration::ZERO,
    }
}

pub(super) const ID: Option<&str> = Some("nvme-Amazon_Elastic_Block_Store_vol1");

/// Returns a machine with a formatted disk that contains a file.
pub(super) async fn with_a_file() -> (Machine, Loop) {
    let machine = Machine::new();
    let disk = machine.disk();
    machine.attach(&disk, "nvme1n1", ID);
    assert_eq!(
        machine.mount(&told(true)).await.unwrap().how,
        Outcome::Formatted
    );
    fs::write(machine.path("place/kit"), "kept").unwrap();
    machine.unmount();
    (machine, disk)
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Outcome {
    #[default]
    AlreadyMounted,
    Mounted,
    Formatted,
}

/// Result of a mount, as its events show it.
#[derive(Debug, Default)]
pub(super) struct MountedDisk {
    pub(super) how: Outcome,
    pub(super) device: String,
    pub(super) warnings: Vec<String>,
}

#[derive(Default)]
struct Events(parking_lot::Mutex<MountedDisk>);

impl kit_system::event_log::EventSink for Events {
    fn event(&self, event: &kit_system::event_log::EventRecord) {
        let (mut disk, message) = (self.0.lock(), &event.report.message);
        if event.report.level == kit_model::Level::Warn {
            disk.warnings.push(message.clone());
            return;
        }
        disk.device = message.split(['(', ')']).nth(1).unwrap().to_owned();
        if message.starts_with("formatted ") {
            disk.how = Outcome::Formatted;
        } else if message.starts_with("mounted ") && disk.how != Outcome::Formatted {
            disk.how = Outcome::Mounted;
        }
    }
}
