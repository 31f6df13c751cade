//! Inputs of a file: parameters, secrets and answers of data sources.

mod secrets;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Args;
use itertools::Itertools as _;
use kit_compiler::{InputSource, Inputs, PUBLIC_PARAMETERS, ParameterValue, Sources};
use kit_lang::ast::{self, Decl};
use kit_lang::{Diagnostic, MAX_DIAGNOSTICS, SourceId, Span};

use crate::input::find_files::is_kit;
use crate::input::load::{cluster_file_of, load};
use crate::{Failure, codes, files};

/// Prefix of the environment variables that set parameters.
const VARIABLE_PREFIX: &str = "KIT_PARAM_";

const HEADING: &str = "Inputs";

/// Options for the inputs of a file.
#[derive(Clone, Default, Args)]
pub(crate) struct InputArgs {
    /// Set a parameter; may be repeated. Lists, maps and records are JSON: 'zones=["a", "b"]'
    #[arg(long, help_heading = HEADING, value_name = "NAME=VALUE", value_parser = assignment)]
    set: Vec<String>,

    /// Read parameters from a file: .kit (lines such as `size = 6`), .toml or .json; may be
    /// repeated
    ///
    /// Precedence, highest first: --secret, --set, environment variables KIT_PARAM_NAME, --params,
    /// the environment file. Later files override earlier ones. A file with secrets must be readable only by its owner.
    /// Environment variables for unknown parameters are ignored. Variables and private files set only
    /// secrets, booleans, numbers below 1000, and the parameters in KIT_PUBLIC_PARAMS=NAME,...
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    params: Vec<PathBuf>,

    /// Read a secret parameter: NAME=@FILE, NAME=env:VARIABLE, or NAME=@- for standard input; may
    /// be repeated
    ///
    /// One line break at the end of the text is removed.
    #[arg(long, help_heading = HEADING, value_name = "NAME=FROM")]
    secret: Vec<String>,

    /// Read the answers of all data sources from a snapshot, without a network
    #[arg(long, help_heading = HEADING, value_name = "SNAPSHOT.json")]
    metadata: Option<PathBuf>,

    /// The only parameters that environment variables may set, if the inputs are for many files.
    /// None for all.
    #[arg(skip)]
    declared: Option<BTreeSet<String>>,
}

/// Form that the value of an option must have.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub(crate) struct Expected(pub(crate) &'static str);

