//! Queue of incoming messages. Makes it possible to cancel requests and to process several
//! keystrokes together.

use std::collections::VecDeque;

use crossbeam_channel::{Receiver, TryRecvError};
use lsp_server::{ErrorCode, Message, RequestId, Response};
use lsp_types::notification::{
    DidChangeTextDocument, DidCloseTextDocument, DidOpenTextDocument, Notification as _,
};

/// Maximum number of queued messages. The client has to wait when the queue is full.
const MAX_WAITING: usize = 1024;

pub(crate) struct Queue {
    receiver: Receiver<Message>,
    waiting: VecDeque<Message>,
    closed: bool,
}

impl Queue {
    pub(crate) fn new(receiver: Receiver<Message>) -> Self {
        Self {
            receiver,
            waiting: VecDeque::new(),
            closed: false,
        }
    }

    /// Waits for the next message. Returns `None` if the client disconnected or there are only
    /// cancellations to report. Responses to cancelled requests are added to `cancelled`.
    pub(crate) fn next(&mut self, cancelled: &mut Vec<Response>) -> Option<Message> {
        self.fill(cancelled);
        if self.waiting.is_empty() && cancelled.is_empty() && !self.closed {
            match self.receiver.recv() {
                Ok(message) => self.take(message, cancelled),
                Err(_) => self.closed = true,
            }
        }
        self.waiting.pop_front()
    }

    /// Returns true if the next message is another document change.
    pub(crate) fn next_is_text_change(&mut self, cancelled: &mut Vec<Response>) -> bool {
        self.fill(cancelled);
        let changes = [
            DidOpenTextDocument::METHOD,
            DidChangeTextDocument::METHOD,
            DidCloseTextDocument::METHOD,
        ];
        matches!(self.waiting.front(), Some(Message::Notification(next)) if changes.contains(&next.method.as_str()))
    }

    /// Returns true if a request is waiting.
    pub(crate) fn has_requests(&self) -> bool {
        self.waiting
            .iter()
            .any(|message| matches!(message, Message::Request(_)))
    }

    /// Returns true if the client disconnected and all messages are processed.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed && self.waiting.is_empty()
    }

    fn fill(&mut self, cancelled: &mut Vec<Response>) {
        while self.waiting.len() < MAX_WAITING && !self.closed {
            match self.receiver.try_recv() {
                Ok(message) => self.take(message, cancelled),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => self.closed = true,
            }
        }
    }

    fn take(&mut self, message: Message, cancelled: &mut Vec<Response>) {
        let Message::Notification(notification) = &message else {
            self.waiting.push_back(message);
            return;
        };
        if notification.method != "$/cancelRequest" {
            self.waiting.push_back(message);
            return;
        }
        let Some(id) = id_in(&notification.params) else {
            return;
        };
        let is_meant =
            |waiting: &Message| matches!(waiting, Message::Request(request) if request.id == id);
        if let Some(at) = self.waiting.iter().position(is_meant) {
            self.waiting.remove(at);
            cancelled.push(Response::new_err(
                id,
                ErrorCode::RequestCanceled as i32,
                "cancelled".to_owned(),
            ));
        }
    }
}

fn id_in(params: &serde_json::Value) -> Option<RequestId> {
    let id = params.get("id")?;
    match (id.as_str(), id.as_i64()) {
        (Some(text), _) => Some(RequestId::from(text.to_owned())),
        (None, Some(number)) => i32::try_from(number).ok().map(RequestId::from),
        (None, None) => None,
    }
}
