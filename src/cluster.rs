//! Options that select a cluster, and the connection to it.

pub(crate) mod addresses;
pub(crate) mod change;
pub(crate) mod committed;
pub(crate) mod compile;
pub(crate) mod data_jobs;
pub(crate) mod data_moves;
pub(crate) mod expect;
pub(crate) mod hosts;
pub(crate) mod notices;
pub(crate) mod remote;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use kit_graph::{Cluster, ClusterKey, Graph, SecretText, Secrets};
use kit_model::{Kitc, RevisionId};
use kit_operator::{Clusters, OpenCluster, Operator, SimulatedCloud, is_simulated, key_of};
use kit_provider::Revision;
use kit_system::OperatorError;
use kit_system::codes::NO_CLUSTER;
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::ssh::{SshLogin, SshTunnel};

use crate::cluster::committed::{Committed, CommittedLookup};
use crate::cluster::compile::FileCluster;
use crate::cluster::remote::ThroughManager;
use crate::input::arguments::{InputArgs, shell_word};
use crate::input::load::cluster_file_of;
use crate::input::{Input, environment};
use crate::output::printable::printable_line;
use crate::output::suggestions::Suggestions;
use crate::providers::PROVIDERS;
use crate::state_directory::default_state_directory;
use crate::{Console, Failure, codes, files};

/// File in a cluster's state directory that names the `.kit` file that was applied last.
const CLUSTER_FILE: &str = "file";

/// File next to it, with the revision that this `.kit` file had then, and a hash of its `--set`.
const APPLIED_REVISION: &str = "file-revision";

/// Options that select a cluster and how to reach it.
#[derive(Default, Args)]
pub(crate) struct ClusterArgs {
    /// Select a cluster by name, if this machine has several
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,

    /// Directory for the state of clusters on this machine [env: KIT_STATE_DIR] [default:
    /// .kit/clusters]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,

    /// New key for a cluster that has none yet. The first change stores it.
    #[arg(skip)]
    new_key: OnceCell<ClusterKey>,

    /// Given secrets, by fingerprint.
    #[arg(skip)]
    secrets: OnceCell<Secrets>,

    /// Connect through this manager over SSH. On EC2, kitc finds one by default
    #[arg(long, value_name = "ssh://USER@MANAGER")]
    via: Option<String>,

    /// Set once `via` was compared with the machines of its cluster.
    #[arg(skip)]
    via_checked: OnceCell<()>,

    /// Connection to a manager, opened on first use.
    #[arg(skip)]
    manager: ThroughManager,

    /// Connection to hosts, opened on first use.
    #[arg(skip)]
    open: OpenCluster,

    /// True if the command does not search for a manager.
    #[arg(skip)]
    is_provider_only: bool,
}

/// Options that select a cluster by its file or by its name. `IS_FIRST`: the command has no other
/// positional arguments.
#[derive(Args)]
pub(crate) struct AnyCluster<const IS_FIRST: bool = true> {
    /// Cluster file or environment file; not needed if this machine has only one cluster
    #[arg(long = (!IS_FIRST).then_some("file"), hide = !IS_FIRST)]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    #[command(flatten)]
    pub(crate) cluster_args: ClusterArgs,
}

/// Options that select the cluster of a command with other positional arguments; see
/// [`crate::command_line::parse`].
pub(crate) type ClusterOfCommand = AnyCluster<false>;

impl ClusterArgs {
    /// Returns the operator for the cluster of `graph`. Creates the cluster's state on this machine
    /// if it is missing.
    pub(crate) async fn create_operator(&self, graph: &Graph) -> Result<Operator, Failure> {
        self.same(&graph.cluster.name)?;
        self.check_via(|it| it.of_graph(graph).ok()?).await?;
        let operator = match self.through_manager(&graph.cluster).await? {
            Some(operator) => operator,
            None => self.operator_of(self.clusters().create(graph)?).await,
        };
        self.store_key(graph).await?;
        Ok(operator)
    }

    /// Returns `operator`, through a manager if it needs one.
    async fn operator_of(&self, operator: Operator) -> Operator {
        if self.is_provider_only {
            operator
        } else {
            self.manager.find(operator).await
        }
    }

    async fn if_exists(&self, operator: Option<Operator>) -> Option<Operator> {
        Some(self.operator_of(operator?).await)
    }

