//! Tests of the protocol: lifecycle, positions, cancellation, workspace folders, changes on disk.

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};

use kit_lsp::Ended;
use serde_json::{Value, json};

use crate::client::{Client, url};

fn directory() -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let real = fs::canonicalize(directory.path()).unwrap();
    (directory, real)
}

fn messages(client: &Client, path: &Path) -> Vec<String> {
    let found = client
        .diagnostics
        .get(&url(path))
        .cloned()
        .unwrap_or_default();
    found
        .iter()
        .map(|found| {
            found["message"]
                .as_str()
                .unwrap()
                .lines()
                .next()
                .unwrap()
                .to_owned()
        })
        .collect()
}

#[test]
fn shutdown_and_exit() {
    let (_kept, real) = directory();
    let client = Client::start(&[&real], &real.join("pages"));
    assert_eq!(client.initialized["serverInfo"]["name"], "kitc lsp");
    assert_eq!(client.end(), Ended::Properly);

    let mut client = Client::start(&[], &real.join("pages"));
    client.request("shutdown", Value::Null).unwrap();
    // After `shutdown`, requests fail and notifications are ignored.
    assert!(
        client
            .request("textDocument/hover", json!({}))
            .unwrap_err()
            .contains("shut down")
    );
    client.open(&real.join("a.kit"), "let a = b");
    client.settle();
    assert_eq!(client.diagnostics.len(), 0);
    assert_matches!(client.disconnect(), Ended::Abruptly(_));
}

#[test]
fn uri_may_have_characters_that_rfc_3986_forbids() {
    let (_kept, real) = directory();
    let mut client = Client::start(&[], &real.join("pages"));
    let uri = format!("{}/[a|b] 100%.kit", url(&real));
    let document = json!({ "uri": uri, "languageId": "kit", "version": 1, "text": "let a = b" });
    client.notify("textDocument/didOpen", json!({ "textDocument": document }));
    client.settle();
    let escaped = format!("{}/%5Ba%7Cb%5D%20100%25.kit", url(&real));
    assert_eq!(client.diagnostics.keys().collect::<Vec<_>>(), [&escaped]);
}

