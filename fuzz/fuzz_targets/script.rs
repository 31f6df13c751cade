//! Renders random scripts with random variables. Asserts that a shell reads the assignments as the
//! original values, and that the text is unchanged. Errors are only allowed for invalid names,
//! values with NUL and unknown shells.
#![no_main]

use kit_graph::{Properties, Script, SecretText, Secrets, Value, shell_of, why_no_variable};
use libfuzzer_sys::fuzz_target;

/// Reads `NAME='…'\n` as a shell does: text between quotes is literal, and outside of them only
/// `\'` is allowed. Returns the name, the value and the remaining text.
fn assignment(text: &str) -> Option<(&str, String, &str)> {
    let (name, mut rest) = text.split_once('=')?;
    let mut value = String::new();
    loop {
        if let Some(quoted) = rest.strip_prefix('\'') {
            let (inner, behind) = quoted.split_once('\'')?;
            value.push_str(inner);
            rest = behind;
        } else if let Some(behind) = rest.strip_prefix("\\'") {
            value.push('\'');
            rest = behind;
        } else {
            return Some((name, value, rest.strip_prefix('\n')?));
        }
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Ok(input) = std::str::from_utf8(bytes) else {
        return;
    };
    let mut pieces = input.split('\u{1f}');
    let text = pieces.next().unwrap_or_default().to_owned();
    let (mut variables, mut open, mut hidden) = (Properties::new(), Vec::new(), Vec::new());
    while let (Some(name), Some(value)) = (pieces.next(), pieces.next()) {
        let held = match value.len() % 4 {
            0 => Value::Secret(value.to_owned()),
            1 => Value::Ref(value.to_owned()),
            2 => Value::Concat(vec![Value::from(value), Value::Secret(value.to_owned())]),
            _ => Value::from(value),
        };
        variables.insert(name.to_owned(), held);
    }
    for (name, value) in &variables {
        match value {
            Value::Secret(text) => hidden.push((name.as_str(), text.clone())),
            Value::Concat(parts) => hidden.push((
                name.as_str(),
                parts[0].as_str().unwrap_or_default().repeat(2),
            )),
            Value::Ref(text) | Value::String(text) => open.push((name.as_str(), text.clone())),
            _ => unreachable!("the loop above creates no other values"),
        }
    }
    let all = || open.iter().chain(&hidden);
    let script = Script {
        text: text.clone(),
        variables: variables.clone(),
    };
    // Each runtime field and secret has its own name as its value.
    let secret = |name: &str| (name.to_owned(), SecretText::new(name.to_owned()));
    let secrets: Secrets = script.secrets().into_iter().map(secret).collect();
    let resolved = script.resolve(&|address| Some(address.to_owned()));
    let rendered = match resolved.and_then(|script| script.render("/run/a file", &secrets)) {
        Ok(rendered) => rendered,
        Err(error) => {
            let invalid = shell_of(&text).is_err()
                || all()
                    .any(|(name, value)| why_no_variable(name).is_some() || value.contains('\0'));
            assert!(invalid, "{error}");
            return;
        }
    };
    let (_, first_line) = shell_of(&text).expect("a rendered script has a known shell");
    let mut rest = rendered
        .script
        .strip_prefix(&text[..first_line])
        .expect("the script starts with its first line");
    if first_line > 0 {
        rest = rest
            .strip_prefix('\n')
            .expect("a line break after the first line");
    }
    for (name, value) in &open {
        let (found, held, behind) = assignment(rest).expect("an assignment");
        assert_eq!((found, &held), (*name, value));
        rest = behind;
    }
    assert_eq!(rendered.secrets.is_some(), !hidden.is_empty());
    if let Some(secrets) = &rendered.secrets {
        rest = rest
            .strip_prefix(". '/run/a file' || exit 1\n")
            .expect("the script sources the secrets file");
        let mut file = secrets.expose();
        for (name, value) in &hidden {
            let (found, held, behind) = assignment(file).expect("an assignment");
            assert_eq!((found, &held), (*name, value));
            file = behind;
        }
        assert_eq!(file, "");
    }
    let body = &text[first_line..];
    assert_eq!(
        rest,
        if first_line > 0 {
            body.strip_prefix('\n').unwrap_or(body)
        } else {
            body
        }
    );
    // Round trip through JSON.
    let value = Value::Script(Box::new(script));
    let json = serde_json::to_vec(&value).expect("a script serializes");
    assert_eq!(
        serde_json::from_slice::<Value>(&json).expect("a script deserializes"),
        value
    );
});
