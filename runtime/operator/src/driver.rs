//! Requests that the operator's process sends itself, because no controller can. A creation, a
//! recovery, a restore and a destruction each list, plan, send and wait through one [`Driver`].

pub(crate) mod boots;
pub(crate) mod launches;
mod poller;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use kit_controller::{describe_failure, logged};
use kit_model::{
    Action, Address, Authority, BootInstant, Call, CallError, CallId, ClusterUid, ErrorClass,
    Inventory, Outcome, Plan, Spec, Step, short_duration,
};
use kit_planner::{LeaseGuard, OperatorPlanner, RetryTracker};
use kit_swarm::failpoints::{Point, fail_point};
use kit_system::{OperatorError, codes};
use tokio::time::timeout;

use self::boots::BootWatch;
use self::poller::Poller;
use crate::connection::reach::Reached;
use crate::status::conditions::about_address;
use crate::{Operator, Progress, Result};

/// Number of the next call of this process.
static NEXT_CALL: AtomicU64 = AtomicU64::new(1);

/// Pause before other work while requests are on their way.
const MEANWHILE_EVERY: Duration = Duration::from_millis(500);

/// Advice after an error in the middle of a command.
pub(crate) const CONTINUE: &str = "correct this, and run the same command again to continue";

/// True if the request can never succeed.
pub(crate) fn is_fatal(error: &CallError) -> bool {
    error.class == ErrorClass::Fatal
}

impl Operator {
    /// Returns a request with the operator's authority.
    fn call(&self, address: &Address, action: Action) -> Call {
        Call {
            id: CallId(NEXT_CALL.fetch_add(1, Ordering::Relaxed)),
            address: address.clone(),
            authority: Authority::Operator,
            not_after: self.now().boot + self.policy().lease_duration,
            action,
        }
    }

    async fn send_to_provider(&self, uid: &ClusterUid, call: &Call) -> Outcome {
        let admission = || {
            LeaseGuard::Operator.admit(call, &self.policy(), self.now())?;
            fail_point(Point::OperatorCallAdmitted, call.action.verb());
            Ok(())
        };
        let send = async {
            timeout(
                self.time_limit(),
                self.provider().send(uid, call, &admission),
            )
            .await
            .unwrap_or_else(|_| Outcome::Unknown("the provider did not answer in time".to_owned()))
        };
        let outcome = logged(call, send).await;
        fail_point(Point::OperatorCallAnswered, call.action.verb());
        outcome
    }

    /// Sends a request to the Swarm. Returns its failure, if any.
    pub(crate) async fn send_to_swarm(
        &self,
        reached: &Reached,
        address: &Address,
        action: Action,
    ) -> Option<String> {
        let call = self.call(address, action);
        match timeout(self.time_limit(), reached.engine.send(&call, &|| Ok(()))).await {
            Ok(outcome) => describe_failure(&outcome),
            Err(_) => Some("the change is not confirmed".to_owned()),
        }
    }
}

