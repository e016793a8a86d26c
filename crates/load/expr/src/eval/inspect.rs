//! The functions that read the response, such as `header()` and `json()`.

use hyperscale_plan::expr::{Expr, Function, Value};

use super::arguments::required_text;
use super::{failed, response};
use crate::json::value_of;
use crate::markup::Matches;
use crate::pattern::{cached_css, cached_json_path, cached_regex, cached_xpath};
use crate::{EvalError, Evaluate as _, ResponseFields, Scope, Unreadable, graphql};

pub(super) fn header(name: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let name = name.eval(scope)?;
    let Value::Text(name) = &name else { return failed("the header name must be a string") };
    Ok(response(scope)?.header(name).as_deref().map_or(Value::Null, Value::text))
}

/// Returns the status line and the headers as one string, with a line feed after each.
pub(super) fn headers(scope: &dyn Scope) -> Result<Value, EvalError> {
    let head = String::from_utf8_lossy(response(scope)?.head()).replace("\r\n", "\n");
    Ok(Value::text(&format!("{}\n", head.trim_end())))
}

pub(super) fn redirected(scope: &dyn Scope) -> Result<Value, EvalError> {
    Ok(Value::Bool(response(scope)?.is_redirected()))
}

pub(super) fn graphql_error(scope: &dyn Scope) -> Result<Value, EvalError> {
    let error = graphql::graphql_error(response(scope)?.json()?);
    Ok(error.as_deref().map_or(Value::Null, Value::text))
}

pub(super) fn json(path: &Expr, scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let path = path.eval(scope)?;
    let Value::Text(path) = &path else { return failed("the JSONPath must be a string") };
    let path = cached_json_path(path)?;

    let response = response(scope)?;
    let found = path.find(response.json()?);
    found.inspect_err(|EvalError(reason)| response.record_unreadable(Unreadable::TooLarge, reason))
}

pub(super) fn json_has(
    path: &Expr,
    wanted: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let path = required_text(path, scope)?;
    let wanted = wanted.eval(scope)?;
    any_json_value(response(scope)?, &path, |value| value.equals(&wanted))
}

pub(super) fn json_matches(
    path: &Expr,
    pattern: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let path = required_text(path, scope)?;
    let regex = cached_regex(&required_text(pattern, scope)?)?;

    any_json_value(response(scope)?, &path, |value| match value.clone().plain() {
        Value::Text(text) => regex.is_match(&text),
        // The debug format keeps the fraction of `1.0`.
        Value::Float(number) => regex.is_match(&format!("{number:?}")),
        _ => regex.is_match(&value.json_text()),
    })
}

/// Evaluates a CSS selector or an XPath. `css` and `xpath` return the first match or `null`, and
/// their `_all` forms return a list.
pub(super) fn select_markup(
    function: Function,
    pattern: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let pattern = pattern.eval(scope)?;
    let Value::Text(pattern) = &pattern else { return failed("the pattern must be a string") };
    let wanted = match function {
        Function::Css | Function::Xpath => Matches::First,
        _ => Matches::All,
    };

    let found = if matches!(function, Function::Css | Function::CssAll) {
        cached_css(pattern)?.find(response(scope)?, wanted)?
    } else {
        cached_xpath(pattern)?.find(response(scope)?, wanted)?
    };
    Ok(match wanted {
        Matches::First => found.into_iter().next().unwrap_or_default(),
        Matches::All => Value::List(found.into()),
    })
}

/// Whether a value that the path finds in a response, or an element of it, passes a test.
fn any_json_value(
    response: &dyn ResponseFields,
    path: &str,
    passes: impl Fn(&Value) -> bool,
) -> Result<Value, EvalError> {
    let path = cached_json_path(path)?;
    let record_limit =
        |EvalError(reason): &EvalError| response.record_unreadable(Unreadable::TooLarge, reason);

    for found in path.all(response.json()?).inspect_err(record_limit)? {
        let value = value_of(found).inspect_err(record_limit)?;
        if passes(&value) || matches!(&value, Value::List(items) if items.iter().any(&passes)) {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}