/// Checks that an argument has the form NAME=VALUE. The compiler checks name and value.
pub(crate) fn assignment(text: &str) -> Result<String, Expected> {
    match text.split_once('=') {
        Some((name, _)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err(Expected("NAME=VALUE, such as size=4")),
    }
}

/// Function that reads a file into the sources, such as [`load`].
type Load<'l> = dyn Fn(&Path, &mut Sources) -> (SourceId, Option<Diagnostic>) + 'l;

impl InputArgs {
    /// Returns a hash of the options `--set`. None without any.
    pub(crate) fn hash_of_set(&self) -> Option<String> {
        (!self.set.is_empty()).then(|| kit_graph::sha256_hex(self.set.join("\n").as_bytes()))
    }

    /// Returns the inputs of a command that has no `--secret`.
    pub(crate) fn without_secrets(
        set: Vec<String>,
        params: Vec<PathBuf>,
        metadata: Option<PathBuf>,
    ) -> Self {
        Self {
            set,
            params,
            metadata,
            ..Self::default()
        }
    }

    /// Returns true if neither an option nor an environment variable gives an input.
    pub(crate) fn is_empty(&self) -> bool {
        self.first_option().is_none() && self.variables().next().is_none()
    }

    /// Returns the name of an option that gives an input, if there is one.
    pub(crate) fn first_option(&self) -> Option<&'static str> {
        let options = [
            ("--params", self.params.is_empty()),
            ("--set", self.set.is_empty()),
            ("--secret", self.secret.is_empty()),
            ("--metadata", self.metadata.is_none()),
        ];
        options
            .into_iter()
            .find_map(|(name, is_empty)| (!is_empty).then_some(name))
    }

    /// Fails if an option gives an input to a command without a file. It would select no cluster.
    pub(crate) fn check_unused(&self) -> Result<(), Failure> {
        let Some(option) = self.first_option() else {
            return Ok(());
        };
        let failure = Failure::wrong_usage(codes::WRONG_CLUSTER, format!("{option} needs a file"));
        Err(failure.with_help("name the cluster file or the environment file after the command"))
    }

    /// Returns an error for each file of `--params` that names another cluster file than `cluster`,
    /// whose source is `root`.
    pub(crate) fn other_environments(&self, cluster: &Path, root: SourceId) -> Vec<Diagnostic> {
        let error = |path: &PathBuf| {
            let own = cluster_file_of(path)
                .filter(|own| own.canonicalize().ok() != cluster.canonicalize().ok())?;
            let [path, own] = [path, &own].map(|path| files::display_path(path));
            let message = format!("{path} is an environment of {own}, and not of this file");
            Some(Diagnostic::error(
                codes::WRONG_CLUSTER,
                Span::from_bytes(root, 0..0),
                message,
            ))
        };
        self.params.iter().filter_map(error).collect()
    }

    /// Returns the inputs without the environment variables for parameters that `file` does not
    /// declare. They are for other files.
    pub(crate) fn only_variables_of(mut self, file: &ast::File) -> Self {
        let names = file.declarations().filter_map(|one| match one {
            Decl::Param(param) => Some(param.name()?.text().to_owned()),
            _ => None,
        });
        self.declared = Some(names.collect());
        self
    }

    fn variables(&self) -> impl Iterator<Item = (String, OsString)> {
        variables().filter(|(variable, _)| {
            let declared = self.declared.as_ref();
            declared.is_none_or(|names| names.contains(&parameter_of(variable)))
        })
    }

    /// Returns the files of `--params`.
    pub(crate) fn parameter_files(&self) -> &[PathBuf] {
        &self.params
    }

    /// Returns the inputs with an environment file, which all others override.
    pub(crate) fn with_environment(mut self, path: &Path) -> Self {
        self.params.insert(0, path.to_owned());
        self
    }

    /// Returns the inputs without any environment variable.
    pub(crate) fn without_variables(mut self) -> Self {
        self.declared = Some(BTreeSet::new());
        self
    }

    /// True if the given parameters replace all of the committed revision.
    pub(crate) fn replaces_all(&self) -> bool {
        !self.params.is_empty()
    }

    /// Returns a shell command that runs `subcommand` with `file` and these inputs. It repeats the
    /// environment variables that set one of the file's `parameters`, except secret ones.
    pub(crate) fn command(
        &self,
        subcommand: &str,
        file: &Path,
        parameters: &[ParameterValue],
    ) -> String {
        let is_public = |variable: &str| {
            let parameter = parameters
                .iter()
                .find(|parameter| parameter.name == parameter_of(variable));
            parameter.is_some_and(|it| {
                it.source == Some(InputSource::Variable) && !has_secret(&it.value)
            })
        };
        let public = std::env::var_os(PUBLIC_PARAMETERS);
        let mut words = Vec::from_iter(
            public.map(|names| format!("{PUBLIC_PARAMETERS}={}", shell_word(names))),
        );
        for (variable, value) in variables().filter(|(variable, _)| is_public(variable)) {
            words.push(format!("{variable}={}", shell_word(value)));
        }
        words.push(format!("kitc {subcommand} {}", shell_word(file)));
        words.extend(options("--params", &self.params));
        words.extend(options("--set", &self.set));
        words.extend(options("--secret", &self.secret));
        words.extend(options("--metadata", self.metadata.as_slice()));
        words.join(" ")
    }

    /// Reads all inputs, and returns them with their errors. Options override environment
    /// variables, which override files.
    pub(crate) fn read(&self, sources: &mut Sources) -> (Inputs, Vec<Diagnostic>) {
        self.read_with(sources, &load)
    }

    /// Like [`Self::read`], with another function that reads the parameter files.
    pub(crate) fn read_with(
        &self,
        sources: &mut Sources,
        load: &Load<'_>,
    ) -> (Inputs, Vec<Diagnostic>) {
        let mut inputs = Inputs::new();
        if self.declared.is_some() {
            inputs.skip_conditions_of_secrets();
        }
        let mut found = read_params(&self.params, &mut inputs, sources, load);
        for (variable, value) in self.variables() {
            match value.into_string() {
                Ok(value) => {
                    let source = sources.next_id();
                    inputs.variable(sources, &variable, &parameter_of(&variable), &value);
                    inputs.keep_secret(sources, source);
                }
                Err(_) => {
                    let source = sources.add(variable.as_str(), "");
                    let message = format!("environment variable {variable} is not valid UTF-8");
                    found.push(Diagnostic::error(
                        codes::UNREADABLE,
                        Span::from_bytes(source, 0..0),
                        message,
                    ));
                }
            }
        }
        for assignment in &self.set {
            found.extend(inputs.set(sources, assignment).err().map(|errors| *errors));
        }
        found.extend(secrets::read(&self.secret, &mut inputs, sources));
        if let Some(path) = &self.metadata {
            found.extend(read_snapshot(path, &mut inputs, sources));
        }
        (inputs, found)
    }
}