    /// Returns the operator that works through a manager of the cluster, whether that is chosen or
    /// found.
    async fn manager_operator(&self, cluster: &Cluster) -> Result<Option<Operator>, Failure> {
        Ok(self
            .at(cluster)
            .await?
            .filter(|operator| operator.manager().is_some() || self.via.is_some()))
    }

    /// Adds the fingerprints of the secrets to the graph, so that a changed secret creates a new
    /// revision. A secret that is not given keeps its committed fingerprint.
    pub(crate) async fn with_fingerprints(
        &self,
        graph: Graph,
        secrets: &BTreeMap<String, SecretText>,
        committed: Option<&Committed>,
    ) -> Result<Graph, Failure> {
        let names = graph.secrets();
        if names.is_empty() {
            return Ok(graph);
        }
        let before = committed
            .map(|committed| committed.graph.fingerprints.clone())
            .unwrap_or_default();
        // A snapshot of data sources contains no secrets.
        let is_parameter = |name: &&&str| !name.starts_with("meta.");
        let unknown = names
            .iter()
            .filter(is_parameter)
            .find(|name| !secrets.contains_key(**name) && !before.contains_key(**name));
        if let (Some(name), Some(committed)) = (unknown, committed) {
            let why = format!(
                "secret `{name}` must be given again: {} does not use it, so its value was not stored",
                committed.label()
            );
            let parameter = name.split(['.', '[']).next().unwrap_or_default();
            let failure = Failure::new(codes::SECRET_NOT_KEPT, why);
            return Err(failure.with_help(format!("add --secret {parameter}=@FILE")));
        }
        let stored = match self.manager_operator(&graph.cluster).await? {
            // Only a new fingerprint needs the key.
            _ if secrets.is_empty() => Some(ClusterKey::new(Default::default())),
            Some(operator) => operator.swarm_key().await?,
            None => self.stored_key(&graph).await?,
        };
        let key = match stored {
            Some(key) => key,
            None => {
                // The Swarm lacks the key of this machine if no manager was reachable when the
                // cluster was created.
                let own = key_of(&graph.cluster.name, self.state_directory())?;
                let new = own.map_or_else(kit_operator::new_key, Ok)?;
                self.new_key.get_or_init(|| new).clone()
            }
        };
        let graph = graph.with_fingerprints(&key, secrets, &before);
        let of = |(name, secret): (&String, &SecretText)| {
            Some((graph.fingerprints.get(name)?.clone(), secret.clone()))
        };
        self.secrets
            .get_or_init(|| secrets.iter().filter_map(of).collect());
        Ok(graph)
    }

    /// Returns the given secrets, by fingerprint.
    pub(crate) fn secrets(&self) -> Secrets {
        self.secrets.get().cloned().unwrap_or_default()
    }

    /// Returns the cluster key from this machine or, for a real cluster, from its Swarm.
    async fn stored_key(&self, graph: &Graph) -> Result<Option<ClusterKey>, Failure> {
        let key = key_of(&graph.cluster.name, self.state_directory())?;
        if key.is_none()
            && let Some(operator) = self.clusters().of_graph(graph)?
        {
            return Ok(operator.swarm_key().await?);
        }
        Ok(key)
    }

    /// Copies the cluster key from this machine to the initialized Swarm, so that a secret has the
    /// same fingerprint on managers.
    pub(crate) async fn share_key(&self, operator: &Operator) -> Result<(), OperatorError> {
        match key_of(operator.cluster(), self.state_directory())? {
            Some(key)
                if operator.manager().is_none()
                    || operator.is_swarm_key_sealed().await?.is_none() =>
            {
                operator.store_swarm_key(&key).await
            }
            _ => Ok(()),
        }
    }

    /// Stores the new key, if the fingerprints of `graph` needed one. Call it before the graph is
    /// committed.
    pub(crate) async fn store_key(&self, graph: &Graph) -> Result<(), Failure> {
        let Some(key) = self.new_key.get() else {
            return Ok(());
        };
        match self.manager_operator(&graph.cluster).await? {
            Some(operator) => operator.store_swarm_key(key).await?,
            None => kit_operator::store_key(&graph.cluster.name, self.state_directory(), key)?,
        }
        Ok(())
    }

