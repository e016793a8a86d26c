//! `auth`: the credentials of requests, and of the protocols on top of HTTP.

use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol_http::Auth;

use super::steps::StepContext;
use super::{Compiler, Fields};
use crate::diagnostics::Draft;
use crate::keys::AUTH;
use crate::yaml::{Kind, Node};

fn is_written(node: &Node) -> bool {
    node.as_text().is_some_and(|text| !text.contains("${"))
}

impl<'n> Compiler<'n> {
    pub(super) fn auth(&mut self, node: &'n Node, context: &StepContext<'n, '_>) -> Option<Auth> {
        let fields = Fields::of(node);
        let known: Vec<_> = fields.iter().filter(|(name, ..)| AUTH.has(name)).collect();
        match known[..] {
            [("oauth2", key, oauth)] => self.oauth2(key, oauth, context),
            [("basic", _, basic)] => {
                let (user, password) = self.user_and_password(basic)?;
                Some(Auth::Basic { user, password })
            }
            [("digest", _, digest)] => {
                let (user, password) = self.user_and_password(digest)?;
                Some(Auth::Digest { user, password })
            }
            [("bearer", _, bearer)] => {
                if is_written(bearer) {
                    self.warn_of_literal_secret(bearer.span, "the token");
                }
                self.template(bearer).map(Auth::Bearer)
            }
            [("aws", _, aws)] => {
                for (name, _, node) in Fields::of(aws).iter() {
                    if ["secret_access_key", "session_token"].contains(&name) && is_written(node) {
                        self.warn_of_literal_secret(node.span, &format!("`{name}`"));
                        self.mask_in_source(node, "***".to_owned());
                    }
                }
                Some(Auth::Aws(self.named_templates(Some(aws))))
            }
            // The unknown key is most likely one of them.
            _ if known.len() < fields.0.len() => None,
            _ => {
                let message = "specify one of `basic`, `bearer`, `digest`, `oauth2` and `aws`";
                let draft = Draft::error(node.span, message);
                self.collector.push_once(draft.link("credentials"));
                None
            }
        }
    }

    /// The key with the credentials of a protocol's step. `keys` are those below the protocol's
    /// name.
    pub(super) fn protocol_auth(
        &mut self,
        spec: &Spec,
        (step, keys): (Fields<'n>, Fields<'n>),
        context: &StepContext<'n, '_>,
    ) -> Option<(String, JsonTemplate)> {
        let (place, own) = (spec.auth?, step.entry("auth"));
        let Some((url_key, _)) = keys.entry(place.url) else {
            let message = format!("`auth` belongs to the step that has `{}`", place.url);
            self.collector.push_once(Draft::error(own?.0.span, message).link("credentials"));
            return None;
        };
        let is_header = |(name, ..): &(&str, _, _)| name.eq_ignore_ascii_case("authorization");
        let header = keys.below(place.headers).iter().find(is_header);
        let auth = match (own, header) {
            (Some((_, Node { kind: Kind::Scalar(_), .. })), _) | (None, Some(_)) => return None,
            (Some(_), Some((_, key, _))) => {
                let message = "specify either `auth` or the header `authorization`";
                self.collector.push_once(Draft::error(key.span, message).link("credentials"));
                return None;
            }
            (Some((_, node)), None) => Ok(self.auth(node, context)?),
            (None, None) => {
                // Tests whose defaults only suit their HTTP workflows are valid.
                let node = self.defaults.auth.filter(|auth| !self.awaits_setup(auth))?;
                let reported = std::mem::take(&mut self.collector);
                let auth = self.auth(node, context);
                let has_errors = std::mem::replace(&mut self.collector, reported).has_errors();
                auth.filter(|_| !has_errors).ok_or("it has no value in this workflow".to_owned())
            }
        };
        let key = auth.and_then(|auth| {
            let kind = if let Auth::Aws(_) = auth { "aws" } else { "digest" };
            let key = auth.to_protocol_key().filter(|_| place.signs || kind != "aws");
            key.ok_or_else(|| format!("`{}` steps do not support `{kind}`", spec.key.name))
        });
        let refusal = |why| match own {
            Some((key, _)) => Draft::error(key.span, why),
            None => Draft::warning(url_key.span, format!("`defaults.auth` is not sent: {why}"))
                .note("give the step its own `auth`, or `auth: none`"),
        };
        let key = key.map_err(|why| self.collector.push_once(refusal(why).link("credentials")));
        key.ok().map(|(name, value)| (name.to_owned(), value))
    }

    fn user_and_password(&mut self, node: &'n Node) -> Option<(Template, Template)> {
        let fields = Fields::of(node);
        let user = fields.get("user").and_then(|node| self.template(node));
        let password_node = fields.get("password")?;
        let password = self.template(password_node)?;
        if is_written(password_node) {
            self.warn_of_literal_secret(password_node.span, "the password");
        }
        Some((user?, password))
    }
}
