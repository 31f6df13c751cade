//! Rules for dependencies between the crates, and for dependencies on other crates.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use serde_json::Value;

use crate::root;

/// Name of each crate in `runtime/providers` that has no rules of its own.
const CLOUD: &str = "a cloud";

/// The crates of the workspace, and those that each may use. A crate may use only earlier ones.
const MAY_USE: &[(&str, &[&str])] = &[
    ("kit-lang", &[]),
    ("kit-graph", &[]),
    ("kit-stdlib", &[]),
    ("kit-features", &[]),
    ("kit-compiler", &["kit-lang", "kit-graph", "kit-stdlib"]),
    ("tree-sitter-kit", &["kit-lang", "kit-compiler"]),
    ("kit-loader", &["kit-lang", "kit-compiler"]),
    ("kit-lsp", &["kit-lang", "kit-compiler", "kit-loader"]),
    ("kit-model", &["kit-graph", "kit-stdlib"]),
    ("kit-planner", &["kit-graph", "kit-model"]),
    ("kit-sim", &["kit-graph", "kit-model"]),
    ("kit-conformance", &["kit-graph", "kit-model"]),
    (
        "kit-swarm-conformance",
        &["kit-graph", "kit-model", "kit-sim", "kit-conformance"],
    ),
    ("kit-system", &["kit-graph", "kit-model"]),
    (
        "kit-swarm",
        &[
            "kit-graph",
            "kit-model",
            "kit-system",
            "kit-swarm-conformance",
        ],
    ),
    (
        "kit-backup",
        &["kit-graph", "kit-model", "kit-system", "kit-swarm"],
    ),
    ("kit-join", &["kit-graph", "kit-model", "kit-system"]),
    (
        "kit-provider",
        &["kit-graph", "kit-model", "kit-conformance", "kit-system"],
    ),
    (
        "kit-plugin",
        &[
            "kit-graph",
            "kit-model",
            "kit-conformance",
            "kit-system",
            "kit-provider",
        ],
    ),
    (
        "kit-controller",
        &[
            "kit-graph",
            "kit-model",
            "kit-planner",
            "kit-swarm-conformance",
            "kit-swarm",
            "kit-system",
            "kit-join",
        ],
    ),
    (
        "kit-agent",
        &[
            "kit-graph",
            "kit-model",
            "kit-planner",
            "kit-swarm",
            "kit-system",
            "kit-join",
            "kit-provider",
            "kit-backup",
        ],
    ),
    (
        "kit-operator",
        &[
            "kit-graph",
            "kit-model",
            "kit-planner",
            "kit-sim",
            "kit-swarm",
            "kit-system",
            "kit-provider",
            "kit-controller",
        ],
    ),
    (
        "kit-manager",
        &[
            "kit-graph",
            "kit-model",
            "kit-planner",
            "kit-swarm",
            "kit-system",
            "kit-controller",
            "kit-operator",
        ],
    ),
    (
        CLOUD,
        &[
            "kit-graph",
            "kit-model",
            "kit-conformance",
            "kit-swarm",
            "kit-system",
            "kit-provider",
        ],
    ),
    (
        "kit-ssh",
        &[
            "kit-graph",
            "kit-model",
            "kit-planner",
            "kit-conformance",
            "kit-swarm",
            "kit-system",
            "kit-provider",
            "kit-agent",
        ],
    ),
    (
        "kit-simulator",
        &["kit-graph", "kit-model", "kit-planner", "kit-sim"],
    ),
    (
        "kitc",
        &[
            "kit-lang",
            "kit-graph",
            "kit-compiler",
            "kit-loader",
            "kit-lsp",
            "kit-stdlib",
            "kit-model",
            "kit-planner",
            "kit-sim",
            "kit-simulator",
            "kit-swarm",
            "kit-system",
            "kit-provider",
            "kit-controller",
            "kit-agent",
            "kit-operator",
            "kit-backup",
            "kit-manager",
            "kit-plugin",
            CLOUD,
            "kit-ssh",
        ],
    ),
];

/// Crates without I/O, clock, randomness, threads and hash order.
const PURE: &[&str] = &[
    "kit-lang",
    "kit-graph",
    "kit-stdlib",
    "kit-compiler",
    "kit-model",
    "kit-planner",
    "kit-simulator",
];

/// The same for modules. Their tests may read files.
const PURE_MODULES: &[&str] = &[
    "runtime/provider/src/user_data",
    "runtime/provider/src/user_data.rs",
];

