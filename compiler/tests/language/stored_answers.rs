//! Answers of data sources, and parameters, give the same graph after a revision or a snapshot has
//! stored them.

use kit_compiler::{Answer, Compiled, Inputs, ParamValue, Snapshot, Sources, Step, compile};
use kit_graph::{Graph, Value};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use crate::frame::{framed, show};

/// A type, a value of it in JSON, and a literal of it as a default.
#[derive(Clone, Debug)]
struct Typed {
    ty: String,
    value: Json,
    literal: String,
}

fn scalar() -> impl Strategy<Value = Typed> {
    fn of<T: Into<Json> + std::fmt::Debug>(
        ty: &'static str,
        literal: &'static str,
        values: impl Strategy<Value = T> + 'static,
    ) -> BoxedStrategy<Typed> {
        let typed = move |value: T| Typed {
            ty: ty.to_owned(),
            value: value.into(),
            literal: literal.to_owned(),
        };
        values.prop_map(typed).boxed()
    }
    let ip = any::<std::net::IpAddr>().prop_map(|ip| ip.to_string());
    prop_oneof![
        of("bool", "true", any::<bool>()),
        of("int", "7", any::<i64>()),
        of("string", "\"a\"", "none|.{0,80}"),
        of("ip", "10.0.0.1", ip),
        of("cidr", "10.0.0.0/8", r"10\.[1-9]\.0\.0/(16|24)|fd00::/64"),
        of("bytes", "1GiB", "(0|[1-9][0-9]{0,4})(B|KiB|MiB|GiB|TiB)"),
        of("duration", "1s", "(0|[1-9][0-9]{0,4})(ms|s|min|h|d)"),
        of("percent", "1%", "[1-9]?[0-9]%"),
        of(
            "script",
            "sh\"\"\"true\"\"\"",
            "(#!/bin/bash\n)?echo [ -~\n]{0,20}"
        ),
        of("(\"a\" | \"b\")", "\"a\"", "a|b"),
        of(
            "(int | percent)",
            "1",
            prop_oneof![Just(json!(3)), Just(json!("3%"))]
        ),
        of("(ip | string)", "\"a\"", r"10\.0\.0\.1|host"),
    ]
}

fn typed() -> impl Strategy<Value = Typed> {
    scalar().prop_recursive(3, 8, 1, |inner| {
        (inner, 0..7).prop_map(|(Typed { ty, value, literal }, form)| {
            let (ty, value, literal) = match form {
                0 => (format!("list<{ty}>"), json!([value]), "[]".to_owned()),
                1 => (format!("map<{ty}>"), json!({ "k": value }), "{}".to_owned()),
                2 => (
                    format!("list<{ty}?>"),
                    json!([value, null]),
                    "[]".to_owned(),
                ),
                3 => (
                    format!("{{ a: {ty} }}"),
                    json!({ "a": value }),
                    format!("{{ a = {literal} }}"),
                ),
                4 => (
                    format!("{{ a: {ty}? }}"),
                    json!({ "a": null }),
                    "{}".to_owned(),
                ),
                5 => (
                    format!("{{ a: {ty} = {literal} }}"),
                    json!({}),
                    "{}".to_owned(),
                ),
                _ => (
                    format!("{{ a: {ty}? = {literal} }}"),
                    json!({ "a": null }),
                    "{}".to_owned(),
                ),
            };
            Typed { ty, value, literal }
        })
    })
}

fn compiled(program: &str, add_inputs: impl FnOnce(&mut Inputs, &mut Sources)) -> Compiled {
    let (mut sources, mut inputs) = (Sources::new(), Inputs::new());
    let root = sources.add("cluster.kit", framed(program));
    add_inputs(&mut inputs, &mut sources);
    match compile(&mut sources, root, &inputs) {
        Step::Done(compiled) => *compiled,
        Step::Failed(findings) => panic!("{program}\n{}", show(&sources, &findings)),
        Step::Need(lookups) => panic!("{program}\nno answer for {lookups:?}"),
    }
}

proptest! {
    #[test]
    fn answer_survives_a_revision_and_a_snapshot(Typed { ty, value, .. } in typed()) {
        let program = format!("metadata env {{ A: {ty} }}\noutput a = meta.env.A\n");
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let answer = Answer { value: ParamValue::Text(text), ..Value::Null.into() };
        let first = compiled(&program, |inputs, _| inputs.answer([("env.A".to_owned(), answer)]));
        let answers = Graph::from_bytes(&first.graph.to_canonical_bytes()).unwrap().lookups;

        let from_revision = compiled(&program, |inputs, _| inputs.answer(answers.clone()));
        prop_assert_eq!(&from_revision.graph, &first.graph);

        let snapshot = Snapshot { asked_at: None, answers }.to_text();
        let from_snapshot = compiled(&program, |inputs, sources| {
            let source = sources.add("snapshot.json", snapshot);
            inputs.snapshot(sources, source).unwrap();
        });
        prop_assert_eq!(&from_snapshot.graph, &first.graph);
    }

    #[test]
    fn parameter_survives_a_revision(Typed { ty, value, .. } in typed()) {
        let program = format!("param a: {ty}\noutput b = a\n");
        let first = compiled(&program, |inputs, sources| {
            let source = sources.add("params.json", json!({ "a": value }).to_string());
            inputs.params_file(sources, source, true).unwrap();
        });
        let stored = serde_json::to_string(&first.parameters[0].value).unwrap();
        let second = compiled(&program, |inputs, sources| {
            inputs.add_committed(sources, "revision", "a", serde_json::from_str(&stored).unwrap());
        });
        prop_assert_eq!(&second.graph.hash, &first.graph.hash);
        prop_assert_eq!(&second.parameters[0].value, &first.parameters[0].value);
    }
}
