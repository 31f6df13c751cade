//! Network Load Balancers.
//!
//! Each one has a security group, which is created first and deleted last. The group has the
//! ownership tags, so EC2's listing finds it, and its ID is part of the names of the load balancer
//! and its target groups. These names are unique in a region, so a repeated request creates nothing
//! twice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aws_sdk_elasticloadbalancingv2::types::{
    self as elb, ActionTypeEnum, Certificate, LoadBalancerSchemeEnum, LoadBalancerTypeEnum,
    ProtocolEnum, TargetDescription, TargetGroup, TargetGroupAttribute, TargetHealthStateEnum,
    TargetTypeEnum,
};
use kit_graph::{Properties, Value};
use kit_model::{
    Difference, LoadBalancer, MachineId, ProviderError, ResourceSpec, Setting, TargetState,
};
use kit_provider::{CloudError, CloudResult};
use tokio::time::timeout;

use crate::connection::Connection;
use crate::errors::{Failure, if_found, not_sent};
use crate::listing::filter;
use crate::references::{int, list, of_network, text};
use crate::requests::{done, sent};
use crate::resources::{ResourceCreation, id_of};
use crate::tags;
use crate::target_groups::name_in;

/// The resource type.
pub(crate) const LOAD_BALANCER: &str = "aws.LoadBalancer";

/// Security policy with TLS 1.2 and 1.3. The API's default also accepts TLS 1.0.
pub(crate) const TLS_POLICY: &str = "ELBSecurityPolicy-TLS13-1-2-2021-06";

/// Seconds for open connections of a deregistered target. The default of 300 is longer than the
/// notice of a spot interruption.
const DRAIN_S: &str = "30";

/// Health checks of targets. With the defaults, a failed machine gets connections for a minute.
pub(crate) const CHECK_INTERVAL_S: i32 = 10;
pub(crate) const CHECK_TIMEOUT_S: i32 = 5;
pub(crate) const CHECK_THRESHOLD: i32 = 2;

/// Timeout for reading one load balancer. Repairs wait for the listing.
const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the name of the load balancer with this security group. With a port, it has at most 27
/// of the 32 possible characters.
fn name_of(group: &str) -> String {
    group.replacen("sg", "kit", 1)
}

pub(crate) fn is_internal(fields: &Properties) -> bool {
    fields.get("internal") == Some(&Value::Bool(true))
}

/// Returns the attributes of the target groups of a load balancer with these fields.
pub(crate) fn target_attributes(fields: &Properties) -> [(&'static str, &'static str); 3] {
    [
        ("deregistration_delay.timeout_seconds", DRAIN_S),
        // A zone has no target while its only machine is replaced.
        ("load_balancing.cross_zone.enabled", "true"),
        // With the client's address, a target cannot connect to itself through an internal load
        // balancer.
        (
            "preserve_client_ip.enabled",
            if is_internal(fields) { "false" } else { "true" },
        ),
    ]
}

