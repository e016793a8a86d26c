//! URLs with placeholders. A value may add segments and parameters, but it never removes or cuts
//! off a part of what the test wrote.

mod base;

use std::fmt::{Display, Write as _};
use std::ops::Range;

use hyperscale_expr::{EvalError, Evaluate as _, Scope};
use hyperscale_plan::expr::{Expr, Piece, Template, Var};
use url::Url;

use crate::http::options::ClientRules;
pub use crate::url_template::base::BaseUrl;
use crate::url_template::base::ResolveError;

/// Fills in the placeholders of a URL.
///
/// # Errors
///
/// If a placeholder has no value, or the result would not be sent as it is.
pub(crate) fn render(
    template: &Template,
    base: Option<&BaseUrl>,
    scope: &mut dyn Scope,
) -> Result<Url, EvalError> {
    render_with_rules(ClientRules::Browser, template, base, scope)
}

/// Like [`render`], but can imitate another tool, for tests that were imported from it. `base`
/// comes from the test's target, and applies only if the rendered URL is relative.
pub(crate) fn render_with_rules(
    rules: ClientRules,
    template: &Template,
    base: Option<&BaseUrl>,
    scope: &mut dyn Scope,
) -> Result<Url, EvalError> {
    let mut url = UrlBuilder { text: String::new(), dotted_values: Vec::new(), is_unchanged: true };

    for (index, piece) in template.0.iter().enumerate() {
        let expr = match piece {
            Piece::Text(fixed) => {
                url.text.push_str(fixed);
                continue;
            }
            Piece::Placeholder(expr) => expr,
        };

        // The value is written in place, because most values need no escaping. Writing to a
        // string cannot fail.
        let start = url.text.len();
        write!(url.text, "{}", expr.eval(scope)?).unwrap_or_default();
        if rules == ClientRules::Jmeter
            && is_refused_by_java(&url.text[..start], &url.text[start..])
        {
            return Err(invalid(&"a value contains a character that JMeter refuses"));
        }

        // Other tools do not escape a `#`, so the rest of the URL becomes an unsent fragment.
        let has_fragment = rules != ClientRules::Browser && url.cut_fragment(start);
        if url.text[start..].contains(is_special) {
            url.escape_value(start, expr, &template.0[index + 1..])?;
        }
        if has_fragment {
            break;
        }
    }

    url.parse(base)
}

/// The part of a URL that has been rendered so far.
struct UrlBuilder {
    text: String,
    /// The ranges of the values in `text` that could form a segment `.` or `..`.
    dotted_values: Vec<Range<usize>>,
    /// Whether escaping has left all values as they were. Only then may an error show the text,
    /// because an altered secret would not be recognized and masked.
    is_unchanged: bool,
}

impl UrlBuilder {
    /// Ends the text at the first `#` from `start` on, and returns whether there was one.
    fn cut_fragment(&mut self, start: usize) -> bool {
        let Some(offset) = self.text[start..].find('#') else { return false };
        self.text.truncate(start + offset);
        true
    }

    /// Checks and escapes the value of `expr`, which is the text from `start` on. `following` is
    /// the rest of the template.
    fn escape_value(
        &mut self,
        start: usize,
        expr: &Expr,
        following: &[Piece],
    ) -> Result<(), EvalError> {
        let original = self.text.split_off(start);
        // Before the path, a value is a URL, a host, or a whole path rather than a piece of data.
        let is_address = !has_reached_path(&self.text);
        let is_link = is_address && is_from_response(expr);

        // Browsers drop the blanks around an address, and never send the fragment of a link. In any
        // other address, a `#` may be meant as data, so it is not dropped silently.
        let value = if is_address { original.trim_ascii() } else { &original };
        let value = if is_link { value.split('#').next().unwrap_or_default() } else { value };
        if value.contains(|c: char| c.is_ascii_control()) {
            return Err(invalid(&"a value contains a line break or another control character"));
        }
        if is_address && value.contains('#') {
            return Err(invalid(&"a value contains `#`; fragments are never sent"));
        }

        self.push_escaped(value, following);
        self.is_unchanged &= self.text[start..] == original;
        // A link may use `..`, as in a browser. A dot can also be written as `%2e`.
        if !is_link && value.contains(['.', '%']) {
            self.dotted_values.push(start..self.text.len());
        }
        Ok(())
    }

