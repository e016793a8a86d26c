//! The URL and the query of an HTTP sampler.
//!
//! A sampler has fields for the protocol, the host, the port, and the path. If the path is a whole
//! URL, JMeter ignores the other three, and also adds no parameters to the query. When the path
//! starts with a variable, that decision has to wait until the test runs.

use super::{HttpSampler, Parameter, is_ascii, is_generated_ascii};
use crate::expression::stringified;
use crate::fields::{Fields, encoded_fields, is_grouped_by_name};
use crate::jmeter::Reader;
use crate::jmeter::template::sole_variable;
use crate::jmeter::tree::Element;
use crate::request::Request;
use crate::text::{Piece, Text};

/// Characters with which a URL makes its sampler fail in JMeter.
const REFUSED_CHARACTERS: [char; 9] = ['"', '<', '>', '\\', '^', '`', '{', '|', '}'];
const REFUSED_CHARACTER_NOTE: &str =
    "JMeter refuses a character in the URL, which the test encodes";
/// The property of a parameter that holds the `=` between its name and its value.
const SEPARATOR: &str = "Argument.metadata";

/// What the field "Path" holds.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PathKind {
    Path,
    WholeUrl,
    /// The field starts with a variable that nothing sets, which is taken to be the origin.
    UnknownOrigin,
    /// The field starts with a value that may turn out to be a path or a whole URL.
    PathOrUrl,
}

