use std::net::Ipv4Addr;

use super::*;

fn offers(id: u32) -> BTreeSet<Endpoint> {
    let (network, ip) = ("front".to_owned(), Ipv4Addr::LOCALHOST);
    [
        Endpoint::HostPort { port: 80, id },
        Endpoint::Overlay { network, ip, id },
    ]
    .into()
}

/// Returns a board on which each node has followed its order. The node `0` is the manager.
fn board(nodes: usize, fails: impl Fn(&str, &str) -> bool) -> WitnessBoard {
    let mut board = WitnessBoard::default();
    for number in (0..nodes).chain(0..nodes) {
        let node = NodeId::new(number.to_string());
        let mut results = BTreeMap::new();
        for (other, (_, endpoints)) in board.targets(&node, &offers(1)) {
            let result = match fails(node.as_str(), other.as_str()) {
                true => Err("timed out".to_owned()),
                false => Ok(()),
            };
            // Each result twice, which must not count as two witnesses.
            let twice = endpoints.iter().chain(&endpoints);
            results.insert(
                other,
                twice.map(|it| (it.clone(), result.clone())).collect(),
            );
        }
        board.add(
            node,
            Ipv4Addr::LOCALHOST.into(),
            number == 0,
            WitnessReport {
                offers: offers(1),
                results,
            },
        );
    }
    board
}

fn failures(board: &WitnessBoard) -> Vec<String> {
    let of_node = |node| {
        let all = board.order(node, |_| false).unwrap().agreements.into_iter();
        all.filter(|it| it.result.is_err())
            .map(move |it| format!("{node} {}", it.endpoint.network().unwrap_or("port")))
    };
    board.0.keys().flat_map(of_node).collect()
}

#[test]
fn only_the_node_that_drops_packets_fails() {
    for nodes in [3, 5, 40] {
        assert_eq!(
            failures(&board(nodes, |from, to| from == "2" || to == "2")),
            ["2 port", "2 front"]
        );
    }
}

#[test]
fn node_that_blames_all_others_fails_only_itself() {
    assert_eq!(failures(&board(5, |from, _| from == "1")), ["1 front"]);
    assert!(failures(&board(2, |from, _| from == "1")).is_empty());
}

#[test]
fn network_of_two_nodes_has_a_broken_path_and_no_failed_node() {
    let board = board(2, |_, _| true);
    assert_eq!(failures(&board), ["1 port"]);
    assert_eq!(board.unreached(&"0".into()).len(), 1);
}

#[test]
fn results_about_former_endpoints_do_not_count() {
    let mut board = board(3, |_, to| to == "2");
    board
        .0
        .values_mut()
        .for_each(|it| it.report.offers = offers(2));
    assert!(failures(&board).is_empty() && board.unreached(&"0".into()).is_empty());
}

#[test]
fn word_of_one_node_makes_no_port_behind_a_firewall_expected() {
    let is_expected = |board: WitnessBoard, is_in_group| {
        board
            .order(&"2".into(), |_| is_in_group)
            .unwrap()
            .agreements[0]
            .answers_in_group
    };
    assert!(is_expected(board(5, |_, to| to == "2"), true));
    assert!(!is_expected(board(5, |_, to| to == "2"), false));
    assert!(!is_expected(
        board(5, |from, to| (from, to) != ("1", "3")),
        true
    ));
}

#[test]
fn each_of_a_thousand_nodes_has_three_targets_and_three_witnesses() {
    let board = board(1000, |_, _| false);
    for node in board.0.keys().step_by(37) {
        let order = board.order(node, |_| true).unwrap();
        assert_eq!(
            (order.targets.len(), order.agreements[0].witnesses.len()),
            (3, 3)
        );
    }
}
