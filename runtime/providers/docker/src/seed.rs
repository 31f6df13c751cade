//! Files of a new machine, where cloud-init would put them: user data, the boot document and its
//! setup script. The machine that initializes the Swarm also gets the revision and the cluster's
//! secrets.

use std::io;
use std::path::Path;

use futures_util::stream::{self, Stream, StreamExt as _};
use kit_graph::{Script, Secrets, Value};
use kit_model::BootDocument;
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::own_program::KITC;
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;

/// Block size of a tar archive.
const BLOCK_BYTES: u64 = 512;

/// Size of the buffer for copying the program.
const PIECE_BYTES: usize = 256 * 1024;

/// File that marks a copied `kitc`. It is copied before the program: if it exists and the machine
/// never ran, the program may be incomplete.
pub(crate) const KITC_COPIED: &str = "/var/lib/kit/kitc-given";
/// Path of the first revision, on the machine that initializes the Swarm.
const REVISION: &str = "/var/lib/kit/revision.json";
/// Path of the setup script.
pub(crate) const SETUP: &str = "/var/lib/kit/setup.json";
/// Path of the cluster's secrets by fingerprint, on the machine that initializes the Swarm. Deleted
/// once the Swarm has them.
pub(crate) const SECRETS: &str = "/var/lib/kit/secrets.json";
/// Path of the user data.
pub const USER_DATA: &str = "/var/lib/cloud/seed/user-data";

/// User data of all machines. Everything that differs is in the boot document.
///
/// Two processes may create the same machine. When the faster one starts it, the other one may
/// still be copying `kitc`, and Linux runs no file that is open for writing.
const SCRIPT: &str = "#!/bin/sh
# Written by Kit. /var/lib/kit/boot.json has the configuration of this machine.
tries=60
until kitc --version >/dev/null 2>&1 || [ $((tries -= 1)) = 0 ]; do sleep 1; done
exec kitc boot /var/lib/kit/boot.json
";

/// Optional files of a new machine.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SeedFiles<'a> {
    /// The revision, for the machine that initializes the Swarm.
    pub(crate) revision: Option<&'a [u8]>,
    /// All secrets of the cluster, for the same machine.
    pub(crate) secrets: Option<&'a Secrets>,
    pub(crate) setup: Option<&'a Script>,
    /// The `kitc` program to copy, if the image has none.
    pub(crate) kitc: Option<&'a Path>,
}

/// Returns a tar archive of the files, with paths from the root. The program is streamed, because
/// it is large and many machines may be created at once.
pub(crate) async fn archive(
    boot: &BootDocument,
    seed_files: SeedFiles<'_>,
) -> io::Result<impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static> {
    let mut files = small_files(boot, seed_files)?;
    let (mut program, mut padding) = (None, 0);
    if let Some(path) = seed_files.kitc {
        let file = File::open(path).await?;
        let bytes = file.metadata().await?.len();
        let mut header = header(0o755, bytes);
        header.set_path(KITC.trim_start_matches('/'))?;
        header.set_cksum();
        files.extend_from_slice(header.as_bytes());
        program = Some((file, bytes));
        padding = bytes.next_multiple_of(BLOCK_BYTES) - bytes;
    }
    // A tar archive ends with two empty blocks.
    let end = vec![0; (padding + 2 * BLOCK_BYTES) as usize];
    let pieces = stream::try_unfold(program, |program| async move {
        let Some((mut file, left)) = program.filter(|(_, left)| *left > 0) else {
            return Ok(None);
        };
        let mut piece = vec![0; left.min(PIECE_BYTES as u64) as usize];
        file.read_exact(&mut piece).await?;
        let left = left.saturating_sub(piece.len() as u64);
        Ok(Some((piece, Some((file, left)))))
    });
    Ok(stream::once(async { Ok(files) })
        .chain(pieces)
        .chain(stream::once(async { Ok(end) })))
}

/// Returns the archive of all files except the program, without its end.
fn small_files(boot: &BootDocument, seed_files: SeedFiles<'_>) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for directory in ["var/lib/kit/", "var/lib/cloud/", "var/lib/cloud/seed/"] {
        let mut header = header(0o755, 0);
        header.set_entry_type(tar::EntryType::Directory);
        archive.append_data(&mut header, directory, io::empty())?;
    }
    let mut add = |path: &str, mode, bytes: &[u8]| {
        archive.append_data(
            &mut header(mode, bytes.len() as u64),
            path.trim_start_matches('/'),
            bytes,
        )
    };
    add(BOOT_DOCUMENT, 0o600, &serde_json::to_vec(boot)?)?;
    add(USER_DATA, 0o700, SCRIPT.as_bytes())?;
    // Only root may read them: a revision may have confidential values.
    if let Some(revision) = seed_files.revision {
        add(REVISION, 0o600, revision)?;
    }
    if let Some(script) = seed_files.setup {
        let script = Value::Script(Box::new(script.clone()));
        add(SETUP, 0o600, &serde_json::to_vec(&script)?)?;
    }
    if let Some(secrets) = seed_files.secrets {
        add(SECRETS, 0o600, &secrets.to_json())?;
    }
    if seed_files.kitc.is_some() {
        add(KITC_COPIED, 0o600, &[])?;
    }
    // Without `finish`, the builder has not written the end.
    Ok(std::mem::take(archive.get_mut()))
}

