//! Serialized requests. Those without placeholders are built once, the others for each use.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use base64::Engine as _;
use hyperscale_charset::Encoding;
use hyperscale_expr::{EvalError, Render as _, Scope};
use hyperscale_model::SplitMix;
use hyperscale_net::{Origin, aws};
use hyperscale_plan::Secrets;
use hyperscale_plan::expr::{Value, Var};
use hyperscale_protocol::sse::EventLimit;
use hyperscale_protocol::{Context, decode};
use url::Url;

use crate::credentials;
use crate::http::call::{
    Auth, Body, HttpCall, is_close, is_connection_header, is_header_name, is_method,
};
use crate::http::digest::Credentials;
use crate::http::multipart;
use crate::http::options::{AsInJavaScript, Like, encoded};
use crate::http::redirect::Redirect;
use crate::http::render::{each_rendered, header_value, rendered};
use crate::http::upload::Tail;
use crate::payload::Payload;
use crate::request_error::RequestError;
use crate::{http2, url_template};

/// The largest body that is copied behind its head, which saves a system call.
const JOINED_BYTES_MAX: usize = 32 << 10;

/// A request that is ready to be sent.
#[derive(Debug, Clone)]
pub struct PreparedRequest {
    pub(crate) origin: Rc<Origin>,
    /// The absolute URL.
    pub(crate) url: Url,
    method: String,
    /// Headers in addition to those that the client generates.
    headers: Vec<(String, String)>,
    body: Payload,
    /// The first write: the head, and the body unless that is sent as the tail.
    pub(crate) bytes: Vec<u8>,
    /// Remaining number of redirects to follow.
    pub(crate) redirects: u32,
    /// Set if the response is an event stream.
    pub(crate) events: Option<Rc<EventLimit>>,
    /// Names of cookies that a script sends instead of those of the jar.
    pub(super) replaced_cookies: Box<[String]>,
    /// See [`PlainRequest::uses_go_cookies`].
    uses_go_cookies: bool,
    /// Whether it has `connection: close`.
    pub(super) closes: bool,
    /// Whether it is safe to resend, regardless of its method.
    pub(crate) is_repeatable: bool,
    /// Whether a script sends it, so that k6's default headers and redirect rules apply.
    pub(super) is_from_script: bool,
    /// Whether another client has serialized it. It is then never changed or resent.
    is_verbatim: bool,
    /// Whether it is always the same.
    is_constant: bool,
    /// Its HTTP/2 form, built on first use.
    http2: OnceCell<Rc<http2::Request>>,
    /// For servers that ask for digest authentication.
    pub(crate) digest: Option<Rc<Credentials>>,
    /// Whether the VU adds its OAuth token.
    pub(super) wants_token: bool,
    /// The client whose rules for redirects apply.
    pub(crate) like: Like,
    /// Whether it bypasses the jar.
    pub(super) ignores_cookies: bool,
}

/// A parsed URL with its origin.
#[derive(Debug, Clone)]
pub struct Address {
    url: Url,
    origin: Rc<Origin>,
}

impl Address {
    /// Parses an absolute URL.
    ///
    /// # Errors
    /// If it is not a valid HTTP or HTTPS URL.
    pub fn parse(text: &str) -> Result<Self, RequestError> {
        let url = Url::parse(text)
            .map_err(|cause| RequestError::InvalidUrl { url: text.into(), cause })?;
        let origin = Rc::new(origin_of(&url)?);
        Ok(Self { url, origin })
    }

    /// Whether text is an absolute URL, of any scheme.
    #[must_use]
    pub fn is_url(text: &str) -> bool {
        Url::parse(text).is_ok()
    }
}

/// A request without templates, such as those of scripts.
#[derive(Debug)]
pub struct PlainRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// Headers, as they are sent.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// Whether the credentials in the URL are used for digest instead of basic authentication.
    pub is_digest: bool,
    /// Names of cookies that the headers have instead of those of the jar.
    pub replaced_cookies: Vec<String>,
    /// The cookies of its response follow k6's rules.
    pub uses_go_cookies: bool,
}

/// A scope without variables that detects the use of random values.
struct EmptyScope {
    random: SplitMix,
    used_random: bool,
}

impl Scope for EmptyScope {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Err(EvalError("variables are not available here".to_owned()))
    }

    fn random(&mut self) -> &mut SplitMix {
        self.used_random = true;
        &mut self.random
    }
}

