//! The ways in which a stream or a connection fails, and whether its requests can be resent.

use hyperscale_model::{Outcome, Refusal};
use hyperscale_net::{Failure, FailureKind};

use crate::http2::hpack::Malformed;

// Error codes (RFC 9113, section 7).
pub(super) const NO_ERROR: u32 = 0;
/// The server has not processed the request.
const REFUSED_STREAM: u32 = 7;
pub(super) const CANCEL: u32 = 8;
pub(crate) const HTTP_1_1_REQUIRED: u32 = 13;

/// The names of the error codes, in numerical order.
const ERROR_NAMES: [&str; 14] = [
    "NO_ERROR",
    "PROTOCOL_ERROR",
    "INTERNAL_ERROR",
    "FLOW_CONTROL_ERROR",
    "SETTINGS_TIMEOUT",
    "STREAM_CLOSED",
    "FRAME_SIZE_ERROR",
    "REFUSED_STREAM",
    "CANCEL",
    "COMPRESSION_ERROR",
    "CONNECT_ERROR",
    "ENHANCE_YOUR_CALM",
    "INADEQUATE_SECURITY",
    "HTTP_1_1_REQUIRED",
];

/// The reason why a stream or a connection ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum EndReason {
    /// The server violated the protocol.
    ProtocolError(&'static str),
    /// The transport was closed or has failed.
    Closed(String),
    /// The server refused the TLS handshake after the client had finished it.
    TlsRefused(String),
    /// The server reset the stream with this error code.
    Reset(u32),
    /// The server processes no stream above `last_stream`.
    GoAway { last_stream: u32, code: u32 },
}

impl From<Malformed> for EndReason {
    fn from(_: Malformed) -> Self {
        Self::ProtocolError("malformed header compression")
    }
}

impl EndReason {
    /// Returns the failure of a request that was sent. Its kind decides whether the request is
    /// resent: at once for `Unprocessed`, and with a backoff for `Declined`. Otherwise, `is_stale`
    /// allows a single resend.
    pub(super) fn failure(&self) -> Failure {
        match self {
            Self::ProtocolError(message) => {
                Failure::new(Outcome::Protocol, format!("invalid HTTP/2: {message}"))
            }
            Self::Closed(message) => Failure::new(Outcome::Reset, message),
            Self::TlsRefused(message) => Failure::new(Outcome::Tls, message),

            &Self::Reset(code) => {
                let kind = match code {
                    REFUSED_STREAM => FailureKind::Declined,
                    // gRPC derives its status from this code.
                    code => FailureKind::StreamReset(code),
                };
                let refusal = (code == REFUSED_STREAM).then_some(Refusal::RefusedStream);
                let message = format!("the server reset the stream ({})", error_name(code));
                Failure { kind, refusal, ..Failure::new(Outcome::Reset, message) }
            }

            // Only requests that the server has not processed end this way, so even a POST can be
            // resent.
            &Self::GoAway { last_stream, code } => {
                let kind = match (last_stream, code) {
                    // Another HTTP/2 connection would not help.
                    (_, HTTP_1_1_REQUIRED) => FailureKind::StreamReset(code),
                    // The server accepted earlier streams, so it only retires this connection.
                    (1.., _) => FailureKind::Unprocessed,
                    (0, NO_ERROR) => FailureKind::Declined,
                    // The server has served nothing and reports an error, which a new connection
                    // would get too.
                    (0, _) => FailureKind::Other,
                };
                let refusal = (code == NO_ERROR).then_some(Refusal::GoAway);
                let message = format!("the server closed the connection ({})", error_name(code));
                Failure { kind, refusal, is_stale: true, ..Failure::new(Outcome::Reset, message) }
            }
        }
    }

    /// Returns the failure of a request that was still queued when the connection ended. The server
    /// has not seen the request, so even a lost connection allows a resend.
    pub(super) fn failure_before_sending(&self) -> Failure {
        match self {
            Self::GoAway { .. } | Self::TlsRefused(_) => self.failure(),
            Self::ProtocolError(_) | Self::Closed(_) | Self::Reset(_) => {
                Failure { kind: FailureKind::Declined, ..self.failure() }
            }
        }
    }
}

fn error_name(code: u32) -> String {
    match ERROR_NAMES.get(code as usize) {
        Some(name) => format!("HTTP/2 error {name}"),
        None => format!("HTTP/2 error code {code}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_demands_for_http1_are_named_and_have_the_same_kind() {
        for reason in [EndReason::Reset(13), EndReason::GoAway { last_stream: 1, code: 13 }] {
            let failure = reason.failure();

            assert!(failure.message.contains("HTTP_1_1_REQUIRED"), "{}", failure.message);
            assert_eq!(failure.kind, FailureKind::StreamReset(13));
        }
    }
}
