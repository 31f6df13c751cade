//! Creation of machines.
//!
//! Without tokens, a creation first creates a machine that does not run, then lists all, and starts its
//! own only if no other one has its member, IP address or volume. Of two concurrent creations, the
//! later one sees the earlier one, so at most one starts. A late first request leaves only an
//! unfinished machine, and a late start finds none once the next creation has discarded it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use kit_graph::{Script, SecretText, Value};
use kit_model::{
    Authority, BootDisk, BootDocument, ClusterUid, Epoch, ErrorClass, MachineId, MachineRequest,
    MachineState, OwnershipTags,
};
use kit_system::machine::{ENGINE_STATE, JOIN_PORT, PROGRAM_PATH};
use kit_system::own_program::own_sha256;

use super::addresses::IpReservation;
use super::host_key::HostKey;
use super::listing::{holder, no_such_machine};
use super::provider::change;
use super::{
    CloudError, CloudMachine, CloudProvider, CloudResource, CloudResult, CloudVolume, Launch,
    Object, Power, Tokens,
};
use crate::user_data::{Program, UserData};
use crate::{labels, own_ssh_port};

/// Maximum number of listings in one creation. It needs two, and one more for each machine of a
/// concurrent request.
const MAX_ROUNDS: usize = 8;

impl Launch<'_> {
    /// Returns the machine's host name, such as `managers-m1`.
    #[must_use]
    pub fn host_name(&self) -> String {
        self.boot.address.host_name()
    }

    /// Returns the directory for its volume: that of its ensemble, or else Docker's.
    #[must_use]
    pub fn mount_point(&self) -> &str {
        self.boot.data.as_deref().unwrap_or(ENGINE_STATE)
    }

    /// Returns its user data: a shell script of at most `max_bytes`, without secrets of the cluster.
    ///
    /// # Errors
    /// If the script is larger.
    pub fn user_data(&self, max_bytes: usize) -> CloudResult<String> {
        let user_data = UserData {
            boot: &self.boot,
            program: self.program,
            managers: &self.program_urls,
            setup: self.setup,
            ssh_port: own_ssh_port(self.fields),
            revision: self.revision.as_deref(),
        };
        let host_key = self.host_key.as_ref().map_or("", SecretText::expose);
        match user_data.render(max_bytes.saturating_sub(host_key.len())) {
            // The key comes first, so that an operator can log in after any error.
            Ok(script) => Ok(script.replacen('\n', &format!("\n{host_key}"), 1)),
            Err(why) => Err(CloudError::fatal("UserDataTooLong", why.to_string())),
        }
    }
}

/// State in which a creation leaves its machine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// It has never run. The former machine of its member may have its IP address and its volume.
    Reserved,
    Running,
}

/// A request for a machine, with the objects that it refers to.
struct Creation<'a> {
    uid: &'a ClusterUid,
    request: &'a MachineRequest,
    network: &'a CloudResource,
    resources: &'a Resources,
    volume: Option<CloudVolume>,
    setup: Option<Script>,
    program: Option<Program>,
}

impl CloudProvider {
    /// Creates a machine with one request.
    pub(super) async fn run_machine(
        &self,
        cloud: &dyn Tokens,
        uid: &ClusterUid,
        request: &MachineRequest,
        authority: Authority,
    ) -> CloudResult {
        // The claim is the write that begins generation 0. Its writer need not wait for the earlier
        // requests of another process.
        let authority = match authority {
            Authority::Operator if self.own_claim.lock().as_ref() == Some(uid) => {
                Authority::Lease(Epoch(0))
            }
            other => other,
        };
        // Most scripts have no runtime field, and a thousand launches need no listing then.
        let setup = match resolved_setup(request, &[]) {
            Err(_) => resolved_setup(request, &self.resources(uid).await?)?,
            Ok(setup) => setup,
        };
        let (program, revision) = (program_of(request)?, self.revision_for(&request.boot));
        let user_data = UserData {
            boot: &request.boot,
            program: program.as_ref(),
            managers: &self.program_urls(&request.boot, request.ip),
            setup: setup.as_ref(),
            ssh_port: own_ssh_port(&request.machine.properties),
            revision: revision.as_deref(),
        };
        change(
            "run machine",
            cloud.run_machine(uid, request, authority, user_data),
        )
        .await
    }

