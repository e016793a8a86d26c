//! The HTTP request that opens a WebSocket (RFC 6455, section 4). It shares the code for
//! connections, cookies, and redirects with plain HTTP requests.

use std::borrow::Cow;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, Traffic};
use hyperscale_plan::OriginPattern;
use hyperscale_protocol::websocket::{Reader, new_key};
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, Keep, KeptResponse, Keys, PrepareError, Shared, VuContext};
use serde_json::Value;
use url::Url;

use crate::credential_scope::{DEFAULT_AUTH_KEY, Provenance};
use crate::credentials::Credentials;
use crate::http::call::{REDIRECTS_MAX, is_header_name};
use crate::http::connection::Connection;
use crate::http::cookie::Site;
use crate::http::jar::Jar;
use crate::http::redirect::Redirect;
use crate::http::request::origin_of;
use crate::http::response::Response;
use crate::http::session::outcome_of;
use crate::http::upload::DeferredBody;
use crate::request_error::RequestError;
use crate::websocket::negotiation::{COMPRESSION_OFFER, Offer};

/// The number of bytes to keep after the response head. They are an error page or the first frames.
/// No frame may be lost, so the limit is the most that one read can return.
const BODY_BYTES_MAX: usize = hyperscale_net::SCRATCH_BYTES;
const REDIRECTS_DEFAULT: u64 = 5;
const SWITCHING_PROTOCOLS: u16 = 101;
/// The name prefixes of cookies that load balancers keep changing for the same user.
const ROTATING_COOKIES: [&[u8]; 2] = [b"AWSALB", b"__cf_bm"];

/// A request for a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Handshake {
    /// With an `http` or `https` scheme.
    pub(crate) url: Url,
    credentials: Credentials,
    /// Whether the credentials are those of `defaults.auth`.
    has_default_auth: bool,
    headers: Vec<(String, String)>,
    pub(crate) subprotocols: Vec<String>,
    offers_compression: bool,
    /// The number of redirects that may still be followed.
    redirects: u64,
    is_from_script: bool,
}

/// The result of a successful handshake.
pub(super) struct Upgraded {
    pub(super) stream: Stream,
    pub(super) reader: Reader,
    /// Frame data that was read together with the response head.
    pub(super) first_bytes: Vec<u8>,
}

/// A step's keys do not describe a valid handshake.
#[derive(Debug, thiserror::Error)]
enum InvalidHandshake {
    #[error("`{url}` does not start with `ws://` or `wss://`")]
    Scheme { url: String },
    #[error("invalid header `{name}`")]
    Header { name: String },
    #[error("invalid subprotocol `{name}`")]
    Subprotocol { name: String },
    #[error("`redirects` must be 0 to {REDIRECTS_MAX}")]
    Redirects,
}

impl From<InvalidHandshake> for PrepareError {
    fn from(error: InvalidHandshake) -> Self {
        Self::protocol(error)
    }
}

impl Handshake {
    /// Builds the handshake for a `ws://` or `wss://` URL from the keys of a step.
    pub(crate) fn new(url: &str, keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let url = parse_url(url)?;

        // Subprotocols can come from their own key and from a header. Both are merged, so that the
        // server's choice can be validated against one list.
        let names = keys.0.get("subprotocols").and_then(Value::as_array).into_iter().flatten();
        let mut subprotocols: Vec<String> =
            names.filter_map(Value::as_str).map(str::to_owned).collect();
        let mut headers = Vec::new();
        for (name, value) in keys.pairs("headers") {
            let is_valid =
                is_header_name(name) && !value.chars().any(|c| c.is_control() && c != '\t');
            if !is_valid {
                return Err(InvalidHandshake::Header { name: name.clone() }.into());
            }
            if name.eq_ignore_ascii_case("sec-websocket-protocol") {
                subprotocols.extend(value.split(',').map(|name| name.trim().to_owned()));
            } else {
                headers.push((name.clone(), value));
            }
        }

        // A subprotocol has the same syntax as a header name.
        if let Some(name) = subprotocols.iter().find(|name| !is_header_name(name)) {
            return Err(InvalidHandshake::Subprotocol { name: name.clone() }.into());
        }

        Ok(Self {
            url,
            headers,
            subprotocols,
            offers_compression: keys.flag_or_false("compression"),
            redirects: read_redirects(keys)?,
            // The step's `auth` arrives as a header value, an AWS key, or a flag for OAuth.
            credentials: Credentials::from_keys(keys)?,
            has_default_auth: keys.flag_or_false(DEFAULT_AUTH_KEY),
            // Only scripts give their connections an ID.
            is_from_script: keys.0.get("socket").is_some(),
        })
    }

