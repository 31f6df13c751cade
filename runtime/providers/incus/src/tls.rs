//! TLS as Incus uses it: both sides have self-signed certificates, and know each other by their
//! SHA-256.

use std::sync::Arc;

use kit_graph::sha256_hex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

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
    let provider = Arc::new(ring::default_provider());
    let verifier = PinnedServer {
        fingerprint: server.to_owned(),
        provider: Arc::clone(&provider),
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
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
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedServer {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match fingerprint(certificate) {
            found if found == self.fingerprint => Ok(ServerCertVerified::assertion()),
            found => Err(Error::General(format!(
                "the server has the fingerprint {found}, expected {}",
                self.fingerprint
            ))),
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General(
            "the server does not support TLS 1.3".to_owned(),
        ))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
