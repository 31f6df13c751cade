//! Tags that identify the resources of a cluster. The call that creates a resource sets them, so no
//! resource is ever without them. Tags that are added later are added once.

use aws_sdk_ec2::types::{ResourceType, Tag, TagSpecification};
use kit_graph::{Properties, Value};
use kit_model::{
    Address, ClusterUid, ContentHash, Generation, MachineRequest, OwnershipTags, Token,
};
use kit_provider::labels::{self, Labels};

use crate::references::text;
use crate::{load_balancers, target_groups};

/// The cluster's name, for people and for the conditions of IAM policies.
pub(crate) const CLUSTER: &str = "kit:cluster";
/// The cluster's random ID, by which machines and volumes are listed.
pub(crate) const UID: &str = "kit:uid";
/// On the IAM role: the cluster's region. Roles belong to the account, all other resources to one
/// region.
pub(crate) const REGION: &str = "kit:region";
/// Its address in the file.
pub(crate) const ADDRESS: &str = "kit:address";
/// The hash of its configuration.
pub(crate) const CONTENT: &str = "kit:content";
/// The idempotency token of its creation.
pub(crate) const TOKEN: &str = "kit:token";
/// The hash of the request that created it.
pub(crate) const REQUEST: &str = "kit:request";
/// On a volume: it has had the state of an initialized Swarm.
pub(crate) const FORMED: &str = "kit:formed";
/// On a volume: it no longer belongs to a member, unless the value is `false`.
pub(crate) const RETIRED: &str = "kit:retired";
/// On a volume: the time of its last snapshot, as in ISO 8601. It spares a call in each listing.
pub(crate) const SNAPSHOT: &str = "kit:snapshot";
/// On a resource: all its tags in one, so that one call lists all resources.
pub(crate) const RESOURCE: &str = "kit:resource";
/// On a resource: it can be used. Its value is the cluster's ID.
pub(crate) const READY: &str = "kit:ready";
/// On a resource: Kit did not create it, and does not delete it. Its value is the cluster's ID.
pub(crate) const ADOPTED: &str = "kit:adopted";
/// On a security group: it belongs to a load balancer. Its value is the cluster's ID.
pub(crate) const LOAD_BALANCER: &str = "kit:load-balancer";
/// On a security group: it represents an existing target group. Its value is `ID|ARN`, with the
/// cluster's ID.
pub(crate) const TARGET_GROUP: &str = "kit:target-group";
/// On a subnet: Kit creates no machines in it.
pub(crate) const NO_MACHINES: &str = "kit:no-machines";

/// The name that the AWS console shows.
const NAME: &str = "Name";

/// Maximum length of a tag's value.
const MAX_VALUE_CHARACTERS: usize = 256;

/// Returns the value of a tag.
pub(crate) fn value<'t>(tags: &'t [Tag], name: &str) -> Option<&'t str> {
    tags.iter().find(|tag| tag.key() == Some(name))?.value()
}

/// Returns the description of a resource, which the AWS console shows.
pub(crate) fn description(cluster: &str, address: &Address) -> String {
    format!("{address} of the cluster {cluster}, by Kit")
}

pub(crate) fn tag(name: &str, value: impl Into<String>) -> Tag {
    Tag::builder().key(name).value(value).build()
}

/// Returns the tags of one kind of resource for the call that creates it.
pub(crate) fn specification(kind: ResourceType, tags: Vec<Tag>) -> TagSpecification {
    TagSpecification::builder()
        .resource_type(kind)
        .set_tags(Some(tags))
        .build()
}

/// Returns the tags of a resource that belongs to `address` and is not listed by itself.
pub(crate) fn of_part(cluster: &str, address: &Address) -> Vec<Tag> {
    vec![
        tag(CLUSTER, cluster),
        tag(ADDRESS, address.as_str()),
        tag(NAME, format!("{cluster} {address}")),
    ]
}

