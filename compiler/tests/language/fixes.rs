//! Automatic fixes give valid files.

use crate::frame::{How, framed, run};

/// Quotes are removed only from the name of a group.
#[test]
fn quoted_leader_has_a_fix() {
    for (name, has_fix) in [("managers", true), ("net", false)] {
        let text = framed(&format!(
            "cluster {{ name = \"demo\", provider = sim.Provider {{}}, leader = \"{name}\" }}\n\
             group managers: swarm.Manager {{ machine = node, member m1 {{ ip = 10.0.1.11, volume = {{ size = 20GiB }} }} }}\n"
        ));
        let found = run("example.kit", &text, &How::default())
            .findings
            .diagnostics;
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].fix.is_some(), has_fix, "{found:?}");
    }
}
