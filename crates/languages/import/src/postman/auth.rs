//! Translates the `auth` object of a request, a folder, or the collection.
//!
//! The request may already have credentials from an `authorization` header of its own. Bearer and
//! basic credentials are then in [`Request::auth`], and any others are among its headers.

use serde_json::Value;

use super::Reader;
use super::collection::{entry_value, text_of};
use crate::model::UNKNOWN_VALUE;
use crate::request::{Auth, HeaderError, Request};
use crate::text::Text;

/// The reason why a request lacks its authentication.
#[derive(Debug, thiserror::Error)]
pub(super) enum AuthError {
    #[error("authentication of the type `{kind}` is not translated")]
    UnsupportedType { kind: String },
    #[error("left out: a key whose name is a variable")]
    VariableKeyName,
    #[error(transparent)]
    Header(#[from] HeaderError),
}

/// The parameters for one type of authentication.
#[derive(Clone, Copy)]
struct Parameters<'a>(&'a Value);

impl<'a> Parameters<'a> {
    /// Returns a parameter, or `null`. Version 2.1 of the format has a list, and 2.0 an object.
    fn get(self, key: &str) -> &'a Value {
        entry_value(self.0, key).unwrap_or(&self.0[key])
    }

    /// Whether the token or the API key is sent in the query instead of a header.
    fn uses_query(self) -> bool {
        self.get("addTokenTo") == "queryParams" || self.get("in") == "query"
    }

    /// Returns the word before an OAuth 2 token in the header.
    fn header_prefix(self) -> &'a str {
        self.get("headerPrefix").as_str().unwrap_or("Bearer").trim()
    }

    fn uses_bearer_header(self) -> bool {
        self.header_prefix() == "Bearer" && !self.uses_query()
    }
}

/// Where an API key or a token is sent.
#[derive(Clone, Copy)]
enum KeyLocation<'a> {
    Query,
    /// In a header, after a word such as `Token`. The word may be empty.
    Header {
        prefix: &'a str,
    },
}

impl Reader<'_, '_> {
    /// Gives the request the credentials that an `auth` object describes.
    pub(super) fn set_auth(
        &mut self,
        request: &mut Request,
        auth: &Value,
    ) -> Result<(), AuthError> {
        let kind = auth["type"].as_str().unwrap_or("noauth");
        let parameters = Parameters(&auth[kind]);

        match kind {
            "noauth" => {}
            "bearer" => set_bearer_token(request, self.translate_value(parameters.get("token"))),
            "basic" => self.set_password(request, "basic", parameters),
            "digest" => self.set_password(request, "digest", parameters),
            "oauth2" => self.set_oauth2(request, parameters)?,
            "apikey" => self.set_api_key(request, parameters)?,
            // A test can put the signature only into headers.
            "awsv4" if parameters.get("addAuthDataToQuery") != true => {
                request.auth = Some(self.aws_credentials(parameters));
            }
            _ => return Err(AuthError::UnsupportedType { kind: kind.to_owned() }),
        }
        Ok(())
    }

    fn set_password(
        &mut self,
        request: &mut Request,
        scheme: &'static str,
        parameters: Parameters<'_>,
    ) {
        let user = self.translate_value(parameters.get("username"));
        let password = self.translate_value(parameters.get("password"));

        request.remove_header("authorization");
        request.auth = Some(Auth::password(scheme, user, password));
    }

    fn aws_credentials(&mut self, parameters: Parameters<'_>) -> Auth {
        // The defaults are those of Postman.
        let mut keys = vec![
            ("region", self.translate_or(parameters.get("region"), "us-east-1")),
            ("service", self.translate_or(parameters.get("service"), "execute-api")),
            ("access_key_id", self.translate_value(parameters.get("accessKey"))),
            ("secret_access_key", self.translate_value(parameters.get("secretKey"))),
        ];

        let session_token = self.translate_value(parameters.get("sessionToken"));
        if !session_token.is_empty() {
            keys.push(("session_token", session_token));
        }
        Auth::Scheme { name: "aws", keys }
    }

    /// The test fetches its own token if the grant type allows that without a browser. Otherwise,
    /// it sends the token that is saved in the collection.
    fn set_oauth2(
        &mut self,
        request: &mut Request,
        parameters: Parameters<'_>,
    ) -> Result<(), AuthError> {
        request.remove_header("authorization");

        let grant_type = parameters.get("grant_type");
        if grant_type == "client_credentials" || grant_type == "password_credentials" {
            request.auth = Some(self.oauth2_credentials(parameters));
            if !parameters.uses_bearer_header() {
                self.note_difference("a token of OAuth 2 is sent as `authorization: Bearer`");
            }
            return Ok(());
        }

        let saved_token = parameters.get("accessToken");
        if parameters.uses_bearer_header() {
            // A later pass moves a literal token into a secret. Without a saved token, the report
            // asks the user to fill in that secret.
            request.auth = Some(Auth::Bearer(self.translate_or(saved_token, UNKNOWN_VALUE)));
            return Ok(());
        }

        let token = self.translate_value(saved_token);
        if parameters.uses_query() {
            self.add_key(request, "access_token", token, KeyLocation::Query)
        } else {
            let location = KeyLocation::Header { prefix: parameters.header_prefix() };
            self.add_key(request, "authorization", token, location)
        }
    }

