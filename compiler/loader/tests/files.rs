//! Tests of programs with several files.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use kit_compiler::{Findings, Sources, check};
use kit_lang::SourceId;
use kit_loader::{Disk, Files, Locked, load};

use crate::overlay::Overlay;

struct Directory(tempfile::TempDir);

impl Directory {
    fn new(files: &[(&str, &str)]) -> Directory {
        let directory = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
            fs::write(path, text).expect("a file");
        }
        Directory(directory)
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    fn load(&self, root: &str) -> (Sources, SourceId, Findings) {
        self.load_with(root, &Disk)
    }

    fn load_with(&self, root: &str, files: &dyn Files) -> (Sources, SourceId, Findings) {
        let path = self.path(root);
        let mut sources = Sources::new();
        let id = sources.add(root, fs::read_to_string(&path).expect("the root file"));
        let found = load(
            &mut sources,
            id,
            Some(&path),
            files,
            &mut Locked::for_root(Some(&path)),
        )
        .found;
        (sources, id, found)
    }

    /// Errors of the loader and the compiler: file, code, message and help.
    fn wrong(&self, root: &str) -> Vec<String> {
        let (mut sources, id, found) = self.load(root);
        assert_eq!(found.omitted, 0);
        let mut all = found.diagnostics;
        all.extend(check(&mut sources, id).diagnostics);
        // Ignore warnings about unused modules.
        all.retain(|one| one.severity == kit_lang::Severity::Error);
        let prefix = self.0.path().to_string_lossy().into_owned() + "/";
        let shown = |one: &kit_lang::Diagnostic| {
            let file = sources
                .get(one.span.source)
                .map_or("", |source| source.name.as_str())
                .replace(&prefix, "");
            let help = one
                .help
                .as_deref()
                .map(|help| format!(" ({help})"))
                .unwrap_or_default();
            format!("{file} {}: {}{help}", one.code, one.message).replace(&prefix, "")
        };
        all.iter().map(shown).collect()
    }
}

const CLUSTER: &str = "use std/sim\ncluster { name = \"demo\", provider = sim.Provider {} }\n";

fn using(uses: &str) -> String {
    format!("{uses}{CLUSTER}")
}

#[test]
fn paths_are_relative_to_their_file() {
    let directory = Directory::new(&[
        (
            "clusters/demo.kit",
            &using("use \"../parts/net.kit\"\nlet a: int = net.size + net.more\n"),
        ),
        (
            "parts/net.kit",
            "use \"./sizes.kit\"\nuse \"deep.kit\" as other\nlet size = sizes.small\nlet more = 1\n",
        ),
        ("parts/sizes.kit", "let small = 1\n"),
    ]);
    let wrong = directory.wrong("clusters/demo.kit");
    let expected = "parts/net.kit KIT1101: invalid module path \"deep.kit\": a path must begin with ./ or ../ \
                    (write \"./deep.kit\")";
    assert_eq!(wrong, [expected]);
}

#[test]
fn file_is_one_module_for_all_paths() {
    let directory = Directory::new(&[
        (
            "demo.kit",
            &using("use \"./a.kit\"\nuse \"./x/../link.kit\" as b\nlet p: a.Port = b.port\n"),
        ),
        ("x/y.kit", ""),
        (
            "real/a.kit",
            "use \"./other.kit\"\ntype Port = int where it > other.zero else \"no port\"\nlet port: Port = 80\n",
        ),
        ("real/other.kit", "let zero = 0\n"),
    ]);
    symlink("real/a.kit", directory.path("a.kit")).expect("a link");
    symlink("a.kit", directory.path("link.kit")).expect("a link");
    assert_eq!(directory.wrong("demo.kit"), [""; 0]);
    let (sources, ..) = directory.load("demo.kit");
    assert_eq!(sources.iter().count(), 3);
}

#[test]
fn cycles_are_errors_with_their_path() {
    let directory = Directory::new(&[
        ("demo.kit", &using("use \"./a.kit\"\n")),
        ("a.kit", "use \"./b.kit\"\nlet x = 1\n"),
        ("b.kit", "use \"./a.kit\"\nlet y = 1\n"),
        ("own.kit", "use \"./own.kit\" as me\n"),
        ("root.kit", &using("use \"./back.kit\"\n")),
        ("back.kit", "use \"./root.kit\"\n"),
    ]);
    let wrong = directory.wrong("demo.kit");
    assert!(
        wrong.len() == 1
            && wrong[0].contains("KIT2012")
            && wrong[0].contains("a.kit -> b.kit -> a.kit"),
        "{wrong:?}"
    );
    let wrong = directory.wrong("own.kit");
    assert!(
        wrong.iter().any(|one| one.contains("own.kit -> own.kit")),
        "{wrong:?}"
    );
    let wrong = directory.wrong("root.kit");
    assert!(
        wrong.len() == 1 && wrong[0].contains("root.kit -> back.kit -> root.kit"),
        "{wrong:?}"
    );
}

