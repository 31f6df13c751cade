//! An operator's access to machines, through the commands that a cloud runs on them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{Address, MachineId, MachineState, Provider as _};
use kit_system::engine_proxy::{self, Dialer};
use kit_system::process::{Input, RootCommand};
use kit_system::{AnyError, private_directory};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncRead, DuplexStream};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::{CloudError, CloudMachine, CloudProvider, CloudResult, Exec};
use crate::{AccessError, MachineAccess, Shell, Transport};

/// Command that connects its standard input and output to the machine's Docker Engine.
/// `docker -H ssh://…` runs it, too.
const DIAL_ENGINE: [&str; 3] = ["docker", "system", "dial-stdio"];

/// Maximum size of a command's output: twice that of a controller's event log.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;

/// The machines of one cluster.
pub(super) struct CloudAccess {
    machines: Machines,
    /// The directory of each socket that leads to a Docker Engine, and the task that serves it.
    proxies: Mutex<BTreeMap<Address, (TempDir, JoinSet<()>)>>,
}

#[derive(Clone)]
struct Machines {
    cluster: String,
    provider: Arc<CloudProvider>,
    /// The machine that each member had at the last look. A request to Docker has three seconds, and
    /// a slow cloud needs them for a listing.
    last_running: Arc<Mutex<BTreeMap<Address, CloudMachine>>>,
}

impl CloudAccess {
    pub(super) fn new(cluster: &str, provider: Arc<CloudProvider>) -> Self {
        let cluster = cluster.to_owned();
        Self {
            machines: Machines {
                cluster,
                provider,
                last_running: Arc::default(),
            },
            proxies: Mutex::default(),
        }
    }
}

impl Machines {
    fn exec(&self) -> CloudResult<&dyn Exec> {
        let exec = self.provider.cloud.exec();
        exec.ok_or_else(|| CloudError::unsupported("commands on machines"))
    }

    /// Returns the newest machine of a member, if it runs.
    async fn running(&self, member: &Address) -> Result<CloudMachine, AccessError> {
        let result = self.find_running(member).await;
        let mut last_running = self.last_running.lock();
        match &result {
            Ok(machine) => last_running.insert(member.clone(), machine.clone()),
            Err(_) => last_running.remove(member),
        };
        result
    }

    async fn find_running(&self, member: &Address) -> Result<CloudMachine, AccessError> {
        let provider = &self.provider;
        let (claim, machines) =
            tokio::join!(provider.cluster_claim(&self.cluster), provider.machines());
        let claim = claim?;
        let claim = claim.ok_or_else(|| format!("cluster {} does not exist", self.cluster))?;
        let generation = |machine: &CloudMachine| {
            let owner = machine
                .owner(&claim.uid)
                .filter(|it| it.address == *member && machine.has_run);
            Some(owner?.generation)
        };
        match machines?
            .into_iter()
            .filter(|it| generation(it).is_some())
            .max_by_key(generation)
        {
            Some(machine) if machine.state == MachineState::Running => Ok(machine),
            Some(machine) => Err(format!("{} {} is not running", machine.noun, machine.id).into()),
            None => Err("machine not found".into()),
        }
    }
}

/// The Docker Engine of a member's current machine.
struct MemberEngine {
    machines: Machines,
    member: Address,
}

impl MemberEngine {
    async fn last_running(&self) -> Result<CloudMachine, AccessError> {
        let last_running = self.machines.last_running.lock().get(&self.member).cloned();
        match last_running {
            Some(machine) => Ok(machine),
            None => self.machines.running(&self.member).await,
        }
    }
}

impl Dialer for MemberEngine {
    async fn machine(&self) -> Result<String, AnyError> {
        Ok(self.last_running().await?.id.to_string())
    }

    async fn dial(&self, stream: DuplexStream) -> Result<(), AnyError> {
        let (mut requests, mut answers) = tokio::io::split(stream);
        let (machine, exec) = (self.last_running().await?, self.machines.exec()?);
        let result = exec.run(&machine, &DIAL_ENGINE, &mut requests, &mut answers);
        Ok(result.await.inspect_err(|_| {
            self.machines.last_running.lock().remove(&self.member);
        })?)
    }
}

#[async_trait]
impl Transport for CloudAccess {
    async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        let machine = self.machines.running(member).await?;
        let mut input: Box<dyn AsyncRead + Send + Unpin> = match command.input {
            Input::Bytes(bytes) => Box::new(bytes),
            Input::File(path) => Box::new(tokio::fs::File::open(path).await?),
        };
        let limit = command.output_limit.unwrap_or(MAX_OUTPUT_BYTES) as usize;
        // A slice does not grow, so a machine cannot fill this computer's memory.
        let mut output = std::io::Cursor::new(vec![0; limit].into_boxed_slice());
        self.machines
            .exec()?
            .run(&machine, &command.arguments(), &mut input, &mut output)
            .await?;
        let length = usize::try_from(output.position()).unwrap_or_default();
        Ok(output.get_ref()[..length].to_vec())
    }
}

#[async_trait]
impl MachineAccess for CloudAccess {
    async fn check_running(&self, member: &Address) -> Result<(), AccessError> {
        self.machines.running(member).await.map(drop)
    }

    fn connect_time(&self) -> std::time::Duration {
        self.machines
            .exec()
            .map(Exec::start_time)
            .unwrap_or_default()
    }

    async fn engine_socket(&self, member: &Address) -> Result<PathBuf, AccessError> {
        let socket = |directory: &TempDir| directory.path().join("docker.sock");
        let mut proxies = self.proxies.lock();
        // A task ends with its event loop.
        if let Some((directory, task)) = proxies.get_mut(member)
            && task.try_join_next().is_none()
        {
            return Ok(socket(directory));
        }
        let directory = private_directory::temporary()?;
        let (path, mut task) = (socket(&directory), JoinSet::new());
        let engine = MemberEngine {
            machines: self.machines.clone(),
            member: member.clone(),
        };
        task.spawn(engine_proxy::serve(engine, UnixListener::bind(&path)?));
        proxies.insert(member.clone(), (directory, task));
        Ok(path)
    }

    async fn shells(&self) -> Result<BTreeMap<MachineId, Shell>, AccessError> {
        let (exec, machines) = (
            self.machines.exec()?,
            self.machines.provider.machines().await?,
        );
        Ok(machines
            .iter()
            .map(|it| (it.id.clone(), exec.shell(it)))
            .collect())
    }
}
