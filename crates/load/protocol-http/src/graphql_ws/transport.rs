//! Handles the messages that a server sends in `graphql-transport-ws`.
//!
//! Each result is checked as soon as it arrives. If results went through the connection's bounded
//! queue, a burst could push out a result with errors.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_expr::{JsonIndex, graphql_error};
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::sse::Events;
use hyperscale_protocol::websocket::Message;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::websocket::layer::{Layer, Reaction};

pub(super) const SUBPROTOCOL: &str = "graphql-transport-ws";
const PONG: &str = r#"{"type":"pong"}"#;

#[derive(Debug, Default)]
pub(super) struct Transport {
    /// The operation of the running step, or `None` between steps.
    pub(super) operation: Option<Operation>,
}

/// A message from the server.
#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(rename = "type")]
    kind: String,
    id: Option<String>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
}

impl Layer for Transport {
    fn on_message(&mut self, message: &Message) -> Reaction {
        let Ok(Envelope { kind, id, payload }) = serde_json::from_slice(&message.data) else {
            return Reaction::close(&format!(
                "the server sent a message that is not valid in `{SUBPROTOCOL}`"
            ));
        };
        let payload = payload.map_or("null", RawValue::get);

        // Results for an earlier step's operation may still arrive, and are ignored.
        let operation =
            self.operation.as_mut().filter(|operation| Some(&operation.id) == id.as_ref());
        match (kind.as_str(), operation) {
            ("ping", _) => return Reaction::DISCARD.with_reply(Some(PONG.to_owned())),
            // The step that connects waits for this message.
            ("connection_ack", _) => return Reaction::QUEUE,
            ("next", Some(operation)) if operation.outcome.is_none() => {
                operation.add_result(payload)
            }
            ("error", Some(operation)) => operation.complete_with_errors(payload),
            ("complete", Some(operation)) => operation.complete(),
            _ => {}
        }
        Reaction::DISCARD
    }
}

/// A subscription, query, or mutation that a step waits for.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) id: String,
    /// Counts and times the results, and applies the step's `count` and `until`.
    pub(super) events: Rc<RefCell<Events>>,
    pub(super) allows_errors: bool,
    pub(super) has_result: bool,
    /// The results so far, separated by commas. `None` if no check or capture reads them.
    pub(super) results: Option<String>,
    /// Set once the step needs no more results.
    pub(super) outcome: Option<Result<(), OperationError>>,
    /// Whether the server has ended the operation, so that the client need not unsubscribe.
    pub(super) is_complete: bool,
}

/// The reason why an operation fails its step.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum OperationError {
    /// A result contains errors, or is malformed.
    #[error("GraphQL error: {message}")]
    BadResult { message: String },
    #[error("GraphQL error: the operation ended without a result")]
    NoResult,
}

impl Operation {
    fn add_result(&mut self, result: &str) {
        self.has_result = true;
        let has_enough = self.events.borrow_mut().take_event(result);

        // Checks refuse to read a body beyond this limit, so collecting more would be useless.
        if let Some(results) = &mut self.results
            && results.len() <= KEPT_BYTES_MAX
        {
            if !results.is_empty() {
                results.push(',');
            }
            results.push_str(result);
        }

        if !self.allows_errors
            && let Some(message) = error_message(result)
        {
            self.outcome = Some(Err(OperationError::BadResult { message }));
        } else if has_enough {
            self.outcome = Some(Ok(()));
        }
    }

    /// Treats the list in an `error` message as a final result, so that `allow_errors` covers it.
    fn complete_with_errors(&mut self, errors: &str) {
        if self.outcome.is_none() {
            self.add_result(&format!(r#"{{"errors":{errors}}}"#));
        }
        self.complete();
    }

    fn complete(&mut self) {
        self.is_complete = true;
        let outcome = if self.has_result { Ok(()) } else { Err(OperationError::NoResult) };
        self.outcome.get_or_insert(outcome);
    }
}

fn error_message(result: &str) -> Option<String> {
    match JsonIndex::of(result) {
        Ok(index) => graphql_error(index.root(result)),
        Err(error) => Some(error.to_string()),
    }
}
