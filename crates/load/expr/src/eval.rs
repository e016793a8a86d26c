//! Evaluation.
//!
//! Conditions over numbers allocate nothing, nor do text methods on the body, on a header or on
//! constants: those read the response in place.

use hyperscale_document::html;
use std::fmt::Write as _;
use std::sync::Arc;

use base64::Engine as _;
use hyperscale_model::calendar;

use super::binary::{digest, hex, hex_bytes};
use super::escape::escape;
use super::fake::fake;
use super::pattern::{kept_css, kept_path, kept_regex, kept_xpath};
use super::{
    BinaryOp, EvalError, Evaluate, Expr, Function, Piece, Render, ResponseFields, Scope, Template,
    UnaryOp, Unreadable, Value, Var,
};
use super::{dates, edit, generate, graphql_error, mixed, parse_json, text};
use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::{TEXT_BYTES_MAX, quote};
use hyperscale_plan::units::shorten;

/// Maximum length for `random_string`.
const RANDOM_CHARS_MAX: i64 = 1 << 16;

/// The longest message of a server that a failed check shows.
const MESSAGE_BYTES: usize = 300;

fn failed<T>(message: impl Into<String>) -> Result<T, EvalError> {
    Err(EvalError(message.into()))
}

fn response(scope: &dyn Scope) -> Result<&dyn ResponseFields, EvalError> {
    scope.response().ok_or_else(|| EvalError("there is no response here".to_owned()))
}

impl Evaluate for Expr {
    fn eval(&self, scope: &mut dyn Scope) -> Result<Value, EvalError> {
        match self {
            Self::Literal(value) => Ok(value.clone()),
            Self::Var(var) => variable(var, scope),
            Self::Binary(BinaryOp::And, left, right) => {
                Ok(Value::Bool(left.is_true(scope)? && right.is_true(scope)?))
            }
            Self::Binary(BinaryOp::Or, left, right) => {
                Ok(Value::Bool(left.is_true(scope)? || right.is_true(scope)?))
            }
            Self::Binary(op, left, right) => {
                let (a, b) = (left.eval(scope)?, right.eval(scope)?);
                let result = binary(*op, &a, &b)?;
                if let (BinaryOp::Equal | BinaryOp::In, Value::Bool(false))
                | (BinaryOp::NotEqual, Value::Bool(true)) = (op, &result)
                {
                    mixed::review(*op, (left, &a), (right, &b), scope)?;
                } else if dates::mixes_units(*op, &a, &b) {
                    scope.warn(dates::SECONDS_WARNING);
                }
                Ok(result)
            }
            Self::InRange(value, low, high) => {
                let value = value.eval(scope)?;
                let is_above = binary(BinaryOp::GreaterEqual, &value, &low.eval(scope)?)?;
                let is_below = binary(BinaryOp::LessEqual, &value, &high.eval(scope)?)?;
                Ok(Value::Bool(is_above == Value::Bool(true) && is_below == Value::Bool(true)))
            }
            Self::Unary(UnaryOp::Not, operand) => Ok(Value::Bool(!operand.is_true(scope)?)),
            Self::Unary(UnaryOp::Negate, operand) => match operand.eval(scope)? {
                Value::Int(number) => number
                    .checked_neg()
                    .map(Value::Int)
                    .ok_or_else(|| EvalError("the number is too large".to_owned())),
                Value::Float(number) => Ok(Value::Float(-number)),
                Value::Written(number) => Ok(match (number.whole(), number.as_str()) {
                    (Some(whole), _) => Value::number(&whole.saturating_neg().to_string()),
                    (None, text) => match text.strip_prefix('-') {
                        Some(positive) => Value::number(positive),
                        None => Value::number(&format!("-{}", text.trim_start_matches('+'))),
                    },
                }),
                other => failed(format!("`-` cannot be applied to {}", other.kind())),
            },
            Self::Conditional(condition, then, otherwise) => {
                if condition.is_true(scope)? {
                    then.eval(scope)
                } else {
                    otherwise.eval(scope)
                }
            }
            Self::Member(of, name) => match of.eval(scope)? {
                Value::Map(entries) => match entries.get(name) {
                    Some(value) => Ok(value.clone()),
                    None => failed(format!("there is no field `{name}`")),
                },
                other => {
                    let kind = if other == Value::Null { "`null`" } else { other.kind() };
                    let hint = if name == "length" { "; use `.size()`" } else { "" };
                    failed(format!("{kind} has no `{name}`{hint}"))
                }
            },
            Self::Index(of, index) => {
                let of = of.eval(scope)?;
                element(&of, &index.eval(scope)?.plain())
            }
            Self::List(items) => {
                let items: Result<Vec<Value>, EvalError> =
                    items.iter().map(|item| item.eval(scope)).collect();
                Value::List(Arc::new(items?)).bounded().ok_or_else(too_large)
            }
            Self::Map(entries) => {
                let entries: Result<_, EvalError> = entries
                    .iter()
                    .map(|(key, value)| Ok((key.clone(), value.eval(scope)?)))
                    .collect();
                Value::Map(Arc::new(entries?)).bounded().ok_or_else(too_large)
            }
            Self::Call(function, args) => call(*function, args, scope),
        }
    }

