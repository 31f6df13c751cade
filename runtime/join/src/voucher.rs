//! Client side of the exchange of a voucher for a join ticket.

use std::net::{IpAddr, SocketAddr};

use kit_model::{BootDocument, JoinCredentials, Nonce, Voucher, VoucherStep};
use kit_system::tls::{self, ServerPin};
use rustls::pki_types::{CertificateDer, UnixTime};

use super::client::{JoinRequestError, ask, broken, exchange};
use super::wire::{Answer, MAX_ANSWER_BYTES, Request};

/// Accepts each certificate. Such a server gets no secret, and must sign its answer.
#[derive(Debug)]
struct UnverifiedServer;

impl ServerPin for UnverifiedServer {
    fn check(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<(), rustls::Error> {
        Ok(())
    }
}

/// Asks the first manager for the join ticket of the machine with `document`, from the address
/// `from` if that is set. The manager must first prove that it knows `voucher`.
pub async fn exchange_voucher(
    manager: SocketAddr,
    from: Option<IpAddr>,
    document: &BootDocument,
    voucher: &Voucher,
) -> Result<JoinCredentials, JoinRequestError> {
    let request = |step| {
        let (uid, address) = (document.uid.clone(), document.address.clone());
        // Only the redemption of the ticket records a nonce.
        let mut request = Request::new(
            uid,
            address,
            document.generation,
            voucher.proof(step),
            Nonce::new([0; 16]),
        );
        request.voucher = Some(step);
        request
    };
    let config = tls::client(UnverifiedServer)
        .map_err(broken)?
        .with_no_client_auth();
    let pin = match exchange(
        manager,
        from,
        config,
        &request(VoucherStep::Pin),
        MAX_ANSWER_BYTES,
    )
    .await?
    {
        Answer::Pin(signed) => voucher.verify(signed),
        other => return Err(refusal(&other)),
    };
    let pin =
        pin.ok_or_else(|| JoinRequestError::NoManager("it does not know the voucher".to_owned()))?;
    match ask(manager, from, &pin, &request(VoucherStep::Ticket)).await? {
        Answer::Ticket(ticket) => Ok(JoinCredentials {
            ticket,
            pin,
            host_name: None,
        }),
        other => Err(refusal(&other)),
    }
}

fn refusal(answer: &Answer) -> JoinRequestError {
    const MAX_LETTERS: usize = 200;
    match answer {
        Answer::Refused { message, .. } => {
            JoinRequestError::VoucherRefused(kit_model::plain_text(message, MAX_LETTERS))
        }
        _ => broken("it has answered another request"),
    }
}
