//! Authentication and permissions.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
pub use hyperscale_api::Access;
use hyperscale_api::Problem;
use hyperscale_gate::state::{JoinRefusal, TokenGrant};
use hyperscale_model::ClientId;
use hyperscale_node::GateHandle;

/// A bearer token (RFC 6750).
#[derive(Clone)]
pub struct Token {
    /// The client that the token identifies.
    pub client: ClientId,
    /// The operations that the token allows.
    pub access: Access,
    /// The value that clients send.
    pub secret: String,
}

/// The authenticated client of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) client: ClientId,
    pub(crate) access: Access,
}

/// The accepted tokens. Without any, every local client has full access.
#[derive(Clone, Default)]
pub struct Tokens(pub Vec<Token>);

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|token| &token.client)).finish()
    }
}

impl Tokens {
    /// Compares all tokens without an early exit, so that timing does not reveal their content.
    fn find(&self, given: &str) -> Option<&Token> {
        let mut found = None;
        for token in &self.0 {
            if constant_time_eq(token.secret.as_bytes(), given.as_bytes()) {
                found = Some(token);
            }
        }
        found
    }

    /// The rules for a server without a gate, which knows only these tokens.
    pub(crate) const fn alone(&self) -> Authenticator<'_> {
        Authenticator { configured: self, gate: None, is_port_for_nodes: false }
    }
}

/// Decides who has sent a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Authenticator<'a> {
    pub(crate) configured: &'a Tokens,
    /// Knows the tokens in the gates' ledger.
    pub(crate) gate: Option<&'a GateHandle>,
    /// The request has arrived at a port that other machines can reach.
    pub(crate) is_port_for_nodes: bool,
}

impl Authenticator<'_> {
    pub(crate) const fn needs_token(self) -> bool {
        self.is_port_for_nodes || !self.configured.0.is_empty()
    }

    /// The cookie for a web page that signs in with a token.
    pub(crate) fn login(self, given: &str) -> Result<String, Problem> {
        if self.needs_token() {
            self.holder_of(given)?;
        }
        let value = URL_SAFE_NO_PAD.encode(given);
        Ok(format!("{COOKIE}={value}; Path=/; HttpOnly; SameSite=Strict; Max-Age={COOKIE_SECONDS}"))
    }

    /// Authenticates a request, and checks that it has the `needed` access. Rate limits and the
    /// ownership of jobs use the returned client.
    pub(crate) fn check(self, headers: &HeaderMap, needed: Access) -> Result<Caller, Problem> {
        if !self.needs_token() {
            check_origin(headers)?;
            return Ok(Caller { client: ClientId::from("anonymous"), access: Access::Admin });
        }

        let given = match bearer_token(headers) {
            Some(token) => Some(token.to_owned()),
            None => cookie_token(headers)?,
        };
        let Some(given) = given else {
            let message = "this gate needs a token: set HYPERSCALE_TOKEN, or send `Authorization: Bearer \
                           TOKEN`";
            return Err(Problem::new(StatusCode::UNAUTHORIZED, "no-token", message));
        };

        let caller = self.holder_of(&given)?;
        if caller.access < needed {
            let message = format!("the token of `{}` does not allow this operation", caller.client);
            return Err(Problem::new(StatusCode::FORBIDDEN, "forbidden", &message));
        }
        Ok(caller)
    }

    fn holder_of(self, given: &str) -> Result<Caller, Problem> {
        if let Some(token) = self.configured.find(given) {
            return Ok(Caller { client: token.client.clone(), access: token.access });
        }

        let message = match self.gate.and_then(|gate| gate.check_token(given)) {
            Some(Ok(TokenGrant::Client { client, access })) => {
                return Ok(Caller { client, access });
            }
            Some(Ok(TokenGrant::Machine { .. }) | Err(JoinRefusal::Used(_))) => {
                "this is a join token for machines; `hyperscale cluster token create --client NAME` \
                 creates one for the API"
            }
            Some(Err(JoinRefusal::Expired)) => "the token has expired; ask for a new one",
            Some(Err(JoinRefusal::Revoked)) => "the token was revoked; ask for a new one",
            // The other gates may know the token.
            Some(Err(_)) if let Some(why) = self.gate.and_then(GateHandle::why_outdated) => {
                return Err(
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", why).retry_after(1)
                );
            }
            Some(Err(_)) | None => "unknown token",
        };
        Err(Problem::new(StatusCode::UNAUTHORIZED, "bad-token", message))
    }
}

/// The token in the header `Authorization: Bearer TOKEN`.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim_start())
}

/// A browser stays signed in for a week.
const COOKIE_SECONDS: u32 = 7 * 24 * 3_600;

/// The cookie that holds the token of a signed-in browser.
const COOKIE: &str = "hyperscale_token";

/// The token in the cookie. Other sites cannot use it: `SameSite` restricts the cookie to this
/// gate's pages, and the `Origin` check covers browsers that ignore the attribute.
fn cookie_token(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut cookies =
        cookies.flat_map(|value| value.split(';')).filter_map(|cookie| cookie.split_once('='));
    let Some((_, value)) = cookies.find(|(name, _)| name.trim() == COOKIE) else { return Ok(None) };

    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let from = text(header::ORIGIN).and_then(|origin| origin.split_once("://"));
    if from.is_some_and(|(_, from)| Some(from) != text(header::HOST)) {
        let message = "the request comes from another web page";
        return Err(Problem::new(StatusCode::FORBIDDEN, "foreign-origin", message));
    }

    let no_token = |why: String| {
        let message = format!("the cookie `{COOKIE}` contains no token: {why}");
        Problem::new(StatusCode::UNAUTHORIZED, "bad-token", &message)
    };
    let token =
        URL_SAFE_NO_PAD.decode(value.trim()).map_err(|error| no_token(error.to_string()))?;
    String::from_utf8(token).map(Some).map_err(|error| no_token(error.to_string()))
}