impl ResourceCreation<'_> {
    /// Creates or changes the load balancer of a security group, with its target groups and
    /// listeners. May be repeated.
    pub(crate) async fn apply_load_balancer(&self, group: &str) -> CloudResult {
        let elb = &self.connection.elb;
        let arn = self.ensure_load_balancer_subnets(group).await?;
        let response = elb
            .describe_listeners()
            .load_balancer_arn(&arn)
            .send()
            .await;
        let mut former = response.map_err(not_sent)?.listeners.unwrap_or_default();
        let existing = self
            .connection
            .target_groups_named(group)
            .await
            .map_err(not_sent)?;
        let mut used = BTreeSet::new();
        for listener in list(self.fields.get("listeners"))
            .iter()
            .filter_map(Value::as_map)
        {
            let targets = self.apply_target_group(group, listener, &existing).await?;
            let action = elb::Action::builder()
                .r#type(ActionTypeEnum::Forward)
                .target_group_arn(&targets)
                .build();
            used.insert(targets);
            let (port, certificate) = (int(listener, "port"), text(listener, "certificate"));
            let protocol = if certificate.is_some() {
                ProtocolEnum::Tls
            } else {
                ProtocolEnum::Tcp
            };
            let policy = certificate.map(|_| TLS_POLICY.to_owned());
            let certificates =
                certificate.map(|arn| vec![Certificate::builder().certificate_arn(arn).build()]);
            if let Some(at) = former.iter().position(|former| former.port == port) {
                let request = elb
                    .modify_listener()
                    .set_listener_arn(former.swap_remove(at).listener_arn);
                let request = request
                    .protocol(protocol)
                    .set_ssl_policy(policy)
                    .set_certificates(certificates);
                done(request.default_actions(action).send()).await?;
            } else {
                let request = elb
                    .create_listener()
                    .load_balancer_arn(&arn)
                    .set_port(port)
                    .tags(self.cluster_tag());
                let request = request
                    .protocol(protocol)
                    .set_ssl_policy(policy)
                    .set_certificates(certificates);
                done(request.default_actions(action).send()).await?;
            }
        }
        for listener in former {
            done(
                elb.delete_listener()
                    .set_listener_arn(listener.listener_arn)
                    .send(),
            )
            .await?;
        }
        for unused in existing
            .iter()
            .filter_map(TargetGroup::target_group_arn)
            .filter(|arn| !used.contains(*arn))
        {
            done(elb.delete_target_group().target_group_arn(unused).send()).await?;
        }
        Ok(())
    }

    /// Creates the load balancer, or changes its subnets. Returns its ARN.
    async fn ensure_load_balancer_subnets(&self, group: &str) -> CloudResult<String> {
        let elb = &self.connection.elb;
        let subnets = self.load_balancer_subnets().await?;
        let scheme = if is_internal(self.fields) {
            LoadBalancerSchemeEnum::Internal
        } else {
            LoadBalancerSchemeEnum::InternetFacing
        };
        if let Some(existing) = self
            .connection
            .load_balancer(group)
            .await
            .map_err(not_sent)?
        {
            if let Some(other) = existing.scheme().filter(|other| **other != scheme) {
                let why = format!(
                    "it exists and is {other}, which cannot change: give the resource another name"
                );
                return Err(CloudError::fatal("InvalidScheme", why));
            }
            let arn = id_of(existing.load_balancer_arn.clone())?;
            let before: BTreeSet<&str> = existing
                .availability_zones()
                .iter()
                .filter_map(|it| it.subnet_id())
                .collect();
            if before != subnets.iter().map(String::as_str).collect() {
                done(
                    elb.set_subnets()
                        .load_balancer_arn(&arn)
                        .set_subnets(Some(subnets))
                        .send(),
                )
                .await?;
            }
            return Ok(arn);
        }
        let groups = self
            .connection
            .groups_of(&self.owner.uid, self.fields)
            .await?;

        let request = elb
            .create_load_balancer()
            .name(name_of(group))
            .r#type(LoadBalancerTypeEnum::Network)
            .scheme(scheme)
            .set_subnets(Some(subnets))
            .set_security_groups(Some(groups))
            .security_groups(group)
            .tags(self.cluster_tag());
        let created = sent(request.send()).await?;
        id_of(
            created
                .load_balancers()
                .first()
                .and_then(|it| it.load_balancer_arn.clone()),
        )
    }

    /// Returns the IDs of the load balancer's subnets, after comparing them with those of the
    /// machines.
    async fn load_balancer_subnets(&self) -> CloudResult<Vec<String>> {
        let mut ids = Vec::new();
        for subnet in list(self.fields.get("subnets")) {
            ids.push(self.resolve(Some(subnet), "subnets").await?);
        }
        let own = self
            .connection
            .reader
            .describe_subnets()
            .filters(filter("subnet-id", &ids))
            .send()
            .await
            .map_err(not_sent)?;
        for subnet in self
            .connection
            .subnets_for(self.cluster, &self.owner.uid, self.fields, None)
            .await?
        {
            let why = if ids.contains(&subnet.id) {
                format!(
                    "machines use {}, where the load balancer could take a member's IP: give it other subnets",
                    subnet.id
                )
            } else if !own
                .subnets()
                .iter()
                .any(|own| own.availability_zone() == Some(&subnet.zone))
            {
                format!(
                    "machines in {} would get no connections: give the load balancer a subnet there",
                    subnet.zone
                )
            } else {
                continue;
            };
            return Err(CloudError::fatal("InvalidSubnet", why));
        }
        Ok(ids)
    }

    /// Creates or changes the target group of a listener. Returns its ARN.
    async fn apply_target_group(
        &self,
        group: &str,
        listener: &Properties,
        existing: &[TargetGroup],
    ) -> CloudResult<String> {
        let elb = &self.connection.elb;
        let port = int(listener, "target_port").unwrap_or_default();
        let path = text(listener, "health_path").map(str::to_owned);
        let check = if path.is_some() {
            ProtocolEnum::Http
        } else {
            ProtocolEnum::Tcp
        };
        let arn =
            if let Some(existing) = existing.iter().find(|existing| existing.port == Some(port)) {
                let request = elb
                    .modify_target_group()
                    .set_target_group_arn(existing.target_group_arn.clone());
                done(
                    request
                        .health_check_protocol(check)
                        .set_health_check_path(path)
                        .send(),
                )
                .await?;
                existing.target_group_arn.clone()
            } else {
                let vpc = of_network(self.fields, "id");
                let request = elb
                    .create_target_group()
                    .name(format!("{}-{port}", name_of(group)))
                    .vpc_id(self.resolve(vpc, "network").await?)
                    .target_type(TargetTypeEnum::Instance)
                    .protocol(ProtocolEnum::Tcp)
                    .port(port)
                    .health_check_protocol(check)
                    .set_health_check_path(path)
                    .health_check_interval_seconds(CHECK_INTERVAL_S)
                    .health_check_timeout_seconds(CHECK_TIMEOUT_S)
                    .healthy_threshold_count(CHECK_THRESHOLD)
                    .unhealthy_threshold_count(CHECK_THRESHOLD)
                    .tags(self.cluster_tag());
                sent(request.send())
                    .await?
                    .target_groups()
                    .first()
                    .and_then(|it| it.target_group_arn.clone())
            };
        let arn = id_of(arn)?;
        let attributes = target_attributes(self.fields).map(|(key, value)| {
            TargetGroupAttribute::builder()
                .key(key)
                .value(value)
                .build()
        });
        let request = elb.modify_target_group_attributes().target_group_arn(&arn);
        done(request.set_attributes(Some(attributes.into())).send()).await?;
        Ok(arn)
    }

    fn cluster_tag(&self) -> elb::Tag {
        elb::Tag::builder()
            .key(tags::CLUSTER)
            .value(self.cluster)
            .build()
    }
}

