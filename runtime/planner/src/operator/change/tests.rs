use std::assert_matches;
use std::collections::BTreeMap;

use kit_graph::{
    Cluster, FORMAT_VERSION, Graph, Group, Instance, Member, Population, Properties, Value,
};
use kit_model::{ClusterUid, Failures};

use super::compatibility::{refused_change, same_provider};
use super::*;

fn instance(kind: &str) -> Instance {
    Instance {
        kind: kind.to_owned(),
        properties: Properties::new(),
    }
}

fn spec(members: &[(&str, &str, &str)], machine_type: &str) -> Spec {
    spec_at("sim-1", members, machine_type)
}

fn spec_at(region: &str, members: &[(&str, &str, &str)], machine_type: &str) -> Spec {
    let mut provider = instance("sim.Provider");
    provider
        .properties
        .insert("region".to_owned(), Value::from(region));
    let mut machine = instance("sim.Machine");
    machine
        .properties
        .insert("type".to_owned(), Value::from(machine_type));
    let graph = Graph {
        version: FORMAT_VERSION,
        hash: String::new(),
        cluster: Cluster {
            name: "demo".to_owned(),
            provider,
            leader: Some("managers".to_owned()),
        },
        resources: Vec::new(),
        groups: vec![Group {
            name: "managers".to_owned(),
            role: instance("swarm.Manager"),
            machine,
            depends_on: Vec::new(),
            population: Population::Members(
                members
                    .iter()
                    .map(|(id, ip, size)| Member {
                        id: (*id).to_owned(),
                        ip: ip.parse().ok(),
                        volume: Some(std::sync::Arc::new(Properties::from_iter([(
                            "size".to_owned(),
                            Value::from(*size),
                        )]))),
                        machine: Properties::new(),
                    })
                    .collect(),
            ),
        }],
        outputs: Properties::new(),
        lookups: BTreeMap::new(),
        fingerprints: BTreeMap::new(),
        provenance: BTreeMap::new(),
    };
    Spec::from_graph(&graph.sealed()).expect("a graph of known roles")
}

fn three(machine_type: &str) -> Spec {
    spec(
        &[
            ("m1", "10.0.0.1", "20GiB"),
            ("m2", "10.0.0.2", "20GiB"),
            ("m3", "10.0.0.3", "20GiB"),
        ],
        machine_type,
    )
}

fn state_of(spec: &Spec) -> ClusterState {
    ClusterState::first(ClusterUid::from("u1"), spec.revision.clone())
}

/// Commits to a cluster whose provider can change no resource.
fn commit(
    state: &ClusterState,
    base: &RevisionId,
    old: &Spec,
    new: &Spec,
) -> Result<ClusterState, ChangeRefused> {
    commit_revision(state, base, old, new)
}

#[test]
fn resources_change_only_in_fields_that_change_in_place() {
    let with = |field: &str, value: i64| {
        let mut spec = three(&format!("{field} {value}"));
        let mut firewall = instance("aws.SecurityGroup");
        firewall
            .properties
            .insert(field.to_owned(), Value::Int(value));
        spec.resources.push(kit_model::ResourceSpec {
            address: "firewall".into(),
            instance: firewall.into(),
            content: value.to_string().as_str().into(),
            depends_on: Vec::new(),
        });
        spec
    };
    let change = |old: &Spec, new: &Spec| {
        commit_revision(&state_of(old), &old.revision, old, new).map(|_| ())
    };
    let none = three("none");

    assert_eq!(change(&with("allow", 22), &with("allow", 443)), Ok(()));
    let refused = ChangeRefused::Resource {
        address: "firewall".into(),
        field: "vpc".to_owned(),
    };
    assert_eq!(change(&with("vpc", 1), &with("vpc", 2)), Err(refused));
    // A new resource is created before the commit. An old one stays until `destroy`.
    assert_eq!(change(&none, &with("vpc", 1)), Ok(()));
    assert_eq!(change(&with("vpc", 1), &none), Ok(()));
}

