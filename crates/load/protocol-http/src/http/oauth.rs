//! Requests, parses, and renews OAuth 2.0 access tokens (RFC 6749).

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_expr::{BodyError, EvalError, JsonError, Scope, jwt_claims, parse_json};
use hyperscale_plan::expr::{Template, Value};
use hyperscale_protocol::{Context, KeptResponse, whole_body};

use crate::http::call::{Body, HttpCall, OAuth2};
use crate::ready::Ready;

/// A token is renewed when a fifth of its lifetime is left, or at most this much.
const MARGIN_MAX: Duration = Duration::from_secs(60);

/// An access token.
#[derive(Debug, PartialEq, Eq)]
pub struct Token {
    /// The value of the `authorization` header.
    pub authorization: Rc<str>,
    /// The refresh token.
    pub refresh: Option<String>,
    /// Time of the renewal, if the lifetime is known.
    pub renew_at: Option<Instant>,
    /// The end of its lifetime, if that is known.
    pub expires_at: Option<Instant>,
}

impl OAuth2 {
    /// The request for a token: with the credentials, or in exchange for a refresh token.
    ///
    /// # Errors
    ///
    /// If a placeholder has no value.
    pub fn request(
        &self,
        refresh: Option<&str>,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Ready, EvalError> {
        match refresh {
            Some(token) => Ready::of_http(&self.refresh(token), context, scope),
            None => Ready::of_http(&self.grant, context, scope),
        }
    }

    fn refresh(&self, token: &str) -> HttpCall {
        let own = [("grant_type", "refresh_token"), ("refresh_token", token)];
        let mut fields =
            own.map(|(name, value)| (name.to_owned(), Template::literal(value))).to_vec();
        if let Body::Form(of_grant) = &self.grant.body {
            let replaced = ["grant_type", "refresh_token", "username", "password"];
            fields
                .extend(of_grant.iter().filter(|(name, _)| !replaced.contains(&&**name)).cloned());
        }
        HttpCall { body: Body::Form(fields), ..self.grant.clone() }
    }
}

fn field<'a>(of: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Map(fields) = of else { return None };
    fields.get(name).filter(|value| **value != Value::Null)
}

/// Some servers send numbers as text.
fn seconds(value: &Value) -> Option<f64> {
    value.to_string().parse().ok()
}

impl Token {
    /// Parses the response to a request that started at `asked`; `wall` is that time since the Unix
    /// epoch. Without `expires_in`, the lifetime comes from the claims of a JWT.
    ///
    /// # Errors
    /// If the response has no usable token.
    pub fn read(
        kept: &KeptResponse,
        requested_at: Instant,
        wall: Duration,
    ) -> Result<Self, TokenError> {
        let body = whole_body(kept)?;
        let response = parse_json(&kept.text_of(&body)?.text);
        let response = response.map_err(|error| TokenError::NotJson(Box::new(error)))?;
        let text = |name| field(&response, name).map(Value::to_string).filter(|it| !it.is_empty());
        let token = text("access_token").ok_or(TokenError::MissingToken)?;
        if token.contains(|c: char| c.is_ascii_control()) {
            return Err(TokenError::LineBreak);
        }
        let of_claims = || {
            let claims = jwt_claims(&token).ok()?;
            let issued = field(&claims, "iat").and_then(seconds).unwrap_or(wall.as_secs_f64());
            Some(seconds(field(&claims, "exp")?)? - issued)
        };
        let lifetime = field(&response, "expires_in").and_then(seconds).or_else(of_claims);
        // Some servers write 0 for a token that never expires.
        let lifetime =
            lifetime.filter(|it| *it > 0.0).and_then(|it| Duration::try_from_secs_f64(it).ok());
        Ok(Self {
            authorization: format!("Bearer {token}").into(),
            refresh: text("refresh_token"),
            expires_at: lifetime.and_then(|lifetime| requested_at.checked_add(lifetime)),
            renew_at: lifetime
                .and_then(|it| requested_at.checked_add(it - (it / 5).min(MARGIN_MAX))),
        })
    }
}

/// The response of a token endpoint has no usable token.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The body is unreadable.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// The body is not JSON.
    #[error("the response is not JSON: {0}")]
    NotJson(Box<JsonError>),
    /// The token is absent or empty.
    #[error("the response has no `access_token`")]
    MissingToken,
    /// The token has a control character, so it cannot be sent in a header.
    #[error("the `access_token` contains a line break")]
    LineBreak,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewed_after(json: &str) -> Result<Option<u64>, String> {
        let (body, size) = (json.as_bytes().to_vec(), json.len() as u64);
        let requested_at = hyperscale_net::clock::now();
        let kept = KeptResponse { body, size, ..KeptResponse::default() };
        let token = Token::read(&kept, requested_at, Duration::from_secs(900))
            .map_err(|error| error.to_string())?;
        Ok(token.renew_at.map(|at| (at - requested_at).as_secs()))
    }

    #[test]
    fn a_token_is_renewed_before_it_expires() {
        let rows = [
            (r#"{"access_token":"a","expires_in":3600}"#, Some(3_540)),
            (r#"{"access_token":"a","expires_in":"10"}"#, Some(8)),
            (r#"{"access_token":"a","expires_in":0}"#, None),
            (r#"{"access_token":"a"}"#, None),
            // Its claims are `{"exp":1000}`.
            (r#"{"access_token":"e30.eyJleHAiOjEwMDB9.x"}"#, Some(80)),
        ];
        for (json, expected) in rows {
            assert_eq!(renewed_after(json), Ok(expected), "{json}");
        }
    }

    #[test]
    fn a_response_without_a_usable_token_is_refused() {
        for (json, words) in [
            (r#"{"token":"a"}"#, "no `access_token`"),
            (r#"{"access_token":"a\r\nx: y"}"#, "line break"),
            ("<html>", "not JSON"),
        ] {
            assert!(renewed_after(json).unwrap_err().contains(words), "{json}");
        }
    }
}
