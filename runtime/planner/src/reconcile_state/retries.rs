//! Retries of requests: their pauses, and creations whose result is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Action, Address, BootInstant, Call, Condition, ContentHash, ErrorClass, Machine, MachineId,
    Now, Outcome, Policy, Token,
};
use serde::{Deserialize, Serialize};

/// First pause before an answered request without visible effect is repeated. Providers need less
/// to show an effect.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

/// Longest time until a listing shows what was created. On EC2 it is a minute, and listings follow
/// every few seconds.
const VISIBLE_AFTER: Duration = Duration::from_secs(90);

/// Maximum number of lost tokens in a row. More machines that disappear before they serve need a
/// person.
const MAX_LOST_TOKENS: usize = 100;

/// Retry and backoff state of provider requests. A leader keeps one in its [`ReconcileState`];
/// quorum recovery and the operator's process have their own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RetryTracker {
    /// Last request for each address.
    last: BTreeMap<Address, Attempt>,
    /// End of the provider's rate limit, and the number of refusals in a row.
    throttled: Option<(BootInstant, u32)>,
    /// Tokens of created resources that no longer exist.
    #[serde(rename = "in_vain")]
    lost: BTreeSet<Token>,
}

/// Repeated requests of one kind for one address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    what: String,
    count: u32,
    #[serde(rename = "next_ms")]
    next_at: BootInstant,
    /// The problem, if it had one.
    why: Option<String>,
    /// The provider's code of that problem.
    code: Option<String>,
    /// Its idempotency token, if it is a creation.
    token: Option<Token>,
    /// True if the provider reported success.
    done: bool,
    /// Class of the provider's refusal.
    refusal: Option<ErrorClass>,
    /// Earliest time of the next creation, if the created machine is gone again.
    #[serde(rename = "retry_ms")]
    retry_at: BootInstant,
    /// The created machine, once a listing showed it.
    #[serde(rename = "shown")]
    created: Option<MachineId>,
}

impl RetryTracker {
    /// Records that a request is being sent.
    pub fn sent(&mut self, call: &Call, now: Now, policy: &Policy) {
        let what = request_key(&call.action);
        let count = match self.last.get(&call.address) {
            Some(attempt) if attempt.is_repeated_by(&call.action) => {
                attempt.count.saturating_add(1)
            }
            _ => 1,
        };
        let retry_at = now.boot + growing(REPEAT_AFTER, count, policy);
        let attempt = Attempt {
            what,
            count,
            next_at: retry_at,
            token: match &call.action {
                Action::CreateMachine(request) => Some(request.token.clone()),
                Action::CreateVolume { token, .. } | Action::CreateResource { token, .. } => {
                    Some(token.clone())
                }
                _ => None,
            },
            retry_at,
            ..Attempt::default()
        };
        self.last.insert(call.address.clone(), attempt);
    }

    /// Records the result of a request. Returns false if it is not the last one for its address.
    pub fn answered(&mut self, call: &Call, outcome: &Outcome, now: Now, policy: &Policy) -> bool {
        let Some(attempt) = self.last.get_mut(&call.address) else {
            return false;
        };
        let count = attempt.count;
        match outcome {
            Outcome::Done => {
                attempt.done = true;
                // The request may have arrived as late as now.
                let creates = matches!(
                    call.action,
                    Action::CreateMachine(_) | Action::CreateVolume { .. }
                );
                let pause = if creates {
                    VISIBLE_AFTER
                } else {
                    growing(REPEAT_AFTER, count, policy)
                };
                attempt.next_at = now.boot + pause;
                if !call.action.is_for_swarm() {
                    self.throttled = None;
                }
            }
            Outcome::NotSent(_) | Outcome::Begun(_) => {
                attempt.count = count.saturating_sub(1);
                attempt.next_at = now.boot;
            }
            Outcome::Unknown(why) => {
                attempt.next_at = now.boot + growing(policy.backoff, count, policy);
                attempt.why = Some(format!("the result of the last request is unknown: {why}"));
            }
            Outcome::Refused(error) => {
                attempt.next_at = now.boot + growing(policy.backoff, count, policy);
                attempt.why = Some(error.to_string());
                attempt.code = Some(error.code.clone());
                attempt.refusal = Some(error.class);
                if error.class == ErrorClass::Throttled {
                    attempt.count = count.saturating_sub(1);
                    let times = self
                        .throttled
                        .map_or(0, |(_, times)| times)
                        .saturating_add(1);
                    // The refusals of one batch count once.
                    if self.throttled.is_none_or(|(until, _)| now.boot >= until) {
                        let until = now.boot + growing(policy.backoff, times, policy);
                        self.throttled = Some((until, times));
                    }
                }
            }
        }
        true
    }