/// Returns the tags of a resource that belongs to `address`, and is found by the cluster's ID.
pub(crate) fn of_listed_part(cluster: &str, uid: &ClusterUid, address: &Address) -> Vec<Tag> {
    let mut tags = of_part(cluster, address);
    tags.push(tag(UID, uid.as_str()));
    tags
}

/// Returns the tags of a new declared resource, without [`RESOURCE`] and [`READY`].
pub(crate) fn of_resource(
    cluster: &str,
    owner: &OwnershipTags,
    kind: &str,
    fields: &Properties,
) -> Vec<Tag> {
    let (uid, mut tags) = (&owner.uid, of_part(cluster, &owner.address));
    if !has_machines(fields) {
        tags.push(tag(NO_MACHINES, "true"));
    }
    match (kind, text(fields, "arn")) {
        (load_balancers::LOAD_BALANCER, _) => tags.push(tag(LOAD_BALANCER, uid.as_str())),
        (target_groups::TARGET_GROUP, Some(arn)) => {
            tags.push(tag(TARGET_GROUP, format!("{uid}{BETWEEN}{arn}")))
        }
        _ => {}
    }
    tags
}

/// Returns the ARN in the value of the tag [`TARGET_GROUP`]. None if it is not that of `uid`.
pub(crate) fn read_target_group_tag<'v>(value: &'v str, uid: &ClusterUid) -> Option<&'v str> {
    value.strip_prefix(uid.as_str())?.strip_prefix(BETWEEN)
}

/// False for the fields of a subnet that is not for machines.
pub(crate) fn has_machines(fields: &Properties) -> bool {
    fields.get("machines") != Some(&Value::Bool(false))
}

/// Returns all tags of a new machine.
pub(crate) fn of_machine(cluster: &str, uid: &ClusterUid, request: &MachineRequest) -> Vec<Tag> {
    let ownership = OwnershipTags::of_machine(uid, request);
    let own = labels::of_machine(&ownership, request);
    let mut tags = from_labels(cluster, &request.address, &own);
    for field in ["labels", "tags"] {
        add_labels(&mut tags, request.machine.properties.get(field));
    }
    tags
}

/// Adds the labels of a machine. EC2 refuses duplicate tags: the file can replace Kit's `Name` tag,
/// and no other one.
fn add_labels(tags: &mut Vec<Tag>, labels: Option<&Value>) {
    let Some(Value::Map(labels)) = labels else {
        return;
    };
    for (name, value) in labels {
        let Some(value) = value.as_str() else {
            continue;
        };
        match tags
            .iter_mut()
            .find(|existing| existing.key() == Some(name))
        {
            None => tags.push(tag(name, value)),
            Some(existing) if name == NAME => *existing = tag(name, value),
            Some(_) => {}
        }
    }
}

/// Exchanges the prefix of Kit's tags with that of its labels, in both directions.
pub(crate) fn key_of(name: &str) -> String {
    match name.split_at_checked(labels::PREFIX.len()) {
        Some(("kit:", rest)) => format!("{}{rest}", labels::PREFIX),
        Some((labels::PREFIX, rest)) => format!("kit:{rest}"),
        _ => name.to_owned(),
    }
}

pub(crate) fn to_labels(tags: &[Tag]) -> Labels {
    tags.iter()
        .filter_map(|tag| Some((key_of(tag.key()?), tag.value.clone()?)))
        .collect()
}

/// Returns the tags of a new machine or volume with these labels of Kit.
pub(crate) fn from_labels(cluster: &str, address: &Address, labels: &Labels) -> Vec<Tag> {
    let own = labels.iter().map(|(name, value)| tag(&key_of(name), value));
    let mut tags = of_part(cluster, address);
    tags.extend(own.filter(|tag| tag.key() != Some(ADDRESS)));
    tags
}

/// Separator in the tag of a resource. It occurs in no ID, hash or address.
const BETWEEN: &str = "|";

