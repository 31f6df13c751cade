//! Kit replaces a machine whose content hash changes, so an upgrade must compute the same ones.

use kit_graph::Graph;
use kit_model::{ContentHash, Generation, OwnershipTags, Spec};

#[test]
fn stored_revision_has_the_hashes_of_the_version_before() {
    let graph = Graph::from_bytes(include_bytes!("etcd-graph.json")).expect("a graph");
    let spec = Spec::from_graph(&graph).expect("a revision");
    let hashes = [
        &spec.members[&"managers.m1".into()].content,
        &spec.members[&"store.e1".into()].content,
        &spec.resources[0].content,
    ];
    // Commit 4e1dc86b computed these.
    assert_eq!(
        hashes.map(|hash| hash.as_str()),
        [
            "ae929120781d5d5387a59575fee695c9",
            "49481f0ec28b275c3c2d2d4729b70071",
            "d8a3b4726f688ecfc157645f4570e416"
        ]
    );
}

/// Returns that revision with another machine for the managers.
fn with_machine(kind: &str, fields: &str) -> Spec {
    let mut graph = Graph::from_bytes(include_bytes!("etcd-graph.json")).expect("a graph");
    graph.groups[0].machine.kind = kind.to_owned();
    graph.groups[0].machine.properties = serde_json::from_str(fields).expect("fields");
    Spec::from_graph(&graph).expect("a revision")
}

/// Returns the tags of a machine of commit 4e1dc86b, whose hash has all of these fields.
fn former_tags(kind: &str, fields: &str) -> OwnershipTags {
    OwnershipTags {
        uid: "u".into(),
        address: "managers.m1".into(),
        generation: Generation(1),
        content: ContentHash::of(&[kind.as_bytes(), fields.as_bytes(), b""]),
        token: "t".into(),
    }
}

#[test]
fn machine_of_the_version_before_stays_although_its_fields_now_change_in_place() {
    let fields = r#"{"cpus":2,"image":"a","labels":{"team":"shop"},"memory":"2GiB"}"#;
    let tags = former_tags("incus.Machine", fields);
    assert!(with_machine("incus.Machine", fields).is_current(&tags));
    assert!(!with_machine("incus.Machine", &fields.replace("\"a\"", "\"b\"")).is_current(&tags));
}

#[test]
fn server_with_the_former_default_setup_stays_and_gets_labels_in_place() {
    let before = r#"{"labels":{},"setup":{"$script":{"text":"command -v dockerd || { apt-get update && apt-get install -qy docker.io; }"}}}"#;
    let spec = with_machine("hetzner.Machine", r#"{"labels":{"team":"shop"}}"#);
    assert!(spec.is_current(&former_tags("hetzner.Machine", before)));
}

#[test]
fn instance_whose_hash_has_its_security_groups_stays() {
    let fields = r#"{"image":"a","labels":{"team":"shop"},"security_groups":["sg-1"]}"#;
    // Commit e1e5eafd hashed empty labels.
    let hashed = r#"{"image":"a","labels":{},"security_groups":["sg-1"]}"#;
    let spec = with_machine("aws.Machine", fields);
    assert!(spec.is_current(&former_tags("aws.Machine", hashed)));
    assert!(spec.is_current(&former_tags("aws.Machine", fields)));
}

/// Returns the hash of a manager whose group has this field.
fn content_with(field: &str, value: &str) -> ContentHash {
    let mut graph = Graph::from_bytes(include_bytes!("etcd-graph.json")).expect("a graph");
    let value = serde_json::from_str(value).expect("a value");
    graph.groups[0]
        .role
        .properties
        .insert(field.to_owned(), value);
    let spec = Spec::from_graph(&graph).expect("a revision");
    spec.members[&"managers.m1".into()].content.clone()
}

#[test]
fn docker_version_has_the_hash_of_the_version_before() {
    let before = ContentHash::of(&[b"ae929120781d5d5387a59575fee695c9", b"26.1"]);
    assert_eq!(content_with("docker_version", r#""26.1""#), before);
}

#[test]
fn source_and_version_of_docker_replace_machines_and_a_mirror_does_not() {
    let docker = r#"{"repository":"http://one","source":"docker-ce","version":"29.7"}"#;
    let is_same = |from, to| {
        content_with("docker", docker) == content_with("docker", &docker.replace(from, to))
    };
    assert!(is_same("one", "other"));
    assert!(!is_same("29.7", "29.8"));
    assert!(!is_same("docker-ce", "distribution"));
}
