//! Gives requests the credentials that the security schemes of an API ask for.
//!
//! A document has no values for them, so they become secrets and environment variables that the
//! user fills in. Only a bearer token can also come from OAuth 2.0, or from an earlier login.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Reader;
use super::operation::{Operation, Phase};
use super::spec::{Spec, items, members};
use crate::request::{Auth, HeaderError, Request};
use crate::text::Text;

/// An OAuth 2.0 flow that needs no browser, so that a test can fetch its tokens.
struct Flow {
    /// The flow's name in OpenAPI 3.
    name: &'static str,
    name_in_version_2: &'static str,
    /// The keys of the two credentials in a test file.
    identity_key: &'static str,
    secret_key: &'static str,
}

/// The supported flows, in the order of preference.
const FLOWS: [Flow; 2] = [
    Flow {
        name: "password",
        name_in_version_2: "password",
        identity_key: "user",
        secret_key: "password",
    },
    Flow {
        name: "clientCredentials",
        name_in_version_2: "application",
        identity_key: "client_id",
        secret_key: "client_secret",
    },
];

impl Flow {
    /// Returns the object with the flow's `tokenUrl`, if a scheme offers this flow.
    fn settings_in<'d>(&self, scheme: &'d Value) -> Option<&'d Value> {
        let in_version_2 = (scheme["flow"] == self.name_in_version_2).then_some(scheme);
        scheme["flows"].get(self.name).or(in_version_2)
    }
}

/// The reason why a request lacks the credentials for a scheme.
#[derive(Debug, thiserror::Error)]
enum SecurityError {
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("the security scheme `{name}` is not translated")]
    UnsupportedScheme { name: String },
}

/// The URLs from which a test fetches OAuth 2.0 tokens by itself, without their leading slashes.
pub(super) struct TokenEndpoints<'d> {
    urls: BTreeSet<&'d str>,
}

impl<'d> TokenEndpoints<'d> {
    /// Collects the endpoints of the schemes that the operations use. The endpoint of an unused
    /// scheme stays a step, because it may be the login that returns a bearer token.
    pub(super) fn new(spec: Spec<'d>, operations: &[Operation<'d>]) -> Self {
        let mut urls = BTreeSet::new();
        for operation in operations {
            for (name, _) in members(&operation.setting("security")[0]) {
                let scheme = find_scheme(spec, name);
                for settings in FLOWS.iter().filter_map(|flow| flow.settings_in(scheme)) {
                    if let Some(url) = settings["tokenUrl"].as_str() {
                        urls.insert(url.trim_start_matches('/'));
                    }
                }
            }
        }
        Self { urls }
    }

    /// Whether an operation is one of the endpoints, by its path or by its full URL.
    pub(super) fn contains(&self, operation: &Operation<'_>) -> bool {
        let full_url = format!("{}{}", operation.base_url(), operation.path);
        self.urls.contains(operation.path.trim_start_matches('/'))
            || self.urls.contains(full_url.trim_start_matches('/'))
    }
}

/// Returns a security scheme of OpenAPI 2 or 3, or `null` if the document lacks it.
fn find_scheme<'d>(spec: Spec<'d>, name: &str) -> &'d Value {
    let in_version_3 = spec.root["components"]["securitySchemes"].get(name);
    spec.resolve(in_version_3.unwrap_or(&spec.root["securityDefinitions"][name]))
}

