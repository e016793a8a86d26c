//! TCP: bytes out, bytes in, over connections that VUs keep.

mod sockets;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Stream, Traffic};
use hyperscale_protocol::spec::Kind::{Bool, Count, Template, Text};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::wire::lost;
use hyperscale_protocol::{
    Answer, Counts, Files, KEPT_BYTES_MAX, Keys, PrepareError, Protocol, Shared, VuContext, Watch,
    address_of, connection_of, host_and_port,
};
use serde_json::{Value, json};
use url::Url;

use crate::tcp::sockets::{Sockets, Step};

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

/// The condition that ends a response.
#[derive(Debug)]
enum End {
    /// Nothing is read.
    None,
    Bytes(usize),
    Text(Vec<u8>),
}

impl End {
    /// The length of the response, if it is complete. It does not end within the first `searched`
    /// bytes.
    fn find(&self, received: &[u8], searched: usize) -> Option<usize> {
        match self {
            Self::None => Some(0),
            Self::Bytes(bytes) => (received.len() >= *bytes).then_some(*bytes),
            Self::Text(text) => {
                let from = searched.saturating_sub(text.len());
                let at = received[from..].windows(text.len()).position(|part| part == text)?;
                Some(from + at + text.len())
            }
        }
    }
}

#[derive(Debug)]
pub(crate) enum Call {
    Exchange(Exchange),
    OfScript(Step),
}

/// Sends and reads on the connection to an address.
#[derive(Debug)]
pub(crate) struct Exchange {
    origin: Origin,
    send: Vec<u8>,
    end: End,
    closes: bool,
}

/// Connections of a VU.
pub(crate) struct Session {
    shared: Shared,
    open: Vec<Idle>,
    sockets: Sockets,
}

impl Drop for Session {
    fn drop(&mut self) {
        for Idle { stream, reset, watch, .. } in &mut self.open {
            watch.finish(|| abnormal_end(stream, reset));
        }
    }
}

/// A connection between steps.
struct Idle {
    origin: Origin,
    stream: Stream,
    /// Bytes read beyond the last response.
    received: Vec<u8>,
    /// Saved because the OS reports a socket error only once.
    reset: Option<Failure>,
    watch: Watch,
}

/// An orderly close is not abnormal: many servers close after their response.
fn abnormal_end(stream: &Stream, known: &mut Option<Failure>) -> Option<Failure> {
    *known = known.take().or_else(|| stream.take_error().map(lost));
    known.clone()
}

impl Protocol for Tcp {
    const SPEC: Spec = Spec {
        key: key("tcp", sub("tcp"), "", "Send and receive data over a TCP connection"),
        section: &SECTION,
        example: include_str!("../../../../examples/tcp.yaml"),
        schemes: &["tcp"],
        ..Spec::USUAL
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        if let Some(step) = Step::read(keys)? {
            return Ok(Call::OfScript(step));
        }
        let keys = Keys(keys);
        let (host, port) = host_and_port(&keys.text("to").unwrap_or_default())?;
        let bytes = keys.text("bytes").map(|bytes| bytes.parse::<usize>());
        let end = match (bytes, keys.text("until")) {
            (None, None) => End::None,
            (Some(Ok(bytes)), None) if (1..=KEPT_BYTES_MAX).contains(&bytes) => End::Bytes(bytes),
            (Some(_), None) => return Err(format!("`bytes` must be 1 to {KEPT_BYTES_MAX}").into()),
            (None, Some(text)) if !text.is_empty() => End::Text(text.into_bytes()),
            (None, Some(_)) => return Err("`until` is empty".into()),
            (Some(_), Some(_)) => return Err("use either `bytes` or `until`".into()),
        };
        Ok(Call::Exchange(Exchange {
            origin: Origin { is_tls: keys.is_set("tls"), host, port },
            send: keys.message()?.unwrap_or_default(),
            end,
            closes: keys.is_set("close"),
        }))
    }

    fn counts(keys: &Value) -> Counts {
        match Keys(keys).text("to") {
            Some(to) if connection_of(keys).is_some() => Counts::Request(format!("connect {to}")),
            Some(to) => Counts::Request(to),
            None => Counts::Message,
        }
    }

    fn hand_over(connection: u64, from: &mut Session, to: &mut Session) {
        to.sockets.0.extend(from.sockets.0.remove_entry(&connection));
    }

    fn ping(url: &Url) -> Option<Value> {
        // There is no default port, and port 0 accepts no connection.
        Some(json!({ "to": address_of(url, 0) }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session { shared: Shared::clone(core), open: Vec::new(), sockets: Sockets::default() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let call = match call {
            Call::Exchange(exchange) => exchange,
            Call::OfScript(step) => {
                return session.sockets.take(step, &session.shared, vu, answer).await;
            }
        };
        // Removed during the call: if it is cancelled, the next call must not read its response.
        let found = session.open.iter().position(|idle| idle.origin == call.origin);
        let (mut stream, mut received, mut reset, watch) = match found {
            Some(found) => {
                let Idle { stream, received, reset, watch, .. } = session.open.swap_remove(found);
                (stream, received, reset, Some(watch))
            }
            None => {
                let (dialer, network) = (&session.shared.dialer, Some(vu.network));
                let (stream, opened) =
                    dialer.dial_for(&call.origin, Traffic::Other, &[], network).await?;
                answer.trace.opened(opened);
                (stream, Vec::new(), None, None)
            }
        };
        if !call.send.is_empty() {
            // The first write to a closed connection succeeds, and no read follows that would
            // detect it.
            if matches!(call.end, End::None) && stream.has_ended() {
                return Err(Failure::new(Outcome::Reset, "the server closed the connection"));
            }
            if !matches!(call.end, End::None) {
                received.clear(); // Earlier bytes cannot be the reply.
            }
            stream.write(&call.send).await.map_err(lost)?;
            answer.trace.sent(call.send.len());

            // A step with a connection of its own measures the handshake.
            let has_own_connection = found.is_none() && call.closes;
            answer.trace.is_one_way.set(matches!(call.end, End::None) && !has_own_connection);
        }
        let mut searched = 0;
        let length = loop {
            if let Some(length) = call.end.find(&received, searched) {
                break length;
            }
            searched = received.len();
            let read = stream.read(&session.shared.scratch).await.map_err(lost)?;
            if read == 0 {
                let message = "the connection was closed before the end of the response";
                return Err(Failure::new(Outcome::Reset, message));
            }
            answer.trace.received(read);
            received.extend_from_slice(&session.shared.scratch.borrow()[..read]);
            if received.len() > KEPT_BYTES_MAX {
                let message = format!("the response has more than {KEPT_BYTES_MAX} bytes");
                return Err(Failure::new(Outcome::Protocol, message));
            }
        };
        answer.keep_message("", &received[..length]);
        if !call.closes {
            let (origin, received) = (call.origin.clone(), received[length..].to_vec());
            let watch = watch.unwrap_or_else(|| answer.trace.watch());
            session.open.push(Idle { origin, stream, received, reset, watch });
            return Ok(Outcome::Ok);
        }
        // After a whole response, the server may end the connection as it likes.
        let watch = watch.filter(|_| matches!(call.end, End::None));
        let end = watch.and_then(|watch| watch.hand_to_step(|| abnormal_end(&stream, &mut reset)));
        end.map_or(Ok(Outcome::Ok), Err)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.open.retain_mut(|Idle { stream, reset, watch, .. }| {
            watch.end_iteration(|| abnormal_end(stream, reset));
            !watch.has_reported()
        });
    }
}