    fn found(&self, scope: &mut dyn Scope) -> Option<String> {
        let error = Self::Call(Function::GraphqlError, Vec::new());
        let value: &Self = match self {
            Self::Binary(BinaryOp::And, _, right) if crate::graphql::counts_errors(right) => &error,
            Self::Binary(BinaryOp::And, left, right) => {
                let is_left = left.is_true(scope) != Ok(true);
                return if is_left { left } else { right }.found(scope);
            }
            Self::Binary(BinaryOp::Or | BinaryOp::In, ..) => return None,
            Self::Binary(_, left, right) if matches!(**left, Self::Literal(_)) => right,
            Self::Binary(_, value, _) | Self::InRange(value, ..) => value,
            _ => return None,
        };
        let text = match (value, value.eval(scope).ok()?) {
            (Self::Var(Var::Latency | Var::FirstByte), Value::Float(seconds)) => {
                format!("{:.2}ms", seconds * 1e3)
            }
            (Self::Var(Var::Size), bytes) => format!("{bytes}B"),
            (Self::Call(Function::GraphqlError, _), Value::Text(message)) => {
                return Some(format!(
                    "`{}`",
                    &message[..message.floor_char_boundary(MESSAGE_BYTES)]
                ));
            }
            // Without quotes, these would look like other values.
            (_, Value::Text(text))
                if mixed::number_in(&text).is_some()
                    || ["", "null", "true", "false"].contains(&&*text) =>
            {
                format!("\"{text}\"")
            }
            (_, Value::Null) => "null".to_owned(),
            (_, found) => found.to_string(),
        };
        Some(format!("`{}`", shorten(&text)))
    }

    fn is_true(&self, scope: &mut dyn Scope) -> Result<bool, EvalError> {
        // Fast path for the most common check: it creates no `Value`.
        if let Self::Binary(op @ (BinaryOp::Equal | BinaryOp::NotEqual), left, right) = self
            && let (Self::Var(Var::Status), Self::Literal(Value::Int(wanted))) = (&**left, &**right)
        {
            let is_equal = i64::from(response(scope)?.status()) == *wanted;
            return Ok(is_equal == (*op == BinaryOp::Equal));
        }
        match self.eval(scope)? {
            Value::Bool(holds) => Ok(holds),
            other => failed(format!("a condition must be true or false, not {}", other.kind())),
        }
    }
}

fn too_large() -> EvalError {
    EvalError("the value has become too large".to_owned())
}

fn variable(var: &Var, scope: &dyn Scope) -> Result<Value, EvalError> {
    Ok(match var {
        Var::Status => Value::Int(i64::from(response(scope)?.status())),
        Var::Latency => Value::Float(response(scope)?.latency().as_secs_f64()),
        Var::FirstByte => Value::Float(response(scope)?.first_byte().as_secs_f64()),
        Var::Size => Value::Int(i64::try_from(response(scope)?.size()).unwrap_or(i64::MAX)),
        Var::Body => Value::text(body(scope)?),
        Var::Url => Value::text(response(scope)?.url()),
        Var::Secret(_)
        | Var::VuId
        | Var::VuIteration
        | Var::RunId
        | Var::Datacenter
        | Var::Now
        | Var::WorkflowTime
        | Var::Row(_)
        | Var::Local(_)
        | Var::Published(_, _) => return scope.variable(var),
    })
}