impl Reader<'_, '_, '_> {
    /// Applies all schemes of the first security requirement. The others are alternatives.
    pub(super) fn add_credentials(&mut self, request: &mut Request, operation: &Operation<'_>) {
        for (name, scopes) in members(&operation.setting("security")[0]) {
            let result = self.apply_scheme(request, name, scopes);
            self.test.report.count_element(&request.place, result);
        }

        // A requirement for the whole document also covers the login, which has no token yet.
        let precedes_token = matches!(operation.phase(), Phase::SignUp | Phase::Login);
        if precedes_token && matches!(request.auth, Some(Auth::Bearer(_))) {
            request.auth = None;
        }
    }

    fn apply_scheme(
        &mut self,
        request: &mut Request,
        name: &str,
        scopes: &Value,
    ) -> Result<(), SecurityError> {
        let scheme = find_scheme(self.spec, name);

        // The type `http` has the actual kind in `scheme`.
        let kind = scheme["scheme"].as_str().or(scheme["type"].as_str()).unwrap_or_default();
        match kind.to_lowercase().as_str() {
            "basic" => request.auth = Some(self.password_auth("basic")),
            "digest" => request.auth = Some(self.password_auth("digest")),
            "apikey" => self.add_api_key(request, name, scheme)?,
            "bearer" | "oauth2" | "openidconnect" => {
                let oauth2 = self.oauth2_auth(scheme, scopes);
                request.auth = Some(oauth2.unwrap_or_else(|| self.bearer_auth()));
            }
            _ => return Err(SecurityError::UnsupportedScheme { name: name.to_owned() }),
        }
        Ok(())
    }

    fn password_auth(&mut self, scheme: &'static str) -> Auth {
        let user = Text::placeholder(self.test.declare_env("user", None));
        let password = Text::placeholder(self.test.declare_secret("password", None));
        Auth::password(scheme, user, password)
    }

    /// Adds an API key. It replaces the example of a query parameter or a header of the same name.
    fn add_api_key(
        &mut self,
        request: &mut Request,
        scheme_name: &str,
        scheme: &Value,
    ) -> Result<(), HeaderError> {
        let field = scheme["name"].as_str().unwrap_or(scheme_name);
        let key = Text::placeholder(self.test.declare_secret(scheme_name, None));

        match scheme["in"].as_str() {
            Some("query") => {
                request.query.retain(|(name, _)| name != field);
                request.query.push((field.to_owned(), key));
                Ok(())
            }
            Some("cookie") => request.add_header("cookie", Text::from(field).and("=").and(key)),
            _ => {
                request.remove_header(field);
                request.add_header(field, key)
            }
        }
    }

    /// Returns the settings with which the test fetches tokens, if the scheme has a usable flow.
    fn oauth2_auth(&mut self, scheme: &Value, scopes: &Value) -> Option<Auth> {
        let flow = FLOWS.iter().find(|flow| flow.settings_in(scheme).is_some())?;
        let url = flow.settings_in(scheme)?["tokenUrl"].as_str()?;
        let is_template_or_prose = url.contains([' ', '{']);
        if is_template_or_prose {
            return None;
        }

        let is_absolute = url.starts_with('/') || url.contains("://");
        let mut keys = vec![
            ("token_url", if is_absolute { url.into() } else { Text::from("/").and(url) }),
            (flow.identity_key, Text::placeholder(self.test.declare_env(flow.identity_key, None))),
            (flow.secret_key, Text::placeholder(self.test.declare_secret(flow.secret_key, None))),
        ];

        let scopes: Vec<&str> = items(scopes).filter_map(Value::as_str).collect();
        if !scopes.is_empty() {
            keys.push(("scope", scopes.join(" ").as_str().into()));
        }
        Some(Auth::Scheme { name: "oauth2", keys })
    }

    fn bearer_auth(&mut self) -> Auth {
        let from_login = self.history.capture_token();
        let token = from_login.unwrap_or_else(|| self.test.declare_secret("token", None));
        Auth::Bearer(Text::placeholder(token))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::openapi::operation::ordered_operations;

    fn token_paths(root: &Value) -> Vec<&str> {
        let spec = Spec { root };
        let mut operations = ordered_operations(spec);
        let endpoints = TokenEndpoints::new(spec, &operations);

        operations.retain(|operation| endpoints.contains(operation));
        operations.iter().map(|operation| operation.path).collect()
    }

    fn version_2_document(token_url: &str) -> Value {
        json!({
            "swagger": "2.0",
            "host": "shop.test",
            "basePath": "/v1",
            "securityDefinitions": {
                "oauth": { "type": "oauth2", "flow": "application", "tokenUrl": token_url }
            },
            "security": [{ "oauth": [] }],
            "paths": { "/token": { "post": {} }, "/items": { "get": {} } }
        })
    }

    #[test]
    fn a_token_endpoint_of_version_2_is_found_by_its_path_or_url() {
        for url in ["token", "/token", "https://shop.test/v1/token"] {
            assert_eq!(token_paths(&version_2_document(url)), ["/token"], "{url}");
        }
        assert!(token_paths(&version_2_document("https://other.test/v1/token")).is_empty());
    }

    #[test]
    fn a_token_endpoint_of_version_3_is_found_through_a_reference() {
        let document = json!({
            "openapi": "3.0.0",
            "components": { "securitySchemes": {
                "oauth": { "$ref": "#/x-oauth" }
            } },
            "x-oauth": { "type": "oauth2", "flows": { "password": { "tokenUrl": "token" } } },
            "security": [{ "oauth": [] }],
            "paths": { "/token": { "post": {} }, "/items": { "get": {} } }
        });

        assert_eq!(token_paths(&document), ["/token"]);
    }

    #[test]
    fn the_endpoint_of_an_unused_scheme_stays_a_step() {
        let mut document = version_2_document("/token");
        document["security"] = json!([]);

        assert!(token_paths(&document).is_empty());
    }
}
