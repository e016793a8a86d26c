//! Describes where a redirect has led, without the parts of the URL that differ between VUs.

use url::Url;

use super::varying::VaryingValues;
use crate::expression::string_literal;
use crate::names::{is_id_name, is_number, is_secret, is_token_name, looks_random, numbered_word};

const ANY_SEGMENT: &str = "[^/?]+";
/// A longer number may be a hexadecimal ID that has no letter by chance.
const COUNTER_DIGITS_MAX: usize = 5;
const ROUTES_MAX: usize = 3;
/// Parameters whose values can look like words, but belong to an account or to one login.
const PERSONAL_PARAMETERS: [&str; 7] =
    ["code", "lang", "language", "locale", "state", "user", "username"];
const NO_ERROR_PARAMETER: &str = r#"!url.matches("[?&][^=&]*(error|fail)")"#;

pub(super) struct Destination {
    /// The path for the name of a check, with `*` for each segment that varies.
    pub(super) label: String,
    path_pattern: String,
    /// The parameters that select a page, such as `action=edit`.
    routes: Vec<String>,
}

impl Destination {
    pub(super) fn new(url: &str, varying: &VaryingValues) -> Option<Self> {
        let url = Url::parse(url).ok()?;

        let mut labels = Vec::new();
        let mut patterns = Vec::new();
        // A semicolon starts parameters such as `;jsessionid=…`.
        for segment in url.path().split(';').next()?.split('/') {
            let wildcard = wildcard_for(segment, varying);
            labels.push(if wildcard.is_some() { "*" } else { segment });
            patterns.push(wildcard.unwrap_or_else(|| regex::escape(segment).replace("\\-", "-")));
        }

        let parameters = url.query().unwrap_or_default().split('&');
        let routes = parameters.filter(|parameter| is_route(parameter, varying));
        Some(Self {
            label: labels.join("/"),
            path_pattern: patterns.join("/"),
            routes: routes.take(ROUTES_MAX).map(str::to_owned).collect(),
        })
    }

    pub(super) fn path_condition(&self) -> String {
        // The target may add a prefix to the path, but a path without words would then match any
        // other. Neither start matches within a query, as in `/login?next=/notes`.
        let has_word = self.label.contains(char::is_alphabetic);
        let start = if has_word { "^[^?]*" } else { "^https?://[^/]+" };

        let pattern = format!("{start}{}($|[?;#])", self.path_pattern);
        format!("url.matches({})", string_literal(&pattern))
    }

    /// Returns conditions on the path and the query. `origin` is the page that the user came from.
    pub(super) fn conditions(&self, origin: Option<&Self>) -> Vec<String> {
        let mut conditions = vec![self.path_condition()];
        conditions.extend(self.routes.iter().map(|route| route_condition(route)));

        // With the same path, only the query shows that a refusal has led back to the form.
        if let Some(origin) = origin.filter(|origin| origin.path_pattern == self.path_pattern) {
            let left_behind = origin.routes.iter().filter(|route| !self.routes.contains(route));
            conditions.extend(left_behind.map(|route| format!("!{}", route_condition(route))));
            conditions.push(NO_ERROR_PARAMETER.to_owned());
        }
        conditions
    }
}

fn route_condition(route: &str) -> String {
    format!("url.contains({})", string_literal(route))
}

/// Returns the pattern for a segment of a path, or `None` if the segment is the same for all VUs.
fn wildcard_for(segment: &str, varying: &VaryingValues) -> Option<String> {
    // Digits tell `/issues/7` from `/issues/new`, where a refusal leads.
    if is_number(segment) && segment.len() <= COUNTER_DIGITS_MAX {
        return Some("[0-9]+".to_owned());
    }
    if varying.occur_in(segment) || looks_random(segment) {
        return Some(ANY_SEGMENT.to_owned());
    }
    if let Some((word, _number)) = numbered_word(segment) {
        return Some(format!("{word}[0-9]+"));
    }

    let is_handle = segment.starts_with(['@', '~']);
    (is_handle || segment.contains(|c: char| c.is_ascii_digit())).then(|| ANY_SEGMENT.to_owned())
}

fn is_route(parameter: &str, varying: &VaryingValues) -> bool {
    let Some((name, value)) = parameter.split_once('=') else { return false };
    let is_personal = is_secret(name)
        || is_token_name(name)
        || is_id_name(name)
        || PERSONAL_PARAMETERS.contains(&name);

    let value = value.replace("%2F", "/").replace("%3A", ":");
    let is_word = !value.is_empty()
        && value.chars().all(|c| c.is_ascii_alphabetic() || "_-./:".contains(c))
        && !looks_random(&value);
    is_word && !is_personal && !varying.occur_in(&value)
}
