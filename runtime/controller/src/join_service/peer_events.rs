//! Copies of the events of the other managers, so that each manager can show those of the whole
//! cluster, also of a manager that is gone. A manager proves who it is with the join ticket of its
//! member, and with its IP address.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kit_join::{Answer, PORT, Request, ask};
use kit_model::{BootDocument, MemberSpec, Nonce, Spec, SwarmPin, Ticket, Timestamp};
use kit_system::event_log::{EventLog, EventSink as _};
use tokio::time::sleep;

use super::JoinService;

/// Interval between two copies.
const COPY_EVERY: Duration = Duration::from_secs(5);

/// Age from which an event is sent. The next request continues after its time, so
/// all events of that time must be written.
const COMPLETE_AFTER: Duration = Duration::from_secs(1);

/// Returns the managers of a revision.
fn managers(spec: &Spec) -> impl Iterator<Item = &MemberSpec> {
    spec.managers()
        .iter()
        .filter_map(|address| spec.members.get(address))
}

impl JoinService {
    /// Answers the request of another manager for the events after a time.
    pub(super) async fn answer_peer(
        &self,
        request: &Request,
        after: Timestamp,
        from: IpAddr,
    ) -> Answer {
        let is_manager = managers(&self.spec())
            .any(|member| member.address == request.address && member.ip == Some(from));
        let has_ticket = |key| {
            request.ticket.is_of(
                key,
                &self.document.uid,
                &request.address,
                request.generation,
            )
        };
        if !is_manager || !self.key().await.is_ok_and(has_ticket) {
            return Answer::try_again("wrong-ticket", "only managers may read events");
        }
        let until = self.context.clock.now().wall - COMPLETE_AFTER;
        let mut events = self.log.newest();
        events.retain(|event| after < event.at && event.at <= until);
        Answer::Events { events }
    }

    /// Copies the new events of all other managers, until it is dropped. One that does not answer
    /// is asked again in the next round.
    pub(super) async fn copy_events(&self, own: IpAddr) {
        let mut copies: BTreeMap<IpAddr, (EventLog, Timestamp)> = BTreeMap::new();
        let mut pin: Option<SwarmPin> = None;
        loop {
            sleep(COPY_EVERY).await;
            if pin.is_none() {
                // Managers come and go, so any certificate of a manager of this Swarm is good.
                pin = self.tokens.pin().await.ok().map(|pin| SwarmPin {
                    managers: Vec::new(),
                    ..pin
                });
            }
            let (Ok(key), Some(trusted)) = (self.key().await, pin.clone()) else {
                continue;
            };
            let BootDocument {
                uid,
                address,
                generation,
                ..
            } = &self.document;
            let ticket = Ticket::of(key, uid, address, *generation);
            let request = Request::new(
                uid.clone(),
                address.clone(),
                *generation,
                ticket,
                Nonce::new([0; 16]),
            );
            let spec = self.spec();
            for peer in managers(&spec) {
                let Some(ip) = peer.ip.filter(|ip| *ip != own) else {
                    continue;
                };
                let (copy, last) = copies.entry(ip).or_insert_with(|| {
                    let copy = self.log.copy_of(&peer.address);
                    let last = copy
                        .newest()
                        .last()
                        .map_or(Timestamp::ZERO, |event| event.at);
                    (copy, last)
                });
                let request = request.clone().for_events(*last);
                match ask(SocketAddr::new(ip, PORT), Some(own), &trusted, &request).await {
                    Ok(Answer::Events { events }) => {
                        *last = events
                            .iter()
                            .map(|event| event.at)
                            .fold(*last, Timestamp::max);
                        events.iter().for_each(|event| copy.event(event));
                    }
                    // The Swarm's CA may have been rotated.
                    _ => pin = None,
                }
            }
        }
    }
}
