//! An operator's connection to one cluster: its provider, and the route to its Swarm.

mod candidates;
pub(crate) mod clusters;
pub(crate) mod credentials;
mod logins;
pub(crate) mod manager;
pub(crate) mod reach;
pub(crate) mod remote_files;
mod search;
pub(crate) mod simulated;
mod swarm_secrets;
mod transport;
mod unavailable;
mod via;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{Context, StateDirectory};
use kit_model::{Address, Now, Policy};
use kit_provider::{Bootstrap, MachineAccess, Registry, Revision};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::ssh::SshLogin;
use kit_system::{OperatorError, ResultExt as _, codes};
use parking_lot::Mutex;
use strum::EnumDiscriminants;

use self::manager::Manager;
use self::simulated::SimulatedCloud;
use self::transport::RemoteManager;
use crate::{Operator, Result};

/// The open ends of a [`Route`].
#[derive(EnumDiscriminants)]
#[strum_discriminants(name(Route), vis(pub))]
#[strum_discriminants(doc = "The way from this process to the Swarm of a cluster.")]
#[allow(
    clippy::large_enum_variant,
    reason = "an operator has one, in an `Arc`"
)]
pub(crate) enum Endpoints {
    /// The cloud and the Swarm are files on this computer. The controllers run in a `kitc apply`
    /// here.
    Simulated(SimulatedCloud),
    /// This machine is a manager. It cannot reach the other machines.
    OnManager(Manager),
    /// An SSH tunnel leads to one manager. Commands on the others go through it, or through logins
    /// of the provider.
    ThroughManager(RemoteManager),
    /// The provider reaches each machine, as with containers and hosts.
    Direct(Arc<dyn MachineAccess>),
    /// Only the provider's API answers. That is enough to create, recover and destroy a cluster,
    /// but not to change it.
    ProviderOnly {
        providers: &'static Registry,
        /// Why the last attempt to connect failed, for each manager.
        errors: Mutex<BTreeMap<Address, String>>,
    },
}

impl Route {
    /// True if this process can read the files of controllers on other machines, and run `kitc`
    /// there.
    #[must_use]
    pub const fn reaches_other_machines(self) -> bool {
        matches!(self, Self::ThroughManager | Self::Direct)
    }
}

impl Operator {
    /// Returns the cluster's directory on this machine.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the directory of `member`'s controller on this machine. For a controller on another
    /// machine, it has copies.
    #[must_use]
    pub fn member_directory(&self, member: &Address) -> PathBuf {
        self.directory.join("members").join(member.as_str())
    }

    /// Opens [`Self::member_directory`], and creates a missing one.
    pub(crate) fn open_member_directory(&self, member: &Address) -> Result<StateDirectory> {
        let directory = self.member_directory(member);
        let what = format!("cannot create {}", directory.display());
        StateDirectory::open(directory).context(codes::STATE_UNREADABLE, what)
    }

    /// Returns the way to the Swarm.
    #[must_use]
    pub fn route(&self) -> Route {
        Route::from(&*self.endpoints)
    }

    /// Returns the one manager whose Docker Engine this connection reaches: the chosen one, or
    /// another one while that does not answer.
    #[must_use]
    pub fn manager(&self) -> Option<&Address> {
        match &*self.endpoints {
            Endpoints::OnManager(manager) => Some(&manager.member),
            Endpoints::ThroughManager(remote) => Some(remote.current()),
            _ => None,
        }
    }

    /// True if the controller of `member` can run in this process.
    #[must_use]
    pub fn can_run_controller(&self, member: &Address) -> bool {
        self.controller_context(member).is_ok()
    }

