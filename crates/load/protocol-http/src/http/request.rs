//! Serialized requests. Those without placeholders are built once, the others for each use.
//!
//! A request comes from a step of a test file (`from_step`) or from a script (`from_script`).
//! `serialize` turns it into the wire form of each HTTP version.

mod from_script;
mod from_step;
pub(super) mod referer;
mod serialize;

use std::cell::OnceCell;
use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::{Origin, aws, clock};
use hyperscale_plan::{OriginPattern, Secrets};
use hyperscale_protocol::sse::EventLimit;
use url::Url;

use crate::credential_scope::{PrivateParts, Provenance, Scope, may_send};
pub use crate::http::address::Address;
pub(crate) use crate::http::address::origin_of;
use crate::http::auth::{Credentials, RequestAuth};
use crate::http::cookie::Site;
use crate::http::options::ClientRules;
use crate::http::redirect::Redirect;
use crate::http::render::header_value;
pub use crate::http::request::from_script::PlainRequest;
pub(super) use crate::http::request::serialize::with_connection_close;
use crate::http::upload::DeferredBody;
use crate::http2;
use crate::payload::Payload;
use crate::request_error::RequestError;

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
    /// The first write: the head, and the body unless that is sent separately.
    pub(crate) bytes: Vec<u8>,
    /// Remaining number of redirects to follow.
    pub(crate) redirects: u32,
    /// Set if the response is an event stream.
    pub(crate) events: Option<Rc<EventLimit>>,
    /// Names of cookies that a script sends instead of those of the jar.
    pub(super) replaced_cookies: Box<[String]>,
    /// See [`PlainRequest::imitates_go`].
    imitates_go: bool,
    /// Whether the request has `connection: close`.
    pub(super) closes_connection: bool,
    /// Whether the request is safe to resend, regardless of its method.
    pub(crate) is_repeatable: bool,
    /// Whether a script sends it, so that k6's default headers and redirect rules apply.
    pub(super) is_from_script: bool,
    /// Whether another client has serialized it. It is then never changed or resent.
    pub(super) is_verbatim: bool,
    /// Whether the request is always the same.
    is_constant: bool,
    /// Its HTTP/2 form, built on first use.
    http2: OnceCell<Rc<http2::Request>>,
    /// The credentials for challenges and redirects.
    auth: Option<Rc<RequestAuth>>,
    /// The parts of a step's request that not every origin may get.
    private: Option<Rc<PrivateParts>>,
    /// Set if the request lacks credentials of this scope, because its origin may not get them.
    pub(super) withheld: Option<Scope>,
    /// Whether the VU adds its OAuth token.
    pub(super) wants_token: bool,
    /// The client whose rules for redirects apply.
    pub(crate) rules: ClientRules,
    /// Whether the request bypasses the jar.
    pub(super) ignores_cookies: bool,
    /// Whether `referer` comes from the VU's page, so that redirects can reduce it.
    pub(super) has_page_referer: bool,
}

impl PreparedRequest {
    pub(crate) fn url(&self) -> &str {
        self.url.as_str()
    }

    /// Whether the request has this method and exactly these headers, apart from generated ones.
    pub(crate) fn has_head(&self, method: &str, headers: &[(String, String)]) -> bool {
        self.method == method && self.headers == headers
    }

    /// The credentials for digest authentication.
    #[inline]
    pub(super) fn digest(&self) -> Option<&Credentials> {
        match self.auth.as_deref()? {
            RequestAuth::Digest(credentials) => Some(credentials),
            RequestAuth::Ntlm(_) | RequestAuth::Aws(_) => None,
        }
    }

    /// The credentials for NTLM authentication.
    #[inline]
    pub(super) fn ntlm(&self) -> Option<&Credentials> {
        match self.auth.as_deref()? {
            RequestAuth::Ntlm(credentials) => Some(credentials),
            RequestAuth::Digest(_) | RequestAuth::Aws(_) => None,
        }
    }

