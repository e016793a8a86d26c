//! Reads the objects in which scripts pass headers, cookies, and tags.
//!
//! k6 and Hyperscale's default mode treat some unusual cases differently. In such a case,
//! `follows_k6` says which behavior the test has, and may warn the user about the difference.

use hyperscale_charset::cookie;
use rquickjs::{Coerced, Exception, Result, Value};

use super::error::{ArgumentResult, InvalidValue};
use crate::ask::RequestCookie;
use crate::differences::Difference;
use crate::state::VuState;
use crate::values::{is_nullish, to_string, utf8_lossy};

/// Limits for the headers, the cookies, or the tags of one call.
const ENTRIES_MAX: usize = 1_000;
const ENTRIES_MIB_MAX: usize = 4;

/// Adds the headers in an object to `headers`.
pub(super) fn read_headers(
    object: &Value<'_>,
    state: &VuState,
    headers: &mut Vec<(String, String)>,
) -> ArgumentResult<()> {
    for_each_entry(object, |name, value| {
        if value.is_undefined() && !state.follows_k6(object.ctx(), Difference::UndefinedHeader) {
            return Ok(0);
        }

        // Names that differ only in case are the same header, and the last one wins.
        headers.retain(|(existing, _)| !existing.eq_ignore_ascii_case(&name));
        let (_, text) = headers.push_mut((name, to_string(&value)?));
        Ok(text.len())
    })
}

/// Adds the cookies in an object to `cookies`.
pub(super) fn read_cookies(
    object: &Value<'_>,
    state: &VuState,
    cookies: &mut Vec<RequestCookie>,
) -> ArgumentResult<()> {
    for_each_entry(object, |name, value| {
        if is_nullish(&value) {
            return Ok(0);
        }
        let cookie = cookies.push_mut(read_cookie(name, &value, state)?);
        Ok(cookie.value.len())
    })
}

/// Reads a cookie that is either `{ value, replace }`, or anything that converts to a string. That
/// includes an array of values, as `cookiesForURL()` returns it.
fn read_cookie(name: String, definition: &Value<'_>, state: &VuState) -> Result<RequestCookie> {
    let mut value = String::new();
    // With `replace`, the request leaves out the cookie of the same name in the VU's cookie jar.
    let mut replaces_jar_cookie = false;
    if let Some(fields) = definition.as_object()
        && !definition.is_array()
        && !definition.is_function()
    {
        for property in fields.props::<String, Value<'_>>() {
            let (key, field) = property?;
            if key.eq_ignore_ascii_case("value") {
                value = to_string(&field)?;
            } else if key.eq_ignore_ascii_case("replace") {
                replaces_jar_cookie = field.get::<Coerced<bool>>()?.0;
            }
        }
    } else {
        value = to_string(definition)?;
    }

    // Bytes that would break the header are always removed. k6 removes non-ASCII bytes as well.
    let drops_non_ascii =
        !value.is_ascii() && state.follows_k6(definition.ctx(), Difference::CookieValue);
    let mut cleaned = Vec::new();
    // This also puts the value in quotes if it contains a space or a comma.
    cookie::write(value.as_bytes(), drops_non_ascii, &mut cleaned);
    Ok(RequestCookie { name, value: utf8_lossy(&cleaned).into_owned(), replaces_jar_cookie })
}

/// Returns the names and values of the tags in an object.
pub(crate) fn read_tags(
    object: &Value<'_>,
    state: &VuState,
) -> ArgumentResult<Vec<(String, String)>> {
    // k6 enumerates the keys of any value, and the keys of a string are its indexes.
    if object.is_string() && state.follows_k6(object.ctx(), Difference::TextAsTags) {
        let text = to_string(object)?;
        let characters = text.chars().enumerate().take(ENTRIES_MAX);
        return Ok(characters
            .map(|(index, character)| (index.to_string(), character.to_string()))
            .collect());
    }

    let mut tags = Vec::new();
    // The closure returns the number of bytes that it has copied, which count toward a limit.
    for_each_entry(object, |name, value| {
        // By default, a tag without a value is left out. k6 rejects it like any other invalid type.
        if is_nullish(&value) && !state.follows_k6(object.ctx(), Difference::EmptyTag) {
            return Ok(0);
        }
        let has_valid_type =
            value.is_string() || value.is_number() || value.is_bool() || value.is_big_int();
        if !has_valid_type {
            return Err(InvalidValue::Tag { name }.into());
        }

        let (_, text) = tags.push_mut((name, to_string(&value)?));
        Ok(text.len())
    })?;
    Ok(tags)
}

/// Calls `copy_entry` for each property of an object, and throws if they exceed the limits.
/// `copy_entry` returns the size of the value that it has copied, or 0 if it skipped the entry.
fn for_each_entry<'js>(
    object: &Value<'js>,
    mut copy_entry: impl FnMut(String, Value<'js>) -> ArgumentResult<usize>,
) -> ArgumentResult<()> {
    let Some(object) = object.as_object() else { return Ok(()) };

    let mut bytes = 0;
    for (index, property) in object.props::<String, Value<'js>>().enumerate() {
        let (name, value) = property?;
        bytes += name.len() + copy_entry(name, value)?;
        if index == ENTRIES_MAX || bytes > ENTRIES_MIB_MAX << 20 {
            let message = format!(
                "headers, cookies and tags are limited to {ENTRIES_MAX} entries and {ENTRIES_MIB_MAX} MiB"
            );
            return Err(Exception::throw_range(object.ctx(), &message).into());
        }
    }
    Ok(())
}
