use std::path::Path;

use clap::error::ErrorKind;
use kit_compiler::FileCommand;

use super::*;
use crate::command_line;

#[test]
fn options_come_before_the_words_of_another_program() {
    let suggestions = Suggestions {
        cluster: Some("prod".to_owned()),
        ..Suggestions::default()
    };
    assert_eq!(
        suggestions.in_text("`kitc ssh db.a -- df -h`, `kitc docker node ls`"),
        "`kitc ssh db.a --cluster prod -- df -h`, `kitc docker --cluster prod node ls`"
    );
}

#[test]
fn commands_get_the_environment_or_the_name() {
    let mut suggestions = Suggestions {
        file: Some("envs/prod.kit".to_owned()),
        is_environment: true,
        via: String::new(),
        state_dir: " --state-dir s".to_owned(),
        cluster: Some("prod".to_owned()),
    };
    assert_eq!(
        suggestions.in_text("`kitc resume db.a`, see `kitc explain KIT7001`"),
        "`kitc resume envs/prod.kit db.a --state-dir s`, see `kitc explain KIT7001`"
    );
    suggestions.is_environment = false;
    assert_eq!(
        suggestions.complete("kitc resume"),
        "kitc resume --state-dir s --cluster prod"
    );
}

#[test]
fn each_suggested_command_parses() {
    let plain = Suggestions {
        file: Some("envs/prod.kit".to_owned()),
        ..Suggestions::default()
    };
    let remote = Suggestions {
        via: " --via ssh://admin@10.0.0.1".to_owned(),
        state_dir: " --state-dir s".to_owned(),
        cluster: Some("prod".to_owned()),
        ..plain.clone()
    };
    let environment = Suggestions {
        is_environment: true,
        ..remote.clone()
    };
    let commands = Kitc::examples().map(|it| it.to_string());
    let mut errors = Vec::new();
    for command in commands.chain(FileCommand::examples().map(|it| it.to_string())) {
        for suggestions in [&plain, &remote, &environment] {
            let line = suggestions.complete(&command);
            let words = shlex::split(&line).unwrap().into_iter();
            if let Err(error) = command_line::parse(words.map(Into::into).collect())
                && error.kind() != ErrorKind::DisplayHelp
            {
                errors.push(format!("{line}\n{error}"));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn arguments_pass_both_shells_of_ssh() {
    let (member, command) = (r#"db["a b"]"#, ["echo", "it's $HOME; ls", ""]);
    let local = shlex::split(&Kitc::ssh(member, command).to_string()).unwrap();
    assert_eq!(local[..4], ["kitc", "ssh", member, "--"]);
    assert_eq!(shlex::split(&local[4..].join(" ")).unwrap(), command);
}

/// Files that may spell a command, because it is not part of a message.
const WITHOUT_MESSAGES: &[&str] = &[
    // The types themselves.
    "suggested.rs",
    // Texts of `--help`.
    "src/command_line.rs",
    "simulator/src/fault.rs",
    // Scripts and units of machines.
    "docker/src/seed.rs",
    "units/systemctl.rs",
    // A value in the cluster state, which older versions compare.
    "planner/src/operator/restore.rs",
    // The name of a test suite.
    "output/junit.rs",
];

/// Returns the lines of Rust code that spell a command. Comments, tests and help texts may.
fn spelled_commands<'a>(code: &'a str, verbs: &[&str]) -> Vec<&'a str> {
    let mut is_help = false;
    let product = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let messages = product.lines().map(str::trim).filter(|line| {
        let is_skipped =
            is_help || line.starts_with("#[command(") || line.starts_with("const EXAMPLES");
        is_help = is_skipped && !line.ends_with(")]") && !line.ends_with("\";");
        !is_skipped && !line.starts_with("//")
    });
    let starts_with_verb =
        |rest: &str| verbs.contains(&rest.split(|it: char| !it.is_alphabetic()).next().unwrap());
    messages
        .filter(|line| line.split("kitc ").skip(1).any(starts_with_verb))
        .collect()
}

fn search(path: &Path, verbs: &[&str], found: &mut Vec<String>) {
    let mut skipped = ["tests", "tests.rs", "benches", "examples"]
        .iter()
        .chain(WITHOUT_MESSAGES);
    if skipped.any(|name| path.ends_with(name)) {
        return;
    }
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            search(&entry.unwrap().path(), verbs, found);
        }
    } else if path.extension().is_some_and(|it| it == "rs") {
        let code = std::fs::read_to_string(path).unwrap();
        let lines = spelled_commands(&code, verbs).into_iter();
        found.extend(lines.map(|line| format!("{}: {line}", path.display())));
    }
}

#[test]
fn no_message_spells_a_command() {
    let definition = command_line::definition();
    let verbs = Vec::from_iter(definition.get_subcommands().map(clap::Command::get_name));
    assert_eq!(spelled_commands("f(\"run `kitc apply`\")", &verbs).len(), 1);
    let mut found = Vec::new();
    for directory in ["src", "runtime", "compiler", "lang"] {
        search(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join(directory),
            &verbs,
            &mut found,
        );
    }
    assert!(
        found.is_empty(),
        "use `kit_model::Kitc`:\n{}",
        found.join("\n")
    );
}
