//! Exchanges DNS messages over the sockets and connections of one virtual user (VU).

use std::net::SocketAddr;

use hickory_proto::op::{Message, ResponseCode};
use hyperscale_model::Outcome;
use hyperscale_net::{DatagramSocket, Failure, Origin};
use hyperscale_protocol::wire::{Wire, protocol_violation, wrong_protocol};
use hyperscale_protocol::{Shared, Trace, VuContext};

use crate::dns::call::{Call, LENGTH_BYTES, Request};

/// The position of the byte that has the following flags (RFC 1035, 4.1.1).
const FLAGS_OFFSET: usize = 2;
const IS_RESPONSE: u8 = 0x80;
const IS_TRUNCATED: u8 = 0x02;

/// Limits the memory of a test that generates the names of its servers.
const ROTATIONS_MAX: usize = 64;

/// The idle sockets and connections of a VU, each with the address of its server.
///
/// A call takes its connection out, and puts it back only after a valid response. If the call
/// fails or is cancelled, the connection is dropped, so the next call cannot read a stale response.
pub(crate) struct Session {
    shared: Shared,
    sockets: Vec<(Origin, DatagramSocket)>,
    connections: Vec<(Origin, Wire)>,
    /// The order in which to try the addresses of each server that has several. A socket is only
    /// replaced after a failure, so each new socket takes the next address.
    rotations: Vec<(Origin, Vec<SocketAddr>)>,
}

