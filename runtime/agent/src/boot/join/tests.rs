use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use kit_graph::SecretText;
use kit_join::{JoinGrant, JoinHandler, Rejected};
use kit_model::{JoinCredentials, Ticket, TicketKey};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;
use crate::certificates::write_certificates;

#[test]
fn nonce_survives_a_crash_but_not_a_new_generation() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(NONCE);
    let first = nonce_at(&path, Generation(4)).unwrap();
    assert_eq!(nonce_at(&path, Generation(4)).unwrap(), first);
    assert_eq!(
        std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let second = nonce_at(&path, Generation(5)).unwrap();
    assert_ne!(second, first);
    assert_eq!(nonce_at(&path, Generation(5)).unwrap(), second);
    std::fs::write(&path, "torn").unwrap();
    assert_ne!(nonce_at(&path, Generation(5)).unwrap(), second);
}

/// Join service with a fixed answer.
struct FixedAnswer {
    answer: Answer,
    number: usize,
    asked: Arc<Mutex<Vec<(usize, Nonce)>>>,
}

#[async_trait]
impl JoinHandler for FixedAnswer {
    async fn answer(&self, request: Request, _: IpAddr) -> Answer {
        self.asked
            .lock()
            .unwrap()
            .push((self.number, request.nonce));
        self.answer.clone()
    }

    fn rejected(&self, _: IpAddr, _: Rejected) {}
}

/// Returns a loopback address that no other test process uses.
pub(crate) fn ip(last: u8) -> IpAddr {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    [127, high | 0x80, low, last].into()
}