    /// Returns the interfaces for a controller of `member` in this process.
    pub(crate) fn controller_context(&self, member: &Address) -> Result<Context> {
        match &*self.endpoints {
            Endpoints::Simulated(cloud) => Ok(cloud.context_of(member)),
            Endpoints::OnManager(Manager {
                engine, machine, ..
            }) if self.manager() == Some(member) => Ok(Context {
                cluster: self.cluster.clone(),
                provider: Arc::clone(&self.provider),
                detector: Arc::clone(engine) as _,
                swarm: Arc::clone(engine) as _,
                store: Arc::clone(engine) as _,
                host: Arc::new(machine.clone()),
                clock: Arc::new(SystemClock),
            }),
            _ => Err(OperatorError::new(
                codes::NOT_A_MANAGER,
                format!("this machine is not the manager {member}"),
            )),
        }
    }

    /// Returns the limits for this cluster's controllers.
    #[must_use]
    pub fn policy(&self) -> Policy {
        match &*self.endpoints {
            Endpoints::Simulated(cloud) => cloud.policy.clone(),
            // The update of a host has seven waits, and each ends with an observation.
            _ => Policy {
                observe_changes_every: self.has_hosts().then_some(Duration::from_millis(500)),
                ..Policy::default()
            },
        }
    }

    /// Returns the time. Its wall clock is that of the managers, because the times in their files
    /// are.
    #[must_use]
    pub fn now(&self) -> Now {
        let ahead_ms = match &*self.endpoints {
            Endpoints::ThroughManager(remote) => remote.tunnel.ahead_ms(),
            Endpoints::Direct(machines) => machines.clock_ahead_ms(),
            Endpoints::Simulated(_) | Endpoints::OnManager(_) | Endpoints::ProviderOnly { .. } => 0,
        };
        let now = SystemClock.now();
        Now {
            wall: now.wall.with_skew(ahead_ms),
            ..now
        }
    }

    /// Returns the time between two observations while an operator creates or recovers the cluster.
    pub(crate) fn poll_interval(&self) -> Duration {
        let pace = self.provider.listing_pace();
        // The managers share the request limits of a cloud's account.
        if pace.is_limited() || self.route() == Route::ProviderOnly {
            pace.shortest.max(Duration::from_secs(2))
        } else {
            Duration::from_millis(500)
        }
    }

    /// Returns the time that a login to a machine may need, if that is long.
    pub(crate) fn connect_time(&self) -> Duration {
        self.machines()
            .map_or(Duration::ZERO, MachineAccess::connect_time)
    }

    /// Returns the creation of the cluster, unless this connection leads to a manager.
    pub(crate) fn creation(&self) -> Option<&dyn Bootstrap> {
        self.bootstrap
            .as_deref()
            .filter(|_| self.route() != Route::ThroughManager)
    }

    /// Gives the first revision to the controller of `member`, which runs on this machine. It
    /// stores it once the Swarm is initialized.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn cache_first_revision(&self, member: &Address, revision: &Revision) -> Result<()> {
        let state = self.open_member_directory(member)?;
        let stored = state
            .revisions()
            .put_revision(&revision.spec.revision, &revision.bytes)
            .await;
        stored.with_code(codes::STATE_UNREADABLE)
    }

    /// Returns the login to the manager in use, if it was found through the provider.
    #[must_use]
    pub fn found_login(&self) -> Option<SshLogin> {
        match &*self.endpoints {
            Endpoints::ThroughManager(remote) => remote.tunnel.found_login(),
            _ => None,
        }
    }

    /// Returns the provider's own access to each machine.
    #[must_use]
    pub fn machines(&self) -> Option<&dyn MachineAccess> {
        match &*self.endpoints {
            Endpoints::Direct(machines) => Some(&**machines),
            _ => None,
        }
    }

    /// Returns the login to the host of a member. None for machines that Kit created.
    #[must_use]
    pub fn login(&self, member: &Address) -> Option<SshLogin> {
        self.machines()?.login(member)
    }

    /// Returns this machine, which must be a manager.
    pub(crate) fn this_manager(&self) -> Result<&Manager> {
        match &*self.endpoints {
            Endpoints::OnManager(manager) => Ok(manager),
            _ => Err(OperatorError::new(
                codes::NOT_A_MANAGER,
                "this machine is not a manager",
            )),
        }
    }
}
