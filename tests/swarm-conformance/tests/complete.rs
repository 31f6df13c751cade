//! All tests are in a list.

#[test]
fn every_test_is_in_a_list() {
    let lists = concat!(
        include_str!("../src/lists.rs"),
        include_str!("../../../runtime/conformance/src/lists.rs")
    );
    let sources = [
        include_str!("../src/store.rs"),
        include_str!("../../../runtime/conformance/src/provider.rs"),
        include_str!("../src/swarm.rs"),
    ];
    let mut count = 0;
    for source in sources {
        for line in source
            .lines()
            .filter_map(|line| line.strip_prefix("pub async fn "))
        {
            let name = line.split(['(', '<']).next().expect("a name");
            assert!(
                lists.contains(&format!(" {name},\n")),
                "{name} is in no list"
            );
            count += 1;
        }
    }
    assert!(count > 0, "no tests found");
}
