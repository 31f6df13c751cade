//! Machines as EC2 instances. The private IP address of the network interface is the lock of a
//! member: EC2 gives it to one instance at a time, and keeps it until that instance is terminated.

use std::net::IpAddr;
use std::time::Instant;

use async_trait::async_trait;
use aws_sdk_ec2::operation::run_instances::builders::RunInstancesFluentBuilder;
use aws_sdk_ec2::types::{
    BlockDeviceMapping, EbsBlockDevice, EventCode, HttpTokensState,
    IamInstanceProfileSpecification, InstanceMarketOptionsRequest, InstanceMetadataEndpointState,
    InstanceMetadataOptionsRequest, InstanceNetworkInterfaceSpecification, InstanceType,
    MarketType, Placement, ResourceType, ShutdownBehavior, SpotInstanceType, SpotMarketOptions,
    SummaryStatus, VolumeType,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_graph::{Properties, Value};
use kit_model::{
    Address, Authority, BootDisk, BootDocument, CallError, ClusterUid, Console, DataDisk, Epoch,
    Kitc, MachineId, MachineRequest, ProviderError,
};
use kit_provider::user_data::UserData;
use kit_provider::{CloudError, CloudResult, CloudVolume};

use crate::cloud::Account;
use crate::cluster_claim;
use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::listing::{filter, of_tag};
use crate::policy::types_of;
use crate::references::{Attempt, gib, int, of_network, text};
use crate::requests::{done, send_request};
use crate::subnets::{Subnet, rotate};
use crate::tags;
use crate::volumes;

/// Maximum size of user data on EC2, before base64 encoding.
pub(crate) const MAX_USER_DATA_BYTES: usize = 16 << 10;

/// The resource type of machines.
const MACHINE: &str = "aws.Machine";

/// Attempts to choose an IP address in one call, if other machines take the chosen ones.
const MAX_ADDRESSES: usize = 4;

/// Default hop limit of the metadata service: containers on the machine get no token.
pub(crate) const HOP_LIMIT: i32 = 1;

/// Inputs for creating a machine.
pub(crate) struct InstanceLaunch<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) cluster: &'a str,
    pub(crate) uid: &'a ClusterUid,
    pub(crate) request: &'a MachineRequest,
    /// The authority of the request.
    pub(crate) authority: Authority,
    /// Its user data, without the disks.
    pub(crate) user_data: UserData<'a>,
}

/// False if the message of a denied call names another caller than the managers of `cluster`.
fn may_deny_managers(message: &str, cluster: &str) -> bool {
    // The caller is `arn:aws:sts::ACCOUNT:assumed-role/ROLE/INSTANCE`.
    let role = crate::cluster_claim::name(cluster);
    let caller = message.split_once("User: ");
    let caller = caller.and_then(|(_, rest)| rest.split(' ').next());
    caller.is_none_or(|arn| arn.split('/').nth(1) == Some(&role))
}

pub(crate) fn is_spot(machine: &Properties) -> bool {
    machine.get("spot") == Some(&Value::Bool(true))
}

/// Network interface of a new machine.
enum Interface {
    /// ID of a declared one, which outlives the machine.
    Declared(String),
    /// A new one, in the first subnet that has capacity.
    New {
        subnets: Vec<Subnet>,
        groups: Vec<String>,
    },
}

impl Interface {
    fn subnets(&self) -> &[Subnet] {
        match self {
            Self::Declared(_) => &[],
            Self::New { subnets, .. } => subnets,
        }
    }

    fn specification(
        &self,
        subnet: Option<&Subnet>,
        ip: Option<IpAddr>,
        machine: &Properties,
    ) -> InstanceNetworkInterfaceSpecification {
        let interface = InstanceNetworkInterfaceSpecification::builder().device_index(0);
        match self {
            Self::Declared(id) => interface.network_interface_id(id).build(),
            Self::New { groups, .. } => interface
                .set_subnet_id(subnet.map(|subnet| subnet.id.clone()))
                .set_groups(Some(groups.clone()))
                .set_private_ip_address(ip.map(|ip| ip.to_string()))
                .associate_public_ip_address(!matches!(
                    of_network(machine, "public_ips"),
                    Some(Value::Bool(false))
                ))
                .set_ipv6_address_count(subnet.filter(|subnet| subnet.has_ipv6).map(|_| 1))
                .delete_on_termination(true)
                .build(),
        }
    }
}