    fn push_escaped(&mut self, value: &str, following: &[Piece]) {
        let text = &mut self.text;
        let mut in_query = text.contains('?');
        for c in value.chars() {
            match c {
                '#' => text.push_str("%23"),
                ' ' => text.push_str("%20"),
                // In a path, the parser would turn a backslash into a slash.
                '\\' if !in_query => text.push_str("%5C"),
                '?' if !in_query && continues_path(following) => text.push_str("%3F"),
                _ => {
                    in_query |= c == '?';
                    text.push(c);
                }
            }
        }
    }

    /// Parses the finished text. A relative URL is resolved against `base`.
    fn parse(&self, base: Option<&BaseUrl>) -> Result<Url, EvalError> {
        let text = &self.text;
        if self.dotted_values.iter().any(|value| has_dot_segment(text, value)) {
            return Err(invalid(&"a value is the segment `.` or `..`, which would be removed"));
        }

        let url = match (Url::parse(text), base) {
            (Err(url::ParseError::RelativeUrlWithoutBase), Some(base)) => base.join(text),
            (parsed, _) => parsed.map_err(ResolveError::Syntax),
        };
        let url = url.map_err(|cause| {
            // An `@` may follow a password, which must not be shown.
            if self.is_unchanged && !text.contains('@') {
                EvalError(format!("invalid URL `{text}`: {cause}"))
            } else {
                invalid(&cause)
            }
        })?;

        if !url.username().is_empty() || url.password().is_some() {
            return Err(EvalError("the URL contains credentials; use `auth`".to_owned()));
        }
        Ok(url)
    }
}

fn invalid(cause: &dyn Display) -> EvalError {
    EvalError(format!("invalid URL: {cause}"))
}

/// Whether the URL parser might drop a character, or let it change the structure of the URL.
#[inline]
fn is_special(c: char) -> bool {
    c <= ' ' || "#\\?.%\u{7f}".contains(c)
}

/// Whether the rest of a template adds a path segment or starts the query. A value before it must
/// then stay within the path.
fn continues_path(following: &[Piece]) -> bool {
    following.iter().any(|piece| match piece {
        Piece::Text(fixed) => fixed.starts_with('/') || fixed.contains('?'),
        Piece::Placeholder(_) => false,
    })
}

/// Whether a value can come from a response, because it reads a VU's own variable, such as a
/// capture, or a published value.
fn is_from_response(expr: &Expr) -> bool {
    matches!(expr, Expr::Var(Var::Local(_) | Var::Published(..)))
        || expr.children().into_iter().any(is_from_response)
}

/// Whether a URL that begins like this has reached its path.
fn has_reached_path(text: &str) -> bool {
    text.split_once("://").map_or(text, |(_, rest)| rest).contains(['/', '?'])
}

/// Whether Java refuses a URL for this value, which follows `before`. JMeter encodes only the
/// spaces of a path.
fn is_refused_by_java(before: &str, value: &str) -> bool {
    if value.contains(['"', '<', '>', '\\', '^', '`', '{', '|', '}'])
        || !value.split('%').skip(1).all(starts_with_hex_pair)
    {
        return true;
    }
    if before.contains('?') {
        return value.contains(' ');
    }

    // Brackets are allowed in the host and in the query.
    let path = value.split_once('?').map_or(value, |(path, _)| path);
    path.contains(['[', ']']) && has_reached_path(before)
}

fn starts_with_hex_pair(text: &str) -> bool {
    text.get(..2).is_some_and(|pair| pair.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Whether the range `value` of a URL overlaps a path segment `.` or `..`.
fn has_dot_segment(text: &str, value: &Range<usize>) -> bool {
    const DOT_SEGMENTS: [&str; 6] = [".", "..", "%2e", "%2e%2e", ".%2e", "%2e."];

    let before_query = text.split('?').next().unwrap_or_default();
    let mut start = 0;
    for segment in before_query.split('/') {
        let end = start + segment.len();
        let overlaps = start < value.end && value.start < end;
        if overlaps && DOT_SEGMENTS.iter().any(|dots| segment.eq_ignore_ascii_case(dots)) {
            return true;
        }
        start = end + 1;
    }
    false
}

#[cfg(test)]
mod tests;