impl PreparedRequest {
    /// The request of a step whose bytes are always the same; `None` for any other.
    pub fn constant(step: &HttpCall, context: Context<'_>) -> Option<Self> {
        let mut empty = EmptyScope { random: SplitMix::new(0), used_random: false };
        let mut prepared = Self::render(step, context, &mut empty).ok()?;
        prepared.is_constant = true;
        (!empty.used_random).then_some(prepared)
    }

    /// Renders the request of a step.
    ///
    /// # Errors
    /// If a placeholder has no value, or the result is not a valid request.
    pub fn render(
        step: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        match step.options.like {
            Like::Postman => Self::render_in(step, context, &mut AsInJavaScript(scope)),
            Like::Browser | Like::Jmeter | Like::Curl => Self::render_in(step, context, scope),
        }
    }

    fn render_in(
        step: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        let (like, encoding) = (step.options.like, step.options.encoding()?);
        let mut url = url_template::render_like(like, &step.url, step.base.as_ref(), scope)?;
        for (name, value) in &step.query {
            each_rendered(value, scope, |value| {
                let encode: &dyn Fn(&str) -> Cow<'_, [u8]> = &|text| encoded(text, encoding);
                let mut query = url.query_pairs_mut();
                query.encoding_override(encoding.and(Some(encode))).append_pair(name, value);
            })?;
        }
        let mut headers = Vec::with_capacity(step.headers.len() + 3);
        for (name, value) in &step.headers {
            headers.push((name.clone(), header_value(name, rendered(value, scope)?)?));
        }
        let mut digest = None;
        match &step.auth {
            None | Some(Auth::OAuth2(_) | Auth::Aws(_)) => {}
            Some(Auth::Digest { user, password }) => {
                let user = header_value("authorization", rendered(user, scope)?)?;
                digest = Some(Rc::new(Credentials { user, password: rendered(password, scope)? }));
            }
            Some(Auth::Bearer(token)) => {
                let name = "authorization";
                let token = rendered(token, scope)?;
                if !token.is_empty() || like != Like::Postman {
                    headers.push((name.to_owned(), header_value(name, format!("Bearer {token}"))?));
                }
            }
            Some(Auth::Basic { user, password }) => {
                let pair = format!("{}:{}", rendered(user, scope)?, rendered(password, scope)?);
                let pair = base64::engine::general_purpose::STANDARD.encode(pair);
                headers.push(("authorization".to_owned(), format!("Basic {pair}")));
            }
        }
        let (content_type, body) = render_body(&step.body, encoding, context, scope)?;
        if matches!(step.body, Body::Multipart(_)) {
            // A given `content-type`, such as one copied from a browser, has the wrong boundary.
            headers.retain(|(name, _)| !name.eq_ignore_ascii_case("content-type"));
        }
        let has = |headers: &[(String, String)], wanted: &str| {
            headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted))
        };
        if let Some(content_type) = content_type
            && !has(&headers, "content-type")
        {
            headers.push(("content-type".to_owned(), content_type.into_owned()));
        }
        // Compression would buffer events.
        if context.compression && step.events.is_none() && !has(&headers, "accept-encoding") {
            headers.push(("accept-encoding".to_owned(), decode::ACCEPTED.to_owned()));
        }
        if step.events.is_some() && !has(&headers, "accept") {
            headers.push(("accept".to_owned(), hyperscale_protocol::sse::CONTENT_TYPE.to_owned()));
        }
        let origin = Rc::new(origin_of(&url).map_err(|error| EvalError(error.to_string()))?);
        let method = match &step.method_from {
            None => step.method.clone(),
            Some(method) => match rendered(method, scope)? {
                method if is_method(&method) => method,
                other => return Err(EvalError(format!("invalid method {other:?}"))),
            },
        };
        if let Some(Auth::Aws(keys)) = &step.auth {
            let signer = credentials::rendered_signer(keys, scope)?;
            // Reading the time also keeps the request from being built only once.
            let now = scope.variable(&Var::Now)?.to_string().parse().unwrap_or_default();
            let content = || match &step.body {
                Body::File(hash) => hash.to_string(),
                _ => aws::content_hash(body.parts().iter().map(|part| &part[..])),
            };
            signer.normalize(&mut url);
            signer
                .sign((&method, &url), &mut headers, content, now)
                .map_err(|error| EvalError(error.to_string()))?;
        }
        let redirects = step.redirects;
        let closes = headers.iter().any(|(name, value)| is_close(name, Some(value)));
        let bytes = Vec::new();
        let mut prepared = Self {
            origin,
            url,
            method,
            headers,
            body,
            bytes,
            redirects,
            events: step.events.clone().map(Rc::new),
            replaced_cookies: Box::default(),
            closes,
            is_repeatable: false,
            is_verbatim: false,
            is_from_script: false,
            uses_go_cookies: false,
            is_constant: false,
            http2: OnceCell::new(),
            digest,
            wants_token: matches!(step.auth, Some(Auth::OAuth2(_))),
            like,
            ignores_cookies: step.options.ignores_cookies,
        };
        prepared.bytes = prepared.to_bytes(None, None);
        Ok(prepared)
    }

    /// Builds a request without templates, which follows no redirects.
    ///
    /// # Errors
    /// If the method, a header, or the URL is invalid.
    pub(crate) fn plain(
        address: &Address,
        request: PlainRequest<'_>,
    ) -> Result<Self, RequestError> {
        let PlainRequest {
            method,
            mut headers,
            body,
            is_digest,
            replaced_cookies,
            uses_go_cookies,
        } = request;
        let Address { mut url, origin } = address.clone();
        if !is_method(method) {
            return Err(RequestError::InvalidMethod(method.into()));
        }
        for (name, value) in &headers {
            if !is_header_name(name) || value.bytes().any(|b| b.is_ascii_control() && b != b'\t') {
                return Err(RequestError::InvalidHeader { name: name.as_str().into() });
            }
        }
        let is_option = |name: &str| name.eq_ignore_ascii_case("connection");
        headers.retain(|(name, _)| is_option(name) || !is_connection_header(name));
        let closes = (headers.iter()).any(|(name, value)| {
            is_option(name) && crate::http::head::has_word(value.as_bytes(), b"close")
        });
        let mut digest = None;
        if !url.username().is_empty() || url.password().is_some() {
            let decoded = |text: &str| {
                percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
            };
            let (user, password) =
                (decoded(url.username()), decoded(url.password().unwrap_or_default()));
            if is_digest {
                digest = Some(Rc::new(Credentials { user, password }));
            } else if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("authorization")) {
                let engine = &base64::engine::general_purpose::STANDARD;
                let pair = engine.encode(format!("{user}:{password}"));
                headers.push(("Authorization".to_owned(), format!("Basic {pair}")));
            }
            let removed = url.set_username("").and_then(|()| url.set_password(None));
            removed
                .map_err(|()| RequestError::UnremovableCredentials { url: url.as_str().into() })?;
        }
        let mut prepared = Self {
            origin,
            url,
            method: method.to_owned(),
            headers,
            body: body.into(),
            bytes: Vec::new(),
            redirects: 0,
            events: None,
            replaced_cookies: replaced_cookies.into(),
            closes,
            is_repeatable: false,
            is_verbatim: false,
            is_from_script: true,
            uses_go_cookies,
            is_constant: false,
            http2: OnceCell::new(),
            digest,
            wants_token: false,
            like: Like::Browser,
            ignores_cookies: false,
        };
        prepared.bytes = prepared.to_bytes(None, None);
        Ok(prepared)
    }

    /// Wraps an HTTP/1.1 request that another client has serialized.
    pub(crate) fn verbatim(address: Address, head: &[u8], body: &[u8]) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let values = |name| crate::http::head::values(head, name);
        let trace = crate::http::traceparent::NAME;
        Self {
            origin: address.origin,
            url: address.url,
            method: text(head.split(|&byte| byte == b' ').next().unwrap_or_default()),
            // No other header affects how it is sent.
            headers: values(trace).map(|value| (trace.to_owned(), text(value))).collect(),
            body: body.to_vec().into(),
            bytes: [head, if body.len() > JOINED_BYTES_MAX { &[] } else { body }].concat(),
            redirects: 0,
            events: None,
            replaced_cookies: Box::default(),
            closes: values("connection").any(|it| crate::http::head::has_word(it, b"close")),
            is_repeatable: false,
            is_verbatim: true,
            is_from_script: true,
            uses_go_cookies: false,
            is_constant: false,
            http2: OnceCell::new(),
            digest: None,
            wants_token: false,
            like: Like::Browser,
            ignores_cookies: true,
        }
    }

    pub(crate) fn url(&self) -> &str {
        self.url.as_str()
    }

    pub(crate) fn has_head(&self, method: &str, headers: &[(String, String)]) -> bool {
        self.method == method && self.headers == headers
    }

    pub(crate) fn is_head(&self) -> bool {
        self.method == "HEAD"
    }

    /// The body, if it does not go out with the head. Scripts never wait for `100 Continue`, as in
    /// k6.
    pub(crate) fn tail(&self) -> Tail<'_> {
        let is_expectation = |(name, value): &(String, String)| {
            name.eq_ignore_ascii_case("expect") && value.eq_ignore_ascii_case("100-continue")
        };
        let length = self.body.len();
        let waits = length > 0 && !self.is_from_script && self.headers.iter().any(is_expectation);
        Tail {
            parts: if waits || length > JOINED_BYTES_MAX { self.body.parts() } else { &[] },
            waits,
        }
    }

    /// Whether it has no side effects, so that it may be sent twice.
    pub(crate) fn is_safe(&self) -> bool {
        self.is_repeatable
            || (!self.is_verbatim && matches!(&*self.method, "GET" | "HEAD" | "OPTIONS" | "TRACE"))
    }

    /// The head as it is sent, and the body up to a length.
    #[must_use]
    pub fn head_and_body(&self, length: usize) -> (&[u8], Vec<u8>) {
        let joined = if self.tail().parts.is_empty() { self.body.len() } else { 0 };
        let mut body = Vec::new();
        self.body.copy(0..length, &mut body);
        (&self.bytes[..self.bytes.len() - joined], body)
    }

    /// The request target in origin form: path and query.
    pub(crate) fn target(&self) -> &str {
        &self.url[url::Position::BeforePath..url::Position::AfterQuery]
    }

    /// The host, and the port unless it is the default.
    pub(super) fn authority(&self) -> &str {
        &self.url[url::Position::BeforeHost..url::Position::AfterPort]
    }

    /// The site for cookie matching. Scripts ignore a `host` header here, as in k6.
    pub(super) fn site(&self) -> crate::http::cookie::Site<'_> {
        let site = crate::http::cookie::Site::new(
            &self.url,
            if self.is_from_script { &[] } else { &self.headers },
        );
        crate::http::cookie::Site { uses_go_cookies: self.uses_go_cookies, ..site }
    }

    pub(super) fn has_header(&self, wanted: &str) -> bool {
        self.header(wanted).is_some()
    }

    pub(super) fn header(&self, wanted: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn method(&self) -> &str {
        &self.method
    }

    /// The request that follows a redirect. Another origin gets no header that contains a secret.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub(crate) fn redirected(
        &self,
        status: u16,
        location: &str,
        secrets: &Secrets,
    ) -> Result<Self, RequestError> {
        let mut redirect = Redirect::new(&self.method, &self.url, status, location)?.by_rules_of(
            self.like,
            &self.method,
            status,
        );
        if self.is_from_script {
            redirect = redirect.by_rules_of_go(&self.method, status);
        }
        let mut next = self.clone();
        next.origin = Rc::new(origin_of(&redirect.url)?);
        next.method = redirect.method(&self.method).to_owned();
        next.headers.retain(|line| redirect.keeps_line(line, secrets));
        if !redirect.keeps_header("cookie") {
            next.replaced_cookies = Box::default();
        }
        if !redirect.keeps_body() {
            next.body = Payload::default();
        }
        if !redirect.keeps_header("authorization") {
            (next.digest, next.wants_token) = (None, false);
        }
        next.url = redirect.url;
        (next.is_constant, next.http2) = (false, OnceCell::new());
        next.bytes = next.to_bytes(None, None);
        next.redirects = self.redirects.saturating_sub(1);
        Ok(next)
    }

    /// The same request with further headers.
    pub(super) fn with_headers(&self, headers: &[(String, String)]) -> Self {
        let mut next = self.clone();
        next.headers.retain(|(name, _)| headers.iter().all(|it| !it.0.eq_ignore_ascii_case(name)));
        next.headers.extend_from_slice(headers);
        (next.is_constant, next.http2) = (false, OnceCell::new());
        next.bytes = next.to_bytes(None, None);
        next
    }

    pub(crate) fn replace_cookies(&mut self, cookies: String) {
        let at = self.headers.iter().position(|(name, _)| name.eq_ignore_ascii_case("cookie"));
        let Some(at) = at else { return };
        match header_value("cookie", cookies) {
            Ok(cookies) if !cookies.is_empty() => self.headers[at].1 = cookies,
            Ok(_) | Err(_) => drop(self.headers.remove(at)),
        }
        self.bytes = self.to_bytes(None, None);
    }

    /// Sets `Referer` to the previous URL, unless the redirect goes from HTTPS to HTTP.
    pub(crate) fn with_referer(mut self, from: &Self) -> Self {
        if !from.origin.is_tls || self.origin.is_tls {
            self.headers.retain(|(name, _)| !name.eq_ignore_ascii_case("referer"));
            self.headers.push(("Referer".to_owned(), from.url.to_string()));
            self.bytes = self.to_bytes(None, None);
        }
        self
    }

    /// The HTTP/2 form of the request. `index` is the counter that numbers constant requests.
    pub(crate) fn to_http2(&self, index: &Cell<usize>) -> Rc<http2::Request> {
        let make = || {
            let number = self.is_constant.then(|| index.replace(index.get() + 1));
            Rc::new(self.http2_with(number, None, None))
        };
        Rc::clone(self.http2.get_or_init(make))
    }

    /// The HTTP/2 form with the VU's own headers.
    pub(crate) fn http2_with(
        &self,
        index: Option<usize>,
        cookies: Option<&[u8]>,
        authorization: Option<&str>,
    ) -> http2::Request {
        let Self { method, origin, headers, body, .. } = self;
        let given = |wanted: &str| {
            headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, text)| text)
        };
        let authority = given("host").map_or(self.authority(), String::as_str);
        let mut fields: Vec<(Vec<u8>, Vec<u8>)> = Vec::with_capacity(headers.len() + 8);
        let mut add = |name: &str, value: &str| {
            fields.push((name.to_ascii_lowercase().into_bytes(), value.as_bytes().to_vec()));
        };
        add(":method", method);
        add(":scheme", if origin.is_tls { "https" } else { "http" });
        add(":authority", authority);
        add(":path", self.target());
        if given("user-agent").is_none() {
            add("user-agent", concat!("hyperscale/", env!("CARGO_PKG_VERSION")));
        }
        if !self.is_from_script && given("accept").is_none() {
            add("accept", "*/*");
        }
        for (name, value) in self.sent_headers().filter(|(name, value)| http2::carries(name, value))
        {
            add(name, value);
        }
        if let Some(authorization) = authorization.filter(|_| given("authorization").is_none()) {
            add("authorization", authorization);
        }
        let has_body = !body.is_empty() || matches!(method.as_str(), "POST" | "PUT" | "PATCH");
        if has_body && given("content-length").is_none() {
            add("content-length", &body.len().to_string());
        }
        if let Some(cookies) = cookies {
            // In one field with those of the request: not all servers join several.
            match fields.iter_mut().find(|(name, _)| name == b"cookie") {
                Some((_, given)) => given.extend([b"; ", cookies].concat()),
                None => fields.push((b"cookie".to_vec(), cookies.to_vec())),
            }
        }
        http2::Request { index, fields, body: body.clone(), is_open: false }
    }

    /// As in k6, a script removes the `User-Agent` by making it empty.
    fn sent_headers(&self) -> impl Iterator<Item = &(String, String)> {
        self.headers.iter().filter(|(name, value)| {
            !(self.is_from_script && value.is_empty() && name.eq_ignore_ascii_case("user-agent"))
        })
    }

    /// The HTTP/1.1 form with the VU's own headers.
    pub(crate) fn to_bytes(&self, cookies: Option<&[u8]>, authorization: Option<&str>) -> Vec<u8> {
        if self.is_verbatim {
            return self.bytes.clone();
        }
        let Self { method, body, .. } = self;
        let has = |wanted: &str| self.has_header(wanted);
        // The cookies of the jar are bytes, so they are spliced in afterwards at this offset.
        let mut cookies_at = None;
        let joined = if self.tail().parts.is_empty() { body.len() } else { 0 };
        let mut bytes = Vec::with_capacity(256 + cookies.map_or(0, <[u8]>::len) + joined);
        let mut add = |parts: &[&str]| {
            parts.iter().for_each(|part| bytes.extend_from_slice(part.as_bytes()));
            bytes.len()
        };
        add(&[method, " ", self.target(), " HTTP/1.1\r\n"]);
        if !has("host") {
            add(&["host: ", self.authority(), "\r\n"]);
        }
        if !has("user-agent") {
            add(&[concat!("user-agent: hyperscale/", env!("CARGO_PKG_VERSION"), "\r\n")]);
        }
        if !self.is_from_script && !has("accept") {
            add(&["accept: */*\r\n"]);
        }
        for (name, value) in self.sent_headers() {
            add(&[name, ": ", value]);
            // The jar's cookies are appended to those of the step.
            if cookies.is_some() && cookies_at.is_none() && name.eq_ignore_ascii_case("cookie") {
                cookies_at = Some(add(&["; "]));
            }
            add(&["\r\n"]);
        }
        if cookies.is_some() && cookies_at.is_none() {
            cookies_at = Some(add(&["cookie: "]));
            add(&["\r\n"]);
        }
        if let Some(authorization) = authorization.filter(|_| !has("authorization")) {
            add(&["authorization: ", authorization, "\r\n"]);
        }
        let has_body = !body.is_empty() || matches!(method.as_str(), "POST" | "PUT" | "PATCH");
        if has_body && !has("content-length") {
            add(&["content-length: ", &body.len().to_string(), "\r\n"]);
        }
        add(&["\r\n"]);
        if let (Some(at), Some(cookies)) = (cookies_at, cookies) {
            bytes.splice(at..at, cookies.iter().copied());
        }
        body.copy(0..joined, &mut bytes);
        bytes
    }
}

