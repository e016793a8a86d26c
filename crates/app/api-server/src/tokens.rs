//! Authentication and permissions.

use axum::http::{HeaderMap, StatusCode, header};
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

/// The tokens that a server accepts besides those in the gates' ledger.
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
        Authenticator { configured: self, gate: None }
    }
}

/// Decides who has sent a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Authenticator<'a> {
    pub(crate) configured: &'a Tokens,
    /// Knows the tokens in the gates' ledger.
    pub(crate) gate: Option<&'a GateHandle>,
}

impl Authenticator<'_> {
    /// Authenticates a request, and checks that it has the `needed` access. Rate limits and the
    /// ownership of jobs use the returned client.
    pub(crate) fn check(self, headers: &HeaderMap, needed: Access) -> Result<Caller, Problem> {
        let Some(given) = bearer_token(headers) else {
            let message = "this gate needs a token: set HYPERSCALE_TOKEN, or send `Authorization: Bearer \
                           TOKEN`";
            return Err(Problem::new(StatusCode::UNAUTHORIZED, "no-token", message));
        };

        let caller = self.holder_of(given)?;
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
    fn a_server_without_tokens_serves_nobody() {
        let local = headers(header::HOST, "localhost:7780");

        let refusal = Tokens::default().alone().check(&local, Access::View).unwrap_err();

        assert_eq!(refusal.kind, "no-token");
    }
}
