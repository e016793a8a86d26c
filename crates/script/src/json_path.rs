//! The gjson paths of `res.json(path)`. As in k6, nothing is found in invalid JSON.
//!
//! Most paths, such as `items.0.id`, have only plain names and indexes, and take the fast way of
//! [`scan`]. The module [`walk`] evaluates the full syntax.

mod key;
#[cfg(test)]
mod key_tests;
mod modifier;
mod query;
mod syntax;
#[cfg(test)]
mod tests;
mod walk;

use std::borrow::Cow;

use hyperscale_document::json::{Json, JsonErrorKind, JsonIndex};

/// Limits on a path's steps, which are followed recursively, and on its copies of the body.
const STEPS_MAX: usize = 64;
const COPIES_MAX: usize = 256;
/// `@dig` can copy the body once for each level of its nesting.
const COPIES_OF_DIG: usize = 128;

/// What a path finds, as JSON.
pub(crate) fn find<'a>(text: &'a str, path: &str) -> Option<Cow<'a, str>> {
    match scan(text, path) {
        Scan::Finished(found) => found.map(Cow::Borrowed),
        Scan::Unsupported if syntax::is_json(text) => walk::evaluate(text, path),
        Scan::Unsupported => None,
    }
}

enum Scan<'a> {
    /// The value at the path, or `None` if there is none or the text is invalid.
    Finished(Option<&'a str>),
    /// The path is not plain, or the text exceeds the limits of [`JsonIndex`].
    Unsupported,
}

/// Follows a path of plain names and indexes, in one pass over the text.
fn scan<'a>(text: &'a str, path: &str) -> Scan<'a> {
    if !is_plain_path(path) {
        return Scan::Unsupported;
    }
    match JsonIndex::of(text) {
        Ok(index) => {
            Scan::Finished(follow(index.root(text), path).map(|found| &text[found.range()]))
        }
        Err(error) if error.kind == JsonErrorKind::Limit => Scan::Unsupported,
        Err(_invalid) => Scan::Finished(None),
    }
}

fn is_plain_path(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    path.split('.').all(|step| {
        let has_leading_zero = step.len() > 1 && step.starts_with('0');
        !step.is_empty() && !has_leading_zero && step.bytes().all(is_plain)
    })
}

/// Of several members with the same name, takes the first in which the rest of the path is found.
fn follow<'a>(json: Json<'a>, path: &str) -> Option<Json<'a>> {
    let (step, rest) = path.split_once('.').unwrap_or((path, ""));
    let next = |child| if rest.is_empty() { Some(child) } else { follow(child, rest) };
    if json.is_list() {
        let (_, item) = json.children().nth(step.parse().ok()?)?;
        return next(item);
    }
    json.children().filter(|(key, _)| key.is(step)).find_map(|(_, child)| next(child))
}

/// Whether a path is within the limits on steps and copies.
pub(crate) fn is_within_limits(path: &str) -> bool {
    let steps = path.matches(['.', '|', '[', '{', '(']).count();

    // Each step can multiply the output of the previous one. A list such as `[a,b]` can copy its
    // input once per entry.
    let copies = path.split(['[', '{']).map(|list| list.matches(',').count() + 1);
    // Escaping a text can double its length.
    let copies = copies.chain(path.matches("@tostr").map(|_| 2));
    let digs = path.split("@dig").skip(1).filter(|rest| !rest.starts_with(char::is_alphanumeric));
    let copies = copies.chain(digs.map(|_| COPIES_OF_DIG));

    steps <= STEPS_MAX && copies.fold(1, usize::saturating_mul) <= COPIES_MAX
}

/// Panics unless the fast scan agrees with the full evaluator, and with `serde_json` or `gjson`.
/// Returns whether the path found a value.
#[cfg(any(test, fuzzing))]
#[cfg_attr(not(fuzzing), expect(unreachable_pub, reason = "only the fuzzer imports it"))]
pub fn compare_with_libraries(text: &str, path: &str) -> bool {
    let is_valid = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let walked =
        if is_valid && is_within_limits(path) { Some(walk::evaluate(text, path)) } else { None };
    let Scan::Finished(scanned) = scan(text, path) else {
        let may_be_deep = text.matches(['[', '{']).count() > 128;
        assert!(may_be_deep || !is_plain_path(path), "not scanned: {text}");
        return walked.flatten().is_some();
    };
    assert_eq!(JsonIndex::of(text).is_ok(), is_valid, "{text}");
    assert!(walked.is_none_or(|walked| walked.as_deref() == scanned), "{path} in {text}");

    // Neither library is a complete oracle. `serde_json` takes the last of two equal names instead
    // of the first, and `gjson` takes some names for indexes.
    let parsed = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
    let pointer = format!("/{}", path.replace('.', "/"));
    let pointed = parsed(text).and_then(|all| all.pointer(&pointer).cloned());
    let is_pointed = scanned.and_then(parsed) == pointed;
    assert!(
        is_pointed || scanned.unwrap_or_default() == gjson::get(text, path).json(),
        "{path} in {text}"
    );
    scanned.is_some()
}