#[test]
fn commit_keeps_history_and_resets_failures() {
    let (old, new) = (three("small"), three("large"));
    let mut state = state_of(&old);
    state.failures.insert(
        Address::from("managers.m1"),
        Failures {
            count: 3,
            last: "no boot".to_owned(),
        },
    );
    let next = commit(&state, &old.revision, &old, &new).expect("nothing forbids it");
    assert_eq!(next.revision, new.revision);
    assert_eq!(next.history, vec![old.revision.clone()]);
    assert!(next.failures.is_empty());
    assert_eq!((next.epoch, next.lease), (state.epoch, state.lease));
    let back = commit(&next, &new.revision, &new, &old).expect("a rollback is a commit");
    assert_eq!(
        back.history,
        vec![new.revision],
        "the current revision is not part of the history"
    );
}

#[test]
fn outdated_plan_is_refused() {
    let (old, new, third) = (three("small"), three("large"), three("medium"));
    let refused = commit(&state_of(&new), &old.revision, &old, &third);
    assert_eq!(
        refused,
        Err(ChangeRefused::BaseMoved {
            planned: old.revision.clone(),
            committed: new.revision.clone()
        })
    );
}

#[test]
fn overlay_pool_of_a_formed_swarm_cannot_change() {
    let [old, new] = ["10.128.0.0/9", "10.64.0.0/10"].map(|pool| Spec {
        overlay_pool: pool.parse().ok(),
        ..spec(&[("m1", "10.0.0.1", "20GiB")], pool)
    });
    let refused = commit(&state_of(&old), &old.revision, &old, &new);
    assert_matches!(refused, Err(ChangeRefused::OverlayPool { .. }));
}

#[test]
fn members_keep_ip_and_volume() {
    let old = three("small");
    let state = state_of(&old);
    let moved = spec(
        &[
            ("m1", "10.0.0.9", "20GiB"),
            ("m2", "10.0.0.2", "20GiB"),
            ("m3", "10.0.0.3", "20GiB"),
        ],
        "small",
    );
    let grown = spec(
        &[
            ("m1", "10.0.0.1", "40GiB"),
            ("m2", "10.0.0.2", "20GiB"),
            ("m3", "10.0.0.3", "20GiB"),
        ],
        "small",
    );
    let crossed = spec(
        &[
            ("m4", "10.0.0.1", "20GiB"),
            ("m2", "10.0.0.2", "20GiB"),
            ("m3", "10.0.0.3", "20GiB"),
        ],
        "small",
    );
    for (wrong, said) in [
        (&moved, "the IP address from 10.0.0.1 to 10.0.0.9"),
        (&grown, "the size of its volume from 20GiB to 40GiB"),
    ] {
        let refused = commit(&state, &old.revision, &old, wrong);
        assert!(
            matches!(&refused, Err(ChangeRefused::Pairing { what, .. }) if what == said),
            "{refused:?}"
        );
    }
    let refused = commit(&state, &old.revision, &old, &crossed);
    assert_matches!(refused, Err(ChangeRefused::IpCrossed { .. }));
}

