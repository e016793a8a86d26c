//! The `tcp` step, which sends and receives raw bytes.
//!
//! In a test file, a step is an [`Exchange`] on the connection that its virtual user (VU) keeps
//! for an address. Scripts open and close their connections themselves; see [`sockets`].

mod exchange;
mod sockets;

use std::rc::Rc;
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, SweptStream, Traffic, clock};
use hyperscale_protocol::spec::Kind::{Bool, Count, Template, Text};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::wire::{closed, lost};
use hyperscale_protocol::{
    Answer, CountedAs, Files, KEPT_BYTES_MAX, Keys, PrepareError, Protocol, Shared, VuContext,
    Watch, address_of, connection_of,
};
use serde_json::{Value, json};
use url::Url;

use crate::tcp::exchange::Exchange;
use crate::tcp::sockets::{SocketOperation, Sockets};

pub(crate) struct Tcp;

static SECTION: Section = Section {
    name: "tcp",
    heading: "TCP",
    anchor: "tcp",
    doc: "The `tcp` step sends and receives raw data. Each VU keeps one connection per address, \
          until either side closes it. For an introduction, see [TCP](../../protocols/tcp.md).\n\n\
          Checks and captures read the received data as `body`. If more data arrives than \
          `until` or `bytes` asks for, you can read the rest in a following step that sends \
          nothing.\n\n\
          If the server resets the connection and no later step fails as a result, the reset \
          [counts as a failed request](../streams.md) of the step that connected.",
    required: &["to"],
    keys: &[
        key("to", Template, "", "Connect to this address, written as `host:port`"),
        key("tls", Bool, "`false`", "Encrypt the connection with TLS"),
        key("send", Template, "", "Send this text"),
        key("base64", Template, "", "Send this binary data, written in base64"),
        key("until", Text, "", "Read until this text arrives"),
        key("bytes", Count, "", "Read this number of bytes"),
        key("close", Bool, "`false`", "Close the connection after this step"),
    ],
};

#[derive(Debug)]
pub(crate) enum Call {
    Exchange(Exchange),
    Script(SocketOperation),
}

/// Connections of a VU.
pub(crate) struct Session {
    shared: Shared,
    idle: Vec<IdleConnection>,
    sockets: Sockets,
}

impl Drop for Session {
    fn drop(&mut self) {
        for IdleConnection { stream, reset, watch, .. } in &mut self.idle {
            watch.finish(|| abnormal_end(stream, reset));
        }
    }
}

/// A connection between steps.
struct IdleConnection {
    origin: Origin,
    stream: SweptStream,
    since: Instant,
    /// Bytes read beyond the last response.
    received: Vec<u8>,
    /// The error that ended the connection. It is saved because the OS reports it only once.
    reset: Option<Failure>,
    /// Counts a reset that no step notices as a failure of the step that connected.
    watch: Watch,
}

/// Returns the error that ended a connection, and saves it in `known`. An orderly close is not
/// abnormal, because many servers close after their response.
fn abnormal_end(stream: &SweptStream, known: &mut Option<Failure>) -> Option<Failure> {
    *known = known.take().or_else(|| stream.get().take_error().map(lost));
    known.clone()
}

impl Protocol for Tcp {
    const SPEC: Spec = Spec {
        key: key("tcp", sub("tcp"), "", "Send and receive data over a TCP connection"),
        section: &SECTION,
        example: include_str!("../../../../examples/tcp.yaml"),
        schemes: &["tcp"],
        ..Spec::DEFAULT
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        match SocketOperation::read(keys)? {
            Some(operation) => Ok(Call::Script(operation)),
            None => Exchange::read(&Keys(keys)).map(Call::Exchange),
        }
    }

    fn counts(keys: &Value) -> CountedAs {
        match Keys(keys).text("to") {
            Some(to) if connection_of(keys).is_some() => {
                CountedAs::Request(format!("connect {to}"))
            }
            Some(to) => CountedAs::Request(to),
            None => CountedAs::Message,
        }
    }

    fn hand_over(connection: u64, from: &mut Session, to: &mut Session) {
        from.sockets.move_to(connection, &mut to.sockets);
    }

