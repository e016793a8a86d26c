//! The HTTP request with which a connection begins (RFC 6455, section 4).

use std::cell::RefCell;
use std::mem::MaybeUninit;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Decompress;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Stream};
use serde_json::Value;
use sha1::{Digest as _, Sha1};
use url::Url;

use super::frames::Reader;
use crate::answer::Answer;
use crate::http::outcome_of;
use crate::protocol::Keys;

/// The largest response, and its most headers.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 128;
/// What servers hash with the client's key.
const MAGIC: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Each message is compressed for itself, so that connections need no memory for it.
const COMPRESSION: &str = "sec-websocket-extensions: permessage-deflate; \
                           client_no_context_takeover; server_no_context_takeover\r\n";

/// A request for a connection.
#[derive(Debug)]
pub(super) struct Opening {
    pub(super) origin: Origin,
    /// All but the key.
    head: String,
    subprotocols: Vec<String>,
    compresses: bool,
}

/// What a server said.
struct Accepted {
    status: u16,
    /// The length of the response's head, and of its body if it says one.
    head: usize,
    body: Option<usize>,
    is_upgrade: bool,
    accept: String,
    subprotocol: Option<String>,
    extensions: String,
}

impl Opening {
    pub(super) fn new(url: &str, keys: &Keys<'_>) -> Result<Self, String> {
        let parsed = Url::parse(url).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
        let is_tls = match parsed.scheme() {
            "ws" => false,
            "wss" => true,
            _ => return Err(format!("`{url}` does not start with `ws://` or `wss://`")),
        };
        let host = parsed.host_str().ok_or_else(|| format!("`{url}` has no host"))?;
        let port = parsed.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 });
        let mut head =
            format!("GET {}", &parsed[url::Position::BeforePath..url::Position::AfterQuery]);
        head.push_str(" HTTP/1.1\r\n");
        let names = keys.0.get("subprotocols").and_then(Value::as_array).into_iter().flatten();
        let mut subprotocols: Vec<String> =
            names.filter_map(Value::as_str).map(str::to_owned).collect();
        let mut has_host = false;
        for (name, value) in keys.pairs("headers") {
            let is_valid = crate::http::is_header_name(name)
                && !value.chars().any(|c| c.is_control() && c != '\t');
            if !is_valid {
                return Err(format!("invalid header `{name}`"));
            }
            if name.eq_ignore_ascii_case("sec-websocket-protocol") {
                subprotocols.extend(value.split(',').map(|name| name.trim().to_owned()));
                continue;
            }
            has_host |= name.eq_ignore_ascii_case("host");
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        if !has_host {
            let port = parsed.port().map(|port| format!(":{port}")).unwrap_or_default();
            head.push_str(&format!("host: {host}{port}\r\n"));
        }
        if let Some(name) = subprotocols.iter().find(|name| !crate::http::is_header_name(name)) {
            return Err(format!("invalid subprotocol `{name}`"));
        }
        if !subprotocols.is_empty() {
            head.push_str(&format!("sec-websocket-protocol: {}\r\n", subprotocols.join(", ")));
        }
        let compresses = keys.is_set("compression");
        if compresses {
            head.push_str(COMPRESSION);
        }
        head.push_str("upgrade: websocket\r\nconnection: Upgrade\r\nsec-websocket-version: 13\r\n");
        let host = host.trim_matches(['[', ']']).to_owned();
        Ok(Self { origin: Origin { is_tls, host, port }, head, subprotocols, compresses })
    }

    /// Asks for the connection. Gives what reads it, and what the server has sent already.
    pub(super) async fn ask(
        &self,
        stream: &mut Stream,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Result<(Reader, Vec<u8>), Failure> {
        let key = STANDARD.encode(fastrand::u128(..).to_ne_bytes());
        let request = format!("{}sec-websocket-key: {key}\r\n\r\n", self.head);
        let lost = |error: std::io::Error| Failure::new(Outcome::Reset, error.to_string());
        stream.write(request.as_bytes()).await.map_err(lost)?;
        answer.trace.sent(request.len());
        let mut bytes = Vec::new();
        let mut response = None;
        let accepted = loop {
            let read = stream.read(scratch).await.map_err(lost)?;
            answer.trace.received(read);
            bytes.extend_from_slice(&scratch.borrow()[..read]);
            response = match response {
                None => parse(&bytes)?,
                known => known,
            };
            match response {
                Some(accepted) if accepted.status == 101 => break accepted,
                // The reason stands in the body.
                Some(accepted)
                    if read == 0
                        || accepted
                            .body
                            .is_some_and(|body| bytes.len() >= accepted.head + body)
                        || bytes.len() > RESPONSE_BYTES_MAX =>
                {
                    break accepted;
                }
                None if read == 0 => {
                    let message = "the connection was closed before the response";
                    return Err(Failure::new(Outcome::Reset, message));
                }
                None if bytes.len() > RESPONSE_BYTES_MAX => {
                    return Err(Failure::new(Outcome::Protocol, "the response is too large"));
                }
                other => response = other,
            }
        };
        let rest = bytes.split_off(accepted.head);
        answer.trace.status.set(Some(accepted.status));
        let is_refused = accepted.status != 101;
        if answer.looks() {
            let head = String::from_utf8_lossy(&bytes);
            let headers = head.split_once('\n').map_or("", |(_, headers)| headers);
            answer.keep_message(headers, if is_refused { &rest } else { &[] });
        }
        if is_refused {
            let outcome = match outcome_of(accepted.status) {
                Outcome::Ok => Outcome::HttpOther,
                other => other,
            };
            let message =
                format!("the server refused the connection with status {}", accepted.status);
            return Err(Failure::new(outcome, message));
        }
        let reader = self.agreed(&accepted, &key);
        let reader = reader.map_err(|why| Failure::new(Outcome::Protocol, why))?;
        Ok((reader, rest))
    }

    /// Whether a server has agreed to what was asked for.
    fn agreed(&self, accepted: &Accepted, key: &str) -> Result<Reader, String> {
        if !accepted.is_upgrade {
            return Err("the response has status 101, but names no WebSocket".to_owned());
        }
        if accepted.accept != accept_of(key) {
            return Err(
                "the response belongs to another request (`sec-websocket-accept`)".to_owned()
            );
        }
        if let Some(name) = &accepted.subprotocol
            && !self.subprotocols.contains(name)
        {
            return Err(format!(
                "the server chose the subprotocol `{name}`, which was not offered"
            ));
        }
        let mut reader = Reader::default();
        if accepted.extensions.is_empty() {
            return Ok(reader);
        }
        let mut words = accepted.extensions.split(';').map(str::trim);
        let is_known = words.next() == Some("permessage-deflate")
            && !accepted.extensions.contains("client_max_window_bits")
            && !accepted.extensions.contains(',');
        if !self.compresses || !is_known {
            let extensions = &accepted.extensions;
            return Err(format!("the server chose `{extensions}`, which was not offered"));
        }
        reader.may_compress = true;
        if !words.any(|word| word == "server_no_context_takeover") {
            reader.context = Some(Box::new(Decompress::new(false)));
        }
        Ok(reader)
    }
}

