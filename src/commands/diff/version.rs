//! One side of a comparison: its files, and the environments that they define.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_lang::SourceId;
use kit_loader::{Files, NoClusterFile, Project};

use super::git::GitRevision;
use super::unknown::Preview;
use crate::files::display_path;
use crate::input::arguments::InputArgs;
use crate::input::environment::ONE_ENVIRONMENT;
use crate::input::find_files::{below, is_kit, is_kit_or_parameters};
use crate::input::load::{load, load_from, load_modules};
use crate::output::findings::Findings;
use crate::output::printable::printable_line;
use crate::{Console, Failure, codes};

/// A file or a directory, on the disk or in a Git revision.
pub(super) struct Version {
    git: Option<GitRevision>,
    project: Project,
    /// Relative to the current directory, also in a revision.
    path: PathBuf,
}

/// The environments of a version.
#[derive(Default)]
pub(super) struct Environments {
    pub(super) environments: Vec<Environment>,
    /// Names of the parameter files that belong to no cluster file.
    pub(super) skipped: BTreeSet<String>,
}

/// A cluster file with one of its parameter files, or with none.
pub(super) struct Environment {
    /// The names of its files, for people.
    pub(super) label: String,
    /// The path of the parameter file, or else of the cluster file, within the version's directory.
    pub(super) key: PathBuf,
    /// True if it has an environment file.
    has_file: bool,
    /// None if it has errors.
    pub(super) preview: Option<Preview>,
}

impl Environments {
    /// Fails if an environment file names the cluster of another environment.
    pub(super) fn check_distinct(&self) -> Result<(), Failure> {
        for [one, other] in self.environments.iter().array_combinations() {
            if let Some(name) = one.cluster().filter(|name| other.cluster() == Some(name))
                && (one.has_file || other.has_file)
            {
                let why = format!(
                    "`{}` and `{}` both define cluster {name}",
                    one.label, other.label
                );
                return Err(Failure::new(codes::WRONG_CLUSTER, why).with_help(ONE_ENVIRONMENT));
            }
        }
        Ok(())
    }
}

