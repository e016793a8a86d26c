//! Writes a request in the forms of HTTP/1.1 and HTTP/2. HTTP/3 uses the latter too.
//!
//! Both forms add default headers, and the `cookies` and `authorization` of a VU. A header that the
//! request sets itself takes precedence, except that cookies are combined. Scripts get no default
//! `accept` header, as in k6.

use std::cell::Cell;
use std::rc::Rc;

use crate::http::request::PreparedRequest;
use crate::http2;

/// The space that is reserved for a serialized head, apart from the VU's cookies.
const USUAL_HEAD_BYTES: usize = 256;
/// The space that is reserved for pseudo-headers and other generated fields.
const USUAL_GENERATED_FIELDS: usize = 8;

impl PreparedRequest {
    /// Returns the first write of the HTTP/1.1 form: the head, and the body unless that is large or
    /// waits for `100 Continue`.
    pub(crate) fn to_bytes(&self, cookies: Option<&[u8]>, authorization: Option<&str>) -> Vec<u8> {
        if self.is_verbatim {
            // Another client has serialized the request, and has added its own cookies.
            return self.bytes.clone();
        }

        let Self { method, body, .. } = self;
        // This is the length of the whole body, or 0 if the body is written separately.
        let joined_len = self.joined_body_len();
        let mut bytes =
            Vec::with_capacity(USUAL_HEAD_BYTES + cookies.map_or(0, <[u8]>::len) + joined_len);
        // Appends text, and returns the offset after it.
        let mut add = |parts: &[&str]| {
            parts.iter().for_each(|part| bytes.extend_from_slice(part.as_bytes()));
            bytes.len()
        };

        add(&[method, " ", self.target(), " HTTP/1.1\r\n"]);
        if !self.has_header("host") {
            add(&["host: ", self.authority(), "\r\n"]);
        }
        if !self.has_header("user-agent") {
            add(&[concat!("user-agent: hyperscale/", env!("CARGO_PKG_VERSION"), "\r\n")]);
        }
        if !self.is_from_script && !self.has_header("accept") {
            add(&["accept: */*\r\n"]);
        }

        // The VU's cookies need not be UTF-8, so they are spliced in afterwards at this offset.
        let mut cookie_offset = None;
        for (name, value) in self.sent_headers() {
            // Headers of steps and scripts have already been checked for line breaks.
            add(&[name, ": ", value]);
            // The jar's cookies are appended to those of the step.
            if cookies.is_some() && cookie_offset.is_none() && name.eq_ignore_ascii_case("cookie") {
                cookie_offset = Some(add(&["; "]));
            }
            add(&["\r\n"]);
        }
        if cookies.is_some() && cookie_offset.is_none() {
            cookie_offset = Some(add(&["cookie: "]));
            add(&["\r\n"]);
        }

        if let Some(authorization) = authorization
            && !self.has_header("authorization")
        {
            add(&["authorization: ", authorization, "\r\n"]);
        }
        if self.needs_content_length() {
            add(&["content-length: ", &body.len().to_string(), "\r\n"]);
        }
        add(&["\r\n"]);

        if self.imitates_go {
            capitalize_names(&mut bytes);
        }
        if let (Some(offset), Some(cookies)) = (cookie_offset, cookies) {
            bytes.splice(offset..offset, cookies.iter().copied());
        }
        body.copy(0..joined_len, &mut bytes);
        bytes
    }

    /// Returns the HTTP/2 form without any headers of a VU, which is built only once. A constant
    /// request then takes its cache index from the counter `next_index`.
    pub(crate) fn to_http2(&self, next_index: &Cell<usize>) -> Rc<http2::Request> {
        let request = self.http2.get_or_init(|| {
            let index = self.is_constant.then(|| next_index.replace(next_index.get() + 1));
            Rc::new(self.http2_with(index, None, None))
        });
        Rc::clone(request)
    }