#[test]
fn refusal_names_the_field_of_a_volume_that_cannot_change() {
    let volume = |json| serde_json::from_str::<Properties>(json).unwrap();
    let was = volume(r#"{"iops": 3000, "size": "30GiB"}"#);
    let faster = volume(r#"{"iops": 4000, "size": "30GiB"}"#);
    let faster_and_smaller = volume(r#"{"iops": 4000, "size": "20GiB"}"#);
    assert_eq!(refused_change("aws.Volume", "volume", &was, &faster), None);
    assert_eq!(
        refused_change("aws.Volume", "volume", &was, &faster_and_smaller).as_deref(),
        Some("the size of its volume from 30GiB to 20GiB")
    );
}

/// Returns three managers whose machines have these fields, given as JSON.
fn managers_with(fields: &str) -> Spec {
    let mut spec = three(fields);
    let properties = serde_json::from_str(fields).expect("the fields of a machine");
    let machine = std::sync::Arc::new(Instance {
        kind: "aws.Machine".to_owned(),
        properties,
    });
    spec.members
        .values_mut()
        .for_each(|member| member.machine = machine.clone());
    spec
}

/// Returns the message with which a commit from one network to another is refused.
fn refusal_of_move(from: &str, to: &str) -> Option<String> {
    let [old, new] =
        [from, to].map(|network| managers_with(&format!(r#"{{"network": {network}}}"#)));
    commit(&state_of(&old), &old.revision, &old, &new)
        .err()
        .map(|refusal| refusal.to_string())
}

#[test]
fn machines_cannot_move_to_another_network() {
    let renamed = refusal_of_move(r#"{"$ref": "net"}"#, r#"{"$ref": "vpc"}"#).expect("refused");
    assert!(renamed.starts_with(
        "managers.m1 would be in the network vpc, but the cluster runs in the network net"
    ));
    assert!(
        refusal_of_move(
            r#"{"id": {"$ref": "net.vpc.id"}}"#,
            r#"{"id": {"$ref": "core.net.vpc.id"}}"#
        )
        .is_some()
    );
    assert!(refusal_of_move(r#"{"id": "vpc-1"}"#, r#"{"id": "vpc-2"}"#).is_some());
    let another_subnet = r#"{"id": "vpc-1", "subnets": {"subnet-2": "10.0.2.0/24"}}"#;
    assert_eq!(refusal_of_move(r#"{"id": "vpc-1"}"#, another_subnet), None);
}

#[test]
fn machines_in_an_existing_network_must_share_a_security_group() {
    let own = |name: &str| {
        format!(r#"{{"id": "vpc-1", "security_group": {{"$ref": "{name}.firewall.id"}}}}"#)
    };
    let existing = |groups: &str| format!(r#"{{"id": "vpc-1", "security_groups": {groups}}}"#);
    assert!(refusal_of_move(&own("net"), &own("vpc")).is_some());
    assert!(refusal_of_move(&existing(r#"["sg-1"]"#), &existing(r#"["sg-2"]"#)).is_some());
    assert_eq!(
        refusal_of_move(&existing(r#"["sg-1"]"#), &existing(r#"["sg-1", "sg-2"]"#)),
        None
    );
}

#[test]
fn member_keeps_its_network_interface() {
    let (old, new) = (
        managers_with(r#"{"interface": {"$ref": "entry"}}"#),
        managers_with("{}"),
    );
    let refused = commit(&state_of(&old), &old.revision, &old, &new);
    assert!(
        matches!(refused, Err(ChangeRefused::Pairing { what, .. }) if what == "its network interface")
    );
}

#[test]
fn provider_settings_cannot_change() {
    let members = [("m1", "10.0.0.1", "20GiB")];
    let (here, there) = (
        spec_at("sim-1", &members, "small"),
        spec_at("sim-2", &members, "small"),
    );
    let refused = commit(&state_of(&here), &here.revision, &here, &there);
    let what = "the provider's region".to_owned();
    assert_eq!(
        refused,
        Err(ChangeRefused::OtherCluster {
            what,
            committed: "sim-1".to_owned(),
            new: "sim-2".to_owned()
        })
    );
    // A missing field differs from a value, but not from null.
    let mut nowhere = here.provider.clone();
    nowhere.properties.remove("region");
    assert_matches!(
        same_provider(&here.provider, &nowhere),
        Err(ChangeRefused::OtherCluster { .. })
    );
    let mut the_same = here.provider.clone();
    the_same
        .properties
        .insert("endpoint".to_owned(), Value::Null);
    assert_eq!(same_provider(&here.provider, &the_same), Ok(()));
}

#[test]
fn rollback_finds_revision_by_prefix() {
    let mut state = state_of(&three("small"));
    assert_matches!(
        rollback_target(&state, None),
        Err(ChangeRefused::NoSuchRevision { .. })
    );
    state.history = vec![
        RevisionId::from("sha256:aa11"),
        RevisionId::from("sha256:aa22"),
    ];
    assert_eq!(
        rollback_target(&state, None),
        Ok(RevisionId::from("sha256:aa11"))
    );
    assert_eq!(
        rollback_target(&state, Some("sha256:aa2")),
        Ok(RevisionId::from("sha256:aa22"))
    );
    assert_matches!(
        rollback_target(&state, Some("aa")),
        Err(ChangeRefused::AmbiguousRevision { .. })
    );
    assert_matches!(
        rollback_target(&state, Some("bb")),
        Err(ChangeRefused::NoSuchRevision { .. })
    );
    assert_matches!(
        rollback_target(&state, Some("")),
        Err(ChangeRefused::NoSuchRevision { .. })
    );
}

#[test]
fn resume_ends_a_pause() {
    let spec = three("small");
    let state = state_of(&spec);
    let paused = pause(&state, "moving\nracks").expect("it is not being destroyed");
    assert_eq!(paused.paused.as_deref(), Some("movingracks"));
    let resumed = resume(&paused, &spec, &Resume::default()).expect("it is not being destroyed");
    assert_eq!(resumed.paused, None);
    let one = Resume {
        address: Some(Address::from("managers.m1")),
        ..Resume::default()
    };
    assert!(
        resume(&paused, &spec, &one)
            .expect("m1 is there")
            .paused
            .is_some(),
        "the cluster stays paused"
    );
    let none = Resume {
        address: Some(Address::from("managers.m9")),
        ..Resume::default()
    };
    assert_matches!(
        resume(&state, &spec, &none),
        Err(ChangeRefused::NoSuchAddress { .. })
    );
    assert_eq!(
        pause(&destroy(&state, &BTreeSet::new()), "late"),
        Err(ChangeRefused::Destroying)
    );
}

#[test]
fn last_order_for_a_member_counts() {
    let spec = three("small");
    let (m1, m9) = (Address::from("managers.m1"), Address::from("managers.m9"));
    let restore = |id: &str| Approval::Restore {
        address: m1.clone(),
        after: Generation(1),
        snapshot: id.into(),
    };
    let paused = pause(&state_of(&spec), "maintenance").expect("it is not being destroyed");
    let ordered = order(
        &paused,
        &spec,
        &m1,
        Some(&VolumeSource::Snapshot("snap-1".into())),
    )
    .expect("m1 has a volume");
    let ordered = order(
        &ordered,
        &spec,
        &m1,
        Some(&VolumeSource::Snapshot("snap-2".into())),
    )
    .expect("m1 has a volume");
    assert_eq!(ordered.approvals, BTreeSet::from([restore("snap-2")]));
    let both = order(&ordered, &spec, &m1, None)
        .expect("m1 is there")
        .approvals;
    assert!(
        both.contains(&restore("snap-2")),
        "a new machine does not cancel it"
    );
    let empty = Resume {
        replace_volumes: vec![m1.clone()],
        ..Resume::default()
    };
    let given_up = resume(&ordered, &spec, &empty).expect("m1 is there");
    assert!(
        given_up.paused.is_some(),
        "an approval does not end a pause"
    );
    assert_eq!(
        given_up.approvals,
        BTreeSet::from([Approval::ReplaceVolume(m1.clone())])
    );
    assert!(ordered.paused.is_some(), "an order does not end a pause");

    let none = order(&paused, &spec, &m9, None);
    assert_eq!(none, Err(ChangeRefused::NoSuchAddress { address: m9 }));
}

#[test]
fn host_with_a_new_address_joins_again_if_a_quorum_keeps_its_own() {
    let hosts = |ends: [u8; 3]| {
        let [a, b, c] = ends.map(|end| format!("10.0.0.{end}"));
        let mut spec = spec(
            &[("m1", &a, "1GiB"), ("m2", &b, "1GiB"), ("m3", &c, "1GiB")],
            "a",
        );
        spec.provider = instance("ssh.Provider");
        spec
    };
    let old = hosts([1, 2, 3]);
    let change = |ends| commit(&state_of(&old), &old.revision, &old, &hosts(ends));
    let approvals = Vec::from_iter(change([1, 9, 3]).unwrap().approvals);
    assert_eq!(approvals, [Approval::Rejoin("managers.m2".into())]);
    assert_matches!(
        change([1, 9, 8]),
        Err(ChangeRefused::QuorumReaddressed { .. })
    );
    assert_matches!(change([1, 3, 9]), Err(ChangeRefused::IpCrossed { .. }));
}
