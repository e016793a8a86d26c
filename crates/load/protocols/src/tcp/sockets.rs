//! The TCP connections of a script, which identifies each connection by a number.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Stream, SweptStream, Traffic};
use hyperscale_protocol::{
    Answer, EventKind, Keys, PrepareError, Shared, VuContext, connection_of, host_and_port,
    listened_connections,
};
use serde_json::{Value, json};

/// An operation of a script on a connection.
#[derive(Debug)]
pub(crate) enum SocketOperation {
    Connect {
        id: u64,
        origin: Origin,
    },
    Send {
        id: u64,
        bytes: Vec<u8>,
    },
    /// Waits until one of these connections has data or ends.
    Listen {
        ids: Vec<u64>,
        bytes_max: usize,
    },
    Close {
        id: u64,
    },
}

impl SocketOperation {
    /// Returns `None` for a step of a test file, which has no connection numbers.
    pub(super) fn read(values: &Value) -> Result<Option<Self>, PrepareError> {
        if let Some(ids) = listened_connections(values) {
            // A limit of 0 means that there is no limit.
            let limit = values.get("most").and_then(Value::as_u64).filter(|limit| *limit > 0);
            let limit = limit.and_then(|limit| usize::try_from(limit).ok());
            return Ok(Some(Self::Listen { ids, bytes_max: limit.unwrap_or(usize::MAX) }));
        }

        let Some(id) = connection_of(values) else { return Ok(None) };
        let keys = Keys(values);
        Ok(Some(match (keys.text("to"), keys.message()?) {
            (Some(to), _) => {
                let (host, port) = host_and_port(&to)?;
                Self::Connect {
                    id,
                    origin: Origin { is_tls: keys.flag_or_false("tls"), host, port },
                }
            }
            (None, Some(bytes)) => Self::Send { id, bytes },
            (None, None) => Self::Close { id },
        }))
    }
}

#[derive(Default)]
pub(super) struct Sockets {
    by_id: BTreeMap<u64, Socket>,
}

impl Sockets {
    pub(super) fn move_to(&mut self, id: u64, other: &mut Self) {
        other.by_id.extend(self.by_id.remove_entry(&id));
    }

    /// Performs an operation. The script reads its result from the response in `answer`.
    pub(super) async fn run(
        &mut self,
        operation: &SocketOperation,
        shared: &Shared,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        match operation {
            SocketOperation::Connect { id, origin } => {
                // `Traffic::Other` ignores the environment's HTTP proxies, and `&[]` offers no ALPN
                // protocols. The VU's network has its bandwidth limit and TLS sessions.
                let dialed = shared.dialer.dial_for(origin, Traffic::Other, &[], Some(vu.network));
                let (stream, timings) = dialed.await?;
                answer.trace.opened(timings);

                // The response has no headers, and the socket's addresses as its body.
                answer.keep_message("", addresses_json(&stream).to_string().as_bytes());
                let stream = SweptStream::new(stream);
                self.by_id.insert(*id, Socket { stream, buffered: Vec::new() });
            }
            SocketOperation::Send { id, bytes } => {
                let socket = self.by_id.get_mut(id).ok_or_else(closed)?;
                let sent = socket.stream.write(bytes).await;
                sent.map_err(|error| Failure::new(Outcome::Reset, error.to_string()))?;
                answer.trace.sent(bytes.len());
            }
            SocketOperation::Listen { ids, bytes_max } => {
                self.listen(ids, *bytes_max, shared, answer).await
            }
            SocketOperation::Close { id } => drop(self.by_id.remove(id)),
        }
        Ok(Outcome::Ok)
    }

    /// Waits for the next event on any of these connections. The end of a connection is an event
    /// for the script to handle, not a failure of the call. An event has at most `bytes_max` bytes.
    /// The rest stays buffered for the next call.
    async fn listen(
        &mut self,
        ids: &[u64],
        bytes_max: usize,
        shared: &Shared,
        answer: &mut Answer<'_>,
    ) {
        // Start at a random connection, so that a busy one cannot starve the rest.
        let (later, first) = ids.split_at(fastrand::usize(..=ids.len()));
        let (id, event) = poll_fn(|cx| {
            for id in first.iter().chain(later) {
                let Some(socket) = self.by_id.get_mut(id) else {
                    return Poll::Ready((*id, SocketEvent::End(closed().message)));
                };
                if let Poll::Ready(event) = socket.poll_event(cx, bytes_max, shared) {
                    return Poll::Ready((*id, event));
                }
            }
            Poll::Pending
        })
        .await;

        match event {
            SocketEvent::Data(bytes) => {
                answer.trace.received(bytes.len());
                answer.keep_event(id, EventKind::Binary, &bytes);
            }
            SocketEvent::End(reason) => {
                self.by_id.remove(&id);
                // `None` stands for the close code, which TCP does not have.
                answer.keep_event(id, EventKind::End(None), reason.as_bytes());
            }
        }
    }
}

struct Socket {
    stream: SweptStream,
    /// Bytes that were read, but not yet passed to the script.
    buffered: Vec<u8>,
}

enum SocketEvent {
    Data(Vec<u8>),
    /// The connection has ended for this reason, which is empty after an orderly close.
    End(String),
}

impl Socket {
    fn poll_event(
        &mut self,
        cx: &mut Context<'_>,
        bytes_max: usize,
        shared: &Shared,
    ) -> Poll<SocketEvent> {
        if self.buffered.is_empty() {
            match ready!(self.stream.poll_read_shared(cx, &shared.scratch)) {
                Ok(0) => return Poll::Ready(SocketEvent::End(String::new())),
                Ok(length) => self.buffered.extend(&shared.scratch.borrow()[..length]),
                Err(error) => return Poll::Ready(SocketEvent::End(error.to_string())),
            }
        }

        let rest = self.buffered.split_off(bytes_max.min(self.buffered.len()));
        Poll::Ready(SocketEvent::Data(std::mem::replace(&mut self.buffered, rest)))
    }
}

fn addresses_json(stream: &Stream) -> Value {
    let local = stream.local_address();
    let remote = stream.peer().address;
    json!({
        "local_ip": local.map(|address| address.ip()),
        "local_port": local.map(|address| address.port()),
        "remote_ip": remote.map(|address| address.ip()),
        "remote_port": remote.map(|address| address.port()),
    })
}

fn closed() -> Failure {
    Failure::new(Outcome::Reset, "the connection is closed")
}
