//! The headers of an HTTP request. Header names are compared without regard to case.

use hyperscale_plan::expr::{Piece, Template};
use hyperscale_plan::units::shorten;
use hyperscale_protocol_http::{Body, is_close, is_connection_header, is_header_name};

use super::Compiler;
use super::expressions::fill_placeholders;
use super::fields::{Fields, items_or_one, literal_text};
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// Names and values, in the order in which they are sent. A name may occur several times.
pub(super) type Headers = Vec<(String, Template)>;

const CREDENTIAL_HEADERS: [&str; 4] =
    ["authorization", "cookie", "x-api-key", "proxy-authorization"];

impl<'n> Compiler<'n> {
    /// Compiles the headers of `defaults` that a step does not override, and then its own.
    pub(super) fn headers(&mut self, step: Fields<'n>) -> Headers {
        let defaults = self.defaults.headers.map_or(Fields::EMPTY, Fields::of);
        // A default that needs a token is left out until the test's setup has fetched that token.
        let inherited = defaults
            .iter()
            .filter(|(name, _, value)| !self.awaits_setup(value) && !has_own_header(step, name));
        let entries: Vec<_> = inherited.chain(step.below("headers").iter()).collect();

        let mut headers = Headers::new();
        for (name, key, node) in entries {
            if let Err(draft) = check_header(name, key.span, node, &headers) {
                self.collector.push_once(draft);
                continue;
            }
            let values = self.header_values(name, node);
            headers.extend(values.into_iter().map(|value| (name.to_owned(), value)));
        }
        headers
    }

    /// Returns one value for each line that the header is sent in.
    fn header_values(&mut self, name: &str, node: &Node) -> Vec<Template> {
        let values: Vec<Template> =
            items_or_one(node).iter().filter_map(|item| self.header_value(name, item)).collect();

        // RFC 6265, section 5.4, allows only one line of cookies.
        if name.eq_ignore_ascii_case("cookie") && values.len() > 1 {
            let cookies: Vec<Vec<Piece>> =
                values.into_iter().map(|Template(pieces)| pieces).collect();
            return vec![Template(cookies.join(&Piece::Text("; ".to_owned())))];
        }
        values
    }

    fn header_value(&mut self, name: &str, node: &Node) -> Option<Template> {
        let template = self.template(node)?;
        if fill_placeholders(&template, "").contains(|c: char| c.is_control() && c != '\t') {
            let message = "header values cannot contain line breaks";
            self.collector.push_once(Draft::error(node.span, message).link("steps"));
        }

        let is_credential = CREDENTIAL_HEADERS.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_credential && literal_text(node).is_some() {
            self.warn_of_literal_secret(node, &format!("the header `{name}`"));
        }
        Some(template)
    }
}

/// Checks that a test may set this header after the `earlier` ones.
fn check_header(name: &str, span: Span, value: &Node, earlier: &Headers) -> Result<(), Draft> {
    if !is_header_name(name) {
        let message = format!("`{}` is not a valid header name", shorten(name));
        return Err(Draft::error(span, message).link("steps"));
    }

    if is_connection_header(name) && !is_close(name, value.as_text()) {
        let draft =
            Draft::error(span, format!("the header `{name}` is set by the connection itself"));
        if name.eq_ignore_ascii_case("connection") {
            let note =
                "only `connection: close` is allowed; connections are kept alive without a header";
            return Err(draft.note(note).link("http"));
        }
        return Err(draft.link("steps"));
    }

    if has_header(earlier, name) {
        let draft = Draft::error(span, format!("duplicate header `{name}`"));
        return Err(draft.note("write a list for several values").link("steps"));
    }
    Ok(())
}

/// Whether a step sets a header itself, as opposed to inheriting it from `defaults`.
pub(super) fn has_own_header(step: Fields<'_>, header: &str) -> bool {
    header_node(step.below("headers"), header).is_some()
}

/// Returns the value of a header in a mapping of headers.
pub(super) fn header_node<'n>(headers: Fields<'n>, header: &str) -> Option<&'n Node> {
    headers.iter().find(|(name, ..)| name.eq_ignore_ascii_case(header)).map(|(.., value)| value)
}

fn has_header(headers: &Headers, header: &str) -> bool {
    headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(header))
}

pub(super) fn remove_header(headers: &mut Headers, header: &str) {
    headers.retain(|(name, _)| !name.eq_ignore_ascii_case(header));
}

/// Adds the `content-type` that a body implies, unless the request already has a fitting one.
pub(super) fn add_content_type(headers: &mut Headers, body: &Body, step: Fields<'_>) {
    // A type from `defaults` is usually JSON, under which no server parses a form.
    if matches!(body, Body::Form(_)) && !has_own_header(step, "content-type") {
        remove_header(headers, "content-type");
    }

    if let Some(implied) = content_type(body)
        && !has_header(headers, "content-type")
    {
        headers.push(("content-type".to_owned(), Template::literal(implied)));
    }
}

/// The default `content-type` of a body. Raw bytes and files have none.
const fn content_type(body: &Body) -> Option<&'static str> {
    match body {
        Body::Json(_) => Some("application/json"),
        Body::Form(_) => Some("application/x-www-form-urlencoded"),
        Body::Text(_) => Some("text/plain; charset=utf-8"),
        // The engine adds the boundary of a multipart body.
        Body::Empty
        | Body::Multipart(_)
        | Body::Bytes(_)
        | Body::Base64(_)
        | Body::File(_)
        | Body::ChosenFile(_) => None,
    }
}
