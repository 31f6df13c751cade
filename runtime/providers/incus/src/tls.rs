//! TLS as Incus uses it: both sides have self-signed certificates, and know each other by their
//! SHA-256.

use kit_graph::sha256_hex;
use kit_system::tls::{ServerPin, client};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::{ClientConfig, Error};

/// Returns the fingerprint of the first certificate in a PEM text.
pub(crate) fn fingerprint_of(pem: &[u8]) -> Option<String> {
    Some(fingerprint(&CertificateDer::from_pem_slice(pem).ok()?))
}

fn fingerprint(certificate: &[u8]) -> String {
    sha256_hex(certificate)
        .trim_start_matches("sha256:")
        .to_owned()
}

/// Returns the settings of a client that accepts only the server with this fingerprint. `identity`
/// is its certificate and key as PEM. No error has a part of them.
pub(crate) fn config(server: &str, identity: Option<&[u8]>) -> Result<ClientConfig, Error> {
    let builder = client(PinnedServer {
        fingerprint: server.to_owned(),
    })?;
    let Some(pem) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    match (
        CertificateDer::from_pem_slice(pem),
        PrivateKeyDer::from_pem_slice(pem),
    ) {
        (Ok(certificate), Ok(key)) => builder.with_client_auth_cert(vec![certificate], key),
        _ => Err(Error::General(
            "expected a certificate and its unencrypted private key, as PEM".to_owned(),
        )),
    }
}

#[derive(Debug)]
struct PinnedServer {
    fingerprint: String,
}

impl ServerPin for PinnedServer {
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<(), Error> {
        match fingerprint(certificate) {
            found if found == self.fingerprint => Ok(()),
            found => Err(Error::General(format!(
                "the server has the fingerprint {found}, expected {}",
                self.fingerprint
            ))),
        }
    }
}