    /// Returns the operator for the cluster of `graph`. None if the cluster does not exist yet.
    pub(crate) async fn find_operator(&self, graph: &Graph) -> Result<Option<Operator>, Failure> {
        self.same(&graph.cluster.name)?;
        self.check_via(|it| it.of_graph(graph).ok()?).await?;
        if let Some(operator) = self.through_manager(&graph.cluster).await? {
            return Ok(Some(operator));
        }
        Ok(self.if_exists(self.clusters().of_graph(graph)?).await)
    }

    async fn at(&self, cluster: &Cluster) -> Result<Option<Operator>, Failure> {
        if let Some(operator) = self.through_manager(cluster).await? {
            return Ok(Some(operator));
        }
        Ok(self.if_exists(self.clusters().of_cluster(cluster)?).await)
    }

    /// Returns the operator of the cluster in a file. None if the cluster does not exist yet, or
    /// its name is not known.
    async fn of_file(&self, file: &FileCluster) -> Result<Option<Operator>, Failure> {
        let Some(name) = self.cluster.as_ref().or(file.name.as_ref()) else {
            return Ok(None);
        };
        self.check_via(|it| it.of_graph(file.graph.as_ref()?).ok()?)
            .await?;
        if let Some(provider) = &file.provider {
            let known = self
                .at(&Cluster {
                    name: name.clone(),
                    provider: provider.clone(),
                    leader: None,
                })
                .await?;
            // The hosts that were applied last come first: the file's may depend on committed
            // parameters.
            let Some(graph) = file
                .graph
                .as_ref()
                .filter(|graph| graph.cluster.name == *name)
            else {
                return Ok(known);
            };
            if let Some(operator) = known.filter(|_| !self.clusters().has_other_hosts(graph))
                && operator
                    .cluster_claim()
                    .await
                    .is_ok_and(|claim| claim.is_some())
            {
                return Ok(Some(operator));
            }
            return self.find_operator(graph).await;
        }
        Ok(self
            .named(Some(name))
            .await?
            .ok()
            .filter(|operator| operator.cluster() == name))
    }

    /// Returns the committed revision of the cluster in a file.
    pub(crate) async fn committed(&self, file: &FileCluster) -> Result<CommittedLookup, Failure> {
        use kit_system::codes::{DESTROYED, NOT_FORMED};
        let Some(operator) = self.of_file(file).await? else {
            return Ok(CommittedLookup::Nothing);
        };
        Ok(match operator.last_known_graph().await {
            Ok(graph) => CommittedLookup::Found(Box::new(Committed::new(graph))),
            Err(error)
                if [
                    NOT_FORMED,
                    DESTROYED,
                    kit_model::Condition::StoreLost.code(),
                ]
                .contains(&error.code) =>
            {
                CommittedLookup::Nothing
            }
            Err(error) => CommittedLookup::Unreadable(error),
        })
    }

    /// Selects a cluster, as `--cluster` does.
    pub(crate) fn select(&mut self, name: String) {
        self.cluster = Some(name);
    }

    /// Returns the value of `--cluster`.
    pub(crate) fn selected(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Returns the same options, without the connections that were opened with them.
    pub(crate) fn reopened(&self) -> Self {
        Self {
            cluster: self.cluster.clone(),
            state_dir: self.state_dir.clone(),
            via: self.via.clone(),
            ..Self::default()
        }
    }

    /// True if an option selects a cluster.
    pub(crate) const fn is_given(&self) -> bool {
        self.cluster.is_some() || self.state_dir.is_some() || self.via.is_some()
    }

    /// Returns the value of `--via`.
    pub(crate) fn via(&self) -> Option<&str> {
        self.via.as_deref()
    }

    /// Returns the directory for the state of clusters.
    pub(crate) fn state_directory(&self) -> &Path {
        self.state_dir
            .as_deref()
            .unwrap_or_else(|| default_state_directory())
    }

    /// Returns the clusters of this machine.
    pub(crate) fn clusters(&self) -> Clusters<'_> {
        Clusters {
            directory: self.state_directory(),
            providers: &PROVIDERS,
            open: &self.open,
        }
    }

    fn same(&self, of_file: &str) -> Result<(), Failure> {
        match self.cluster.as_ref().filter(|name| *name != of_file) {
            None => Ok(()),
            Some(name) => Err(Failure::wrong_usage(
                codes::WRONG_CLUSTER,
                format!("the file defines cluster {of_file}, but --cluster names {name}"),
            )),
        }
    }

    /// Returns the operator for the selected cluster, or for the only one.
    pub(crate) async fn operator(&self) -> Result<Operator, Failure> {
        Ok(self.named(self.cluster.as_deref()).await??)
    }

