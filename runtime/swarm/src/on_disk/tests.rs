use super::*;

fn certificate(unit: &str, node: &str) -> String {
    certificate_and_key(unit, node).0
}

pub(crate) fn certificate_and_key(unit: &str, node: &str) -> (String, String) {
    let mut parameters = rcgen::CertificateParams::default();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters
        .distinguished_name
        .push(rcgen::DnType::OrganizationName, "the Swarm");
    parameters
        .distinguished_name
        .push(rcgen::DnType::OrganizationalUnitName, unit);
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, node);
    parameters.not_after = rcgen::date_time_ymd(2027, 1, 2);
    let key = rcgen::KeyPair::generate().unwrap();
    (
        parameters.self_signed(&key).unwrap().pem(),
        key.serialize_pem(),
    )
}

#[test]
fn node_id_is_read_from_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(node_on_disk(directory.path()).unwrap(), None);
    fs::create_dir_all(directory.path().join("swarm/certificates")).unwrap();
    fs::create_dir_all(directory.path().join(RAFT)).unwrap();
    assert_eq!(node_on_disk(directory.path()).unwrap(), None);
    let path = directory.path().join(CERTIFICATE);
    fs::write(&path, certificate(MANAGER, "n1")).unwrap();
    let found = NodeOnDisk {
        node: "n1".into(),
        is_manager: true,
        expires_s: 1_798_848_000,
        has_raft: false,
    };
    assert_eq!(node_on_disk(directory.path()).unwrap(), Some(found.clone()));
    fs::write(directory.path().join(RAFT).join("wal"), "x").unwrap();
    assert_eq!(
        node_on_disk(directory.path()).unwrap(),
        Some(NodeOnDisk {
            has_raft: true,
            ..found.clone()
        })
    );
    fs::write(&path, certificate("swarm-worker", "n1")).unwrap();
    let worker = NodeOnDisk {
        has_raft: true,
        is_manager: false,
        ..found
    };
    assert_eq!(node_on_disk(directory.path()).unwrap(), Some(worker));
}

#[test]
fn invalid_certificate_is_not_an_empty_disk() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(CERTIFICATE);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let whole = certificate(MANAGER, "n1");
    for text in [
        "",
        "no certificate",
        &whole[..whole.len() / 2],
        &certificate(MANAGER, ""),
    ] {
        fs::write(&path, text).unwrap();
        let why = node_on_disk(directory.path()).unwrap_err().to_string();
        assert!(why.contains("swarm-node.crt"), "{why}");
    }
    fs::write(&path, vec![b'x'; 65 << 10]).unwrap();
    assert!(
        node_on_disk(directory.path())
            .unwrap_err()
            .to_string()
            .contains("larger than")
    );
}
