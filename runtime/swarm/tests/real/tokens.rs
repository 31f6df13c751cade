//! Join tokens and the CA digest of a real Swarm.

use std::collections::BTreeSet;

use kit_model::{NodeRole, SwarmControl as _};
use kit_swarm_conformance::SwarmWorld as _;

use crate::lab::swarm;

#[tokio::test]
async fn tokens_rotate_by_role_and_contain_ca_digest() {
    let lab = swarm().await;
    let (one, two) = (&lab.managers()[0].1, &lab.managers()[1].1);
    let pin = one.engine().swarm_pin().await.unwrap();
    assert_eq!(
        two.engine().swarm_pin().await.unwrap(),
        pin,
        "all managers return the same pin"
    );
    let [digest] = pin.ca.as_slice() else {
        panic!("{pin:?}")
    };
    let digest = serde_json::to_value(digest).unwrap();
    let prefix = format!("SWMTKN-1-{}-", digest.as_str().unwrap());
    let tokens = async || {
        let of = async |role| {
            one.engine()
                .join_token(role)
                .await
                .unwrap()
                .expose()
                .to_owned()
        };
        [of(NodeRole::Manager).await, of(NodeRole::Worker).await]
    };
    let before = tokens().await;
    for token in &before {
        assert!(token.starts_with(&prefix), "the token has another digest");
    }
    let nodes = async || {
        let seen = one.nodes().await.unwrap();
        seen.nodes
            .into_iter()
            .map(|node| (node.id, node.role, node.state))
            .collect::<Vec<_>>()
    };
    let whole = nodes().await;
    // Through a manager that may be a follower.
    two.engine()
        .rotate_join_tokens(&BTreeSet::from([NodeRole::Manager]))
        .await
        .unwrap();
    let after = tokens().await;
    assert!(
        before[0] != after[0] && before[1] == after[1],
        "only the manager token has changed"
    );
    two.engine()
        .rotate_join_tokens(&BTreeSet::from([NodeRole::Worker]))
        .await
        .unwrap();
    let last = tokens().await;
    assert!(after[0] == last[0] && after[1] != last[1]);
    assert_eq!(one.engine().swarm_pin().await.unwrap(), pin);
    assert_eq!(nodes().await, whole, "no node has left");
}

#[tokio::test]
async fn concurrent_managers_get_the_same_ticket_key() {
    let lab = swarm().await;
    let keys = tokio::join!(
        lab.managers()[0].1.ticket_key(),
        lab.managers()[1].1.ticket_key()
    );
    assert_eq!(keys.0.unwrap().expose(), keys.1.unwrap().expose());
}
