//! A call of any protocol that is ready to be sent.

use std::rc::Rc;

use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_plan::Secrets;
use hyperscale_protocol::{Answer, AnyCall, Context, KeptResponse, without_passwords};

use crate::client::{Protocols, Sessions};
use crate::http::call::HttpCall;
use crate::http::redirect::Redirect;
use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::http::session::outcome_of;
use crate::request_error::RequestError;

/// A prepared step.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation for each request")]
pub enum Ready {
    /// A serialized HTTP request.
    Http(PreparedRequest),
    /// A call of another protocol, with the JSON of its keys for display.
    Other(Rc<dyn AnyCall>, String),
}

impl Ready {
    pub(crate) fn of_http(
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

    /// Whether it is an HTTP request with this method and exactly these own headers.
    #[must_use]
    pub fn has_head(&self, method: &str, headers: &[(String, String)]) -> bool {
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
        let Self::Http(request) = self else { return None };
        let location = Redirect::is_status(status).then(|| {
            crate::http::head::values(&response.head, "location").find_map(Redirect::location)
        })??;
        Some(
            request
                // No secrets, as in k6: all variables of a script are secrets.
                .redirected(status, &location, &Secrets::default())
                .map(|next| Self::Http(next.with_referer(request))),
        )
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

    /// Executes the call.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub async fn call(
        &self,
        protocols: &Protocols,
        sessions: &mut Sessions,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        match self {
            Self::Http(request) => {
                let response = sessions.http.send(&protocols.http, request, answer).await?;
                // One with a location would have been followed.
                if request.redirects > 0 && request.like.follows(request.method(), response.status)
                {
                    answer.reason =
                        format!("status {} without a `location` header", response.status);
                    return Ok(Outcome::HttpOther);
                }
                Ok(outcome_of(response.status))
            }
            // Boxed: other protocols must not make every VU's task larger.
            Self::Other(call, keys) => {
                if let Some(notes) = &mut answer.notes {
                    notes.on_request(
                        &protocols.secrets,
                        without_passwords(keys).as_bytes(),
                        answer.kept,
                    );
                }
                protocols.call(&**call, sessions, answer).await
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
