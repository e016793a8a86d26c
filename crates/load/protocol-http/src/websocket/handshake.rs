//! The HTTP request with which a connection begins (RFC 6455, section 4). Its connection, cookies,
//! and redirects are those of all HTTP requests.

use std::borrow::Cow;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, Traffic};
use hyperscale_protocol::{Answer, Keep, KeptResponse, Keys, Shared, VuContext};
use serde_json::Value;
use url::Url;

use crate::credentials::Credentials;
use crate::http::call::REDIRECTS_MAX;
use crate::http::connection::Connection;
use crate::http::cookie::Site;
use crate::http::head::{has_word, values};
use crate::http::jar::Jar;
use crate::http::redirect::Redirect;
use crate::http::request::origin_of;
use crate::http::response::Response;
use crate::http::session::outcome_of;
use crate::http::upload::Tail;
use hyperscale_protocol::websocket::{Reader, accept_of, new_key};

/// Bytes kept of the body of a refusal. It covers all that one read can return after a head.
const BODY_BYTES_MAX: usize = hyperscale_net::SCRATCH_BYTES;
const REDIRECTS_DEFAULT: u64 = 5;
/// No context takeover, so that connections need no compression state.
const COMPRESSION: &str =
    "permessage-deflate; client_no_context_takeover; server_no_context_takeover";

/// A request for a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Handshake {
    /// With an `http` or `https` scheme.
    pub(crate) url: Url,
    credentials: Credentials,
    headers: Vec<(String, String)>,
    pub(crate) subprotocols: Vec<String>,
    compresses: bool,
    redirects: u64,
    /// Whether a script sends it: then, as in k6, its `cookie` header replaces the cookies of the
    /// jar, and its `host` header does not choose them.
    is_from_script: bool,
}

impl Handshake {
    pub(crate) fn new(url: &str, keys: &Keys<'_>) -> Result<Self, String> {
        let of_http = as_http(url.trim())
            .ok_or_else(|| format!("`{url}` does not start with `ws://` or `wss://`"))?;
        let url = Url::parse(&of_http).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
        let names = keys.0.get("subprotocols").and_then(Value::as_array).into_iter().flatten();
        let mut subprotocols: Vec<String> =
            names.filter_map(Value::as_str).map(str::to_owned).collect();
        let mut headers = Vec::new();
        for (name, value) in keys.pairs("headers") {
            let is_valid = crate::http::call::is_header_name(name)
                && !value.chars().any(|c| c.is_control() && c != '\t');
            if !is_valid {
                return Err(format!("invalid header `{name}`"));
            }
            if name.eq_ignore_ascii_case("sec-websocket-protocol") {
                subprotocols.extend(value.split(',').map(|name| name.trim().to_owned()));
            } else {
                headers.push((name.clone(), value));
            }
        }
        if let Some(name) =
            subprotocols.iter().find(|name| !crate::http::call::is_header_name(name))
        {
            return Err(format!("invalid subprotocol `{name}`"));
        }
        let redirects = keys.text("redirects").map_or(Ok(REDIRECTS_DEFAULT), |text| text.parse());
        let redirects = (redirects.ok().filter(|count| *count <= u64::from(REDIRECTS_MAX)))
            .ok_or_else(|| format!("`redirects` must be 0 to {}", REDIRECTS_MAX))?;
        let (compresses, is_from_script) =
            (keys.is_set("compression"), keys.0.get("socket").is_some());
        let credentials = Credentials::read(keys)?;
        Ok(Self { url, credentials, headers, subprotocols, compresses, redirects, is_from_script })
    }

    /// Like [`Self::new`], but the URL may also begin with `http://` or `https://`.
    pub(crate) fn of_any_scheme(url: &str, keys: &Keys<'_>) -> Result<Self, String> {
        let url = url.trim();
        Self::new(
            &url.strip_prefix("http").map_or(url.to_owned(), |rest| format!("ws{rest}")),
            keys,
        )
    }