/// State of a command between its rounds.
pub(crate) struct Driver<'a> {
    pub(crate) operator: &'a Operator,
    pub(crate) uid: &'a ClusterUid,
    pub(crate) spec: &'a Spec,
    pub(crate) progress: &'a dyn Progress,
    pub(crate) poller: Poller<'a>,
    pub(crate) retries: RetryTracker,
    /// Steps that the provider has accepted.
    pub(crate) done: Vec<Step>,
    pub(crate) boots: BootWatch,
    /// First listing without a machine, by manager.
    first_absent: BTreeMap<Address, BootInstant>,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(
        operator: &'a Operator,
        uid: &'a ClusterUid,
        spec: &'a Spec,
        time_limit: Duration,
        progress: &'a dyn Progress,
    ) -> Self {
        Self {
            operator,
            uid,
            spec,
            progress,
            poller: operator.poller(time_limit),
            retries: RetryTracker::default(),
            done: Vec::new(),
            boots: BootWatch::default(),
            first_absent: BTreeMap::new(),
        }
    }

    pub(crate) async fn list(&self) -> Result<Inventory> {
        self.operator.list(self.uid, Some(self.spec)).await
    }

    /// Returns the planner for one listing.
    pub(crate) fn planner<'p>(&'p mut self, inventory: &'p Inventory) -> OperatorPlanner<'p> {
        OperatorPlanner {
            spec: self.spec,
            uid: self.uid,
            inventory,
            retries: &mut self.retries,
            now: self.operator.now(),
        }
    }

    /// Reports what the command waits for, and pauses. If the time is over, fails with
    /// `FAILURE within TIME; waiting for WHAT`.
    pub(crate) async fn wait_for(&mut self, what: &str, failure: &str, help: &str) -> Result<()> {
        self.progress.waits_for(what);
        if self.poller.wait().await {
            return Ok(());
        }
        let why = format!(
            "{failure} within {}; waiting for {what}",
            short_duration(self.poller.time_limit)
        );
        Err(OperatorError::new(codes::NOT_CONVERGED, why).with_help(help))
    }

    /// Returns `ADDRESS: VERB`.
    pub(crate) fn describe(&self, step: &Step) -> String {
        format!(
            "{}: {}",
            step.address,
            step.action.verb_in(self.operator.wording())
        )
    }

    /// Returns the first condition of a plan, with its address.
    pub(crate) fn first_condition(&self, plan: &Plan) -> Option<String> {
        let blocked = plan.blocked.first()?;
        Some(about_address(
            blocked.address.as_ref(),
            &blocked.reason.message_in(self.operator.wording()),
        ))
    }

    /// Sends one step once, reports it, and returns it with its failure in one line. None if the
    /// same step was sent shortly before: the next listing shows its result.
    ///
    /// # Errors
    /// If the provider refuses it with an error that `is_final`.
    pub(crate) async fn send(
        &mut self,
        step: &Step,
        is_final: impl Fn(&CallError) -> bool,
    ) -> Result<Option<String>> {
        let Some(call) = self.begin(step) else {
            return Ok(None);
        };
        let outcome = self.operator.send_to_provider(self.uid, &call).await;
        self.finish(step, &call, outcome, is_final).map(Some)
    }

    /// Like [`Self::send`], for steps that do not depend on each other. Returns the line of the
    /// first one that was sent. Calls `while_waiting` between pauses until the provider answers.
    pub(crate) async fn send_together(
        &mut self,
        steps: &[Step],
        is_final: impl Fn(&Step, &CallError) -> bool,
        while_waiting: impl AsyncFn(&mut Self),
    ) -> Result<Option<String>> {
        let calls = Vec::from_iter(
            steps
                .iter()
                .filter_map(|step| Some((step, self.begin(step)?))),
        );
        let (operator, uid) = (self.operator, self.uid);
        let requests = calls
            .iter()
            .map(|(_, call)| operator.send_to_provider(uid, call));
        let requests = join_all(requests).shared();
        let other_work = async {
            while timeout(MEANWHILE_EVERY, requests.clone()).await.is_err() {
                while_waiting(self).await;
            }
        };
        let (outcomes, ()) = tokio::join!(requests.clone(), other_work);
        let mut first = None;
        for ((step, call), outcome) in calls.iter().zip(outcomes) {
            first.get_or_insert(self.finish(step, call, outcome, |error| is_final(step, error))?);
        }
        Ok(first)
    }

    /// Records and reports the request of a step, unless it was sent shortly before.
    fn begin(&mut self, step: &Step) -> Option<Call> {
        let now = self.operator.now();
        self.retries
            .may_send(&step.address, &step.action, now)
            .ok()?;
        self.progress
            .request(&format!("{} ({})", self.describe(step), step.why));
        let call = self.operator.call(&step.address, step.action.clone());
        self.retries.sent(&call, now, &self.operator.policy());
        Some(call)
    }

    /// Records and reports the result of a step.
    fn finish(
        &mut self,
        step: &Step,
        call: &Call,
        outcome: Outcome,
        is_final: impl Fn(&CallError) -> bool,
    ) -> Result<String> {
        let (operator, mut request) = (self.operator, self.describe(step));
        self.retries
            .answered(call, &outcome, operator.now(), &operator.policy());
        match describe_failure(&outcome) {
            Some(failure) => {
                request += &format!(": {failure}");
                if matches!(outcome, Outcome::Unknown(_)) {
                    request += "; Kit checks the result";
                }
                self.progress.step(&request);
            }
            None => self.done.push(step.clone()),
        }
        if let Outcome::Refused(error) = outcome
            && is_final(&error)
        {
            let what = format!(
                "{}: cannot {}",
                step.address,
                step.action.verb_in(operator.wording())
            );
            let refusal = OperatorError::caused_by(codes::PROVIDER_FAILED, what, error.clone());
            return Err(operator.with_remedy(refusal, &error.code));
        }
        Ok(request)
    }

    /// Sends steps in order, and fails at the first one that can never succeed.
    pub(crate) async fn send_all(&mut self, steps: &[Step]) -> Result<()> {
        for step in steps {
            self.send(step, is_fatal).await?;
        }
        Ok(())
    }

    /// Returns for how long listings must lack a machine to prove that it is gone.
    pub(crate) fn absence_interval(&self, inventory: &Inventory) -> Duration {
        if inventory.strong {
            Duration::ZERO
        } else {
            self.operator.policy().absence_interval
        }
    }

    /// Returns the managers whose machines are missing from this listing and from an earlier one.
    pub(crate) fn confirmed_absent(&mut self, inventory: &Inventory) -> BTreeSet<Address> {
        let (now, interval) = (self.operator.now(), self.absence_interval(inventory));
        let mut absent = BTreeSet::new();
        // An incomplete listing proves no absence.
        for address in self.spec.managers().iter().filter(|_| inventory.complete) {
            if inventory.live_machines_of(address).next().is_some() {
                self.first_absent.remove(address);
            } else if now.since(*self.first_absent.entry(address.clone()).or_insert(now.boot))
                >= interval
            {
                absent.insert(address.clone());
            }
        }
        absent
    }
}
