//! Splits a request into the values that it sends, down to the numbers within words and names.

use super::value::{RequestValue, is_link};
use crate::expression::double_quoted;
use crate::fields::Fields;
use crate::json_template::JsonTemplate;
use crate::names::{is_number, looks_random};
use crate::request::{Body, Request};
use crate::text::{Piece, Slot, Text, percent_decoded};

/// Returns the expression for a value, if it has one.
type Replace<'r> = &'r mut dyn FnMut(&RequestValue) -> Option<String>;

fn is_in_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.".contains(c)
}

/// Passes each run of characters that `is_part` accepts to `replace`, with the one before as its
/// name. `name` is that of the first.
fn runs(
    text: &str,
    (slot, name): (Slot, &str),
    is_part: fn(char) -> bool,
    replace: Replace<'_>,
) -> Text {
    let (mut out, mut rest, mut last) = (Text::default(), text, name);
    while let Some(start) = rest.find(is_part) {
        let end = rest[start..].find(|c| !is_part(c)).map_or(rest.len(), |length| start + length);
        let run = &rest[start..end];
        let value =
            percent_decoded(run).filter(|_| slot == Slot::Url).unwrap_or_else(|| run.to_owned());
        let wanted = RequestValue { slot, name: last.to_owned(), is_encoded: value != run, value };
        out.push_str(&rest[..start]);
        let is_value = slot == Slot::Url || wanted.is_distinct() || is_number(run);
        let has_parts = run.contains(|c: char| !c.is_ascii_alphanumeric()) && !wanted.is_encoded;
        out = out.and(match is_value.then(|| replace(&wanted)).flatten() {
            Some(expr) => Text::placeholder(expr),
            // Such as `48213.json` and `order-48213`.
            None if has_parts && !wanted.is_distinct() => {
                runs(run, (Slot::Body, last), |c| c.is_ascii_alphanumeric(), replace)
            }
            None => run.into(),
        });
        rest = &rest[end..];
        last = if slot == Slot::Url || !is_number(run) { run } else { last };
    }
    out.and(rest)
}

fn parts_of_link(link: &str, replace: Replace<'_>) -> Text {
    let after_host = || link.match_indices('/').nth(2).map_or(link.len(), |(at, _)| at);
    let (origin, path) = link.split_at(if link.starts_with('/') { 0 } else { after_host() });
    Text::from(origin).and(runs(path, (Slot::Url, ""), |c| !"/;=&?#".contains(c), replace))
}

/// The name of a field, such as `qty[48213]`.
fn parts_of_name(name: &str, replace: Replace<'_>) -> Text {
    // Small numbers are the positions of rows.
    let mut without_small = |it: &RequestValue| {
        // The word before it describes the value of the field.
        let name = if it.is_amount() { String::new() } else { it.name.clone() };
        (it.value.len() > 2).then(|| replace(&RequestValue { name, ..it.clone() })).flatten()
    };
    let may_vary = name.contains(|c: char| c.is_ascii_digit()) || looks_random(name);
    if may_vary {
        runs(name, (Slot::Body, ""), is_in_word, &mut without_small)
    } else {
        name.into()
    }
}

/// Fields in their encoded form, if one of their names varies. A test has only fixed keys.
fn with_names(fields: &Fields, replace: Replace<'_>) -> Option<Text> {
    let names: Vec<Text> = fields.iter().map(|(name, _)| parts_of_name(name, replace)).collect();
    let pairs =
        names.iter().zip(fields).map(|(name, it)| name.encoded().and("=").and(it.1.encoded()));
    names.iter().any(|it| it.as_literal().is_none()).then(|| Text::joined(pairs, "&"))
}

/// JSON as text. Sets `varies` if one of its keys does.
fn with_keys(data: &JsonTemplate, varies: &mut bool, replace: Replace<'_>) -> Text {
    let encoded = |expr: String| Text::placeholder(format!("json_encode({expr})"));
    let string = |text: &Text| {
        text.as_literal().map_or_else(
            || encoded(text.string_expression()),
            |it| double_quoted(it).as_str().into(),
        )
    };
    match data {
        JsonTemplate::Plain(written) => written.as_str().into(),
        JsonTemplate::Text(text) => string(text),
        JsonTemplate::Typed(expr) => encoded(expr.clone()),
        JsonTemplate::List(items) => Text::from("[")
            .and(Text::joined(items.iter().map(|it| with_keys(it, varies, replace)), ","))
            .and("]"),
        JsonTemplate::Map(members) => {
            let members = members.iter().map(|(key, value)| {
                let key = parts_of_name(key, replace);
                *varies |= key.pieces().iter().any(|it| matches!(it, Piece::Placeholder(_)));
                string(&key).and(":").and(with_keys(value, varies, replace))
            });
            Text::from("{").and(Text::joined(members, ",")).and("}")
        }
    }
}

fn replace_names(request: &mut Request, replace: Replace<'_>) {
    if let Some(query) = with_names(&request.query, replace) {
        request.query.clear();
        request.url = std::mem::take(&mut request.url).and("?").and(query);
    }
    let mut varies = false;
    let text = match &request.body {
        Body::Form(fields) => with_names(fields, replace),
        Body::Json(data) => Some(with_keys(data, &mut varies, replace)).filter(|_| varies),
        _ => None,
    };
    if let Some(text) = text {
        request.set_default_content_type("application/x-www-form-urlencoded");
        request.body = Body::Text(text);
    }
}

/// Visits the values of a request, and substitutes the expressions that `replace` returns.
pub(super) fn each_value(request: &mut Request, replace: Replace<'_>) {
    const FIXED: [&str; 7] = [
        "user-agent",
        "accept",
        "accept-encoding",
        "accept-language",
        "content-type",
        "origin",
        "host",
    ];
    request.visit_texts(&mut |slot, name, text| {
        let Some(whole) = text.as_literal().filter(|it| !it.is_empty()).map(str::to_owned) else {
            return;
        };
        *text = match slot {
            Slot::Header if FIXED.contains(&name) => return,
            _ if slot == Slot::Url || name == "referer" => parts_of_link(&whole, replace),
            _ if slot == Slot::Body || name == "cookie" => {
                runs(&whole, (Slot::Body, name), is_in_word, replace)
            }
            _ => {
                // A header may have a scheme before its token.
                let scheme =
                    whole.find(' ').filter(|_| name == "authorization").map_or(0, |at| at + 1);
                let value = whole[scheme..].to_owned();
                let wanted = RequestValue { slot, name: name.to_owned(), value, is_encoded: false };
                match replace(&wanted) {
                    Some(expr) => Text::from(&whole[..scheme]).and(Text::placeholder(expr)),
                    None if is_link(&whole) => parts_of_link(&whole, replace),
                    None if wanted.is_distinct()
                        || is_number(&whole)
                        || slot == Slot::JsonNumber =>
                    {
                        return;
                    }
                    None => runs(&whole, (Slot::Body, name), is_in_word, replace),
                }
            }
        };
    });
    replace_names(request, replace);
}

/// All values of a request, in their order.
pub(super) fn values_of(request: &mut Request) -> Vec<RequestValue> {
    let mut all = Vec::new();
    each_value(request, &mut |wanted| {
        all.push(wanted.clone());
        None
    });
    all
}