    /// Opens the connection. Also returns its reader, and any bytes that followed the handshake.
    pub(super) async fn open(
        &self,
        shared: &Shared,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(Stream, Reader, Vec<u8>), Failure> {
        let key = new_key();
        let mut kept = KeptResponse::default();
        let mut hop = Cow::Borrowed(self);
        if self.credentials != Credentials::None {
            let Self { url, headers, .. } = hop.to_mut();
            let added = self.credentials.add_to(("GET", url, &[]), headers, vu.token);
            added.map_err(|why| Failure::new(Outcome::Protocol, why))?;
        }
        let (connection, status) = loop {
            let mut own = Answer::new(answer.trace, Keep::All(BODY_BYTES_MAX), &mut kept, None);
            let (connection, response) = hop.send_request(&key, shared, vu, &mut own).await?;
            let status = response.status;
            let location =
                response.location().filter(|_| Redirect::is_status(status) && self.redirects > 0);
            let Some(location) = location else { break (connection, status) };
            if hop.redirects == 0 {
                let message = format!("too many redirects: stopped after {}", self.redirects);
                return Err(Failure::new(Outcome::HttpOther, message));
            }
            hop.to_mut().follow(status, location, vu)?;
        };
        let is_refused = status != 101;
        if answer.looks() {
            let head = String::from_utf8_lossy(&kept.head);
            let headers = head.split_once('\n').map_or("", |(_, headers)| headers);
            answer.keep_message(headers, if is_refused { &kept.body } else { &[] });
        }
        if is_refused {
            let outcome = match outcome_of(status) {
                Outcome::Ok => Outcome::HttpOther,
                other => other,
            };
            let message = format!("the server refused the connection with status {status}");
            return Err(Failure::new(outcome, message));
        }
        let reader = self.negotiate(&kept.head, &key);
        let reader = reader.map_err(|why| Failure::new(Outcome::Protocol, why))?;
        Ok((connection.into_stream(), reader, kept.body))
    }

    /// Sends the request over a new connection, with the cookies of the VU.
    async fn send_request(
        &self,
        key: &str,
        shared: &Shared,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(Connection, Response), Failure> {
        let origin = origin_of(&self.url)
            .map_err(|error| Failure::new(Outcome::Protocol, error.to_string()))?;
        let dialed = shared.dialer.dial_for(&origin, Traffic::Web, &[], Some(vu.network));
        let (stream, opened) = dialed.await?;
        answer.trace.opened(opened);
        let site = Site::new(&self.url, if self.is_from_script { &[] } else { &self.headers });
        let cookies = vu.cookies.and_then(|jar| jar.downcast_ref::<Jar>());
        let jar = cookies.filter(|_| !self.is_from_script || !self.has("cookie"));
        let request = self.to_bytes(key, jar.and_then(|jar| jar.header(site, &[])));
        let mut connection = Connection::new(stream, &Rc::new(origin));
        let response =
            connection.exchange(&request, Tail::default(), false, &shared.scratch, answer).await?;
        if let Some(jar) = cookies {
            response.cookies().iter().for_each(|cookie| jar.receive(site, cookie));
        }
        Ok((connection, response))
    }

    fn follow(&mut self, status: u16, location: &str, vu: VuContext<'_>) -> Result<(), Failure> {
        let location = as_http(location).map_or(Cow::Borrowed(location), Cow::Owned);
        let redirect = Redirect::new("GET", &self.url, status, &location)
            .map_err(|why| Failure::new(Outcome::Protocol, format!("invalid redirect: {why}")))?;
        self.headers.retain(|line| redirect.keeps_line(line, vu.secrets));
        (self.url, self.redirects) = (redirect.url, self.redirects - 1);
        Ok(())
    }

    fn has(&self, wanted: &str) -> bool {
        self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted))
    }