/// Paths that no pure module may use.
const IMPURE_PATHS: &[&str] = &[
    "std::fs",
    "std::env",
    "std::net::Tcp",
    "std::process",
    "std::thread",
    "std::time",
    "HashMap",
    "HashSet",
    "tokio",
];

/// Crates that no pure crate may depend on, directly or indirectly.
const IMPURE: &[&str] = &[
    "tokio",
    "tracing",
    "rand",
    "getrandom",
    "reqwest",
    "hyper",
    "bollard",
    "miette",
    "clap",
    "rayon",
];

/// Crates that may use these dependencies directly.
const BELONGS_TO: &[(&str, &[&str])] = &[
    ("pest", &["kit-lang"]),
    ("pest_derive", &["kit-lang"]),
    ("rowan", &["kit-lang"]),
    ("tree-sitter", &["tree-sitter-kit"]),
    ("lsp-server", &["kit-lsp"]),
    ("lsp-types", &["kit-lsp"]),
    ("miette", &["kitc"]),
    ("clap", &["kitc"]),
    ("clap_complete", &["kitc"]),
    ("indicatif", &["kitc"]),
    ("tokio-rustls", &["kit-join"]),
    ("bollard", &[CLOUD, "kit-swarm"]),
    (
        "reqwest",
        &["kit-loader", "kit-controller", "kit-operator", CLOUD],
    ),
    ("hyper", &["kitc", "kit-join", "kit-swarm", "kit-system"]),
    (
        "hyper-util",
        &["kitc", "kit-join", "kit-swarm", "kit-system"],
    ),
];

/// Files that may use these paths.
const PATHS: &[(&str, &[&str])] = &[
    ("pest::", &["lang/src/parse.rs"]),
    ("miette::", &["src/output/render.rs"]),
];

/// Crates that call C code, which is unsafe. They are not part of `kitc`.
const CALLS_C: &[&str] = &["tree-sitter-kit"];

struct Package {
    directory: PathBuf,
    /// Dependencies in its manifest, including those of tests.
    direct: BTreeSet<String>,
    /// Direct and indirect dependencies, without those of tests.
    reached: BTreeSet<String>,
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key]
        .as_str()
        .unwrap_or_else(|| panic!("cargo metadata has no `{key}` here"))
}

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key]
        .as_array()
        .unwrap_or_else(|| panic!("cargo metadata has no list `{key}` here"))
}

fn answer_of(program: &str, arguments: &[&str]) -> Vec<u8> {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("the toolchain runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    output.stdout
}

fn packages() -> &'static BTreeMap<String, Package> {
    static PACKAGES: OnceLock<BTreeMap<String, Package>> = OnceLock::new();
    PACKAGES.get_or_init(read_packages)
}

fn read_packages() -> BTreeMap<String, Package> {
    let version =
        String::from_utf8(answer_of("rustc", &["--version", "--verbose"])).expect("UTF-8");
    let host = version
        .lines()
        .find_map(|line| line.strip_prefix("host: "))
        .expect("the host");
    // On a fresh machine, this downloads the crates of the AWS provider, which no default build needs.
    let arguments = [
        "metadata",
        "--format-version",
        "1",
        "--locked",
        "--filter-platform",
        host,
    ];
    let metadata: Value = serde_json::from_slice(&answer_of(env!("CARGO"), &arguments))
        .expect("cargo metadata is JSON");
    let names: BTreeMap<&str, &str> = list(&metadata, "packages")
        .iter()
        .map(|package| (text(package, "id"), text(package, "name")))
        .collect();
    let edges: BTreeMap<&str, Vec<&str>> = list(&metadata["resolve"], "nodes")
        .iter()
        .map(|node| {
            let built_with = list(node, "deps").iter().filter(|edge| {
                list(edge, "dep_kinds")
                    .iter()
                    .any(|kind| kind["kind"].is_null())
            });
            (
                text(node, "id"),
                built_with.map(|edge| text(edge, "pkg")).collect(),
            )
        })
        .collect();
    let members: BTreeSet<&str> = list(&metadata, "workspace_members")
        .iter()
        .filter_map(Value::as_str)
        .collect();
    let mut found = BTreeMap::new();
    for package in list(&metadata, "packages") {
        let id = text(package, "id");
        if !members.contains(id) {
            continue;
        }
        let mut seen = BTreeSet::new();
        let mut open = vec![id];
        while let Some(next) = open.pop() {
            if seen.insert(next) {
                open.extend(edges.get(next).into_iter().flatten());
            }
        }
        seen.remove(id);
        let directory = Path::new(text(package, "manifest_path"))
            .parent()
            .expect("a directory")
            .to_owned();
        let direct = list(package, "dependencies")
            .iter()
            .map(|dependency| text(dependency, "name").to_owned());
        let reached = seen.into_iter().map(|id| names[id].to_owned());
        let package_name = text(package, "name").to_owned();
        found.insert(
            package_name,
            Package {
                directory,
                direct: direct.collect(),
                reached: reached.collect(),
            },
        );
    }
    found
}

