//! Errors of the store.

use kit_model::{
    Address, BootId, BootInstant, Condition, ControllerIdentity, Effect, EffectId, Event,
    Leadership, Level, Now, Observation, Policy, StoreError, Timestamp,
};
use kit_planner::Reconciler;

fn condition_for(cluster_state: StoreError) -> (Level, Condition) {
    let me = ControllerIdentity {
        member: Address::from("managers.m1"),
        boot_id: BootId::from("boot"),
        uid: None,
    };
    let mut reconciler = Reconciler::new(me, Policy::default());
    let now = Now {
        boot: BootInstant::from_millis(1_000_000),
        wall: Timestamp::from_millis(1_000_000),
    };
    let begun = reconciler.handle(Event::Tick, now);
    let id: EffectId = begun
        .iter()
        .find_map(|effect| match effect {
            Effect::Observe { id, .. } => Some(*id),
            _ => None,
        })
        .expect("an observation");
    let observation = Observation {
        begun: now,
        leadership: Leadership::Leader,
        cluster_state: Err(cluster_state),
        inventory: None,
        swarm: None,
        boot_reports: Vec::new(),
        cluster_claim: None,
    };
    let effects = reconciler.handle(Event::Observed(id, Box::new(observation)), now);
    let report = effects.into_iter().find_map(|effect| match effect {
        Effect::Report(report) => Some((report.level, report.reason?)),
        _ => None,
    });
    report.expect("a reason")
}

#[test]
fn damaged_state_is_not_a_missing_leader() {
    let (level, reason) = condition_for(StoreError::Corrupt("it has 3 bytes".to_owned()));
    assert_eq!((level, reason.code()), (Level::Error, "KIT7054"));
    assert_eq!(
        reason.to_string(),
        "the cluster state is damaged: it has 3 bytes"
    );
    let (level, reason) = condition_for(StoreError::Unavailable("no leader".to_owned()));
    assert_eq!((level, reason.code()), (Level::Warn, "KIT7044"));
}
