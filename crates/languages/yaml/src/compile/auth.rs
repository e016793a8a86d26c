//! `auth`: the credentials of requests, and of the protocols on top of HTTP.
//!
//! A step inherits `defaults.auth`, unless it has its own `auth` or `authorization` header.

use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol_http::Auth;

use super::Compiler;
use super::fields::{Fields, literal_text};
use super::headers::{Headers, has_own_header, remove_header};
use super::step_context::{StepContext, WrittenStep};
use crate::diagnostics::{Draft, Span};
use crate::keys::AUTH;
use crate::yaml::{Kind, Node};

/// The reason that a step of another protocol than HTTP cannot send credentials.
#[derive(Debug, thiserror::Error)]
enum UnusableAuth {
    #[error("it has no value in this workflow")]
    NoValue,
    #[error("`{protocol}` steps do not support `{scheme}`")]
    Unsupported { protocol: &'static str, scheme: &'static str },
}

impl<'n> Compiler<'n> {
    /// Compiles the credentials of an HTTP request, and removes a header that they replace.
    ///
    /// Servers reject two `authorization` headers. So the step wins over `defaults`, and within
    /// each of the two, `auth` wins over `headers`.
    pub(super) fn request_auth(
        &mut self,
        step: Fields<'n>,
        headers: &mut Headers,
        context: &StepContext<'n>,
    ) -> Option<Auth> {
        let sets_header = has_own_header(step, "authorization");
        let inherited = if sets_header { None } else { self.default_auth() };
        let node = self.own_or_default(step.get("auth"), inherited)?;

        if is_turned_off(node) {
            if !sets_header {
                remove_header(headers, "authorization");
            }
            return None;
        }

        let auth = self.auth(node, context)?;
        remove_header(headers, "authorization");
        Some(auth)
    }