/// Returns the tag [`RESOURCE`]. None if it is too long.
pub(crate) fn resource_tag(owner: &OwnershipTags) -> Option<Tag> {
    let parts = [
        owner.uid.as_str(),
        owner.content.as_str(),
        owner.token.as_str(),
        owner.address.as_str(),
    ];
    let value = parts.join(BETWEEN);
    (value.chars().count() <= MAX_VALUE_CHARACTERS).then(|| tag(RESOURCE, value))
}

/// Reads the value of that tag. None if it is not that of a resource of `uid`.
pub(crate) fn read_resource_tag(value: &str, uid: &ClusterUid) -> Option<OwnershipTags> {
    let mut parts = value.splitn(4, BETWEEN);
    if parts.next()? != uid.as_str() {
        return None;
    }
    let (content, token) = (ContentHash::from(parts.next()?), Token::from(parts.next()?));
    Some(OwnershipTags {
        uid: uid.clone(),
        address: Address::from(parts.next()?),
        generation: Generation(0),
        content,
        token,
    })
}

/// Returns the address of a declared resource of `uid` with these tags.
pub(crate) fn resource_address(tags: &[Tag], uid: &ClusterUid) -> Option<Address> {
    Some(read_resource_tag(value(tags, RESOURCE)?, uid)?.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ownership(tags: &[Tag], uid: &ClusterUid) -> Option<OwnershipTags> {
        labels::ownership(&to_labels(tags), uid)
    }

    #[test]
    fn marks_are_read_as_they_were_written() {
        let ownership_written = OwnershipTags {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: kit_model::Generation(7),
            content: "c".into(),
            token: "t".into(),
        };
        let own = labels::from_ownership(&ownership_written, &"r".into());
        let tags = from_labels("demo", &ownership_written.address, &own);
        assert_eq!(
            to_labels(&tags).len(),
            8,
            "std/aws leaves room for so many among the 50 that EC2 takes"
        );
        assert_eq!(ownership(&tags, &"u".into()), Some(ownership_written));
        assert_eq!(ownership(&tags, &"v".into()), None);
        assert_eq!(value(&tags, CLUSTER), Some("demo"));
        let parts = of_part("demo", &"managers.m1".into());
        assert_eq!(
            ownership(&parts, &"u".into()),
            None,
            "a machine's own disk is no volume"
        );
    }

    #[test]
    fn tag_keys_are_unique() {
        let mut tags = of_part("demo", &"managers.m1".into());
        let labels = [("Name", "mine"), (CLUSTER, "other"), ("team", "web")];
        let labels = labels.map(|(name, value)| (name.to_owned(), Value::from(value)));
        add_labels(&mut tags, Some(&Value::Map(labels.into_iter().collect())));
        let by_name = to_labels(&tags);
        assert_eq!(by_name.len(), tags.len(), "{tags:?}");
        assert_eq!(
            (by_name["Name"].as_str(), by_name[labels::CLUSTER].as_str()),
            ("mine", "demo")
        );
        assert_eq!(by_name["team"], "web");
    }

    #[test]
    fn one_tag_identifies_a_resource() {
        let uid = ClusterUid::from("1b4e28ba-2fa1-11d2-883f-0016d3cca427");
        let mut owner = OwnershipTags {
            uid: uid.clone(),
            address: "a.net.lan".into(),
            generation: Generation(0),
            content: "c".into(),
            token: "t".into(),
        };
        let value = resource_tag(&owner).unwrap().value.unwrap();
        assert_eq!(value, format!("{uid}|c|t|a.net.lan"));
        assert_eq!(read_resource_tag(&value, &uid), Some(owner.clone()));
        assert_eq!(read_resource_tag(&value, &"1b4e28ba".into()), None);
        owner.address = Address::new("x".repeat(300));
        assert_eq!(resource_tag(&owner), None);
    }
}