#[test]
fn missing_and_special_files_are_errors() {
    let directory = Directory::new(&[
        (
            "demo.kit",
            &using(
                "use \"./nett.kit\"\nuse \"./folder.kit\"\nuse \"./pipe.kit\"\nuse \"./hidden.kit\"\nuse \"./dangling.kit\"\n\
                 let a = nett.anything\nlet b = 1 + \"one\"\n",
            ),
        ),
        ("net.kit", ""),
        ("folder.kit/x.kit", ""),
        ("secret.txt", "root:x:0\n"),
    ]);
    symlink("secret.txt", directory.path("hidden.kit")).expect("a link");
    symlink("nowhere.kit", directory.path("dangling.kit")).expect("a link");
    let made = std::process::Command::new("mkfifo")
        .arg(directory.path("pipe.kit"))
        .status()
        .expect("mkfifo runs");
    assert!(made.success());
    let wrong = directory.wrong("demo.kit");
    assert_eq!(wrong.len(), 6, "{wrong:#?}");
    assert_eq!(
        wrong[0],
        "demo.kit KIT1102: there is no file \"./nett.kit\" (did you mean \"./net.kit\"?)"
    );
    assert!(
        wrong[1].starts_with("demo.kit KIT1103: \"./folder.kit\" is a directory"),
        "{}",
        wrong[1]
    );
    assert!(
        wrong[2].starts_with("demo.kit KIT1103: \"./pipe.kit\" is not a regular file"),
        "{}",
        wrong[2]
    );
    assert!(
        wrong[3].starts_with("demo.kit KIT1103: \"./hidden.kit\" is a link to `secret.txt`"),
        "{}",
        wrong[3]
    );
    assert!(
        wrong[4].starts_with("demo.kit KIT1102: there is no file \"./dangling.kit\""),
        "{}",
        wrong[4]
    );
    assert!(wrong[5].starts_with("demo.kit KIT3005"), "{}", wrong[5]);
}

#[test]
fn invalid_text_is_reported_once_in_its_file() {
    let directory = Directory::new(&[(
        "demo.kit",
        &using("use \"./a.kit\"\nuse \"./b.kit\"\nlet x = a.y\n"),
    )]);
    fs::write(directory.path("a.kit"), b"let y = \"caf\xe9\"\n").expect("a file");
    symlink("a.kit", directory.path("b.kit")).expect("a link");
    let wrong = directory.wrong("demo.kit");
    assert!(
        wrong.len() == 1 && wrong[0].starts_with("a.kit KIT1001: the file is not UTF-8"),
        "{wrong:?}"
    );
    let large = fs::File::create(directory.path("a.kit")).expect("a file");
    large.set_len(1 << 40).expect("a file with a hole");
    let wrong = directory.wrong("demo.kit");
    assert!(
        wrong.len() == 1 && wrong[0].starts_with("a.kit KIT1022"),
        "{wrong:?}"
    );
}

#[test]
fn module_errors_are_reported_in_the_module() {
    let directory = Directory::new(&[
        ("demo.kit", &using("use \"./a.kit\"\n")),
        ("a.kit", "let x = 1 + \"one\"\nparam p: int\nlet y =\n"),
    ]);
    let wrong = directory.wrong("demo.kit");
    assert!(
        wrong.len() == 3 && wrong.iter().all(|one| one.starts_with("a.kit KIT")),
        "{wrong:#?}"
    );
}

#[test]
fn number_of_modules_is_limited() {
    // A chain of modules that is longer than the limit.
    let files: Vec<(String, String)> = (0..400)
        .map(|at| {
            (
                format!("m{at}.kit"),
                format!("use \"./m{}.kit\"\nlet x = 1\n", at + 1),
            )
        })
        .collect();
    let mut all: Vec<(&str, &str)> = files
        .iter()
        .map(|(name, text)| (name.as_str(), text.as_str()))
        .collect();
    let root = using("use \"./m0.kit\"\n");
    all.push(("demo.kit", &root));
    let directory = Directory::new(&all);
    let wrong = directory.wrong("demo.kit");
    assert!(
        wrong.len() == 1 && wrong[0].contains("KIT1105"),
        "{wrong:?}"
    );
    // After the maximum number of diagnostics, no more files are looked up.
    let uses: String = (0..10_000)
        .map(|at| format!("use \"./none{at}.kit\"\n"))
        .collect();
    fs::write(directory.path("demo.kit"), using(&uses)).expect("a file");
    let (.., found) = directory.load("demo.kit");
    assert_eq!(
        (found.diagnostics.len(), found.omitted),
        (
            kit_lang::MAX_DIAGNOSTICS,
            10_000 - kit_lang::MAX_DIAGNOSTICS
        )
    );
}

