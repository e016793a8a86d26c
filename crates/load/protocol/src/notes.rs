//! Transcripts of requests and responses, for debug output and error examples.

use hyperscale_plan::{CheckIndex, Secrets};
use serde_json::Value;

use crate::html::page_text;
use crate::kept::KeptResponse;
use crate::view::readable_body;

/// Maximum length of a request or a response in a transcript.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Maximum length of the text of an HTML page in a transcript.
const PAGE_BYTES_MAX: usize = 4 << 10;

/// The transcript of a request in flight.
#[derive(Debug, Default)]
pub struct Notes {
    /// The request that is waiting for its response.
    sent: Option<Vec<u8>>,
    /// The first request as it was sent, once it has its response.
    pub first: Option<Vec<u8>>,
    /// Each request with its response.
    pub exchanges: Vec<(String, String)>,
    /// The last response with the text of its body, if that is HTML.
    pub page: Option<String>,
    /// Each check, and whether it passed.
    pub checks: Vec<(CheckIndex, bool)>,
}

impl Notes {
    /// Records a request. In a redirect chain, `kept` is the response to the previous one.
    pub fn on_request(&mut self, secrets: &Secrets, bytes: &[u8], kept: &KeptResponse) {
        self.on_response(secrets, kept);
        self.sent = Some(bytes.to_vec());
    }

    fn on_response(&mut self, secrets: &Secrets, kept: &KeptResponse) {
        const HEAD_END: &[u8] = b"\r\n\r\n";
        let Some(sent) = self.sent.take() else { return };

        let head_end = sent.windows(HEAD_END.len()).position(|bytes| bytes == HEAD_END);
        let (head, body) = sent.split_at(head_end.map_or(sent.len(), |end| end + HEAD_END.len()));
        let request = masked_message(secrets, &with_response_version(head, &kept.head), body);

        let (response_body, _) = readable_body(kept);
        let response = masked_message(secrets, &kept.head, &response_body);

        self.page = page_text(kept, secrets, PAGE_BYTES_MAX)
            .map(|page| masked_message(secrets, &kept.head, &[]) + &page);
        self.exchanges.push((request, response));
        self.first.get_or_insert(sent);
    }

    /// Records the final response and takes the transcript.
    pub fn finish(&mut self, secrets: &Secrets, kept: &KeptResponse) -> Self {
        self.on_response(secrets, kept);
        std::mem::take(self)
    }
}

/// Formats a request or a response for a transcript: truncated, and without secrets.
fn masked_message(secrets: &Secrets, head: &[u8], body: &[u8]) -> String {
    let message = [&without_credentials(head), body].concat();
    let mut shown = secrets.mask_truncated(&message, TEXT_BYTES_MAX);
    if message.len() > TEXT_BYTES_MAX {
        shown.push_str(&format!("… ({} bytes in total)", message.len()));
    }
    shown
}

/// Rewrites a request head to show the HTTP version of its response.
#[must_use]
pub fn with_response_version(request: &[u8], response: &[u8]) -> Vec<u8> {
    const VERSION: &[u8] = b" HTTP/1.1\r\n";
    let line = request.windows(VERSION.len()).position(|bytes| bytes == VERSION);
    match (line, response.first_chunk::<7>()) {
        (Some(end), Some(version @ (b"HTTP/2 " | b"HTTP/3 "))) => {
            let rest = &request[end + VERSION.len()..];
            [&request[..end], b" ", version.trim_ascii_end(), b"\r\n", rest].concat()
        }
        _ => request.to_vec(),
    }
}

/// Masks credentials in a head, which all readers of the results can see. These headers carry
/// sessions and passwords even if the test does not declare them as secrets. Schemes and cookie
/// names stay, because it helps to know that a token or a cookie was present.
pub fn without_credentials(head: &[u8]) -> Vec<u8> {
    const HIDDEN: [&[u8]; 4] = [b"authorization", b"proxy-authorization", b"cookie", b"set-cookie"];

    let mut shown = Vec::with_capacity(head.len());
    for line in head.split_inclusive(|&byte| byte == b'\n') {
        let name = line.split(|&byte| byte == b':').next().unwrap_or_default();
        if HIDDEN.iter().any(|hidden| name.trim_ascii().eq_ignore_ascii_case(hidden)) {
            let value = line.get(name.len() + 1..).unwrap_or_default().trim_ascii();
            shown.extend_from_slice(name);
            shown.extend_from_slice(b": ");
            shown.extend_from_slice(&masked_header_value(name.trim_ascii(), value));
            shown.extend_from_slice(b"\r\n");
        } else {
            shown.extend_from_slice(line);
        }
    }
    shown
}

/// Masks an authorization as `Bearer ***`, and cookies as `name=***`.
fn masked_header_value(header: &[u8], value: &[u8]) -> Vec<u8> {
    if header.to_ascii_lowercase().ends_with(b"authorization") {
        // A value of only one word is the credential, not a scheme.
        let scheme =
            value.split(|&byte| byte == b' ').next().filter(|word| word.len() < value.len());
        return [scheme.unwrap_or_default(), b" ***"].concat().trim_ascii_start().to_vec();
    }

    let is_response = header.eq_ignore_ascii_case(b"set-cookie");
    let pairs = value.split(|&byte| byte == b';').enumerate();
    let shown = pairs.map(|(index, pair)| match pair.iter().position(|&byte| byte == b'=') {
        // Cookie attributes are not secret.
        _ if is_response && index > 0 => pair.to_vec(),
        Some(equals) => [&pair[..=equals], b"***"].concat(),
        None => b"***".to_vec(),
    });
    shown.collect::<Vec<_>>().join(&b';')
}

/// Masks credentials in the JSON of a step's keys, including those in URLs.
pub fn without_passwords(keys: &str) -> String {
    let Ok(Value::Object(mut values)) = serde_json::from_str(keys) else { return keys.to_owned() };

    let mut is_changed = false;
    if let Some(credentials) = values.get_mut("aws") {
        *credentials = "***".into();
        is_changed = true;
    }
    for (name, value) in &mut values {
        if let Some(masked) = value.as_str().and_then(|text| masked_key_value(name, text)) {
            *value = masked.into();
            is_changed = true;
        }
    }

    if is_changed { Value::Object(values).to_string() } else { keys.to_owned() }
}

/// The masked value of a step's key; `None` if it contains no credential.
#[must_use]
pub fn masked_key_value(key: &str, value: &str) -> Option<String> {
    match key {
        "password" | "api_key" | "token" | "psk" | "authorization" => Some("***".to_owned()),
        // `key` can also be the key of a message, which is not secret.
        "key" if value.to_ascii_lowercase().contains("private") => Some("***".to_owned()),
        "url" => Some(hyperscale_plan::redact_credentials(value)).filter(|shown| shown != value),
        _ => None,
    }
}
