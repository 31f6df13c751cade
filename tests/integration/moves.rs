//! Comparisons of two files of one cluster, in which things have other addresses.

use kit_compiler::{Inputs, Sources, Step};
use kit_model::{ClusterState, ClusterUid, Spec};
use kit_planner::{addresses_in_plan, commit_revision, missing_moves, moves_between};

const BEFORE: &str = r#"
use std/aws
use std/swarm
cluster { name = "shop", provider = aws.Provider { region = "eu-west-1" }, leader = managers }
resource net = aws.Network { cidr = 172.31.0.0/16, subnet = 172.31.16.0/20 }
let node = aws.Machine { image = "ami-0123456789abcdef0", type = "t3.small", network = net }
group managers: swarm.Manager {
  machine = node
  member m1 { ip = 172.31.16.101, volume = { size = 20GiB } }
}
group dbs: swarm.Worker {
  machine = node
  nodes = { db1 = { labels = { disk = "fast" } } }
  member db1 { ip = 172.31.16.111, volume = { size = 20GiB } }
}
group workers: swarm.Worker { machine = node, count = 2 }
"#;

fn spec(text: &str) -> Spec {
    let mut sources = Sources::new();
    let root = sources.add("cluster.kit", text);
    match kit_compiler::compile(&mut sources, root, &Inputs::new()) {
        Step::Done(compiled) => Spec::from_graph(&compiled.graph).expect("a cluster"),
        other => panic!("{other:?} in {text}"),
    }
}

/// Returns `text` with all resources and groups in the instance `core` of a component.
fn in_component(text: &str) -> String {
    let text = text.replace(
        "leader = managers }",
        "leader = core.managers }\ncomponent Core {",
    );
    format!("{text}output managers = managers\n}}\nresource core = Core {{}}\n")
}

fn refusal(committed: &Spec, new: &Spec) -> Option<String> {
    let state = ClusterState::first(ClusterUid::from("uid"), committed.revision.clone());
    let result = commit_revision(&state, &committed.revision, committed, new);
    result.err().map(|why| why.to_string())
}

/// Asserts the lines that the plan suggests, and that with them only the addresses change.
#[track_caller]
fn needs(before: &str, after: &str, expected: &[&str]) {
    let committed = spec(before);
    let missing = missing_moves(&committed, &spec(after));
    assert_eq!(
        Vec::from_iter(missing.iter().map(ToString::to_string)),
        expected
    );
    let moved = spec(&format!("{after}{}\n", expected.join("\n")));
    assert_eq!(refusal(&committed, &moved), None);
    assert_eq!(missing_moves(&committed, &moved), []);
    assert_eq!(
        (&moved.groups, &moved.members),
        (&committed.groups, &committed.members)
    );
    assert_eq!(moved.resources.len(), committed.resources.len());
    assert!(
        moved
            .resources
            .iter()
            .all(|it| committed.resources.contains(it))
    );
}

#[test]
fn plan_suggests_the_lines_that_keep_everything() {
    let renamed = |from, to| BEFORE.replace(from, to);
    needs(
        BEFORE,
        &renamed("db1", "pg1"),
        &["moved dbs.db1 -> dbs.pg1"],
    );
    needs(
        BEFORE,
        &renamed("managers", "control"),
        &["moved managers -> control"],
    );
    needs(
        BEFORE,
        &renamed("workers", "web"),
        &["moved workers -> web"],
    );
    let network = renamed("resource net", "resource lan").replace("= net }", "= lan }");
    needs(BEFORE, &network, &["moved net -> lan"]);
    needs(
        BEFORE,
        &in_component(&renamed("db1", "pg1")),
        &[
            "moved dbs -> core.dbs",
            "moved dbs.db1 -> core.dbs.pg1",
            "moved managers -> core.managers",
            "moved net -> core.net",
            "moved workers -> core.workers",
        ],
    );
    let core = in_component(BEFORE);
    needs(
        &core,
        &core.replace("core", "base"),
        &["moved core -> base"],
    );
}

#[test]
fn plan_suggests_only_lines_that_the_file_lacks() {
    let before = format!("{}moved dbs -> data\n", BEFORE.replace("dbs", "data"));
    needs(
        &before,
        &before.replace("db1", "pg1"),
        &["moved data.db1 -> data.pg1"],
    );
    let other = BEFORE.replace(
        "workers: swarm.Worker { machine = node",
        "web: swarm.Worker { machine = node with { type = \"t3.large\" }",
    );
    assert_eq!(missing_moves(&spec(BEFORE), &spec(&other)), []);
}

