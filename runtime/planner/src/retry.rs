//! Retry and backoff state of provider requests. A leader keeps one in its [`crate::ReconcileState`]; quorum recovery and the
//! operator's process have their own.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{Action, Address, Call, ContentHash, ErrorClass, Machine, MachineId, Now, Outcome, Policy, Token};
use serde::{Deserialize, Serialize};

/// First pause before an answered request without visible effect is repeated. Providers need less to show an effect.
const REPEAT_MS: u64 = 30_000;

/// Longest time until a listing shows what was created. On EC2 it is a minute, and listings follow every few seconds.
const VISIBLE_MS: u64 = 90_000;

/// Maximum number of lost tokens in a row. More machines that disappear before they serve need a person.
const MAX_LOST_TOKENS: usize = 100;

/// Requests of one process and their results.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RetryTracker {
    /// Last request for each address.
    last: BTreeMap<Address, Attempt>,
    /// End of the provider's rate limit, and the number of refusals in a row.
    throttled: Option<(u64, u32)>,
    /// Tokens of created resources that no longer exist.
    #[serde(rename = "in_vain")]
    lost: BTreeSet<Token>,
}

/// Repeated requests of one kind for one address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    what: String,
    count: u32,
    next_ms: u64,
    why: String,
    /// True if the provider reported success.
    done: bool,
    /// Earliest time of the next creation, if the created machine is gone again.
    retry_ms: u64,
    /// The created machine, once a listing showed it.
    #[serde(rename = "shown")]
    created: Option<MachineId>,
}

impl RetryTracker {
    /// Records that a request is being sent.
    pub fn sent(&mut self, call: &Call, now: Now, policy: &Policy) {
        let what = what_of(&call.action);
        let count = match self.last.get(&call.address) {
            Some(attempt) if attempt.is_repeated_by(&call.action) => attempt.count.saturating_add(1),
            _ => 1,
        };
        let retry_ms = now.boot_ms.saturating_add(growing(REPEAT_MS, count, policy));
        let attempt = Attempt {
            what,
            count,
            next_ms: retry_ms,
            why: format!("\"{}\" was sent and shows no effect yet", call.action.verb()),
            done: false,
            retry_ms,
            created: None,
        };
        self.last.insert(call.address.clone(), attempt);
    }

    /// Records the result of a request. Returns false if it is not the last one for its address.
    pub fn answered(&mut self, call: &Call, outcome: &Outcome, now: Now, policy: &Policy) -> bool {
        let Some(attempt) = self.last.get_mut(&call.address) else { return false };
        let count = attempt.count;
        match outcome {
            Outcome::Done => {
                attempt.done = true;
                // The request may have arrived as late as now.
                let creates = matches!(call.action, Action::CreateMachine(_) | Action::CreateVolume { .. });
                let pause_ms = if creates { VISIBLE_MS } else { growing(REPEAT_MS, count, policy) };
                attempt.next_ms = now.boot_ms.saturating_add(pause_ms);
                if !call.action.is_for_swarm() {
                    self.throttled = None;
                }
            }
            Outcome::NotSent(_) => {
                attempt.count = count.saturating_sub(1);
                attempt.next_ms = now.boot_ms;
            }
            Outcome::Unknown(why) => {
                attempt.next_ms = now.boot_ms.saturating_add(growing(policy.backoff_ms, count, policy));
                attempt.why = format!("the result of \"{}\" is unknown: {why}", call.action.verb());
            }
            Outcome::Refused(error) => {
                attempt.next_ms = now.boot_ms.saturating_add(growing(policy.backoff_ms, count, policy));
                attempt.why = error.to_string();
                if error.class == ErrorClass::Throttled {
                    attempt.count = count.saturating_sub(1);
                    let times = self.throttled.map_or(0, |(_, times)| times).saturating_add(1);
                    // The refusals of one batch count once.
                    if self.throttled.is_none_or(|(until_ms, _)| now.boot_ms >= until_ms) {
                        let until_ms = now.boot_ms.saturating_add(growing(policy.backoff_ms, times, policy));
                        self.throttled = Some((until_ms, times));
                    }
                }
            }
        }
        true
    }

    /// Checks that `action` may be sent for `address` now.
    ///
    /// # Errors
    /// The reason and the milliseconds left, during the provider's rate limit and between two identical requests.
    pub fn may_send(&self, address: &Address, action: &Action, now: Now) -> Result<(), (String, u64)> {
        if !action.is_for_swarm()
            && let Some((until_ms, _)) = self.throttled
            && now.boot_ms < until_ms
        {
            return Err(("the provider asks for fewer requests".to_owned(), until_ms - now.boot_ms));
        }
        match self.last.get(address) {
            Some(attempt) if now.boot_ms < attempt.next_ms && attempt.is_repeated_by(action) => {
                Err((attempt.why.clone(), attempt.next_ms - now.boot_ms))
            }
            _ => Ok(()),
        }
    }