/// True if the file describes the root disk of a machine.
pub(crate) fn has_root_disk(machine: &Properties) -> bool {
    ["disk", "disk_type", "disk_key"]
        .iter()
        .any(|field| text(machine, field).is_some())
}

impl InstanceLaunch<'_> {
    pub(crate) async fn run(&self) -> CloudResult {
        let request = self.request;
        let machine = &request.machine.properties;
        if request.machine.kind != MACHINE {
            let why = format!(
                "the aws provider cannot create a machine of type {}",
                request.machine.kind
            );
            return Err(CloudError::fatal("UnknownKind", why));
        }
        let volume = self
            .volume(request.boot.has_volume.then(|| request.address.clone()))
            .await?;
        let interface = self.interface(volume.as_ref()).await?;
        let user_data = STANDARD.encode(self.user_data(volume).await?);
        let spot = is_spot(machine);
        let own = tags::of_machine(self.cluster, self.uid, request);
        let mut tagged = vec![tags::specification(ResourceType::Instance, own)];
        // EC2 refuses tags for an interface that exists already.
        if let Interface::New { .. } = interface {
            let tags = tags::of_listed_part(self.cluster, self.uid, &request.address);
            tagged.push(tags::specification(ResourceType::NetworkInterface, tags));
        }
        let part = tags::of_part(self.cluster, &request.address);
        tagged.push(tags::specification(ResourceType::Volume, part));
        let metadata = InstanceMetadataOptionsRequest::builder()
            .http_endpoint(InstanceMetadataEndpointState::Enabled)
            .http_tokens(HttpTokensState::Required)
            .http_put_response_hop_limit(int(machine, "metadata_hops").unwrap_or(HOP_LIMIT))
            .build();
        let own = request
            .boot
            .manager
            .then(|| cluster_claim::name(self.cluster));
        let profile = own.or_else(|| text(machine, "role").map(str::to_owned));
        let profile = profile.map(|name| {
            IamInstanceProfileSpecification::builder()
                .name(name)
                .build()
        });
        let placement = text(machine, "placement_group")
            .map(|group| Placement::builder().group_name(group).build());
        let launch = self
            .connection
            .writer
            .run_instances()
            .min_count(1)
            .max_count(1)
            .image_id(text(machine, "image").unwrap_or_default())
            .set_key_name(text(machine, "key").map(str::to_owned))
            .metadata_options(metadata)
            .set_iam_instance_profile(profile)
            .set_placement(placement)
            .set_block_device_mappings(self.root_disk().await?.map(|disk| vec![disk]))
            // A spot instance cannot be stopped.
            .instance_initiated_shutdown_behavior(if spot {
                ShutdownBehavior::Terminate
            } else {
                ShutdownBehavior::Stop
            })
            .set_instance_market_options(spot.then(|| {
                let once = SpotMarketOptions::builder()
                    .spot_instance_type(SpotInstanceType::OneTime)
                    .build();
                InstanceMarketOptionsRequest::builder()
                    .market_type(MarketType::Spot)
                    .spot_options(once)
                    .build()
            }))
            .user_data(user_data)
            .set_tag_specifications(Some(tagged));
        self.launch(&launch, &interface).await
    }

    /// Returns the network interface of the launch: the declared one, which outlives the machine,
    /// or a new one. A machine is in the zone of its `volume`.
    async fn interface(&self, volume: Option<&CloudVolume>) -> CloudResult<Interface> {
        let machine = &self.request.machine.properties;
        if let declared @ Some(Value::Ref(_)) = machine.get("interface") {
            return Ok(Interface::Declared(
                self.connection.id(self.uid, declared, "interface").await?,
            ));
        }
        let mut subnets = self
            .connection
            .subnets_for(self.cluster, self.uid, machine, self.request.ip)
            .await?;
        match volume {
            Some(volume) => subnets.retain(|subnet| Some(&subnet.zone) == volume.zone.as_ref()),
            None => rotate(
                &mut subnets,
                self.request.address.slot().unwrap_or_default(),
            ),
        }
        if let (Some(volume), true) = (volume, subnets.is_empty()) {
            let why = format!(
                "volume {} is in {}, where the network has no subnet",
                volume.id,
                volume.zone.as_deref().unwrap_or_default()
            );
            return Err(CloudError::conflict("VolumeInOtherZone", why));
        }
        let groups = self.connection.groups_of(self.uid, machine).await?;
        Ok(Interface::New { subnets, groups })
    }

    /// Launches the machine with the first instance type, in the first subnet, for which EC2 has
    /// capacity.
    async fn launch(
        &self,
        launch: &RunInstancesFluentBuilder,
        interface: &Interface,
    ) -> CloudResult {
        let machine = &self.request.machine.properties;
        let kinds: Vec<&str> = types_of(machine).collect();
        // All subnets are tried with the preferred type first.
        let subnets = interface.subnets();
        let options: Vec<(&str, Option<&Subnet>)> = match subnets {
            [] => kinds.iter().map(|kind| (*kind, None)).collect(),
            subnets => kinds
                .iter()
                .flat_map(|kind| subnets.iter().map(|subnet| (*kind, Some(subnet))))
                .collect(),
        };
        let has_others = options.len() > 1;
        let (known, token) = (&self.connection.known, &self.request.token);
        let chooses_ip = self.reserve_or_choose_ip(subnets.first()).await?;
        let varies = has_others || chooses_ip;
        let mut attempt = match known.next_attempt(token) {
            Some(attempt) => attempt,
            None if !varies
                || !self
                    .created_by_another_manager(kinds.len() > 1 || chooses_ip)
                    .await? =>
            {
                Attempt::default()
            }
            None => return Ok(()),
        };
        let mut tried = Vec::new();
        let mut lack_of_capacity = None;
        while let Some((kind, subnet)) = options.get(attempt.option).copied() {
            if let (Some(subnet), None) = (subnet, attempt.ip)
                && self.reserve_or_choose_ip(Some(subnet)).await?
            {
                attempt.ip = Some(self.choose_ip(subnet, &tried).await?);
            }
            // Without an answer, the same request is sent again: the machine may exist.
            if varies {
                known.record_attempt(token, attempt);
            }
            let interface =
                interface.specification(subnet, self.request.ip.or(attempt.ip), machine);
            let request = launch.clone().network_interfaces(interface);
            let request = request
                .client_token(attempt.token(token))
                .instance_type(InstanceType::from(kind));
            return match send_request(request.send()).await? {
                Ok(_) => Ok(()),
                // `Unsupported`: the zone does not offer this instance type.
                Err(failure)
                    if has_others
                        && (failure.is_insufficient_capacity() || failure.is("Unsupported")) =>
                {
                    if failure.is_insufficient_capacity() {
                        lack_of_capacity = Some(failure.clone());
                    }
                    if attempt.option + 1 < options.len() {
                        attempt = Attempt {
                            option: attempt.option + 1,
                            ip: None,
                        };
                        continue;
                    }
                    known.record_attempt(token, Attempt::default());
                    // Capacity may return, so that error counts.
                    Err(lack_of_capacity.unwrap_or(failure).into())
                }
                // Another machine took it first.
                Err(failure) if failure.is("InvalidIPAddress.InUse") && attempt.ip.is_some() => {
                    tried.extend(attempt.ip.take());
                    known.record_attempt(token, attempt);
                    if tried.len() < MAX_ADDRESSES {
                        continue;
                    }
                    let why = "other machines took all IP addresses that were chosen; the next attempt chooses another one";
                    Err(CloudError::not_yet("InvalidIPAddress.InUse", why))
                }
                // An earlier request with this token had other user data: since then, the volume
                // was marked as formed, or the Swarm got a new key. The machine of the earlier
                // request counts.
                Err(failure) if failure.is("IdempotentParameterMismatch") => {
                    self.check_same_request(failure).await
                }
                Err(failure) => Err(self.explain(failure, kind).await),
            };
        }
        Err(CloudError::fatal(
            "MissingType",
            "the machine has no instance type",
        ))
    }

    /// Returns the outcome of a refused launch with the instance type `kind`, with any advice.
    async fn explain(&self, failure: Failure, kind: &str) -> CloudError {
        let mut outcome = CloudError::from(failure);
        let CloudError::Refused(CallError { code, message, .. }) = &mut outcome else {
            return outcome;
        };
        match code.as_str() {
            // The managers' role lists the instance types, and only an administrator can change it.
            "UnauthorizedOperation" if may_deny_managers(message, self.cluster) => {
                *message = format!(
                    "{message}; if the managers' role does not allow {kind} yet, run `{}`",
                    Kitc::AwsUpdateRole
                );
            }
            "InvalidKeyPair.NotFound" => {
                let key = text(&self.request.machine.properties, "key").unwrap_or_default();
                *message = self.connection.missing_key_pair(key);
            }
            "InvalidIPAddress.InUse" => {
                if let Some(why) = self.explain_ip_conflict().await {
                    *message = why;
                }
            }
            _ => {}
        }
        outcome
    }

    /// True if Kit chooses a free IP address of the subnet, because EC2 might assign a member's. A
    /// member gets its own in any case.
    async fn reserve_or_choose_ip(&self, subnet: Option<&Subnet>) -> CloudResult<bool> {
        let Some(subnet) = subnet else {
            return Ok(false);
        };
        let reserved = self.reserve_member_ips(subnet).await;
        Ok(self.request.ip.is_none() && !reserved?)
    }

    /// Returns the root disk, if the file describes it.
    async fn root_disk(&self) -> CloudResult<Option<BlockDeviceMapping>> {
        let machine = &self.request.machine.properties;
        if !has_root_disk(machine) {
            return Ok(None);
        }
        let image = text(machine, "image").unwrap_or_default();
        let device = self.connection.root_device(image).await?;
        let size = gib(machine, "disk");
        let key = text(machine, "disk_key");
        let disk = EbsBlockDevice::builder()
            .set_volume_size(size.and_then(|gib| i32::try_from(gib).ok()))
            .set_volume_type(text(machine, "disk_type").map(VolumeType::from))
            .set_encrypted(key.map(|_| true))
            .set_kms_key_id(key.map(str::to_owned))
            .delete_on_termination(true);
        Ok(Some(
            BlockDeviceMapping::builder()
                .device_name(device)
                .ebs(disk.build())
                .build(),
        ))
    }

    /// True if another manager created the machine, with any option. With `waits`, waits until EC2
    /// would show it. If another manager had to use another zone in the last minute, the cluster
    /// gets a machine too many, which its leader terminates.
    async fn created_by_another_manager(&self, waits: bool) -> CloudResult<bool> {
        if let Some(by_this) = self.was_created().await.map_err(not_sent)? {
            return Ok(by_this);
        }
        // Only one machine can have a member's IP address. And an operation that began under this
        // lease was sent by no other manager.
        let alone = self.request.ip.is_some()
            || self.authority == Authority::Lease(Epoch(self.request.generation.0));
        if !waits
            || alone
            || self
                .connection
                .known
                .is_past_listing_delay(&self.request.token, Instant::now())
        {
            return Ok(false);
        }
        Err(CloudError::not_yet(
            "NotShownYet",
            "another manager may have created it with another instance type; EC2 shows that within a minute",
        ))
    }

    /// True if the machine with this token was created by the same request. None if EC2 shows no
    /// such machine.
    async fn was_created(&self) -> Result<Option<bool>, Failure> {
        let by_token = of_tag(tags::TOKEN, self.request.token.as_str());
        let instances = self.connection.instances_by(vec![by_token]).await?;
        let hash = Some(self.request.hash.as_str());
        Ok(instances
            .first()
            .map(|instance| tags::value(instance.tags(), tags::REQUEST) == hash))
    }

    /// Outcome if EC2 refuses the token because another request used it: success if that request
    /// was the same.
    async fn check_same_request(&self, failure: Failure) -> CloudResult {
        // This request was refused. Only the result of the earlier one is unknown.
        match self
            .was_created()
            .await
            .map_err(|error| CloudError::unknown(format!("{error:?}")))?
        {
            Some(true) => Ok(()),
            Some(false) => Err(failure.into()),
            None => Err(CloudError::not_yet(
                "IdempotentParameterMismatch",
                "an earlier request created this machine, and EC2 does not show it yet",
            )),
        }
    }

    /// Returns the message for an IP address that is in use, if an interface of the file has it and
    /// the machine does not refer to that.
    async fn explain_ip_conflict(&self) -> Option<String> {
        let ip = self.request.ip?;
        let at_ip = filter("addresses.private-ip-address", [ip.to_string()]);
        let interfaces = self.connection.interfaces_by(vec![at_ip]).await.ok()?;
        let own = interfaces
            .iter()
            .find_map(|interface| tags::resource_address(interface.tag_set(), self.uid))?;
        Some(format!(
            "IP address {ip} belongs to {own}: set `interface = {own}` of the machine"
        ))
    }

    /// Returns the user data, whose boot document has the fields that the provider adds.
    async fn user_data(&self, volume: Option<CloudVolume>) -> CloudResult<String> {
        let machine = &self.request.machine.properties;
        let mount = machine
            .get("data_volume")
            .and_then(|fields| fields.get("mount")?.as_str());
        let data_address = mount.map(|_| self.request.address.data_volume());
        let data = self.volume(data_address).await?;
        let disk = |volume: CloudVolume, device: &str| BootDisk {
            serial: volumes::serial(volume.id.as_str()),
            device: Some(device.to_owned()),
            bytes: volume.bytes,
            is_new: !volume.labels.contains_key(kit_provider::labels::FORMED),
        };
        let boot = BootDocument {
            disk: volume.map(|volume| disk(volume, volumes::DEVICE)),
            data_disk: data.zip(mount).map(|(volume, mount)| {
                Box::new(DataDisk {
                    disk: disk(volume, volumes::DATA_DEVICE),
                    mount: mount.to_owned(),
                })
            }),
            spot: is_spot(machine),
            ..self.request.boot.clone()
        };
        UserData {
            boot: &boot,
            ..self.user_data
        }
        .render(MAX_USER_DATA_BYTES)
        .map_err(|error| CloudError::fatal("UserDataTooLong", error.to_string()))
    }

    /// Returns the volume with this address, which must exist.
    async fn volume(&self, address: Option<Address>) -> CloudResult<Option<CloudVolume>> {
        let Some(address) = &address else {
            return Ok(None);
        };
        let volume = self.connection.member_volume(self.uid, address).await?;
        volume.map(Some).ok_or_else(|| {
            CloudError::not_yet(
                "NoSuchVolume",
                format!("the volume of {address} does not exist yet"),
            )
        })
    }
}