impl Connection {
    /// Returns the load balancer of a security group, if it exists.
    pub(crate) async fn load_balancer(
        &self,
        group: &str,
    ) -> Result<Option<elb::LoadBalancer>, Failure> {
        let response = self
            .elb
            .describe_load_balancers()
            .names(name_of(group))
            .send()
            .await;
        Ok(if_found(response)?.and_then(|answer| answer.load_balancers?.pop()))
    }

    /// Returns all target groups of a security group's load balancer, also those without a
    /// listener.
    pub(crate) async fn target_groups_named(
        &self,
        group: &str,
    ) -> Result<Vec<TargetGroup>, Failure> {
        let all = self
            .elb
            .describe_target_groups()
            .into_paginator()
            .items()
            .send();
        let mut all = all.try_collect().await?;
        let prefix = format!("{}-", name_of(group));
        all.retain(|targets| {
            targets
                .target_group_name()
                .is_some_and(|name| name.starts_with(&prefix))
        });
        Ok(all)
    }

    /// Compares the listeners of a security group's load balancer with the file.
    pub(crate) async fn compare_listeners(
        &self,
        group: &str,
        resource: &ResourceSpec,
    ) -> CloudResult<Vec<Difference>> {
        let Some(balancer) = self.load_balancer(group).await? else {
            let whole = Setting::Other(format!("the load balancer {}", name_of(group)));
            return Ok(Difference::between(&resource.address, [whole], []));
        };
        let request = self
            .elb
            .describe_listeners()
            .set_load_balancer_arn(balancer.load_balancer_arn);
        let listeners = request
            .send()
            .await
            .map_err(not_sent)?
            .listeners
            .unwrap_or_default();
        let groups = self.target_groups_named(group).await?;
        let actual = listeners.iter().map(|listener| {
            let arn = listener
                .default_actions()
                .first()
                .and_then(elb::Action::target_group_arn);
            let targets = groups
                .iter()
                .find(|targets| targets.target_group_arn() == arn);
            let checked =
                targets.filter(|targets| targets.health_check_protocol != Some(ProtocolEnum::Tcp));
            let certificate = listener
                .certificates()
                .first()
                .and_then(Certificate::certificate_arn);
            describe_listener(
                listener.port,
                targets.and_then(TargetGroup::port),
                checked.and_then(TargetGroup::health_check_path),
                certificate,
            )
        });
        let wanted = list(resource.instance.properties.get("listeners"))
            .iter()
            .filter_map(Value::as_map)
            .map(|fields| {
                describe_listener(
                    int(fields, "port"),
                    int(fields, "target_port"),
                    text(fields, "health_path"),
                    text(fields, "certificate"),
                )
            });
        Ok(Difference::between(&resource.address, wanted, actual))
    }

