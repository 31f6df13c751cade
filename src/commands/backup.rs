//! `kitc backup`: takes, lists or checks backups, in the repository or as a file.

mod data;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use kit_model::RevisionId;
use kit_operator::{backup_file_name, open_backup};
use kit_swarm::Backup as SwarmBackup;
use kit_system::{ResultExt as _, atomic_file, codes};

use crate::cluster::AnyCluster;
use crate::output::printable::printable;
use crate::output::timestamp;
use crate::{Console, Exit, Failure, files};

/// Take, list or check backups of the Swarm and of the data of services
#[derive(Args)]
#[command(after_help = "\
--data, --list and --check use the `repository` of the cluster's `backup`. Without them, the command
writes an encrypted file with the Swarm: services, secrets, configs and revisions, but no data of
services. Docker keeps running.

Examples:
  kitc backup --data                                   back up all data and the Swarm now
  kitc backup --check --service shop_db                restore a copy, and run its check
  age-keygen -o backup.key                             create a key, and print its public key
  kitc backup --recipient age1... --output shop.age    write a backup
  kitc backup --verify shop.age --identity backup.key  check a stored one
  kitc restore shop.age --identity backup.key          restore it")]
pub(crate) struct Backup {
    #[command(flatten)]
    cluster: AnyCluster,

    #[command(flatten)]
    data: data::DataArgs,

    /// Encrypt to this public key of age; may be repeated [default: the `recipients` in the
    /// cluster's file]
    #[arg(long, short, value_name = "KEY")]
    recipient: Vec<String>,

    /// File to create [default: CLUSTER-TIME.tar.age]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Decrypt and check this backup instead; needs no cluster
    #[arg(long, value_name = "BACKUP", requires = "identity")]
    #[arg(conflicts_with_all = ["recipient", "output"])]
    verify: Option<PathBuf>,

    /// File with the private key, for --verify
    #[arg(long, short, value_name = "FILE", requires = "verify")]
    identity: Option<PathBuf>,
}

impl Backup {
    /// Writes or verifies a backup.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if let Some((path, identity)) = self.verify.as_ref().zip(self.identity.as_ref()) {
            let backup = open_backup(path, identity)?;
            let name = files::display_path(path);
            writeln!(console.out(), "{name} is intact: {}", describe(&backup))?;
            return Ok(Exit::Success);
        }
        let operator = self.cluster.operator(console).await?;
        if self.data.is_given() {
            return self
                .data
                .run(&operator.for_display(), &self.cluster.cluster_args, console)
                .await;
        }
        let mut recipients = self.recipient;
        // No key helps a simulated cluster. `take_backup` refuses it.
        if recipients.is_empty() && !operator.is_simulated() {
            let schedule = operator.committed_spec().await?.backup.clone();
            recipients = schedule
                .filter(|it| !it.recipients.is_empty())
                .ok_or_else(no_recipient)?
                .recipients;
        }
        let backup = operator.take_backup(&recipients).await?;
        let default_name = || backup_file_name(operator.cluster(), backup.origin.taken_at).into();
        let path = self.output.unwrap_or_else(default_name);
        create(&path, &backup.bytes)?;
        writeln!(
            console.out(),
            "wrote {} ({} KiB): a verified backup of {}, from {}",
            files::display_path(&path),
            backup.bytes.len().div_ceil(1024),
            operator.cluster(),
            backup.origin.member.current(&operator.moves().await)
        )?;
        Ok(Exit::Success)
    }
}

fn no_recipient() -> Failure {
    Failure::new(codes::BACKUP_FAILED, "a backup needs a key")
        .with_help("add --recipient with the public key that `age-keygen -o backup.key` prints, or --data for a backup in the `repository`")
}

/// Creates the file. An earlier backup is never replaced.
fn create(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    if atomic_file::create_private(path, bytes).at_path(path)? {
        return Ok(());
    }
    let why = format!("{} exists already", files::display_path(path));
    Err(Failure::new(codes::BACKUP_FAILED, why).with_help("choose another name with --output"))
}

/// Returns the cluster, the time and the origin of a backup.
pub(crate) fn describe(backup: &SwarmBackup) -> String {
    let text = format!(
        "cluster {} at {}, revision {}, from {}",
        backup.graph.cluster.name,
        timestamp::date_and_second(backup.origin.taken_at),
        RevisionId::new(backup.graph.hash.as_str()).short(),
        backup.origin.member.current(&backup.graph.moves())
    );
    printable(&text).to_string()
}
