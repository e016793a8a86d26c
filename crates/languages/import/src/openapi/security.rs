//! The security schemes of an API as credentials of requests.

use serde_json::Value;

use super::{Reader, items, members};
use crate::request::{Auth, Request};
use crate::text::Text;

/// Whether a path is the token endpoint of a flow that a test can use.
pub(super) fn gives_tokens(root: &Value, path: &str) -> bool {
    let exists = |flow: &Value| {
        flow["tokenUrl"]
            .as_str()
            .is_some_and(|url| url.strip_prefix('/').unwrap_or(url) == path.trim_start_matches('/'))
    };
    members(&root["components"]["securitySchemes"]).any(|(_, scheme)| {
        ["password", "clientCredentials"].iter().any(|it| exists(&scheme["flows"][it]))
    })
}

impl Reader<'_, '_, '_> {
    fn oauth2(&mut self, scheme: &Value, scopes: &Value) -> Option<Auth> {
        let flow = |new: &str, old: &str| {
            scheme["flows"].get(new).or(Some(scheme).filter(|it| it["flow"] == old))
        };
        let (flow, [plain, secret]) = match flow("password", "password") {
            Some(flow) => (flow, ["user", "password"]),
            None => (flow("clientCredentials", "application")?, ["client_id", "client_secret"]),
        };
        let url = flow["tokenUrl"].as_str().filter(|url| !url.contains([' ', '{']))?;
        let is_whole = url.starts_with('/') || url.contains("://");
        let mut keys = vec![
            ("token_url", Text::from(if is_whole { "" } else { "/" }).and(url)),
            (plain, Text::placeholder(self.test.declare_env(plain, None))),
            (secret, Text::placeholder(self.test.declare_secret(secret, None))),
        ];
        let scope: Vec<&str> = items(scopes).filter_map(Value::as_str).collect();
        keys.extend((!scope.is_empty()).then(|| ("scope", scope.join(" ").as_str().into())));
        Some(Auth::Scheme { name: "oauth2", keys })
    }

    fn add_scheme(
        &mut self,
        request: &mut Request,
        name: &str,
        scopes: &Value,
    ) -> Result<(), String> {
        let root = self.api.0;
        let scheme = self.api.resolve(
            root["components"]["securitySchemes"]
                .get(name)
                .unwrap_or(&root["securityDefinitions"][name]),
        );
        let kind = scheme["scheme"]
            .as_str()
            .or(scheme["type"].as_str())
            .unwrap_or_default()
            .to_lowercase();
        let field = scheme["name"].as_str().unwrap_or(name);
        match &*kind {
            "basic" | "digest" => {
                let (user, password) = (
                    self.test.declare_env("user", None),
                    self.test.declare_secret("password", None),
                );
                let kind = if kind == "basic" { "basic" } else { "digest" };
                request.auth = Some(Auth::password(
                    kind,
                    Text::placeholder(user),
                    Text::placeholder(password),
                ));
            }
            "apikey" => {
                let key = Text::placeholder(self.test.declare_secret(name, None));
                match scheme["in"].as_str() {
                    Some("query") => {
                        request.query.retain(|(known, _)| known != field);
                        request.query.push((field.to_owned(), key));
                    }
                    Some("cookie") => {
                        request.add_header("cookie", Text::from(field).and("=").and(key))?
                    }
                    _ => {
                        request.remove_header(field);
                        request.add_header(field, key)?;
                    }
                }
            }
            "bearer" | "oauth2" | "openidconnect" => {
                let fetched = self.oauth2(scheme, scopes);
                request.auth = fetched.or_else(|| {
                    let token =
                        self.token().unwrap_or_else(|| self.test.declare_secret("token", None));
                    Some(Auth::Bearer(Text::placeholder(token)))
                });
            }
            _ => return Err(format!("the security scheme `{name}` is not translated")),
        }
        Ok(())
    }

    /// Applies the first security requirement. A login needs no token.
    pub(super) fn authorize(
        &mut self,
        request: &mut Request,
        requirements: &Value,
        is_login: bool,
    ) {
        for (name, scopes) in members(&requirements[0]) {
            let result = self.add_scheme(request, name, scopes);
            self.test.report.count_element(&request.place, result);
        }
        request.auth.take_if(|auth| is_login && matches!(auth, Auth::Bearer(_)));
    }
}
