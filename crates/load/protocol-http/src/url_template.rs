//! URLs with placeholders. A value may add segments and parameters, but it never removes or cuts
//! off a part of what the test wrote.

use std::ops::Range;

use hyperscale_expr::{EvalError, Evaluate as _, Scope};
use hyperscale_plan::expr::{Expr, Piece, Template, Var};
use url::Url;

use crate::http::options::Like;

/// The base URL for a URL that begins with a placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Base {
    /// The value is a link of a response: `/` is the root of this URL's server.
    Link(String),
    /// The value is a path below this URL, like a fixed one.
    Target(String),
}

impl Base {
    /// The form in a plan. A trailing `/` marks a target, because earlier releases know only links.
    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::Link(url) => url.clone(),
            Self::Target(url) => format!("{url}/"),
        }
    }

    pub(crate) fn of_text(text: String) -> Self {
        text.strip_suffix('/').map(str::to_owned).map_or(Self::Link(text), Self::Target)
    }

    fn join(&self, text: &str) -> Result<Url, String> {
        let (Self::Link(base) | Self::Target(base)) = self;
        let url = Url::parse(base).map_err(|error| error.to_string())?;
        let path = url.path().trim_end_matches('/');
        let has_path = text
            .strip_prefix(path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
        let joined = match self {
            _ if has_path || path.is_empty() || text.starts_with("//") || text.starts_with('?') => {
                url.join(text)
            }
            Self::Target(_) => {
                Url::parse(&format!("{base}/{}", text.strip_prefix('/').unwrap_or(text)))
            }
            Self::Link(_) if text.starts_with('/') => url.join(text),
            Self::Link(_) => {
                return Err("it is relative to a page, which is not known here".to_owned());
            }
        };
        joined.map_err(|error| error.to_string())
    }
}

/// Whether a value can come from a response.
fn is_from_response(expr: &Expr) -> bool {
    matches!(expr, Expr::Var(Var::Local(_) | Var::Published(..)))
        || expr.children().into_iter().any(is_from_response)
}

/// Whether a URL that begins like this has reached its path.
fn has_reached_path(text: &str) -> bool {
    text.split_once("://").map_or(text, |(_, rest)| rest).contains(['/', '?'])
}

/// Fills in the placeholders of a URL.
///
/// # Errors
///
/// If a placeholder has no value, or the result would not be sent as it is.
pub(crate) fn render(
    template: &Template,
    base: Option<&Base>,
    scope: &mut dyn Scope,
) -> Result<Url, EvalError> {
    render_like(Like::Browser, template, base, scope)
}

/// Whether Java refuses a URL for this value, which follows `before`. JMeter encodes only the
/// spaces of a path.
fn is_refused_by_java(before: &str, value: &str) -> bool {
    let is_escape =
        |it: &str| it.get(..2).is_some_and(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
    let (in_path, in_query) = if before.contains('?') {
        ("", value)
    } else {
        value.split_once('?').unwrap_or((value, ""))
    };
    value.contains(['"', '<', '>', '\\', '^', '`', '{', '|', '}'])
        || !value.split('%').skip(1).all(is_escape)
        || (in_path.contains(['[', ']']) && has_reached_path(before))
        || (before.contains('?') && in_query.contains(' '))
}

/// Like [`render`], by the rules of a client.
pub(crate) fn render_like(
    like: Like,
    template: &Template,
    base: Option<&Base>,
    scope: &mut dyn Scope,
) -> Result<Url, EvalError> {
    let mut text = String::new();
    let mut is_cut = false;
    // Ranges of values that could form a dot segment.
    let mut dotted: Vec<Range<usize>> = Vec::new();
    // Only text that is unchanged is shown: secrets in it can still be masked.
    let mut is_unchanged = true;
    let invalid = |why: &str| EvalError(format!("invalid URL: {why}"));
    for (at, piece) in template.0.iter().enumerate() {
        let expr = match piece {
            _ if is_cut => break,
            Piece::Text(fixed) => {
                text.push_str(fixed);
                continue;
            }
            Piece::Placeholder(expr) => expr,
        };
        let (start, later) = (text.len(), &template.0[at + 1..]);
        std::fmt::Write::write_fmt(&mut text, format_args!("{}", expr.eval(scope)?))
            .unwrap_or_default();
        if like != Like::Browser {
            if like == Like::Jmeter && is_refused_by_java(&text[..start], &text[start..]) {
                return Err(invalid("a value contains a character that JMeter refuses"));
            }
            if let Some(fragment) = text[start..].find('#') {
                text.truncate(start + fragment);
                is_cut = true;
            }
        }
        if !text[start..].contains(|c: char| c <= ' ' || "#\\?.%\u{7f}".contains(c)) {
            continue;
        }
        let written = text.split_off(start);
        let is_whole = !has_reached_path(&text);
        let is_link = is_whole && is_from_response(expr);
        // Browsers drop the blanks around a link, and never send its fragment.
        let value = if is_whole { written.trim_ascii() } else { &written };
        let value = if is_link { value.split('#').next().unwrap_or_default() } else { value };
        if value.contains(|c: char| c.is_ascii_control()) {
            return Err(invalid("a value contains a line break or another control character"));
        }
        if is_whole && value.contains('#') {
            return Err(invalid("a value contains `#`; fragments are never sent"));
        }
        let has_path_later = || {
            let fixed = |piece: &Piece| matches!(piece, Piece::Text(fixed) if fixed.starts_with('/') || fixed.contains('?'));
            later.iter().any(fixed)
        };
        let mut in_query = text.contains('?');
        for c in value.chars() {
            match c {
                '#' => text.push_str("%23"),
                ' ' => text.push_str("%20"),
                '\\' if !in_query => text.push_str("%5C"),
                '?' if !in_query && has_path_later() => text.push_str("%3F"),
                _ => {
                    in_query |= c == '?';
                    text.push(c);
                }
            }
        }
        is_unchanged &= text[start..] == written;
        if !is_link && value.contains(['.', '%']) {
            dotted.push(start..text.len());
        }
    }
    if dotted.iter().any(|value| has_dot_segment(&text, value)) {
        return Err(invalid("a value is the segment `.` or `..`, which would be removed"));
    }
    let url = match (Url::parse(&text), base) {
        (Err(url::ParseError::RelativeUrlWithoutBase), Some(base)) => base.join(&text),
        (parsed, _) => parsed.map_err(|error| error.to_string()),
    };
    let url = url.map_err(|why| match is_unchanged && !text.contains('@') {
        true => EvalError(format!("invalid URL `{text}`: {why}")),
        false => invalid(&why),
    })?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(EvalError("the URL contains credentials; use `auth`".to_owned()));
    }
    Ok(url)
}

/// Whether a segment of the path that a value is part of is `.` or `..`.
fn has_dot_segment(text: &str, value: &Range<usize>) -> bool {
    let mut start = 0;
    text.split('?').next().unwrap_or_default().split('/').any(|segment| {
        let place = start..start + segment.len();
        start = place.end + 1;
        let is = |dots: &&str| segment.eq_ignore_ascii_case(dots);
        place.start < value.end
            && value.start < place.end
            && [".", "..", "%2e", "%2e%2e", ".%2e", "%2e."].iter().any(is)
    })
}

#[cfg(test)]
mod tests;