fn header(mode: u32, bytes: u64) -> tar::Header {
    let mut header = tar::Header::new_ustar();
    header.set_mode(mode);
    header.set_size(bytes);
    // No time: the same machine always gets the same bytes.
    header.set_mtime(0);
    header
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use kit_graph::SecretText;

    use super::*;

    async fn bytes_of(boot: &BootDocument, seed_files: SeedFiles<'_>) -> Vec<u8> {
        let pieces: Vec<io::Result<Vec<u8>>> =
            archive(boot, seed_files).await.unwrap().collect().await;
        pieces.into_iter().flat_map(Result::unwrap).collect()
    }

    #[test]
    fn user_data_waits_until_kitc_can_run() {
        let directory = tempfile::tempdir().unwrap();
        let copy_ends = r#"sleep() { printf '#!/bin/sh\necho "$@"' >kitc; /bin/chmod +x kitc; }"#;
        let output = std::process::Command::new("/bin/sh")
            .args(["-c", &format!("{copy_ends}\n{SCRIPT}")])
            .current_dir(&directory)
            .env("PATH", directory.path())
            .output()
            .unwrap();
        let arguments = String::from_utf8_lossy(&output.stdout);
        assert_eq!(arguments, "boot /var/lib/kit/boot.json\n");
    }

    #[tokio::test]
    async fn archive_contains_all_files() {
        let boot = BootDocument {
            uid: "uid".into(),
            address: "managers.m1".into(),
            generation: kit_model::Generation(0),
            revision: "sha256:1".into(),
            manager: true,
            manager_ips: Vec::new(),
            seed: true,
            has_volume: true,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            health: false,
            join: None,
            creation: None,
        };
        let directory = tempfile::tempdir().unwrap();
        // Larger than the buffer, and not a multiple of the block size.
        let program: Vec<u8> = (0..PIECE_BYTES + 777)
            .map(|number| number.to_le_bytes()[0])
            .collect();
        let path = directory.path().join("kitc");
        std::fs::write(&path, &program).unwrap();
        let secrets = [("f1".to_owned(), SecretText::new("hunter2".to_owned()))]
            .into_iter()
            .collect();
        let seed_files = SeedFiles {
            revision: Some(b"the graph"),
            kitc: Some(&path),
            secrets: Some(&secrets),
            setup: Some(&Script {
                text: "true".to_owned(),
                variables: [].into_iter().collect(),
            }),
        };
        let bytes = bytes_of(&boot, seed_files).await;
        assert_eq!(bytes, bytes_of(&boot, seed_files).await);
        assert_eq!(bytes.len() % 512, 0);
        let mut found = Vec::new();
        for entry in tar::Archive::new(bytes.as_slice()).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            found.push((
                entry.path().unwrap().display().to_string(),
                entry.header().mode().unwrap(),
                content,
            ));
        }
        let content_of = |path: &str| {
            &found
                .iter()
                .find(|(name, ..)| format!("/{name}") == path)
                .unwrap()
                .2
        };
        assert_eq!(
            serde_json::from_slice::<BootDocument>(content_of(BOOT_DOCUMENT)).unwrap(),
            boot
        );
        assert_eq!(content_of(REVISION), b"the graph");
        assert!(String::from_utf8_lossy(content_of(USER_DATA)).contains(BOOT_DOCUMENT));
        assert_eq!(*content_of(KITC), program);
        assert!(String::from_utf8_lossy(content_of(SETUP)).contains("true"));
        assert_eq!(Secrets::from_json(content_of(SECRETS)).unwrap(), secrets);
        assert!(
            found
                .iter()
                .all(|(name, mode, _)| !name.starts_with("var/lib/kit/s") || *mode == 0o600)
        );
        let none = SeedFiles {
            revision: None,
            kitc: None,
            secrets: None,
            setup: None,
        };
        let less = bytes_of(&boot, none).await;
        let names = tar::Archive::new(less.as_slice())
            .entries()
            .unwrap()
            .count();
        assert_eq!(names, found.len() - 5);
        let place = |path: &str| {
            found
                .iter()
                .position(|(name, ..)| format!("/{name}") == path)
                .unwrap()
        };
        assert!(place(KITC_COPIED) < place(KITC));
    }
}