    fn to_bytes(&self, key: &str, mut cookies: Option<Vec<u8>>) -> Vec<u8> {
        let target = &self.url[url::Position::BeforePath..url::Position::AfterQuery];
        let mut bytes = format!("GET {target} HTTP/1.1\r\n").into_bytes();
        let mut add = |name: &str, value: &[u8]| {
            bytes.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        };
        if !self.has("host") {
            add("host", self.url[url::Position::BeforeHost..url::Position::AfterPort].as_bytes());
        }
        for (name, value) in &self.headers {
            match cookies.take_if(|_| name.eq_ignore_ascii_case("cookie")) {
                Some(others) => add(name, &[value.as_bytes(), b"; ", &others].concat()),
                None => add(name, value.as_bytes()),
            }
        }
        if let Some(cookies) = cookies {
            add("cookie", &cookies);
        }
        if !self.subprotocols.is_empty() {
            add("sec-websocket-protocol", self.subprotocols.join(", ").as_bytes());
        }
        if self.compresses {
            add("sec-websocket-extensions", COMPRESSION.as_bytes());
        }
        add("upgrade", b"websocket");
        add("connection", b"Upgrade");
        add("sec-websocket-version", b"13");
        add("sec-websocket-key", key.as_bytes());
        bytes.extend(b"\r\n");
        bytes
    }

    /// Validates the handshake response, and creates a reader for the negotiated extensions.
    fn negotiate(&self, head: &[u8], key: &str) -> Result<Reader, String> {
        let all =
            |name| values(head, name).map(String::from_utf8_lossy).collect::<Vec<_>>().join(", ");
        let has = |name, word| has_word(all(name).as_bytes(), word);
        if !has("upgrade", b"websocket") || !has("connection", b"upgrade") {
            return Err("the response has status 101, but names no WebSocket".to_owned());
        }
        if all("sec-websocket-accept") != accept_of(key) {
            return Err(
                "the response belongs to another request (`sec-websocket-accept`)".to_owned()
            );
        }
        let (name, extensions) = (all("sec-websocket-protocol"), all("sec-websocket-extensions"));
        if !name.is_empty() && !self.subprotocols.contains(&name) {
            return Err(format!(
                "the server chose the subprotocol `{name}`, which was not offered"
            ));
        }
        if extensions.is_empty() {
            return Ok(Reader::default());
        }
        let mut words = extensions.split(';').map(str::trim);
        let is_known = words.next() == Some("permessage-deflate")
            && !extensions.contains("client_max_window_bits")
            && !extensions.contains(',');
        if !self.compresses || !is_known {
            return Err(format!("the server chose `{extensions}`, which was not offered"));
        }
        Ok(Reader::compressed(!words.any(|word| word == "server_no_context_takeover")))
    }
}

/// Maps `ws` to `http` and `wss` to `https`; `None` for any other scheme.
fn as_http(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once(':')?;
    match &*scheme.to_ascii_lowercase() {
        "ws" => Some(format!("http:{rest}")),
        "wss" => Some(format!("https:{rest}")),
        _ => None,
    }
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
        let handshake = Handshake::new("wss://[::1]:9/a%20b?c=d#e", &Keys(&keys)).unwrap();
        let expected =
            "GET /a%20b?c=d HTTP/1.1\r\nHost: other\r\nsec-websocket-protocol: v2, v1, v0\r\n";
        assert!(handshake.to_bytes("", None).starts_with(expected.as_bytes()));
        assert_eq!(handshake.url.origin().ascii_serialization(), "https://[::1]:9");
        // The example of RFC 6455, section 1.3.
        let key = "dGhlIHNhbXBsZSBub25jZQ==";
        let says = |lines: &str| {
            let head = "HTTP/1.1 101 Yes\r\nUpgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\n\
                        Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n";
            handshake.negotiate(format!("{head}{lines}\r\n").as_bytes(), key)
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
        assert!(handshake.negotiate(b"HTTP/1.1 101 Yes\r\n\r\n", key).is_err());
    }
}