    pub(super) async fn create_machine(
        &self,
        uid: &ClusterUid,
        request: &MachineRequest,
        goal: Goal,
    ) -> CloudResult {
        // At once, so that a slow cloud leaves time in the lease for the changes.
        let (resources, volume, machines) = tokio::try_join!(
            self.resources(uid),
            self.volume_for(uid, request),
            self.machines()
        )?;
        let mut first_listing = Some(machines);
        let creation = Creation {
            uid,
            request,
            network: network_of(request, &resources)?,
            resources: &resources,
            volume,
            setup: resolved_setup(request, &resources)?,
            program: program_of(request)?,
        };
        let (mut reservation, mut error) = (None, None);
        for _ in 0..MAX_ROUNDS {
            let machines = match first_listing.take() {
                Some(machines) => machines,
                None => self.machines().await?,
            };
            let own = creation.own_machine(&machines)?;
            match own.filter(|machine| machine.has_run) {
                // It may be prepared, and not started yet.
                Some(own) if own.state == MachineState::Stopped && goal == Goal::Running => {
                    return change("start machine", self.cloud.power(own, Power::Start)).await;
                }
                Some(_) => return Ok(()),
                None => {}
            }
            match (error.take(), own) {
                (Some(error), None) => return Err(error),
                // What a failed creation has left must not count as a successor.
                (Some(CloudError::Refused(error)), Some(own))
                    if goal == Goal::Reserved
                        && matches!(error.class, ErrorClass::Fatal | ErrorClass::Capacity) =>
                {
                    self.delete(Object::Machine(own)).await?;
                    return Err(CloudError::Refused(error));
                }
                _ => {}
            }
            let ip = match request.ip.or_else(|| own?.requested_ip()) {
                Some(ip) => ip,
                None => reservation.insert(self.free_ip(&creation, &machines)?).ip,
            };
            if goal == Goal::Running
                && let Err(conflict) = creation.check_exclusive(ip, &machines)
            {
                let Some(own) = own else { return Err(conflict) };
                // The next round chooses another IP address, or returns the conflict.
                self.delete(Object::Machine(own)).await?;
            } else if let Some(stray) = creation.stray(ip, &machines) {
                self.delete(Object::Machine(stray)).await?;
            } else if let Some(own) = own {
                return match goal {
                    Goal::Running => self.finish_machine(own, &self.launch(&creation, ip)).await,
                    Goal::Reserved if own.state == MachineState::Stopped => Ok(()),
                    // The cloud may still find that it has no capacity.
                    Goal::Reserved => Err(CloudError::not_yet(
                        "MachineState",
                        format!("{} {} is being created", own.noun, own.id),
                    )),
                };
            } else {
                let launch = self.with_host_key(self.launch(&creation, ip))?;
                // An error may come from a concurrent request with the same name, or after the
                // creation. The next listing shows that.
                error = change("create machine", self.cloud.create_machine(&launch))
                    .await
                    .err();
            }
        }
        let why = format!(
            "other processes create machines for {} at the same time",
            request.address
        );
        Err(CloudError::not_yet("Contended", why))
    }