impl Session {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            shared: shared.clone(),
            sockets: Vec::new(),
            connections: Vec::new(),
            rotations: Vec::new(),
        }
    }

    /// Sends a query over UDP. Returns `None` if the response is truncated. The caller then repeats
    /// the query over TCP. A lost datagram is not resent, so the wait lasts until the step times
    /// out. A refused query goes to the server's next address.
    pub(super) async fn query_udp(
        &mut self,
        call: &Call,
        request: &Request,
        trace: &Trace,
    ) -> Result<Option<Message>, Failure> {
        let mut attempts = 1;
        loop {
            let (origin, socket) = match take_idle(&mut self.sockets, &call.origin) {
                Some(idle) => idle,
                None => (call.origin.clone(), Box::pin(self.open_socket(&call.origin)).await?),
            };

            match self.exchange_datagrams(&socket, call, request, trace).await {
                Ok(response) => {
                    self.sockets.push((origin, socket));
                    return Ok(response);
                }
                Err(Failure { outcome: Outcome::Connect, .. })
                    if attempts < self.address_count(&origin) =>
                {
                    attempts += 1;
                    trace.count_resend_after(Outcome::Connect, None);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    async fn open_socket(&mut self, origin: &Origin) -> Result<DatagramSocket, Failure> {
        let (origin, mut rotation) =
            take_idle(&mut self.rotations, origin).unwrap_or_else(|| (origin.clone(), Vec::new()));
        let socket = self.shared.dialer.udp_in_turn(&origin, &mut rotation).await?;

        if rotation.len() > 1 {
            self.rotations.truncate(ROTATIONS_MAX - 1);
            self.rotations.push((origin, rotation));
        }
        Ok(socket)
    }

    fn address_count(&self, origin: &Origin) -> usize {
        let rotation = self.rotations.iter().find(|(known, _)| known == origin);
        rotation.map_or(1, |(_, addresses)| addresses.len())
    }

    async fn exchange_datagrams(
        &self,
        socket: &DatagramSocket,
        call: &Call,
        request: &Request,
        trace: &Trace,
    ) -> Result<Option<Message>, Failure> {
        // The socket is connected, so it receives datagrams only from this server.
        socket.send(request.datagram()).await.map_err(udp_failure)?;
        trace.sent(request.datagram().len());

        loop {
            // All VUs of a core share the read buffer, so it is never borrowed across an `await`.
            let length = socket.read(&self.shared.scratch).await.map_err(udp_failure)?;
            let datagram = &self.shared.scratch.borrow()[..length];

            // UDP can deliver the response to an earlier query twice.
            if has_flags(datagram, IS_RESPONSE) && !datagram.starts_with(request.id()) {
                continue;
            }
            trace.received(length);

            // A truncated response is not parsed, because it may end in the middle of a record.
            if has_flags(datagram, IS_RESPONSE | IS_TRUNCATED) {
                return Ok(None);
            }
            return parse_response(datagram, request, call).map(Some);
        }
    }

    /// Sends a query over TCP or TLS, on the idle connection if that still works.
    pub(super) async fn query_tcp(
        &mut self,
        call: &Call,
        request: &Request,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Message, Failure> {
        if let Some((_, wire)) = take_idle(&mut self.connections, &call.origin) {
            let received_before = trace.bytes_in.get();
            match self.exchange(wire, call, request, trace).await {
                // Servers may close a connection between any two queries (RFC 7766, 6.2.3). A query
                // has no side effects, so it is safe to send it again.
                Err(Failure { outcome: Outcome::Reset, .. })
                    if trace.bytes_in.get() == received_before =>
                {
                    trace.count_resend_after(Outcome::Reset, None);
                }
                result => return result,
            }
        }

        let wire = Wire::open(&self.shared, &call.origin, Some(vu), trace).await?;
        self.exchange(wire, call, request, trace).await
    }

    /// Sends a query on a connection, reads the response, and keeps the connection if possible.
    async fn exchange(
        &mut self,
        mut wire: Wire,
        call: &Call,
        request: &Request,
        trace: &Trace,
    ) -> Result<Message, Failure> {
        wire.send(&request.framed, trace).await?;

        let frame = loop {
            if let Some(length) = complete_frame_length(&wire.input, request)? {
                break wire.input.split_to(length);
            }
            wire.fill(trace).await?;
        };
        let response = parse_response(&frame[LENGTH_BYTES..], request, call)?;

        // Surplus bytes would be mistaken for the next response. A connection that was only a
        // fallback from UDP is closed too, as resolvers do, because servers accept only a few.
        if wire.input.is_empty() && !call.is_udp {
            self.connections.push((call.origin.clone(), wire));
        }
        Ok(response)
    }
}

fn take_idle<T>(idle: &mut Vec<(Origin, T)>, origin: &Origin) -> Option<(Origin, T)> {
    let index = idle.iter().position(|(known, _)| known == origin)?;
    Some(idle.swap_remove(index))
}

/// UDP has no handshake, so an unreachable server shows only as an error on a send or a read.
fn udp_failure(error: std::io::Error) -> Failure {
    Failure::new(Outcome::Connect, error.to_string())
}

fn has_flags(message: &[u8], flags: u8) -> bool {
    message.get(FLAGS_OFFSET).is_some_and(|byte| byte & flags == flags)
}

/// Returns the length of the response with its prefix, or `None` if more input is needed.
fn complete_frame_length(input: &[u8], request: &Request) -> Result<Option<usize>, Failure> {
    let [length_high, length_low, id_high, id_low, ..] = *input else { return Ok(None) };

    // If the server speaks another protocol, the length means nothing. Checking the ID first
    // avoids waiting for bytes that never come.
    if [id_high, id_low] != request.id() {
        return Err(wrong_protocol("DNS", input));
    }

    let length = LENGTH_BYTES + usize::from(u16::from_be_bytes([length_high, length_low]));
    Ok((input.len() >= length).then_some(length))
}

/// Parses a message, and verifies that it responds to this request.
fn parse_response(bytes: &[u8], request: &Request, call: &Call) -> Result<Message, Failure> {
    if !bytes.starts_with(request.id()) || !has_flags(bytes, IS_RESPONSE) {
        return Err(wrong_protocol("DNS", bytes));
    }

    let message = Message::from_vec(bytes)
        .map_err(|error| protocol_violation(format!("invalid response: {error}")))?;
    match &message.queries[..] {
        [query] if *query == call.query => Ok(message),
        // An error response need not repeat the query.
        [] if message.metadata.response_code != ResponseCode::NoError => Ok(message),
        _ => Err(protocol_violation("the response is for another question")),
    }
}