#[test]
fn open_documents_override_files() {
    let directory = Directory::new(&[
        (
            "demo.kit",
            &using("use \"./a.kit\"\nuse \"./unsaved.kit\"\nlet x: int = a.x + unsaved.y\n"),
        ),
        ("a.kit", "let x = \"old\"\n"),
        ("parts/empty.kit", ""),
    ]);
    let mut overlay = Overlay::new(&Disk);
    overlay.open(&directory.path("a.kit"), "let x = 1\n");
    overlay.open(&directory.path("parts/../unsaved.kit"), "let y = 2\n");
    let (mut sources, root, found) = directory.load_with("demo.kit", &overlay);
    assert_eq!(found.diagnostics, []);
    assert!(!check(&mut sources, root).has_errors());
}

#[test]
fn standard_input_uses_current_directory() {
    let mut sources = Sources::new();
    let root = sources.add("<stdin>", "use \"./Cargo.kit\"\n");
    let found = load(&mut sources, root, None, &Disk, &mut Locked::for_root(None)).found;
    assert_eq!(found.diagnostics.len(), 1);
    assert!(
        Path::new("Cargo.toml").exists(),
        "the working directory is that of the manifest"
    );
}

#[test]
fn file_is_relative_to_the_source_that_reads_it() {
    let program = "use \"../lib/texts.kit\"\n\
                   require texts.motd == \"of the library\" && file(\"./motd.txt\") == \"own\" else \"read\"\n";
    let directory = Directory::new(&[
        ("prod/demo.kit", &using(program)),
        ("prod/motd.txt", "own"),
        (
            "lib/texts.kit",
            "let motd = file(\"texts/motd.txt\") # not file(\"a\")\n",
        ),
        ("lib/texts/motd.txt", "of the library"),
    ]);
    assert_eq!(directory.wrong("prod/demo.kit"), [""; 0]);
}

#[test]
fn own_function_named_file_reads_nothing() {
    let program = "fn file(name: string): string = name\nlet a = file(\"missing\")\n";
    let directory = Directory::new(&[("demo.kit", &using(program))]);
    assert_eq!(directory.wrong("demo.kit"), [""; 0]);
}

#[test]
fn unreadable_file_gives_one_error() {
    let directory = Directory::new(&[
        ("outside.txt", ""),
        ("prod/.env", ""),
        ("prod/large.txt", &"a".repeat((1 << 20) + 1)),
        ("prod/nul.txt", "a\0"),
        ("prod/texts/a.txt", ""),
    ]);
    fs::write(directory.path("prod/latin.txt"), b"caf\xe9").expect("a file");
    symlink("../outside.txt", directory.path("prod/out.txt")).expect("a link");
    symlink("..", directory.path("prod/up")).expect("a link");
    symlink(".env", directory.path("prod/env.txt")).expect("a link");
    let absolute = directory.path("prod/texts/a.txt");
    for (path, file, reason) in [
        ("missing.txt", "demo.kit", "there is no such file"),
        ("texts", "demo.kit", "it is a directory"),
        ("", "demo.kit", "expected names with `/` between them"),
        ("large.txt", "demo.kit", "it has more than 1048576 bytes"),
        ("nul.txt", "nul.txt", "found the byte 0x00"),
        ("latin.txt", "latin.txt", "found the byte 0xe9"),
        ("../outside.txt", "demo.kit", "it is not in the directory"),
        (
            absolute.to_str().expect("UTF-8"),
            "demo.kit",
            "it is not in the directory",
        ),
        (
            "out.txt",
            "demo.kit",
            "a symbolic link leads out of the directory",
        ),
        (
            "up/outside.txt",
            "demo.kit",
            "a symbolic link leads out of the directory",
        ),
        (".env", "demo.kit", "can begin with a dot"),
        ("env.txt", "demo.kit", "begins with a dot"),
    ] {
        let program = using(&format!(
            "let a: map<int> = file({path:?})\nlet b = a.count\n"
        ));
        fs::write(directory.path("prod/demo.kit"), program).expect("a file");
        let errors = directory.wrong("prod/demo.kit");
        let start = format!("prod/{file} KIT1110: ");
        assert!(
            matches!(&errors[..], [error] if error.starts_with(&start) && error.contains(reason)),
            "{path}: {errors:?}"
        );
    }
}