/// Reads the names of the public parameters, and then parameter files. Later ones override earlier
/// ones. Returns their errors.
pub(crate) fn read_params(
    paths: &[PathBuf],
    inputs: &mut Inputs,
    sources: &mut Sources,
    load: &Load<'_>,
) -> Vec<Diagnostic> {
    inputs.declare_public(public_parameters());
    let mut found = Vec::new();
    for path in paths {
        let (source, unreadable) = load(path, sources);
        match unreadable {
            Some(unreadable) => {
                sources.hide_all(source);
                found.push(unreadable);
            }
            None => {
                let mut errors = parameters(inputs, sources, path, source);
                if files::has_secrets(path) {
                    inputs.keep_secret(sources, source);
                }
                // The first errors of a generated file are enough.
                errors.truncate(MAX_DIAGNOSTICS);
                if !errors.is_empty() {
                    // The file may contain secrets, so diagnostics must not quote it.
                    sources.hide_all(source);
                    found.extend(errors);
                }
            }
        }
    }
    found
}

/// Reads the answers of data sources from a snapshot. Returns its errors.
fn read_snapshot(path: &Path, inputs: &mut Inputs, sources: &mut Sources) -> Vec<Diagnostic> {
    match load(path, sources) {
        (_, Some(unreadable)) => vec![unreadable],
        (source, None) => inputs.snapshot(sources, source).err().unwrap_or_default(),
    }
}

/// Formats an option once for each of its values, for a shell.
fn options(name: &str, values: &[impl AsRef<OsStr>]) -> impl Iterator<Item = String> {
    values
        .iter()
        .map(move |value| format!("{name} {}", shell_word(value)))
}

/// True if a value is a secret, or contains one.
fn has_secret(value: &kit_graph::Value) -> bool {
    let properties = kit_graph::Properties::from_iter([(String::new(), value.clone())]);
    let mut names = BTreeSet::new();
    kit_graph::secrets_in(&properties, &mut names);
    !names.is_empty()
}

/// Quotes an argument for a shell, unless it is plain like `size=9` or `leader@60s+30s`.
pub(crate) fn shell_word(argument: impl AsRef<OsStr>) -> String {
    let text = &*argument.as_ref().to_string_lossy();
    let is_plain = kit_system::process::is_plain(text, "=@+/:,");
    shlex::try_quote(text)
        .ok()
        .filter(|_| !is_plain)
        .map_or_else(|| text.to_owned(), Into::into)
}

/// Returns the environment variables that set parameters, sorted by name to make runs reproducible.
fn variables() -> impl Iterator<Item = (String, OsString)> {
    let ours =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    ours.filter(|(name, _)| name.len() > VARIABLE_PREFIX.len() && name.starts_with(VARIABLE_PREFIX))
        .sorted()
}

/// Returns the parameters whose values may be printed, although their source is private.
fn public_parameters() -> Vec<String> {
    let listed = std::env::var(PUBLIC_PARAMETERS).unwrap_or_default();
    let names = listed.split([',', ' ']).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// True for the name of an environment variable that sets a parameter which is not public.
pub(crate) fn is_private_variable(variable: &str) -> bool {
    variable.starts_with(VARIABLE_PREFIX) && !public_parameters().contains(&parameter_of(variable))
}

/// Returns the parameter of an environment variable: `KIT_PARAM_SSH_KEY` sets `ssh_key`. Names with
/// lower-case letters are kept.
fn parameter_of(variable: &str) -> String {
    let name = variable.strip_prefix(VARIABLE_PREFIX).unwrap_or(variable);
    if name.contains(|letter: char| letter.is_lowercase()) {
        name.to_owned()
    } else {
        name.to_lowercase()
    }
}

/// Reads a parameter file. The extension selects the format: `.kit`, `.toml`, otherwise JSON.
fn parameters(
    inputs: &mut Inputs,
    sources: &mut Sources,
    path: &Path,
    source: SourceId,
) -> Vec<Diagnostic> {
    let private = files::is_private(path);
    if is_kit(path) {
        inputs.params_in_kit(sources, source, private);
        Vec::new()
    } else {
        inputs
            .params_file(sources, source, private)
            .err()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_name_parameters() {
        assert_eq!(parameter_of("KIT_PARAM_SSH_KEY"), "ssh_key");
        assert_eq!(parameter_of("KIT_PARAM_sshKey"), "sshKey");
    }
}
