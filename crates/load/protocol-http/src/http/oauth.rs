//! Requests, parses, and renews OAuth 2.0 access tokens (RFC 6749).

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_expr::{BodyError, EvalError, JsonError, Scope, jwt_claims, parse_json};
use hyperscale_plan::expr::{Template, Value};
use hyperscale_protocol::{Context, KeptResponse, whole_body};

use crate::http::call::{Body, HttpCall, OAuth2};
use crate::ready::PreparedCall;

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
    ) -> Result<PreparedCall, EvalError> {
        match refresh {
            Some(token) => PreparedCall::render_http(&self.refresh_call(token), context, scope),
            None => PreparedCall::render_http(&self.grant, context, scope),
        }
    }

    /// Builds the request that redeems a refresh token. It keeps the grant's other fields, such as
    /// the client ID and the scope.
    fn refresh_call(&self, token: &str) -> HttpCall {
        let refresh_fields = [("grant_type", "refresh_token"), ("refresh_token", token)];
        let mut fields = refresh_fields
            .map(|(name, value)| (name.to_owned(), Template::literal(value)))
            .to_vec();
        if let Body::Form(grant_fields) = &self.grant.body {
            let replaced = ["grant_type", "refresh_token", "username", "password"];
            fields.extend(
                grant_fields.iter().filter(|(name, _)| !replaced.contains(&&**name)).cloned(),
            );
        }
        HttpCall { body: Body::Form(fields), ..self.grant.clone() }
    }
}

fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Map(fields) = object else { return None };
    fields.get(name).filter(|value| **value != Value::Null)
}

/// Some servers send numbers as text.
fn seconds(value: &Value) -> Option<f64> {
    value.to_string().parse().ok()
}

impl Token {
    /// Parses the response to a request that started at `requested_at`, from which the token's
    /// lifetime is counted. `unix_time` is the wall clock after the response has arrived. It is
    /// used only as the issue time of a JWT that has no `iat` claim. The caller has already checked
    /// the status.
    ///
    /// # Errors
    /// If the response has no usable token.
    pub fn read(
        kept: &KeptResponse,
        requested_at: Instant,
        unix_time: Duration,
    ) -> Result<Self, TokenError> {
        // `whole_body` decompresses the body, and `text_of` decodes its character set.
        let body = whole_body(kept)?;
        let response = parse_json(&kept.text_of(&body)?.text);
        let response = response.map_err(|error| TokenError::NotJson(Box::new(error)))?;

        let text =
            |name| field(&response, name).map(Value::to_string).filter(|text| !text.is_empty());
        let token = text("access_token").ok_or(TokenError::MissingToken)?;
        if token.contains(|c: char| c.is_ascii_control()) {
            return Err(TokenError::LineBreak);
        }

        let lifetime = token_lifetime(&response, &token, unix_time);
        Ok(Self {
            authorization: format!("Bearer {token}").into(),
            refresh: text("refresh_token"),
            expires_at: lifetime.and_then(|lifetime| requested_at.checked_add(lifetime)),
            renew_at: lifetime.and_then(|lifetime| {
                let margin = (lifetime / 5).min(MARGIN_MAX);
                requested_at.checked_add(lifetime - margin)
            }),
        })
    }
}

/// Returns the lifetime in `expires_in`, or else the one in the token's claims, if it is a JWT.
fn token_lifetime(response: &Value, token: &str, unix_time: Duration) -> Option<Duration> {
    let lifetime = match field(response, "expires_in").and_then(seconds) {
        Some(lifetime) => lifetime,
        None => {
            let claims = jwt_claims(token).ok()?;
            let issued = field(&claims, "iat").and_then(seconds).unwrap_or(unix_time.as_secs_f64());
            seconds(field(&claims, "exp")?)? - issued
        }
    };

    // Some servers write 0 for a token that never expires.
    if lifetime > 0.0 { Duration::try_from_secs_f64(lifetime).ok() } else { None }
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