fn element(of: &Value, index: &Value) -> Result<Value, EvalError> {
    let found = match (of, index) {
        (Value::List(items), Value::Int(at)) => {
            usize::try_from(*at).ok().and_then(|at| items.get(at))
        }
        (Value::Map(entries), Value::Text(key)) => entries.get(key),
        _ => return failed(format!("{} has no element by {}", of.kind(), index.kind())),
    };
    found.cloned().ok_or_else(|| EvalError(format!("there is no element `{index}`")))
}

fn binary(op: BinaryOp, left: &Value, right: &Value) -> Result<Value, EvalError> {
    use std::cmp::Ordering;
    let ordered = |holds: fn(Ordering) -> bool| match left.order(right) {
        Some(order) => Ok(Value::Bool(holds(order))),
        None => failed(format!("{} cannot be compared with {}", left.kind(), right.kind())),
    };
    match op {
        BinaryOp::Equal => Ok(Value::Bool(left.equals(right))),
        BinaryOp::NotEqual => Ok(Value::Bool(!left.equals(right))),
        BinaryOp::Less => ordered(Ordering::is_lt),
        BinaryOp::LessEqual => ordered(Ordering::is_le),
        BinaryOp::Greater => ordered(Ordering::is_gt),
        BinaryOp::GreaterEqual => ordered(Ordering::is_ge),
        BinaryOp::In => match right {
            Value::List(items) => Ok(Value::Bool(items.iter().any(|item| item.equals(left)))),
            Value::Map(entries) => match left {
                Value::Text(key) => Ok(Value::Bool(entries.contains_key(key))),
                _ => Ok(Value::Bool(false)),
            },
            _ => failed(format!("`in` needs a list or a map, not {}", right.kind())),
        },
        BinaryOp::And | BinaryOp::Or => failed("`&&` and `||` decide before their right side"),
        BinaryOp::Add
        | BinaryOp::Subtract
        | BinaryOp::Multiply
        | BinaryOp::Divide
        | BinaryOp::Remainder => arithmetic(op, left, right),
    }
}

/// The exact sum, difference, or remainder of integers, also beyond the range of `i64`.
fn exactly(op: BinaryOp, left: &Value, right: &Value) -> Option<Value> {
    let whole = |value: &Value| match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Written(number) => number.whole(),
        _ => None,
    };
    let (a, b) = (whole(left)?, whole(right)?);
    let result = match op {
        BinaryOp::Add => a.checked_add(b),
        BinaryOp::Subtract => a.checked_sub(b),
        BinaryOp::Remainder => a.checked_rem(b),
        _ => None,
    };
    Some(Value::number(&result?.to_string()))
}

fn arithmetic(op: BinaryOp, left: &Value, right: &Value) -> Result<Value, EvalError> {
    if matches!(left, Value::Written(_)) || matches!(right, Value::Written(_)) {
        let nearly = || arithmetic(op, &left.clone().plain(), &right.clone().plain());
        return exactly(op, left, right).map_or_else(nearly, Ok);
    }
    if let (Value::Int(a), Value::Int(b)) = (left, right) {
        let result = match op {
            BinaryOp::Add => a.checked_add(*b),
            BinaryOp::Subtract => a.checked_sub(*b),
            BinaryOp::Multiply => a.checked_mul(*b),
            _ if *b == 0 => return failed("division by zero"),
            BinaryOp::Divide => a.checked_div(*b),
            _ => a.checked_rem(*b),
        };
        return result
            .map(Value::Int)
            .ok_or_else(|| EvalError("the number is too large".to_owned()));
    }
    if let (Some(a), Some(b)) = (left.as_f64(), right.as_f64()) {
        let result = match op {
            BinaryOp::Add => a + b,
            BinaryOp::Subtract => a - b,
            BinaryOp::Multiply => a * b,
            BinaryOp::Divide => a / b,
            _ => a % b,
        };
        return if result.is_finite() {
            Ok(Value::Float(result))
        } else {
            failed("the result is not a number")
        };
    }
    match (op, left, right) {
        (BinaryOp::Add, Value::Text(a), Value::Text(b)) => {
            if a.len() + b.len() > TEXT_BYTES_MAX {
                return failed("the text is too long");
            }
            Ok(Value::Text([&**a, &**b].concat().into()))
        }
        (BinaryOp::Add, Value::Binary(a), Value::Binary(b)) => {
            Value::bytes(&[&*a.0, &*b.0].concat()).bounded().ok_or_else(too_large)
        }
        (BinaryOp::Add, Value::List(a), Value::List(b)) => {
            Value::List(Arc::new(a.iter().chain(b.iter()).cloned().collect()))
                .bounded()
                .ok_or_else(too_large)
        }
        (BinaryOp::Add, Value::Map(_), Value::Map(_)) => edit::merge(left.clone(), right.clone()),
        (BinaryOp::Subtract, Value::Map(_), _) => edit::without(left.clone(), right),
        // A duration is a floating-point number of seconds.
        (BinaryOp::Add, Value::Text(_), Value::Float(seconds)) => dates::time_add(left, *seconds),
        (BinaryOp::Subtract, Value::Text(_), Value::Float(seconds)) => {
            dates::time_add(left, -*seconds)
        }
        (_, Value::Text(date), _) if dates::is_date(date) => {
            failed("add a duration such as `7d` to a date, or convert it with `time_millis()`")
        }
        _ => {
            failed(format!("the operation is not defined for {} and {}", left.kind(), right.kind()))
        }
    }
}