/// The content type of a body, if it implies one, and its bytes.
fn render_body(
    body: &Body,
    encoding: Option<Encoding>,
    context: Context<'_>,
    scope: &mut dyn Scope,
) -> Result<(Option<Cow<'static, str>>, Payload), EvalError> {
    let attached = |hash| {
        let missing = || EvalError("the file of the body is missing on this worker".to_owned());
        context.blobs.get(hash).cloned().map(Payload::Whole).ok_or_else(missing)
    };
    let bytes_of = |text: String| match encoding {
        Some(encoding) => encoding.encode(&text).into(),
        None => text.into_bytes().into(),
    };
    Ok(match body {
        Body::Empty => (None, Payload::default()),
        Body::Text(text) => (None, bytes_of(rendered(text, scope)?)),
        Body::Bytes(bytes) => (None, Payload::Whole(bytes.clone())),
        Body::Json(json) => {
            let mut text = String::new();
            json.render(scope, &mut text)?;
            (Some("application/json".into()), bytes_of(text))
        }
        Body::Form(fields) => {
            let mut form = url::form_urlencoded::Serializer::new(String::new());
            let encode: &dyn Fn(&str) -> Cow<'_, [u8]> = &|text| encoded(text, encoding);
            form.encoding_override(encoding.and(Some(encode)));
            for (name, value) in fields {
                each_rendered(value, scope, |value| {
                    form.append_pair(name, value);
                })?;
            }
            (Some("application/x-www-form-urlencoded".into()), form.finish().into_bytes().into())
        }
        Body::Multipart(parts) => {
            let (kind, body) = multipart::render(parts, context.blobs, scope)?;
            (Some(kind.into()), body)
        }
        Body::Base64(text) => {
            let mut text = rendered(text, scope)?;
            text.retain(|c| !c.is_whitespace());
            let bytes = base64::engine::general_purpose::STANDARD.decode(text);
            (None, bytes.map_err(|error| EvalError(format!("invalid `base64`: {error}")))?.into())
        }
        Body::File(hash) => (None, attached(hash)?),
        Body::ChosenFile(choice) => (None, attached(&choice.choose(scope)?.1)?),
    })
}

impl HttpCall {
    /// Renders a constant body once, to bytes that all VUs share.
    pub(crate) fn with_shared_body(mut self, context: Context<'_>) -> Self {
        let mut empty = EmptyScope { random: SplitMix::new(0), used_random: false };
        let has_type =
            self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        if let Ok(encoding) = self.options.encoding()
            && let Ok((_, Payload::Whole(bytes))) =
                render_body(&self.body, encoding, context, &mut empty)
            && has_type
            && !matches!(self.body, Body::File(_))
            && !empty.used_random
        {
            self.body = Body::Bytes(bytes);
        }
        self
    }
}

pub(crate) fn origin_of(url: &Url) -> Result<Origin, RequestError> {
    let is_tls = match url.scheme() {
        "http" => false,
        "https" => true,
        other => return Err(RequestError::UnsupportedScheme(other.into())),
    };
    let host =
        url.host_str().ok_or_else(|| RequestError::MissingHost { url: url.as_str().into() })?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let port = url.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 });
    Ok(Origin { is_tls, host, port })
}

#[cfg(test)]
mod tests;
