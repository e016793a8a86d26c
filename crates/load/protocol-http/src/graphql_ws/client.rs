//! A VU's connection to a GraphQL server, which runs one operation at a time.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::sse::Events;
use hyperscale_protocol::websocket::Kind;
use hyperscale_protocol::{Answer, VuContext};

use crate::graphql_ws::call::{Call, Endpoint};
use crate::graphql_ws::transport::{Operation, Transport};
use crate::websocket::connection::{OLDEST_MESSAGE, Settings, WebSocketConnection};
use crate::websocket::socket::Core;

pub(super) struct Client {
    endpoint: Endpoint,
    /// The VU's cookies before and after the handshake, which may set some. Both stand for the user
    /// of this connection, because a new iteration can reset the jar.
    cookies: [Vec<u8>; 2],
    pub(super) connection: WebSocketConnection,
    /// Holds the running operation, which the connection's I/O task updates as results arrive.
    transport: Rc<RefCell<Transport>>,
    last_operation_id: u64,
}

impl Client {
    /// Opens the WebSocket and initializes the protocol. Both count as connection time.
    pub(super) async fn connect(
        core: &Rc<Core>,
        endpoint: &Endpoint,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        let start = clock::now();
        let cookies_before = endpoint.handshake.user_cookies(vu);
        let transport = Rc::<RefCell<Transport>>::default();
        let settings = Settings { layer: Some(Rc::clone(&transport) as _), ..Settings::default() };
        let connection =
            WebSocketConnection::connect(core, &endpoint.handshake, settings, vu, answer).await?;

        connection.send(Kind::Text, endpoint.init.as_bytes(), answer).await?;
        // This reason is shown only if the wait fails or times out.
        "the server has not acknowledged `connection_init`".clone_into(&mut answer.reason);
        // The transport queues no message other than `connection_ack`.
        connection.wait_for(OLDEST_MESSAGE, |_| true, answer).await?;

        answer.trace.logged_in(start);
        // The step has a status only if the server refuses the connection.
        answer.trace.status.set(None);
        let cookies = [cookies_before, endpoint.handshake.user_cookies(vu)];
        Ok(Self {
            endpoint: endpoint.clone(),
            cookies,
            connection,
            transport,
            last_operation_id: 0,
        })
    }

    pub(super) fn is_reusable_for(&self, call: &Call, vu: VuContext<'_>) -> bool {
        self.endpoint == call.endpoint
            && !self.connection.has_ended()
            && !self.connection.is_unresponsive()
            && self.cookies.contains(&call.endpoint.handshake.user_cookies(vu))
    }

    /// Subscribes, and waits until the operation ends, fails, or has produced enough results.
    pub(super) async fn run(
        &mut self,
        call: &Call,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        self.last_operation_id += 1;
        let id = self.last_operation_id.to_string();
        let message = format!(r#"{{"id":"{id}","type":"subscribe","payload":{}}}"#, call.payload);
        let events = self.register_operation(id, call, answer);
        let _unsubscribe = UnsubscribeGuard { client: self };
        self.connection.send(Kind::Text, message.as_bytes(), answer).await?;

        let (outcome, results) = loop {
            // The messages and bytes that have arrived so far count toward this step's metrics.
            self.connection.report_arrivals(answer);
            if let Some(Operation { outcome: Some(outcome), results, .. }) =
                &mut self.transport.borrow_mut().operation
            {
                break (outcome.clone(), results.take());
            }

            // This fails if the connection has ended; it does not reconnect. `changed` returns
            // after new input, or after progress in writing.
            self.connection.ensure_open()?;
            self.connection.changed().await;
            answer.trace.received_at(0, self.connection.arrived_at());
            answer.trace.depends_on_others.set(true);
        };

        // `results` is `None` if nothing reads the body. The outcome is an error if there was no
        // result, or if a result has GraphQL errors that the step does not allow.
        keep_results(&results.unwrap_or_default(), answer);
        outcome.map_err(|error| Failure::new(Outcome::CheckFailed, error.to_string()))?;
        // The step also fails if the operation ended before `count` or `until` was reached.
        events.borrow().check()
    }

    /// Makes the transport accept results for `id`, and returns the tracker that counts and times
    /// them. `answer` shares the tracker, so that the metrics survive a timeout.
    fn register_operation(
        &self,
        id: String,
        call: &Call,
        answer: &mut Answer<'_>,
    ) -> Rc<RefCell<Events>> {
        let mut events = Events::new(&call.limit);
        events.pace = Some(Rc::clone(answer.trace.pace()));
        let events = Rc::new(RefCell::new(events));
        answer.kept.events = Some(Rc::clone(&events));

        self.transport.borrow_mut().operation = Some(Operation {
            id,
            events: Rc::clone(&events),
            allows_errors: call.allows_errors,
            has_result: false,
            results: answer.needs_body().then(String::new),
            outcome: None,
            is_complete: false,
        });
        events
    }
}

/// Stores the comma-separated results as a JSON list, for checks and captures.
fn keep_results(results: &str, answer: &mut Answer<'_>) {
    // While the tracker is attached, it would parse the body as more events.
    let events = answer.kept.events.take();
    answer.keep_message("", format!("[{results}]").as_bytes());
    answer.kept.events = events;
}

/// Unsubscribes when a step ends, even if it times out.
struct UnsubscribeGuard<'a> {
    client: &'a Client,
}

impl Drop for UnsubscribeGuard<'_> {
    fn drop(&mut self) {
        let operation = self.client.transport.borrow_mut().operation.take();
        if let Some(Operation { id, outcome, is_complete: false, .. }) = operation {
            let message = format!(r#"{{"id":"{id}","type":"complete"}}"#);
            self.client.connection.send_in_background(Kind::Text, message.as_bytes());
            if outcome.is_none() {
                self.client.connection.send_probe();
            }
        }
    }
}
