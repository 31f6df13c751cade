//! Checks of an account before a cluster uses it: its vCPU quota, and the operator's permissions
//! and way in.
//!
//! A check passes if AWS does not answer it. The launch then reports the reason.

use aws_sdk_ec2::types::{self as ec2, ResourceType};
use kit_graph::{Properties, Value};
use kit_model::{Address, GroupSpec, Kitc, Spec};
use kit_provider::{ssh_port, ssh_rules};

use crate::connection::Connection;
use crate::errors::Failure;
use crate::listing::filter;
use crate::machines::is_spot;
use crate::policy::types_of;
use crate::references::{gib, security_groups, text};
use crate::tags;

/// "Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances", in vCPUs. A new account has 5.
/// Source: "Amazon EC2 instance type quotas" in the EC2 Instance Types guide.
pub(crate) const VCPU_QUOTA: &str = "L-1216C47A";

/// True if instances of this type count towards [`VCPU_QUOTA`].
fn is_standard(instance_type: &str) -> bool {
    let has_own_quota = ["dl", "hpc", "inf", "mac", "trn"]
        .iter()
        .any(|family| instance_type.starts_with(family));
    !has_own_quota && instance_type.starts_with(['a', 'c', 'd', 'h', 'i', 'm', 'r', 't', 'z'])
}

/// True if a running instance counts towards [`VCPU_QUOTA`].
fn is_counted(instance: &ec2::Instance) -> bool {
    instance.instance_lifecycle().is_none()
        && instance
            .instance_type()
            .is_some_and(|it| is_standard(it.as_str()))
}

/// Returns the preferred instance type of a machine, if it counts towards [`VCPU_QUOTA`].
fn counted_type(machine: &Properties) -> Option<&str> {
    types_of(machine)
        .next()
        .filter(|instance_type| is_standard(instance_type) && !is_spot(machine))
}

/// Returns a warning if the first manager is only in security groups of the file, and none opens
/// its SSH port.
pub(crate) fn firewall_warning(spec: &Spec) -> Option<String> {
    let port = ssh_port(spec, &spec.seed()?.address);
    let opens_ssh = |group: &Value| {
        let Value::Ref(id) = group else { return true };
        let firewall = spec
            .resources
            .iter()
            .find(|it| id.strip_suffix(".id") == Some(it.address.as_str()));
        firewall.is_some_and(|it| ssh_rules(it, port).next().is_some())
    };
    let is_closed = !security_groups(&spec.seed()?.machine.properties).any(opens_ssh);
    is_closed.then(|| {
        format!(
            "port {port} is closed, so only Session Manager can reach the managers to change the \
             cluster. Add `allow = [{{ port = {port}, from = CIDR }}]` to the network"
        )
    })
}

/// True if IAM has denied a dry run. EC2 answers an allowed one with the error `DryRunOperation`.
fn is_denied<T>(answer: Result<T, impl Into<Failure>>) -> bool {
    answer.is_err_and(|error| error.into().is("UnauthorizedOperation"))
}

