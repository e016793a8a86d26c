//! Finds the origin that most requests go to, and makes their URLs relative to it.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::Test;
use crate::request::Auth;
use crate::step::Step;
use crate::text::{CLOSE, OPEN, Piece, Text, as_text};

/// Target for an input that names none: the address of `hyperscale target`.
const FALLBACK: &str = "http://127.0.0.1:8080";
/// Stands for an origin that the input does not name, until the target is known.
const GUESSED: &str = "http://guessed.invalid";
/// The environment variable that holds the target.
pub(crate) const TARGET: &str = "TEST_TARGET";
/// Maximum nesting of variables that is resolved.
const DEPTH_MAX: usize = 8;

/// Splits a URL into its origin and the rest.
fn at_path(url: &Text) -> (Text, Text) {
    let scheme = url.start().find("://").map_or(0, |at| at + 3);
    let (rest, query) = url.after(scheme).split_once('?');
    let (host, path) = rest.split_once('/');
    let path = Text::from("/").and(path.unwrap_or_default());
    (
        Text::from(&url.start()[..scheme]).and(host),
        query.into_iter().fold(path, |path, it| path.and("?").and(it)),
    )
}

impl Test<'_> {
    /// The value of an expression that is a variable with a value, or an environment variable with
    /// a default.
    fn constant(&self, expr: &str) -> Option<Text> {
        if let Some(name) = expr.strip_prefix("env.") {
            let (_, default) = self.env.iter().find(|(known, _)| known == name)?;
            return (default != crate::model::UNKNOWN).then(|| default.as_str().into());
        }
        self.variables.get(expr.strip_prefix(OPEN)?.strip_suffix(CLOSE)?).cloned()
    }

    /// Substitutes the variables in the origin of a URL.
    pub(crate) fn with_origin(&self, mut url: Text, assigned: &BTreeSet<String>) -> Text {
        for _ in 0..DEPTH_MAX {
            let Some(Piece::Value(expr)) =
                at_path(&url).0.pieces().iter().find(|it| matches!(it, Piece::Value(_))).cloned()
            else {
                break;
            };
            let Some(value) = self.constant(&expr).filter(|_| !assigned.contains(&expr)) else {
                break;
            };
            let start = Text::from(url.start());
            let rest: Text =
                url.after(url.start().len()).pieces().iter().skip(1).cloned().collect();
            url = start.and(value).and(rest);
        }
        url
    }
}

pub(crate) fn origin_of(written: &str) -> Option<String> {
    let whole =
        if written.contains("://") { written.to_owned() } else { format!("http://{written}") };
    let origin = url::Url::parse(&whole).ok()?.origin();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:/[]".contains(c);
    origin.is_tuple().then(|| origin.ascii_serialization()).filter(|it| it.chars().all(is_plain))
}

/// An origin that `--target` does not replace is a difference only for a user who has given one.
pub(crate) fn note_other(test: &mut Test<'_>, origin: &str, what: &str) {
    match test.options.target {
        Some(_) => test.report.note_target(origin, what),
        None => test.report.remark(origin, what),
    }
}

pub(crate) fn find_target(test: &mut Test<'_>) {
    let mut assigned = BTreeSet::new();
    test.each_step(|_, step| {
        step.assigned(&mut |name| _ = assigned.insert(crate::text::variable(name)))
    });
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut is_guessed = false;
    test.each_step(|test, step| {
        let Some(request) = step.request() else { return };
        let url =
            test.with_origin(request.base.as_ref().unwrap_or(&request.url).clone(), &assigned);
        let (origin, path) = at_path(&url);
        if origin
            .pieces()
            .iter()
            .any(|it| matches!(it, Piece::Value(expr) if assigned.contains(expr)))
        {
            return;
        }
        let known = origin.as_fixed().and_then(origin_of);
        is_guessed |= known.is_none();
        let origin = known.unwrap_or_else(|| GUESSED.to_owned());
        if let Some(base) = &mut request.base {
            *base = origin.as_str().into();
        } else {
            // The value of a variable may include a query.
            let query = std::mem::take(&mut request.query);
            request.set_url(&Text::from(origin.as_str()).and(path));
            request.query.extend(query);
        }
        *counts.entry(origin).or_default() += 1;
    });
    counts.remove(GUESSED);
    // A recording knows its site.
    let site = std::mem::take(&mut test.target);
    let main = counts.iter().rev().max_by_key(|(origin, count)| (**origin == site, **count));
    let main = main.map_or(FALLBACK, |(origin, _)| origin);
    test.target = test.options.target.unwrap_or(main).trim_end_matches('/').to_owned();
    if is_guessed && !counts.is_empty() {
        test.report.note_target(
            "",
            "the input does not say where some requests go, so they go to the target",
        );
    } else if is_guessed && test.options.target.is_none() {
        let what = format!(
            "the input does not say where its requests go, so they go to {FALLBACK}; use --target"
        );
        test.report.note_target("", &what);
    }
    for other in counts.keys().filter(|origin| *origin != main) {
        note_other(test, other, "requests also go to another origin than the target");
    }
    test.each_step(|test, step| {
        let is_socket = matches!(step, Step::Socket(..));
        let Some(request) = step.request() else { return };
        for url in [&mut request.url]
            .into_iter()
            .chain(&mut request.base)
            .filter(|it| it.start().starts_with(GUESSED))
        {
            *url = Text::from(main).and(url.after(GUESSED.len()));
        }
        let is_below = |text: &Text| {
            text.start().strip_prefix(main).is_some_and(|it| it.is_empty() || it.starts_with('/'))
        };
        if let Some(base) = request.base.take().filter(|base| !is_below(base)) {
            let Some(Piece::Value(start)) = request.url.pieces().first() else { return };
            let (start, base) = (as_text(start), base.as_string());
            let slash = format!("({start}.startsWith(\"/\") ? \"\" : \"/\")");
            let origin = format!("{start}.matches(\"^https?://\") ? \"\" : {base} + {slash}");
            request.url = Text::value(origin).and(request.url.clone());
        } else if is_below(&request.url) {
            request.url = request.url.after(main.len());
        } else if is_socket && request.url.start().starts_with("http") {
            request.url = Text::from("ws").and(request.url.after("http".len()));
        }
        if let Some(Auth::Keys(_, keys)) = &mut request.auth
            && let Some((_, url)) = keys.iter_mut().find(|(name, _)| *name == "token_url")
        {
            let whole = test.with_origin(url.clone(), &assigned);
            if is_below(&whole) {
                *url = whole.after(main.len());
            } else if let Some(other) = at_path(&whole).0.as_fixed().and_then(origin_of) {
                note_other(test, &other, "tokens come from another origin than the target");
            }
        }
        let links =
            request.headers.iter_mut().filter(|(name, _)| name == "origin" || name == "referer");
        for (_, value) in links.filter(|(_, value)| is_below(value)) {
            *value = Text::value(format!("env.{TARGET}")).and(value.after(main.len()));
        }
    });
}
