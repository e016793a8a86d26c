//! Evaluates calls of the built-in functions.
//!
//! [`call`] evaluates the arguments and passes them to the module that implements the function.
//! The order of that evaluation is observable, because arguments can draw random numbers or fail.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyperscale_document::html;
use hyperscale_model::calendar;
use hyperscale_plan::expr::{BinaryOp, Expr, Function, Value, Var};
use hyperscale_plan::units::shorten;

use super::arguments::{required_text, with_bytes, with_text};
use super::{failed, inspect, require_valid_text};
use crate::binary::{digest, gzip, hex, hex_bytes};
use crate::escape::escape;
use crate::fake::fake;
use crate::pattern::cached_regex;
use crate::{EvalError, Evaluate as _, Scope, dates, edit, generate, lists, mixed, numbers, text};

/// Dispatches a call. The receiver of a method is the first of `args`.
///
/// Three helpers convert an argument of any type: `required_text` returns a string and fails for
/// `null`, `with_text` lends a string or `None` for `null`, and `with_bytes` lends bytes.
pub(super) fn call(
    function: Function,
    args: &[Expr],
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    match (function, args) {
        // The response.
        (Function::Header, [name]) => inspect::header(name, scope),
        // The result is one string, with the status line and all headers.
        (Function::Headers, []) => inspect::headers(scope),
        (Function::Redirected, []) => inspect::redirected(scope),
        // The result is the message of the response's first GraphQL error, or `null`.
        (Function::GraphqlError, []) => inspect::graphql_error(scope),
        (Function::Json, [path]) => inspect::json(path, scope),
        // These two test whether any value at the path, or an element of it, matches.
        (Function::JsonHas, [path, wanted]) => inspect::json_has(path, wanted, scope),
        (Function::JsonMatches, [path, pattern]) => inspect::json_matches(path, pattern, scope),
        (Function::Css | Function::CssAll | Function::Xpath | Function::XpathAll, [pattern]) => {
            inspect::select_markup(function, pattern, scope)
        }

        // The state of the virtual user and the test.
        (Function::Cookie, [name]) => {
            let name = required_text(name, scope)?;
            Ok(scope.cookie(&name)?.as_deref().map_or(Value::Null, Value::text))
        }
        // A stamp is text for a message, from which the receiver measures the delivery time.
        (Function::Stamp, []) => scope.stamp().map(|stamp| Value::text(&stamp)),
        // A sequence is a named counter. No two calls in a workflow get the same number from it.
        (Function::Sequence, [name]) => {
            let name = required_text(name, scope)?;
            Ok(Value::Int(scope.sequence(&name)?.cast_signed()))
        }
        // Without a position, `Scope::row` returns the number of rows.
        (Function::Rows, [Expr::Var(Var::Row(source))]) => scope.row(*source, None),
        // A position beyond the last row wraps around to the start of the data.
        (Function::Row, [Expr::Var(Var::Row(source)), position]) => {
            match position.eval(scope)?.plain() {
                Value::Int(position @ 0..) => scope.row(*source, Some(position.cast_unsigned())),
                other => failed(format!("row needs an integer of 0 or more, found `{other}`")),
            }
        }

        // Strings.
        (Function::Contains | Function::StartsWith | Function::EndsWith, [text, part]) => {
            has_substring(function, text, part, scope)
        }
        (Function::Lower, [text]) => with_text(text, scope, |text| {
            text.map_or(Value::Null, |text| text.to_lowercase().as_str().into())
        }),
        (Function::Upper, [text]) => with_text(text, scope, |text| {
            text.map_or(Value::Null, |text| text.to_uppercase().as_str().into())
        }),
        (Function::Trim, [text]) => Ok(Value::text(required_text(text, scope)?.trim())),
        (Function::Split, [text, separator]) => {
            text::split(&required_text(text, scope)?, &required_text(separator, scope)?)
        }
        (Function::Replace, [text, old, new]) => text::replace(
            &required_text(text, scope)?,
            &required_text(old, scope)?,
            &required_text(new, scope)?,
        ),
        (Function::PadLeft, [value, length, fill]) => generate::pad_left(
            &required_text(value, scope)?,
            length.eval(scope)?,
            &required_text(fill, scope)?,
        ),

        // Regular expressions.
        (Function::Matches, [text, pattern]) => matches_regex(text, pattern, scope),
        // The result has one list per match, with the whole match and then its capture groups.
        (Function::Groups, [text, pattern]) => regex_groups(text, pattern, scope),
        (Function::ReplaceMatches, [text, pattern, new]) => {
            let regex = cached_regex(&required_text(pattern, scope)?)?;
            text::replace_matches(&required_text(text, scope)?, &regex, &required_text(new, scope)?)
        }

        // Encodings of bytes, and hashes.
        (Function::Base64, [text]) => {
            with_bytes(text, scope, |bytes| Value::Text(STANDARD.encode(bytes).into()))
        }
        (Function::Base64Url, [text]) => {
            with_bytes(text, scope, |bytes| Value::Text(URL_SAFE_NO_PAD.encode(bytes).into()))
        }
        (Function::Base64Decode, [text]) => {
            Ok(Value::text(&text::base64_decode(&required_text(text, scope)?)?))
        }
        (Function::Base64Bytes, [text]) => {
            Ok(Value::bytes(&text::base64_bytes(&required_text(text, scope)?)?))
        }
        (Function::Hex, [text]) => with_bytes(text, scope, hex),
        (Function::HexBytes, [text]) => hex_bytes(&required_text(text, scope)?),
        (Function::Gzip, [text]) => with_bytes(text, scope, gzip)?,
        (Function::Hash | Function::HashBytes, [algorithm, data]) => {
            hash(function, algorithm, data, scope)
        }
        (Function::Hmac | Function::HmacBytes, [algorithm, key, data]) => {
            hmac(function, algorithm, key, data, scope)
        }

        // Encodings of strings and documents.
        (Function::HtmlDecode, [text]) => {
            with_text(text, scope, |text| Value::text(&html::unescape(text.unwrap_or_default())))
        }
        (Function::HtmlEncode, [text]) => {
            with_text(text, scope, |text| Value::text(&html::escape(text.unwrap_or_default())))
        }
        (Function::UrlEncode, [text]) => {
            with_text(text, scope, |text| text::url_encode(text.unwrap_or_default()))
        }
        (Function::UrlDecode, [text]) => text::url_decode(&required_text(text, scope)?),
        // The token's signature is not verified.
        (Function::JwtDecode, [text]) => text::jwt_claims(&required_text(text, scope)?),
        (Function::JsonEncode, [value]) => Ok(Value::Text(value.eval(scope)?.json_text().into())),
        (Function::JsonDecode, [text]) => text::json_decode(&required_text(text, scope)?),
        (Function::Escape, [text, Expr::Literal(Value::Text(syntax))]) => {
            with_text(text, scope, |text| escape(text.unwrap_or_default(), syntax))?
        }

        // Lists and maps.
        (Function::Size, [value]) => size(value, scope),
        (Function::Join, [list, separator]) => {
            lists::join(&list.eval(scope)?, &required_text(separator, scope)?)
        }
        (Function::Slice, [sequence, from, to]) => {
            lists::slice(&sequence.eval(scope)?, from.eval(scope)?, to.eval(scope)?)
        }
        (Function::Find, [list, field, wanted]) => find_by_field(list, field, wanted, scope),
        (Function::Merge, [document, changes]) => {
            edit::merge(document.eval(scope)?, changes.eval(scope)?)
        }
        // An assignment to a field, such as `set: { doc.count: 2 }`, compiles to this call. Like
        // `merge` and `without`, it returns a changed copy.
        (Function::SetAt, [document, path, new]) => {
            edit::set_at(document.eval(scope)?, &path.eval(scope)?, new.eval(scope)?)
        }
        (Function::Without, [document, keys]) => {
            edit::without(document.eval(scope)?, &keys.eval(scope)?)
        }

        // Numbers, and conversions between types.
        (Function::Min | Function::Max, [first, second]) => {
            numbers::min_or_max(function, first.eval(scope)?, second.eval(scope)?)
        }
        (Function::Round, [number, digits]) => {
            numbers::round(&number.eval(scope)?, digits.eval(scope)?)
        }
        (Function::Int, [value]) => numbers::to_int(&value.eval(scope)?),
        (Function::Double, [value]) => numbers::to_double(&value.eval(scope)?),
        (Function::Text, [value]) => text::to_text(value.eval(scope)?),
        (Function::Bytes, [text]) => with_bytes(text, scope, Value::bytes),

        // Random data.
        (Function::Uuid, []) => Ok(Value::Text(generate::uuid(scope.random()).into())),
        (Function::RandomInt, [low, high]) => {
            generate::random_int(low.eval(scope)?, high.eval(scope)?, scope.random())
        }
        (Function::RandomString, [length]) => {
            generate::random_alphanumeric(length.eval(scope)?, scope.random())
        }
        (Function::RandomStringFrom, [length, alphabet]) => {
            let length = length.eval(scope)?;
            let alphabet = required_text(alphabet, scope)?;
            generate::random_string(length, &alphabet, scope.random())
        }
        (Function::Shuffle, [list]) => generate::shuffled_list(list.eval(scope)?, scope.random()),
        (Function::Pick, [list]) => generate::pick(list.eval(scope)?, scope.random()),
        (Function::Fake, [kind]) => fake_data(kind, scope),

        // Dates and times.
        (Function::TimeFormat, [time, format]) => time_format(time, format, scope),
        (Function::TimeAdd, [start, duration]) => time_add(start, duration, scope),
        // These two return milliseconds since 1970. The first detects the format of its input.
        (Function::TimeMillis, [date]) => dates::time_millis(&date.eval(scope)?).map(Value::Int),
        (Function::TimeParse, [date, format]) => {
            dates::time_parse(&required_text(date, scope)?, &required_text(format, scope)?)
                .map(Value::Int)
        }

        // The compiler rejects such calls, but a plan can also come from another node.
        // `each(list)` needs no arm, because `Template::as_each` unwraps it before evaluation.
        _ => failed("a function has the wrong number of arguments"),
    }
}