    /// Checks that `action` may be sent for `address` now.
    ///
    /// # Errors
    /// During the provider's rate limit and between two
    /// identical requests.
    pub fn may_send(&self, address: &Address, action: &Action, now: Now) -> Result<(), Condition> {
        if !action.is_for_swarm()
            && let Some((until, _)) = self.throttled
            && now.boot < until
        {
            return Err(Condition::Backoff {
                why: "the provider asks for fewer requests".to_owned(),
                code: None,
                left: until - now.boot,
            });
        }
        match self.last.get(address) {
            Some(attempt) if now.boot < attempt.next_at && attempt.is_repeated_by(action) => {
                let left = attempt.next_at - now.boot;
                Err(match attempt.why.clone() {
                    Some(why) => Condition::Backoff {
                        why,
                        code: attempt.code.clone(),
                        left,
                    },
                    None => Condition::NoEffectYet { left },
                })
            }
            _ => Ok(()),
        }
    }

    /// Records which created machines are listed; `machine_of` finds one by address and token. From
    /// then on, a missing machine is a lost one, and the pause before the next creation grows.
    pub(crate) fn note_created<'m>(
        &mut self,
        machine_of: impl Fn(&Address, &str) -> Option<&'m Machine>,
    ) {
        for (address, attempt) in &mut self.last {
            if attempt.created.is_none()
                && let Some(token) = &attempt.token
                && let Some(machine) = machine_of(address, token.as_str())
            {
                attempt.next_at = attempt.retry_at;
                attempt.why = Some("the last attempt was made only recently".to_owned());
                attempt.code = None;
                attempt.created = Some(machine.id.clone());
            }
        }
    }

    /// Returns the provider's error, if it has refused the creation with `token` at least `times`
    /// times, the last time with this class.
    pub(crate) fn refusal(
        &self,
        address: &Address,
        token: &Token,
        class: ErrorClass,
        times: u32,
    ) -> Option<&str> {
        let attempt = self.last.get(address)?;
        let is_refused = attempt.token.as_ref() == Some(token)
            && attempt.refusal == Some(class)
            && attempt.count >= times;
        attempt.why.as_deref().filter(|_| is_refused)
    }

    /// Returns the answer to `action`, if it was the last request for `address` and has got one.
    pub(crate) fn answer_to(
        &self,
        address: &Address,
        action: &Action,
    ) -> Option<Result<(), ErrorClass>> {
        let attempt = self
            .last
            .get(address)
            .filter(|attempt| attempt.what == request_key(action))?;
        attempt.refusal.map(Err).or(attempt.done.then_some(Ok(())))
    }

    /// True if a listing has shown the machine of the last request for `address`.
    pub(crate) fn has_created(&self, address: &Address) -> bool {
        let attempt = self.last.get(address);
        attempt.is_some_and(|attempt| attempt.created.is_some())
    }

    /// The machine that was created with `token`, if a listing showed it.
    pub(crate) fn created_machine(&self, address: &Address, token: &Token) -> Option<&MachineId> {
        let attempt = self.last.get(address)?;
        attempt
            .created
            .as_ref()
            .filter(|_| attempt.token.as_ref() == Some(token))
    }

    /// True if the provider reported the creation with `token` as done, but the listing of `listed`
    /// does not show its result after [`VISIBLE_AFTER`]. Sending it again would return the same lost
    /// result.
    pub(crate) fn is_lost(&self, address: &Address, token: &Token, listed: Now) -> bool {
        self.last.get(address).is_some_and(|attempt| {
            attempt.done && listed.boot >= attempt.next_at && attempt.token.as_ref() == Some(token)
        })
    }

    /// Returns the token for a creation without a committed generation: `token`, or its first
    /// successor that is not lost. All processes arrive at the same one. The listing of `listed` is
    /// complete and does not show a result.
    pub fn token(&mut self, address: &Address, mut token: Token, listed: Now) -> Token {
        for _ in 0..MAX_LOST_TOKENS {
            if self.is_lost(address, &token, listed) {
                self.lost.insert(token.clone());
            }
            if !self.lost.contains(&token) {
                break;
            }
            token = token.after();
        }
        token
    }

    /// Returns the times at which a request may be repeated or is forgotten.
    pub(crate) fn expiries(&self, policy: &Policy) -> impl Iterator<Item = BootInstant> {
        self.last
            .values()
            .flat_map(|attempt| [attempt.next_at, attempt.next_at + policy.backoff_max])
            .chain(self.throttled.map(|(until, _)| until))
    }

    /// Removes old requests, and those of addresses that `is_done` returns true for.
    pub(crate) fn forget(&mut self, is_done: impl Fn(&Address) -> bool, now: Now, policy: &Policy) {
        // A request is kept for a while after its pause, so that a repetition is recognized.
        self.last.retain(|address, attempt| {
            now.boot < attempt.next_at + policy.backoff_max && !is_done(address)
        });
        self.throttled = self
            .throttled
            .filter(|(until, _)| now.boot < *until + REPEAT_AFTER);
    }
}

