//! Rules for subnets that involve other resources, which a `require` cannot see.

use std::collections::BTreeMap;
use std::rc::Rc;

use ipnet::IpNet;
use kit_lang::Diagnostic;

use super::super::Evaluator;
use crate::codes;
use crate::hir::DefRef;
use crate::value::{Data, Origin, Resource, ResourceConfig, Value};

/// Addresses that EC2 reserves in each subnet: the first four and the last. Source: "Subnet CIDR
/// blocks" in the VPC User Guide.
const RESERVED_ADDRESSES: i64 = 5;

/// A declared subnet.
#[derive(Debug, Clone)]
pub(crate) struct Subnet {
    resource: Resource,
    config: Rc<ResourceConfig>,
    origin: Origin,
}

impl Evaluator<'_> {
    /// Records a declared resource if it is a subnet.
    pub(super) fn note_subnet(
        &mut self,
        resource: Resource,
        config: &Rc<ResourceConfig>,
        origin: Origin,
    ) {
        if self.program.path_of(config.def) == "aws.Subnet" && !self.is_in_unused() {
            self.subnets.push(Subnet {
                resource,
                config: Rc::clone(config),
                origin,
            });
        }
    }

    /// Checks the zones, overlaps and sizes of all subnets.
    pub(super) fn check_subnets(&mut self, provider: Option<&Value>) {
        let Some(Data::Config(provider)) = provider.map(|provider| &provider.data) else {
            return;
        };
        let subnets = std::mem::take(&mut self.subnets);
        if let Some(Data::Str(region)) = self.config_field(provider, "region") {
            subnets
                .iter()
                .for_each(|subnet| self.check_zone(subnet, &region));
        }
        self.check_overlaps(&subnets);
        self.check_capacity(&subnets);
    }

    pub(super) fn config_field(&self, config: &ResourceConfig, name: &str) -> Option<Data> {
        let position = self.program.field_position(config.def, name)?;
        Some(config.fields.get(position)?.data.clone())
    }

    fn cidr_of(&self, subnet: &Subnet) -> Option<IpNet> {
        match self.config_field(&subnet.config, "cidr")? {
            Data::Cidr(cidr) => Some(cidr),
            _ => None,
        }
    }

    fn check_zone(&mut self, subnet: &Subnet, region: &str) {
        let Some(Data::Str(zone)) = self.config_field(&subnet.config, "zone") else {
            return;
        };
        if !zone
            .strip_prefix(region)
            .is_some_and(|rest| rest.starts_with(|first: char| !first.is_ascii_digit()))
        {
            let message = format!("the zone {zone} is not in the provider's region, {region}");
            let error = Diagnostic::error(
                codes::REQUIRE_FAILED,
                self.user_span(subnet.origin),
                message,
            );
            self.report.push(
                error.with_help(format!("use a zone such as {region}a, or another `region`")),
            );
        }
    }

    fn check_overlaps(&mut self, subnets: &[Subnet]) {
        let mut by_vpc: BTreeMap<Resource, Vec<(IpNet, &Subnet)>> = BTreeMap::new();
        // `aws.Network` checks its own subnets.
        for subnet in subnets
            .iter()
            .filter(|subnet| !self.program.module(subnet.resource.def.module).is_std)
        {
            if let (Some(Data::Resource(vpc)), Some(cidr)) = (
                self.config_field(&subnet.config, "vpc"),
                self.cidr_of(subnet),
            ) {
                by_vpc.entry(vpc).or_default().push((cidr, subnet));
            }
        }
        for mut subnets in by_vpc.into_values() {
            // In this order, a range that contains others comes right before one of them.
            subnets.sort_by_key(|(cidr, _)| (cidr.network(), cidr.prefix_len()));
            for ((outer, first), (inner, second)) in subnets.iter().zip(&subnets[1..]) {
                if outer.contains(inner) {
                    let (first_name, name) =
                        (self.address(first.resource), self.address(second.resource));
                    let message = format!(
                        "subnets of a VPC must not overlap: {first_name} has {outer}, and {name} has {inner}"
                    );
                    self.report.error(
                        codes::REQUIRE_FAILED,
                        self.user_span(second.origin),
                        message,
                    );
                }
            }
        }
    }

    /// Reports the first group of each network whose machines no longer fit into its subnets.
    fn check_capacity(&mut self, subnets: &[Subnet]) {
        let mut networks: BTreeMap<Resource, Vec<(DefRef, i64)>> = BTreeMap::new();
        for def in Vec::from_iter(self.groups.keys().copied()) {
            let network = self
                .machine_config(def)
                .and_then(|machine| self.config_field(&machine, "network"));
            if let (Some(Data::Resource(network)), Data::Int(count)) =
                (network, self.group_count(def).data)
            {
                networks.entry(network).or_default().push((def, count));
            }
        }
        for (network, groups) in networks {
            let Some((addresses, help)) = self.machine_addresses(network, subnets) else {
                continue;
            };
            let floating_ips = groups.iter().flat_map(|(def, _)| self.floating_ips(*def));
            let addresses = i64::max(addresses - floating_ips.count() as i64, 0);
            let mut machines = 0;
            let first_too_many = groups.iter().find(|(_, count)| {
                machines += count;
                machines > addresses
            });
            let Some((def, _)) = first_too_many else {
                continue;
            };
            let machines: i64 = groups.iter().map(|(_, count)| count).sum();
            let name = self.address(network);
            let message = format!(
                "{machines} machines do not fit into the subnets of {name}, which have {addresses} addresses"
            );
            let span = self.program.def_span(*def);
            self.report
                .push(Diagnostic::error(codes::REQUIRE_FAILED, span, message).with_help(help));
        }
    }

    /// Returns the number of addresses for machines in a network, and the way to get more. None if
    /// a subnet is not known.
    fn machine_addresses(
        &mut self,
        network: Resource,
        subnets: &[Subnet],
    ) -> Option<(i64, &'static str)> {
        let declared = self.config_of(network);
        let Data::Config(config) = &declared.data else {
            return None;
        };
        let size = |cidr: IpNet| {
            Some(
                1 << 32_u8
                    .checked_sub(cidr.prefix_len())
                    .filter(|_| cidr.addr().is_ipv4())?,
            )
        };
        if self.program.component(config.def).is_none() {
            let Data::Cidr(subnet) = self.config_field(config, "subnet")? else {
                return None;
            };
            // The first two addresses and the last one are reserved.
            let addresses = i64::max(size(subnet)? - 3, 0);
            return Some((addresses, "use fewer machines, or a larger `subnet`"));
        }
        let instance = self.instance(network, config, declared.origin)?;
        let Data::Record(outputs) = self.outputs_of(network)?.data else {
            return None;
        };
        let existing = outputs
            .iter()
            .find(|(name, _)| self.program.names.text(*name) == "subnets");
        let cidrs: Vec<Option<IpNet>> = match &existing?.1.data {
            Data::Map(existing) => existing
                .values()
                .map(|cidr| match cidr.data {
                    Data::Cidr(cidr) => Some(cidr),
                    _ => None,
                })
                .collect(),
            Data::None if !matches!(self.config_field(config, "zones"), Some(Data::Unknown(_))) => {
                let has_machines = |it: &&Subnet| {
                    self.config_field(&it.config, "machines") != Some(Data::Bool(false))
                };
                let own = subnets
                    .iter()
                    .filter(|subnet| subnet.resource.def.module == instance);
                own.filter(has_machines)
                    .map(|subnet| self.cidr_of(subnet))
                    .collect()
            }
            _ => return None,
        };
        let usable = |cidr: Option<IpNet>| Some(size(cidr?)? - RESERVED_ADDRESSES);
        let addresses = cidrs.into_iter().map(usable).sum::<Option<i64>>()?;
        let help = "use fewer machines, a larger `subnet`, or more `zones`; EC2 reserves five addresses of each subnet";
        (addresses > 0).then_some((addresses, help))
    }
}