fn body(scope: &dyn Scope) -> Result<&str, EvalError> {
    response(scope)?.text().map_err(EvalError::from)
}

/// Calls `look` with the undecoded bytes of the body, with bytes, or with those of any other
/// value's text.
fn with_bytes<R>(
    expr: &Expr,
    scope: &mut dyn Scope,
    look: impl FnOnce(&[u8]) -> R,
) -> Result<R, EvalError> {
    match expr {
        Expr::Var(Var::Body) => Ok(look(response(scope)?.body()?)),
        _ => Ok(match expr.eval(scope)? {
            Value::Binary(bytes) => look(&bytes.0),
            Value::Text(text) => look(text.as_bytes()),
            other => look(other.to_string().as_bytes()),
        }),
    }
}

/// Calls `look` with the expression's text, in place where that is possible. `null` is `None`.
fn with_text<R>(
    expr: &Expr,
    scope: &mut dyn Scope,
    look: impl FnOnce(Option<&str>) -> R,
) -> Result<R, EvalError> {
    match expr {
        Expr::Literal(Value::Text(text)) => Ok(look(Some(text))),
        Expr::Var(Var::Body) => Ok(look(Some(body(scope)?))),
        Expr::Call(Function::Header, args) if args.len() == 1 => {
            let name = args[0].eval(scope)?;
            let Value::Text(name) = &name else { return failed("the header name must be text") };
            Ok(look(response(scope)?.header(name).as_deref()))
        }
        _ => match expr.eval(scope)? {
            Value::Null => Ok(look(None)),
            Value::Text(text) => Ok(look(Some(&text))),
            other => Ok(look(Some(&other.to_string()))),
        },
    }
}

/// The text of an argument that must not be `null`.
fn given(expr: &Expr, scope: &mut dyn Scope) -> Result<Arc<str>, EvalError> {
    match expr.eval(scope)? {
        Value::Null => failed("text is needed, but the value is `null`"),
        Value::Text(text) => Ok(text),
        other => Ok(other.to_string().into()),
    }
}

