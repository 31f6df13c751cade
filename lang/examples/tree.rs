//! Prints the syntax tree and the errors of a file: `cargo run -p kit-lang --example tree FILE`.
#![allow(clippy::print_stdout, clippy::disallowed_methods)]

use kit_lang::{Source, SourceId, parse};

fn main() -> std::io::Result<()> {
    let Some(path) = std::env::args().nth(1) else {
        println!("usage: tree FILE");
        return Ok(());
    };
    let text = std::fs::read_to_string(path)?;
    let parsed = parse(&text);
    assert_eq!(parsed.syntax().text(), text.as_str());
    print!("{:#?}", parsed.syntax());
    let source = Source::new(SourceId(0), "", &text);
    for found in parsed.diagnostics(SourceId(0)) {
        let place = source.position(found.span.start);
        println!(
            "{}:{} {} {}",
            place.line, place.column, found.code, found.message
        );
        for label in found.labels {
            let place = source.position(label.span.start);
            println!("  {}:{} {}", place.line, place.column, label.message);
        }
        if let Some(help) = found.help {
            println!("  help: {help}");
        }
    }
    println!("{} errors", parsed.error_count());
    Ok(())
}
