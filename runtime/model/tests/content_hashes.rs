//! Kit replaces a machine whose content hash changes, so an upgrade must compute the same ones.

use kit_graph::Graph;
use kit_model::Spec;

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
