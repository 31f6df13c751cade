//! Verification that a server is a manager of the Swarm in the boot document.

use std::sync::Arc;

use kit_model::{CaDigest, SwarmPin};
use kit_system::tls::ServerPin;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};

use crate::NodeIdentity;

/// Name and organizational unit that the Swarm's CA only gives to managers.
pub(crate) const MANAGER: &str = "swarm-manager";

/// Maximum number of certificates: that of the node, and those of its CA during a rotation.
const MAX_SHOWN: usize = 8;

/// Verifier of a manager's certificate.
#[derive(Debug)]
pub(crate) struct PinnedManager {
    pub pin: SwarmPin,
}

fn untrusted(why: impl ToString) -> Error {
    let why = Arc::new(std::io::Error::other(why.to_string()));
    Error::InvalidCertificate(CertificateError::Other(OtherError(why)))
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
            kit_system::tls::provider().into(),
        )
        .build()
        .map_err(untrusted)?;
        let manager = ServerName::try_from(MANAGER).map_err(untrusted)?;
        verifier.verify_server_cert(presented, others, &manager, &[], now)?;
        let Some(NodeIdentity {
            node,
            is_manager: true,
            swarm,
        }) = NodeIdentity::from_chain(std::slice::from_ref(presented))
        else {
            return Err(untrusted("its certificate is not that of a manager"));
        };
        if swarm != self.pin.swarm {
            return Err(untrusted("its certificate belongs to another Swarm"));
        }
        if !self.pin.managers.is_empty() && !self.pin.managers.contains(&node) {
            return Err(untrusted(format!(
                "node {node} was not a manager when this machine was created"
            )));
        }
        Ok(())
    }
}
