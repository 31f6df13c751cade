//! Checks for `kitc plan` and `kitc apply`. Each finds a mistake that Incus would accept, or would
//! refuse only after the first machine exists.

use std::net::{Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;
use kit_graph::SecretText;
use kit_model::Spec;
use kit_provider::{CloudError, CloudResult, parse_fields};
use serde::Deserialize;

use crate::client::{Config, Incus};
use crate::cloud::NetworkFields;
use crate::identity::unusable;
use crate::instances::{Fields, PUBLIC_IMAGES};
use crate::tls;

/// The parts of the server, a project or a network that these checks read. Only an administrator
/// sees the `config` of the server and of a network.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Described {
    config: Config,
    environment: Environment,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Environment {
    /// Such as `lxc | qemu`.
    driver: String,
    server_clustered: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TrustedCertificate {
    restricted: bool,
    projects: Vec<String>,
}

fn fatal<T>(why: String) -> CloudResult<T> {
    Err(CloudError::fatal("Incus", why))
}

impl Incus {
    pub(crate) async fn check_instance(&self, fields: &Fields) -> CloudResult {
        let project = &self.settings.project;
        let server = self.get::<Described>(&[]).await?.environment;
        if !fields.is_container() && !server.driver.contains("qemu") {
            return fatal(
                "this Incus server cannot run virtual machines: it needs QEMU and /dev/kvm"
                    .to_owned(),
            );
        }
        self.check_pool().await?;
        if !fields.image.starts_with(PUBLIC_IMAGES.0) {
            self.check_exists(
                "image",
                &["images", "aliases", &fields.image],
                "image alias list",
            )
            .await?;
        }
        for profile in &fields.profiles {
            self.check_exists("profile", &["profiles", profile], "profile list")
                .await?;
        }
        match &fields.zone {
            Some(zone) if !server.server_clustered => {
                return fatal(format!(
                    "`zone` is {zone}, but this Incus server is in no cluster"
                ));
            }
            Some(zone) => {
                self.check_exists(
                    "cluster member",
                    &["cluster", "members", zone],
                    "cluster list",
                )
                .await?
            }
            None => {}
        }
        let restrictions = self.restrictions().await?;
        let needs = [
            ("restricted.containers.nesting", fields.is_container()),
            ("restricted.containers.privilege", fields.privileged),
            ("restricted.cluster.target", fields.zone.is_some()),
        ];
        match needs
            .into_iter()
            .find(|(key, is_needed)| *is_needed && forbids(&restrictions, key))
        {
            Some((key, _)) => fatal(format!(
                "the project forbids this machine; run `incus project set {project} {key}=allow`"
            )),
            None => Ok(()),
        }
    }

    pub(crate) async fn check_pool(&self) -> CloudResult {
        let path = ["storage-pools", &self.settings.pool];
        self.check_exists("pool", &path, "storage list").await
    }

    /// Incus hides the networks that a project may not use.
    pub(crate) async fn check_network(&self, fields: &NetworkFields) -> CloudResult {
        let (name, project) = (&fields.name, &self.settings.project);
        let why = format!(
            "Incus has no network {name}, or the project's `restricted.networks.access` lacks it; `incus network list --project {project}` shows the usable ones"
        );
        self.require(&["networks", name], "Incus", why).await
    }

    /// Checks the managers' certificate in the trust store, because an operator may not reach their
    /// `url`.
    pub(crate) async fn check_certificate(&self, secret: &SecretText) -> CloudResult {
        let (pem, project) = (secret.expose().as_bytes(), &self.settings.project);
        tls::config(&self.settings.fingerprint, Some(pem)).map_err(unusable)?;
        let fingerprint = tls::fingerprint_of(pem).unwrap_or_default();
        match self
            .get::<TrustedCertificate>(&["certificates", &fingerprint])
            .await
        {
            Ok(trusted) if trusted.restricted && !trusted.projects.contains(project) => fatal(
                format!("Incus does not trust this certificate for the project {project}"),
            ),
            Err(CloudError::NotFound(_)) => fatal(format!(
                "Incus does not trust this certificate; run `incus config trust add-certificate --restricted --projects {project} FILE.crt`"
            )),
            // Only an administrator may read other certificates.
            Ok(_) | Err(CloudError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn server_warnings(&self, spec: &Spec) -> Vec<String> {
        let (mut warnings, project) = (Vec::new(), &self.settings.project);
        let restrictions = self.restrictions().await.unwrap_or_default();
        if spec.volumes().any(|it| it.snapshots.is_some())
            && forbids(&restrictions, "restricted.snapshots")
        {
            warnings.push(format!("the project forbids snapshots; run `incus project set {project} restricted.snapshots=allow`"));
        }
        let server = self.get::<Described>(&[]).await.unwrap_or_default();
        if !server.config.is_empty() {
            let listener = server.config.get("core.https_address");
            warnings.extend(url_warning(
                &self.settings.url,
                listener.map(String::as_str),
            ));
        }
        for resource in &spec.resources {
            let Ok(fields) = parse_fields::<NetworkFields>(&resource.instance.properties) else {
                continue;
            };
            // `check_network` reports a failure.
            if let Ok(network) = self.get::<Described>(&["networks", &fields.name]).await {
                warnings.extend(network_warning(&fields, &network.config));
            }
        }
        warnings
    }

    /// Returns the settings of the project, if it is restricted.
    async fn restrictions(&self) -> CloudResult<Option<Config>> {
        let config = self
            .get::<Described>(&["projects", &self.settings.project])
            .await?
            .config;
        Ok(Some(config).filter(|config| config.get("restricted").is_some_and(|it| it == "true")))
    }

    async fn check_exists(&self, kind: &str, path: &[&str], command: &str) -> CloudResult {
        let (name, project) = (path.last().unwrap_or(&""), &self.settings.project);
        let why = format!(
            "Incus has no {kind} {name}; `incus {command} --project {project}` shows the existing ones"
        );
        self.require(path, "Incus", why).await
    }
}

fn forbids(restrictions: &Option<Config>, key: &str) -> bool {
    restrictions
        .as_ref()
        .is_some_and(|config| config.get(key).is_none_or(|it| it != "allow"))
}

/// Compares the managers' `url` with the server's `core.https_address`. A proxy may be between them.
fn url_warning(url: &str, listener: Option<&str>) -> Option<String> {
    let address = url.trim_start_matches("https://").trim_end_matches('/');
    let Some(listener) = listener else {
        return Some(format!(
            "the managers cannot reach Incus; run `incus config set core.https_address={address}`"
        ));
    };
    let wanted: SocketAddr = address.parse().ok()?;
    let real: SocketAddr = match listener.starts_with(':') {
        true => format!("0.0.0.0{listener}").parse().ok()?,
        false => listener.parse().ok()?,
    };
    let has_ip = real.ip().is_unspecified() || real.ip() == wanted.ip();
    (!has_ip || real.port() != wanted.port()).then(|| {
        format!("the managers may not reach Incus: `url` is {url}, but Incus listens on {listener}")
    })
}

/// Compares a declared network with the real one. An instance whose address is leased to another
/// one silently gets a different address.
fn network_warning(fields: &NetworkFields, config: &Config) -> Option<String> {
    let NetworkFields { name, cidr, subnet } = fields;
    let real = config.get("ipv4.address")?.parse::<Ipv4Net>().ok()?.trunc();
    if real != *cidr {
        return Some(format!(
            "the network {name} has the addresses {real}, but its `cidr` is {cidr}"
        ));
    }
    let overlaps = |range: &str| {
        let ends = range
            .split('-')
            .filter_map(|end| end.trim().parse::<Ipv4Addr>().ok());
        matches!(Vec::from_iter(ends)[..], [first, last] if first <= subnet.broadcast() && subnet.network() <= last)
    };
    // Without ranges, Incus leases all addresses.
    let ranges = config.get("ipv4.dhcp.ranges");
    ranges.is_none_or(|ranges| ranges.split(',').any(overlaps)).then(|| {
        format!("the network {name} may lease addresses of {subnet} to other instances; set its `ipv4.dhcp.ranges` to other ones")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_must_be_the_address_of_the_server() {
        let warns = |listener| url_warning("https://10.77.0.1:8443", listener).is_some();
        for listener in ["10.77.0.1:8443", ":8443", "0.0.0.0:8443", "[::]:8443"] {
            assert!(!warns(Some(listener)), "{listener}");
        }
        for listener in [None, Some("10.77.0.2:8443"), Some(":9443")] {
            assert!(warns(listener), "{listener:?}");
        }
    }

    #[test]
    fn leases_must_leave_out_the_subnet() {
        let fields = NetworkFields {
            name: "kit0".to_owned(),
            cidr: "10.77.0.0/24".parse().unwrap(),
            subnet: "10.77.0.0/25".parse().unwrap(),
        };
        let warns = |address: &str, ranges: Option<&str>| {
            let mut config = Config::from([("ipv4.address".to_owned(), address.to_owned())]);
            config.extend(ranges.map(|it| ("ipv4.dhcp.ranges".to_owned(), it.to_owned())));
            network_warning(&fields, &config).is_some()
        };
        assert!(!warns("10.77.0.1/24", Some("10.77.0.128-10.77.0.254")));
        assert!(warns(
            "10.77.0.1/24",
            Some("10.77.0.200-10.77.0.250,10.77.0.127-10.77.0.130")
        ));
        assert!(warns("10.77.0.1/24", None));
        assert!(warns("10.78.0.1/24", Some("10.78.0.128-10.78.0.254")));
    }
}
