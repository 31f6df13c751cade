//! Parameter files, and the cluster files that they name.

use std::fs;
use std::path::{Path, PathBuf};

use kit_loader::{
    NoClusterFile, Project, cluster_file_of, is_named_as_parameters, is_parameter_file,
};

/// Returns the cluster file of `envs/prod.kit` with this text.
fn cluster_of(text: &str) -> Result<PathBuf, NoClusterFile> {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("repository");
    for (name, text) in [
        (".git/HEAD", ""),
        ("../outside.kit", "cluster {}"),
        ("module.kit", "let cluster_size = 3"),
        ("shop.kit", "cluster {}"),
        ("envs/sample.kit", "cluster {}"),
        ("envs/prod.kit", text),
    ] {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let path = root.join("envs/prod.kit");
    cluster_file_of(&path, &Project::of(&path))
        .map(|path| path.strip_prefix(&root).unwrap().to_owned())
}

#[test]
fn environment_belongs_to_the_file_that_it_names() {
    assert_eq!(
        cluster_of("use \"../shop.kit\"\nsize = 3"),
        Ok("shop.kit".into())
    );
    assert_eq!(cluster_of("use \"../shop.kit\""), Ok("shop.kit".into()));
}

#[test]
fn nearest_cluster_file_is_only_a_suggestion() {
    let nearest = Some("./sample.kit".to_owned());
    assert_eq!(
        cluster_of("size = 3"),
        Err(NoClusterFile::Unnamed { nearest })
    );
}

#[test]
fn named_file_must_be_a_cluster_file_of_the_repository() {
    for (path, reason) in [
        ("../module.kit", "it has no `cluster` block"),
        ("../shops.kit", "there is no such file"),
        ("../../outside.kit", "it is outside of the Git repository"),
    ] {
        let found = cluster_of(&format!("use {path:?}\nsize = 3"));
        assert_eq!(
            found,
            Err(NoClusterFile::Invalid {
                path: path.into(),
                reason: reason.into()
            })
        );
    }
}

#[test]
fn parameter_file_has_only_values_or_is_named_params() {
    for (name, text, expected) in [
        ("prod.kit", "size = 5\n# so\nzones = [\"a\"]\n", true),
        ("prod.kit", "size = 5\nlet a = 1\n", false),
        ("prod.kit", "# nothing\n", false),
        ("params.kit", "# nothing\n", true),
        ("params.kit", "let a = 1\n", false),
    ] {
        let file = kit_lang::parse(text).file();
        assert_eq!(
            is_parameter_file(Path::new(name), &file),
            expected,
            "{text}"
        );
    }
    assert!(is_named_as_parameters(Path::new("envs/prod.params.json")));
    assert!(!is_named_as_parameters(Path::new("myparams.toml")));
}
