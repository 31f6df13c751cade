//! Tests with loop devices as disks, including defective, foreign and copied ones. Foreign data
//! must never change.

mod machine;

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::process::Command;

use kit_graph::sha256_hex;
use machine::*;

use super::*;

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn disk_is_formatted_once_for_its_member() {
    if !in_child_process("disk_is_formatted_once_for_its_member") {
        return;
    }
    let machine = Machine::new();
    let disk = machine.disk();
    machine.attach(&disk, "nvme1n1", ID);
    let wrong = ErrorKind::WrongVolume;
    machine
        .refuses(&told(false), &[&disk], wrong, "it is blank, but had")
        .await;
    let smaller = Boot {
        disk: BootDisk {
            bytes: Some(BYTES / 2),
            ..told(true).disk
        },
        ..told(true)
    };
    machine
        .refuses(
            &smaller,
            &[&disk],
            wrong,
            "it is blank and has 25165824 bytes",
        )
        .await;
    let mine = Boot {
        disk: BootDisk {
            bytes: Some(BYTES),
            ..told(true).disk
        },
        ..told(true)
    };
    let mounted = machine.mount(&mine).await.unwrap();
    assert_eq!(
        (mounted.how, mounted.warnings.as_slice()),
        (Outcome::Formatted, [].as_slice())
    );
    fs::write(machine.path("place/kit"), "kept").unwrap();
    // Repeating it changes nothing.
    assert_eq!(
        machine.mount(&mine).await.unwrap().how,
        Outcome::AlreadyMounted
    );
    machine.unmount();
    // The data is kept, regardless of `is_new`, on this machine and on its replacement.
    assert_eq!(
        machine.mount(&told(true)).await.unwrap().how,
        Outcome::Mounted
    );
    assert_eq!(
        fs::read_to_string(machine.path("place/kit")).unwrap(),
        "kept"
    );
    machine.unmount();
    machine.is_replaced();
    assert_eq!(
        machine.mount(&told(false)).await.unwrap().how,
        Outcome::Mounted
    );
    machine.unmount();
    // The disk belongs to another member, or to another cluster.
    machine
        .refuses(
            &Boot {
                member: "managers.m2",
                ..told(true)
            },
            &[&disk],
            wrong,
            "another member or cluster",
        )
        .await;
    machine
        .refuses(
            &Boot {
                uid: "v",
                ..told(true)
            },
            &[&disk],
            wrong,
            "another member or cluster",
        )
        .await;
    // The disk was erased after this machine had used it, so it is not new.
    disk.is_blank_again();
    machine
        .refuses(&told(true), &[&disk], wrong, "this machine mounted")
        .await;
    machine.is_replaced();
    machine
        .refuses(&told(false), &[&disk], wrong, "it is blank, but had")
        .await;
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn foreign_data_is_never_overwritten() {
    if !in_child_process("foreign_data_is_never_overwritten") {
        return;
    }
    let machine = Machine::new();
    let disk = machine.disk();
    machine.attach(&disk, "nvme1n1", ID);
    let at = |place: u64, bytes: &[u8]| vec![(place, bytes.to_vec())];
    let labels_of_zfs = [0, 256 << 10, BYTES - (512 << 10), BYTES - (256 << 10)];
    let uberblocks = labels_of_zfs.iter().flat_map(|label| {
        (0..8).map(move |number| {
            (
                label + (128 << 10) + (number << 10),
                0x00ba_b10c_u64.to_le_bytes().to_vec(),
            )
        })
    });
    // Content, the bytes with their offsets, and a part of the expected error. The error is empty
    // if versions of `blkid` differ.
    let table: Vec<(&str, Vec<Piece>, &str)> = vec![
        (
            "a partition table",
            at(
                446,
                &[
                    &[0, 1, 1, 0, 0x83, 254, 255, 255, 1, 0, 0, 0, 0, 0x10, 0, 0],
                    &[0; 48][..],
                    &[0x55, 0xaa],
                ]
                .concat(),
            ),
            "dos",
        ),
        ("a GPT alone", at(512, b"EFI PART\0\0\x01\0\x5c\0\0\0"), ""),
        (
            "xfs",
            at(
                0,
                &[
                    b"XFSB".as_slice(),
                    &4096_u32.to_be_bytes(),
                    &6144_u64.to_be_bytes(),
                ]
                .concat(),
            ),
            "",
        ),
        (
            "LVM",
            at(512, b"LABELONE\x01\0\0\0\0\0\0\0\0\0\0\0\x20\0\0\0LVM2 001"),
            "",
        ),
        ("LUKS", at(0, b"LUKS\xba\xbe\0\x01aes"), "crypto_LUKS"),
        ("btrfs", at(65_600, b"_BHRfS_M"), ""),
        (
            "a RAID member",
            at(
                4096,
                &[0xa92b_4efc_u32.to_le_bytes(), 1_u32.to_le_bytes()].concat(),
            ),
            "",
        ),
        ("ZFS", uberblocks.collect(), ""),
        (
            "random bytes",
            at(0, &sha256_hex(b"chance").into_bytes()),
            "without a known file system",
        ),
        (
            "one byte at the end",
            at(BYTES - 1, &[1]),
            "without a known file system",
        ),
        (
            "text in the middle",
            at(9 * MIB, b"the only copy"),
            "without a known file system",
        ),
        (
            "contradictory signatures",
            vec![
                (0, b"LUKS\xba\xbe\0\x01aes".to_vec()),
                (4086, b"SWAPSPACE2".to_vec()),
            ],
            "",
        ),
    ];
    for (what, pieces, word) in table {
        for (place, bytes) in pieces {
            disk.write(place, &bytes);
        }
        let error = machine
            .refuses(&told(true), &[&disk], ErrorKind::WrongVolume, word)
            .await;
        assert!(
            error.message.contains("cannot use disk vol1"),
            "{what}: {error:?}"
        );
        disk.is_blank_again();
    }
    let made: [(&str, &[&str], &str); 4] = [
        (
            "mkfs.ext4",
            &["-q", "-L", "photos"],
            "ext4 data with the label photos",
        ),
        (
            "mkfs.ext4",
            &["-q", "-L", "kit-000000000000"],
            "another member or cluster",
        ),
        (
            "mkfs.ext2",
            &["-q", "-L", "photos"],
            "ext2 data with the label photos",
        ),
        ("mkswap", &["-q"], "has swap data"),
    ];
    for (program, arguments, words) in made {
        disk.has_file_system(program, arguments);
        machine
            .refuses(&told(true), &[&disk], ErrorKind::WrongVolume, words)
            .await;
        disk.is_blank_again();
    }
    // After erasing, the disk can be used.
    assert_eq!(
        machine.mount(&told(true)).await.unwrap().how,
        Outcome::Formatted
    );
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn lost_superblock_is_restored_by_the_suggested_command() {
    if !in_child_process("lost_superblock_is_restored_by_the_suggested_command") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    disk.write(0, &vec![0; 64 << 10]);
    let wrong = ErrorKind::WrongVolume;
    for is_new in [true, false] {
        machine
            .refuses(
                &told(is_new),
                &[&disk],
                wrong,
                "belongs to this member, but its first superblock is lost",
            )
            .await;
    }
    machine.is_replaced();
    let other = Boot {
        member: "managers.m2",
        ..told(true)
    };
    machine
        .refuses(&other, &[&disk], wrong, "does not belong to this member")
        .await;
    let error = machine
        .refuses(&told(true), &[&disk], wrong, "e2fsck -b")
        .await;
    let help = printed(&error);
    let command = help
        .split('`')
        .find(|part| part.starts_with("e2fsck "))
        .unwrap();
    // `-y` answers the questions of e2fsck.
    let status = Command::new("sh")
        .args(["-c", &command.replacen("e2fsck", "e2fsck -y", 1)])
        .output()
        .unwrap()
        .status;
    assert_eq!(status.code(), Some(1), "{command}");
    assert_eq!(
        machine.mount(&told(false)).await.unwrap().how,
        Outcome::Mounted
    );
    assert_eq!(
        fs::read_to_string(machine.path("place/kit")).unwrap(),
        "kept"
    );
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn only_safe_repairs_are_automatic() {
    if !in_child_process("only_safe_repairs_are_automatic") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    // State after a power failure, which is repaired automatically.
    run(
        "debugfs",
        &["-w", "-R", "set_super_value state 0", &disk.device],
    );
    assert_eq!(
        machine.mount(&told(false)).await.unwrap().how,
        Outcome::Mounted
    );
    machine.unmount();
    // The block group table is damaged, but the superblock still has the UUID.
    disk.write(2048, &[0xff; 8192]);
    let error = machine.mount(&told(false)).await.unwrap_err();
    assert!(
        error.kind == ErrorKind::NoVolume
            && error.message.contains("is damaged, and was not changed"),
        "{error:?}"
    );
    assert!(!machine.path("place/kit").exists());
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn truncated_and_unreadable_disks_are_refused() {
    if !in_child_process("truncated_and_unreadable_disks_are_refused") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    // Reads after the end of the truncated file fail, as on a defective disk.
    disk.image.set_len(MIB).unwrap();
    run("blockdev", &["--flushbufs", &disk.device]);
    let no = ErrorKind::NoVolume;
    machine
        .refuses(&told(false), &[&disk], no, "cannot be read: ")
        .await;
    // The device is now as short as its file, like an incomplete copy of the volume.
    run("losetup", &["-c", &disk.device]);
    machine
        .refuses(
            &told(false),
            &[&disk],
            no,
            "its file system has 25165824 bytes, the disk only 1048576",
        )
        .await;
    let dying = machine.disk();
    machine.detach();
    machine.attach(&dying, "nvme1n1", ID);
    machine.is_replaced();
    dying.image.set_len(BYTES - MIB).unwrap();
    machine
        .refuses(&told(true), &[&dying], no, "it cannot be read: ")
        .await;
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn read_only_disk_is_refused() {
    if !in_child_process("read_only_disk_is_refused") {
        return;
    }
    let machine = Machine::new();
    let disk = machine.disk_with(&["-r"]);
    machine.attach(&disk, "nvme1n1", ID);
    machine
        .refuses(
            &told(true),
            &[&disk],
            ErrorKind::NoVolume,
            "it is read-only",
        )
        .await;
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn file_system_has_room_to_grow_after_its_disk_grew() {
    if !in_child_process("file_system_has_room_to_grow_after_its_disk_grew") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    machine.mount(&told(false)).await.unwrap();
    let place = machine.path("place");
    assert_eq!(room_to_grow(&place), None);

    disk.image.set_len(BYTES + 1024 * MIB).unwrap();
    run("losetup", &["--set-capacity", &disk.device]);
    assert_eq!(room_to_grow(&place), Some(1024 * MIB));

    machine.unmount();
    run("resize2fs", &["-f", &disk.device]);
    machine.mount(&told(false)).await.unwrap();
    assert_eq!(room_to_grow(&place), None);
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn full_disk_is_mounted_with_a_warning() {
    if !in_child_process("full_disk_is_mounted_with_a_warning") {
        return;
    }
    let (machine, _disk) = with_a_file().await;
    machine.mount(&told(false)).await.unwrap();
    let mut file = File::create(machine.path("place/logs")).unwrap();
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);
    let full = |mounted: &MountedDisk| {
        mounted.warnings.len() == 1
            && mounted.warnings[0].contains("disk vol1 is nearly full: 0 MiB of ")
    };
    let mounted = machine.mount(&told(false)).await.unwrap();
    assert!(
        mounted.how == Outcome::AlreadyMounted && full(&mounted),
        "{mounted:?}"
    );
    machine.unmount();
    let mounted = machine.mount(&told(false)).await.unwrap();
    assert!(
        mounted.how == Outcome::Mounted && full(&mounted),
        "{mounted:?}"
    );
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn boot_waits_for_a_late_disk() {
    if !in_child_process("boot_waits_for_a_late_disk") {
        return;
    }
    let machine = Machine::new();
    let (disk, other) = (machine.disk(), machine.disk());
    machine.attach(
        &other,
        "nvme0n1",
        Some("nvme-Amazon_Elastic_Block_Store_vol10"),
    );
    machine.says_serial("nvme0n1", "vol10");
    let no = ErrorKind::NoVolume;
    machine
        .refuses(
            &told(true),
            &[&disk, &other],
            no,
            "disk vol1 is not attached after 0 s",
        )
        .await;
    let error = machine
        .refuses(&told(true), &[&disk], no, "not attached")
        .await;
    assert!(
        printed(&error).contains("nvme0n1 (serial vol10)"),
        "{error:?}"
    );
    // The kernel adds the device first. Then udev creates its links, with their directory.
    fs::remove_dir_all(machine.path("dev/disk")).unwrap();
    let late = async {
        let pause = Duration::from_millis(50);
        sleep(pause).await;
        machine.attach(&disk, "nvme1n1", None);
        sleep(pause).await;
        fs::create_dir(machine.path("dev/disk")).unwrap();
        sleep(pause).await;
        fs::create_dir(machine.path("dev/disk/by-id")).unwrap();
        sleep(pause).await;
        symlink(
            &disk.device,
            machine.path("dev/disk/by-id").join(ID.unwrap()),
        )
        .unwrap();
    };
    let patient = Boot {
        time_limit: Duration::from_secs(24 * 3600),
        ..told(true)
    };
    let (mounted, ()) = tokio::join!(machine.mount(&patient), late);
    assert_eq!(mounted.unwrap().how, Outcome::Formatted);
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn disk_is_found_under_any_device_name() {
    if !in_child_process("disk_is_found_under_any_device_name") {
        return;
    }
    let machine = Machine::new();
    let (disk, other) = (machine.disk(), machine.disk());
    // By the serial number alone, without links from udev.
    machine.attach(&other, "nvme1n1", None);
    machine.says_serial("nvme1n1", "vol10");
    machine.attach(&disk, "nvme2n1", None);
    machine.says_serial("nvme2n1", "vol1");
    let mounted = machine.mount(&told(true)).await.unwrap();
    assert!(
        mounted.how == Outcome::Formatted && mounted.device.ends_with("nvme2n1"),
        "{mounted:?}"
    );
    machine.unmount();
    // After a reboot, the two device names are swapped.
    machine.detach();
    machine.attach(&other, "nvme2n1", None);
    machine.says_serial("nvme2n1", "vol10");
    machine.attach(&disk, "nvme1n1", None);
    machine.says_serial("nvme1n1", "vol1");
    let mounted = machine.mount(&told(false)).await.unwrap();
    assert!(
        mounted.how == Outcome::Mounted && mounted.device.ends_with("nvme1n1"),
        "{mounted:?}"
    );
    machine.unmount();
    // On Xen, disks have no serial numbers. The UUID identifies a formatted disk, and the device
    // name a new one.
    machine.detach();
    machine.attach(&other, "xvda", None);
    machine.attach(&disk, "xvdz", None);
    let on_xen = |is_new| Boot {
        disk: BootDisk {
            device: Some("/dev/sdf".into()),
            ..told(is_new).disk
        },
        ..told(is_new)
    };
    let mounted = machine.mount(&on_xen(false)).await.unwrap();
    assert!(
        mounted.how == Outcome::Mounted && mounted.device.ends_with("xvdz"),
        "{mounted:?}"
    );
    machine.unmount();
    machine.detach();
    machine.is_replaced();
    let new = machine.disk();
    machine.attach(&other, "xvda", None);
    machine.attach(&new, "xvdf", None);
    machine
        .refuses(
            &told(true),
            &[&new, &other],
            ErrorKind::NoVolume,
            "xvdf (no serial)",
        )
        .await;
    let mounted = machine.mount(&on_xen(true)).await.unwrap();
    assert!(
        mounted.how == Outcome::Formatted && mounted.device.ends_with("xvdf"),
        "{mounted:?}"
    );
    machine.unmount();
    // A disk with the right device name but another serial number is another disk.
    machine.detach();
    machine.is_replaced();
    machine.attach(&other, "sdf", None);
    machine.says_serial("sdf", "vol10");
    machine
        .refuses(
            &on_xen(true),
            &[&other],
            ErrorKind::NoVolume,
            "not attached",
        )
        .await;
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn copied_disk_is_ignored_or_refused() {
    if !in_child_process("copied_disk_is_ignored_or_refused") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    let copy = machine.disk();
    copy.write(0, &disk.bytes());
    machine.attach(
        &copy,
        "nvme2n1",
        Some("nvme-Amazon_Elastic_Block_Store_vol2"),
    );
    let before = copy.bytes();
    let mounted = machine.mount(&told(false)).await.unwrap();
    assert!(mounted.device.ends_with("nvme1n1"), "{mounted:?}");
    assert!(
        matches!(&mounted.warnings[..], [it] if it.contains("vol2) is a copy of disk vol1")),
        "{mounted:?}"
    );
    assert!(copy.bytes() == before);
    machine.unmount();
    let wrong = ErrorKind::WrongVolume;
    machine.detach();
    machine.attach(&disk, "xvdf", None);
    machine.attach(&copy, "xvdg", None);
    machine
        .refuses(&told(false), &[&disk, &copy], wrong, "by its label: ")
        .await;
    machine.detach();
    machine.attach(&disk, "sda", Some("scsi-0QEMU_vol1"));
    machine.attach(&copy, "sdb", Some("scsi-1QEMU_vol1"));
    machine
        .refuses(&told(false), &[&disk, &copy], wrong, "by its serial: ")
        .await;
    // A copy with another serial number is never used instead of the disk.
    machine.detach();
    machine.attach(
        &copy,
        "nvme1n1",
        Some("nvme-Amazon_Elastic_Block_Store_vol2"),
    );
    machine
        .refuses(&told(false), &[&copy], ErrorKind::NoVolume, "not attached")
        .await;
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn silent_disk_is_reported_and_ignored() {
    if !in_child_process("silent_disk_is_reported_and_ignored") {
        return;
    }
    let (machine, _disk) = with_a_file().await;
    let other = machine.disk();
    machine.attach(&other, "xvdg", None);
    // A loop device always answers, so the program that reads it hangs instead.
    let (head, hanging) = (run("sh", &["-c", "command -v head"]), "/mnt/hanging");
    fs::write(hanging, "#!/bin/sh\nexec sleep 60\n").unwrap();
    run("chmod", &["+x", hanging]);
    run("mount", &["--bind", hanging, &head]);
    let mounted = machine.mount(&told(false)).await.unwrap();
    assert_eq!(mounted.how, Outcome::Mounted);
    assert!(
        matches!(&mounted.warnings[..], [it] if it.contains("xvdg (no serial) did not answer")),
        "{mounted:?}"
    );
}

#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn another_mounted_disk_is_refused() {
    if !in_child_process("another_mounted_disk_is_refused") {
        return;
    }
    let (machine, disk) = with_a_file().await;
    let other = machine.disk();
    other.has_file_system("mkfs.ext4", &["-q"]);
    let place = machine.path("place").display().to_string();
    run("mount", &[&other.device, &place]);
    machine
        .refuses(
            &told(false),
            &[&disk],
            ErrorKind::WrongVolume,
            "is not disk vol1",
        )
        .await;
    machine.unmount();
    assert_eq!(
        machine.mount(&told(false)).await.unwrap().how,
        Outcome::Mounted
    );
}

/// Loop devices are removed even if the test process is killed.
#[tokio::test]
#[ignore = "needs root and loop devices"]
async fn killed_test_leaves_no_loop_device() {
    if std::env::var_os(CHILD_PROCESS).is_some() {
        let (machine, disk) = with_a_file().await;
        machine.mount(&told(false)).await.unwrap();
        fs::write(std::env::var_os(CHILD_PROCESS).unwrap(), &disk.device).unwrap();
        sleep(Duration::from_secs(3600)).await;
    }
    let printed = tempfile::NamedTempFile::new().unwrap();
    let test = name_of("killed_test_leaves_no_loop_device");
    let mut child = Command::new("unshare")
        .args([
            "--mount",
            "--propagation",
            "private",
            "--fork",
            "--kill-child",
            "--",
        ])
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", &test])
        .env(CHILD_PROCESS, printed.path())
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let device = loop {
        let device = fs::read_to_string(printed.path()).unwrap();
        if !device.is_empty() {
            break device;
        }
        assert_eq!(child.try_wait().unwrap(), None, "no loop device was made");
        sleep(Duration::from_millis(20)).await;
    };
    let name = device.strip_prefix("/dev/").unwrap().to_owned();
    let ours = || {
        fs::read_to_string(format!("/sys/block/{name}/loop/backing_file"))
            .is_ok_and(|file| file.contains("image-"))
    };
    assert!(ours());
    child.kill().unwrap();
    child.wait().unwrap();
    let begun = Instant::now();
    while ours() {
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "{device} is still there"
        );
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn mount_record_keeps_its_stored_format() {
    let stored = r#"{"serial":"vol1","uuid":"u"}"#;
    let record: MountRecord = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&record).unwrap(), stored);
}