/// Returns the name of a crate in the rules.
fn role(name: &str) -> &str {
    let is_provider = packages()[name]
        .directory
        .starts_with(root().join("runtime/providers"));
    let has_rules = MAY_USE.iter().any(|(other, _)| *other == name);
    if is_provider && !has_rules {
        CLOUD
    } else {
        name
    }
}

#[test]
fn crates_use_only_earlier_crates() {
    let packages = packages();
    let known: BTreeMap<&str, &[&str]> = MAY_USE.iter().copied().collect();
    for (index, (name, uses)) in MAY_USE.iter().enumerate() {
        for used in *uses {
            let earlier = MAY_USE.iter().position(|(other, _)| other == used);
            assert!(
                earlier.is_some_and(|earlier| earlier < index),
                "{name} may use {used}, which is not an earlier crate"
            );
        }
    }
    for (name, package) in packages {
        let may_use = known
            .get(role(name))
            .unwrap_or_else(|| panic!("add {name} to MAY_USE"));
        for used in package
            .direct
            .iter()
            .filter(|used| packages.contains_key(*used))
        {
            assert!(may_use.contains(&role(used)), "{name} may not use {used}");
        }
    }
}

#[test]
fn runtime_does_not_use_the_language() {
    let packages = packages();
    for (name, package) in packages.iter().filter(|(name, _)| *name != "kitc") {
        if package.reached.contains("kit-lang") {
            assert!(
                ["kit-compiler", "kit-loader", "kit-lsp"].contains(&name.as_str()),
                "{name} uses kit-lang"
            );
        }
        assert!(
            ["kit-loader", "kit-lsp"].contains(&name.as_str())
                || !package.reached.contains("kit-compiler"),
            "{name} uses kit-compiler"
        );
    }
}

#[test]
fn kitc_contains_no_conformance_tests_of_swarms() {
    let reached = &packages()["kitc"].reached;
    assert!(!reached.contains("kit-swarm-conformance"));
}

/// Asks for each crate alone: in the workspace, age gives a dependency of sha2 its feature
/// `getrandom`.
#[test]
fn pure_crates_have_pure_dependencies() {
    for name in PURE {
        let arguments = [
            "tree",
            "--locked",
            "--all-features",
            "--edges=normal",
            "--prefix=none",
            "--package",
            name,
        ];
        let tree = String::from_utf8(answer_of(env!("CARGO"), &arguments)).expect("UTF-8");
        for reached in tree.lines().filter_map(|line| line.split(' ').next()) {
            let is_impure = IMPURE.contains(&reached) || reached.starts_with("aws-");
            assert!(!is_impure, "{name} depends on {reached}");
        }
    }
}

#[test]
fn dependencies_have_owners() {
    for (name, package) in packages() {
        for (dependency, owners) in BELONGS_TO {
            let allowed = owners.contains(&role(name)) || !package.direct.contains(*dependency);
            assert!(allowed, "{name} uses {dependency}; only {owners:?} may");
        }
        for dependency in package
            .direct
            .iter()
            .filter(|dependency| dependency.starts_with("aws-"))
        {
            assert_eq!(name, "kit-aws", "{name} uses {dependency}");
        }
    }
}

#[test]
fn crates_have_a_readme_and_lints() {
    let packages = packages();
    let lints = std::fs::read_to_string(packages["kit-lang"].directory.join("clippy.toml"))
        .expect("clippy.toml");
    for needed in [
        "HashMap",
        "Instant",
        "SystemTime",
        "std::fs::",
        "std::env::var",
        "thread::spawn",
    ] {
        assert!(
            lints.contains(needed),
            "the lints of pure crates do not forbid {needed}"
        );
    }
    for name in PURE {
        let own = std::fs::read_to_string(packages[*name].directory.join("clippy.toml"));
        assert_eq!(
            own.as_deref().ok(),
            Some(lints.as_str()),
            "clippy.toml of {name} differs from that of kit-lang"
        );
    }
    for name in CALLS_C {
        assert!(
            !packages["kitc"].reached.contains(*name),
            "kitc uses {name}"
        );
    }
    for (name, package) in packages {
        assert!(
            package.directory.join("README.md").is_file(),
            "{name} has no README.md"
        );
        let manifest =
            std::fs::read_to_string(package.directory.join("Cargo.toml")).expect("a manifest");
        if CALLS_C.contains(&name.as_str()) {
            assert!(
                manifest.contains("unsafe_code = \"deny\""),
                "{name} allows unsafe code everywhere"
            );
        } else {
            assert!(
                manifest.contains("[lints]\nworkspace = true"),
                "{name} does not use the lints of the workspace"
            );
        }
    }
}