    /// Returns the operator for the cluster of `input`, or else [`Self::operator`]. The file only
    /// identifies the cluster: other errors in it do not matter, and only the parameters that the name
    /// depends on are needed.
    async fn operator_for(
        &self,
        input: Option<Input>,
        console: &mut Console,
    ) -> Result<Operator, Failure> {
        let Some(input) = input else {
            return self.operator().await;
        };
        let cluster = input.cluster(console)?;
        environment::check_name(&input.file, cluster.name.as_deref())?;
        if let Some(name) = &cluster.name {
            self.same(name)?;
        }
        if let Some(operator) = self.of_file(&cluster).await? {
            return Ok(operator);
        }
        let file = &files::display_path(&input.file);
        Err(match self.cluster.as_ref().or(cluster.name.as_ref()) {
            Some(name) if cluster.provider.is_none() => {
                let why = format!(
                    "cannot read the provider's settings of cluster {name}: a parameter has no value, or a data source does not answer"
                );
                Failure::new(NO_CLUSTER, why)
                    .with_help(format!("`{}` shows which", Kitc::PlanFile(file.into())))
            }
            Some(name) => {
                let directory = files::display_path(self.state_directory());
                Failure::new(
                    NO_CLUSTER,
                    format!("cluster {name} does not exist in {directory}"),
                )
                .with_help(format!(
                    "`{}` creates it; --state-dir DIR selects another state directory",
                    Kitc::ApplyFile(file.into())
                ))
            }
            None => Failure::new(
                NO_CLUSTER,
                format!("the cluster name in `{file}` cannot be determined"),
            )
            .with_help(format!(
                "add --cluster NAME, or name an environment file; `{}` shows errors",
                Kitc::CheckFile(file.into())
            )),
        })
    }

