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
            ResponseEnd::Delimiter(delimiter) => delimiter_end(delimiter, received, searched),
            ResponseEnd::Text(spellings) => spellings
                .iter()
                .filter_map(|text| delimiter_end(text.as_bytes(), received, searched))
                .min(),
        }
    }
}

#[inline]
fn delimiter_end(delimiter: &[u8], received: &[u8], searched: usize) -> Option<usize> {
    // The delimiter may begin in the part that was searched before.
    let start = searched.saturating_sub(delimiter.len());
    let offset = received[start..].windows(delimiter.len()).position(|part| part == delimiter)?;
    Some(start + offset + delimiter.len())
}

/// Returns the text itself, and the text with JSON's escapes for all characters outside ASCII.
/// Encoders differ in the case of the hexadecimal digits.
fn json_spellings(text: String) -> Vec<String> {
    let mut lower = String::new();
    let mut upper = String::new();
    for unit in text.encode_utf16() {
        if let Ok(byte @ ..=0x7f) = u8::try_from(unit) {
            lower.push(char::from(byte));
            upper.push(char::from(byte));
        } else {
            lower.push_str(&format!("\\u{unit:04x}"));
            upper.push_str(&format!("\\u{unit:04X}"));
        }
    }
    vec![text, lower, upper]
}

/// The condition that ends a response.
#[derive(Debug)]
enum ResponseEnd {
    NoResponse,
    Length(usize),
    /// The last bytes of the response. They are never empty.
    Delimiter(Vec<u8>),
    /// The spellings of words with characters outside ASCII. Separators such as a line break are
    /// matched only literally, because their escapes exist so that they do not end a message.
    Text(Vec<String>),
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
            (None, Some(until)) if !until.is_ascii() && until.contains(char::is_alphabetic) => {
                Ok(Self::Text(json_spellings(until)))
            }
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