/// Searches anywhere in `text`, at its start, or at its end. The result for `null` is false.
fn has_substring(
    function: Function,
    text: &Expr,
    part: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let part = part.eval(scope)?;
    let Value::Text(part) = &part else {
        return failed("the value to search for must be a string");
    };
    let part: &str = part;

    let is_found = with_text(text, scope, |text| {
        text.is_some_and(|text| match function {
            Function::Contains => text.contains(part),
            Function::StartsWith => text.starts_with(part),
            _ => text.ends_with(part),
        })
    })?;
    if !is_found && !part.is_ascii() {
        require_valid_text(scope)?;
    }
    Ok(Value::Bool(is_found))
}

fn matches_regex(text: &Expr, pattern: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let pattern = pattern.eval(scope)?;
    let Value::Text(pattern) = &pattern else { return failed("the pattern must be a string") };
    let regex = cached_regex(pattern)?;

    let is_found = with_text(text, scope, |text| text.is_some_and(|text| regex.is_match(text)))?;
    if !is_found && !pattern.is_ascii() {
        require_valid_text(scope)?;
    }
    Ok(Value::Bool(is_found))
}

fn regex_groups(text: &Expr, pattern: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let pattern = required_text(pattern, scope)?;
    let regex = cached_regex(&pattern)?;

    let groups = with_text(text, scope, |text| text::groups(text.unwrap_or_default(), &regex))?;
    if !pattern.is_ascii() {
        require_valid_text(scope)?;
    }
    groups
}