    /// Like [`Self::new`], but the URL may also begin with `http://` or `https://`.
    pub(crate) fn with_any_scheme(url: &str, keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let url = url.trim();
        match url.strip_prefix("http") {
            Some(rest) => Self::new(&format!("ws{rest}"), keys),
            None => Self::new(url, keys),
        }
    }

    /// Returns the VU's OAuth token if the handshake sends it.
    pub(crate) fn used_token<'a>(&self, vu: VuContext<'a>) -> Option<&'a str> {
        vu.token.filter(|_| self.credentials == Credentials::Token)
    }

    /// Returns the cookies that the handshake would send now, as far as they may identify a user.
    pub(crate) fn user_cookies(&self, vu: VuContext<'_>) -> Vec<u8> {
        let jar = vu.cookies.and_then(|jar| jar.downcast_ref::<Jar>());
        let header = jar.and_then(|jar| jar.header(Site::new(&self.url, &self.headers), &[]));

        let header = header.unwrap_or_default();
        let cookies: Vec<&[u8]> = header
            .split(|byte| *byte == b';')
            .map(<[u8]>::trim_ascii)
            .filter(|cookie| !ROTATING_COOKIES.iter().any(|prefix| cookie.starts_with(prefix)))
            .collect();
        cookies.join(&b';')
    }

    /// Sends the handshake, follows redirects, and validates the final response.
    pub(super) async fn open(
        &self,
        shared: &Shared,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Upgraded, Failure> {
        // The server must answer this random `sec-websocket-key` with its hash.
        let key = new_key();
        // Credentials are added only once, so a redirect to another origin can remove them.
        let mut request = self.with_credentials(vu.token)?;

        // The response is needed even if no check reads it, so it goes into a separate buffer.
        let mut kept = KeptResponse::default();
        let (connection, status) = loop {
            // Timings go to the step's trace. `None` means that no transcript is recorded.
            let mut hop_answer =
                Answer::new(answer.trace, Keep::All(BODY_BYTES_MAX), &mut kept, None);
            let (connection, response) =
                request.send_request(&key, shared, vu, &mut hop_answer).await?;

            // With `redirects: 0`, a redirect is reported like any other unexpected status.
            let status = response.status;
            let location = match response.location() {
                Some(location) if Redirect::is_status(status) && self.redirects > 0 => location,
                _ => break (connection, status),
            };
            if request.redirects == 0 {
                let message = format!("too many redirects: stopped after {}", self.redirects);
                return Err(Failure::new(Outcome::HttpOther, message));
            }
            request.to_mut().follow_redirect(
                status,
                location,
                shared.dialer.credential_origins(),
            )?;
        };

        keep_for_checks(&kept, status, answer);
        if status != SWITCHING_PROTOCOLS {
            return Err(refusal(status));
        }

        // This checks the key's hash, the subprotocol, and the compression that the server chose,
        // and creates a matching frame parser.
        let reader = self.offer(&key).negotiate(&kept.head).map_err(protocol_violation)?;
        // A 101 response has no body, so any bytes after its head are WebSocket frames.
        Ok(Upgraded { stream: connection.into_stream(), reader, first_bytes: kept.body })
    }

    /// Returns the handshake with its authorization headers. `token` is the VU's OAuth token.
    fn with_credentials(&self, token: Option<&str>) -> Result<Cow<'_, Self>, Failure> {
        let mut request = Cow::Borrowed(self);
        if self.credentials != Credentials::None {
            let Self { url, headers, .. } = request.to_mut();
            self.credentials
                .authorize("GET", url, &[], headers, token)
                .map_err(protocol_violation)?;
        }
        Ok(request)
    }

    /// Sends the request over a new connection, with the cookies of the VU.
    async fn send_request(
        &self,
        key: &str,
        shared: &Shared,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(Connection, Response), Failure> {
        let origin = origin_of(&self.url).map_err(protocol_violation)?;
        // With `Traffic::Web`, the connection passes any proxy through a tunnel. The empty list
        // offers no protocols in the TLS handshake (ALPN), so the server uses HTTP/1.1.
        let dialed = shared.dialer.dial_for(&origin, Traffic::Web, &[], Some(vu.network));
        let (stream, opened) = dialed.await?;
        answer.trace.opened(opened);

        // Scripts behave as in k6: a `host` header does not affect which cookies are sent, and a
        // `cookie` header replaces the jar's cookies instead of adding to them.
        let site = Site::new(&self.url, if self.is_from_script { &[] } else { &self.headers });
        // There is no jar if the test has turned cookies off.
        let jar = vu.cookies.and_then(|jar| jar.downcast_ref::<Jar>());
        let cookies = match jar {
            Some(jar) if !self.is_from_script || !self.has_header("cookie") => {
                // The empty list means that no cookie is left out.
                jar.header(site, &[])
            }
            _ => None,
        };

        let request = self.to_bytes(key, cookies);
        let mut connection = Connection::new(stream, &Rc::new(origin));
        // The request has no body, and `false` says that its method is not `HEAD`.
        let response = connection
            .exchange(&request, DeferredBody::default(), false, &shared.scratch, answer)
            .await?;

        if let Some(jar) = jar {
            response.cookies().iter().for_each(|cookie| jar.receive(site, cookie));
        }
        Ok((connection, response))
    }

    /// Points the request at `location`, and removes the headers that must not be sent there.
    fn follow_redirect(
        &mut self,
        status: u16,
        location: &str,
        trusted: &[OriginPattern],
    ) -> Result<(), Failure> {
        let location = as_http(location).map_or(Cow::Borrowed(location), Cow::Owned);
        let redirect = Redirect::new("GET", &self.url, status, &location)
            .map_err(|error| protocol_violation(format_args!("invalid redirect: {error}")))?;

        let provenance = Provenance::Unknown { has_default_auth: self.has_default_auth };
        self.headers.retain(|(name, _)| redirect.keeps_header_of(provenance, name, trusted));
        self.url = redirect.url;
        self.redirects -= 1;
        Ok(())
    }

    fn has_header(&self, wanted: &str) -> bool {
        self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted))
    }

    /// Serializes the request. `cookies` come from the jar, and are appended to the step's `cookie`
    /// header if there is one, because a request may have only one such header.
    fn to_bytes(&self, key: &str, mut cookies: Option<Vec<u8>>) -> Vec<u8> {
        let target = &self.url[url::Position::BeforePath..url::Position::AfterQuery];
        let mut bytes = format!("GET {target} HTTP/1.1\r\n").into_bytes();
        let mut add = |name: &str, value: &[u8]| {
            bytes.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        };

        if !self.has_header("host") {
            add("host", self.url[url::Position::BeforeHost..url::Position::AfterPort].as_bytes());
        }
        for (name, value) in &self.headers {
            if name.eq_ignore_ascii_case("cookie")
                && let Some(cookies) = cookies.take()
            {
                add(name, &[value.as_bytes(), b"; ", &cookies].concat());
            } else {
                add(name, value.as_bytes());
            }
        }
        if let Some(cookies) = cookies {
            add("cookie", &cookies);
        }

        if !self.subprotocols.is_empty() {
            add("sec-websocket-protocol", self.subprotocols.join(", ").as_bytes());
        }
        if self.offers_compression {
            add("sec-websocket-extensions", COMPRESSION_OFFER.as_bytes());
        }
        add("upgrade", b"websocket");
        add("connection", b"Upgrade");
        add("sec-websocket-version", b"13");
        add("sec-websocket-key", key.as_bytes());

        bytes.extend(b"\r\n");
        bytes
    }

    fn offer<'a>(&'a self, key: &'a str) -> Offer<'a> {
        Offer { key, subprotocols: &self.subprotocols, has_compression: self.offers_compression }
    }
}