    async fn finish_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        let result = async {
            change(
                "prepare machine",
                self.cloud.prepare_machine(machine, launch),
            )
            .await?;
            change("start machine", self.cloud.power(machine, Power::Start)).await
        };
        let result = result.await;
        if result.as_ref().is_err_and(CloudError::is_lasting) {
            match self.machine(&launch.boot.uid, &machine.id).await? {
                // A concurrent request has started it.
                Some(machine) if machine.has_run && !machine.is_off() => return Ok(()),
                Some(machine) if machine.has_run => {}
                // It may be damaged, so the next attempt needs a new one. If this fails, the
                // planner discards it.
                Some(machine) => drop(self.delete(Object::Machine(&machine)).await),
                None => {}
            }
        }
        // The usual end of a call in a cloud whose requests take longer than a lease.
        result.map_err(|error| match error {
            CloudError::NotSent(why) => CloudError::NotSent(format!(
                "{why}; {} {} exists, and its creation continues",
                machine.noun, machine.id
            )),
            error => error,
        })
    }

    fn launch<'a>(&self, creation: &'a Creation<'_>, ip: IpAddr) -> Launch<'a> {
        let Creation { uid, request, .. } = *creation;
        let ownership = OwnershipTags::of_machine(uid, request);
        let mut labels = labels::of_machine(&ownership, request);
        labels.insert(labels::IP.to_owned(), ip.to_string());
        let mut boot = request.boot.clone();
        boot.disk = creation.volume.as_ref().and_then(|volume| {
            Some(BootDisk {
                serial: self.cloud.disk_serial(&request.machine, volume)?,
                device: None,
                bytes: volume.bytes,
                is_new: !labels::has_flag(&volume.labels, labels::FORMED),
            })
        });
        Launch {
            object: self.new_object(ownership, labels),
            fields: &request.machine.properties,
            network: creation.network,
            resources: creation.resources,
            ip,
            volume: creation.volume.as_ref(),
            setup: creation.setup.as_ref(),
            revision: self.revision_for(&boot),
            secrets: self.secrets().filter(|_| boot.seed),
            program_urls: self.program_urls(&boot, Some(ip)),
            program: creation.program.as_ref(),
            host_key: None,
            boot,
        }
    }

    /// Returns the URLs at which the other managers serve the `kitc` of this one.
    fn program_urls(&self, boot: &BootDocument, ip: Option<IpAddr>) -> Vec<String> {
        if !self.is_on_manager {
            return self.first_manager_urls(boot);
        }
        let sha256 = own_sha256().ok();
        let managers = boot.manager_ips.iter().filter(|other| Some(**other) != ip);
        let url = |manager: &IpAddr| Some(program_url(*manager, sha256?));
        managers.filter_map(url).collect()
    }

    /// Adds a new host key, if operators log in with SSH.
    fn with_host_key<'a>(&self, mut launch: Launch<'a>) -> CloudResult<Launch<'a>> {
        if self.cloud.ssh_user().is_some() {
            let key = HostKey::generate()?;
            let label = [(labels::HOST_KEY.to_owned(), key.public)].into();
            let label = labels::encode(label, self.cloud.max_label_length());
            launch.object.labels.extend(label);
            launch.host_key = Some(key.script);
        }
        Ok(launch)
    }

    async fn volume_for(
        &self,
        uid: &ClusterUid,
        request: &MachineRequest,
    ) -> CloudResult<Option<CloudVolume>> {
        if !request.boot.has_volume {
            return Ok(None);
        }
        let mut volumes = self.volumes(uid).await?;
        volumes.retain(|(owner, volume)| owner.address == request.address && volume.is_in_use());
        match volumes
            .into_iter()
            .max_by_key(|(owner, _)| owner.generation)
        {
            Some((_, volume)) => Ok(Some(volume)),
            None => {
                let why = format!("the volume of {} does not exist yet", request.address);
                Err(CloudError::not_yet("NoSuchVolume", why))
            }
        }
    }

    fn free_ip(
        &self,
        creation: &Creation<'_>,
        machines: &[CloudMachine],
    ) -> CloudResult<IpReservation<'_>> {
        let mut taken = BTreeSet::clone(&creation.request.reserved_ips);
        for machine in machines {
            taken.extend(machine.ips.iter().copied().chain(machine.requested_ip()));
        }
        let network = creation.network;
        let ip = network
            .subnet
            .and_then(|subnet| self.reserved_ips.choose(subnet, &taken));
        ip.ok_or_else(|| {
            let why = format!(
                "the subnet of network {} has no free IP address",
                network.name
            );
            CloudError::refused(ErrorClass::Quota, "NoFreeAddress", why)
        })
    }

    /// Starts or reboots a machine. Only its creation starts an unfinished one.
    pub(super) async fn power(
        &self,
        uid: &ClusterUid,
        id: &MachineId,
        power: Power,
    ) -> CloudResult {
        let machine = self.machine(uid, id).await?.filter(|it| it.has_run);
        let machine = machine.ok_or_else(|| no_such_machine(id))?;
        match (power, machine.state) {
            (Power::Start, MachineState::Running | MachineState::Pending) => Ok(()),
            (Power::Start, MachineState::Stopped) | (Power::Reboot, MachineState::Running) => {
                change("change power", self.cloud.power(&machine, power)).await
            }
            (_, state) => {
                let why = format!("{} {id} is in the state {state:?}", machine.noun);
                Err(CloudError::not_yet("MachineState", why))
            }
        }
    }
}

