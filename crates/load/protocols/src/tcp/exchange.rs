//! A prepared `tcp` step of a test file.

use hyperscale_net::Origin;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keys, PrepareError, host_and_port};

/// Sends bytes, reads a response, and closes the connection. Each of these parts is optional.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(super) origin: Origin,
    pub(super) send: Vec<u8>,
    end: ResponseEnd,
    pub(super) closes: bool,
}

impl Exchange {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let (host, port) = host_and_port(&keys.text("to").unwrap_or_default())?;
        let end = ResponseEnd::read(keys)?;

        Ok(Self {
            origin: Origin { is_tls: keys.flag_or_false("tls"), host, port },
            send: keys.message()?.unwrap_or_default(),
            end,
            closes: keys.flag_or_false("close"),
        })
    }

    pub(super) const fn expects_response(&self) -> bool {
        !matches!(self.end, ResponseEnd::NoResponse)
    }

    /// Returns the length of the response, if it is complete. The caller already knows that it does
    /// not end within the first `searched` bytes.
    pub(super) fn response_length(&self, received: &[u8], searched: usize) -> Option<usize> {
        match &self.end {
            ResponseEnd::NoResponse => Some(0),
            ResponseEnd::Length(length) => (received.len() >= *length).then_some(*length),
            ResponseEnd::Delimiter(delimiter) => {
                // The delimiter may begin in the part that was searched before.
                let start = searched.saturating_sub(delimiter.len());
                let offset = received[start..]
                    .windows(delimiter.len())
                    .position(|part| part == delimiter)?;
                Some(start + offset + delimiter.len())
            }
        }
    }
}

/// The condition that ends a response.
#[derive(Debug)]
enum ResponseEnd {
    NoResponse,
    Length(usize),
    /// The last bytes of the response. They are never empty.
    Delimiter(Vec<u8>),
}

impl ResponseEnd {
    fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        match (keys.text("bytes"), keys.text("until")) {
            (None, None) => Ok(Self::NoResponse),
            (Some(bytes), None) => match bytes.parse() {
                Ok(length @ 1..=KEPT_BYTES_MAX) => Ok(Self::Length(length)),
                _ => Err(PrepareError::protocol(InvalidResponseLength)),
            },
            (None, Some(until)) if until.is_empty() => Err(PrepareError::empty("until")),
            (None, Some(until)) => Ok(Self::Delimiter(until.into_bytes())),
            (Some(_), Some(_)) => Err(PrepareError::conflict("bytes", "until")),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("`bytes` must be 1 to {KEPT_BYTES_MAX}")]
struct InvalidResponseLength;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_match_their_json_escapes_but_separators_do_not() {
        for (until, received, length) in [
            ("Grüße", "Grüße!", Some(7)),
            ("Grüße", r"Gr\u00fc\u00dfe!", Some(15)),
            ("Grüße", r"Gr\u00FC\u00DFe!", Some(15)),
            ("\n", r#""a\nb""#, None),
            ("§", r#""\u00a7""#, None),
        ] {
            let keys = serde_json::json!({ "to": "127.0.0.1:1", "until": until });
            let exchange = Exchange::read(&Keys(&keys)).unwrap();

            let found = exchange.response_length(received.as_bytes(), 0);

            assert_eq!(found, length, "{received}");
        }
    }
}