    /// Returns `defaults.auth`, unless it needs a variable that the test's setup has yet to assign.
    fn default_auth(&self) -> Option<&'n Node> {
        self.defaults.auth.filter(|auth| !self.awaits_setup(auth))
    }

    /// Compiles a mapping that names exactly one scheme.
    fn auth(&mut self, node: &'n Node, context: &StepContext<'n>) -> Option<Auth> {
        let fields = Fields::of(node);
        let schemes: Vec<_> = fields.iter().filter(|(name, ..)| AUTH.has(name)).collect();

        match schemes[..] {
            [("oauth2", key, oauth)] => self.oauth2(key, Fields::of(oauth), context),
            [("basic", _, basic)] => {
                let (user, password) = self.user_and_password(basic)?;
                Some(Auth::Basic { user, password })
            }
            [("digest", _, digest)] => {
                let (user, password) = self.user_and_password(digest)?;
                Some(Auth::Digest { user, password })
            }
            [("ntlm", _, ntlm)] => {
                let (user, password) = self.user_and_password(ntlm)?;
                Some(Auth::Ntlm { user, password })
            }
            [("bearer", _, token)] => self.bearer_auth(token),
            [("aws", _, aws)] => Some(self.aws_auth(aws)),
            // An unknown key has already been reported, and is most likely a misspelled scheme.
            _ if fields.names().any(|name| !AUTH.has(name)) => None,
            _ => {
                let message =
                    "specify one of `basic`, `bearer`, `digest`, `ntlm`, `oauth2` and `aws`";
                self.collector.push_once(Draft::error(node.span, message).link("credentials"));
                None
            }
        }
    }

    fn user_and_password(&mut self, node: &'n Node) -> Option<(Template, Template)> {
        let fields = Fields::of(node);
        let user = fields.get("user").and_then(|node| self.template(node));
        let password_node = fields.get("password")?;
        let password = self.template(password_node)?;
        if literal_text(password_node).is_some() {
            self.warn_of_literal_secret(password_node, "the password");
        }
        Some((user?, password))
    }

    fn bearer_auth(&mut self, token: &Node) -> Option<Auth> {
        if literal_text(token).is_some() {
            self.warn_of_literal_secret(token, "the token");
        }
        self.template(token).map(Auth::Bearer)
    }

    fn aws_auth(&mut self, aws: &'n Node) -> Auth {
        for (name, _, node) in Fields::of(aws).iter() {
            let is_secret = ["secret_access_key", "session_token"].contains(&name);
            if is_secret && literal_text(node).is_some() {
                self.warn_of_literal_secret(node, &format!("`{name}`"));
                self.mask_in_source(node);
            }
        }
        Auth::Aws(self.named_templates(Some(aws)))
    }

    /// Compiles the credentials of a step of a protocol such as WebSocket. Returns the additional
    /// key and value through which the protocol receives them, if it is to send any.
    pub(super) fn protocol_auth(
        &mut self,
        spec: &Spec,
        step: WrittenStep<'n>,
        context: &StepContext<'n>,
    ) -> Option<(String, JsonTemplate)> {
        // A protocol that takes `auth` names its keys for the URL and the headers. Those are below
        // the protocol's name (`step.value`), while `auth` is beside it (`step.fields`).
        let key_names = spec.auth?;
        let protocol_keys = Fields::of(step.value);
        let own_auth = step.fields.entry("auth");

        // Only a step with a URL sends an HTTP request. The others use its connection.
        let Some((url_key, _)) = protocol_keys.entry(key_names.url) else {
            if let Some((key, _)) = own_auth {
                let message = format!("`auth` belongs to the step that has `{}`", key_names.url);
                self.collector.push_once(Draft::error(key.span, message).link("credentials"));
            }
            return None;
        };

        let mut headers = protocol_keys.below(key_names.headers).iter();
        let own_header = headers.find(|(name, ..)| name.eq_ignore_ascii_case("authorization"));
        let entry = match (own_auth, own_header) {
            (Some((_, node)), _) if is_turned_off(node) => return None,
            (None, Some(_)) => return None,
            (Some(_), Some((_, key, _))) => {
                Err(Draft::error(key.span, "specify either `auth` or the header `authorization`"))
            }
            (Some((key, node)), None) => protocol_entry(&self.auth(node, context)?, spec)
                .map_err(|error| Draft::error(key.span, error.to_string())),
            // Defaults that this protocol cannot use cause only a warning, and are not sent.
            (None, None) => {
                let node = self.own_or_default(None, self.default_auth())?;
                self.inherited_protocol_auth(node, spec, context)
                    .map_err(|reason| unsent_default_warning(url_key.span, &reason))
            }
        };
        self.ok_or_report(entry.map_err(|draft| draft.link("credentials")))
    }

    /// Compiles `defaults.auth` without reporting its errors, because a test is valid even if its
    /// defaults only suit its HTTP workflows.
    fn inherited_protocol_auth(
        &mut self,
        node: &'n Node,
        spec: &Spec,
        context: &StepContext<'n>,
    ) -> Result<(String, JsonTemplate), UnusableAuth> {
        let real_collector = std::mem::take(&mut self.collector);
        let auth = self.auth(node, context);
        let trial_collector = std::mem::replace(&mut self.collector, real_collector);

        match auth {
            Some(auth) if !trial_collector.has_errors() => protocol_entry(&auth, spec),
            _ => Err(UnusableAuth::NoValue),
        }
    }
}

/// Recognizes `auth: none`, which is the only scalar that validation accepts.
const fn is_turned_off(auth: &Node) -> bool {
    matches!(auth.kind, Kind::Scalar(_))
}

/// Converts credentials to a key of a protocol. Only some protocols can sign for AWS, and none
/// supports `digest` or `ntlm`.
fn protocol_entry(auth: &Auth, spec: &Spec) -> Result<(String, JsonTemplate), UnusableAuth> {
    let protocol = spec.key.name;
    let can_sign = spec.auth.is_some_and(|support| support.signs);
    if matches!(auth, Auth::Aws(_)) && !can_sign {
        return Err(UnusableAuth::Unsupported { protocol, scheme: "aws" });
    }

    match auth.to_protocol_key() {
        Some((name, value)) => Ok((name.to_owned(), value)),
        None if matches!(auth, Auth::Ntlm { .. }) => {
            Err(UnusableAuth::Unsupported { protocol, scheme: "ntlm" })
        }
        None => Err(UnusableAuth::Unsupported { protocol, scheme: "digest" }),
    }
}

fn unsent_default_warning(span: Span, reason: &UnusableAuth) -> Draft {
    Draft::warning(span, format!("`defaults.auth` is not sent: {reason}"))
        .note("give the step its own `auth`, or `auth: none`")
}
