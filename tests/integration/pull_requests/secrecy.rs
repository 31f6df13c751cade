//! A pull request does not decide what is secret.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::{Outcome, Repository, assert_outcome, outcome};

impl Repository {
    fn set_mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path().join(name), fs::Permissions::from_mode(mode))
            .expect("changed");
    }

    fn write_private(&self, name: &str, text: &str) {
        self.write(name, text);
        self.set_mode(name, 0o600);
    }

    /// Replaces the declaration of the secret `token`, and gives `name` a default.
    fn declare(&self, declarations: &str) {
        let text = super::CLUSTER.replace("param token: secret<string>", declarations);
        self.write(
            "cluster.kit",
            &text.replace("name: string", "name: string = \"shop\""),
        );
    }
}

#[track_caller]
fn assert_refused((code, text): Outcome, reason: &str) {
    assert!(!text.to_uppercase().contains("CANARY"), "{text}");
    assert_outcome((code, text), 1, &[reason]);
}

#[test]
fn private_source_sets_no_plain_parameter() {
    let repository = Repository::new();
    repository.write_private("values.kit", "token = \"CANARY\"\n");
    repository.write_private("values.toml", "token = \"CANARY\"\n");
    repository.write_private("values.json", r#"{"token": "CANARY"}"#);
    for declarations in [
        "param token: string\nrequire token == \"\" else token.lower()",
        "param token: \"a\" | \"b\"",
    ] {
        repository.declare(declarations);
        for command in [
            "check",
            "check --format sarif",
            "compile",
            "diff main",
            "explain token",
            "plan",
            "simulate",
        ] {
            let mut with_variable = repository.command(&format!("{command} cluster.kit"));
            assert_refused(
                outcome(with_variable.env("KIT_PARAM_TOKEN", "CANARY")),
                "KIT4020",
            );
            for format in ["kit", "toml", "json"] {
                let arguments = format!("{command} cluster.kit --params values.{format}");
                assert_refused(repository.kitc(&arguments), "KIT4020");
            }
        }
    }
}

#[test]
fn overridden_private_value_is_not_quoted() {
    let repository = Repository::new();
    repository.declare("param token: \"a\" | \"b\"");
    repository.write_private("values.kit", "token = \"CANARY\"\nsize = true\n");
    repository.write_private("values.json", r#"{"token": "CANARY", "size": true}"#);
    for format in ["kit", "json"] {
        let arguments = format!("check cluster.kit --params values.{format} --set token=a");
        assert_refused(repository.kitc(&arguments), "expected int");
    }
}

#[test]
fn only_the_listed_fields_of_a_record_are_public() {
    let repository = Repository::new();
    repository.write("login", r#"{"user": "ada", "word": "CANARY"}"#);
    let mut command = repository.command("compile cluster.kit --secret login=@login");
    command.env("KIT_PUBLIC_PARAMS", "login.user");
    repository
        .declare("param login: { user: string, word: secret<string> }\nlet token = login.word");
    assert_outcome(outcome(&mut command), 0, &[]);
    repository
        .declare("param login: { user: secret<string>, word: string }\nlet token = login.word");
    assert_refused(
        outcome(&mut command),
        "`login.word` is not declared as a secret",
    );
}

#[test]
fn data_source_reads_a_private_source_only_as_a_secret() {
    let repository = Repository::new();
    repository.write_private("key", "CANARY");
    for source in [
        "metadata env { KIT_PARAM_WORD: TYPE }\nlet token = meta.env.KIT_PARAM_WORD",
        "metadata file { text(path: string): TYPE }\nlet token = meta.file.text(\"key\")",
    ] {
        let mut command = repository.command("compile cluster.kit");
        command.env("KIT_PARAM_WORD", "CANARY");
        repository.declare(&source.replace("TYPE", "secret<string>"));
        assert_outcome(outcome(&mut command), 0, &[]);
        repository.declare(&source.replace("TYPE", "string"));
        assert_refused(outcome(&mut command), "sensitive");
    }
}

#[test]
fn result_of_a_review_does_not_depend_on_a_secret() {
    let repository = Repository::new();
    repository.declare(
        "type Guess = string where it.starts_with(\"a\") else \"no\"\nparam token: secret<Guess>",
    );
    for (command, is_same) in [
        ("check .", true),
        ("diff main .", true),
        ("check cluster.kit", true),
        ("compile cluster.kit", false),
    ] {
        let [one, other] = ["apple", "berry"]
            .map(|value| outcome(repository.command(command).env("KIT_PARAM_TOKEN", value)));
        assert_eq!(one == other, is_same, "{command}: {one:?} {other:?}");
    }
}

#[test]
fn strict_umask_makes_no_tracked_file_private() {
    let repository = Repository::new();
    repository.set_mode(".git", 0o700);
    for name in ["cluster.kit", "envs/dev.kit", "lib/base.kit"] {
        repository.set_mode(name, 0o600);
    }
    assert_eq!(repository.kitc("check ."), (0, "no errors\n".to_owned()));
    repository.write_private("own.kit", "use \"./cluster.kit\"\nname = \"canary\"\n");
    assert_refused(repository.kitc("check ."), "KIT4020");
}

#[test]
fn no_file_of_a_pull_request_reads_a_private_module() {
    let private = "let  word = \"CANARY\"\n";
    let private_cluster = format!("{}{private}require size < 9 else word\n", super::CLUSTER);
    for (keys, name, text) in [
        (
            private,
            "a.kit",
            "use \"./keys.kit\"\nrequire false else keys.word\n",
        ),
        (
            private,
            "keys.test.kit",
            "test \"a\" { require false else word }\n",
        ),
        (
            &private_cluster,
            "a.kit",
            "use \"./keys.kit\"\nname = \"a\"\nsize = 9\n",
        ),
    ] {
        let repository = Repository::new();
        repository.write_private("keys.kit", keys);
        repository.write(name, text);
        assert_refused(repository.kitc(&format!("check {name}")), "only its owner");
        for command in [
            "check .",
            "check . --fix",
            "fmt --check .",
            "test",
            &format!("test {name}"),
            "diff main .",
        ] {
            let (_, text) = repository.kitc(command);
            assert!(!text.contains("CANARY"), "{name}: {command}: {text}");
        }
    }
}

#[test]
fn private_environment_opens_no_other_file() {
    let repository = Repository::new();
    repository.write(".gitignore", "own.kit\nignored.key\n");
    repository.write_private("own.kit", "use \"./cluster.kit\"\n");
    repository.write_private("private.key", "CANARY");
    repository.write("ignored.key", "CANARY");
    for (key, reason) in [("private", "only its owner"), ("ignored", "Git ignores it")] {
        repository.declare(&format!(
            "let token = file(\"{key}.key\")\nrequire false else token"
        ));
        for command in ["diff main", "check", "plan"] {
            assert_refused(repository.kitc(&format!("{command} own.kit")), reason);
        }
    }
}

#[test]
fn committed_secret_cannot_become_plain() {
    let repository = Repository::with_cluster();
    repository.declare("param token: string = \"plain\"");
    for command in [
        "diff main envs/dev.kit",
        "plan envs/dev.kit",
        "plan cluster.kit --set name=dev",
        "apply envs/dev.kit --set token=CANARY --yes",
    ] {
        assert_refused(repository.kitc(command), "`token` was a secret");
    }

    let mut apply = repository.command("apply envs/dev.kit --no-wait --yes");
    apply.env("WORD", "CANARY");
    repository.declare("metadata env { WORD: secret<string> }\nlet token = [meta.env.WORD].json()");
    assert_outcome(outcome(&mut apply), 0, &[]);
    repository.declare("metadata env { WORD: string }\nlet token = meta.env.WORD\nrequire token == \"\" else token");
    assert_refused(outcome(&mut apply), "`meta.env.WORD` was a secret");
}

#[test]
fn comments_of_a_private_file_are_not_quoted() {
    let repository = Repository::new();
    repository.declare("param token: string");
    for name in ["values.kit", "values.toml"] {
        repository.write_private(name, "token = \"new\" # was CANARY\n");
        let arguments = format!("check cluster.kit --params {name}");
        assert_refused(repository.kitc(&arguments), "KIT4020");
    }
}

/// A pattern such as `*.kit` names it.
#[test]
fn private_file_with_a_declaration_is_not_quoted() {
    let repository = Repository::new();
    let text = "use \"./cluster.kit\"\nlet unused = 1\ntoken   = \"CANARY\"\n";
    repository.write_private("own.kit", text);
    assert_refused(repository.kitc("check own.kit"), "this private file");
    assert_refused(repository.kitc("compile own.kit"), "this private file");
    assert_refused(repository.kitc("diff main own.kit"), "own.kit");
    assert_refused(repository.kitc("fmt --check own.kit"), "own.kit");
}