#[test]
fn server_continues_after_invalid_messages() {
    let (_kept, real) = directory();
    let mut client = Client::start(&[&real], &real.join("pages"));
    assert!(
        client
            .request("textDocument/nothing", json!({}))
            .unwrap_err()
            .contains("unknown method")
    );
    assert!(
        client
            .request("textDocument/hover", json!({ "position": 3 }))
            .is_err()
    );
    let nowhere = json!({ "textDocument": { "uri": "file:///nowhere.kit" }, "position": { "line": 0, "character": 0 } });
    assert!(
        client
            .request("textDocument/hover", nowhere)
            .unwrap_err()
            .contains("is not open")
    );
    client.notify("textDocument/didOpen", json!({ "textDocument": 3 }));
    client.notify(
        "textDocument/didChange",
        json!({
            "textDocument": { "uri": "file:///nowhere.kit", "version": 1 }, "contentChanges": [{ "text": "a" }]
        }),
    );
    client.notify("$/somethingNew", json!({}));
    client.settle();
    assert_eq!(client.logged.len(), 1, "{:?}", client.logged);
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn positions_count_units_of_utf_16() {
    let (_kept, real) = directory();
    let path = real.join("a.kit");
    // Before the unknown name: an umlaut (2 bytes, 1 UTF-16 unit) and an emoji (4 bytes, 2 units).
    let text = "let a = \"\u{e4}\u{1f600}\" + unknown\n";
    let column = 16;
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(&path, text);
    client.settle();
    let found = &client.diagnostics[&url(&path)];
    let wrong = found
        .iter()
        .find(|one| one["message"].as_str().unwrap().contains("unknown"))
        .unwrap();
    assert_eq!(
        wrong["range"]["start"],
        json!({ "line": 0, "character": column })
    );
    // Remove the name by its position.
    let range = json!({
        "start": { "line": 0, "character": column - 3 }, "end": { "line": 0, "character": column + 7 }
    });
    client.change(&path, 2, json!([{ "range": range, "text": "" }]));
    client.settle();
    assert!(
        !messages(&client, &path)
            .iter()
            .any(|message| message.contains("unknown"))
    );
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn cancelled_request_returns_error() {
    let (_kept, real) = directory();
    let path = real.join("a.kit");
    let mut client = Client::start(&[&real], &real.join("pages"));
    // The file is large enough that the following requests are queued.
    client.open(&path, &"let a = b\n".repeat(20_000));
    let at =
        json!({ "textDocument": { "uri": url(&path) }, "position": { "line": 0, "character": 9 } });
    let first = client.ask("textDocument/hover", at.clone());
    let second = client.ask("textDocument/hover", at.clone());
    let third = client.ask("textDocument/hover", at);
    client.notify("$/cancelRequest", json!({ "id": 3 }));
    let cancelled = client.answer(&second);
    assert_eq!(
        cancelled.response_result.err().map(|error| error.code),
        Some(lsp_server::ErrorCode::RequestCanceled as i32)
    );
    for answered in [first, third] {
        assert!(client.answer(&answered).response_result.is_ok());
    }
    // Cancelling an unknown request has no effect.
    client.notify("$/cancelRequest", json!({ "id": "none" }));
    client.settle();
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn open_documents_override_files() {
    let (_kept, real) = directory();
    let (main, part, unsaved) = (
        real.join("main.kit"),
        real.join("part.kit"),
        real.join("unsaved.kit"),
    );
    fs::write(&part, "let x = 1\n").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(
        &main,
        "use \"./part.kit\"\nuse \"./unsaved.kit\"\nlet a = part.x + unsaved.z\n",
    );
    client.settle();
    assert_eq!(
        messages(&client, &main),
        ["there is no file \"./unsaved.kit\""]
    );
    client.open(&unsaved, "let z = 2\n");
    client.settle();
    assert_eq!(messages(&client, &main), [""; 0]);
    // The open document is used, not the saved file.
    client.open(&part, "let y = 1\n");
    client.settle();
    assert_eq!(messages(&client, &main), ["the module `part` has no `x`"]);
    client.close(&part);
    client.settle();
    assert_eq!(messages(&client, &main), [""; 0]);
    // The file changes on disk.
    fs::write(&part, "let w = 100\n").unwrap();
    client.notify(
        "workspace/didChangeWatchedFiles",
        json!({ "changes": [{ "uri": url(&part), "type": 2 }] }),
    );
    client.settle();
    assert_eq!(messages(&client, &main), ["the module `part` has no `x`"]);
    fs::remove_file(&part).unwrap();
    client.notify(
        "workspace/didChangeWatchedFiles",
        json!({ "changes": [{ "uri": url(&part), "type": 3 }] }),
    );
    client.settle();
    assert_eq!(
        messages(&client, &main),
        ["there is no file \"./part.kit\""]
    );
    // The diagnostics of closed documents are removed.
    client.close(&main);
    client.close(&unsaved);
    client.settle();
    assert_eq!(messages(&client, &main), [""; 0]);
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn files_of_the_repository_are_watched_and_get_diagnostics() {
    let (_directory, real) = directory();
    let (main, ports) = (real.join("main.kit"), real.join("ports.yaml"));
    fs::write(&ports, "[80]").unwrap();
    fs::write(real.join("motd"), "hello").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(
        &main,
        "let ports: list<int> = file(\"ports.yaml\")\nlet motd = file(\"motd\")\n",
    );
    client.settle();
    assert_eq!(messages(&client, &main), [""; 0]);
    assert!(client.watched.contains(&"**/motd".to_owned()));

    fs::write(&ports, "[80, http]").unwrap();
    client.notify(
        "workspace/didChangeWatchedFiles",
        json!({ "changes": [{ "uri": url(&ports), "type": 2 }] }),
    );
    client.settle();
    assert_eq!(messages(&client, &ports), ["expected int, found \"http\""]);
}

#[test]
fn large_file_analyses_names_on_request() {
    let (_kept, real) = directory();
    let mut client = Client::start(&[&real], &real.join("pages"));
    let path = real.join("large.kit");
    let many: String = (0..5_000)
        .map(|number| format!("let number_{number} = {number}\n"))
        .collect();
    client.open(&path, &format!("let one = tow\nlet two = one_more\n{many}"));
    client.next_diagnostics(&url(&path));
    assert_eq!(
        messages(&client, &path),
        ["undefined name `tow`", "undefined name `one_more`"]
    );
    let place = json!({ "textDocument": { "uri": url(&path) }, "position": { "line": 4_000, "character": 6 } });
    for version in 2..4 {
        let hover = client.request("textDocument/hover", place.clone()).unwrap();
        assert!(hover.to_string().contains("number_3998"), "{hover}");
        let range =
            json!({ "start": { "line": 0, "character": 4 }, "end": { "line": 0, "character": 7 } });
        let name = if version == 2 { "tow" } else { "one" };
        client.change(&path, version, json!([{ "range": range, "text": name }]));
        client.next_diagnostics(&url(&path));
    }
    assert_eq!(
        messages(&client, &path),
        ["undefined name `tow`", "undefined name `one_more`"]
    );
}

#[test]
fn module_errors_appear_in_module() {
    let (_kept, real) = directory();
    let (main, part) = (real.join("main.kit"), real.join("part.kit"));
    fs::write(&part, "let x = unknown\n").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(&main, "use \"./part.kit\"\nlet a = part.x\n");
    client.settle();
    assert_eq!(messages(&client, &main), [""; 0]);
    assert_eq!(messages(&client, &part), ["undefined name `unknown`"]);
    // An open file gets the diagnostics only once.
    client.open(&part, "let x = unknown\n");
    client.settle();
    assert_eq!(messages(&client, &part), ["undefined name `unknown`"]);
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn remote_modules_come_from_lock_file() {
    let (_kept, real) = directory();
    let main = real.join("main.kit");
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(
        &main,
        "use \"https://example.invalid/net.kit\"\nlet a = net.size\n",
    );
    client.settle();
    assert_eq!(
        messages(&client, &main),
        ["kit.lock has no entry for https://example.invalid/net.kit"]
    );
    let text = "let size = 3\n";
    let hash = "7d7c2bb2b8ba1b1fb1a8f9dd8b9b5bd4bf1de0f7c63d5d9d2ac0a5a8e8c3f5aa";
    let pin = format!(
        "{{\n  \"version\": 1,\n  \"modules\": {{\n    \"https://example.invalid/net.kit\": {{ \"sha256\": \"{hash}\", \"bytes\": {} }}\n  }}\n}}\n",
        text.len()
    );
    fs::write(real.join("kit.lock"), pin).unwrap();
    client.notify(
        "workspace/didChangeWatchedFiles",
        json!({ "changes": [{ "uri": url(&real.join("kit.lock")), "type": 1 }] }),
    );
    client.settle();
    // The changed lock file is read again, which gives a different error.
    let printed = messages(&client, &main);
    assert_eq!(printed.len(), 1, "{printed:?}");
    assert!(!printed[0].contains("says nothing"), "{printed:?}");
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn workspace_folders_can_change() {
    let (_kept, real) = directory();
    let (first, second) = (real.join("first"), real.join("second"));
    for folder in [&first, &second] {
        fs::create_dir(folder).unwrap();
    }
    let shared = real.join("shared.kit");
    for file in [first.join("a.kit"), second.join("b.kit")] {
        fs::write(file, "use \"../shared.kit\"\nlet own = shared.size\n").unwrap();
    }
    let mut client = Client::start(&[&first], &real.join("pages"));
    client.open(&shared, "let size = 1\n");
    // The names of the files that refer to `size`.
    let names = |client: &mut Client| -> Vec<String> {
        let asked = json!({
            "textDocument": { "uri": url(&shared) },
            "position": { "line": 0, "character": 4 },
            "context": { "includeDeclaration": false },
        });
        let found = client.request("textDocument/references", asked).unwrap();
        let uris = found
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["uri"].as_str().unwrap());
        uris.map(|uri| uri.rsplit('/').next().unwrap().to_owned())
            .collect()
    };
    assert_eq!(names(&mut client), ["a.kit"]);
    let folder = |path: &Path| json!({ "uri": url(path), "name": "x" });
    let event = json!({ "added": [folder(&second)], "removed": [] });
    client.notify(
        "workspace/didChangeWorkspaceFolders",
        json!({ "event": event }),
    );
    assert_eq!(names(&mut client), ["a.kit", "b.kit"]);
    let event = json!({ "added": [], "removed": [folder(&first)] });
    client.notify(
        "workspace/didChangeWorkspaceFolders",
        json!({ "event": event }),
    );
    assert_eq!(names(&mut client), ["b.kit"]);
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn stdlib_module_opens_as_file() {
    let (_kept, real) = directory();
    let main = real.join("main.kit");
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(&main, "use std/swarm\n");
    let at =
        json!({ "textDocument": { "uri": url(&main) }, "position": { "line": 0, "character": 6 } });
    let found = client.request("textDocument/definition", at).unwrap();
    let path = url::Url::parse(found["uri"].as_str().unwrap())
        .unwrap()
        .to_file_path()
        .unwrap();
    let text = fs::read_to_string(&path).unwrap();
    assert_eq!(
        text,
        kit_compiler::stdlib::module("std/swarm").unwrap().text
    );
    client.open(&path, &text);
    client.settle();
    // `extern` declarations are errors in other files, but not here.
    assert_eq!(messages(&client, &path), [""; 0]);
    let line = text
        .lines()
        .position(|line| line.contains("update: Update"))
        .unwrap();
    let at = json!({ "textDocument": { "uri": url(&path) }, "position": { "line": line, "character": 12 } });
    let found = client.request("textDocument/definition", at).unwrap();
    assert_eq!(found["uri"], json!(url(&path)));
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn untitled_document_is_checked() {
    let (_kept, real) = directory();
    let mut client = Client::start(&[&real], &real.join("pages"));
    let document = json!({ "uri": "untitled:Untitled-1", "languageId": "kit", "version": 1, "text": "let a = b\n" });
    client.notify("textDocument/didOpen", json!({ "textDocument": document }));
    client.settle();
    let found = &client.diagnostics["untitled:Untitled-1"];
    assert!(found.iter().any(|one| {
        one["message"]
            .as_str()
            .unwrap()
            .contains("undefined name `b`")
    }));
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn test_file_uses_open_tested_file() {
    let (_kept, real) = directory();
    let (file, tests) = (real.join("one.kit"), real.join("one.test.kit"));
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(
        &tests,
        "test \"a\" {\n  require total == 3 else \"no\"\n}\n",
    );
    client.settle();
    assert!(
        messages(&client, &tests)[0].ends_with("one.kit`, which does not exist"),
        "{:?}",
        messages(&client, &tests)
    );
    // An open document counts, even if it is not saved.
    client.open(&file, "\u{feff}let total = 3\n");
    client.settle();
    assert_eq!(messages(&client, &tests), [""; 0]);
    client.change(&file, 2, json!([{ "text": "let totals = 3\n" }]));
    client.settle();
    assert_eq!(messages(&client, &tests), ["undefined name `total`"]);
    // If one of the two files has a syntax error, only that is reported.
    client.change(&file, 3, json!([{ "text": "let totals =\n" }]));
    client.settle();
    assert_eq!(messages(&client, &tests), [""; 0]);
    assert_eq!(messages(&client, &file).len(), 1);
    assert_eq!(client.end(), Ended::Properly);
}

/// Renames the symbol at a column of the first line.
fn rename(client: &mut Client, path: &Path, column: u32, name: &str) -> Result<Value, String> {
    let position = json!({ "line": 0, "character": column });
    let asked =
        json!({ "textDocument": { "uri": url(path) }, "position": position, "newName": name });
    client.request("textDocument/rename", asked)
}

#[test]
fn rename_checks_conflicts_in_declaring_file() {
    let (_kept, real) = directory();
    let (main, shape) = (real.join("main.kit"), real.join("shape.kit"));
    fs::write(&shape, "let width = 3\nlet height = 4\n").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(
        &main,
        "let own = shape.width\nuse \"./shape.kit\"\nlet depth = 1\n",
    );
    let taken = rename(&mut client, &main, 18, "height").unwrap_err();
    assert!(
        taken.starts_with("`height` is already declared on line 2 of shape.kit"),
        "{taken}"
    );
    // Names in the current file do not matter.
    let changed = rename(&mut client, &main, 18, "depth").unwrap();
    assert_eq!(
        changed["changes"].as_object().unwrap().len(),
        2,
        "{changed}"
    );
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn rename_fails_on_syntax_errors_in_users() {
    let (_kept, real) = directory();
    let (main, shape, other) = (
        real.join("main.kit"),
        real.join("shape.kit"),
        real.join("other.kit"),
    );
    fs::write(
        &main,
        "use \"./shape.kit\"\nlet own = shape.width\nlet half = [1,\n",
    )
    .unwrap();
    fs::write(&other, "let alone = [1,\n").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    client.open(&shape, "let width = 3\n");
    let refused = rename(&mut client, &shape, 4, "breadth").unwrap_err();
    assert!(
        refused.starts_with("cannot rename: main.kit has syntax errors"),
        "{refused}"
    );
    fs::write(&main, "use \"./shape.kit\"\nlet own = shape.width\n").unwrap();
    let changed = rename(&mut client, &shape, 4, "breadth").unwrap();
    assert_eq!(
        changed["changes"].as_object().unwrap().len(),
        2,
        "{changed}"
    );
    client.change(
        &shape,
        2,
        json!([{ "text": "let width = 3\nlet half = [1,\n" }]),
    );
    let refused = rename(&mut client, &shape, 4, "breadth").unwrap_err();
    assert!(
        refused.starts_with("cannot rename: shape.kit has syntax errors"),
        "{refused}"
    );
    assert_eq!(client.end(), Ended::Properly);
}

#[test]
fn parameter_rename_edits_the_files_of_its_cluster() {
    let (_kept, real) = directory();
    let main = real.join("main.kit");
    fs::write(
        real.join("main.test.kit"),
        "test \"a\" with { size = 4 } {\n  require size == 4 else \"no\"\n}\n",
    )
    .unwrap();
    fs::write(
        real.join("given.kit"),
        "size = 4\nname = \"a\"\nuse \"./main.kit\"\n",
    )
    .unwrap();
    fs::write(real.join("others.kit"), "sizes = 4\n").unwrap();
    let mut client = Client::start(&[&real], &real.join("pages"));
    let text = "param size: int = 3\nparam name: string = \"b\"\ncluster {}\n";
    fs::create_dir_all(real.join("envs/dev")).unwrap();
    fs::write(
        real.join("envs/dev/params.kit"),
        "size = 5\nuse \"../../main.kit\"\n",
    )
    .unwrap();
    client.open(&main, text);
    let changed = rename(&mut client, &main, 6, "count").unwrap();
    let changes = changed["changes"].as_object().unwrap();
    let edits = |name: &str| {
        changes
            .get(&url(&real.join(name)))
            .map_or(0, |edits| edits.as_array().unwrap().len())
    };
    assert_eq!(
        (
            edits("main.kit"),
            edits("main.test.kit"),
            edits("given.kit"),
            edits("others.kit")
        ),
        (1, 2, 1, 0)
    );
    assert_eq!(edits("envs/dev/params.kit"), 1);

    // With a second cluster file, the environments still name theirs.
    fs::write(real.join("second.kit"), text).unwrap();
    let changed = rename(&mut client, &main, 6, "count").unwrap();
    assert_eq!(
        changed["changes"].as_object().unwrap().len(),
        4,
        "{changed}"
    );
    assert_eq!(client.end(), Ended::Properly);
}
