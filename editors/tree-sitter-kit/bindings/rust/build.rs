//! Compiles the generated parser and the external scanner.

use std::path::Path;

fn main() {
    let source = Path::new("src");
    let mut build = cc::Build::new();
    build
        .std("c11")
        .include(source)
        .file(source.join("parser.c"))
        .file(source.join("scanner.c"));
    // Generated code has warnings. The tests build the scanner with all warnings enabled.
    build.warnings(false);
    build.compile("tree-sitter-kit");
    for file in ["src/parser.c", "src/scanner.c", "src/tree_sitter/parser.h"] {
        // Build scripts talk to Cargo through standard output.
        #[allow(clippy::print_stdout)]
        {
            println!("cargo:rerun-if-changed={file}");
        }
    }
}
