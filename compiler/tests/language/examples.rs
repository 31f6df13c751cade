//! The published examples are valid, and one has expected output for each phase.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use kit_graph::{Graph, Value};

use crate::frame::{How, run, show};

#[path = "../../../tests/support/golden.rs"]
mod golden;

/// Examples and the options to compile them.
const EXAMPLES: [(&str, &str); 5] = [
    ("swarm-sim.kit", "compile"),
    ("swarm-docker.kit", "compile"),
    ("swarm-zones.kit", "compile"),
    (
        "swarm-aws.kit",
        r#"compile --params {"ssh_key": "ops", "admins": "198.51.100.0/24"} --metadata {"aws.region": "eu-west-1", "aws.image(\"debian-13-amd64-*\", owner = \"136693071363\")": "ami-0a1b2c3d"}"#,
    ),
    ("one-node.kit", "compile"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(name: &str) -> String {
    std::fs::read_to_string(root().join("examples").join(name)).unwrap()
}

/// The examples that use only the standard library.
pub fn examples() -> Vec<(&'static str, String)> {
    EXAMPLES
        .iter()
        .map(|(name, _)| (*name, read(name)))
        .collect()
}

fn compiled(name: &str, how: &str) -> Graph {
    let outcome = run(&format!("examples/{name}"), &read(name), &How::read(how));
    match outcome.graph {
        Some(graph) => graph,
        None => panic!("{name}:\n{}", show(&outcome.sources, &outcome.findings)),
    }
}

fn golden(name: &str, found: &str) {
    golden::check(&root().join("tests/goldens").join(name), found).unwrap();
}

#[test]
fn examples_have_no_diagnostics() {
    for (name, _) in EXAMPLES {
        let outcome = run(name, &read(name), &How::default());
        assert!(
            outcome.findings.diagnostics.is_empty(),
            "{}",
            show(&outcome.sources, &outcome.findings)
        );
    }
}

#[test]
fn graphs_match_the_schema() {
    let schema = serde_json::from_str(kit_graph::SCHEMA).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    for (name, how) in EXAMPLES {
        let graph = compiled(name, how);
        let bytes = graph.to_canonical_bytes();
        let json = serde_json::from_slice(&bytes).unwrap();
        let errors: Vec<String> = validator
            .iter_errors(&json)
            .map(|error| format!("{}: {error}", error.instance_path()))
            .collect();
        assert!(errors.is_empty(), "{name}: {errors:#?}");
        assert_eq!(
            Graph::from_bytes(&bytes).unwrap(),
            graph,
            "{name} reads back as it was written"
        );
        assert_eq!(
            compiled(name, how).to_canonical_bytes(),
            bytes,
            "{name} has the same bytes each time"
        );
        assert_eq!(graph.clone().sealed(), graph, "{name} has its hash");
    }
}

#[test]
fn schema_rejects_invalid_graphs() {
    let schema = serde_json::from_str(kit_graph::SCHEMA).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    let graph: serde_json::Value =
        serde_json::from_slice(&compiled("swarm-sim.kit", "compile").to_canonical_bytes()).unwrap();
    let spoiled: [(&str, serde_json::Value); 5] = [
        ("/version", 2.into()),
        ("/hash", "sha256:abc".into()),
        ("/groups/0/role/type", "Manager".into()),
        ("/groups/1/count", (-1).into()),
        (
            "/resources/0/properties/cidr",
            serde_json::json!({"$ref": 5}),
        ),
    ];
    for (pointer, value) in spoiled {
        let mut copy = graph.clone();
        *copy.pointer_mut(pointer).unwrap() = value;
        assert!(!validator.is_valid(&copy), "{pointer} may be anything");
    }
}

#[test]
fn example_output_of_each_phase() {
    let text = read("swarm-sim.kit");
    golden(
        "swarm-sim.tree",
        &format!("{:#?}", kit_lang::parse(&text).syntax()),
    );

    golden(
        "swarm-sim.graph.json",
        &compiled("swarm-sim.kit", "compile").to_pretty_string(),
    );
}

#[test]
fn address_is_explained() {
    let graph = compiled("swarm-sim.kit", "compile --set size=6");
    let mut text = String::new();
    for address in [
        "managers.m1",
        "managers.members[\"m2\"].ip",
        "workers",
        "cluster.name",
        "outputs.entry",
    ] {
        for one in graph.explain(address) {
            let origin = one.origin.expect("an origin");
            let value = serde_json::to_string(&one.value).unwrap();
            let _ = writeln!(
                text,
                "{} = {value}  {}:{}:{} {:?}",
                one.address, origin.file, origin.line, origin.column, origin.kind
            );
        }
    }
    golden("swarm-sim.explained", &text);
    assert!(graph.explain("managers.m9").is_empty());
    let generated = compiled("swarm-zones.kit", "compile").explain("managers.m2.ip");
    let origin = generated
        .first()
        .and_then(|one| one.origin.as_ref())
        .map(|origin| (origin.line, origin.column));
    assert_eq!(origin, Some((43, 27)), "{generated:?}");
}

#[test]
fn hash_depends_on_values_not_lines() {
    let text = read("swarm-sim.kit");
    let hash = |text: &str| {
        run("a.kit", text, &How::read("compile"))
            .graph
            .unwrap()
            .hash
    };
    let first = hash(&text);
    assert_eq!(first, hash(&format!("# moved\n\n{text}")));
    assert_ne!(first, hash(&text.replace("20GiB", "21GiB")));
}

#[test]
fn tests_do_not_change_the_graph() {
    let text = read("swarm-sim.kit");
    let bytes = |text: &str| {
        run("a.kit", text, &How::read("compile"))
            .graph
            .unwrap()
            .to_canonical_bytes()
    };
    let tested = format!(
        "{text}\ntest \"five\" with {{ size = 5 }} {{\n  let spare = workers.count - 1\n  require spare == 9 else \"it is not\"\n}}\n"
    );
    assert_eq!(bytes(&text), bytes(&tested));
    // The test is run and fails.
    let outcome = run("a.kit", &tested, &How::read("test"));
    let codes: Vec<&str> = outcome
        .findings
        .diagnostics
        .iter()
        .map(|found| found.code.as_str())
        .collect();
    assert_eq!(codes, ["KIT5004"]);
}

#[test]
fn graph_contains_data_source_values() {
    let graph = compiled(EXAMPLES[3].0, EXAMPLES[3].1);
    let lookups: BTreeMap<String, Value> = [
        (
            "aws.region".to_owned(),
            Value::String("eu-west-1".to_owned()),
        ),
        (
            "aws.image(\"debian-13-amd64-*\", owner = \"136693071363\")".to_owned(),
            Value::String("ami-0a1b2c3d".to_owned()),
        ),
    ]
    .into();
    assert_eq!(graph.lookups, lookups);
}