/// Parses a WebSocket URL into the equivalent HTTP URL.
fn parse_url(url: &str) -> Result<Url, PrepareError> {
    let http_url =
        as_http(url.trim()).ok_or_else(|| InvalidHandshake::Scheme { url: url.to_owned() })?;
    Url::parse(&http_url)
        .map_err(|cause| RequestError::InvalidUrl { url: url.into(), cause }.into())
}

fn read_redirects(keys: &Keys<'_>) -> Result<u64, PrepareError> {
    let Some(text) = keys.text("redirects") else { return Ok(REDIRECTS_DEFAULT) };
    match text.parse() {
        Ok(count) if count <= u64::from(REDIRECTS_MAX) => Ok(count),
        _ => Err(InvalidHandshake::Redirects.into()),
    }
}

/// Copies the response into the step's result, if checks or captures read it.
fn keep_for_checks(response: &KeptResponse, status: u16, answer: &mut Answer<'_>) {
    if !answer.needs_body() {
        return;
    }

    let head = String::from_utf8_lossy(&response.head);
    let headers = head.split_once('\n').map_or("", |(_status_line, headers)| headers);
    // After an upgrade, the bytes that follow the head are frames, not a body.
    let body: &[u8] = if status == SWITCHING_PROTOCOLS { &[] } else { &response.body };
    answer.keep_message(headers, body);
}

/// The failure for a status other than 101. Even 200 means that there is no WebSocket.
fn refusal(status: u16) -> Failure {
    let outcome = match outcome_of(status) {
        Outcome::Ok => Outcome::HttpOther,
        other => other,
    };
    Failure::new(outcome, format!("the server refused the connection with status {status}"))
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
            handshake.offer(key).negotiate(format!("{head}{lines}\r\n").as_bytes())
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
            assert!(says(&lines).unwrap_err().to_string().contains(why), "{lines}");
        }
        assert!(handshake.offer(key).negotiate(b"HTTP/1.1 101 Yes\r\n\r\n").is_err());
    }
}
