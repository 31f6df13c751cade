//! Rules of security groups for incoming packets.

use aws_sdk_ec2::types::{IpPermission, IpRange, Ipv6Range, PrefixListId, UserIdGroupPair};
use kit_graph::{Properties, Value};
use kit_model::{ClusterUid, Difference, ResourceSpec, Setting, Spec};
use kit_provider::{CloudError, CloudResult};

use crate::connection::Connection;
use crate::errors::not_sent;
use crate::references::{int, list, referenced};
use crate::requests::{done, send_request};

/// Returns the rules of the security group `id` in the file. `id_of` returns the ID of the group in
/// a field `from_group`.
pub(crate) fn rules_of(
    id: &str,
    fields: &Properties,
    id_of: impl Fn(&Value) -> String,
) -> Vec<IngressRule> {
    let field = |name: &str| list(fields.get(name));
    let addresses =
        |range: &Value| Source::Addresses(range.as_str().unwrap_or_default().to_owned());
    let mut rules = Vec::new();
    let mut add = |rule: &Value, from| {
        let rule = IngressRule::of(rule, from);
        // EC2 refuses a request that has the same rule twice.
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    };
    for rule in field("allow") {
        if let Some(group) = rule.get("from_group") {
            add(rule, Source::Group(id_of(group)));
        } else if let Some(range) = rule.get("from") {
            add(rule, addresses(range));
        }
    }
    for rule in field("inside") {
        add(rule, Source::Group(id.to_owned()));
    }
    for range in field("from") {
        for listener in field("listeners") {
            add(listener, addresses(range));
        }
    }
    rules
}

/// Checks that each `from_group` of a resource refers to a security group. The schema checks only
/// literal IDs.
pub(crate) fn check_sources(resource: &ResourceSpec, spec: &Spec) -> CloudResult {
    for rule in list(resource.instance.properties.get("allow")) {
        if let Some(Value::Ref(field)) = rule.get("from_group")
            && spec
                .resource(&referenced(field))
                .is_none_or(|it| it.instance.kind != "aws.SecurityGroup")
        {
            let why = format!("`from_group`: expected the ID of a security group, found {field}");
            return Err(CloudError::fatal("InvalidGroupId", why));
        }
    }
    Ok(())
}

impl Connection {
    /// Returns the rules in the file, once all security groups that they name exist.
    async fn wanted_rules(
        &self,
        uid: &ClusterUid,
        id: &str,
        fields: &Properties,
    ) -> CloudResult<Vec<IngressRule>> {
        for group in list(fields.get("allow"))
            .iter()
            .filter_map(|rule| rule.get("from_group"))
        {
            self.id(uid, Some(group), "from_group").await?;
        }
        Ok(rules_of(id, fields, |group| {
            self.known.id_or_address(uid, group)
        }))
    }

    pub(crate) async fn open_ports(
        &self,
        uid: &ClusterUid,
        id: &str,
        fields: &Properties,
    ) -> CloudResult {
        let ec2 = &self.writer;
        let rules: Vec<IpPermission> = self
            .wanted_rules(uid, id, fields)
            .await?
            .iter()
            .map(IngressRule::permission)
            .collect();
        if rules.is_empty() {
            return Ok(());
        }
        let request = ec2.authorize_security_group_ingress().group_id(id);
        let all = request.clone().set_ip_permissions(Some(rules.clone()));
        match send_request(all.send()).await? {
            // If one rule exists already, EC2 refuses all of them.
            Err(failure) if failure.is_already_so() => {
                for rule in rules {
                    done(request.clone().ip_permissions(rule).send()).await?;
                }
                Ok(())
            }
            answer => Ok(answer.map(drop)?),
        }
    }

    /// Closes all ports that the file does not open.
    pub(crate) async fn close_ports(
        &self,
        uid: &ClusterUid,
        id: &str,
        fields: &Properties,
    ) -> CloudResult {
        let open = self.open_rules(id).await?.into_iter();
        let wanted = self.wanted_rules(uid, id, fields).await?;
        let extra: Vec<IpPermission> = open
            .filter(|port| !wanted.contains(port))
            .map(|port| port.permission())
            .collect();
        if extra.is_empty() {
            return Ok(());
        }
        let ec2 = &self.writer;
        done(
            ec2.revoke_security_group_ingress()
                .group_id(id)
                .set_ip_permissions(Some(extra))
                .send(),
        )
        .await
    }