    fn ping(url: &Url) -> Option<Value> {
        // There is no default port, and port 0 accepts no connection.
        Some(json!({ "to": address_of(url, 0) }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session { shared: Shared::clone(core), idle: Vec::new(), sockets: Sockets::default() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let call = match call {
            Call::Exchange(exchange) => exchange,
            Call::Script(operation) => {
                return session.sockets.run(operation, &session.shared, vu, answer).await;
            }
        };

        // The connection leaves the session during the call. If the call is cancelled, the
        // connection is dropped, so that the next call cannot read a stale response.
        let reused = session.idle.iter().position(|idle| idle.origin == call.origin);
        let mut idle_since = None;
        let (mut stream, mut received, mut reset, watch) = match reused {
            Some(index) => {
                let IdleConnection { stream, since, received, reset, watch, .. } =
                    session.idle.swap_remove(index);
                idle_since = Some(since);
                (stream, received, reset, Some(watch))
            }
            None => {
                // `Traffic::Other` ignores the environment's HTTP proxies, and `&[]` offers no ALPN
                // protocols. The VU's network has its bandwidth limit and TLS sessions.
                let dialer = &session.shared.dialer;
                let (stream, opened) =
                    dialer.dial_for(&call.origin, Traffic::Other, &[], Some(vu.network)).await?;
                answer.trace.opened(opened);
                (SweptStream::new(stream), Vec::new(), None, None)
            }
        };

        // The server may have closed the connection because it was idle.
        let trace = answer.trace;
        let note_loss = |failure: Failure| {
            if failure.outcome == Outcome::Reset && trace.first_byte.get().is_none() {
                trace.rare().lost_after_idling_since.set(idle_since);
            }
            failure
        };

        if !call.send.is_empty() {
            // The first write to a closed connection succeeds, and no read follows that would
            // detect it.
            if !call.expects_response() && stream.get().has_ended() {
                return Err(note_loss(closed()));
            }
            if call.expects_response() {
                received.clear(); // Earlier bytes cannot be the reply.
            }
            stream.write(&call.send).await.map_err(lost).map_err(note_loss)?;
            answer.trace.sent(call.send.len());

            // The duration of a mere write says nothing about the target, unless the step has a
            // connection of its own and so measures the handshake.
            let has_own_connection = reused.is_none() && call.closes;
            answer.trace.is_one_way.set(!call.expects_response() && !has_own_connection);
        }

        // The step's `until` or `bytes` ends the response. Without either, its length is 0, and
        // nothing is read. `searched` avoids scanning the same bytes for `until` again.
        // If the response never ends, the engine cancels the call at the step's timeout.
        let mut searched = 0;
        let length = loop {
            if let Some(length) = call.response_length(&received, searched) {
                break length;
            }
            searched = received.len();
            // `scratch` is the read buffer that all VUs of a core share.
            let read =
                stream.read(&session.shared.scratch).await.map_err(lost).map_err(note_loss)?;
            if read > 0 {
                trace.received_at(read, stream.arrived_at());
            }
            append_input(&mut received, &session.shared.scratch.borrow()[..read])
                .map_err(note_loss)?;
        };
        // This is the response that checks and captures read. `""` means no headers.
        answer.keep_message("", &received[..length]);

        if !call.closes {
            let origin = call.origin.clone();
            let received = received[length..].to_vec();
            // The watch lets a reset count as a failure even if no later step notices it.
            let watch = watch.unwrap_or_else(|| answer.trace.watch());
            let since = clock::now();
            session.idle.push(IdleConnection { origin, stream, since, received, reset, watch });
            return Ok(Outcome::Ok);
        }

        // This step closes the connection, so it is the last chance to report a reset. But after a
        // complete response, the server may end the connection in any way.
        // `hand_to_step` returns the failure only if it has not been counted yet.
        if !call.expects_response()
            && let Some(watch) = watch
            && let Some(failure) = watch.hand_to_step(|| abnormal_end(&stream, &mut reset))
        {
            return Err(failure);
        }
        Ok(Outcome::Ok)
    }

    /// Forgets connections whose reset has been counted, so that the next step connects again.
    fn end_iteration(session: &mut Session, _is_complete: bool) {
        session.idle.retain_mut(|IdleConnection { stream, reset, watch, .. }| {
            watch.end_iteration(|| abnormal_end(stream, reset));
            !watch.has_reported()
        });
    }
}

/// Appends the result of a read to an incomplete response. Empty input is the end of the stream.
fn append_input(received: &mut Vec<u8>, input: &[u8]) -> Result<(), Failure> {
    if input.is_empty() {
        let message = "the connection was closed before the end of the response";
        return Err(Failure::new(Outcome::Reset, message));
    }

    received.extend_from_slice(input);
    if received.len() > KEPT_BYTES_MAX {
        let message = format!("the response has more than {KEPT_BYTES_MAX} bytes");
        return Err(Failure::new(Outcome::Protocol, message));
    }
    Ok(())
}