fn call(function: Function, args: &[Expr], scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let wrong = || failed("a function has the wrong number of arguments");
    match (function, args) {
        (Function::Contains | Function::StartsWith | Function::EndsWith, [text, part]) => {
            let part = part.eval(scope)?;
            let Value::Text(part) = &part else {
                return failed("the text to search for must be text");
            };
            let part: &str = part;
            with_text(text, scope, |text| {
                Value::Bool(text.is_some_and(|text| match function {
                    Function::Contains => text.contains(part),
                    Function::StartsWith => text.starts_with(part),
                    _ => text.ends_with(part),
                }))
            })
        }
        (Function::Matches, [text, pattern]) => {
            let pattern = pattern.eval(scope)?;
            let Value::Text(pattern) = &pattern else { return failed("the pattern must be text") };
            let regex = kept_regex(pattern)?;
            with_text(text, scope, |text| {
                Value::Bool(text.is_some_and(|text| regex.is_match(text)))
            })
        }
        (Function::Lower, [text]) => with_text(text, scope, |text| {
            text.map_or(Value::Null, |t| t.to_lowercase().as_str().into())
        }),
        (Function::Upper, [text]) => with_text(text, scope, |text| {
            text.map_or(Value::Null, |t| t.to_uppercase().as_str().into())
        }),
        (Function::Base64, [text]) => with_bytes(text, scope, |bytes| {
            Value::Text(base64::engine::general_purpose::STANDARD.encode(bytes).into())
        }),
        (Function::Base64Url, [text]) => with_bytes(text, scope, |bytes| {
            Value::Text(base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes).into())
        }),
        (Function::Gzip, [text]) => with_bytes(text, scope, crate::binary::gzip)?,
        (Function::Trim, [text]) => Ok(Value::text(given(text, scope)?.trim())),
        (Function::Join, [list, separator]) => {
            crate::lists::join(&list.eval(scope)?, &given(separator, scope)?)
        }
        (Function::Slice, [of, from, to]) => {
            crate::lists::slice(&of.eval(scope)?, from.eval(scope)?, to.eval(scope)?)
        }
        (Function::Find, [list, field, wanted]) => {
            let (items, field, value) =
                (list.eval(scope)?, given(field, scope)?, wanted.eval(scope)?);
            let review = |other: &Value| {
                crate::mixed::review(BinaryOp::Equal, (list, other), (wanted, &value), scope)
            };
            crate::lists::find(&items, (&field, &value), review)
        }
        (Function::Min | Function::Max, [a, b]) => {
            let (a, b) = (a.eval(scope)?, b.eval(scope)?);
            match a.as_f64().and(a.order(&b)) {
                Some(order) => Ok(if order.is_le() == (function == Function::Min) { a } else { b }),
                None => {
                    failed(format!("expected two numbers, found {} and {}", a.kind(), b.kind()))
                }
            }
        }
        (Function::Round, [number, digits]) => round(&number.eval(scope)?, digits.eval(scope)?),
        (Function::Hex, [text]) => with_bytes(text, scope, hex),
        (Function::Bytes, [text]) => with_bytes(text, scope, Value::bytes),
        (Function::HexBytes, [text]) => hex_bytes(&given(text, scope)?),
        (Function::Base64Bytes, [text]) => {
            Ok(Value::bytes(&text::base64_bytes(&given(text, scope)?)?))
        }
        (Function::JsonDecode, [text]) => match parse_json(&given(text, scope)?) {
            Ok(value) => value.bounded().ok_or_else(too_large),
            Err(error) => failed(format!("json_decode: the text is not JSON: {error}")),
        },
        (Function::GraphqlError, []) => {
            let error = graphql_error(response(scope)?.json()?);
            Ok(error.as_deref().map_or(Value::Null, Value::text))
        }
        (Function::Sequence, [name]) => {
            let name = given(name, scope)?;
            Ok(Value::Int(scope.sequence(&name)?.cast_signed()))
        }
        (Function::Rows, [Expr::Var(Var::Row(source))]) => scope.row(*source, None),
        (Function::Row, [Expr::Var(Var::Row(source)), at]) => match at.eval(scope)?.plain() {
            Value::Int(at @ 0..) => scope.row(*source, Some(at.cast_unsigned())),
            other => failed(format!("row needs a whole number from 0, found `{other}`")),
        },
        (Function::Headers, []) => {
            let head = String::from_utf8_lossy(response(scope)?.head()).replace("\r\n", "\n");
            Ok(Value::text(&format!("{}\n", head.trim_end())))
        }
        (Function::Groups, [of, pattern]) => {
            let regex = kept_regex(&given(pattern, scope)?)?;
            with_text(of, scope, |of| text::groups(of.unwrap_or_default(), &regex))?
        }
        (Function::ReplaceMatches, [of, pattern, new]) => {
            let regex = kept_regex(&given(pattern, scope)?)?;
            text::replace_matches(&given(of, scope)?, &regex, &given(new, scope)?)
        }
        (Function::JsonHas, [path, wanted]) => {
            let (path, wanted) = (given(path, scope)?, wanted.eval(scope)?);
            any_at(response(scope)?, &path, |value| value.equals(&wanted))
        }
        (Function::JsonMatches, [path, pattern]) => {
            let path = given(path, scope)?;
            let regex = kept_regex(&given(pattern, scope)?)?;
            any_at(response(scope)?, &path, |value| match value.clone().plain() {
                Value::Text(text) => regex.is_match(&text),
                Value::Float(number) => regex.is_match(&format!("{number:?}")),
                _ => regex.is_match(&value.json_text()),
            })
        }
        (Function::Stamp, []) => scope.stamp().map(|stamp| Value::text(&stamp)),
        (Function::HtmlDecode, [text]) => {
            with_text(text, scope, |text| Value::text(&html::unescape(text.unwrap_or_default())))
        }
        (Function::HtmlEncode, [text]) => {
            with_text(text, scope, |text| Value::text(&html::escape(text.unwrap_or_default())))
        }
        (Function::UrlEncode, [text]) => with_text(text, scope, |text| {
            let mut out = String::new();
            url_encode(text.unwrap_or_default(), &mut out);
            Value::Text(out.into())
        }),
        (Function::Base64Decode, [of]) => {
            Ok(Value::text(&text::base64_decode(&given(of, scope)?)?))
        }
        (Function::UrlDecode, [of]) => text::url_decode(&given(of, scope)?),
        (Function::JwtDecode, [of]) => text::jwt_claims(&given(of, scope)?),
        (Function::Split, [of, separator]) => {
            text::split(&given(of, scope)?, &given(separator, scope)?)
        }
        (Function::Replace, [of, old, new]) => {
            text::replace(&given(of, scope)?, &given(old, scope)?, &given(new, scope)?)
        }
        (Function::Cookie, [name]) => {
            let name = given(name, scope)?;
            Ok(scope.cookie(&name)?.as_deref().map_or(Value::Null, Value::text))
        }
        (Function::Fake, [kind]) => {
            let kind = given(kind, scope)?;
            let made = fake(&kind, scope.random()).map(|text| Value::text(&text));
            made.ok_or_else(|| EvalError(format!("fake: unknown kind `{}`", shorten(&kind))))
        }
        (Function::Hash | Function::HashBytes, [name, text]) => {
            let name = name.eval(scope)?.to_string();
            let encode = if function == Function::Hash { hex } else { Value::bytes };
            with_bytes(text, scope, |bytes| digest(&name, None, bytes, encode))?
        }
        (Function::Hmac | Function::HmacBytes, [name, key, text]) => {
            let name = name.eval(scope)?.to_string();
            let key = with_bytes(key, scope, <[u8]>::to_vec)?;
            let encode = if function == Function::Hmac { hex } else { Value::bytes };
            with_bytes(text, scope, |bytes| digest(&name, Some(&key), bytes, encode))?
        }
        (Function::Header, [name]) => {
            let name = name.eval(scope)?;
            let Value::Text(name) = &name else { return failed("the header name must be text") };
            Ok(response(scope)?.header(name).as_deref().map_or(Value::Null, Value::text))
        }
        (Function::Json, [path]) => {
            let path = path.eval(scope)?;
            let Value::Text(path) = &path else { return failed("the JSONPath must be text") };
            let path = kept_path(path)?;
            let response = response(scope)?;
            let found = path.find(response.json()?);
            found.inspect_err(|EvalError(why)| response.note_unread(Unreadable::TooLarge, why))
        }
        (Function::Css | Function::CssAll | Function::Xpath | Function::XpathAll, [pattern]) => {
            let pattern = pattern.eval(scope)?;
            let Value::Text(pattern) = &pattern else { return failed("the pattern must be text") };
            let is_first = matches!(function, Function::Css | Function::Xpath);
            let found = if matches!(function, Function::Css | Function::CssAll) {
                kept_css(pattern)?.find(response(scope)?, is_first)?
            } else {
                kept_xpath(pattern)?.find(response(scope)?, is_first)?
            };
            Ok(match is_first {
                true => found.into_iter().next().unwrap_or_default(),
                false => Value::List(found.into()),
            })
        }
        (Function::Size, [of]) => {
            let size = match of {
                Expr::Var(Var::Body) => {
                    with_text(of, scope, |t| t.map_or(0, |t| t.chars().count()))?
                }
                _ => match of.eval(scope)? {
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
        (Function::Uuid, []) => Ok(Value::Text(uuid(scope).into())),
        (Function::RandomInt, [low, high]) => {
            let (low, high) = (low.eval(scope)?.plain(), high.eval(scope)?.plain());
            let (Value::Int(low), Value::Int(high)) = (low, high) else {
                return failed("random_int requires whole numbers");
            };
            if low > high {
                return failed(format!("random_int: {low} is more than {high}"));
            }
            let count = high.wrapping_sub(low).cast_unsigned();
            let random = scope.random();
            let offset = match count.checked_add(1) {
                Some(bound) => random.below(bound),
                None => random.next_u64(),
            };
            Ok(Value::Int(low.wrapping_add_unsigned(offset)))
        }
        (Function::RandomString, [count]) => {
            const LETTERS: &[u8; 62] =
                b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
            let count = count.eval(scope)?.plain();
            let Value::Int(count @ 0..=RANDOM_CHARS_MAX) = count else {
                return failed(format!(
                    "random_string requires a length from 0 to {RANDOM_CHARS_MAX}"
                ));
            };
            let random = scope.random();
            let text: String = (0..count)
                .filter_map(|_| LETTERS.get(usize::try_from(random.below(62)).ok()?))
                .map(|&letter| char::from(letter))
                .collect();
            Ok(Value::Text(text.into()))
        }
        (Function::RandomStringFrom, [length, alphabet]) => {
            let length = length.eval(scope)?;
            let alphabet = given(alphabet, scope)?;
            generate::random_string(length, &alphabet, scope.random())
        }
        (Function::PadLeft, [value, length, fill]) => {
            generate::pad_left(&given(value, scope)?, length.eval(scope)?, &given(fill, scope)?)
        }
        (Function::Shuffle, [list]) => match list.eval(scope)? {
            Value::List(items) => {
                let mut items = Arc::unwrap_or_clone(items);
                generate::shuffle(&mut items, scope.random());
                Ok(Value::List(items.into()))
            }
            other => failed(format!("shuffle requires a list, not {}", other.kind())),
        },
        (Function::Pick, [list]) => match list.eval(scope)? {
            Value::List(items) if !items.is_empty() => {
                let at = scope.random().below(items.len() as u64);
                Ok(usize::try_from(at)
                    .ok()
                    .and_then(|at| items.get(at))
                    .cloned()
                    .unwrap_or_default())
            }
            Value::List(_) => failed("pick: the list is empty"),
            other => failed(format!("pick requires a list, not {}", other.kind())),
        },
        (Function::JsonEncode, [value]) => Ok(Value::Text(value.eval(scope)?.json_text().into())),
        (Function::TimeFormat, [millis, format]) => {
            let millis = match millis.eval(scope)?.plain() {
                Value::Int(millis) => millis,
                date @ Value::Text(_) => dates::time_millis(&date)?,
                _ => return failed("a time must be a whole number of milliseconds"),
            };
            with_text(format, scope, |format| {
                Value::Text(calendar::format(millis, format.unwrap_or_default()).into())
            })
        }
        (Function::TimeAdd, [start, duration]) => {
            let start = start.eval(scope)?;
            match duration.eval(scope)?.as_f64() {
                Some(seconds) => dates::time_add(&start, seconds),
                None => failed("time_add needs a duration such as `7d`"),
            }
        }
        (Function::TimeMillis, [date]) => dates::time_millis(&date.eval(scope)?).map(Value::Int),
        (Function::TimeParse, [date, format]) => {
            dates::time_parse(&given(date, scope)?, &given(format, scope)?).map(Value::Int)
        }
        (Function::Merge, [document, changes]) => {
            edit::merge(document.eval(scope)?, changes.eval(scope)?)
        }
        (Function::SetAt, [document, path, new]) => {
            edit::set_at(document.eval(scope)?, &path.eval(scope)?, new.eval(scope)?)
        }
        (Function::Without, [document, keys]) => {
            edit::without(document.eval(scope)?, &keys.eval(scope)?)
        }
        (Function::Escape, [text, Expr::Literal(Value::Text(syntax))]) => {
            with_text(text, scope, |text| escape(text.unwrap_or_default(), syntax))?
        }
        (Function::Int, [value]) => to_int(&value.eval(scope)?),
        (Function::Double, [value]) => {
            let value = value.eval(scope)?;
            let number = match &value {
                Value::Text(text) => text.trim().parse::<f64>().ok().filter(|n| n.is_finite()),
                other => other.as_f64(),
            };
            number.map_or_else(|| failed(format!("`{value}` is not a number")), |n| Ok(n.into()))
        }
        (Function::Text, [value]) => Ok(match value.eval(scope)? {
            text @ Value::Text(_) => text,
            Value::Binary(bytes) => match str::from_utf8(&bytes.0) {
                Ok(text) => Value::text(text),
                Err(_) => return failed("the bytes are not text; use `base64()` or `hex()`"),
            },
            other => Value::Text(other.to_string().into()),
        }),
        _ => wrong(),
    }
}

fn round(number: &Value, digits: Value) -> Result<Value, EvalError> {
    let (Some(number), Value::Int(digits @ 0..=15)) = (number.as_f64(), digits.plain()) else {
        return failed("round needs a number, and from 0 to 15 decimals");
    };
    let factor = (0..digits).fold(1.0, |factor, _| factor * 10.0);
    let rounded = Some((number * factor).round() / factor).filter(|it| it.is_finite());
    // Adding zero removes the sign of `-0`.
    let rounded = Value::Float(rounded.unwrap_or(number) + 0.0);
    if digits == 0 { to_int(&rounded) } else { Ok(rounded) }
}

#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
fn to_int(value: &Value) -> Result<Value, EvalError> {
    let number = match value {
        Value::Int(number) => Some(*number),
        Value::Float(number) if number.abs() < 9e15 => Some(number.trunc() as i64),
        Value::Written(number) => match number.whole() {
            Some(whole) => return Ok(Value::number(&whole.to_string())),
            None => return to_int(&value.clone().plain()),
        },
        Value::Text(text) => match text.trim().parse::<i128>() {
            Ok(whole) => return Ok(Value::number(&whole.to_string())),
            Err(_) => None,
        },
        Value::Bool(value) => Some(i64::from(*value)),
        _ => None,
    };
    number.map_or_else(|| failed(format!("`{value}` is not a whole number")), |n| Ok(Value::Int(n)))
}

/// Everything but the unreserved characters of RFC 3986 becomes `%XX`.
pub(crate) fn url_encode(text: &str, out: &mut String) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            write!(out, "%{byte:02X}").unwrap_or_default();
        }
    }
}

