//! `auth.oauth2`, which compiles to the request that fetches an OAuth 2.0 access token.

use hyperscale_plan::expr::{Expr, Function, Piece, Template, Value};
use hyperscale_protocol_http::{Auth, Body, HttpCall, OAuth2};

use super::Compiler;
use super::fields::{Fields, literal_text};
use super::step_context::StepContext;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

impl<'n> Compiler<'n> {
    pub(super) fn oauth2(
        &mut self,
        key: &Node,
        fields: Fields<'n>,
        context: &StepContext<'n>,
    ) -> Option<Auth> {
        let grant_type = self.ok_or_report(grant_type(fields, key.span))?;
        for name in ["client_secret", "password", "refresh_token"] {
            if let Some(node) = fields.get(name)
                && literal_text(node).is_some()
            {
                self.warn_of_literal_secret(node, &format!("`{name}`"));
            }
        }

        let grant = self.token_request(grant_type, fields)?;
        let is_shared = self.read(fields.get("shared"), Consts::bool).unwrap_or(false);
        let step = self.register_workflow_step("oauth2 token", key, context)?;
        Some(Auth::OAuth2(Box::new(OAuth2 { step, is_shared, grant })))
    }

    /// Builds the form that is posted to `token_url`. A client with a secret uses Basic
    /// authentication, unless `client_auth: body` moves its credentials into the form. Nothing is
    /// sent here. The values stay templates, which a VU renders when it needs a token.
    /// To refresh a token, the VU reuses this request with the refresh token as the grant.
    fn token_request(&mut self, grant_type: &str, fields: Fields<'n>) -> Option<HttpCall> {
        let uses_basic = fields.has("client_secret")
            && self.read_choice(fields.get("client_auth")).as_deref() != Some("body");
        let mut form_keys = vec!["user", "password", "refresh_token", "scope"];
        let auth = if uses_basic {
            let user = url_encoded(self.template(fields.get("client_id")?)?);
            let password = url_encoded(self.template(fields.get("client_secret")?)?);
            Some(Auth::Basic { user, password })
        } else {
            form_keys.extend(["client_id", "client_secret"]);
            None
        };

        let mut form = vec![("grant_type".to_owned(), Template::literal(grant_type))];
        for key in form_keys {
            let Some(node) = fields.get(key) else { continue };
            let parameter = if key == "user" { "username" } else { key };
            form.push((parameter.to_owned(), self.template(node)?));
        }
        // `params` has any further form fields that the identity provider needs. They replace ours,
        // because a field must not be repeated (RFC 6749, section 3.2).
        let params = self.named_templates(fields.get("params"));
        form.retain(|(name, _)| params.iter().all(|(given, _)| given != name));
        form.extend(params);

        let url = self.url(fields.get("token_url")?)?;
        Some(HttpCall {
            method: "POST".to_owned(),
            // Only a URL that starts with a placeholder has a base, in case it turns out relative.
            base: self.base_of(&url),
            url,
            // The identity provider does not receive `defaults.headers`.
            headers: vec![("accept".to_owned(), Template::literal("application/json"))],
            body: Body::Form(form),
            auth,
            redirects: self.defaults.redirects,
            ..HttpCall::default()
        })
    }
}

/// Infers the grant type from the credentials that are given.
fn grant_type(fields: Fields<'_>, span: Span) -> Result<&'static str, Draft> {
    let has_client = fields.has("client_id") && fields.has("client_secret");
    let grant = match (fields.get("user"), fields.get("password"), fields.get("refresh_token")) {
        (Some(_), Some(_), None) => "password",
        (None, None, Some(_)) => "refresh_token",
        (None, None, None) if has_client => "client_credentials",
        // The grant type in `params` replaces this one, and may need other credentials.
        _ if fields.below("params").has("grant_type") => "client_credentials",
        _ => {
            let message = "specify `client_id` and `client_secret`, `user` and `password`, or \
                           `refresh_token`";
            return Err(Draft::error(span, message).link("oauth"));
        }
    };

    if fields.has("client_secret") && !fields.has("client_id") {
        return Err(Draft::error(span, "`client_secret` requires `client_id`").link("oauth"));
    }
    Ok(grant)
}

/// URL-encodes client credentials for the `authorization` header (RFC 6749, section 2.3.1).
fn url_encoded(template: Template) -> Template {
    let encoded = template.0.into_iter().map(|piece| {
        let value = match piece {
            Piece::Text(text) => Expr::Literal(Value::text(&text)),
            Piece::Placeholder(expr) => expr,
        };
        Piece::Placeholder(Expr::Call(Function::UrlEncode, vec![value]))
    });
    Template(encoded.collect())
}