impl Reader<'_, '_, '_> {
    /// Sets the URL of a request, without the sampler's parameters.
    pub(super) fn set_url(&mut self, request: &mut Request, sampler: &HttpSampler<'_>) -> PathKind {
        let [scheme, host, port, path] =
            ["protocol", "domain", "port", "path"].map(|name| self.template_setting(sampler, name));
        let origin = self.origin(&scheme, &host, &port);

        let path = encode_spaces_in_query(&self.inline_leading_constants(path));
        if path.has_any_of(&REFUSED_CHARACTERS) {
            self.note_difference(sampler.element, REFUSED_CHARACTER_NOTE);
        }

        let kind = self.classify_path(&path);
        let url = match kind {
            PathKind::Path if path.literal_prefix().starts_with('/') => origin.and(path),
            PathKind::Path => origin.and("/").and(path),
            PathKind::WholeUrl | PathKind::UnknownOrigin => path,
            PathKind::PathOrUrl => {
                request.fallback_origin = Some(origin);
                path
            }
        };
        request.set_url(&url);
        kind
    }

    fn origin(&self, scheme: &Text, host: &Text, port: &Text) -> Text {
        let scheme = if scheme.is_empty() {
            Text::from("http")
        } else {
            scheme.map_literals(|literal| literal.to_lowercase().as_str().into())
        };
        let origin = scheme.and("://").and(host.trimmed());

        // A constant that is not a valid port, such as an empty one, means the default port.
        let is_valid = |port: String| matches!(port.trim().parse::<u16>(), Ok(1..));
        let has_port = self.constant_value(port).is_none_or(is_valid);
        if has_port { origin.and(":").and(port.trimmed()) } else { origin }
    }

    /// Replaces constants at the start of a path with their values, to reveal a whole URL.
    fn inline_leading_constants(&self, mut path: Text) -> Text {
        while let [first @ Piece::Placeholder(_), rest @ ..] = path.pieces()
            && let Some(value) = self.constant_piece(first)
        {
            path = Text::from(value.as_str()).and(rest.iter().cloned().collect::<Text>());
        }
        path
    }

    fn classify_path(&self, path: &Text) -> PathKind {
        if let Some(Piece::Placeholder(expr)) = path.pieces().first() {
            let is_never_set = sole_variable(expr).is_some_and(|name| {
                !self.assigned_variables.contains(&name) && !self.test.variables.contains_key(&name)
            });
            return if is_never_set { PathKind::UnknownOrigin } else { PathKind::PathOrUrl };
        }

        let start = path.literal_prefix();
        let has_scheme = start.starts_with("http://") || start.starts_with("https://");
        if has_scheme { PathKind::WholeUrl } else { PathKind::Path }
    }

    /// Adds the parameters that have a name to the query. They become entries of the key `query`
    /// if that sends the same values in the same order, and encoded text otherwise.
    pub(super) fn set_query(
        &mut self,
        request: &mut Request,
        sampler: &HttpSampler<'_>,
        parameters: &[Parameter<'_>],
    ) {
        let named: Vec<_> = parameters.iter().filter(|parameter| parameter.has_name()).collect();
        if named.iter().any(|parameter| parameter.element.property(SEPARATOR).is_none()) {
            let message = "a parameter gets its `=`, which the plan lacks and JMeter leaves out";
            self.note_difference(sampler.element, message);
        }

        // Only a `PathKind::PathOrUrl` has a fallback origin. Its URL starts with a variable, and
        // that origin is used if the variable holds just a path.
        if request.fallback_origin.is_some()
            && !named.is_empty()
            && let Some(Piece::Placeholder(url_start)) = request.url.pieces().first().cloned()
        {
            let query = self.encode_query(request, sampler, &named);
            add_query_unless_whole_url(request, &url_start, &query);
        } else if let Some(fields) = unencoded_fields(&named)
            && is_grouped_by_name(&[&request.query[..], &fields].concat())
        {
            // The key `query` has one list of values for each name. That keeps the order here,
            // because equal names are adjacent.
            request.query.extend(fields);
        } else {
            let query = self.encode_query(request, sampler, &named);
            // This still makes entries of `query` if the text can be decoded without changing the
            // request. Otherwise, it moves the whole query into the URL.
            request.add_query(&query);
        }
    }

    /// Returns parameters as the text of a query, and notes where JMeter would differ.
    fn encode_query(
        &mut self,
        request: &Request,
        sampler: &HttpSampler<'_>,
        parameters: &[&Parameter<'_>],
    ) -> Text {
        let pairs = parameters.iter().map(|parameter| {
            let separator = parameter.element.property(SEPARATOR).map_or("=", Element::own_text);
            parameter.encoded_name().and(separator).and(parameter.encoded_value())
        });
        let query = Text::joined(pairs, "&");

        // JMeter encodes the spaces in the field "Path", but refuses those in parameters.
        if query.has_any_of(&REFUSED_CHARACTERS) || query.has_any_of(&[' ']) {
            self.note_difference(sampler.element, REFUSED_CHARACTER_NOTE);
        }
        if request.has_charset() && !is_ascii(&query) {
            self.note_difference(sampler.element, "a query is encoded as UTF-8");
        }
        query
    }
}

/// Encodes the spaces after the `?` of a path, as JMeter does, including those in variables.
fn encode_spaces_in_query(path: &Text) -> Text {
    let (path, query) = path.split_once('?');
    let Some(mut query) = query else { return path };

    for expr in query.placeholders_mut().filter(|expr| !is_generated_ascii(expr)) {
        *expr = format!("{}.replace(\" \", \"%20\")", stringified(expr));
    }
    path.and("?").and(query.map_literals(|literal| literal.replace(' ', "%20").as_str().into()))
}

/// Returns the parameters as fields, if all have a literal name and none is already encoded.
fn unencoded_fields(parameters: &[&Parameter<'_>]) -> Option<Fields> {
    let mut fields = Fields::new();
    for parameter in parameters {
        if !parameter.needs_encoding {
            return None;
        }
        fields.push((parameter.name.as_literal()?.to_owned(), parameter.value.clone()));
    }
    Some(fields)
}

/// Appends an expression that adds the query only if `url_start` does not give a whole URL.
fn add_query_unless_whole_url(request: &mut Request, url_start: &str, query: &Text) {
    // The query from the field "Path" is always sent, and must stay in front.
    let mut url = std::mem::take(&mut request.url);
    let query_of_path = std::mem::take(&mut request.query);
    if !query_of_path.is_empty() {
        url = url.and("?").and(encoded_fields(&query_of_path));
    }

    let is_whole_url = format!("{}.matches(\"^https?://\")", stringified(url_start));
    let separator = format!("({}.contains(\"?\") ? \"&\" : \"?\")", url.string_expression());
    let suffix = format!("{is_whole_url} ? \"\" : {separator} + {}", query.string_expression());
    request.url = url.and(Text::placeholder(suffix));
}