    /// Builds the HTTP/2 form. With an `index`, connections cache the encoded headers under it.
    pub(crate) fn http2_with(
        &self,
        index: Option<usize>,
        cookies: Option<&[u8]>,
        authorization: Option<&str>,
    ) -> http2::Request {
        let Self { method, origin, headers, body, .. } = self;
        let authority = self.header("host").unwrap_or(self.authority());
        let mut fields: Vec<(Vec<u8>, Vec<u8>)> =
            Vec::with_capacity(headers.len() + USUAL_GENERATED_FIELDS);
        let mut add = |name: &str, value: &str| {
            fields.push((name.to_ascii_lowercase().into_bytes(), value.as_bytes().to_vec()));
        };

        add(":method", method);
        add(":scheme", if origin.is_tls { "https" } else { "http" });
        add(":authority", authority);
        add(":path", self.target());
        if !self.has_header("user-agent") {
            add("user-agent", concat!("hyperscale/", env!("CARGO_PKG_VERSION")));
        }
        if !self.is_from_script && !self.has_header("accept") {
            add("accept", "*/*");
        }

        // The filter drops `host` and the headers that HTTP/2 forbids, such as `connection`.
        for (name, value) in
            self.sent_headers().filter(|(name, value)| http2::is_allowed_header(name, value))
        {
            add(name, value);
        }
        if let Some(authorization) = authorization
            && !self.has_header("authorization")
        {
            add("authorization", authorization);
        }
        if self.needs_content_length() {
            add("content-length", &body.len().to_string());
        }

        if let Some(cookies) = cookies {
            // All cookies go into one field, because not all servers join several.
            match fields.iter_mut().find(|(name, _)| name == b"cookie") {
                Some((_, existing)) => existing.extend([b"; ", cookies].concat()),
                None => fields.push((b"cookie".to_vec(), cookies.to_vec())),
            }
        }
        // `is_open` would mean that more of the body follows, as in a streaming gRPC call.
        http2::Request { index, fields, body: body.clone(), is_open: false }
    }

    /// As in k6, a script removes the `User-Agent` by making it empty.
    fn sent_headers(&self) -> impl Iterator<Item = &(String, String)> {
        self.headers.iter().filter(|(name, value)| {
            !(self.is_from_script && value.is_empty() && name.eq_ignore_ascii_case("user-agent"))
        })
    }

    /// Whether to announce the body's length. Methods that expect a body announce an empty one too
    /// (RFC 9110, section 8.6).
    #[inline]
    fn needs_content_length(&self) -> bool {
        let has_body = !self.body.is_empty() || matches!(self.method(), "POST" | "PUT" | "PATCH");
        has_body && !self.has_header("content-length")
    }
}

/// Spells the header names of a head as Go does, as in `Content-Type`.
fn capitalize_names(head: &mut [u8]) {
    let mut rest = head;
    while let Some(line_end) = memchr::memchr(b'\n', rest) {
        rest = &mut rest[line_end + 1..];

        let mut starts_word = true;
        for byte in rest.iter_mut().take_while(|byte| **byte != b':') {
            *byte = if starts_word { byte.to_ascii_uppercase() } else { byte.to_ascii_lowercase() };
            starts_word = *byte == b'-';
        }
    }
}

/// Returns the first write of an HTTP/1.1 request with `Connection: close`. That replaces a
/// `Connection: keep-alive`, as recordings have it.
#[cold]
pub(crate) fn with_connection_close(bytes: &[u8]) -> Vec<u8> {
    const KEEP_ALIVE: &[u8] = b"connection: keep-alive\r\n";
    const CLOSE: &[u8] = b"Connection: close\r\n";

    let headers_end = memchr::memmem::find(bytes, b"\r\n\r\n").map_or(bytes.len(), |at| at + 2);
    let (head, rest) = bytes.split_at(headers_end);

    let lines = head.split_inclusive(|&byte| byte == b'\n');
    let kept_lines = lines.filter(|line| !line.eq_ignore_ascii_case(KEEP_ALIVE));
    kept_lines.chain([CLOSE, rest]).collect::<Vec<_>>().concat()
}
