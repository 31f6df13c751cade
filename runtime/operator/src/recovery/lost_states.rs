//! Managers that run, but have lost their Swarm state. A listing does not show that: their volumes
//! still exist. If they are the majority, the others can never elect a leader.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use itertools::Itertools as _;
use kit_model::{Address, Inventory, Kitc, Leadership};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, timeout_at};

use super::managers::{LEADER_TIMEOUT, Managers};
use crate::{ConditionReport, Route};

/// Answer of one manager about its Raft log.
#[derive(Clone, Copy, PartialEq)]
enum RaftLog {
    Present,
    Lost,
    Unknown,
}

/// Voters of a Swarm in which too few have a state for any election.
pub(crate) struct LostStates {
    pub(crate) lost: Vec<Address>,
    survivors: Vec<Address>,
    /// Managers that did not answer, and may have a state.
    unknown: Vec<Address>,
}

impl LostStates {
    /// Returns none if the voters can still elect a leader.
    fn from_answers(answers: &[(&Address, RaftLog)]) -> Option<Self> {
        let with = |wanted: RaftLog| {
            let members = answers.iter().filter(|(_, log)| *log == wanted);
            Vec::from_iter(members.map(|(member, _)| (*member).clone()))
        };
        let lost = with(RaftLog::Lost);
        (!lost.is_empty() && 2 * lost.len() >= answers.len()).then(|| Self {
            lost,
            survivors: with(RaftLog::Present),
            unknown: with(RaftLog::Unknown),
        })
    }

    /// True if all managers have answered. Otherwise a recovery first starts the others.
    pub(crate) const fn is_complete(&self) -> bool {
        self.unknown.is_empty()
    }

    /// Returns the only manager that has a state.
    pub(crate) fn only_survivor(&self) -> Option<&Address> {
        let survivors = self.survivors.iter().filter(|_| self.is_complete());
        survivors.exactly_one().ok()
    }

    fn is_all_lost(&self) -> bool {
        self.is_complete() && self.survivors.is_empty()
    }

    fn message(&self) -> String {
        if self.is_all_lost() {
            return "no manager has a Swarm state, so the managers can never elect a leader. Only a backup restores the services \
                    and secrets"
                .to_owned();
        }
        let mut message = format!(
            "the managers can never elect a leader, because the Swarm state of {} is lost",
            self.lost.iter().join(", ")
        );
        if !self.survivors.is_empty() {
            message += &format!("; it is still on {}", self.survivors.iter().join(", "));
        }
        if !self.is_complete() {
            message += &format!("; that of {} is unknown", self.unknown.iter().join(", "));
        }
        if self.survivors.is_empty() {
            message += &format!(
                ". If that is lost too, `{}` restores a backup",
                Kitc::RestoreCluster
            );
        }
        message
    }

    fn command(&self) -> Kitc {
        match self.only_survivor() {
            Some(member) => Kitc::ForceNewCluster(member.into()),
            None if self.is_all_lost() => Kitc::RestoreArchive,
            None => Kitc::Recover,
        }
    }

    /// Returns the condition for `kitc status`.
    pub(crate) fn condition(&self) -> ConditionReport {
        ConditionReport::urgent(codes::MANAGERS_LOST, self.message(), Some(self.command()))
    }

    /// Returns the error of a recovery that cannot continue.
    pub(crate) fn error(&self) -> OperatorError {
        let command = self.command();
        let help = match self.survivors.len() {
            0 => format!("run `{command}` with your newest backup and its key"),
            1 => format!(
                "`{command}` starts the Swarm again from that state; its last changes may be missing. The other managers join as \
                 new nodes"
            ),
            _ => "stop Docker on all but one of those managers, and run `docker swarm init --force-new-cluster` on that one"
                .to_owned(),
        };
        OperatorError::new(codes::MANAGERS_LOST, self.message()).with_help(help)
    }
}

