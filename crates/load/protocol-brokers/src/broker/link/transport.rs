//! Moves bytes from the send buffer to a socket, and from the socket to a protocol's parser. The
//! bytes may pass through a WebSocket tunnel.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::{Wire, closed, lost, too_large};
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared};
use tokio::time::{Instant, Sleep, sleep};

use crate::broker::state::ConnectionState;
use crate::broker::tunnel::Tunnel;

/// Limits unparsed input to the largest message, plus room for its framing.
const INPUT_BYTES_MAX: usize = KEPT_BYTES_MAX + (64 << 10);
/// Reading pauses above this, so that replies cannot pile up for a broker that does not read.
const UNSENT_BYTES_MAX: usize = 2 * KEPT_BYTES_MAX;
/// Limits each buffer of a tunnel, which must be able to wrap a full send buffer.
const TUNNEL_BYTES_MAX: usize = 3 * KEPT_BYTES_MAX;

/// Consumes the complete frames of the input, and applies them to the state.
type Parser = Box<dyn FnMut(&mut BytesMut, &mut ConnectionState) -> Result<(), Failure>>;

/// A frame that is sent periodically to keep the connection alive.
pub(crate) struct Heartbeat {
    pub(crate) interval: Duration,
    pub(crate) frame: &'static [u8],
}

pub(crate) struct Transport {
    socket: Socket,
    tunnel: Option<Box<Tunnel>>,
    /// Has the read buffer that all connections of the core use.
    shared: Shared,
    parse: Parser,
    heartbeat: Option<Heartbeat>,
    next_heartbeat: Pin<Box<Sleep>>,
}

impl Transport {
    pub(crate) fn new(
        wire: Wire,
        tunnel: Option<Box<Tunnel>>,
        shared: &Shared,
        heartbeat: Option<Heartbeat>,
        parse: Parser,
    ) -> Self {
        let interval = heartbeat.as_ref().map_or(Duration::ZERO, |heartbeat| heartbeat.interval);
        Self {
            socket: Socket { wire, is_flushed: true },
            tunnel,
            shared: shared.clone(),
            parse,
            heartbeat,
            next_heartbeat: Box::pin(sleep(interval)),
        }
    }

    /// Parses, writes, and reads until the socket has no more input, or the buffers are full. The
    /// background task calls this whenever it is woken. An error ends the connection.
    pub(super) fn drive(
        &mut self,
        state: &mut ConnectionState,
        cx: &mut Context<'_>,
    ) -> Result<(), Failure> {
        // Steps wake this task when they leave bytes to write, or make room for more messages.
        state.register_reader(cx);
        self.queue_heartbeat(state, cx);

        loop {
            // Parsing precedes writing, because the parser can queue acknowledgments.
            if self.tunnel.is_some() {
                self.drive_tunnel(state, cx)?;
            } else {
                (self.parse)(&mut self.socket.wire.input, state)?;
                self.flush(state, cx)?;
            }

            let wire = &mut self.socket.wire;
            if wire.input.len() > INPUT_BYTES_MAX {
                return Err(too_large());
            }
            // The state is full when too many received bytes wait for a step to take them.
            if state.is_full() || state.send_buffer.len() > UNSENT_BYTES_MAX {
                return Ok(());
            }

            match wire.stream.poll_read_shared(cx, &self.shared.scratch).map_err(lost)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(closed()),
                Poll::Ready(length) => {
                    state.traffic.bytes_received += length;
                    state.arrived_at = wire.stream.arrived_at();
                    wire.input.extend_from_slice(&self.shared.scratch.borrow()[..length]);
                }
            }
        }
    }

    /// Writes what the socket takes at once, and wakes the background task for the rest. Only that
    /// task writes to a tunnel.
    #[inline]
    pub(super) fn flush_from_step(&mut self, state: &mut ConnectionState) -> Result<(), Failure> {
        if self.tunnel.is_none() {
            self.flush(state, &mut Context::from_waker(Waker::noop()))?;
        }
        if self.has_unsent_bytes(state) {
            state.wake_readers();
        }
        Ok(())
    }

    fn has_unsent_bytes(&self, state: &ConnectionState) -> bool {
        !state.send_buffer.is_empty() || !self.socket.is_flushed
    }

    fn flush(&mut self, state: &mut ConnectionState, cx: &mut Context<'_>) -> Result<(), Failure> {
        if self.has_unsent_bytes(state) {
            let written = self.socket.send(&state.send_buffer, cx)?;
            state.traffic.bytes_sent += written;
            state.send_buffer.advance(written);
        }
        Ok(())
    }

    fn queue_heartbeat(&mut self, state: &mut ConnectionState, cx: &mut Context<'_>) {
        let Some(heartbeat) = &self.heartbeat else { return };

        // After a reset, the timer must be polled again to register the waker.
        while self.next_heartbeat.as_mut().poll(cx).is_ready() {
            state.send_buffer.extend_from_slice(heartbeat.frame);
            self.next_heartbeat.as_mut().reset(Instant::now() + heartbeat.interval);
        }
    }

    /// Unwraps and parses the input, then wraps and writes the send buffer.
    fn drive_tunnel(
        &mut self,
        state: &mut ConnectionState,
        cx: &mut Context<'_>,
    ) -> Result<(), Failure> {
        let Some(tunnel) = &mut self.tunnel else { return Ok(()) };

        // The tunnel does no I/O. `read` moves the content of frames to `tunnel.input`, and queues
        // pongs in `outgoing_frames`, to which `write` also appends.
        tunnel.read(&mut self.socket.wire.input)?;
        (self.parse)(&mut tunnel.input, state)?;
        if tunnel.is_closed() {
            return Err(closed());
        }
        if tunnel.input.len().max(tunnel.outgoing_frames.len()) > TUNNEL_BYTES_MAX {
            return Err(too_large());
        }

        // Bytes stay in the send buffer until their frame is sent, because an empty buffer tells a
        // step that its message is written. `wrapped_bytes` of them are already in a frame.
        loop {
            if tunnel.wrapped_bytes == 0 && !state.send_buffer.is_empty() {
                tunnel.write(&state.send_buffer);
                tunnel.wrapped_bytes = state.send_buffer.len();
            }

            let written = self.socket.send(&tunnel.outgoing_frames, cx)?;
            state.traffic.bytes_sent += written;
            tunnel.outgoing_frames.drain(..written);

            let is_blocked = !tunnel.outgoing_frames.is_empty();
            if is_blocked || tunnel.wrapped_bytes == 0 {
                return Ok(());
            }
            state.send_buffer.advance(std::mem::take(&mut tunnel.wrapped_bytes));
        }
    }
}

struct Socket {
    wire: Wire,
    /// Whether the last write has completed. TLS can take all bytes and still buffer some.
    is_flushed: bool,
}

impl Socket {
    /// Returns the number of bytes that the connection has taken.
    fn send(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> Result<usize, Failure> {
        let mut rest = bytes;
        self.is_flushed = self.wire.stream.poll_send(cx, &mut rest).map_err(lost)?.is_ready();
        Ok(bytes.len() - rest.len())
    }
}