impl Attempt {
    /// True if `action` is the same request, or creates the successor of a created machine.
    fn is_repeated_by(&self, action: &Action) -> bool {
        self.what == request_key(action)
            || (self.created.is_some() && matches!(action, Action::CreateMachine(_)))
    }
}

/// Identifies a request: equal for the same request in a later round.
fn request_key(action: &Action) -> String {
    let verb = action.verb();
    match action {
        Action::CreateResource { token, .. } | Action::CreateVolume { token, .. } => {
            format!("{verb} {token}")
        }
        Action::CreateMachine(request) | Action::ReserveMachine(request) => {
            format!("{verb} {}", request.token)
        }
        Action::StartMachine { machine }
        | Action::RebootMachine { machine }
        | Action::TerminateMachine { machine }
        | Action::DiscardMachine { machine } => {
            format!("{verb} {machine}")
        }
        Action::AttachVolume { volume, machine } | Action::ForceDetach { volume, machine } => {
            format!("{verb} {volume} {machine}")
        }
        Action::ChangeVolume { volume, .. }
        | Action::TakeSnapshot { volume, .. }
        | Action::MarkFormed { volume }
        | Action::RetireVolume { volume }
        | Action::ReturnVolume { volume } => {
            format!("{verb} {volume}")
        }
        Action::SetAvailability { node, version, .. }
        | Action::SetRole { node, version, .. }
        | Action::SetLabels { node, version, .. } => format!("{verb} {node} {version}"),
        Action::ChangeService {
            service, version, ..
        } => format!("{verb} {service} {version}"),
        Action::RemoveNode { node, .. } => format!("{verb} {node}"),
        Action::ChangeMachines { machines, .. }
        | Action::RegisterTargets { machines, .. }
        | Action::DeregisterTargets { machines, .. } => {
            let ids: Vec<&[u8]> = machines.iter().map(|id| id.as_str().as_bytes()).collect();
            format!("{verb} {}", ContentHash::of(&ids))
        }
    }
}

