//! The gjson paths of `res.json(path)`. As in k6, nothing is found in invalid JSON.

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

use hyperscale_document::json::{Json, JsonFault, JsonIndex};

/// Limits on a path's steps, which are followed recursively, and on its copies of the body.
const STEPS_MAX: usize = 64;
const COPIES_MAX: usize = 256;
/// `@dig` can copy the body once for each level of its nesting.
const COPIES_OF_DIG: usize = 128;

/// What a path finds, as JSON.
pub(crate) fn find<'a>(text: &'a str, path: &str) -> Option<Cow<'a, str>> {
    if let Some(found) = scan(text, path) {
        return found.map(Cow::Borrowed);
    }
    if syntax::is_json(text) { walk::evaluate(text, path) } else { None }
}

/// Follows a path of plain names and indexes, in one pass over the text. Returns `None`
/// for other paths, and for texts beyond the limits of the index.
fn scan<'a>(text: &'a str, path: &str) -> Option<Option<&'a str>> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let is_step = |step: &str| {
        let is_odd_index = step.len() > 1 && step.starts_with('0');
        !step.is_empty() && !is_odd_index && step.bytes().all(is_plain)
    };
    if !path.split('.').all(is_step) {
        return None;
    }
    match JsonIndex::of(text) {
        Ok(index) => Some(follow(index.root(text), path).map(|found| &text[found.range()])),
        Err(error) => (error.fault != JsonFault::Limit).then_some(None),
    }
}

/// Of several members with the same name, takes the first in which the rest of the path is found.
fn follow<'a>(json: Json<'a>, path: &str) -> Option<Json<'a>> {
    let (step, rest) = path.split_once('.').unwrap_or((path, ""));
    let next = |child| if rest.is_empty() { Some(child) } else { follow(child, rest) };
    if json.is_list() {
        return next(json.children().nth(step.parse().ok()?)?.1);
    }
    json.children().filter(|(key, _)| key.is(step)).find_map(|(_, child)| next(child))
}

/// Whether a path is within the limits on steps and copies.
pub(crate) fn is_simple(path: &str) -> bool {
    let steps = path.matches(['.', '|', '[', '{', '(']).count();
    let copies = path.split(['[', '{']).map(|list| list.matches(',').count() + 1);
    // Escaping a text can double its length.
    let copies = copies.chain(path.matches("@tostr").map(|_| 2));
    let digs = path.split("@dig").skip(1).filter(|rest| !rest.starts_with(char::is_alphanumeric));
    let copies = copies.chain(digs.map(|_| COPIES_OF_DIG));

    steps <= STEPS_MAX && copies.fold(1, usize::saturating_mul) <= COPIES_MAX
}

/// Panics unless one pass finds what the libraries find. Returns whether it found a value.
#[cfg(any(test, fuzzing))]
#[cfg_attr(not(fuzzing), expect(unreachable_pub, reason = "only the fuzzer imports it"))]
pub fn compare_with_libraries(text: &str, path: &str) -> bool {
    let is_valid = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let walked = if is_valid && is_simple(path) { Some(walk::evaluate(text, path)) } else { None };
    let Some(scanned) = scan(text, path) else {
        let may_be_deep = text.matches(['[', '{']).count() > 128;
        assert!(may_be_deep || scan("0", path).is_none(), "not scanned: {text}");
        return walked.flatten().is_some();
    };
    assert_eq!(JsonIndex::of(text).is_ok(), is_valid, "{text}");
    assert!(walked.is_none_or(|walked| walked.as_deref() == scanned), "{path} in {text}");

    // Of two equal names, gjson takes the first; but it also takes some names for indexes.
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
