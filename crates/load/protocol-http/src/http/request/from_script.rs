//! Builds requests whose parts are already known, as in k6 scripts and locustfiles.

use std::cell::OnceCell;
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::Url;

use crate::http::address::Address;
use crate::http::auth::{Credentials, RequestAuth, UrlAuth};
use crate::http::call::{is_connection_header, is_header_name, is_method};
use crate::http::head::{has_word, values};
use crate::http::options::ClientRules;
use crate::http::request::{JOINED_BYTES_MAX, PreparedRequest, contains_header};
use crate::http::traceparent;
use crate::request_error::RequestError;

/// A request without templates, such as those of scripts.
#[derive(Debug)]
pub struct PlainRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// Headers, as they are sent.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// The scheme for the credentials in the URL.
    pub url_auth: UrlAuth,
    /// Names of cookies that the headers have instead of those of the jar.
    pub replaced_cookies: Vec<String>,
    /// Its header names, and the cookies of its response, follow the rules of k6.
    pub imitates_go: bool,
}

impl PreparedRequest {
    /// Builds a request without templates, which follows no redirects. Besides scripts, the `llm`
    /// and `mcp` steps and the Prometheus scraper use this.
    ///
    /// # Errors
    /// If the method, a header, or the URL is invalid.
    pub(crate) fn plain(
        address: &Address,
        request: PlainRequest<'_>,
    ) -> Result<Self, RequestError> {
        let PlainRequest { method, mut headers, body, url_auth, replaced_cookies, imitates_go } =
            request;
        let Address { mut url, origin } = address.clone();
        check_method_and_headers(method, &headers)?;

        // The client frames the body itself, so `content-length` and `transfer-encoding` are
        // dropped.
        let is_connection = |name: &str| name.eq_ignore_ascii_case("connection");
        headers.retain(|(name, _)| is_connection(name) || !is_connection_header(name));
        let closes_connection = headers
            .iter()
            .any(|(name, value)| is_connection(name) && has_word(value.as_bytes(), b"close"));

        let auth = apply_url_credentials(&mut url, url_auth, &mut headers)?;

        let mut prepared = Self {
            origin,
            url,
            method: method.to_owned(),
            headers,
            body: body.into(),
            bytes: Vec::new(),

            // The k6 runtime follows redirects itself, and records each one as a request.
            redirects: 0,
            events: None,
            replaced_cookies: replaced_cookies.into(),
            closes_connection,
            // The `llm` step sets this afterwards, so that its POST requests may be resent.
            is_repeatable: false,
            is_verbatim: false,

            // This selects k6's behavior, such as Go's rules for redirects, no default `accept`
            // header, and no wait for `100 Continue`.
            is_from_script: true,
            imitates_go,
            // HTTP/2 connections cache the encoded headers only of constant requests.
            is_constant: false,
            http2: OnceCell::new(),

            auth,
            private: None,
            withheld: None,
            wants_token: false,
            rules: ClientRules::Browser,
            ignores_cookies: false,
            has_page_referer: false,
        };

        // The two `None`s are the VU's cookies and authorization, which are added when it sends.
        prepared.bytes = prepared.to_bytes(None, None);
        Ok(prepared)
    }

    /// Wraps an HTTP/1.1 request that another client has serialized. That client also handles
    /// cookies, redirects, and authentication, so they are all turned off here.
    /// The Locust runtime sends its requests this way. It rejects tests with another version of
    /// HTTP, so the headers are never needed for an HTTP/2 form.
    pub(crate) fn verbatim(address: Address, head: &[u8], body: &[u8]) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let method = text(head.split(|&byte| byte == b' ').next().unwrap_or_default());
        // Only `traceparent` is parsed, because tracing inserts that header if the head lacks it.
        let headers = values(head, traceparent::NAME)
            .map(|value| (traceparent::NAME.to_owned(), text(value)))
            .collect();
        // A large body is written separately from the head.
        let joined_body = if body.len() > JOINED_BYTES_MAX { &[] } else { body };

        Self {
            origin: address.origin,
            url: address.url,
            method,
            headers,
            body: body.to_vec().into(),
            bytes: [head, joined_body].concat(),
            redirects: 0,
            events: None,
            replaced_cookies: Box::default(),
            closes_connection: values(head, "connection").any(|value| has_word(value, b"close")),
            is_repeatable: false,
            // `bytes` is never rebuilt from the other fields, and the request is not resent if an
            // idle connection turns out to be closed.
            is_verbatim: true,
            // This turns off the verification of compressed responses.
            is_from_script: true,
            imitates_go: false,
            is_constant: false,
            http2: OnceCell::new(),
            auth: None,
            private: None,
            withheld: None,
            wants_token: false,
            rules: ClientRules::Browser,
            ignores_cookies: true,
            has_page_referer: false,
        }
    }
}

/// Rejects text that could inject a header or a request.
fn check_method_and_headers(
    method: &str,
    headers: &[(String, String)],
) -> Result<(), RequestError> {
    if !is_method(method) {
        return Err(RequestError::InvalidMethod(method.into()));
    }
    for (name, value) in headers {
        if !is_header_name(name)
            || value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t')
        {
            return Err(RequestError::InvalidHeader { name: name.as_str().into() });
        }
    }
    Ok(())
}

/// Moves any credentials out of a URL, but never replaces an explicit `authorization` header. Adds
/// the header for basic authentication, and returns the credentials for digest and NTLM.
fn apply_url_credentials(
    url: &mut Url,
    scheme: UrlAuth,
    headers: &mut Vec<(String, String)>,
) -> Result<Option<Rc<RequestAuth>>, RequestError> {
    if url.username().is_empty() && url.password().is_none() {
        return Ok(None);
    }

    let credentials = take_credentials(url)?;
    if contains_header(headers, "authorization") {
        return Ok(None);
    }

    Ok(match scheme {
        UrlAuth::Digest => Some(Rc::new(RequestAuth::Digest(credentials))),
        UrlAuth::Ntlm => Some(Rc::new(RequestAuth::Ntlm(credentials))),
        UrlAuth::Basic => {
            let pair = STANDARD.encode(format!("{}:{}", credentials.user, credentials.password));
            headers.push(("Authorization".to_owned(), format!("Basic {pair}")));
            None
        }
    })
}

/// Removes the user and the password from a URL, and returns them decoded.
fn take_credentials(url: &mut Url) -> Result<Credentials, RequestError> {
    let decoded =
        |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
    let user = decoded(url.username());
    let password = decoded(url.password().unwrap_or_default());

    let removed = url.set_username("").and_then(|()| url.set_password(None));
    removed.map_err(|()| RequestError::UnremovableCredentials { url: url.as_str().into() })?;
    Ok(Credentials { user, password })
}
