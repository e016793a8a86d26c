//! A buffered connection for request-response protocols, and their common failures.

use bytes::BytesMut;
use hyperscale_model::Outcome;
use hyperscale_net::Verify;
use hyperscale_net::{Failure, FailureKind, Origin, Stream, SweptStream, Traffic};

use crate::budget::KEPT_BYTES_MAX;
use crate::protocol::{Shared, VuContext};
use crate::trace::Trace;

/// Maximum line length in a text protocol.
const LINE_BYTES_MAX: usize = 64 << 10;
/// Maximum length of unexpected input that an error message quotes.
const QUOTED_BYTES_MAX: usize = 40;

/// A buffered connection. Remove it from its session during a call: if that is cancelled, the next
/// call must not read its response.
#[derive(Debug)]
pub struct Wire {
    /// The socket, with or without TLS.
    pub stream: SweptStream,
    /// Bytes that have been read but not parsed.
    pub input: BytesMut,
    shared: Shared,
}

impl Wire {
    /// Takes over a connection.
    #[must_use]
    pub fn new(stream: Stream, shared: &Shared) -> Self {
        Self { stream: SweptStream::new(stream), input: BytesMut::new(), shared: shared.clone() }
    }

    /// Connects, and records the timings in `trace`. With a VU, its TLS sessions are resumed
    /// and its bandwidth limit applies.
    ///
    /// # Errors
    /// If name resolution, the connection, or the TLS handshake fails.
    pub async fn open(
        shared: &Shared,
        origin: &Origin,
        vu: Option<VuContext<'_>>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let dialed = shared.dialer.dial_for(origin, Traffic::Other, &[], vu.map(|vu| vu.network));
        let (stream, opened) = Box::pin(dialed).await?;
        trace.opened(opened);
        Ok(Self::new(stream, shared))
    }

    /// Connects to a Unix socket.
    ///
    /// # Errors
    /// If nothing listens there.
    pub async fn open_unix(shared: &Shared, path: &std::path::Path) -> Result<Self, Failure> {
        let stream = Stream::open_unix(path).await;
        let stream = stream.map_err(|error| {
            Failure::new(Outcome::Connect, format!("{}: {error}", path.display()))
        })?;
        shared.dialer.count_opened();
        Ok(Self::new(stream, shared))
    }

    /// Upgrades to TLS; see [`hyperscale_net::Dialer::upgrade`] and [`with_tls_fallback`].
    ///
    /// # Errors
    /// If there is unparsed input, or the handshake fails.
    pub async fn start_tls(
        mut self,
        host: &str,
        verify: Verify,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        if !self.input.is_empty() {
            return Err(protocol_violation("unexpected data before the TLS handshake"));
        }

        trace.begin_round_trip();
        let upgraded = self.shared.dialer.upgrade(self.stream.into_inner(), host, verify);
        let (stream, took) = Box::pin(upgraded).await?;
        self.stream = SweptStream::new(stream);
        trace.tls.set(took);
        Ok(self)
    }

    /// Writes all bytes, and counts them in `trace`.
    ///
    /// # Errors
    /// If the connection is lost.
    pub async fn send(&mut self, bytes: &[u8], trace: &Trace) -> Result<(), Failure> {
        trace.begin_round_trip();
        self.stream.write(bytes).await.map_err(lost)?;
        trace.sent(bytes.len());
        Ok(())
    }

    /// Writes without waiting. If that returns false, the connection is unusable.
    pub fn try_send(&mut self, mut bytes: &[u8]) -> bool {
        self.stream.expedite_write(bytes.len());
        let cx = &mut std::task::Context::from_waker(std::task::Waker::noop());
        matches!(self.stream.poll_send(cx, &mut bytes), std::task::Poll::Ready(Ok(())))
    }

    /// Reads more bytes into `input`.
    ///
    /// # Errors
    /// If the connection is lost or closed, or `input` exceeds [`KEPT_BYTES_MAX`].
    pub async fn fill(&mut self, trace: &Trace) -> Result<(), Failure> {
        if self.input.len() > KEPT_BYTES_MAX {
            return Err(too_large());
        }
        let read = self.stream.read(&self.shared.scratch).await.map_err(lost)?;
        if read == 0 {
            return Err(closed());
        }

        trace.received_at(read, self.stream.arrived_at());
        self.input.extend_from_slice(&self.shared.scratch.borrow()[..read]);
        Ok(())
    }

    /// Reads a line, without trailing whitespace.
    ///
    /// # Errors
    /// If the line exceeds 64 KiB, or [`Self::fill`] fails.
    pub async fn line(&mut self, trace: &Trace) -> Result<String, Failure> {
        loop {
            if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
                let line = self.input.split_to(end + 1);
                return Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
            }
            if self.input.len() > LINE_BYTES_MAX {
                return Err(protocol_violation(format!(
                    "a line has more than {LINE_BYTES_MAX} bytes"
                )));
            }
            self.fill(trace).await?;
        }
    }
}

/// The failure for an I/O error on an open connection.
pub fn lost(error: std::io::Error) -> Failure {
    match error.kind() {
        std::io::ErrorKind::UnexpectedEof => closed(),
        _ => Failure::of_io(&error),
    }
}

/// The failure for a connection that the server closed.
pub fn closed() -> Failure {
    Failure::new(Outcome::Reset, "the server closed the connection")
}

/// The failure for a protocol violation by the server.
pub fn protocol_violation(message: impl std::fmt::Display) -> Failure {
    Failure::new(Outcome::Protocol, message.to_string())
}

/// The failure for a request that the server rejected with this message.
pub fn refused(message: impl std::fmt::Display) -> Failure {
    Failure::new(Outcome::Rejected, message.to_string())
}

/// The failure for a message that exceeds [`KEPT_BYTES_MAX`].
pub fn too_large() -> Failure {
    protocol_violation(format!("a message of the server has more than {KEPT_BYTES_MAX} bytes"))
}

/// The failure for a server whose first bytes do not belong to `protocol`.
pub fn wrong_protocol(protocol: &str, bytes: &[u8]) -> Failure {
    let shown = bytes[..bytes.len().min(QUOTED_BYTES_MAX)].escape_ascii();
    protocol_violation(format!("the server does not speak {protocol}: it sent `{shown}`"))
}

/// Runs `connect`, which opens a connection and may upgrade it to TLS. If the server turns out to
/// need OpenSSL, it runs once more. That is safe, because the handshake precedes the login.
///
/// # Errors
/// With the failure of the last attempt.
pub async fn with_tls_fallback<T, Connecting: Future<Output = Result<T, Failure>>>(
    trace: &Trace,
    connect: impl Fn() -> Connecting,
) -> Result<T, Failure> {
    match Box::pin(connect()).await {
        Err(Failure { kind: FailureKind::TlsBackendChanged, .. }) => trace.count_resend(),
        result => return result,
    }
    Box::pin(connect()).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn only_a_change_of_the_tls_backend_reconnects_and_only_once() {
        for (kind, resends) in
            [(FailureKind::TlsBackendChanged, 1), (FailureKind::UnsupportedTls, 0)]
        {
            let trace = Trace::default();
            let attempts = Cell::new(0);
            let connecting = pin!(with_tls_fallback(&trace, || {
                attempts.set(attempts.get() + 1);
                ready(Err::<(), _>(Failure { kind, ..closed() }))
            }));

            let result = connecting.poll(&mut Context::from_waker(Waker::noop()));

            assert!(matches!(result, Poll::Ready(Err(_))));
            assert_eq!((attempts.get(), trace.resent.get()), (resends + 1, resends));
        }
    }
}
