//! A call of any protocol that is ready to be sent.

use std::rc::Rc;

use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_plan::Secrets;
use hyperscale_protocol::{Answer, AnyCall, Context, KeptResponse, without_passwords};

use crate::client::{Protocols, Sessions};
use crate::http::call::HttpCall;
use crate::http::head::values;
use crate::http::redirect::Redirect;
use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::http::session::outcome_of;
use crate::request_error::RequestError;

/// A call whose placeholders are all filled in.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation for each request")]
pub enum PreparedCall {
    /// A serialized HTTP request.
    Http(PreparedRequest),
    /// A call of another protocol, with the JSON of its keys for display.
    Other(Rc<dyn AnyCall>, String),
}

impl PreparedCall {
    pub(crate) fn render_http(
        call: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        PreparedRequest::render(call, context, scope).map(Self::Http)
    }

    /// Builds an HTTP request without templates, which follows no redirects.
    ///
    /// # Errors
    /// If the method, a header, or the URL is invalid.
    pub fn plain(address: &Address, request: PlainRequest<'_>) -> Result<Self, RequestError> {
        PreparedRequest::plain(address, request).map(Self::Http)
    }

    /// Wraps an HTTP/1.1 request that another client has serialized. That client also keeps the
    /// cookies, follows redirects, and decompresses the response.
    #[must_use]
    pub fn verbatim(address: Address, head: &[u8], body: &[u8]) -> Self {
        Self::Http(PreparedRequest::verbatim(address, head, body))
    }

    /// Whether this is an HTTP request with this method and exactly these headers, apart from
    /// generated ones.
    #[must_use]
    pub fn has_method_and_headers(&self, method: &str, headers: &[(String, String)]) -> bool {
        matches!(self, Self::Http(request) if request.has_head(method, headers))
    }

    /// The next request if the response is a redirect; `None` otherwise.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub fn redirected(
        &self,
        status: u16,
        response: &KeptResponse,
    ) -> Option<Result<Self, RequestError>> {
        self.follow_redirect(status, response, None)
    }

    /// Like [`Self::redirected`], for a VU of a script. Its `secrets` show which headers have private
    /// values, so another origin can get the others, as in k6.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub fn redirected_for_vu(
        &self,
        status: u16,
        response: &KeptResponse,
        secrets: &Secrets,
    ) -> Option<Result<Self, RequestError>> {
        self.follow_redirect(status, response, Some(secrets))
    }

    fn follow_redirect(
        &self,
        status: u16,
        response: &KeptResponse,
        secrets: Option<&Secrets>,
    ) -> Option<Result<Self, RequestError>> {
        let Self::Http(request) = self else { return None };
        if !Redirect::is_status(status) {
            return None;
        }
        let location = values(&response.head, "location").find_map(Redirect::location)?;

        // A script has no default credentials, and so no origins that it trusts with them.
        let next = request.redirected(status, &location, &[], secrets);
        Some(next.map(|next| Self::Http(next.with_referer(request))))
    }

    /// Replaces the `cookie` header, unless a redirect to another origin has removed it.
    pub fn replace_cookies(&mut self, cookies: String) {
        if let Self::Http(request) = self {
            request.replace_cookies(cookies);
        }
    }

    /// Method and URL of an HTTP request.
    #[must_use]
    pub fn method_and_url(&self) -> Option<(&str, &str)> {
        match self {
            Self::Http(request) => Some((request.method(), request.url())),
            Self::Other(..) => None,
        }
    }

    /// Executes the call, and returns the outcome before any checks. Timings and byte counts are
    /// recorded in `answer`, as is the response if the step keeps it.
    ///
    /// # Errors
    /// If no complete response arrives.
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    #[inline(always)]
    pub fn call(
        &self,
        protocols: &Protocols,
        sessions: &mut Sessions,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Outcome, Failure>> {
        async move {
            match self {
                Self::Http(request) => {
                    let response = sessions.http.send(&protocols.http, request, answer).await?;

                    // `send` follows redirects, so it returns one only if that has no location.
                    // This is a failure, unless the step has turned redirects off or its rules
                    // exclude this redirect: JMeter follows a 307 only for GET and HEAD.
                    if request.redirects > 0
                        && request.rules.follows(request.method(), response.status)
                    {
                        answer.reason =
                            format!("status {} without a `location` header", response.status);
                        return Ok(Outcome::HttpOther);
                    }
                    // Any status from 200 to 399 is a success.
                    Ok(outcome_of(response.status))
                }
                Self::Other(call, keys) => {
                    // In a debug run, the HTTP session adds its requests to the transcript itself.
                    if let Some(notes) = &mut answer.notes {
                        // The keys take the place of the request. `kept` still has the response to
                        // any earlier request, which completes that entry.
                        notes.on_request(
                            &protocols.secrets,
                            without_passwords(keys).as_bytes(),
                            answer.kept,
                        );
                    }

                    // This future is boxed, so other protocols do not make every VU's task larger.
                    protocols.call(&**call, sessions, answer).await
                }
            }
        }
    }

    /// The request with its credentials, and with its body up to `length` bytes. Never show this.
    #[must_use]
    pub fn unmasked_text(&self, length: usize) -> Vec<u8> {
        match self {
            Self::Http(request) => {
                let (head, body) = request.head_and_body(length);
                [head, &body].concat()
            }
            Self::Other(_, keys) => keys.bytes().take(length).collect(),
        }
    }

    /// The request for display: its head, and its body up to `length` bytes.
    #[must_use]
    pub fn head_and_body(&self, length: usize) -> (&[u8], Vec<u8>) {
        match self {
            Self::Http(request) => request.head_and_body(length),
            Self::Other(_, keys) => (&[], without_passwords(keys).bytes().take(length).collect()),
        }
    }
}
