//! Validates the response with which a server accepts a WebSocket (RFC 6455, section 4.1).

use hyperscale_protocol::websocket::{Reader, accept_of};

use crate::http::head::{has_word, values};

/// Offers compression without context takeover, so that connections need no compression state.
pub(super) const COMPRESSION_OFFER: &str =
    "permessage-deflate; server_no_context_takeover; client_no_context_takeover";

/// The parts of the handshake request that the response must match.
pub(super) struct Offer<'a> {
    /// The value of `sec-websocket-key`.
    pub(super) key: &'a str,
    pub(super) subprotocols: &'a [String],
    pub(super) has_compression: bool,
}

/// A response with status 101 does not match the request.
#[derive(Debug, thiserror::Error)]
pub(super) enum NegotiationError {
    #[error("the response has status 101, but does not upgrade the connection to WebSocket")]
    NoUpgrade,
    #[error("the response belongs to another request (`sec-websocket-accept`)")]
    WrongAccept,
    #[error("the server chose the subprotocol `{0}`, which was not offered")]
    Subprotocol(Box<str>),
    #[error("the server chose `{0}`, which was not offered")]
    Extensions(Box<str>),
}

impl Offer<'_> {
    /// Validates the response head, and creates a frame reader for the negotiated extensions.
    pub(super) fn negotiate(&self, head: &[u8]) -> Result<Reader, NegotiationError> {
        let is_upgrade = has_word(joined_header(head, "upgrade").as_bytes(), b"websocket")
            && has_word(joined_header(head, "connection").as_bytes(), b"upgrade");
        if !is_upgrade {
            return Err(NegotiationError::NoUpgrade);
        }
        if joined_header(head, "sec-websocket-accept") != accept_of(self.key) {
            return Err(NegotiationError::WrongAccept);
        }

        let subprotocol = joined_header(head, "sec-websocket-protocol");
        if !subprotocol.is_empty() && !self.subprotocols.contains(&subprotocol) {
            return Err(NegotiationError::Subprotocol(subprotocol.into()));
        }

        self.reader_for(&joined_header(head, "sec-websocket-extensions"))
    }

    fn reader_for(&self, extensions: &str) -> Result<Reader, NegotiationError> {
        if extensions.is_empty() {
            return Ok(Reader::default());
        }

        // The client offers neither a smaller window nor a second extension, which would follow a
        // comma.
        let mut words = extensions.split(';').map(str::trim);
        let was_offered = self.has_compression
            && words.next() == Some("permessage-deflate")
            && !extensions.contains("client_max_window_bits")
            && !extensions.contains(',');
        if !was_offered {
            return Err(NegotiationError::Extensions(extensions.into()));
        }

        let server_keeps_context = !words.any(|word| word == "server_no_context_takeover");
        Ok(Reader::compressed(server_keeps_context))
    }
}

/// Joins all values of a header with commas. The result is empty if the header is absent.
fn joined_header(head: &[u8], name: &str) -> String {
    values(head, name).map(String::from_utf8_lossy).collect::<Vec<_>>().join(", ")
}
