//! Join tickets for the machines that an operator has created next to the first manager. Only that
//! manager has the key of their vouchers. Such a ticket has the same limits as any other.

use std::net::IpAddr;

use kit_join::{Answer, Request};
use kit_model::{Generation, Ticket, VoucherStep};
use kit_planner::{JoinPurpose, JoinRequest, TicketRejected, precheck};

use super::JoinService;
use super::error::JoinServiceError;

impl JoinService {
    /// Answers one step of an exchange, as long as the cluster state expects the machine.
    pub(super) async fn answer_voucher(
        &self,
        request: &Request,
        step: VoucherStep,
        from: IpAddr,
    ) -> Result<Answer, JoinServiceError> {
        let (uid, address) = (&self.document.uid, &request.address);
        let voucher = self
            .document
            .creation_key()
            .map(|key| key.voucher(uid, address));
        let Some(voucher) = voucher.filter(|it| it.proof(step).matches(&request.ticket)) else {
            return Ok(self.refusal(None, from, &TicketRejected::WrongTicket, false));
        };
        let join = JoinRequest {
            uid: uid.clone(),
            address: address.clone(),
            // A voucher never gets the ticket of a later machine.
            generation: Generation(0),
            has_valid_ticket: true,
            nonce: request.nonce.hash(),
            from,
            purpose: JoinPurpose::ToJoin,
        };
        let state = self.existing_state().await?.value;
        if let Err(why) = precheck(
            &state,
            &join,
            &self.ticket_policy(),
            self.context.clock.now(),
        ) {
            return Ok(self.refusal(Some(address), from, &why, why.passes()));
        }
        Ok(match step {
            VoucherStep::Pin => Answer::Pin(voucher.sign(self.tokens.pin().await?)),
            VoucherStep::Ticket => {
                Answer::Ticket(Ticket::of(self.key().await?, uid, address, join.generation))
            }
        })
    }
}