impl Managers<'_> {
    /// Asks the voters of a Swarm without a leader for their Raft logs. Returns none unless the
    /// answers prove that no election can succeed.
    pub(crate) async fn lost_states(&self, inventory: &Inventory) -> Option<LostStates> {
        if !inventory.complete
            || matches!(self.operator.route(), Route::Simulated | Route::OnManager)
        {
            return None;
        }
        let voters = inventory.joined_managers(self.spec);
        let ask = async |(index, member): (usize, &&Address)| {
            (index, self.raft_log(inventory, member).await)
        };
        let mut pending: FuturesUnordered<_> = voters.iter().enumerate().map(ask).collect();
        let mut answers = Vec::from_iter(voters.iter().map(|voter| (*voter, RaftLog::Unknown)));
        // A manager without a state answers at once. One with a state takes 20 s, which only a
        // proven loss is worth.
        let (deadline, mut others) = (Instant::now() + LEADER_TIMEOUT, 0);
        while LostStates::from_answers(&answers).is_none() {
            let (index, log) = timeout_at(deadline, pending.next()).await.ok()??;
            answers[index].1 = log;
            others += usize::from(log != RaftLog::Lost);
            if others > voters.len() / 2 {
                return None;
            }
        }
        while let Some((index, log)) = pending.next().await {
            answers[index].1 = log;
        }
        LostStates::from_answers(&answers)
    }

    async fn raft_log(&self, inventory: &Inventory, member: &Address) -> RaftLog {
        if inventory.running_machine_of(member).is_none() {
            return RaftLog::Unknown;
        }
        match self.read_state(member).await {
            Ok(Some(state)) if state.has_leader || state.committed > Some(0) => RaftLog::Present,
            Ok(Some(_)) => RaftLog::Lost,
            Ok(None) if self.operator.has_hosts() => RaftLog::Lost,
            // A new machine shows no state until it has mounted its volume. Docker starts after that.
            Ok(None) if self.operator.leadership_at(member).await == Leadership::NotManager => {
                RaftLog::Lost
            }
            Ok(None) | Err(_) => RaftLog::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RaftLog::{Lost, Present, Unknown};
    use super::*;

    fn condition(logs: &[RaftLog]) -> Option<(String, String)> {
        let members = Vec::from_iter((1..=logs.len()).map(|n| Address::new(format!("m.{n}"))));
        let answers = Vec::from_iter(members.iter().zip(logs.iter().copied()));
        let condition = LostStates::from_answers(&answers)?.condition();
        Some((condition.message.to_string(), condition.command?))
    }

    #[test]
    fn managers_that_may_be_a_majority_wait_for_an_election() {
        assert_eq!(condition(&[Lost, Present, Present]), None);
        assert_eq!(condition(&[Lost, Unknown, Unknown]), None);
        assert_eq!(condition(&[]), None);
    }

    #[test]
    fn loss_of_all_states_needs_a_backup() {
        for logs in [&[Lost][..], &[Lost, Lost, Lost]] {
            let (message, command) = condition(logs).unwrap();
            assert!(message.starts_with("no manager has a Swarm state"));
            assert_eq!(command, "kitc restore BACKUP --identity KEY");
        }
    }

    #[test]
    fn last_state_starts_the_swarm_again() {
        let (message, command) = condition(&[Lost, Lost, Present]).unwrap();
        assert!(message.ends_with("of m.1, m.2 is lost; it is still on m.3"));
        assert_eq!(command, "kitc recover --force-new-cluster m.3");
    }

    #[test]
    fn silent_manager_may_have_the_newest_state() {
        let (message, command) = condition(&[Lost, Lost, Unknown]).unwrap();
        assert!(message.contains("that of m.3 is unknown"), "{message}");
        assert_eq!(command, "kitc recover");
        let (_, command) = condition(&[Lost, Lost, Lost, Present, Unknown]).unwrap();
        assert_eq!(command, "kitc recover");
    }
}