impl Connection {
    /// Checks that the machines of `spec` fit into the vCPU quota, with the other instances of the
    /// region. Returns the first machine that does not, and the reason. A file that needs no more
    /// vCPUs than the cluster has now always passes.
    pub(crate) async fn beyond_quota(&self, spec: &Spec) -> Option<(Address, String)> {
        let addresses = spec.groups.values().flat_map(GroupSpec::addresses);
        let machines: Vec<(Address, &str)> = addresses
            .filter_map(|address| {
                Some((
                    address.clone(),
                    counted_type(&spec.machine_of(&address)?.properties)?,
                ))
            })
            .collect();
        let quota = self.vcpu_quota().await?;
        let running = filter("instance-state-name", ["pending", "running"]);
        let mut running = self.instances_by(vec![running]).await.ok()?;
        running.retain(is_counted);
        let running_types = running
            .iter()
            .filter_map(|instance| Some(instance.instance_type()?.as_str()));
        let types = machines
            .iter()
            .map(|(_, instance_type)| *instance_type)
            .chain(running_types);
        let offers = self.instance_types(types.collect()).await?;
        let vcpus = |instance_type: &str| {
            let vcpus = offers
                .get(instance_type)
                .and_then(|offer| offer.v_cpu_info()?.default_v_cpus());
            vcpus.map_or(0, i64::from)
        };

        let (mut own, mut others) = (0, 0);
        for instance in &running {
            let is_own = tags::value(instance.tags(), tags::CLUSTER) == Some(&spec.cluster);
            *(if is_own { &mut own } else { &mut others }) +=
                instance.instance_type().map_or(0, |it| vcpus(it.as_str()));
        }
        let needed: i64 = machines
            .iter()
            .map(|(_, instance_type)| vcpus(instance_type))
            .sum();
        let mut used = others;
        let first_too_many = machines.iter().find(|(_, instance_type)| {
            used += vcpus(instance_type);
            used > quota
        });
        let (address, _) = first_too_many.filter(|_| needed > own)?;
        let (region, wanted) = (&self.region, needed + others);
        let in_use = if others > 0 {
            format!(", of which other instances use {others}")
        } else {
            String::new()
        };
        let why = format!(
            "the cluster needs {needed} vCPUs, and the account's quota in {region} is {quota}{in_use}. Use fewer or smaller machines, or \
             run `aws service-quotas request-service-quota-increase --region {region} --service-code ec2 --quota-code {VCPU_QUOTA} \
             --desired-value {wanted}`"
        );
        Some((address.clone(), why))
    }

    /// Returns a warning if dry runs show that the caller may not create the VPC, the internet
    /// gateway or a volume of a new cluster. All other requests name a VPC, which must exist first.
    pub(crate) async fn permission_warning(&self, spec: &Spec) -> Option<String> {
        let tagged =
            |kind, address| tags::specification(kind, tags::of_part(&spec.cluster, address));
        let declared = |kind: &str| spec.resources.iter().find(|it| it.instance.kind == kind);
        let vpc = async {
            let vpc = declared("aws.Vpc")?;
            let request = self
                .writer
                .create_vpc()
                .cidr_block(text(&vpc.instance.properties, "cidr")?)
                .tag_specifications(tagged(ResourceType::Vpc, &vpc.address));
            is_denied(request.dry_run(true).send().await).then_some("ec2:CreateVpc")
        };
        let gateway = async {
            let gateway = declared("aws.InternetGateway")?;
            let request = self
                .writer
                .create_internet_gateway()
                .tag_specifications(tagged(ResourceType::InternetGateway, &gateway.address));
            is_denied(request.dry_run(true).send().await).then_some("ec2:CreateInternetGateway")
        };
        let volume = async {
            let seed = spec.seed()?;
            let fields = seed.volume.as_deref()?;
            let zone = self
                .declared_zone(spec, &seed.machine.properties, seed.ip)
                .await;
            // The fields are those of the real request, because policies may have conditions on them.
            let request = self
                .writer
                .create_volume()
                .availability_zone(zone.unwrap_or_else(|| format!("{}a", self.region)))
                .size(gib(fields, "size")?.try_into().ok()?)
                .volume_type(text(fields, "type").unwrap_or("gp3").into())
                .encrypted(fields.get("encrypted") != Some(&Value::Bool(false)))
                .tag_specifications(tagged(ResourceType::Volume, &seed.address));
            is_denied(request.dry_run(true).send().await).then_some("ec2:CreateVolume")
        };
        let (vpc, gateway, volume) =
            tokio::join!(Box::pin(vpc), Box::pin(gateway), Box::pin(volume));
        let denied = Vec::from_iter([vpc, gateway, volume].into_iter().flatten()).join(", ");
        (!denied.is_empty()).then(|| {
            format!(
                "your AWS credentials do not allow {denied}, so `{}` fails with them; `{}` \
                 prints the policy that it needs",
                Kitc::Apply.name(),
                Kitc::AwsPolicy
            )
        })
    }

    async fn vcpu_quota(&self) -> Option<i64> {
        let answer = self
            .quotas
            .get_service_quota()
            .service_code("ec2")
            .quota_code(VCPU_QUOTA)
            .send()
            .await
            .ok()?;
        #[expect(
            clippy::cast_possible_truncation,
            reason = "a quota of vCPUs is a whole number"
        )]
        Some(answer.quota?.value? as i64)
    }
}
