//! A Network Load Balancer in a template, with the names by which the managers find its parts.

use kit_graph::{Properties, Value as Field};
use serde_json::{Value, json};

use super::template::{Template, id_in, join, reference, split, tag_list};
use super::{Result, Stack};
use crate::load_balancers::{
    CHECK_INTERVAL_S, CHECK_THRESHOLD, CHECK_TIMEOUT_S, TLS_POLICY, is_internal, target_attributes,
};
use crate::references::{int, list, of_network, security_groups, text};
use crate::tags;

impl Stack<'_> {
    /// Adds the load balancer of the security group `group`, with its target groups and listeners.
    pub(super) fn add_load_balancer(
        &self,
        group: &str,
        fields: &Properties,
        template: &mut Template,
    ) -> Result {
        let id = format!("{group}LoadBalancer");
        let digits = json!({ "Fn::Select": [1, split("-", reference(group))] });
        let tags = tag_list(&[tags::tag(tags::CLUSTER, &self.spec.cluster)]);
        let groups = security_groups(fields).map(id_in).chain([reference(group)]);
        let balancer = json!({
            "Name": join(json!(["kit-", digits])),
            "Type": "network",
            "Scheme": if is_internal(fields) { "internal" } else { "internet-facing" },
            "Subnets": Value::from_iter(list(fields.get("subnets")).iter().map(id_in)),
            "SecurityGroups": Value::from_iter(groups),
            "Tags": tags,
        });
        template.add(&id, "AWS::ElasticLoadBalancingV2::LoadBalancer", balancer)?;
        let attributes =
            target_attributes(fields).map(|(key, value)| json!({ "Key": key, "Value": value }));
        for listener in list(fields.get("listeners"))
            .iter()
            .filter_map(Field::as_map)
        {
            let [port, target_port] =
                ["port", "target_port"].map(|name| int(listener, name).unwrap_or_default());
            let (path, certificate) =
                (text(listener, "health_path"), text(listener, "certificate"));
            let targets = format!("{group}Targets{target_port}");
            if !template.resources.contains_key(&targets) {
                let target_group = json!({
                    "Name": join(json!(["kit-", digits, format!("-{target_port}")])),
                    "VpcId": of_network(fields, "id").map(id_in),
                    "TargetType": "instance",
                    "Protocol": "TCP",
                    "Port": target_port,
                    "HealthCheckProtocol": if path.is_some() { "HTTP" } else { "TCP" },
                    "HealthCheckPath": path,
                    "HealthCheckIntervalSeconds": CHECK_INTERVAL_S,
                    "HealthCheckTimeoutSeconds": CHECK_TIMEOUT_S,
                    "HealthyThresholdCount": CHECK_THRESHOLD,
                    "UnhealthyThresholdCount": CHECK_THRESHOLD,
                    "TargetGroupAttributes": attributes,
                    "Tags": tags,
                });
                template.add(
                    &targets,
                    "AWS::ElasticLoadBalancingV2::TargetGroup",
                    target_group,
                )?;
            }
            let listener = json!({
                "LoadBalancerArn": reference(&id),
                "Port": port,
                "Protocol": if certificate.is_some() { "TLS" } else { "TCP" },
                "SslPolicy": certificate.map(|_| TLS_POLICY),
                "Certificates": certificate.map(|arn| json!([{ "CertificateArn": arn }])),
                "DefaultActions": [{ "Type": "forward", "TargetGroupArn": reference(&targets) }],
                "Tags": tags,
            });
            template.add(
                &format!("{group}Listener{port}"),
                "AWS::ElasticLoadBalancingV2::Listener",
                listener,
            )?;
        }
        Ok(())
    }
}