    /// Compares the rules of a group with the file.
    pub(crate) async fn compare_ports(
        &self,
        uid: &ClusterUid,
        id: &str,
        resource: &ResourceSpec,
    ) -> CloudResult<Vec<Difference>> {
        let [wanted, actual] = [
            rules_of(id, &resource.instance.properties, |group| {
                self.known.id_or_address(uid, group)
            }),
            self.open_rules(id).await?,
        ]
        .map(|rules| rules.into_iter().map(IngressRule::into_setting));
        Ok(Difference::between(&resource.address, wanted, actual))
    }

    async fn open_rules(&self, id: &str) -> CloudResult<Vec<IngressRule>> {
        let answer = self
            .reader
            .describe_security_groups()
            .group_ids(id)
            .send()
            .await
            .map_err(not_sent)?;
        let rules = answer
            .security_groups()
            .iter()
            .flat_map(|group| group.ip_permissions());
        Ok(rules.flat_map(IngressRule::all_of).collect())
    }
}

/// Origin of allowed connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A range of addresses.
    Addresses(String),
    /// The machines of a security group.
    Group(String),
    /// A managed list of ranges.
    PrefixList(String),
}

/// An open port of a security group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IngressRule {
    pub(crate) protocol: String,
    /// First and last port, or type and code of ICMP. None for protocols without ports.
    pub(crate) ports: Option<(i32, i32)>,
    pub(crate) from: Source,
}

/// Number of the protocol ESP.
const ESP: &str = "50";

/// EC2's name for all protocols.
const ALL: &str = "-1";

impl IngressRule {
    fn of(rule: &Value, from: Source) -> Self {
        let protocol = match rule
            .get("protocol")
            .and_then(Value::as_str)
            .unwrap_or("tcp")
        {
            "esp" => ESP,
            "all" => ALL,
            other => other,
        };
        let port = |field| int(rule.as_map()?, field).filter(|_| protocol != ESP);
        Self {
            protocol: protocol.to_owned(),
            ports: port("port").map(|first| (first, port("to_port").unwrap_or(first))),
            from,
        }
    }

    /// Returns the openings of a rule, as EC2 shows it: one for each source.
    fn all_of(rule: &IpPermission) -> Vec<Self> {
        let protocol = rule.ip_protocol().unwrap_or_default();
        let has_ports = ["tcp", "udp", "icmp", "icmpv6"].contains(&protocol);
        let ports = rule.from_port().zip(rule.to_port()).filter(|_| has_ports);
        let ipv6 = rule
            .ipv6_ranges()
            .iter()
            .filter_map(|range| range.cidr_ipv6());
        let addresses = rule
            .ip_ranges()
            .iter()
            .filter_map(|range| range.cidr_ip())
            .chain(ipv6)
            .map(str::to_owned);
        let groups = rule
            .user_id_group_pairs()
            .iter()
            .filter_map(|pair| pair.group_id())
            .map(str::to_owned);
        let sources = addresses
            .map(Source::Addresses)
            .chain(groups.map(Source::Group))
            .chain(
                rule.prefix_list_ids()
                    .iter()
                    .filter_map(|list| list.prefix_list_id.clone())
                    .map(Source::PrefixList),
            );
        sources
            .map(|from| Self {
                protocol: protocol.to_owned(),
                ports,
                from,
            })
            .collect()
    }

    fn into_setting(self) -> Setting {
        let (Source::Addresses(from) | Source::Group(from) | Source::PrefixList(from)) = self.from;
        let ports = match (self.protocol.as_str(), self.ports) {
            (ALL, _) => "all".to_owned(),
            (ESP, _) => "esp".to_owned(),
            (protocol, None | Some((-1, _))) => protocol.to_owned(),
            (protocol, Some((first, last))) if first >= last => format!("{first}/{protocol}"),
            (protocol, Some((first, last))) => format!("{first}-{last}/{protocol}"),
        };
        Setting::Rule { ports, from }
    }

    fn permission(&self) -> IpPermission {
        // EC2 ignores the ports of other protocols.
        let (first, last) = self.ports.unwrap_or_default();
        let rule = IpPermission::builder()
            .ip_protocol(&self.protocol)
            .from_port(first)
            .to_port(last);
        match &self.from {
            Source::Addresses(range) if range.contains(':') => {
                rule.ipv6_ranges(Ipv6Range::builder().cidr_ipv6(range).build())
            }
            Source::Addresses(range) => rule.ip_ranges(IpRange::builder().cidr_ip(range).build()),
            Source::PrefixList(id) => {
                rule.prefix_list_ids(PrefixListId::builder().prefix_list_id(id).build())
            }
            Source::Group(id) => {
                rule.user_id_group_pairs(UserIdGroupPair::builder().group_id(id).build())
            }
        }
        .build()
    }
}
