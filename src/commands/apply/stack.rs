//! The task with which the first manager of a CloudFormation stack completes it.

use std::path::Path;
use std::time::Duration;

use itertools::Itertools as _;
use kit_aws::Account;
use kit_aws::cloudformation::{StackResult, signal, time_limit};
use kit_manager::ThisManager;
use kit_model::{ClusterUid, Level, Spec};
use kit_operator::Report;
use kit_system::machine::{BOOT_DOCUMENT, boot_document_at, boot_revision};
use kit_system::stack::StackValues;
use kit_system::{AnyError, atomic_file};
use tokio::time::{Instant, sleep};

/// File next to the boot document that exists once the stack has its signal.
const SIGNALLED: &str = "stack.done";

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Time for which EC2 may refuse the first manager's tag, because its role is new.
const TAG_TIME: Duration = Duration::from_secs(90);

/// Time for which a signal is repeated.
const SIGNAL_TIME: Duration = Duration::from_mins(10);

/// Maximum length of a reason, which the console shows in one cell.
const MAX_REASON_CHARACTERS: usize = 900;

/// Waits for all nodes, and sends the result to the stack. Does nothing on other machines.
pub(super) async fn complete(manager: ThisManager) {
    if let Err(error) = try_complete(&manager).await {
        manager.emit(
            Level::Warn,
            "stack",
            format!("cannot signal the CloudFormation stack: {error}"),
        );
    }
}

async fn try_complete(manager: &ThisManager) -> Result<(), AnyError> {
    let document = Path::new(BOOT_DOCUMENT);
    let signalled = document.with_file_name(SIGNALLED);
    let Some(stack) = StackValues::read(document)?.filter(|_| !signalled.exists()) else {
        return Ok(());
    };
    let graph =
        boot_document_at(document)?.and_then(|boot| boot_revision(document, &boot.revision));
    let first = Spec::from_graph(&graph.ok_or("the first revision is missing")?)?;
    let result = wait_for_nodes(manager, &stack.record.uid, &first).await?;
    let deadline = Instant::now() + SIGNAL_TIME;
    while let Err(error) = signal(&stack.record.signal_url, &result).await {
        if Instant::now() > deadline {
            return Err(error.into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(atomic_file::replace(&signalled, b"")?)
}

async fn wait_for_nodes(
    manager: &ThisManager,
    uid: &ClusterUid,
    first: &Spec,
) -> Result<StackResult, AnyError> {
    let account = Account::of(&first.cluster, &first.provider)?;
    let member = first.seed().ok_or("the first revision has no manager")?;
    let deadline = Instant::now() + time_limit(first);
    let mut tagged_at = Instant::now();
    loop {
        // In each round, because a listing may lack a new machine.
        match account.tag_first_manager(uid, member).await {
            Ok(()) => tagged_at = Instant::now(),
            // The leader would replace this machine, and no other one can signal.
            Err(error) if tagged_at.elapsed() > TAG_TIME => {
                return Ok(failure(&format!(
                    "the first manager cannot tag itself: {error}"
                )));
            }
            Err(_) => {}
        }
        let reason = match manager.operator.report(Some(&manager.committed())).await {
            Ok(report) if report.converged => return Ok(StackResult::Success(report.headline())),
            Ok(report) => obstacles(&report),
            Err(error) => error.in_one_line(),
        };
        if Instant::now() > deadline {
            return Ok(failure(&reason));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn failure(reason: &str) -> StackResult {
    StackResult::Failure(reason.chars().take(MAX_REASON_CHARACTERS).collect())
}

/// Returns the status in one line. The rollback of the stack deletes all other evidence.
fn obstacles(report: &Report) -> String {
    let of_members = report.members.iter().flat_map(|member| {
        member
            .conditions
            .iter()
            .map(|it| format!("{}: {}", member.address, it.message))
    });
    let of_cluster = report.conditions.iter().map(|it| it.message.to_string());
    [report.headline()]
        .into_iter()
        .chain(of_cluster)
        .chain(of_members)
        .join("; ")
}
