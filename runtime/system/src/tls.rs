//! The algorithms of TLS, and TLS 1.3 clients that know their server by a pin, not by its name.

use std::fmt::Debug;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, SignatureScheme};

/// Returns the algorithms of all TLS connections. None of its key exchanges is post-quantum.
#[must_use]
#[expect(
    deprecated,
    reason = "aws-lc-rs makes kitc larger, and its build longer"
)]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Makes [`provider`] the default of this process, which a client of reqwest needs.
pub fn install_provider() {
    // Fails if a provider is already installed, which is then the same one.
    let _ = provider().install_default();
}

/// Rule for the certificate of a server. The handshake proves that the server has its key.
pub trait ServerPin: Debug + Send + Sync + 'static {
    /// Fails unless `presented` is the expected server's. `others` are the remaining certificates
    /// that it sent.
    fn check(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error>;
}

/// Returns the settings of a client that accepts only servers that pass `pin`.
pub fn client(pin: impl ServerPin) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let provider = provider();
    let verifier = Verifier(pin, provider.signature_verification_algorithms);
    Ok(ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
}

#[derive(Debug)]
struct Verifier<P>(P, WebPkiSupportedAlgorithms);

impl<P: ServerPin> ServerCertVerifier for Verifier<P> {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.check(presented, others, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("the server does not support TLS 1.3".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}