    /// Returns the DNS name of a load balancer, and the ARNs of Kit's target groups that it uses.
    /// `group` is its security group, or the ARN of an existing target group, which has no DNS name.
    async fn target_groups(&self, group: &str) -> Result<(String, Vec<String>), Failure> {
        if group.starts_with("arn:") {
            return Ok((
                format!("target group {}", name_in(group)),
                vec![group.to_owned()],
            ));
        }
        let name = name_of(group);
        let deleted = || {
            Failure::Silent(format!(
                "{name} was deleted; applying the same file creates it again"
            ))
        };
        let balancer = self.load_balancer(group).await?.ok_or_else(deleted)?;
        let response = self
            .elb
            .describe_target_groups()
            .set_load_balancer_arn(balancer.load_balancer_arn)
            .send()
            .await;
        let response = response?.target_groups.unwrap_or_default();
        let own = response.into_iter().filter(|it| {
            it.target_group_name()
                .is_some_and(|it| it.starts_with(&name))
        });
        Ok((
            balancer.dns_name.unwrap_or_default(),
            own.filter_map(|it| it.target_group_arn).collect(),
        ))
    }

    /// Returns a load balancer for the inventory. Takes two calls, and one for each target port.
    pub(crate) async fn read_load_balancer(&self, group: &str) -> LoadBalancer {
        let read = async {
            let (dns_name, arns) = self.target_groups(group).await?;
            let mut states: BTreeMap<MachineId, Vec<TargetState>> = BTreeMap::new();
            for arn in &arns {
                let response = self
                    .elb
                    .describe_target_health()
                    .target_group_arn(arn)
                    .send()
                    .await;
                for target in response?.target_health_descriptions() {
                    let Some(id) = target.target().and_then(|target| target.id()) else {
                        continue;
                    };
                    states.entry(id.into()).or_default().push(
                        match target.target_health().and_then(|it| it.state()) {
                            Some(TargetHealthStateEnum::Healthy) => TargetState::Healthy,
                            Some(TargetHealthStateEnum::Initial) => TargetState::Initial,
                            Some(TargetHealthStateEnum::Draining) => TargetState::Draining,
                            _ => TargetState::Unhealthy,
                        },
                    );
                }
            }
            Ok((
                dns_name,
                states
                    .into_iter()
                    .map(|(id, states)| (id, combined(&states, arns.len())))
                    .collect(),
            ))
        };
        let silent = |_| {
            Err(Failure::Silent(format!(
                "no answer within {} s",
                READ_TIMEOUT.as_secs()
            )))
        };
        let read = timeout(READ_TIMEOUT, read).await.unwrap_or_else(silent);
        let error = read
            .as_ref()
            .err()
            .map(|failure| ProviderError::from(failure.clone()).to_string());
        let (dns_name, targets) = read.unwrap_or_default();
        LoadBalancer {
            id: group.into(),
            dns_name,
            targets,
            error,
        }
    }

    /// Registers or deregisters machines in all target groups of a load balancer.
    pub(crate) async fn set_targets(
        &self,
        group: &str,
        machines: &[MachineId],
        is_registered: bool,
    ) -> CloudResult {
        let target = |id: &MachineId| TargetDescription::builder().id(id.as_str()).build();
        let targets = || Some(machines.iter().map(target).collect());
        let (_, arns) = self.target_groups(group).await.map_err(not_sent)?;
        for arn in arns {
            if is_registered {
                done(
                    self.elb
                        .register_targets()
                        .target_group_arn(arn)
                        .set_targets(targets())
                        .send(),
                )
                .await?;
            } else {
                done(
                    self.elb
                        .deregister_targets()
                        .target_group_arn(arn)
                        .set_targets(targets())
                        .send(),
                )
                .await?;
            }
        }
        Ok(())
    }
}

fn describe_listener(
    port: Option<i32>,
    target_port: Option<i32>,
    health_path: Option<&str>,
    certificate: Option<&str>,
) -> Setting {
    let mut text = format!("the listener {}", port.unwrap_or_default());
    text.extend(target_port.map(|port| format!(" to port {port}")));
    text.extend(certificate.map(|arn| format!(" with {arn}")));
    text.extend(health_path.map(|path| format!(" (health check {path})")));
    Setting::Other(text)
}

/// Returns the state of a machine from its states in some of a load balancer's `groups`.
fn combined(states: &[TargetState], groups: usize) -> TargetState {
    match states
        .iter()
        .filter(|state| **state != TargetState::Draining)
        .count()
    {
        0 => TargetState::Draining,
        registered if registered < groups => TargetState::Partial,
        _ => states.iter().copied().min().unwrap_or(TargetState::Partial),
    }
}

#[cfg(test)]
mod tests {
    use kit_model::TargetState::{Draining, Healthy, Initial, Partial};

    #[test]
    fn states_of_two_ports_are_combined() {
        let states = [
            &[Healthy, Healthy][..],
            &[Healthy, Initial],
            &[Healthy],
            &[Healthy, Draining],
            &[Draining],
        ];
        assert_eq!(
            states.map(|states| super::combined(states, 2)),
            [Healthy, Initial, Partial, Partial, Draining]
        );
    }
}