fn uuid(scope: &mut dyn Scope) -> String {
    let random = scope.random();
    let bits = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
    let bits = bits & !(0xf << 76) & !(0x3 << 62) | 0x4 << 76 | 0x2 << 62;
    let digits = format!("{bits:032x}");
    let (a, b, c, d, e) =
        (&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]);
    format!("{a}-{b}-{c}-{d}-{e}")
}

impl Render for Template {
    fn render(&self, scope: &mut dyn Scope, out: &mut String) -> Result<(), EvalError> {
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Placeholder(expr) => match expr.eval(scope)? {
                    Value::Text(text) => out.push_str(&text),
                    value => write!(out, "{value}").unwrap_or_default(),
                },
            }
        }
        Ok(())
    }
}

impl Render for JsonTemplate {
    fn render(&self, scope: &mut dyn Scope, out: &mut String) -> Result<(), EvalError> {
        match self {
            Self::Constant(text) => out.push_str(text),
            Self::Text(template) => {
                let mut text = String::new();
                template.render(scope, &mut text)?;
                quote(&text, out);
            }
            Self::Placeholder(expr) => expr.eval(scope)?.write_json(out),
            Self::List(items) => {
                out.push('[');
                for (at, item) in items.iter().enumerate() {
                    if at > 0 {
                        out.push(',');
                    }
                    item.render(scope, out)?;
                }
                out.push(']');
            }
            Self::Object(entries) => {
                out.push('{');
                for (at, (key, value)) in entries.iter().enumerate() {
                    if at > 0 {
                        out.push(',');
                    }
                    quote(key, out);
                    out.push(':');
                    value.render(scope, out)?;
                }
                out.push('}');
            }
        }
        Ok(())
    }
}

/// Whether a value that the path finds in a response, or an element of it, passes a test.
fn any_at(
    response: &dyn crate::ResponseFields,
    path: &str,
    passes: impl Fn(&Value) -> bool,
) -> Result<Value, EvalError> {
    let path = crate::pattern::kept_path(path)?;
    for found in path.all(response.json()?)? {
        let value = crate::json::value_of(found)?;
        if passes(&value) || matches!(&value, Value::List(items) if items.iter().any(&passes)) {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}