/// Rejects requests that another website makes through the user's browser.
///
/// Without tokens, every client has full access. The API then listens only on loopback, but any web
/// page can reach it through a local browser: by DNS rebinding, or with a cross-origin request
/// whose response the page cannot read.
fn check_origin(headers: &HeaderMap) -> Result<(), Problem> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let refuse = |what: String| {
        let message = format!("{what}; without tokens, this gate only accepts local requests");
        Err(Problem::new(StatusCode::FORBIDDEN, "foreign-origin", &message))
    };

    let host = text(header::HOST).unwrap_or_default();
    if !is_loopback(&host) {
        return refuse(format!("`{host}` is not a loopback address or `localhost`"));
    }
    match text(header::ORIGIN) {
        Some(origin) if origin.split_once("://").is_none_or(|(_, from)| from != host) => {
            refuse(format!("the request comes from the web page `{origin}`"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Whether a request to the loopback comes from a program of this machine, and not from a foreign
/// web page.
#[must_use]
pub(crate) fn is_local(headers: &HeaderMap) -> bool {
    check_origin(headers).is_ok()
}

/// Whether a `host` header names this machine's loopback, whatever a resolver says.
fn is_loopback(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Compares two secrets in a time that does not depend on where they differ.
fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    let difference = one.iter().zip(other).fold(0, |sum, (a, b)| sum | (a ^ b));
    one.len() == other.len() && difference == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.parse().unwrap())])
    }

    fn token(name: &str, access: Access) -> Token {
        Token { client: ClientId::from(name), access, secret: format!("{name}-secret") }
    }

    #[test]
    fn a_token_allows_what_it_says_and_no_more() {
        let tokens = Tokens(vec![token("eve", Access::View), token("ann", Access::Run)]);

        let status = |given: &str, needed| {
            let checked = tokens.alone().check(&headers(header::AUTHORIZATION, given), needed);
            checked.map(|caller| caller.client).map_err(|problem| problem.status)
        };

        assert_eq!(status("Bearer eve-secret", Access::View), Ok(ClientId::from("eve")));
        assert_eq!(status("Bearer eve-secret", Access::Run), Err(403));
        assert_eq!(status("Bearer ann-secret", Access::Run), Ok(ClientId::from("ann")));
        assert_eq!(status("bearer  ann-secret", Access::Run), Ok(ClientId::from("ann")));
        assert_eq!(status("Bearer ann-secret", Access::Admin), Err(403));
        assert_eq!(status("Bearer ann-secre", Access::View), Err(401));
        assert_eq!(status("Basic ann-secret", Access::View), Err(401));
        assert_eq!(tokens.alone().check(&HeaderMap::new(), Access::View).unwrap_err().status, 401);
    }

    #[test]
    fn a_page_signs_in_and_no_other_page_can_use_that() {
        let tokens = Tokens(vec![token("ann", Access::Run)]);

        let cookie = tokens.alone().login("ann-secret").unwrap();

        assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
        assert_eq!(tokens.alone().login("ann-secre").unwrap_err().status, 401);
        let mut headers =
            headers(header::COOKIE, &format!("a=b; {}", cookie.split(';').next().unwrap()));
        headers.insert(header::HOST, "gate:7780".parse().unwrap());
        assert!(tokens.alone().check(&headers, Access::Run).is_ok());
        headers.insert(header::ORIGIN, "http://gate:7780".parse().unwrap());
        assert!(tokens.alone().check(&headers, Access::Run).is_ok());
        headers.insert(header::ORIGIN, "http://evil.example".parse().unwrap());
        assert_eq!(tokens.alone().check(&headers, Access::Run).unwrap_err().kind, "foreign-origin");
        headers.remove(header::ORIGIN);
        headers.insert(header::COOKIE, "hyperscale_token=%%".parse().unwrap());
        assert_eq!(tokens.alone().check(&headers, Access::Run).unwrap_err().kind, "bad-token");
    }

    #[test]
    fn without_tokens_no_web_page_but_an_own_one_is_served() {
        let rows = [
            ("localhost:7780", None, true),
            ("127.0.0.1:7780", None, true),
            ("[::1]:7780", None, true),
            ("localhost", Some("http://localhost"), true),
            ("evil.example:7780", None, false),
            ("127.0.0.1.evil.example", None, false),
            ("localhost.evil.example", None, false),
            ("10.0.0.1:7780", None, false),
            ("", None, false),
            ("localhost:7780", Some("http://evil.example"), false),
            ("localhost:7780", Some("http://localhost:8080"), false),
            ("localhost:7780", Some("null"), false),
        ];
        for (host, origin, is_served) in rows {
            let mut headers = headers(header::HOST, host);
            if let Some(origin) = origin {
                headers.insert(header::ORIGIN, origin.parse().unwrap());
            }

            let open = Tokens::default().alone().check(&headers, Access::Admin);
            headers.insert(header::AUTHORIZATION, "Bearer ann-secret".parse().unwrap());
            let guarded =
                Tokens(vec![token("ann", Access::Run)]).alone().check(&headers, Access::Run);

            let refusal = open.map(|_| ()).map_err(|problem| problem.kind);
            let expected = if is_served { Ok(()) } else { Err("foreign-origin".to_owned()) };
            assert_eq!(refusal, expected, "{host} {origin:?}");
            assert!(guarded.is_ok(), "a token is proof enough: no page has it");
        }
    }
}
