//! Provider plugins on this computer: their directory, their secrets, and the operator's consent.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::sync::LazyLock;

use kit_graph::{Instance, Properties, SecretText};
use kit_plugin::{Caller, Plugin, Program};
use kit_provider::{CloudProvider, Credentials, ProviderDefinition, invalid_settings};
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes};
use parking_lot::Mutex;

/// Environment variable with the SHA-256 of each plugin that may run, with commas between them.
const ALLOW_VARIABLE: &str = "KIT_ALLOW_PLUGIN";

/// File in a program's directory that records the consent.
const CONSENT_FILE: &str = "allowed";

/// Directory for the plugins of a controller.
const MANAGER_DIRECTORY: &str = "/var/lib/kit/plugins";

/// The provider of all plugins.
pub(crate) const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: kit_graph::PLUGIN,
    has_tokens: false,
    // The operator who committed the program has consented.
    for_manager: |cluster, credentials| {
        let directory = match rustix::process::geteuid().is_root() {
            true => MANAGER_DIRECTORY.into(),
            false => user_directory()?,
        };
        let (name, provider) = (&cluster.name, &cluster.provider);
        let plugin = Plugin::new(name, provider, Caller::Manager, credentials, directory);
        Ok(CloudProvider::for_manager(
            plugin.ok_or_else(|| no_program(provider))?,
        ))
    },
    for_operator: |cluster, settings| {
        let plugin = for_operator(cluster, &ProviderDefinition::instance(settings)?)?;
        Ok(CloudProvider::for_operator(cluster, plugin))
    },
    hosts: None,
    data_source: None,
    rebalance_recommendation: None,
};

/// The state of this command. A provider is opened far from its arguments, and often.
#[derive(Default)]
struct Session {
    secrets: Mutex<BTreeMap<String, SecretText>>,
    credentials: Credentials,
    fields_of_file: Mutex<Properties>,
    /// Hashes about which the operator was asked.
    prompted: Mutex<BTreeSet<String>>,
}

static SESSION: LazyLock<Session> = LazyLock::new(Session::default);

/// Adds secrets of this command, by name. A plugin gets only those in its provider's fields.
pub(crate) fn add_secrets(secrets: &BTreeMap<String, SecretText>) {
    let mut all = SESSION.secrets.lock();
    all.extend(secrets.clone());
    SESSION.credentials.set(all.clone().into_iter().collect());
}

/// Sets fields that replace the stored ones of a provider, until the file is compiled. A file may
/// need committed parameters for its other fields, and the stored program may no longer work.
pub(crate) fn set_fields_of_file(fields: Properties) {
    *SESSION.fields_of_file.lock() = fields;
}

/// Returns the plugin of `provider`, once the operator has consented.
pub(crate) fn for_operator(cluster: &str, provider: &Instance) -> Result<Plugin, OperatorError> {
    let mut provider = provider.clone();
    for (name, value) in SESSION.fields_of_file.lock().iter() {
        provider.properties.insert(name.clone(), value.clone());
    }
    let provider = &provider;
    require_consent(provider)?;
    let (credentials, directory) = (SESSION.credentials.clone(), user_directory()?);
    let plugin = Plugin::new(cluster, provider, Caller::Operator, credentials, directory);
    plugin.ok_or_else(|| no_program(provider))
}

/// Fails if `provider` has a program that the operator does not allow. Asks on a terminal.
pub(crate) fn require_consent(provider: &Instance) -> Result<(), OperatorError> {
    let Some(text) = provider.plugin() else {
        return Ok(());
    };
    let program = Program::new(text, &user_directory()?);
    let (sha256, consent) = (program.sha256(), program.directory().join(CONSENT_FILE));
    let allowed = env::var(ALLOW_VARIABLE).unwrap_or_default();
    // Plans and `kit.lock` have this prefix.
    let is_named = |hash: &str| hash.trim().trim_start_matches("sha256:") == sha256;
    if allowed.split(',').any(is_named) || consent.is_file() {
        return Ok(());
    }
    program.install().at_path(&program.path())?;
    if SESSION.prompted.lock().insert(sha256.to_owned()) && is_confirmed(&program) {
        return atomic_file::replace_private(&consent, b"").at_path(&consent);
    }
    // Some callers show only the message, so it has all that a person needs.
    let why = format!(
        "the provider is a plugin that you have not allowed to run. Read {}, and then confirm on a terminal, or set {ALLOW_VARIABLE}={sha256}",
        program.path().display()
    );
    Err(OperatorError::new(codes::NOT_CONFIRMED, why))
}

fn is_confirmed(program: &Program) -> bool {
    let (input, mut errors) = (std::io::stdin(), std::io::stderr());
    if !input.is_terminal() || !errors.is_terminal() {
        return false;
    }
    let question = format!(
        "The provider is a plugin that you have not run before. It runs with your rights on this computer,\n\
         and as root on the managers.\n  program: {}\n  SHA-256: {}\nType `yes` to allow it: ",
        program.path().display(),
        program.sha256()
    );
    let mut answer = String::new();
    errors.write_all(question.as_bytes()).is_ok()
        && input.read_line(&mut answer).is_ok()
        && answer.trim() == "yes"
}

/// Returns the directory for the plugins of this user. It is not in the state directory, because a
/// repository could bring that with a consent in it.
fn user_directory() -> Result<PathBuf, OperatorError> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let in_home = env::home_dir().map(|home| home.join(".local/state"));
    match state.into_iter().chain(in_home).find(|it| it.is_absolute()) {
        Some(state) => Ok(state.join("kit/plugins")),
        None => Err(OperatorError::new(
            codes::STATE_UNREADABLE,
            "a plugin needs a directory: set HOME or XDG_STATE_HOME to an absolute path",
        )),
    }
}

fn no_program(provider: &Instance) -> OperatorError {
    invalid_settings(&provider.kind, "the field `plugin` has no program")
}
