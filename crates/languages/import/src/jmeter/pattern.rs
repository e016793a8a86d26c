//! JMeter's dialects of regular expressions and of JSONPath.

use hyperscale_expr::PatternKind;

use crate::expression::double_quoted;
use crate::text::Text;

/// Translates a Perl pattern. There, braces are literal unless they form a quantifier, any sign can
/// be escaped, and classes do not nest.
fn translated(perl: &str) -> String {
    let (mut out, mut rest, mut class_start) = (String::new(), perl, None);
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let counts = rest.split_once('}').map(|it| it.0).filter(|it| {
            it.starts_with(|c: char| c.is_ascii_digit())
                && it.bytes().all(|it| it.is_ascii_digit() || it == b',')
        });
        match (c, class_start) {
            ('\\', _) => {
                let next = rest.chars().next();
                rest = &rest[next.map_or(0, char::len_utf8)..];
                out.extend(next.filter(|it| it.is_ascii() && !"<>".contains(*it)).map(|_| '\\'));
                out.extend(next);
            }
            ('[', None) => {
                out.push(c);
                class_start = Some(out.len() + usize::from(rest.starts_with('^')));
            }
            (']', Some(start)) if start < out.len() => {
                out.push(c);
                class_start = None;
            }
            ('{', None) if let Some(counts) = counts => {
                out.extend(["{", counts, "}"]);
                rest = &rest[counts.len() + 1..];
            }
            ('{' | '}', _) | ('[' | '&' | '~', Some(_)) => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}

/// A pattern, with the variables in it. Fails if the engine does not support it.
pub(super) fn regex(perl: &Text) -> Result<Text, String> {
    let pattern = perl.map_literals(|it| translated(it).as_str().into());
    let Some(fixed) = pattern.as_literal() else { return Ok(pattern) };
    PatternKind::Regex.check(fixed).map_err(|why| format!("a pattern is not supported: {why}"))?;
    Ok(pattern)
}

/// A pattern that must match all of a text.
pub(super) fn whole(pattern: Text) -> Text {
    Text::from("^(?:").and(pattern).and(")$")
}

/// Translates a path of Jayway's library, which needs no `$`, and has any character in a name.
pub(super) fn json_path(written: &str) -> Result<String, String> {
    let written = written.trim();
    let mut rest = match written.strip_prefix('$') {
        Some(rest) => rest.to_owned(),
        None => format!(".{written}"),
    };
    let mut path = "$".to_owned();
    while let Some(after) = rest.strip_prefix('.') {
        let is_deep = after.starts_with('.');
        let after = after.trim_start_matches('.');
        let (name, after) = after.split_at(after.find(['.', '[']).unwrap_or(after.len()));
        let is_word = name == "*"
            || name.ends_with(')')
            || (!name.starts_with(char::is_numeric)
                && name.chars().all(|c| c.is_alphanumeric() || c == '_'));
        path.push_str(match () {
            () if is_deep => "..",
            () if is_word && !name.is_empty() => ".",
            () => "",
        });
        path.push_str(&if is_word {
            name.to_owned()
        } else {
            format!("[{}]", double_quoted(name))
        });
        let mut depth = 0;
        let brackets = after.find(|c| {
            depth += i32::from(c == '[') - i32::from(c == ']');
            c == '.' && depth == 0
        });
        let (brackets, after) = after.split_at(brackets.unwrap_or(after.len()));
        path.push_str(brackets);
        rest = after.to_owned();
    }
    path.push_str(&rest);
    PatternKind::Json.check(&path).map_err(|why| format!("a path is not supported: {why}"))?;
    Ok(path)
}

/// Whether a path finds at most one value.
pub(super) fn is_definite(path: &str) -> bool {
    hyperscale_expr::JsonPath::new(path).is_ok_and(|it| it.is_singular())
}
