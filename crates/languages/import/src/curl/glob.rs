//! The sets and ranges with which one URL stands for several: `/{a,b}/[1-3]`.

use crate::model::REQUESTS_MAX;
use crate::text::{Piece, Text};

/// The values of `1-10`, `01-10:3` or `a-f`.
fn range(inside: &str) -> Option<Vec<String>> {
    let (ends, step) = inside.split_once(':').unwrap_or((inside, "1"));
    let ((first, last), step) = (ends.split_once('-')?, step.parse().ok().filter(|it| *it > 0)?);
    let all: Vec<String> = match (first.as_bytes(), last.as_bytes()) {
        ([from], [to]) if from.is_ascii_alphabetic() && to.is_ascii_alphabetic() => {
            (*from..=*to).step_by(step).map(|it| char::from(it).into()).collect()
        }
        _ => {
            let width = if first.starts_with('0') { first.len() } else { 0 };
            let numbers = (first.parse::<u64>().ok()?..=last.parse().ok()?).step_by(step);
            numbers.take(REQUESTS_MAX + 1).map(|it| format!("{it:0width$}")).collect()
        }
    };
    (!all.is_empty()).then_some(all)
}

/// Takes a character, a set, or a range from the start of a text.
fn choices(rest: &mut &str) -> Option<Vec<String>> {
    let mut chars = rest.chars();
    let all = match chars.next()? {
        '\\' if chars.as_str().starts_with(['[', ']', '{', '}']) => vec![chars.next()?.into()],
        '[' => {
            let (inside, after) = chars.as_str().split_once(']')?;
            chars = after.chars();
            match inside.is_empty() || inside.parse::<std::net::Ipv6Addr>().is_ok() {
                true => vec![format!("[{inside}]")],
                false => range(inside)?,
            }
        }
        '{' => {
            let mut all = vec![String::new()];
            loop {
                match chars.next()? {
                    '}' if all != [""] => break all,
                    '{' | '}' | '[' | ']' => return None,
                    ',' => all.push(String::new()),
                    '\\' => all.last_mut()?.push(chars.next()?),
                    c => all.last_mut()?.push(c),
                }
            }
        }
        ']' | '}' => return None,
        c => vec![c.into()],
    };
    *rest = chars.as_str();
    Some(all)
}

/// `None` for a pattern that curl refuses, or with more URLs than a test has requests.
pub(super) fn expand(url: &Text) -> Option<Vec<Text>> {
    let mut all = vec![Text::default()];
    for piece in url.pieces() {
        let Piece::Literal(fixed) = piece else {
            all.iter_mut().for_each(|it| it.push(piece.clone()));
            continue;
        };
        let mut rest = fixed.as_str();
        while !rest.is_empty() {
            match &choices(&mut rest)?[..] {
                [one] => all.iter_mut().for_each(|it| it.push_str(one)),
                many if many.len() * all.len() > REQUESTS_MAX => return None,
                many => {
                    let with_each = |it: &Text| -> Vec<Text> {
                        many.iter().map(|choice| it.clone().and(choice.as_str())).collect()
                    };
                    all = all.iter().flat_map(with_each).collect();
                }
            }
        }
    }
    Some(all)
}
