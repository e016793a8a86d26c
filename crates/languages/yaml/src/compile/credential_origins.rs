//! Finds the credentials of each step, and the origins that may get those of `defaults`.
//!
//! Workers apply the rule, because the origin of a link or a redirect is known only to them.

use std::rc::Rc;

use hyperscale_plan::OriginPattern;
use hyperscale_plan::expr::{Piece, Template};
use hyperscale_protocol_http::{
    CREDENTIAL_ORIGINS_KEY, PrivateParts, is_credential_header, is_public_header, origin_text,
    web_origin,
};
use url::Url;

use super::Compiler;
use super::fields::{Fields, items_or_one, literal_text};
use super::headers::{Headers, header_node};
use crate::consts::{Consts, expected};
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// The steps that inherit credentials, as far as a test without a target needs them.
#[derive(Debug, Default)]
pub(super) struct InheritingSteps {
    /// The position of the first one.
    first: Option<Span>,
    /// Their distinct origins, where those are known before the test runs.
    origins: Vec<OriginPattern>,
}

impl InheritingSteps {
    pub(super) fn add(&mut self, span: Span, origin: Option<OriginPattern>) {
        self.first.get_or_insert(span);
        self.origins.extend(origin.filter(|origin| !self.origins.contains(origin)));
    }
}

impl<'n> Compiler<'n> {
    /// Sorts the credentials of an HTTP step into those that it sets and those that it inherits.
    /// `headers` are the ones that it sends.
    pub(super) fn private_parts(
        &mut self,
        step: Fields<'n>,
        headers: &Headers,
        has_auth: bool,
    ) -> Option<Rc<PrivateParts>> {
        let defaults = self.defaults.headers.map_or(Fields::EMPTY, Fields::of);
        let mut parts = PrivateParts {
            has_default_auth: has_auth && !step.has("auth"),
            ..PrivateParts::default()
        };

        for (name, _) in headers {
            let (node, names) = if let Some(own) = header_node(step.below("headers"), name) {
                (own, &mut parts.own_headers)
            } else if let Some(default) = header_node(defaults, name) {
                self.used_values.insert(default.span);
                (default, &mut parts.default_headers)
            } else {
                continue;
            };
            if self.is_private_header(name, node) && !names.contains(name) {
                names.push(name.clone());
            }
        }
        (parts != PrivateParts::default()).then(|| Rc::new(parts))
    }

    /// A header is private unless it is known to be harmless: it is a standard header without a
    /// secret, or the test itself spells out its value under a name that suggests no credential.
    fn is_private_header(&self, name: &str, node: &Node) -> bool {
        let values = items_or_one(node);
        if is_public_header(name) {
            return values.iter().filter_map(Node::as_text).any(|text| text.contains("secrets."));
        }

        let is_spelled_out =
            values.iter().all(|value| literal_text(value).is_some()) && !self.is_overridden(node);
        !is_spelled_out || is_credential_header(name)
    }

    /// Returns the origins that get the default credentials: that of the target, and those that the
    /// test lists. Without either, the steps that inherit credentials must agree on one origin.
    pub(super) fn credential_origins(&mut self, file: Fields<'n>) -> Vec<OriginPattern> {
        let mut origins = self.listed_origins(file);
        let InheritingSteps { first, origins: of_steps } =
            std::mem::take(&mut self.inheriting_steps);
        let Some(first_step) = first else { return Vec::new() };

        origins.extend(self.target.as_deref().and_then(origin_of_text));
        if !origins.is_empty() {
            return origins;
        }

        // An earlier error may be the reason that the target is missing.
        if of_steps.len() != 1 && !self.collector.has_errors() {
            let names: Vec<String> = of_steps.iter().map(origin_text).collect();
            let example =
                if names.is_empty() { "https://HOST".to_owned() } else { names.join(", ") };
            let message = "the test does not say which origins may get its default credentials";
            let note = format!(
                "set `target`, or list the origins in `{CREDENTIAL_ORIGINS_KEY}`, as in `[ {example} ]`"
            );
            self.collector.push(Draft::error(first_step, message).note(note).link("credentials"));
        }
        of_steps
    }

    fn listed_origins(&mut self, file: Fields<'n>) -> Vec<OriginPattern> {
        let list = file.below("defaults").get("send_credentials_to");
        let mut origins = Vec::new();
        for (text, node) in self.read(list, Consts::texts).unwrap_or_default() {
            match parse_listed_origin(&text) {
                Some(origin) => origins.push(origin),
                None => {
                    let wanted =
                        "an origin such as `https://files.example.com` or `https://*.example.com`";
                    let draft = expected(node, wanted).link("credentials");
                    self.collector.push_once(if text.contains('@') {
                        draft.masked()
                    } else {
                        draft
                    });
                }
            }
        }
        origins
    }
}

/// Refuses a path, which would suggest that the rest of the origin gets no credentials.
fn parse_listed_origin(text: &str) -> Option<OriginPattern> {
    let url = Url::parse(text).ok()?;
    let origin = web_origin(&url)?;

    let is_only_origin = url.as_str() == format!("{}/", url.origin().ascii_serialization());
    let has_stray_wildcard = origin.host.strip_prefix("*.").unwrap_or(&origin.host).contains('*');
    (is_only_origin && !has_stray_wildcard).then_some(origin)
}

pub(super) fn origin_of_text(url: &str) -> Option<OriginPattern> {
    web_origin(&Url::parse(url).ok()?)
}

/// Returns the origin of a URL, unless a placeholder could change it.
pub(super) fn origin_of_template(url: &Template) -> Option<OriginPattern> {
    let Some(Piece::Text(start)) = url.0.first() else { return None };
    let (_, after_scheme) = start.split_once("://")?;

    let has_whole_origin = url.0.len() == 1 || after_scheme.contains(['/', '?']);
    if has_whole_origin { origin_of_text(start) } else { None }
}