#[async_trait]
impl Console for Account {
    /// Returns the last 64 KiB of a machine's console output. Only Nitro instances have the latest
    /// output; that of others is some minutes old. Source: `GetConsoleOutput` in the EC2 API
    /// Reference.
    async fn output(&self, machine: &MachineId) -> Result<String, ProviderError> {
        let request = self.connection().await.reader.get_console_output();
        let request = request.instance_id(machine.as_str());
        let latest = request.clone().latest(true).send().await;
        let answer = match latest.map_err(Failure::from) {
            Err(failure) if failure.is("UnsupportedOperation") => {
                request.send().await.map_err(Failure::from)?
            }
            answer => answer?,
        };
        let output = STANDARD
            .decode(answer.output().unwrap_or_default().trim())
            .unwrap_or_default();
        Ok(String::from_utf8_lossy(&output).into_owned())
    }
}

impl Connection {
    /// Reboots a machine. If its host fails, stops the machine instead: the controller starts it
    /// again, and EC2 then runs it on another host, with the same IP address and volumes.
    pub(crate) async fn reboot(&self, machine: &MachineId) -> CloudResult {
        // If the state of the host is unknown, or the role of an older cluster does not allow a
        // stop, the machine is rebooted.
        if self.is_on_failing_host(machine).await.unwrap_or(false) {
            match send_request(
                self.writer
                    .stop_instances()
                    .instance_ids(machine.as_str())
                    .send(),
            )
            .await?
            {
                // A one-time spot instance cannot be stopped.
                Err(failure)
                    if failure.is("UnsupportedOperation")
                        || failure.is("UnauthorizedOperation") => {}
                Ok(_) => return Ok(()),
                Err(failure) => return Err(failure.into()),
            }
        }
        done(
            self.writer
                .reboot_instances()
                .instance_ids(machine.as_str())
                .send(),
        )
        .await
    }