/// Otherwise `cargo test` builds a library again, and each crate that uses it.
#[test]
fn tests_change_no_features_of_libraries() {
    let libraries = |options: &str| {
        let command = format!("tree --locked --prefix none --format {{p}}:{{f}} {options}");
        let tree = answer_of(env!("CARGO"), &Vec::from_iter(command.split(' ')));
        let tree = String::from_utf8(tree).expect("UTF-8");
        let lines = tree.lines().filter(|line| !line.starts_with("kit"));
        BTreeSet::from_iter(lines.map(|line| line.trim_end_matches(" (*)").to_owned()))
    };
    let of_run = libraries("--edges normal,no-proc-macro --no-default-features");
    let of_tests = libraries("--edges normal,dev,no-proc-macro");
    let changed = Vec::from_iter(of_run.difference(&of_tests));
    assert!(
        changed.is_empty(),
        "tests add features to {changed:?}; add the dependency that does so to tests/features"
    );
}

/// All code for clusters uses kit-swarm. It would be a quarter of the README's first command.
#[test]
fn build_without_default_features_has_no_code_for_clusters() {
    let command = "tree --locked -p kitc --no-default-features --edges normal --prefix none";
    let tree = answer_of(env!("CARGO"), &Vec::from_iter(command.split(' ')));
    let tree = String::from_utf8(tree).expect("UTF-8");
    assert!(tree.contains("\nkit-simulator "), "{tree}");
    assert!(!tree.contains("\nkit-swarm "), "{tree}");
}

/// Cargo does not look for the tests of a crate with `autotests = false`.
#[test]
fn test_programs_list_all_their_files() {
    for package in packages().values() {
        let tests = package.directory.join("tests");
        let Ok(main) = std::fs::read_to_string(tests.join("main.rs")) else {
            continue;
        };
        for entry in std::fs::read_dir(&tests).expect("a directory").flatten() {
            let name = entry.file_name().display().to_string();
            if let Some(module) = name.strip_suffix(".rs").filter(|name| *name != "main") {
                assert!(
                    main.contains(&format!("mod {module};")),
                    "{}/main.rs lacks `mod {module};`",
                    tests.display()
                );
            }
        }
    }
}

#[test]
fn paths_are_used_only_in_their_files() {
    let mut files = Vec::new();
    for package in packages().values() {
        sources(&package.directory.join("src"), &mut files);
    }
    assert!(files.len() > 50, "only {} files were found", files.len());
    for (word, owners) in PATHS {
        let mut users = 0;
        for file in &files {
            let text = std::fs::read_to_string(file).expect("a source is UTF-8");
            let path = file
                .strip_prefix(root())
                .expect("below the root")
                .to_string_lossy()
                .replace('\\', "/");
            let used = text.lines().any(|line| {
                let code = line.split("//").next().unwrap_or_default();
                code.contains(word)
                    || code
                        .trim_end()
                        .ends_with(&format!("use {}", word.trim_end_matches("::")))
            });
            if used {
                assert!(
                    owners.contains(&path.as_str()),
                    "{path} uses `{word}`; only {owners:?} may"
                );
                users += 1;
            }
        }
        assert!(users > 0, "no file uses `{word}`");
    }
}

#[test]
fn pure_modules_do_no_io() {
    for module in PURE_MODULES {
        let (path, mut files) = (root().join(module), Vec::new());
        if path.is_dir() {
            sources(&path, &mut files);
        } else {
            files.push(path);
        }
        for file in files.iter().filter(|file| !file.ends_with("tests.rs")) {
            let text = std::fs::read_to_string(file).expect("a source is UTF-8");
            let found = IMPURE_PATHS.iter().find(|path| text.contains(**path));
            assert_eq!(found, None, "{}", file.display());
        }
    }
}

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory)
        .expect("a directory of sources")
        .flatten()
    {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}
