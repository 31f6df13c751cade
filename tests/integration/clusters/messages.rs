//! Plans, prompts and errors say what is true, and what helps.

use std::process::Command;

use super::{Cluster, FILE};

#[test]
fn prompt_accepts_y_and_asks_again_after_a_typo() {
    let cluster = Cluster::applied();
    let line = format!("{} replace workers.1", env!("CARGO_BIN_EXE_kitc"));
    for (answers, exit) in [("yse\nn\n", 1), ("yse\ny\n", 0)] {
        let output = Command::new("sh")
            .args([
                "-c",
                r#"printf "$0" | script -qec "$1" /dev/null"#,
                answers,
                &line,
            ])
            .current_dir(cluster.directory.path())
            .output()
            .expect("`script` of util-linux runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.matches("to continue:").count(), 2, "{printed}");
        assert_eq!(output.status.code(), Some(exit), "{printed}");
    }
}