impl Environment {
    /// Returns the name of its cluster.
    pub(super) fn cluster(&self) -> Option<&str> {
        Some(&self.preview.as_ref()?.graph.cluster.name)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileKind {
    Cluster,
    Parameters,
    Other,
}

impl Version {
    /// Opens both arguments. A path may be missing on one side if the other side has the same one.
    pub(super) fn pair(old: &str, new: &str) -> Result<(Self, Self), Failure> {
        let ((old_git, old_path), (new_git, new_path)) = (parse(old)?, parse(new)?);
        let common = new_path.as_ref().or(old_path.as_ref());
        let common = common.cloned().unwrap_or_else(|| ".".into());
        let [old, new] = [(old_git, old_path), (new_git, new_path)].map(|(git, path)| {
            let path = path.unwrap_or_else(|| common.clone());
            let file = if path.is_dir() {
                path.join("*")
            } else {
                path.clone()
            };
            Self {
                git,
                project: Project::of(&file),
                path,
            }
        });
        for (version, other) in [(&new, &old), (&old, &new)] {
            let in_other = other.identity(&version.path);
            let is_added = in_other.is_some() && in_other == other.identity(&other.path);
            if version.identity(&version.path).is_none() && !is_added {
                let message = format!("there is no file `{}`", version.name(&version.path));
                return Err(Failure::new(codes::NOT_FOUND, message));
            }
        }
        Ok((old, new))
    }

    /// Returns a sentence that names the commits of this version and of `new`. None if neither is
    /// from Git.
    pub(super) fn commits(&self, new: &Self) -> Option<String> {
        let repository = self.git.as_ref().or(new.git.as_ref())?;
        let describe = |version: &Self| match &version.git {
            Some(git) => Some(format!("commit {}", git.commit(git.name())?)),
            None => Some(format!(
                "the working tree at commit {}",
                repository.commit("HEAD")?
            )),
        };
        Some(format!("From {} to {}.", describe(self)?, describe(new)?))
    }

    fn files(&self) -> &dyn Files {
        match &self.git {
            Some(git) => git,
            None => &self.project,
        }
    }

    fn identity(&self, path: &Path) -> Option<PathBuf> {
        self.files().identity(path).ok()
    }

    /// Formats a path with its revision.
    fn name(&self, path: &Path) -> String {
        match &self.git {
            Some(git) => format!("{}:{}", printable_line(git.name()), display_path(path)),
            None => display_path(path),
        }
    }

    pub(super) fn is_directory(&self) -> bool {
        let content = self
            .identity(&self.path)
            .map(|path| self.files().read(&path));
        matches!(content, Some(Err(error)) if error.kind() == ErrorKind::IsADirectory)
    }

    /// Returns the error for a directory without a cluster file.
    pub(super) fn has_no_cluster(&self) -> Failure {
        let message = format!("`{}` has no cluster file", self.name(&self.path));
        Failure::new(codes::NOTHING_THERE, message)
    }

    /// Returns the same version of the directory that has its file.
    pub(super) fn into_directory(self) -> Self {
        Self {
            path: self.path.with_file_name("."),
            ..self
        }
    }

    /// Finds and compiles its environments. Prints their errors.
    pub(super) fn compile(
        &self,
        input_args: &InputArgs,
        console: &mut Console,
    ) -> Result<Environments, Failure> {
        let mut result = Environments::default();
        if self.identity(&self.path).is_none() {
            return Ok(result);
        }
        let directory = match self.path.parent() {
            _ if self.is_directory() => &self.path,
            Some(parent) if parent != Path::new("") => parent,
            _ => Path::new("."),
        };
        let (clusters, parameter_files) = self.select_files(directory, input_args, console)?;
        let is_wanted = |cluster: &Path| {
            self.kind(&self.path) != FileKind::Cluster
                || self.identity(cluster) == self.identity(&self.path)
        };
        let mut sets: Vec<(PathBuf, Option<PathBuf>)> = Vec::new();
        for path in parameter_files {
            match kit_loader::cluster_file_of(&path, self.files()) {
                Ok(cluster) if is_wanted(&cluster) => sets.push((cluster, Some(path))),
                Ok(_) => {}
                Err(NoClusterFile::Invalid {
                    path: named,
                    reason,
                }) => {
                    let label = self.name(&path);
                    writeln!(
                        console.err(),
                        "{label} cannot use {named:?} as its cluster file: {reason}"
                    )?;
                    let key = path.strip_prefix(directory).unwrap_or(&path).to_owned();
                    result.environments.push(Environment {
                        label,
                        key,
                        has_file: true,
                        preview: None,
                    });
                }
                Err(_) => _ = result.skipped.insert(display_path(&path)),
            }
        }
        let used: BTreeSet<_> = sets
            .iter()
            .map(|(cluster, _)| self.identity(cluster))
            .collect();
        let unused = clusters
            .into_iter()
            .filter(|path| !used.contains(&self.identity(path)));
        sets.extend(unused.map(|cluster| (cluster, None)));
        for (cluster, parameters) in sets.into_iter().sorted() {
            let key = parameters.as_ref().unwrap_or(&cluster);
            let key = key.strip_prefix(directory).unwrap_or(key).to_owned();
            let input_args = match &parameters {
                Some(path) => input_args.clone().with_environment(path),
                None => input_args.clone(),
            };
            let mut label = self.name(&cluster);
            for (index, path) in input_args.parameter_files().iter().enumerate() {
                label += if index == 0 { " with " } else { ", " };
                label += &display_path(path);
            }
            let preview = self.preview(&cluster, input_args, &label, console)?;
            result.environments.push(Environment {
                label,
                key,
                has_file: parameters.is_some(),
                preview,
            });
        }
        Ok(result)
    }

    /// Returns the cluster files to compare, and the parameter files that may belong to them.
    fn select_files(
        &self,
        directory: &Path,
        input_args: &InputArgs,
        console: &mut Console,
    ) -> Result<(Vec<PathBuf>, Vec<PathBuf>), Failure> {
        let (own, has_params) = (
            vec![self.path.clone()],
            !input_args.parameter_files().is_empty(),
        );
        let of_kind = |paths: &[PathBuf], kind| {
            let paths = paths.iter().filter(|path| self.kind(path) == kind);
            Vec::from_iter(paths.cloned())
        };
        if self.is_directory() {
            let paths = self.below(directory, console)?;
            let parameter_files = (!has_params).then(|| of_kind(&paths, FileKind::Parameters));
            return Ok((
                of_kind(&paths, FileKind::Cluster),
                parameter_files.unwrap_or_default(),
            ));
        }
        match self.kind(&self.path) {
            FileKind::Parameters => Ok((Vec::new(), own)),
            FileKind::Cluster if !has_params => {
                let paths = self.below(directory, console).unwrap_or_else(|_| {
                    // An error on standard error has nowhere to be reported.
                    let _ = writeln!(
                        console.err(),
                        "warning: `{}` cannot be searched for parameter files; name them with --params",
                        display_path(directory)
                    );
                    Vec::new()
                });
                Ok((own, of_kind(&paths, FileKind::Parameters)))
            }
            // The compiler reports a file that is not a cluster file.
            _ => Ok((own, Vec::new())),
        }
    }

    fn below(&self, directory: &Path, console: &mut Console) -> Result<Vec<PathBuf>, Failure> {
        match &self.git {
            Some(git) => Ok(git.below(directory, is_kit_or_parameters)),
            None => below(directory, is_kit_or_parameters)?.warn(console),
        }
    }

    fn kind(&self, path: &Path) -> FileKind {
        if !is_kit(path) && kit_loader::is_named_as_parameters(path) {
            return FileKind::Parameters;
        }
        let files = self.files();
        let bytes = match files.identity(path).and_then(|path| files.read(&path)) {
            // Its compilation reports the link that leaves the project.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return FileKind::Cluster,
            bytes => bytes.unwrap_or_default(),
        };
        let (text, _) = kit_lang::decode(&bytes, SourceId::default());
        let parsed = kit_lang::parse(&text);
        // A syntax error can hide the block. The cluster would then seem to be removed.
        let may_have_cluster = parsed.has_errors() && text.contains("\ncluster ");
        // So would an environment.
        let is_broken_parameter_file = parsed.file().values().next().is_some()
            || parsed.has_errors() && parsed.file().declarations().next().is_none();
        if kit_loader::is_cluster_file(&parsed.file()) || may_have_cluster {
            FileKind::Cluster
        } else if kit_loader::may_be_parameter_file(path, &text, &parsed, files)
            || is_broken_parameter_file
        {
            FileKind::Parameters
        } else {
            FileKind::Other
        }
    }

    /// Compiles a cluster file. Returns none after errors, which are printed.
    fn preview(
        &self,
        cluster: &Path,
        input_args: InputArgs,
        label: &str,
        console: &mut Console,
    ) -> Result<Option<Preview>, Failure> {
        // The command line may name a private or hidden environment file. The cluster file must not
        // get its rights.
        let project = Project::of(cluster);
        let files: &dyn Files = if self.git.is_some() {
            self.files()
        } else {
            &project
        };
        let mut findings = Findings::default();
        let (root, unreadable) = load_from(files, cluster, &mut findings.sources);
        findings.diagnostics.extend(unreadable);
        if let Some(error) = findings.hide_stray_values(cluster, root) {
            findings.diagnostics.push(error);
            findings.show(console);
            return Ok(None);
        }
        let input_args = input_args.only_variables_of(&findings.sources.parse(root).file());
        load_modules(files, cluster, root, &mut findings);
        let (inputs, input_errors) =
            input_args.read_with(&mut findings.sources, &|path, sources| match &self.git {
                Some(git) if !git.is_outside(path) => load_from(git, path, sources),
                _ => load(path, sources),
            });
        findings.diagnostics.extend(input_errors);
        let mut placeholders = Vec::new();
        if findings.has_errors() {
            // This also hides the secrets in the parameter files.
            let found = kit_compiler::check_with(&mut findings.sources, root, &inputs);
            findings.add(found);
        } else {
            match Preview::compile(root, inputs, (files, cluster), &mut findings) {
                Ok(preview) => return Ok(Some(preview)),
                Err(keys) => placeholders = keys,
            }
        }
        // An error on standard error has nowhere to be reported.
        let _ = writeln!(console.err(), "{label} does not compile:");
        findings.show(console);
        if !placeholders.is_empty() {
            let _ = writeln!(
                console.err(),
                "note: {} had placeholder values; --metadata SNAPSHOT.json gives the real ones",
                printable_line(&placeholders.join(", "))
            );
        }
        Ok(None)
    }
}

/// Parses `PATH`, `REVISION:PATH` or `REVISION`.
fn parse(argument: &str) -> Result<(Option<GitRevision>, Option<PathBuf>), Failure> {
    let path = Path::new(argument);
    let (revision, path) = match argument.split_once(':') {
        // A pull request can add a file with the name of a revision.
        parts if path.symlink_metadata().is_ok() => {
            let revision = parts.map_or(argument, |(revision, _)| revision);
            if argument.starts_with(['.', '/']) || GitRevision::open(revision).is_err() {
                return Ok((None, Some(path.to_owned())));
            }
            let argument = printable_line(argument);
            return Err(Failure::new(
                codes::NO_GIT_REVISION,
                format!("`{argument}` is both a path and a revision"),
            )
            .with_help(format!(
                "write `./{argument}` for the path, or the hash of the commit for the revision"
            )));
        }
        Some((revision, path)) => (revision, Some(path)),
        // A pull request may have deleted the file.
        None if is_kit_or_parameters(path) => return Ok((None, Some(path.to_owned()))),
        None => (argument, None),
    };
    let git = GitRevision::open(revision).map_err(|error| {
        let (argument, revision) = (printable_line(argument), printable_line(revision));
        let message = format!(
            "`{argument}` is not a file, and revision `{revision}` cannot be read: {error}"
        );
        Failure::new(codes::NO_GIT_REVISION, message)
    })?;
    let path = path.map(|path| git.path_of(path));
    Ok((Some(git), path))
}
