//! Finds the origin that most requests go to, and makes their URLs relative to it.
//!
//! That *main origin* becomes the target of the test, unless `--target` replaces it. Requests to
//! other origins keep their absolute URLs, and the report lists those origins.
//!
//! Several functions take `assigned`, the references to all variables that steps set. The value of
//! such a variable is known only when the test runs, so its initial value is not substituted.

use std::collections::{BTreeMap, BTreeSet};

use crate::expression::{VARIABLE_END, VARIABLE_START, stringified, variable};
use crate::model::{Test, UNKNOWN_VALUE, Workflow};
use crate::request::{Auth, Request};
use crate::step::Step;
use crate::text::{Piece, Text};

/// Target for an input that names none: the address of `hyperscale target`.
pub(crate) const DEFAULT_TARGET: &str = "http://127.0.0.1:8080";
/// Stands for an origin that the input does not name, until the main origin is known.
const UNKNOWN_ORIGIN: &str = "http://guessed.invalid";
/// The environment variable that holds the target.
pub(crate) const TARGET_VARIABLE: &str = "TEST_TARGET";
/// Maximum number of variables substituted in one origin. Variables may refer to each other.
const SUBSTITUTIONS_MAX: usize = 8;

/// Chooses the target of a test, and rewrites the URLs that point at it.
pub(crate) fn find_target(test: &mut Test<'_>) {
    let assigned_names = test.workflows.iter_mut().flat_map(Workflow::assigned_variables);
    let assigned: BTreeSet<String> = assigned_names.map(|name| variable(&name)).collect();

    let origins = normalize_origins(test, &assigned);
    let main_origin = origins.main_origin(&test.target);
    test.target = test.options.target.unwrap_or(main_origin).trim_end_matches('/').to_owned();
    report_origins(test, &origins, main_origin);

    test.each_step(|test, step| make_step_relative(test, step, main_origin, &assigned));
}

/// Where the requests of a test go.
#[derive(Default)]
struct Origins {
    /// Number of requests to each known origin.
    requests: BTreeMap<String, usize>,
    /// Whether the input lacks the origin of some request.
    has_unknown: bool,
}

impl Origins {
    /// Returns the origin that the reader has proposed, if any request goes there: a recording
    /// knows its site. Otherwise, returns the origin with the most requests.
    fn main_origin(&self, proposed: &str) -> &str {
        // The last maximum wins, so reversing resolves ties in alphabetical order.
        let candidates = self.requests.iter().rev();
        let best = candidates.max_by_key(|&(origin, count)| (origin == proposed, count));
        best.map_or(DEFAULT_TARGET, |(origin, _)| origin)
    }
}

/// Rewrites the origin of each request in its canonical form, and counts the origins. An origin
/// that is computed while the test runs is left alone.
fn normalize_origins(test: &mut Test<'_>, assigned: &BTreeSet<String>) -> Origins {
    let mut origins = Origins::default();

    test.each_step(|test, step| {
        let Some(request) = step.http_request() else { return };
        let url = request.fallback_origin.as_ref().unwrap_or(&request.url).clone();
        let SplitUrl { origin, path } = split_url(&test.substitute_in_origin(url, assigned));
        if origin.placeholders().any(|expr| assigned.contains(expr)) {
            return;
        }

        let known_origin = origin.as_literal().and_then(origin_of);
        set_origin(request, known_origin.as_deref().unwrap_or(UNKNOWN_ORIGIN), path);
        match known_origin {
            Some(origin) => *origins.requests.entry(origin).or_default() += 1,
            None => origins.has_unknown = true,
        }
    });

    // The stand-in never becomes the target, even if the input itself names it.
    origins.requests.remove(UNKNOWN_ORIGIN);
    origins
}

fn set_origin(request: &mut Request, origin: &str, path: Text) {
    if let Some(fallback_origin) = &mut request.fallback_origin {
        *fallback_origin = origin.into();
        return;
    }

    // A substituted variable may have brought a query, which goes before the other parameters.
    let query = std::mem::take(&mut request.query);
    request.set_url(&Text::from(origin).and(path));
    request.query.extend(query);
}

/// Tells the user about requests whose origin is unknown or is not the main one.
fn report_origins(test: &mut Test<'_>, origins: &Origins, main_origin: &str) {
    if origins.has_unknown && !origins.requests.is_empty() {
        let message = "the input does not say where some requests go, so they go to the target";
        test.report.note_target("", message);
    } else if origins.has_unknown && test.options.target.is_none() {
        let message = format!(
            "the input does not say where its requests go, so they go to {DEFAULT_TARGET}; \
             use --target"
        );
        test.report.note_target("", &message);
    }

    for origin in origins.requests.keys().filter(|origin| *origin != main_origin) {
        note_other_origin(test, origin, "requests also go to another origin than the target");
    }
}

/// Reports an origin that `--target` does not replace. That is a difference only if the user has
/// given `--target`, and so expects the load to go there.
pub(crate) fn note_other_origin(test: &mut Test<'_>, origin: &str, message: &str) {
    match test.options.target {
        Some(_) => test.report.note_target(origin, message),
        None => test.report.remark(origin, message),
    }
}