impl Creation<'_> {
    /// Returns the machine with the request's token.
    fn own_machine<'m>(
        &self,
        machines: &'m [CloudMachine],
    ) -> CloudResult<Option<&'m CloudMachine>> {
        let has_token = |machine: &&CloudMachine| {
            machine
                .owner(self.uid)
                .is_some_and(|it| it.token == self.request.token)
        };
        let machine = machines.iter().find(has_token);
        match machine {
            Some(machine) if machine.has_run && !self.has_requested(machine) => {
                let why = format!(
                    "{} was already created from another request",
                    machine.describe(self.uid)
                );
                Err(CloudError::fatal("TokenReused", why))
            }
            _ => Ok(machine),
        }
    }

    fn has_requested(&self, machine: &CloudMachine) -> bool {
        machine.labels.get(labels::REQUEST).map(String::as_str) == Some(self.request.hash.as_str())
    }

    /// Checks that no machine that has run or has another owner uses the IP address or the volume,
    /// or is that of the same member. A slot may have two machines.
    fn check_exclusive(&self, ip: IpAddr, machines: &[CloudMachine]) -> CloudResult {
        let Self { uid, request, .. } = *self;
        let conflict = |code, what: String, machine: &CloudMachine| {
            Err(CloudError::conflict(
                code,
                format!("{what} {}", machine.describe(uid)),
            ))
        };
        if let Some(subnet) = self
            .network
            .subnet
            .filter(|it| !matches!(ip, IpAddr::V4(ip) if it.contains(&ip)))
        {
            let why = format!("IP address {ip} is outside the subnet {subnet}");
            return Err(CloudError::fatal("InvalidAddress", why));
        }
        if let Some(volume) = &self.volume
            && let Some(holder) = holder(machines, uid, &volume.id)
        {
            return conflict(
                "VolumeInUse",
                format!("volume {} is in use by", volume.id),
                holder,
            );
        }
        for machine in machines.iter().filter(|it| !it.state.is_terminal()) {
            let has_ip = match machine.owner(uid) {
                None => machine.ips.contains(&ip) && machine.may_be_in(self.network),
                Some(_) if !machine.has_run => false,
                Some(owner)
                    if owner.address == request.address && owner.address.slot().is_none() =>
                {
                    return conflict(
                        "MachineExists",
                        "the member already has".to_owned(),
                        machine,
                    );
                }
                Some(_) => machine.requested_ip() == Some(ip) || machine.ips.contains(&ip),
            };
            if has_ip {
                return conflict(
                    "AddressInUse",
                    format!("IP address {ip} is in use by"),
                    machine,
                );
            }
        }
        Ok(())
    }

    /// Returns an unfinished machine of another request that a late start would turn into a rival.
    fn stray<'m>(&self, ip: IpAddr, machines: &'m [CloudMachine]) -> Option<&'m CloudMachine> {
        machines.iter().filter(|it| !it.has_run).find(|machine| {
            machine.owner(self.uid).is_some_and(|owner| {
                (owner.token != self.request.token || !self.has_requested(machine))
                    && (owner.address == self.request.address || machine.requested_ip() == Some(ip))
            })
        })
    }
}

pub(super) fn program_url(manager: IpAddr, sha256: &str) -> String {
    format!(
        "http://{}{PROGRAM_PATH}{sha256}",
        SocketAddr::new(manager, JOIN_PORT)
    )
}

fn program_of(request: &MachineRequest) -> CloudResult<Option<Program>> {
    Program::of(&request.machine)
        .map_err(|why| CloudError::fatal("InvalidMachine", why.to_string()))
}

type Resources = [(OwnershipTags, CloudResource)];

fn resource_at<'a>(resources: &'a Resources, address: &str) -> Option<&'a CloudResource> {
    let (_, resource) = resources
        .iter()
        .find(|(owner, _)| owner.address.as_str() == address)?;
    Some(resource)
}

fn network_of<'a>(
    request: &MachineRequest,
    resources: &'a Resources,
) -> CloudResult<&'a CloudResource> {
    let Some(Value::Ref(address)) = request.machine.properties.get("network") else {
        let why = "`network`: expected a reference to a network";
        return Err(CloudError::fatal("InvalidMachine", why));
    };
    resource_at(resources, address).ok_or_else(|| {
        CloudError::not_yet("NoSuchNetwork", format!("{address} does not exist yet"))
    })
}

/// Returns the `setup` of a machine, with the values of its runtime fields.
fn resolved_setup(request: &MachineRequest, resources: &Resources) -> CloudResult<Option<Script>> {
    let Some(Value::Script(script)) = request.machine.properties.get("setup") else {
        return Ok(None);
    };
    let live = |field: &str| {
        Some(
            resource_at(resources, field.strip_suffix(".id")?)?
                .id
                .clone(),
        )
    };
    script.resolve(&live).map(Some).map_err(|why| {
        CloudError::fatal(
            "InvalidScript",
            format!("the setup script cannot run: {why}"),
        )
    })
}