/// Pause after `count` attempts: doubled each time, up to the policy's maximum.
fn growing(first: Duration, count: u32, policy: &Policy) -> Duration {
    let doubled = first.saturating_mul(1 << count.saturating_sub(1).min(16));
    doubled.min(policy.backoff_max.max(first))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kit_model::{
        Authority, CallId, ClusterUid, Epoch, Generation, MachineState, OwnershipTags, Timestamp,
        millis,
    };

    use super::*;

    fn at(boot_ms: u64) -> Now {
        Now {
            boot: BootInstant::from_millis(boot_ms),
            wall: Timestamp::ZERO,
        }
    }

    fn address() -> Address {
        Address::from("managers.m1")
    }

    fn token() -> Token {
        Token::of_volume(&ClusterUid::from("u"), &address(), Generation(1))
    }

    fn call(action: Action) -> Call {
        Call {
            id: CallId(1),
            address: address(),
            authority: Authority::Lease(Epoch(1)),
            not_after: BootInstant::ZERO,
            action,
        }
    }

    fn machine(generation: u64) -> Machine {
        let (uid, generation) = (ClusterUid::from("u"), Generation(generation));
        let token = Token::of_generation(&uid, &address(), generation);
        let ownership = OwnershipTags {
            uid,
            address: address(),
            generation,
            content: "c".into(),
            token,
        };
        Machine {
            id: format!("i-{}", generation.0).as_str().into(),
            ownership,
            state: MachineState::Running,
            ip: None,
        }
    }

    fn creation_of(machine: &Machine) -> Action {
        let OwnershipTags {
            uid,
            address,
            generation,
            content,
            token,
        } = &machine.ownership;
        let request = serde_json::json!({
            "address": address, "generation": generation, "token": token, "content": content, "request": content,
            "machine": { "type": "sim.Machine", "properties": {} },
            "boot": {
                "uid": uid, "address": address, "generation": generation, "revision": "r", "manager": true,
                "manager_ips": [], "seed": false, "has_volume": true,
            },
        });
        Action::CreateMachine(Arc::new(serde_json::from_value(request).unwrap()))
    }

    fn creation() -> Call {
        let (address, generation, properties) = (address(), Generation(1), Arc::default());
        let machine = Arc::new(kit_graph::Instance {
            kind: "sim.Machine".into(),
            properties: kit_graph::Properties::new(),
        });
        call(Action::CreateVolume {
            address,
            generation,
            properties,
            machine,
            ip: None,
            snapshot: None,
            token: token(),
        })
    }

    #[test]
    fn creation_that_never_appears_is_not_repeated() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        retries.sent(&creation(), at(1_000), &policy);
        retries.answered(&creation(), &Outcome::Done, at(2_000), &policy);
        let last = 2_000 + millis(VISIBLE_AFTER) - 1;
        for now in [2_000, 40_000, last] {
            assert!(
                retries
                    .may_send(&address(), &creation().action, at(now))
                    .is_err(),
                "at {now}"
            );
            assert!(!retries.is_lost(&address(), &token(), at(now)), "at {now}");
        }
        // From then on the result is lost, and the next token is used.
        assert!(retries.is_lost(&address(), &token(), at(last + 1)));
        assert_eq!(
            retries.token(&address(), token(), at(last + 1)),
            token().after()
        );
    }

    #[test]
    fn older_listing_does_not_prove_a_loss() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        retries.sent(&creation(), at(1_000), &policy);
        // The answer was late, or the process was frozen.
        retries.answered(&creation(), &Outcome::Done, at(400_000), &policy);
        assert!(!retries.is_lost(&address(), &token(), at(390_000)));
        assert!(retries.is_lost(&address(), &token(), at(400_000 + millis(VISIBLE_AFTER))));
    }

    #[test]
    fn pause_grows_while_new_machines_disappear() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        let mut sent_at = 1_000;
        for (generation, pause) in [(1, REPEAT_AFTER), (2, 2 * REPEAT_AFTER)] {
            let (before, next) = (machine(generation), machine(generation + 1));
            let creation = call(creation_of(&before));
            retries.sent(&creation, at(sent_at), &policy);
            retries.answered(&creation, &Outcome::Done, at(sent_at + 10), &policy);
            assert_eq!(
                retries.created_machine(&address(), &before.ownership.token),
                None
            );
            retries.note_created(|_, token| {
                Some(&before).filter(|one| one.ownership.token.as_str() == token)
            });
            assert_eq!(
                retries.created_machine(&address(), &before.ownership.token),
                Some(&before.id)
            );
            let again = creation_of(&next);
            let Err(Condition::Backoff { why, left, .. }) =
                retries.may_send(&address(), &again, at(sent_at + 20))
            else {
                panic!("expected a pause")
            };
            assert!(
                why.contains("only recently") && left == pause - Duration::from_millis(20),
                "{why}, {left:?}"
            );
            sent_at += millis(pause);
            assert!(retries.may_send(&address(), &again, at(sent_at)).is_ok());
        }
    }

    #[test]
    fn creation_without_answer_keeps_its_token() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        retries.sent(&creation(), at(1_000), &policy);
        retries.answered(
            &creation(),
            &Outcome::Unknown("lost".to_owned()),
            at(2_000),
            &policy,
        );
        let again = 2_000 + millis(policy.backoff);
        assert!(
            retries
                .may_send(&address(), &creation().action, at(again))
                .is_ok()
        );
        assert!(!retries.is_lost(&address(), &token(), at(2_000 + millis(VISIBLE_AFTER))));
    }

    #[test]
    fn other_requests_repeat_after_growing_pauses() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        let start = call(Action::StartMachine {
            machine: MachineId::from("i-1"),
        });
        let mut now = 1_000;
        for pause in [REPEAT_AFTER, 2 * REPEAT_AFTER] {
            retries.sent(&start, at(now), &policy);
            retries.answered(&start, &Outcome::Done, at(now), &policy);
            assert!(
                retries
                    .may_send(&address(), &start.action, at(now + millis(pause) - 1))
                    .is_err()
            );
            now += millis(pause);
            assert!(retries.may_send(&address(), &start.action, at(now)).is_ok());
        }
    }
}