fn hash(
    function: Function,
    algorithm: &Expr,
    data: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let algorithm = algorithm.eval(scope)?.to_string();
    let encode = if function == Function::Hash { hex } else { Value::bytes };
    with_bytes(data, scope, |bytes| digest(&algorithm, None, bytes, encode))?
}

fn hmac(
    function: Function,
    algorithm: &Expr,
    key: &Expr,
    data: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let algorithm = algorithm.eval(scope)?.to_string();
    let key = with_bytes(key, scope, <[u8]>::to_vec)?;
    let encode = if function == Function::Hmac { hex } else { Value::bytes };
    with_bytes(data, scope, |bytes| digest(&algorithm, Some(&key), bytes, encode))?
}

/// Counts the characters of a string, or the elements of bytes, a list or a map.
fn size(value: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let size = match value {
        // Evaluating the body would copy it.
        Expr::Var(Var::Body) => {
            with_text(value, scope, |text| text.map_or(0, |text| text.chars().count()))?
        }
        _ => match value.eval(scope)? {
            Value::Null => 0,
            Value::Text(text) => text.chars().count(),
            Value::Binary(bytes) => bytes.0.len(),
            Value::List(items) => items.len(),
            Value::Map(entries) => entries.len(),
            other => return failed(format!("{} has no size", other.kind())),
        },
    };
    Ok(Value::Int(i64::try_from(size).unwrap_or(i64::MAX)))
}

fn find_by_field(
    list: &Expr,
    field: &Expr,
    wanted: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let items = list.eval(scope)?;
    let field = required_text(field, scope)?;
    let wanted_value = wanted.eval(scope)?;

    // Like `==`, the search reports a string that is compared with a number.
    lists::find(&items, &field, &wanted_value, |value| {
        let actual = mixed::Evaluated { expr: list, value };
        let wanted = mixed::Evaluated { expr: wanted, value: &wanted_value };
        mixed::check_mismatch(BinaryOp::Equal, actual, wanted, scope)
    })
}

fn fake_data(kind: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let kind = required_text(kind, scope)?;
    let value = fake(&kind, scope.random()).map(|text| Value::text(&text));
    value.ok_or_else(|| EvalError(format!("fake: unknown kind `{}`", shorten(&kind))))
}

fn time_format(time: &Expr, format: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let millis = match time.eval(scope)?.plain() {
        Value::Int(millis) => millis,
        date @ Value::Text(_) => dates::time_millis(&date)?,
        _ => return failed("a time must be an integer number of milliseconds"),
    };
    with_text(format, scope, |format| {
        Value::Text(calendar::format(millis, format.unwrap_or_default()).into())
    })
}

fn time_add(start: &Expr, duration: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let start = start.eval(scope)?;
    match duration.eval(scope)?.as_f64() {
        Some(seconds) => dates::time_add(&start, seconds),
        None => failed("time_add needs a duration such as `7d`"),
    }
}