    pub(super) fn body_parts(&self) -> &[Bytes] {
        self.body.parts()
    }

    #[inline]
    pub(crate) fn is_head(&self) -> bool {
        self.method == "HEAD"
    }

    /// The body, if it does not go out with the head. Scripts never wait for `100 Continue`, as in
    /// k6.
    #[inline(always)]
    pub(crate) fn deferred_body(&self) -> DeferredBody<'_> {
        let is_expectation = |(name, value): &(String, String)| {
            name.eq_ignore_ascii_case("expect") && value.eq_ignore_ascii_case("100-continue")
        };
        let length = self.body.len();
        let waits_for_continue =
            length > 0 && !self.is_from_script && self.headers.iter().any(is_expectation);
        DeferredBody {
            parts: if waits_for_continue || length > JOINED_BYTES_MAX {
                self.body.parts()
            } else {
                &[]
            },
            waits_for_continue,
        }
    }

    /// The number of body bytes that are written together with the head: all or none.
    #[inline]
    fn joined_body_len(&self) -> usize {
        if self.deferred_body().parts.is_empty() { self.body.len() } else { 0 }
    }

    /// Whether the request has no side effects, so that it may be sent twice.
    #[inline]
    pub(crate) fn is_safe(&self) -> bool {
        self.is_repeatable
            || (!self.is_verbatim && matches!(&*self.method, "GET" | "HEAD" | "OPTIONS" | "TRACE"))
    }

    /// The head as it is sent, and the body up to a length.
    #[must_use]
    pub fn head_and_body(&self, length: usize) -> (&[u8], Vec<u8>) {
        let mut body = Vec::new();
        self.body.copy(0..length, &mut body);
        (&self.bytes[..self.bytes.len() - self.joined_body_len()], body)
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
    pub(super) fn site(&self) -> Site<'_> {
        let site = Site::new(&self.url, if self.is_from_script { &[] } else { &self.headers });
        Site { imitates_go: self.imitates_go, ..site }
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

    /// The request that follows a redirect. `trusted` are the origins of the test's default
    /// credentials, and `of_script` are the secrets of the script whose VU has sent this request.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub(crate) fn redirected(
        &self,
        status: u16,
        location: &str,
        trusted: &[OriginPattern],
        of_script: Option<&Secrets>,
    ) -> Result<Self, RequestError> {
        let mut redirect = Redirect::new(&self.method, &self.url, status, location)?;
        // A step can imitate JMeter, Postman, or curl, which differ from browsers in when they
        // change the method and drop the body.
        redirect = redirect.by_rules_of(self.rules, &self.method, status);
        if self.is_from_script {
            // Scripts behave as in k6, which uses Go's HTTP client.
            redirect = redirect.by_rules_of_go(&self.method, status);
        }

        let mut next = self.clone();
        next.origin = Rc::new(redirect.origin.clone());
        next.method = redirect.method(&self.method).to_owned();
        if self.has_page_referer {
            next.reduce_referer(&redirect.url);
        }
        if !redirect.keeps_body() {
            next.body = Payload::default();
        }

        let destination = redirect.destination(trusted);
        let script_parts = of_script
            .filter(|_| destination.is_diverted)
            .map(|secrets| PrivateParts::of_script(&self.headers, secrets));
        let provenance = match &script_parts {
            Some(parts) => Provenance::Step(Some(parts)),
            None => self.provenance(),
        };
        next.headers.retain(|(name, _)| redirect.keeps_header_of(provenance, name, trusted));
        if !may_send(provenance.scope_of_header("cookie"), destination) {
            next.replaced_cookies = Box::default();
        }
        let keeps_auth = may_send(provenance.scope_of_auth(), destination);
        if !keeps_auth {
            next.auth = None;
            next.wants_token = false;
        }
        next.withheld = self.scope_lost_in(&redirect, trusted).or(self.withheld);

        next.url.clone_from(&redirect.url);
        if let Some(RequestAuth::Aws(signer)) = self.auth.as_deref() {
            next.renew_signature(signer, &redirect, keeps_auth)?;
        }
        next.serialize_copy();
        next.redirects = self.redirects.saturating_sub(1);
        Ok(next)
    }

    fn provenance(&self) -> Provenance<'_> {
        if self.is_from_script {
            Provenance::Unknown { has_default_auth: false }
        } else {
            Provenance::Step(self.private.as_deref())
        }
    }

    /// The scope of a credential that a redirect removes from a step's request, if there is one.
    fn scope_lost_in(&self, redirect: &Redirect, trusted: &[OriginPattern]) -> Option<Scope> {
        let provenance = self.provenance();
        let names = self.headers.iter().map(|(name, _)| name.as_str());
        let of_headers = names
            .filter(|name| !name.eq_ignore_ascii_case("host"))
            .map(|name| provenance.scope_of_header(name));
        let of_auth = (self.auth.is_some() || self.wants_token).then(|| provenance.scope_of_auth());

        let mut scopes = of_auth.into_iter().chain(of_headers);
        scopes
            .find(|scope| !self.is_from_script && !may_send(*scope, redirect.destination(trusted)))
    }

    /// Signs a redirected request for AWS, or removes its session token if it has lost its `auth`.
    fn renew_signature(
        &mut self,
        signer: &aws::Signer,
        redirect: &Redirect,
        keeps_auth: bool,
    ) -> Result<(), RequestError> {
        if !redirect.keeps_body() {
            self.remove_header("x-amz-content-sha256");
        }
        if !keeps_auth {
            self.remove_header("x-amz-security-token");
            return Ok(());
        }

        signer.normalize(&mut self.url);
        let content = || aws::content_hash(self.body.parts().iter().map(|part| &part[..]));
        signer
            .sign((&self.method, &self.url), &mut self.headers, content, clock::wall_millis())
            .map_err(|aws::InvalidCredentials| RequestError::InvalidHeader {
                name: "authorization".into(),
            })
    }

    fn remove_header(&mut self, unwanted: &str) {
        self.headers.retain(|(name, _)| !name.eq_ignore_ascii_case(unwanted));
    }

    /// Returns a copy that leaves its connection open.
    #[cfg(feature = "ntlm")]
    pub(super) fn with_keep_alive(&self) -> Self {
        let mut next = self.clone();
        next.remove_header("connection");
        next.closes_connection = false;
        next.serialize_copy();
        next
    }

    #[cfg(feature = "ntlm")]
    pub(super) fn without_body(&self) -> Self {
        let mut next = self.clone();
        next.remove_header("content-length");
        next.remove_header("expect");
        next.body = Payload::default();
        next.serialize_copy();
        next
    }

    /// Returns a copy with further headers, which replace those of the same names.
    pub(super) fn with_headers(&self, headers: &[(String, String)]) -> Self {
        let mut next = self.clone();
        next.headers.retain(|(name, _)| {
            headers.iter().all(|(new_name, _)| !new_name.eq_ignore_ascii_case(name))
        });
        next.headers.extend_from_slice(headers);
        next.serialize_copy();
        next
    }

    /// Replaces the `cookie` header, if there is one. An empty or invalid value removes it.
    pub(crate) fn replace_cookies(&mut self, cookies: String) {
        let index = self.headers.iter().position(|(name, _)| name.eq_ignore_ascii_case("cookie"));
        let Some(index) = index else { return };
        match header_value("cookie", cookies) {
            Ok(cookies) if !cookies.is_empty() => self.headers[index].1 = cookies,
            Ok(_) | Err(_) => drop(self.headers.remove(index)),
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

    /// Serializes a changed copy of a request, which must not share the original's HTTP/2 form.
    #[inline]
    fn serialize_copy(&mut self) {
        self.is_constant = false;
        self.http2 = OnceCell::new();
        self.bytes = self.to_bytes(None, None);
    }
}

#[inline]
fn contains_header(headers: &[(String, String)], wanted: &str) -> bool {
    headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests;