#[test]
fn plan_lists_a_move_and_its_rollback() {
    let moved = spec(&format!(
        "{}moved dbs -> data\n",
        BEFORE.replace("dbs", "data")
    ));
    let listed = |from, to| Vec::from_iter(moves_between(from, to).iter().map(ToString::to_string));
    let first = spec(BEFORE);
    assert_eq!(listed(&first, &moved), ["moved dbs -> data"]);
    assert_eq!(listed(&moved, &first), ["moved data -> dbs"]);
    assert_eq!(refusal(&moved, &first), None);
}

#[test]
fn lines_that_do_not_fit_the_cluster_are_refused() {
    let web = BEFORE.replace("workers", "web");
    let moved = spec(&format!("{web}moved workers -> web\n"));
    assert_eq!(
        refusal(&moved, &spec(&web)).as_deref(),
        Some("the cluster has `moved workers -> web`, but the file does not")
    );
    assert_eq!(
        refusal(&spec(&web), &moved).as_deref(),
        Some("the file has `moved workers -> web`, but web has never moved")
    );
    let resource = "resource spare = aws.Interface { network = net, ip = 172.31.16.9, elastic_ip = \"eipalloc-0123456789abcdef0\" }";
    let without_group = BEFORE.replace("group workers", "# ");
    let new = spec(&format!(
        "{without_group}{resource}\nmoved workers -> spare\n"
    ));
    assert_eq!(
        refusal(&spec(BEFORE), &new).as_deref(),
        Some("workers is a group and cannot move to spare, which is a resource")
    );
}

#[test]
fn suggested_lines_continue_those_of_the_file() {
    let with_member = |id: &str| {
        let member = format!("if true {{ member {id} {{ ip = 172.31.16.111 }} }}");
        let others = BEFORE.split("group dbs").next().expect("the start");
        format!(
            "{others}group dbs: swarm.Worker {{ machine = node, {member} }}\nmoved dbs.db1 -> dbs.pg1\n"
        )
    };
    needs(
        &with_member("pg1"),
        &with_member("pg2"),
        &["moved dbs.pg1 -> dbs.pg2"],
    );

    let library = in_component(&format!(
        "{}moved workers -> web\n",
        BEFORE.replace("workers", "web")
    ));
    needs(
        &library,
        &library.replace("core", "base"),
        &["moved core -> base"],
    );
}

#[test]
fn plan_names_a_deleted_member_as_the_status_does() {
    let committed = spec(&format!(
        "{}moved dbs.db1 -> dbs.pg1\n",
        BEFORE.replace("db1", "pg1")
    ));
    let addresses = addresses_in_plan(&committed, &spec(&BEFORE.replace("db1", "db2")));
    assert_eq!(addresses.current("dbs.db1"), "dbs.pg1");
}

#[test]
fn line_that_skips_the_first_address_is_refused() {
    let with = |name: &str, line: &str| format!("{}{line}\n", BEFORE.replace("workers", name));
    let (before, after) = (
        with("web", "moved workers -> web"),
        with("www", "moved web -> www"),
    );
    assert_eq!(
        refusal(&spec(&before), &spec(&after)).as_deref(),
        Some("the cluster has `moved workers -> web`, but the file does not")
    );
    needs(&before, &after, &["moved workers -> web"]);
}

#[test]
fn group_and_component_instance_are_two_kinds() {
    let others = BEFORE.split("group workers").next().expect("the start");
    let instance = format!(
        "{others}component Pool {{ param machine: aws.Machine, group nodes: swarm.Worker {{ machine = machine, count = 2 }} }}
        resource pool = Pool {{ machine = node }}\n"
    );
    assert_eq!(
        refusal(
            &spec(BEFORE),
            &spec(&format!("{instance}moved workers -> pool\n"))
        )
        .as_deref(),
        Some(
            "workers is a group and cannot move to pool.nodes, which is a part of a component instance"
        )
    );
    assert_eq!(
        refusal(
            &spec(&instance),
            &spec(&format!("{BEFORE}moved pool -> workers\n"))
        )
        .as_deref(),
        Some("pool is a component instance and cannot move to workers, which is a group")
    );
}

#[test]
fn renamed_groups_are_paired_by_their_counts() {
    let groups = |small: &str, large: &str| {
        format!(
            "{}group {large}: swarm.Worker {{ machine = node, count = 9 }}\n",
            BEFORE.replace("workers", small)
        )
    };
    needs(
        &groups("a", "b"),
        &groups("z", "y"),
        &["moved a -> z", "moved b -> y"],
    );
}
