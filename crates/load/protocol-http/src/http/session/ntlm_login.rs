//! Sends a request with NTLM, always over HTTP/1.1.
//!
//! As in k6, the request first goes out without credentials, which suffices on a connection that
//! has logged in. After a 401, it is repeated once to get a challenge, and once to respond to it.
//!
//! A connection that has logged in belongs to its user, so it always stays with the VU.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_net::Failure;
use hyperscale_protocol::{Answer, Keep};

use super::http1::{HeldConnection, Http1Request, Resends, exchange_http1};
use super::{HttpClient, Session, discard_events, record_server_timing, rewrite_request};
use crate::http::auth::Credentials;
use crate::http::connection_set::IdleLimits;
use crate::http::digest::split_list;
use crate::http::ntlm::{NtlmError, authenticate_message, negotiate_message};
use crate::http::request::PreparedRequest;
use crate::http::response::Response;

/// A VU may act as many users, and each of them has a connection.
const IDLE_LIMITS: IdleLimits = IdleLimits { per_origin: 8, ..IdleLimits::NONE };

/// Sends a request over a connection of this user, and logs in if the server asks for it.
pub(super) async fn exchange(
    http: &HttpClient,
    session: &mut Session,
    prepared: &PreparedRequest,
    credentials: &Credentials,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let connection = session.own_connections.take_http1(prepared);
    let mut login = Login { http, session, credentials, connection };

    // The connection must last for the whole login, even if the request asks to close it.
    let kept_alive = prepared.closes_connection.then(|| prepared.with_keep_alive());
    let response = login.run(kept_alive.as_ref().unwrap_or(prepared), answer).await?;

    if let Some(mut connection) = login.connection.filter(|_| !prepared.closes_connection) {
        connection.ntlm_user.get_or_insert_with(|| Box::new(credentials.clone()));
        session.own_connections.keep_http1(connection, prepared, IDLE_LIMITS);
    }
    record_server_timing(&response, answer.trace);
    if let Keep::All(_) = answer.keep {
        prepared.url().clone_into(&mut answer.kept.url);
    }
    Ok(response)
}

struct Login<'a> {
    http: &'a HttpClient,
    session: &'a mut Session,
    credentials: &'a Credentials,
    /// The user's connection, if there is one. A cancelled request drops it.
    connection: HeldConnection,
}

/// The `authorization` header of a request.
enum Authorization {
    None,
    /// The header asks for a challenge, which is valid only on the same connection.
    Negotiation(String),
    Login(String),
}

impl Login<'_> {
    async fn run(
        &mut self,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        let mut response = self.send(prepared, Authorization::None, answer).await?;
        if ntlm_scheme(&response).is_none() && offer(&response, "Basic").is_some() {
            let Credentials { user, password } = self.credentials;
            let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
            response = self.send(prepared, Authorization::Login(basic), answer).await?;
        }
        let Some(scheme) = ntlm_scheme(&response) else { return Ok(response) };

        // A 401 would interrupt the upload of a large body, and so end the connection.
        let bodiless =
            (!prepared.deferred_body().parts.is_empty()).then(|| prepared.without_body());
        let negotiate = Authorization::Negotiation(format!("{scheme} {}", negotiate_message()?));
        response = self.send(bodiless.as_ref().unwrap_or(prepared), negotiate, answer).await?;
        if bodiless.is_some() && response.status < 400 {
            // This must not count as a successful upload.
            return Err(NtlmError::NoChallenge.into());
        }
        let Some(challenge) = offer(&response, scheme).filter(|token| !token.is_empty()) else {
            return Ok(response);
        };

        let authenticate =
            format!("{scheme} {}", authenticate_message(challenge, self.credentials)?);
        if self.connection.is_none() {
            return Err(NtlmError::Closed.into());
        }
        self.send(prepared, Authorization::Login(authenticate), answer).await
    }

    async fn send(
        &mut self,
        prepared: &PreparedRequest,
        authorization: Authorization,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        let needs_sequel = matches!(authorization, Authorization::Negotiation(_));
        let header = match authorization {
            Authorization::None => None,
            Authorization::Negotiation(header) | Authorization::Login(header) => Some(header),
        };
        let bytes = self.begin_request(prepared, header, answer);

        let request = Http1Request { prepared, bytes: &bytes, needs_sequel };
        let Self { http, session, connection, .. } = self;
        let response =
            exchange_http1(http, connection, &session.network, request, Resends::default(), answer)
                .await?;

        session.on_response(http, prepared, &response);
        Ok(response)
    }

    /// Serializes a request with the latest cookies, which load balancers may set in a 401.
    fn begin_request(
        &mut self,
        prepared: &PreparedRequest,
        authorization: Option<String>,
        answer: &mut Answer<'_>,
    ) -> Vec<u8> {
        if authorization.is_some() {
            discard_events(answer);
            answer.trace.follow_up();
        }

        let mut vu_headers = self.session.vu_headers(prepared);
        vu_headers.authorization = authorization;
        vu_headers.traceparent = self.http.traceparent(prepared, answer.trace);
        rewrite_request(self.http, prepared, &vu_headers, answer)
            .unwrap_or_else(|| prepared.bytes.clone())
    }
}

/// Windows also accepts NTLM messages under the name `Negotiate`.
fn ntlm_scheme(response: &Response) -> Option<&'static str> {
    ["NTLM", "Negotiate"].into_iter().find(|scheme| offer(response, scheme).is_some())
}

/// Returns the text after a scheme's name, if the response is a 401 that offers this scheme.
fn offer<'a>(response: &'a Response, scheme: &str) -> Option<&'a str> {
    response.challenges().iter().flat_map(|header| split_list(header)).find_map(|item| {
        let (name, token) = item.split_once(' ').unwrap_or((item, ""));
        name.eq_ignore_ascii_case(scheme).then(|| token.trim())
    })
}
