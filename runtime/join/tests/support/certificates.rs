//! Certificates like those of a Swarm. The tests of several crates include this file.

use std::path::Path;

use kit_model::{CaDigest, SwarmPin};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

pub(crate) const SWARM: &str = "uy7blzdq36d0omg72t2mp5kw5";

pub(crate) type Ca = CertifiedIssuer<'static, KeyPair>;

pub(crate) fn ca() -> Ca {
    CertifiedIssuer::self_signed(ca_parameters(), KeyPair::generate().unwrap()).unwrap()
}

pub(crate) fn ca_parameters() -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters
        .distinguished_name
        .push(DnType::CommonName, "swarm-ca");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

/// Contents of a node's certificate.
pub(crate) struct Node<'a> {
    pub(crate) id: &'a str,
    pub(crate) swarm: &'a str,
    pub(crate) unit: &'a str,
    pub(crate) names: &'a [&'a str],
    pub(crate) until: i32,
}

pub(crate) const MANAGER: Node<'static> = Node {
    id: "n1",
    swarm: SWARM,
    unit: "swarm-manager",
    names: &["swarm-manager", "n1", "swarm-ca"],
    until: 2090,
};

/// Writes a node's certificate files as Docker does. `shown` is the CA that the node sends to
/// clients.
pub(crate) fn write(directory: &Path, node: &Node<'_>, signer: &Ca, shown: &str) {
    let names: Vec<String> = node.names.iter().map(|name| (*name).to_owned()).collect();
    let mut parameters = CertificateParams::new(names).unwrap();
    parameters.distinguished_name = DistinguishedName::new();
    parameters
        .distinguished_name
        .push(DnType::OrganizationName, node.swarm);
    parameters
        .distinguished_name
        .push(DnType::OrganizationalUnitName, node.unit);
    parameters
        .distinguished_name
        .push(DnType::CommonName, node.id);
    parameters.not_before = rcgen::date_time_ymd(2020, 1, 1);
    parameters.not_after = rcgen::date_time_ymd(node.until, 1, 1);
    parameters.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
    ];
    parameters.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let key = KeyPair::generate().unwrap();
    let certificate = parameters.signed_by(&key, signer).unwrap();
    // Docker stores other keys in the headers of this file.
    let pem = key.serialize_pem().replacen(
        "-----\n",
        "-----\nkek-version: 0\nraft-dek: CiAB+/8=\n\n",
        1,
    );
    std::fs::write(directory.join("swarm-node.crt"), certificate.pem()).unwrap();
    std::fs::write(directory.join("swarm-node.key"), pem).unwrap();
    std::fs::write(directory.join("swarm-root-ca.crt"), shown).unwrap();
}

/// Writes the files of manager `n1` and returns the pin of its Swarm.
pub(crate) fn write_certificates(directory: &Path) -> SwarmPin {
    let ca = ca();
    write(directory, &MANAGER, &ca, &ca.pem());
    pin(&ca)
}

pub(crate) fn pin(ca: &Ca) -> SwarmPin {
    SwarmPin {
        swarm: SWARM.to_owned(),
        ca: vec![CaDigest::of_der(ca.der())],
        managers: vec!["n1".into()],
        ips: Vec::new(),
    }
}