/// Listens on the address, as soon as a previous listener has released it.
pub(crate) async fn listen(ip: IpAddr) -> TcpListener {
    let begun = Instant::now();
    loop {
        match TcpListener::bind((ip, PORT)).await {
            Ok(listener) => return listener,
            Err(error) => assert!(begun.elapsed() < Duration::from_secs(10), "{ip}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Managers at `ip(1)` and the following addresses, with their answers; `None` does not listen.
struct Managers {
    document: BootDocument,
    directory: tempfile::TempDir,
    asked: Arc<Mutex<Vec<(usize, Nonce)>>>,
    serving: Vec<JoinHandle<()>>,
}

impl Drop for Managers {
    fn drop(&mut self) {
        self.serving.iter().for_each(JoinHandle::abort);
    }
}

impl Managers {
    async fn with_answers(answers: Vec<Option<Answer>>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let pin = write_certificates(directory.path());
        let asked = Arc::new(Mutex::new(Vec::new()));
        let ips: Vec<IpAddr> = (1..).take(answers.len()).map(ip).collect();
        let mut serving = Vec::new();
        for (number, answer) in answers.into_iter().enumerate() {
            let Some(answer) = answer else { continue };
            let listener = listen(ips[number]).await;
            let join_service = Arc::new(FixedAnswer {
                answer,
                number: number + 1,
                asked: Arc::clone(&asked),
            });
            serving.push(tokio::spawn(kit_join::serve(
                listener,
                directory.path().to_owned(),
                join_service,
            )));
        }
        let (uid, address, generation) = ("u".into(), "workers.1".into(), Generation(4));
        let ticket = Ticket::of(&TicketKey::new([1; 32]), &uid, &address, generation);
        let document = BootDocument {
            uid,
            address,
            generation,
            revision: "sha256:1".into(),
            manager: false,
            manager_ips: ips,
            seed: false,
            has_volume: false,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            creation: None,
            health: false,
            join: Some(Box::new(JoinCredentials {
                host_name: None,
                ticket,
                pin,
            })),
        };
        Self {
            document,
            directory,
            asked,
            serving,
        }
    }

    fn join_attempts(&self) -> JoinAttempts {
        JoinAttempts::of(&self.document, &self.directory.path().join("boot.json"))
            .unwrap()
            .unwrap()
    }

    fn asked(&self) -> Vec<usize> {
        std::mem::take(&mut *self.asked.lock().unwrap())
            .into_iter()
            .map(|(number, _)| number)
            .collect()
    }
}

fn refused(code: &str, passes: bool) -> Option<Answer> {
    Some(Answer::Refused {
        code: code.to_owned(),
        message: "why".to_owned(),
        passes,
    })
}

fn welcome() -> Option<Answer> {
    let token = SecretText::new("SWMTKN-1-x".to_owned());
    Some(Answer::Granted(JoinGrant {
        data_path_ip: None,
        drained: None,
        token,
        managers: vec![ip(4)],
        ip: ip(9),
    }))
}

// One test, because all cases use the same addresses.
#[tokio::test]
async fn managers_are_asked_in_turn_until_one_lets_the_machine_in() {
    let elsewhere = |leader| Some(Answer::NotLeader { leader });
    // The first manager does not answer. The second one returns the address of the leader,
    // which is next.
    let managers = Managers::with_answers(vec![
        None,
        elsewhere(Some(ip(4))),
        elsewhere(None),
        welcome(),
    ])
    .await;
    let mut join_attempts = managers.join_attempts();
    let Ok(Answer::Granted(welcomed)) = join_attempts.request_join().await else {
        panic!("{}", join_attempts.last_reply)
    };
    assert_eq!(welcomed.ip, ip(9));
    assert_eq!(managers.asked(), [2, 4]);
    drop(managers);

    // The revision no longer has the leader, which stays until this machine has joined.
    let mut managers = Managers::with_answers(vec![elsewhere(None), welcome()]).await;
    managers.document.manager_ips = vec![ip(1)];
    managers.document.join.as_mut().unwrap().pin.ips = vec![ip(1), ip(2)];
    assert_matches!(
        managers.join_attempts().request_join().await,
        Ok(Answer::Granted(_))
    );
    assert_eq!(managers.asked(), [1, 2]);
    drop(managers);

    // Without a leader, all managers are asked once before each pause.
    let managers =
        Managers::with_answers(vec![elsewhere(None), elsewhere(Some(ip(77))), None]).await;
    let mut join_attempts = managers.join_attempts();
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    assert_eq!(managers.asked(), [1, 2]);
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    assert!(managers.asked().is_empty());
    tokio::time::sleep(RETRY_INTERVAL.0).await;
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    // The next pause is twice as long.
    tokio::time::sleep(RETRY_INTERVAL.0).await;
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    assert_eq!(managers.asked(), [1, 2]);
    drop(managers);

    // After a temporary error, the same nonce is sent again, also after a crash. A permanent
    // error ends the attempts.
    let managers = Managers::with_answers(vec![refused("no-machine", true), welcome()]).await;
    assert_matches!(
        managers.join_attempts().request_join().await,
        Err(NoAnswer::NotYet(_))
    );
    let mut again = managers.join_attempts();
    assert_matches!(again.request_join().await, Err(NoAnswer::NotYet(_)));
    assert!(
        again.last_reply.contains("(no-machine)"),
        "{}",
        again.last_reply
    );
    let nonces: Vec<Nonce> = managers
        .asked
        .lock()
        .unwrap()
        .iter()
        .map(|(_, nonce)| nonce.clone())
        .collect();
    assert!(
        nonces.len() == 2 && nonces[0] == nonces[1],
        "only the leader refuses, and no other manager is asked after that"
    );
    drop(managers);
    let managers = Managers::with_answers(vec![refused("other-nonce", false), welcome()]).await;
    let Err(NoAnswer::Never(why)) = managers.join_attempts().request_join().await else {
        panic!("expected a permanent refusal")
    };
    assert!(why.contains("(other-nonce)"), "{why}");
    drop(managers);

    // The boot report is sent only to the leader.
    let found = BootReport::NewNode(kit_model::NewNodeReason::RaftLost);
    let managers = Managers::with_answers(vec![
        elsewhere(Some(ip(4))),
        None,
        Some(Answer::Stored {}),
        Some(Answer::Stored {}),
    ])
    .await;
    managers.join_attempts().send_report(&found).await.unwrap();
    assert_eq!(managers.asked(), [1, 4]);
    drop(managers);
    let managers =
        Managers::with_answers(vec![elsewhere(None), None, refused("wrong-ticket", false)]).await;
    let why = managers.join_attempts().send_report(&found).await;
    assert!(why.unwrap_err().to_string().ends_with("(wrong-ticket)"));
    assert_eq!(managers.asked(), [1, 3]);
    drop(managers);

    // A server that cannot prove that it is a manager of the Swarm gets no ticket.
    let mut managers = Managers::with_answers(vec![welcome()]).await;
    if let Some(entry) = &mut managers.document.join {
        entry.pin.swarm = "another".to_owned();
    }
    let mut join_attempts = managers.join_attempts();
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    assert!(
        join_attempts
            .last_reply
            .contains("not a manager of this Swarm"),
        "{}",
        join_attempts.last_reply
    );
    assert!(managers.asked().is_empty());
    drop(managers);
    // The Swarm's CA was rotated after the machine was created, so it does not send its ticket,
    // and reports the possible cause.
    let mut managers = Managers::with_answers(vec![welcome()]).await;
    if let Some(entry) = &mut managers.document.join {
        entry.pin.ca = vec![kit_model::CaDigest::of_der(b"the former")];
    }
    let mut join_attempts = managers.join_attempts();
    assert_matches!(join_attempts.request_join().await, Err(NoAnswer::NotYet(_)));
    assert!(
        join_attempts
            .last_reply
            .contains("the CA was rotated after this machine was created"),
        "{}",
        join_attempts.last_reply
    );
    assert!(managers.asked().is_empty());
}

#[tokio::test]
async fn machine_without_a_ticket_sends_no_request() {
    let directory = tempfile::tempdir().unwrap();
    let managers = Managers::with_answers(Vec::new()).await;
    let document = BootDocument {
        join: None,
        ..managers.document.clone()
    };
    assert!(
        JoinAttempts::of(&document, &directory.path().join("boot.json"))
            .unwrap()
            .is_none()
    );
    assert!(!directory.path().join(NONCE).exists());
}
