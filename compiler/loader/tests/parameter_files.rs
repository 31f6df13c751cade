//! The rule by which a parameter file belongs to a cluster file.

use std::fs;
use std::path::{Path, PathBuf};

use kit_loader::{Disk, cluster_file_of, is_named_as_parameters, is_parameter_file};

/// Returns the cluster file of `parameters` in a repository with these cluster files, or the
/// candidates. A module and a cluster file outside of the repository never count.
fn owner(parameters: &str, clusters: &[&str]) -> Result<PathBuf, usize> {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("repository");
    let write = |name: &str, text: &str| {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    write(".git/HEAD", "");
    write("../outside.kit", "cluster {}");
    write("module.kit", "let cluster_size = 3");
    write(parameters, "size = 3");
    clusters.iter().for_each(|name| write(name, "cluster {}"));
    match cluster_file_of(&root.join(parameters), &Disk) {
        Ok(path) => Ok(path.strip_prefix(&root).unwrap().to_owned()),
        Err(error) => Err(error.candidates.len()),
    }
}

#[test]
fn nearest_cluster_file_owns_a_parameter_file() {
    let clusters = ["top.kit", "envs/prod/cluster.kit"];
    assert_eq!(
        owner("envs/prod/params.kit", &clusters),
        Ok("envs/prod/cluster.kit".into())
    );
    assert_eq!(
        owner("envs/dev/params.kit", &clusters),
        Ok("top.kit".into())
    );
}

#[test]
fn name_selects_one_of_several_cluster_files() {
    let clusters = ["shop.kit", "shop.eu.kit", "blog.kit"];
    assert_eq!(
        owner("envs/shop.prod.kit", &clusters),
        Ok("shop.kit".into())
    );
    assert_eq!(
        owner("shop.eu.params.toml", &clusters),
        Ok("shop.eu.kit".into())
    );
    assert_eq!(owner("shopping.kit", &clusters), Err(3));
}

#[test]
fn search_ends_at_the_root_of_the_repository() {
    assert_eq!(owner("envs/prod.kit", &[]), Err(0));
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