    /// Records which created machines are listed; `machine_of` finds one by address and token. From then on, a missing machine is a
    /// lost one, and the pause before the next creation grows.
    pub(crate) fn note_created<'m>(&mut self, machine_of: impl Fn(&Address, &str) -> Option<&'m Machine>) {
        for (address, attempt) in &mut self.last {
            if attempt.created.is_none()
                && let Some(token) = attempt.what.strip_prefix(CREATE_MACHINE)
                && let Some(machine) = machine_of(address, token)
            {
                attempt.next_ms = attempt.retry_ms;
                attempt.why = format!("the new machine {} is gone again", machine.id);
                attempt.created = Some(machine.id.clone());
            }
        }
    }

    /// The machine that was created with `token`, if a listing showed it.
    pub(crate) fn created_machine(&self, address: &Address, token: &Token) -> Option<&MachineId> {
        let attempt = self.last.get(address)?;
        attempt.created.as_ref().filter(|_| attempt.what.strip_prefix(CREATE_MACHINE) == Some(token.as_str()))
    }

    /// True if the provider reported the creation with `token` as done, but the listing of `listed` does not show its result after
    /// [`VISIBLE_MS`]. Sending it again would return the same lost result.
    pub(crate) fn is_lost(&self, address: &Address, token: &Token, listed: Now) -> bool {
        self.last.get(address).is_some_and(|attempt| {
            attempt.done && listed.boot_ms >= attempt.next_ms && attempt.what.ends_with(token.as_str())
        })
    }

    /// Returns the token for a creation without a committed generation: `token`, or its first successor that is not lost. All
    /// processes arrive at the same one. The listing of `listed` is complete and does not show a result.
    pub fn token(&mut self, address: &Address, token: Token, listed: Now) -> Token {
        let mut token = token;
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

    /// Removes old requests, and those of addresses that `is_done` returns true for.
    pub(crate) fn forget(&mut self, is_done: impl Fn(&Address) -> bool, now: Now, policy: &Policy) {
        // A request is kept for a while after its pause, so that a repetition is recognized.
        self.last.retain(|address, attempt| {
            now.boot_ms < attempt.next_ms.saturating_add(policy.backoff_max_ms) && !is_done(address)
        });
        self.throttled = self.throttled.filter(|(until_ms, _)| now.boot_ms < until_ms.saturating_add(REPEAT_MS));
    }
}

impl Attempt {
    /// True if `action` is the same request, or creates the successor of a created machine.
    fn is_repeated_by(&self, action: &Action) -> bool {
        self.what == what_of(action) || (self.created.is_some() && matches!(action, Action::CreateMachine(_)))
    }
}

/// Start of [`what_of`] for new machines. The token follows.
const CREATE_MACHINE: &str = "create machine ";

/// Identifies a request: equal for the same request in a later round.
fn what_of(action: &Action) -> String {
    let verb = action.verb();
    match action {
        Action::CreateResource { token, .. } | Action::CreateVolume { token, .. } => format!("{verb} {token}"),
        Action::CreateMachine(request) => format!("{CREATE_MACHINE}{}", request.token),
        Action::StartMachine { machine } | Action::RebootMachine { machine } | Action::TerminateMachine { machine } => {
            format!("{verb} {machine}")
        }
        Action::AttachVolume { volume, machine } | Action::ForceDetach { volume, machine } => {
            format!("{verb} {volume} {machine}")
        }
        Action::ChangeVolume { volume, .. }
        | Action::TakeSnapshot { volume, .. }
        | Action::MarkFormed { volume }
        | Action::RetireVolume { volume } => {
            format!("{verb} {volume}")
        }
        Action::SetAvailability { node, version, .. }
        | Action::SetRole { node, version, .. }
        | Action::SetLabels { node, version, .. } => format!("{verb} {node} {version}"),
        Action::RemoveNode { node } => format!("{verb} {node}"),
        Action::ChangeTags { machines, .. }
        | Action::RegisterTargets { machines, .. }
        | Action::DeregisterTargets { machines, .. } => {
            let ids: Vec<&[u8]> = machines.iter().map(|id| id.as_str().as_bytes()).collect();
            format!("{verb} {}", ContentHash::of(&ids))
        }
    }
}