/// Removes the main origin from the URLs in a step, so that they follow the test's target.
fn make_step_relative(
    test: &mut Test<'_>,
    step: &mut Step,
    main_origin: &str,
    assigned: &BTreeSet<String>,
) {
    let is_websocket = matches!(step, Step::WebSocket { .. });
    let Some(request) = step.http_request() else { return };
    replace_unknown_origin(request, main_origin);

    // Only a JMeter sampler, which has separate fields for its server and its path, can have a
    // fallback origin.
    if let Some(fallback_origin) = request.fallback_origin.take()
        && strip_origin(&fallback_origin, main_origin).is_none()
    {
        // The URL starts with a variable that holds a whole URL or a path. A path would go to the
        // target, but it belongs to the fallback origin.
        let Some(Piece::Placeholder(url_start)) = request.url.pieces().first() else { return };
        request.url = origin_unless_absolute(url_start, &fallback_origin).and(request.url.clone());
    } else if let Some(path) = strip_origin(&request.url, main_origin) {
        request.url = path;
    } else if is_websocket && request.url.literal_prefix().starts_with("http") {
        // Until here, a WebSocket has an HTTP URL, so that its origin can be compared with others.
        request.url = Text::from("ws").and(request.url.skip_bytes("http".len()));
    }

    make_token_url_relative(test, request, main_origin, assigned);
    point_headers_at_target(request, main_origin);
}

fn replace_unknown_origin(request: &mut Request, main_origin: &str) {
    for url in std::iter::once(&mut request.url).chain(&mut request.fallback_origin) {
        if url.literal_prefix().starts_with(UNKNOWN_ORIGIN) {
            *url = Text::from(main_origin).and(url.skip_bytes(UNKNOWN_ORIGIN.len()));
        }
    }
}

/// Returns a placeholder to put before the expression `url_start`. It is empty if that expression
/// gives an absolute URL. Otherwise it is the origin, with a slash if the path lacks one.
fn origin_unless_absolute(url_start: &str, origin: &Text) -> Text {
    let url_start = stringified(url_start);
    let origin = origin.string_expression();
    let slash = format!(r#"({url_start}.startsWith("/") ? "" : "/")"#);
    Text::placeholder(format!(r#"{url_start}.matches("^https?://") ? "" : {origin} + {slash}"#))
}

/// Makes the URL of an OAuth 2 token endpoint relative, or reports that it has another origin.
fn make_token_url_relative(
    test: &mut Test<'_>,
    request: &mut Request,
    main_origin: &str,
    assigned: &BTreeSet<String>,
) {
    let Some(Auth::Scheme { keys, .. }) = &mut request.auth else { return };
    let Some((_, token_url)) = keys.iter_mut().find(|(key, _)| *key == "token_url") else { return };

    let absolute = test.substitute_in_origin(token_url.clone(), assigned);
    if let Some(path) = strip_origin(&absolute, main_origin) {
        *token_url = path;
    } else if let Some(origin) = split_url(&absolute).origin.as_literal().and_then(origin_of) {
        note_other_origin(test, &origin, "tokens come from another origin than the target");
    }
}

/// The headers `origin` and `referer` must stay absolute, so they get the target's variable.
fn point_headers_at_target(request: &mut Request, main_origin: &str) {
    for (name, value) in &mut request.headers {
        if (name == "origin" || name == "referer")
            && let Some(path) = strip_origin(value, main_origin)
        {
            *value = Text::placeholder(format!("env.{TARGET_VARIABLE}")).and(path);
        }
    }
}

impl Test<'_> {
    /// Replaces the variables in the origin of a URL with their values, from left to right, up to
    /// the first one whose value is not known. Variables in the path stay.
    pub(crate) fn substitute_in_origin(&self, mut url: Text, assigned: &BTreeSet<String>) -> Text {
        for _ in 0..SUBSTITUTIONS_MAX {
            let origin = split_url(&url).origin;
            let Some(expr) = origin.placeholders().next() else { break };
            if assigned.contains(expr) {
                break;
            }
            let Some(value) = self.known_value(expr) else { break };

            let before = url.literal_prefix();
            let after: Text =
                url.skip_bytes(before.len()).pieces().iter().skip(1).cloned().collect();
            url = Text::from(before).and(value).and(after);
        }
        url
    }

    /// Returns the value of an expression that is a variable with an initial value, or an
    /// environment variable with a default.
    fn known_value(&self, expr: &str) -> Option<Text> {
        if let Some(name) = expr.strip_prefix("env.") {
            let default = self.env_default(name)?;
            return (default != UNKNOWN_VALUE).then(|| default.into());
        }

        let name = expr.strip_prefix(VARIABLE_START)?.strip_suffix(VARIABLE_END)?;
        self.variables.get(name).cloned()
    }
}

/// Returns the canonical origin of a URL, whose scheme defaults to `http`. Returns `None` if the
/// URL is invalid, or has an unusual host such as `{server}`.
pub(crate) fn origin_of(url: &str) -> Option<String> {
    let absolute = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let origin = url::Url::parse(&absolute).ok()?.origin();
    if !origin.is_tuple() {
        return None;
    }

    let origin = origin.ascii_serialization();
    let is_usual = origin.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:/[]".contains(c));
    is_usual.then_some(origin)
}

/// Returns the rest of a URL after the given origin, or `None` if the URL has another origin.
fn strip_origin(url: &Text, origin: &str) -> Option<Text> {
    let rest = url.literal_prefix().strip_prefix(origin)?;
    (rest.is_empty() || rest.starts_with('/')).then(|| url.skip_bytes(origin.len()))
}

struct SplitUrl {
    origin: Text,
    /// The path starts with a slash, and includes the query.
    path: Text,
}

fn split_url(url: &Text) -> SplitUrl {
    let host_start = url.literal_prefix().find("://").map_or(0, |index| index + "://".len());
    let (host_and_path, query) = url.skip_bytes(host_start).split_once('?');
    let (host, path) = host_and_path.split_once('/');

    let mut path = Text::from("/").and(path.unwrap_or_default());
    if let Some(query) = query {
        path = path.and("?").and(query);
    }
    SplitUrl { origin: Text::from(&url.literal_prefix()[..host_start]).and(host), path }
}
