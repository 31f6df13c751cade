//! Resolves references to resources into EC2 IDs. The ID of a resource never changes while the
//! cluster exists, so each is requested once.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ipnet::IpNet;
use kit_graph::{Properties, Value, parse_bytes};
use kit_model::{Address, ClusterUid, Token};
use kit_provider::{CloudError, CloudResult};
use parking_lot::Mutex;

use crate::connection::Connection;
use crate::errors::not_sent;
use crate::listing::Resource;
use crate::subnets::Subnet;
use crate::volumes::GIB;

/// The field of a resource that has its EC2 ID.
const ID: &str = ".id";

/// Time within which EC2 shows a new machine.
const LISTING_DELAY: Duration = Duration::from_secs(60);

/// One attempt of a launch that has several instance types, subnets or IP addresses to choose from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// Index of the instance type and subnet.
    pub(crate) option: usize,
    /// The IP address that Kit chose.
    pub(crate) ip: Option<IpAddr>,
}

impl Attempt {
    /// Returns the client token of this attempt. EC2 also remembers the tokens of requests that it
    /// refused.
    pub(crate) fn token(&self, token: &Token) -> String {
        let option = if self.option == 0 {
            String::new()
        } else {
            format!("-{}", self.option)
        };
        let ip = self.ip.map(|ip| format!("-{ip}")).unwrap_or_default();
        format!("{token}{option}{ip}")
    }
}

/// State of a launch that has several options, until a listing shows its machine.
#[derive(Debug, Clone, Copy)]
enum Launch {
    /// This process sent it; the next attempt.
    Sent(Attempt),
    /// Another process may have sent it, and EC2 has not shown its machine since.
    NotListed(Instant),
}

/// Cached answers of EC2: IDs of resources by uid and address, subnets by network, their reserved
/// ranges, root devices of images, and launches that have several options.
#[derive(Debug, Default)]
pub(crate) struct IdCache {
    resources: Mutex<BTreeMap<(ClusterUid, Address), String>>,
    pub(crate) subnets: Mutex<BTreeMap<String, (Instant, Vec<Subnet>)>>,
    root_devices: Mutex<BTreeMap<String, String>>,
    /// The ranges of each subnet that are known to be reserved. Locked while Kit reserves more, because
    /// EC2 refuses the second of two simultaneous requests for one range.
    pub(crate) reserved: tokio::sync::Mutex<BTreeMap<String, Vec<IpNet>>>,
    launches: Mutex<BTreeMap<Token, Launch>>,
}

impl IdCache {
    /// Replaces the IDs of a cluster by those of a listing. Of two duplicates, the first one counts.
    pub(crate) fn learn(&self, uid: &ClusterUid, resources: &[Resource]) {
        let mut known = self.resources.lock();
        known.retain(|(of, _), _| of != uid);
        known.extend(
            resources
                .iter()
                .rev()
                .map(|live| ((uid.clone(), live.owner.address.clone()), live.id.clone())),
        );
    }

    /// Returns the ID that a field refers to, as of the last listing. For a declared resource that
    /// does not exist yet, returns its address, which a plan can show.
    pub(crate) fn id_or_address(&self, uid: &ClusterUid, value: &Value) -> String {
        let Value::Ref(reference) = value else {
            return value.as_str().unwrap_or_default().to_owned();
        };
        let key = (uid.clone(), referenced(reference));
        let id = self.resources.lock().get(&key).cloned();
        id.unwrap_or_else(|| key.1.to_string())
    }

    /// Forgets a launch whose machine is listed.
    pub(crate) fn forget_launch(&self, token: &str) {
        self.launches.lock().remove(&Token::from(token));
    }

    /// Stores the current or next attempt of a launch.
    pub(crate) fn record_attempt(&self, token: &Token, attempt: Attempt) {
        self.launches
            .lock()
            .insert(token.clone(), Launch::Sent(attempt));
    }

    /// Returns the next attempt of a launch that this process sent.
    pub(crate) fn next_attempt(&self, token: &Token) -> Option<Attempt> {
        match self.launches.lock().get(token) {
            Some(Launch::Sent(attempt)) => Some(*attempt),
            _ => None,
        }
    }

    /// Stores that EC2 shows no machine of a launch at `now`. Returns true if it would show one
    /// that another process created.
    pub(crate) fn is_past_listing_delay(&self, token: &Token, now: Instant) -> bool {
        let mut launches = self.launches.lock();
        match launches
            .entry(token.clone())
            .or_insert(Launch::NotListed(now))
        {
            Launch::Sent(_) => true,
            Launch::NotListed(since) => now.duration_since(*since) >= LISTING_DELAY,
        }
    }
}

