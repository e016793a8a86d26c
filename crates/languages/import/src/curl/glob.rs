//! Expands the sets and ranges with which one URL stands for several: `/{a,b}/[1-3]`.
//!
//! All functions return `None` for a pattern that curl rejects.

use std::net::Ipv6Addr;
use std::str::Chars;

use crate::model::REQUESTS_MAX;
use crate::text::{Piece, Text};

/// Returns the URLs in the order in which curl requests them. Also returns `None` if there are more
/// than a test can have requests.
pub(super) fn expand(pattern: &Text) -> Option<Vec<Text>> {
    let mut urls = vec![Text::default()];

    for piece in pattern.pieces() {
        let Piece::Literal(literal) = piece else {
            for url in &mut urls {
                url.push(piece.clone());
            }
            continue;
        };

        let mut chars = literal.chars();
        while !chars.as_str().is_empty() {
            let alternatives = read_alternatives(&mut chars)?;
            if urls.len() * alternatives.len() > REQUESTS_MAX {
                return None;
            }
            urls = combine(urls, &alternatives);
        }
    }
    Some(urls)
}

/// Returns each prefix followed by each alternative.
fn combine(mut prefixes: Vec<Text>, alternatives: &[String]) -> Vec<Text> {
    // This is the case for every plain character, so it must not copy the prefixes.
    if let [only] = alternatives {
        for prefix in &mut prefixes {
            prefix.push_str(only);
        }
        return prefixes;
    }

    let mut combined = Vec::new();
    for prefix in &prefixes {
        for alternative in alternatives {
            combined.push(prefix.clone().and(alternative.as_str()));
        }
    }
    combined
}

/// Reads a character, a set, or a range, and returns the texts that it stands for.
fn read_alternatives(chars: &mut Chars<'_>) -> Option<Vec<String>> {
    match chars.next()? {
        '\\' if chars.as_str().starts_with(['[', ']', '{', '}']) => {
            Some(vec![chars.next()?.into()])
        }
        '[' => {
            let (inside, after) = chars.as_str().split_once(']')?;
            *chars = after.chars();

            let is_literal = inside.is_empty() || inside.parse::<Ipv6Addr>().is_ok();
            if is_literal { Some(vec![format!("[{inside}]")]) } else { expand_range(inside) }
        }
        '{' => read_set(chars),
        ']' | '}' => None,
        c => Some(vec![c.into()]),
    }
}

/// Reads the `a,b}` after an opening brace. A set can be neither empty nor nested.
fn read_set(chars: &mut Chars<'_>) -> Option<Vec<String>> {
    let mut members = vec![String::new()];
    loop {
        match chars.next()? {
            '}' if members != [""] => return Some(members),
            '{' | '}' | '[' | ']' => return None,
            ',' => members.push(String::new()),
            '\\' => members.last_mut()?.push(chars.next()?),
            c => members.last_mut()?.push(c),
        }
    }
}

/// Returns the values of a range such as `1-10`, `a-f`, or, with padding and a step, `01-10:3`.
fn expand_range(range: &str) -> Option<Vec<String>> {
    let (bounds, step) = range.split_once(':').unwrap_or((range, "1"));
    let (first, last) = bounds.split_once('-')?;
    let step = step.parse().ok().filter(|step| *step > 0)?;

    let values: Vec<String> = match (first.as_bytes(), last.as_bytes()) {
        (&[first], &[last]) if first.is_ascii_alphabetic() && last.is_ascii_alphabetic() => {
            (first..=last).step_by(step).map(|letter| char::from(letter).into()).collect()
        }
        _ => {
            let width = if first.starts_with('0') { first.len() } else { 0 };
            let numbers = (first.parse::<u64>().ok()?..=last.parse().ok()?).step_by(step);
            // One value beyond the limit is enough for `expand` to reject a huge range.
            numbers.take(REQUESTS_MAX + 1).map(|number| format!("{number:0width$}")).collect()
        }
    };
    (!values.is_empty()).then_some(values)
}