    /// Returns the operator for the cluster `name`, or for the only one. The inner error explains
    /// why there is none.
    async fn named(&self, name: Option<&str>) -> Result<Result<Operator, OperatorError>, Failure> {
        if name.is_some() {
            self.check_via(|it| it.find(name).ok()).await?;
        }
        if self.via.is_some()
            && let Some(operator) = self.manager().await?
        {
            let name = operator.cluster();
            // The machine may lie about its cluster, too.
            self.check_via(|it| it.find(Some(name)).or_else(|_| it.find(None)).ok())
                .await?;
            return Ok(Ok(operator));
        }
        match self.clusters().find(name) {
            // The cluster of a manager has no directory here.
            Ok(simulated)
                if simulated.is_simulated()
                    && Path::new(BOOT_DOCUMENT).exists()
                    && let Ok(Some(real)) = self.manager().await =>
            {
                Ok(Ok(real))
            }
            Ok(operator) => Ok(Ok(self.operator_of(operator).await)),
            Err(error) if error.code == NO_CLUSTER => Ok(self.manager().await?.ok_or(error)),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails if this machine cannot run clusters on `provider`.
    pub(crate) async fn check_provider(&self, provider: &str) -> Result<(), Failure> {
        match self.clusters().check_provider(provider) {
            Ok(()) if is_simulated(provider) => self.check_no_via(),
            // The connection follows once the file has said whose address that is.
            Ok(()) if self.via.is_some() => Ok(()),
            // Connect now: the committed revision is read through the manager.
            Ok(()) => self.manager().await.map(|_| ()),
            Err(_) if self.manager().await?.is_some() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the operator that connects through a manager: the one in `--via`, or this machine if
    /// it is a manager.
    pub(crate) async fn manager(&self) -> Result<Option<Operator>, Failure> {
        self.manager
            .chosen(
                self.via.as_deref(),
                self.cluster.as_deref(),
                self.state_directory(),
            )
            .await
    }

    /// Refuses a `--via` that the cluster's file or provider knows as another machine than a
    /// manager, and warns of an unknown one. `open` returns the cluster without the help of `--via`.
    async fn check_via(
        &self,
        open: impl FnOnce(Clusters<'_>) -> Option<Operator>,
    ) -> Result<(), Failure> {
        let (Some(via), None) = (&self.via, self.via_checked.get()) else {
            return Ok(());
        };
        let Some(known) = open(self.clusters()).filter(|it| !it.is_simulated()) else {
            return Ok(());
        };
        if !Box::pin(known.confirms_manager(&SshLogin::parse(via)?)).await? {
            let cluster = printable_line(known.cluster());
            let _ = writeln!(
                std::io::stderr(),
                "warning: cannot confirm that {via} is a manager of {cluster}; Kit believes that machine"
            );
        }
        self.via_checked.get_or_init(|| ());
        Ok(())
    }

    fn check_no_via(&self) -> Result<(), Failure> {
        let Some(via) = &self.via else { return Ok(()) };
        let why =
            format!("the file defines a simulated cluster, but --via names a real machine: {via}");
        Err(Failure::wrong_usage(codes::WRONG_CLUSTER, why))
    }

    async fn through_manager(&self, cluster: &Cluster) -> Result<Option<Operator>, Failure> {
        let provider = &cluster.provider.kind;
        if is_simulated(provider) {
            return self.check_no_via().map(|()| None);
        }
        self.check_via(|it| it.of_cluster(cluster).ok()?).await?;
        let Some(operator) = self.manager().await? else {
            return Ok(None);
        };
        let (of_manager, name) = (operator.cluster(), &cluster.name);
        // This machine may run the machines of one cluster and be a manager of another one.
        let is_unrelated_manager = self.via.is_none()
            && self.clusters().check_provider(provider).is_ok()
            && !Path::new(BOOT_DOCUMENT).exists();
        if of_manager != name && is_unrelated_manager {
            return Ok(None);
        }
        if of_manager != name {
            return Err(Failure::wrong_usage(
                codes::WRONG_CLUSTER,
                format!(
                    "the file defines cluster {name}, but the manager belongs to cluster {of_manager}"
                ),
            ));
        }
        Ok(Some(operator))
    }

    /// Remembers that `file` has the committed `revision`. After an error, suggested commands lack
    /// the file, and `--watch` commits nothing at its next start.
    pub(crate) fn remember_file(&self, cluster: &str, input: &Input, revision: &RevisionId) {
        if let Ok(file) = input.file.canonicalize() {
            let directory = self.clusters().directory_of(cluster);
            let applied = format!(
                "{revision} {}",
                input.input_args.hash_of_set().unwrap_or_default()
            );
            let _ = kit_system::private_directory::create(&directory);
            let _ = files::write_atomically(&directory.join(APPLIED_REVISION), applied.as_bytes())
                .and_then(|()| {
                    files::write_atomically(
                        &directory.join(CLUSTER_FILE),
                        file.as_os_str().as_encoded_bytes(),
                    )
                });
        }
    }

    /// Returns the committed revision that `input` had last, if this machine has applied no other
    /// file since, and no other `--set` that this one would undo.
    pub(crate) fn applied_revision(&self, cluster: &str, input: &Input) -> Option<RevisionId> {
        let path = self.clusters().directory_of(cluster).join(APPLIED_REVISION);
        let applied = std::fs::read_to_string(path).ok()?;
        let (revision, set) = applied.split_once(' ')?;
        let is_same = self.remembered_file(cluster)?.canonicalize().ok()?
            == input.file.canonicalize().ok()?
            && input.input_args.hash_of_set().is_none_or(|own| own == set);
        is_same.then(|| RevisionId::new(revision))
    }

    /// Returns the file that `cluster` was changed with last from this machine, if it still exists.
    fn remembered_file(&self, cluster: &str) -> Option<PathBuf> {
        let path = self.clusters().directory_of(cluster).join(CLUSTER_FILE);
        let file = PathBuf::from(std::fs::read_to_string(path).ok()?);
        let here = std::env::current_dir().ok()?;
        file.exists().then(|| {
            file.strip_prefix(here)
                .map(Path::to_path_buf)
                .unwrap_or(file)
        })
    }

    /// Returns the words that select `cluster` in suggested commands. `file` is that of this command.
    pub(crate) fn suggestions(&self, cluster: &str, file: Option<&Path>) -> Suggestions {
        let file = file.filter(|file| !files::is_stdio(file));
        let via = self
            .via
            .iter()
            .map(|via| format!(" --via {}", shell_word(via)));
        let directory = self.state_dir.iter();
        let directory = directory.map(|path| format!(" --state-dir {}", files::quoted_path(path)));
        let needs_name =
            self.cluster.is_some() || self.via.is_none() && !self.clusters().is_only(cluster);
        Suggestions {
            is_environment: file.and_then(cluster_file_of).is_some(),
            file: (file.map(Path::to_path_buf))
                .or_else(|| self.remembered_file(cluster))
                .map(|file| files::quoted_path(&file)),
            via: via.collect(),
            state_dir: directory.collect(),
            cluster: needs_name.then(|| shell_word(cluster)),
        }
    }

    /// Returns the simulated cluster of `file`, or else the selected or the only one.
    pub(crate) fn simulated(
        &self,
        file: Option<PathBuf>,
        console: &mut Console,
    ) -> Result<SimulatedCloud, Failure> {
        let mut name = self.cluster.clone();
        if let Some(file) = file {
            let of_file = Input::new(file.clone(), InputArgs::default())
                .cluster(console)?
                .name;
            environment::check_name(&file, of_file.as_deref())?;
            let unknown = || {
                Failure::new(
                    NO_CLUSTER,
                    "the file does not determine the cluster's name: use --cluster NAME",
                )
            };
            self.same(name.insert(of_file.ok_or_else(unknown)?))?;
        }
        Ok(self.clusters().find_simulated(name.as_deref())?)
    }
}

impl<const IS_FIRST: bool> AnyCluster<IS_FIRST> {
    /// Opens the SSH tunnel of `--via` for a recovery, and clears the option: the cluster is then
    /// observed through its provider. Hosts need no tunnel.
    pub(crate) async fn open_tunnel(&mut self) -> Result<Option<SshTunnel>, Failure> {
        let args = &mut self.cluster_args;
        args.is_provider_only = true;
        if let Some(via) = &args.via {
            let (cluster, directory) = (args.cluster.as_deref(), args.state_directory());
            if args
                .manager
                .on_hosts(via, cluster, directory)
                .await?
                .is_some()
            {
                return Ok(None);
            }
        }
        Ok(self
            .cluster_args
            .via
            .take()
            .map(|to| SshTunnel::open(&to))
            .transpose()?)
    }

    /// Returns the operator for the cluster.
    pub(crate) async fn operator(&self, console: &mut Console) -> Result<Operator, Failure> {
        if self.file.is_none() {
            self.input_args.check_unused()?;
        }
        let operator = self
            .cluster_args
            .operator_for(self.input(), console)
            .await?;
        console.suggestions = self
            .cluster_args
            .suggestions(operator.cluster(), self.file.as_deref());
        Ok(operator)
    }

    /// Like [`Self::operator`], and prints the cluster's name, for output that lacks it.
    pub(crate) async fn announced(&self, console: &mut Console) -> Result<Operator, Failure> {
        let operator = self.operator(console).await?;
        writeln!(console.err(), "Cluster {}", operator.title())?;
        Ok(operator)
    }

    /// Like [`Self::announced`], but prints nothing for a real cluster.
    pub(crate) async fn announced_if_simulated(
        &self,
        console: &mut Console,
    ) -> Result<Operator, Failure> {
        let operator = self.operator(console).await?;
        if operator.is_simulated() {
            writeln!(console.err(), "Cluster {}", operator.title())?;
        }
        Ok(operator)
    }

    /// Returns the file with its inputs. None if no file was given.
    pub(crate) fn input(&self) -> Option<Input> {
        Some(Input::new(self.file.clone()?, self.input_args.clone()))
    }

    /// Returns the committed revision of the cluster, or else that of the file.
    pub(crate) async fn desired_revision(
        &self,
        operator: &Operator,
        console: &mut Console,
    ) -> Result<DesiredRevision, Failure> {
        let (graph, is_committed) = match (operator.last_known_graph().await, self.input()) {
            (Ok(graph), _) => (graph, true),
            (Err(_), Some(file)) => (
                file.cluster_graph(&self.cluster_args, console).await?,
                false,
            ),
            (Err(_), None) => {
                let why = format!(
                    "this machine does not know the committed revision of {}",
                    operator.cluster()
                );
                return Err(Failure::new(NO_CLUSTER, why)
                    .with_help("add the cluster's file to the command"));
            }
        };
        Ok(DesiredRevision {
            revision: Revision::of(&graph)?,
            graph,
            is_committed,
        })
    }
}

/// Desired revision of a cluster.
pub(crate) struct DesiredRevision {
    pub(crate) revision: Revision,
    pub(crate) graph: Graph,
    /// True if it is the last known committed revision, false if it comes from the file.
    pub(crate) is_committed: bool,
}