/// What a server answers to a key.
fn accept_of(key: &str) -> String {
    STANDARD.encode(Sha1::digest(format!("{key}{MAGIC}")))
}

/// The response, once its head is there.
fn parse(bytes: &[u8]) -> Result<Option<Accepted>, Failure> {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let head = match parser.parse_response_with_uninit_headers(&mut response, bytes, &mut headers) {
        Ok(httparse::Status::Complete(head)) => head,
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => {
            let message = format!("invalid HTTP/1.1 response: {error}");
            return Err(Failure::new(Outcome::Protocol, message));
        }
    };
    let all = |wanted: &str| {
        let same =
            response.headers.iter().filter(|header| header.name.eq_ignore_ascii_case(wanted));
        let values: Vec<_> = same.map(|header| String::from_utf8_lossy(header.value)).collect();
        values.join(", ")
    };
    let has = |name: &str, wanted: &str| {
        all(name).split(',').any(|word| word.trim().eq_ignore_ascii_case(wanted))
    };
    Ok(Some(Accepted {
        status: response.code.unwrap_or(0),
        head,
        body: all("content-length").parse().ok(),
        is_upgrade: has("upgrade", "websocket") && has("connection", "upgrade"),
        accept: all("sec-websocket-accept"),
        subprotocol: Some(all("sec-websocket-protocol")).filter(|name| !name.is_empty()),
        extensions: all("sec-websocket-extensions"),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_was_offered_can_be_agreed() {
        let keys = json!({
            "headers": { "Host": "other", "Sec-Websocket-Protocol": "v1, v0" },
            "subprotocols": ["v2"], "compression": true,
        });
        let opening = Opening::new("wss://[::1]:9/a%20b?c=d#e", &Keys(&keys)).unwrap();
        let expected =
            "GET /a%20b?c=d HTTP/1.1\r\nHost: other\r\nsec-websocket-protocol: v2, v1, v0\r\n";
        assert!(opening.head.starts_with(expected), "{}", opening.head);
        assert_eq!((opening.origin.host.as_str(), opening.origin.port), ("::1", 9));
        // The example of RFC 6455, section 1.3.
        let key = "dGhlIHNhbXBsZSBub25jZQ==";
        let says = |lines: &str| {
            let head = "HTTP/1.1 101 Yes\r\nUpgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\n\
                        Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n";
            opening.agreed(&parse(format!("{head}{lines}\r\n").as_bytes()).unwrap().unwrap(), key)
        };
        let compression = "Sec-WebSocket-Extensions: permessage-deflate";

        assert!(!says("").unwrap().may_compress);
        assert!(says("Sec-WebSocket-Protocol: v1\r\n").is_ok());
        let own = says(&format!("{compression}; server_no_context_takeover\r\n")).unwrap();
        assert!(own.may_compress && own.context.is_none());
        assert!(says(&format!("{compression}\r\n")).unwrap().context.is_some());
        for (lines, why) in [
            ("Sec-WebSocket-Protocol: v3\r\n".to_owned(), "subprotocol `v3`"),
            (format!("{compression}; client_max_window_bits=9\r\n"), "not offered"),
            ("Sec-WebSocket-Extensions: x-other\r\n".to_owned(), "not offered"),
        ] {
            assert!(says(&lines).unwrap_err().contains(why), "{lines}");
        }
        let other = parse(b"HTTP/1.1 101 Yes\r\n\r\n").unwrap().unwrap();
        assert!(opening.agreed(&other, key).is_err());
    }
}
