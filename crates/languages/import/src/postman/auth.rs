//! The authorization of a request.

use serde_json::Value;

use super::{Reader, entries, text_of};
use crate::request::{Auth, Request};
use crate::text::Text;

impl Reader<'_, '_> {
    /// Postman leaves the request's own header alone if the token is empty.
    fn bearer(request: &mut Request, token: Text) {
        let own = match request.auth.take() {
            Some(Auth::Bearer(own)) => Some(Text::from("Bearer ").and(own)),
            other if token.is_empty() => return request.auth = other,
            _ => request.header("authorization").cloned(),
        };
        request.remove_header("authorization");
        let value = match own.filter(|_| token.as_literal().is_none_or(str::is_empty)) {
            Some(own) if token.is_empty() => own,
            Some(own) => Text::placeholder(format!(
                "{it} == \"\" ? {} : \"Bearer \" + {it}",
                own.string_expression(),
                it = token.string_expression()
            )),
            None => return request.auth = (!token.is_empty()).then_some(Auth::Bearer(token)),
        };
        request.headers.push(("authorization".to_owned(), value));
    }

    pub(super) fn authorize(&mut self, request: &mut Request, auth: &Value) -> Result<(), String> {
        let kind = auth["type"].as_str().unwrap_or("noauth");
        let given = |key: &str| {
            entries(&auth[kind])
                .find(|(known, _)| known == key)
                .map_or(&auth[kind][key], |(_, it)| &it["value"])
        };
        let prefix = given("headerPrefix").as_str().unwrap_or("Bearer").trim();
        let is_in_query = given("addTokenTo") == "queryParams" || given("in") == "query";
        let is_usual = prefix == "Bearer" && !is_in_query;
        if ["basic", "digest", "oauth2"].contains(&kind) {
            request.remove_header("authorization");
        }
        let mut setting = |key: &str| self.text(given(key));
        request.auth = Some(match (kind, given("grant_type").as_str()) {
            ("noauth", _) => return Ok(()),
            ("bearer", _) => {
                Self::bearer(request, setting("token"));
                return Ok(());
            }
            ("awsv4", _) if given("addAuthDataToQuery") != true => {
                let names = [
                    ("region", "region"),
                    ("service", "service"),
                    ("access_key_id", "accessKey"),
                    ("secret_access_key", "secretKey"),
                    ("session_token", "sessionToken"),
                ];
                let keys = names.into_iter().zip(["us-east-1", "execute-api", "", "", ""]).map(
                    |((ours, theirs), default)| {
                        (
                            ours,
                            Some(setting(theirs))
                                .filter(|it| !it.is_empty())
                                .unwrap_or(default.into()),
                        )
                    },
                );
                Auth::Scheme {
                    name: "aws",
                    keys: keys
                        .filter(|(key, it)| *key != "session_token" || !it.is_empty())
                        .collect(),
                }
            }
            ("basic", _) => Auth::password("basic", setting("username"), setting("password")),
            ("digest", _) => Auth::password("digest", setting("username"), setting("password")),
            ("oauth2", Some(grant @ ("client_credentials" | "password_credentials"))) => {
                let mut keys = vec![
                    ("token_url", setting("accessTokenUrl")),
                    ("client_id", setting("clientId")),
                ];
                keys.extend([
                    ("client_secret", setting("clientSecret")),
                    ("scope", setting("scope")),
                ]);
                keys.retain(|(key, value)| {
                    !value.is_empty() || (*key != "scope" && grant == "client_credentials")
                });
                if grant == "password_credentials" {
                    keys.extend([("user", setting("username")), ("password", setting("password"))]);
                }
                keys.extend(
                    (given("client_authentication") == "body")
                        .then(|| ("client_auth", "body".into())),
                );
                if !is_usual {
                    self.test.report.note_difference(
                        &self.place,
                        "a token of OAuth 2 is sent as `authorization: Bearer`",
                    );
                }
                Auth::Scheme { name: "oauth2", keys }
            }
            ("oauth2", _) if is_usual => Auth::Bearer(
                Some(setting("accessToken"))
                    .filter(|it| !it.is_empty())
                    .unwrap_or(crate::model::UNKNOWN_VALUE.into()),
            ),
            ("apikey" | "oauth2", _) => {
                let (name, prefix, mut value) = match kind {
                    "apikey" => (text_of(given("key")), String::new(), setting("value")),
                    _ if is_in_query => {
                        ("access_token".to_owned(), String::new(), setting("accessToken"))
                    }
                    _ => ("authorization".to_owned(), format!("{prefix} "), setting("accessToken")),
                };
                if name.is_empty() && value.is_empty() {
                    return Ok(());
                }
                let name =
                    self.constant(&name).ok_or("left out: a key whose name is a variable")?;
                self.test.api_key_fields.insert(name.to_lowercase());
                if let Some(fixed) = value.as_literal() {
                    value = Text::placeholder(
                        self.test.declare_secret(&name, Some(fixed).filter(|it| !it.is_empty())),
                    );
                }
                if !is_in_query {
                    request.remove_header(&name);
                    request.auth.take_if(|_| name.eq_ignore_ascii_case("authorization"));
                    return Ok(
                        request.add_header(&name, Text::from(prefix.trim_start()).and(value))?
                    );
                }
                if request.url.to_template().contains(&format!("{name}=")) {
                    self.test.report.note_difference(
                        &self.place,
                        "a key is added to the query, and replaces no parameter",
                    );
                }
                request.query.retain(|(known, _)| *known != name);
                request.query.push((name, value));
                return Ok(());
            }
            _ => return Err(format!("authentication of the type `{kind}` is not translated")),
        });
        Ok(())
    }
}