impl Connection {
    /// Returns the ID that a field refers to: that of a declared resource, or a literal one.
    pub(crate) async fn id(
        &self,
        uid: &ClusterUid,
        value: Option<&Value>,
        what: &str,
    ) -> CloudResult<String> {
        let address = match value {
            Some(Value::String(id)) => return Ok(id.clone()),
            Some(Value::Ref(reference)) => referenced(reference),
            _ => {
                return Err(CloudError::fatal(
                    "MissingReference",
                    format!("`{what}` is missing"),
                ));
            }
        };
        let key = (uid.clone(), address.clone());
        if let Some(id) = self.known.resources.lock().get(&key) {
            return Ok(id.clone());
        }
        let resource = self.resource(uid, &address).await?.ok_or_else(|| {
            CloudError::not_yet(
                "NoSuchResource",
                format!("{address} does not exist yet (needed for `{what}`)"),
            )
        })?;
        self.known.resources.lock().insert(key, resource.id.clone());
        Ok(resource.id)
    }

    /// Returns the security groups of a machine or interface.
    pub(crate) async fn groups_of(
        &self,
        uid: &ClusterUid,
        described: &Properties,
    ) -> CloudResult<Vec<String>> {
        let mut ids = Vec::new();
        for group in security_groups(described) {
            ids.push(self.id(uid, Some(group), "security_groups").await?);
        }
        Ok(ids)
    }

    /// Returns the device name of an image's root disk.
    pub(crate) async fn root_device(&self, image: &str) -> CloudResult<String> {
        let known = &self.known.root_devices;
        if let Some(device) = known.lock().get(image) {
            return Ok(device.clone());
        }
        let request = self.reader.describe_images().image_ids(image);
        let answer = request.send().await.map_err(not_sent)?;
        let device = answer
            .images()
            .first()
            .and_then(|image| image.root_device_name.clone())
            .ok_or_else(|| {
                CloudError::fatal(
                    "InvalidAMIID.NotFound",
                    format!("image {image} does not exist, or has no root disk"),
                )
            })?;
        Ok(known
            .lock()
            .entry(image.to_owned())
            .or_insert(device)
            .clone())
    }
}

/// Returns the resource of a reference, which is `ADDRESS` or `ADDRESS.id`.
pub(crate) fn referenced(reference: &str) -> Address {
    reference.strip_suffix(ID).unwrap_or(reference).into()
}

/// Returns a field of the `network` of a machine or interface.
pub(crate) fn of_network<'p>(described: &'p Properties, field: &str) -> Option<&'p Value> {
    described.get("network")?.get(field)
}

/// Returns the security groups of a machine or interface: those of its network, then its own.
pub(crate) fn security_groups(described: &Properties) -> impl Iterator<Item = &Value> {
    let created = of_network(described, "security_group").into_iter();
    let mut groups = Vec::new();
    for group in created
        .chain(list(of_network(described, "security_groups")))
        .chain(list(described.get("security_groups")))
    {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups.into_iter()
}

/// Returns the elements of a list in a field. Empty without one.
pub(crate) fn list(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::List(values)) => values,
        _ => &[],
    }
}

/// Returns the number in a field.
pub(crate) fn int(properties: &Properties, field: &str) -> Option<i32> {
    properties.get(field)?.as_int()?.try_into().ok()
}

/// Returns the size in a field in GiB, rounded up.
pub(crate) fn gib(properties: &Properties, field: &str) -> Option<u32> {
    let bytes = parse_bytes(text(properties, field)?).ok()?;
    Some(bytes.div_ceil(GIB).try_into().unwrap_or(u32::MAX))
}

/// Returns the string in a field.
pub(crate) fn text<'p>(properties: &'p Properties, field: &str) -> Option<&'p str> {
    properties.get(field).and_then(Value::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_launch_of_another_waits_a_minute() {
        let (known, token, now) = (IdCache::default(), Token::from("t"), Instant::now());
        assert!(!known.is_past_listing_delay(&token, now));
        assert!(!known.is_past_listing_delay(&token, now + LISTING_DELAY / 2));
        assert!(
            known.is_past_listing_delay(&token, now + LISTING_DELAY),
            "from the first look on"
        );
        assert_eq!(known.next_attempt(&token), None);
        let attempt = Attempt {
            option: 1,
            ip: Some([10, 0, 0, 4].into()),
        };
        known.record_attempt(&token, attempt);
        assert_eq!(known.next_attempt(&token), Some(attempt));
        assert_eq!(
            [attempt, Attempt::default()].map(|it| it.token(&token)),
            ["t-1-10.0.0.4", "t"]
        );
    }
}