/// Pause after `count` attempts: doubled each time, up to the policy's maximum.
fn growing(first_ms: u64, count: u32, policy: &Policy) -> u64 {
    let doubled = first_ms.saturating_mul(1 << count.saturating_sub(1).min(16));
    doubled.min(policy.backoff_max_ms.max(first_ms))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kit_model::{Authority, CallId, ClusterUid, Epoch, Generation, MachineState, OwnershipTags};

    use super::*;

    fn at(boot_ms: u64) -> Now {
        Now { boot_ms, wall_ms: 0 }
    }

    fn address() -> Address {
        Address::from("managers.m1")
    }

    fn token() -> Token {
        Token::of_volume(&ClusterUid::from("u"), &address(), Generation(1))
    }

    fn call(action: Action) -> Call {
        Call { id: CallId(1), address: address(), authority: Authority::Lease(Epoch(1)), not_after_boot_ms: 0, action }
    }

    fn machine(generation: u64) -> Machine {
        let (uid, generation) = (ClusterUid::from("u"), Generation(generation));
        let token = Token::of_generation(&uid, &address(), generation);
        let ownership = OwnershipTags { uid, address: address(), generation, content: "c".into(), token };
        Machine { id: format!("i-{}", generation.0).as_str().into(), ownership, state: MachineState::Running, ip: None }
    }

    fn creation_of(machine: &Machine) -> Action {
        let OwnershipTags { uid, address, generation, content, token } = &machine.ownership;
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
        let machine =
            Arc::new(kit_graph::Instance { kind: "sim.Machine".into(), properties: kit_graph::Properties::new() });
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
        let last_ms = 2_000 + VISIBLE_MS - 1;
        for now_ms in [2_000, 40_000, last_ms] {
            assert!(retries.may_send(&address(), &creation().action, at(now_ms)).is_err(), "at {now_ms}");
            assert!(!retries.is_lost(&address(), &token(), at(now_ms)), "at {now_ms}");
        }
        // From then on the result is lost, and the next token is used.
        assert!(retries.is_lost(&address(), &token(), at(last_ms + 1)));
        assert_eq!(retries.token(&address(), token(), at(last_ms + 1)), token().after());
    }

    #[test]
    fn older_listing_does_not_prove_a_loss() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        retries.sent(&creation(), at(1_000), &policy);
        // The answer was late, or the process was frozen.
        retries.answered(&creation(), &Outcome::Done, at(400_000), &policy);
        assert!(!retries.is_lost(&address(), &token(), at(390_000)));
        assert!(retries.is_lost(&address(), &token(), at(400_000 + VISIBLE_MS)));
    }

    #[test]
    fn pause_grows_while_new_machines_disappear() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        let mut sent_ms = 1_000;
        for (generation, pause_ms) in [(1, REPEAT_MS), (2, 2 * REPEAT_MS)] {
            let (before, next) = (machine(generation), machine(generation + 1));
            let creation = call(creation_of(&before));
            retries.sent(&creation, at(sent_ms), &policy);
            retries.answered(&creation, &Outcome::Done, at(sent_ms + 10), &policy);
            assert_eq!(retries.created_machine(&address(), &before.ownership.token), None);
            retries.note_created(|_, token| Some(&before).filter(|one| one.ownership.token.as_str() == token));
            assert_eq!(retries.created_machine(&address(), &before.ownership.token), Some(&before.id));
            let again = creation_of(&next);
            let (why, left_ms) = retries.may_send(&address(), &again, at(sent_ms + 20)).unwrap_err();
            assert!(why.contains("is gone again") && left_ms == pause_ms - 20, "{why}, {left_ms} ms");
            sent_ms += pause_ms;
            assert!(retries.may_send(&address(), &again, at(sent_ms)).is_ok());
        }
    }

    #[test]
    fn creation_without_answer_keeps_its_token() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        retries.sent(&creation(), at(1_000), &policy);
        retries.answered(&creation(), &Outcome::Unknown("lost".to_owned()), at(2_000), &policy);
        let again_ms = 2_000 + policy.backoff_ms;
        assert!(retries.may_send(&address(), &creation().action, at(again_ms)).is_ok());
        assert!(!retries.is_lost(&address(), &token(), at(2_000 + VISIBLE_MS)));
    }

    #[test]
    fn other_requests_repeat_after_growing_pauses() {
        let policy = Policy::default();
        let mut retries = RetryTracker::default();
        let start = call(Action::StartMachine { machine: MachineId::from("i-1") });
        let mut now_ms = 1_000;
        for pause_ms in [REPEAT_MS, 2 * REPEAT_MS] {
            retries.sent(&start, at(now_ms), &policy);
            retries.answered(&start, &Outcome::Done, at(now_ms), &policy);
            assert!(retries.may_send(&address(), &start.action, at(now_ms + pause_ms - 1)).is_err());
            now_ms += pause_ms;
            assert!(retries.may_send(&address(), &start.action, at(now_ms)).is_ok());
        }
    }
}
