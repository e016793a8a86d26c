//! Options of a request that most tests leave alone, and the ways in which other tools differ from
//! a browser.

use std::borrow::Cow;

use hyperscale_charset::Encoding;
use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::SplitMix;
use hyperscale_plan::expr::{Value, Var};
use serde::{Deserialize, Serialize};

/// Cookies, cache, page, character set, and the client to imitate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RequestOptions {
    /// The client whose rules apply.
    pub like: ClientRules,
    /// Label of the character set of the query, the form, and the text; UTF-8 without one.
    pub charset: Option<String>,
    /// Whether the request neither sends the cookies of the jar nor adds any to it.
    pub ignores_cookies: bool,
    /// Set if a GET request uses the VU's cache.
    pub cache: Option<Caching>,
    /// Whether the request names the VU's current page in `referer`, unless it has that header.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sends_referer: bool,
    /// Whether the VU stays on its current page, whatever the response is.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stays_on_page: bool,
}

/// A client with its own rules for redirects and for values in requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientRules {
    /// The Fetch standard.
    #[default]
    Browser,
    /// JMeter with "Follow Redirects".
    Jmeter,
    /// Postman and Newman.
    Postman,
    /// curl with `--request`.
    Curl,
}

/// How a request uses the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caching {
    /// It is not sent while its response is fresh.
    WhileFresh,
    /// It is always sent, with the validators of its last response.
    Revalidate,
}

impl RequestOptions {
    pub(super) fn encoding(&self) -> Result<Option<Encoding>, EvalError> {
        let named = |label: &String| {
            Encoding::named(label).ok_or_else(|| EvalError(format!("unknown charset `{label}`")))
        };
        self.charset.as_ref().map(named).transpose()
    }
}

/// Encodes text in a character set, or in UTF-8 without one.
pub(super) fn encoded(text: &str, encoding: Option<Encoding>) -> Cow<'_, [u8]> {
    encoding.map_or(Cow::Borrowed(text.as_bytes()), |encoding| encoding.encode(text).into())
}

impl ClientRules {
    /// Converts a JSON value to a string as JMeter does; `None` for `null`.
    #[must_use]
    pub fn text_in_jmeter(value: &Value) -> Option<Value> {
        let text = match value.clone().plain() {
            Value::Null => return None,
            Value::Float(number) if number.fract() == 0.0 => format!("{number:.1}"),
            Value::Float(number) => number.to_string(),
            Value::List(_) | Value::Map(_) => value.json_text().replace('/', "\\/"),
            _ => value.to_string(),
        };
        Some(Value::text(&text))
    }
}

/// A scope that converts captured values to strings as JavaScript does, to imitate Postman.
pub(super) struct JavaScriptScope<'a>(pub(super) &'a mut dyn Scope);

fn text_in_javascript(value: &Value) -> String {
    match value {
        Value::Map(_) => "[object Object]".to_owned(),
        Value::List(items) => items.iter().map(text_in_javascript).collect::<Vec<_>>().join(","),
        Value::Written(number) if number.whole().is_none() => value.clone().plain().to_string(),
        _ => value.to_string(),
    }
}

impl Scope for JavaScriptScope<'_> {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        Ok(match (var, self.0.variable(var)?) {
            (Var::Local(_), Value::Null) => Value::text("null"),
            (Var::Local(_), value @ (Value::List(_) | Value::Map(_) | Value::Written(_))) => {
                Value::text(&text_in_javascript(&value))
            }
            (_, value) => value,
        })
    }

    fn cookie(&self, name: &str) -> Result<Option<String>, EvalError> {
        self.0.cookie(name)
    }

    fn stamp(&self) -> Result<String, EvalError> {
        self.0.stamp()
    }

    fn sequence(&self, name: &str) -> Result<u64, EvalError> {
        self.0.sequence(name)
    }

    fn row(&self, source: hyperscale_plan::DataIndex, at: Option<u64>) -> Result<Value, EvalError> {
        self.0.row(source, at)
    }

    fn warn(&self, warning: &'static str) {
        self.0.warn(warning);
    }

    fn random(&mut self) -> &mut SplitMix {
        self.0.random()
    }
}
