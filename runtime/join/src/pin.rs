//! Verification that a server is a manager of the Swarm in the boot document.

use std::sync::Arc;

use kit_model::{CaDigest, SwarmPin};
use kit_system::tls::ServerPin;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Name and organizational unit that the Swarm's CA only gives to managers.
pub(crate) const MANAGER: &str = "swarm-manager";

/// Maximum number of certificates: that of the node, and those of its CA during a rotation.
const MAX_SHOWN: usize = 8;

/// Verifier of a manager's certificate.
#[derive(Debug)]
pub(crate) struct PinnedManager {
    pub pin: SwarmPin,
}

/// Reason why a certificate is refused.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Untrusted(String);

fn untrusted(why: impl ToString) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(Untrusted(
        why.to_string(),
    )))))
}

impl ServerPin for PinnedManager {
    fn check(
        &self,
        presented: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if others.len() >= MAX_SHOWN {
            return Err(untrusted("it sent too many certificates"));
        }
        let mut roots = RootCertStore::empty();
        for other in others
            .iter()
            .filter(|other| self.pin.ca.contains(&CaDigest::of_der(other)))
        {
            roots.add(other.clone().into_owned())?;
        }
        if roots.is_empty() {
            return Err(untrusted(
                "its CA does not match: it belongs to another Swarm, or the CA was rotated after this machine was created. In that \
                 case, the machine is replaced",
            ));
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(
            Arc::new(roots),
            ring::default_provider().into(),
        )
        .build()
        .map_err(untrusted)?;
        let manager = ServerName::try_from(MANAGER).map_err(untrusted)?;
        verifier.verify_server_cert(presented, others, &manager, &[], now)?;
        let (_, certificate) = X509Certificate::from_der(presented).map_err(untrusted)?;
        let subject = certificate.subject();
        let mut units = subject.iter_organizational_unit().map(|unit| unit.as_str());
        if units.next() != Some(Ok(MANAGER)) || units.next().is_some() {
            return Err(untrusted("its certificate is not that of a manager"));
        }
        let mut swarms = subject.iter_organization().map(|swarm| swarm.as_str());
        if swarms.next() != Some(Ok(self.pin.swarm.as_str())) || swarms.next().is_some() {
            return Err(untrusted("its certificate belongs to another Swarm"));
        }
        let mut names = subject.iter_common_name().map(|name| name.as_str());
        let name = names.next().and_then(Result::ok).unwrap_or_default();
        let is_known = self
            .pin
            .managers
            .iter()
            .any(|manager| manager.as_str() == name);
        if !self.pin.managers.is_empty() && (!is_known || names.next().is_some()) {
            return Err(untrusted(format!(
                "node {name} was not a manager when this machine was created"
            )));
        }
        Ok(())
    }
}