    /// True if the host of a machine fails EC2's status checks, or EC2 retires it.
    async fn is_on_failing_host(&self, machine: &MachineId) -> Result<bool, Failure> {
        let answer = self
            .reader
            .describe_instance_status()
            .instance_ids(machine.as_str())
            .send()
            .await?;
        Ok(answer.instance_statuses().iter().any(|instance_status| {
            let checks = instance_status
                .system_status()
                .and_then(|checks| checks.status());
            // EC2 shows a completed event for a week. Only its description says that it is
            // completed.
            let leaves = instance_status.events().iter().any(|event| {
                let over = event
                    .description()
                    .is_some_and(|text| text.starts_with("[Completed]"));
                !over
                    && matches!(
                        event.code(),
                        Some(EventCode::InstanceRetirement | EventCode::InstanceStop)
                    )
            });
            checks == Some(&SummaryStatus::Impaired) || leaves
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denial_of_another_caller_is_not_blamed_on_the_managers_role() {
        let denial = |caller| format!("User: arn:aws:sts::1:{caller} is not authorized");
        let blames_role = |message: &str| may_deny_managers(message, "shop");
        assert!(blames_role(&denial("assumed-role/kit-shop/i-1")));
        assert!(blames_role(
            "You are not authorized to perform this operation."
        ));
        assert!(!blames_role(&denial("assumed-role/admin/ada")));
    }
}