    /// Returns what the test needs to fetch a token with a password or with client credentials.
    fn oauth2_credentials(&mut self, parameters: Parameters<'_>) -> Auth {
        let mut keys = vec![
            ("token_url", self.translate_value(parameters.get("accessTokenUrl"))),
            ("client_id", self.translate_value(parameters.get("clientId"))),
            ("client_secret", self.translate_value(parameters.get("clientSecret"))),
            ("scope", self.translate_value(parameters.get("scope"))),
        ];

        // Empty keys are omitted, except for those that the client credentials grant requires.
        if parameters.get("grant_type") == "password_credentials" {
            keys.retain(|(_, value)| !value.is_empty());
            keys.push(("user", self.translate_value(parameters.get("username"))));
            keys.push(("password", self.translate_value(parameters.get("password"))));
        } else {
            keys.retain(|(key, value)| *key != "scope" || !value.is_empty());
        }

        if parameters.get("client_authentication") == "body" {
            keys.push(("client_auth", "body".into()));
        }
        Auth::Scheme { name: "oauth2", keys }
    }

    fn set_api_key(
        &mut self,
        request: &mut Request,
        parameters: Parameters<'_>,
    ) -> Result<(), AuthError> {
        let name = text_of(parameters.get("key"));
        let value = self.translate_value(parameters.get("value"));
        if name.is_empty() && value.is_empty() {
            return Ok(());
        }

        if parameters.uses_query() {
            self.add_key(request, &name, value, KeyLocation::Query)
        } else {
            self.add_key(request, &name, value, KeyLocation::Header { prefix: "" })
        }
    }

    /// Sends a credential as a header or a query parameter, in place of any with the same name.
    fn add_key(
        &mut self,
        request: &mut Request,
        name: &str,
        mut value: Text,
        location: KeyLocation<'_>,
    ) -> Result<(), AuthError> {
        let name = self.resolve_constants(name).ok_or(AuthError::VariableKeyName)?;
        self.test.api_key_fields.insert(name.to_lowercase());

        // A literal key becomes a secret. If it is empty, the user is asked to fill it in.
        if let Some(literal) = value.as_literal() {
            let known_value = (!literal.is_empty()).then_some(literal);
            value = Text::placeholder(self.test.declare_secret(&name, known_value));
        }

        match location {
            KeyLocation::Query => self.replace_query_parameter(request, name, value),
            KeyLocation::Header { prefix: "" } => replace_header(request, &name, value)?,
            KeyLocation::Header { prefix } => {
                replace_header(request, &name, Text::from(prefix).and(" ").and(value))?;
            }
        }
        Ok(())
    }

    fn replace_query_parameter(&mut self, request: &mut Request, name: String, value: Text) {
        // A query that could not be split into parameters is still part of the URL.
        if request.url.to_template().contains(&format!("{name}=")) {
            self.note_difference("a key is added to the query, and replaces no parameter");
        }

        request.query.retain(|(known, _)| *known != name);
        request.query.push((name, value));
    }

    /// Translates a value, or returns the default if it is missing or empty.
    fn translate_or(&mut self, value: &Value, default: &str) -> Text {
        let text = self.translate_value(value);
        if text.is_empty() { default.into() } else { text }
    }
}

fn replace_header(request: &mut Request, name: &str, value: Text) -> Result<(), HeaderError> {
    request.remove_header(name);
    if name.eq_ignore_ascii_case("authorization") {
        request.auth = None;
    }
    request.add_header(name, value)
}

/// Sets a bearer token. If the token is empty, Postman sends the request's own header instead.
fn set_bearer_token(request: &mut Request, token: Text) {
    if token.is_empty() && !matches!(request.auth, Some(Auth::Bearer(_))) {
        return;
    }

    let own_header = match request.auth.take() {
        Some(Auth::Bearer(own_token)) => Some(Text::from("Bearer ").and(own_token)),
        _ => request.header("authorization").cloned(),
    };
    request.remove_header("authorization");

    match (own_header, token.as_literal()) {
        (Some(own_header), Some("")) => {
            request.headers.push(("authorization".to_owned(), own_header));
        }
        // The token has variables, so only the running test can tell whether it is empty.
        (Some(own_header), None) => {
            let token = token.string_expression();
            let fallback = own_header.string_expression();
            let choice = format!("{token} == \"\" ? {fallback} : \"Bearer \" + {token}");
            request.headers.push(("authorization".to_owned(), Text::placeholder(choice)));
        }
        _ => request.auth = Some(Auth::Bearer(token)),
    }
}
