//! Preserves the exact digits of numbers that pass from a test file through a script and back.
//!
//! An integer that a `Number` would round becomes a `BigInt`. JSON has no syntax for that, so it
//! passes through `JSON.parse()` and `JSON.stringify()` as a marked string. A fraction such as
//! `19.90` stays a `Number`, and gets its digits back if the result contains the same value.

use std::collections::HashMap;
use std::ops::Range;

use rquickjs::{Atom, Coerced, Ctx, Function, Result, Value};

/// Prefix of a string that encodes a `BigInt`. Unicode reserves this noncharacter for internal use.
const MARK: char = '\u{fdd0}';
/// `Number.MAX_SAFE_INTEGER`.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

/// The digits that JavaScript would lose from the numbers in an argument.
pub(crate) struct ExactDigits {
    /// The argument with marked strings in place of its large integers, if it has any.
    marked_json: Option<String>,
    /// The text of each fraction, by the bits of its `Number`. It is `None` if different texts have
    /// the same value.
    fractions: HashMap<u64, Option<String>>,
}

impl ExactDigits {
    pub(crate) fn from_json(json: &str) -> Self {
        let mut exact = Self { marked_json: None, fractions: HashMap::new() };
        exact.marked_json = replace_tokens(json, |token| {
            if token.starts_with('"') {
                return None;
            }
            let digits = token.strip_prefix('-').unwrap_or(token);
            if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                exact.remember_fraction(token);
                return None;
            }

            let is_safe = digits.parse::<u64>().is_ok_and(|number| number <= SAFE_INTEGER_MAX);
            if is_safe { None } else { Some(format!("\"{MARK}{token}\"")) }
        });
        exact
    }

    fn remember_fraction(&mut self, token: &str) {
        // `1.0` is not remembered: a 1 in the result may well be the script's own integer.
        if let Ok(number) = token.parse::<f64>()
            && number.fract() != 0.0
        {
            let text =
                self.fractions.entry(number.to_bits()).or_insert_with(|| Some(token.to_owned()));
            if text.as_deref() != Some(token) {
                *text = None;
            }
        }
    }

    /// Parses the argument. Returns `None` if it needs no `BigInt`, and can be parsed as usual.
    pub(crate) fn argument_with_big_ints<'js>(&self, ctx: &Ctx<'js>) -> Option<Result<Value<'js>>> {
        let parsed = ctx.json_parse(self.marked_json.as_deref()?);
        Some(parsed.and_then(|value| revive_big_ints(value, &ctx.globals().get("BigInt")?)))
    }

    /// Serializes the script's return value as JSON, with the original digits restored.
    pub(crate) fn serialize_result<'js>(
        &self,
        ctx: &Ctx<'js>,
        result: Value<'js>,
    ) -> Result<Option<String>> {
        let replacer = Function::new(ctx.clone(), mark_big_int)?;
        let Some(json) = ctx.json_stringify_replacer(result, replacer)? else { return Ok(None) };
        let json = json.to_string()?;

        let restored = replace_tokens(&json, |token| self.restore_number(token));
        Ok(Some(restored.unwrap_or(json)))
    }

    /// The exact number for a marked string or a remembered fraction; `None` for other tokens.
    fn restore_number(&self, token: &str) -> Option<String> {
        if let Some(text) = token.strip_prefix('"') {
            let digits = text.strip_prefix(MARK)?.strip_suffix('"')?;
            let is_number = digits.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit());
            return is_number.then(|| digits.to_owned());
        }

        let number = token.parse::<f64>().ok()?;
        self.fractions.get(&number.to_bits())?.clone()
    }
}

/// Turns each marked string in a parsed value into a `BigInt`.
fn revive_big_ints<'js>(value: Value<'js>, big_int: &Function<'js>) -> Result<Value<'js>> {
    if let Some(text) = value.as_string() {
        return match text.to_string()?.strip_prefix(MARK) {
            Some(digits) => big_int.call((digits,)),
            None => Ok(value),
        };
    }

    if let Some(object) = value.as_object() {
        for property in object.props::<Atom<'js>, Value<'js>>() {
            let (key, child) = property?;
            object.set(key, revive_big_ints(child, big_int)?)?;
        }
    }
    Ok(value)
}

/// A replacer for `JSON.stringify()` that turns a `BigInt` into a marked string.
fn mark_big_int<'js>(ctx: Ctx<'js>, _key: Value<'js>, value: Value<'js>) -> Result<Value<'js>> {
    if !value.is_big_int() {
        return Ok(value);
    }
    let Coerced(digits) = value.get::<Coerced<String>>()?;
    Ok(rquickjs::String::from_str(ctx, &format!("{MARK}{digits}"))?.into_value())
}

/// Offers each string and number in valid JSON to `replace`. Returns `None` if it replaced none.
fn replace_tokens(json: &str, mut replace: impl FnMut(&str) -> Option<String>) -> Option<String> {
    let mut output = String::new();
    let mut copied_up_to = 0;
    let mut position = 0;
    while let Some(token) = next_token(json.as_bytes(), position) {
        position = token.end;
        if let Some(replacement) = replace(&json[token.clone()]) {
            output.push_str(&json[copied_up_to..token.start]);
            output.push_str(&replacement);
            copied_up_to = token.end;
        }
    }

    if copied_up_to == 0 { None } else { Some(output + &json[copied_up_to..]) }
}

/// The range of the next number, or of the next string with its quotes.
fn next_token(json: &[u8], from: usize) -> Option<Range<usize>> {
    let starts_token = |byte: &u8| matches!(byte, b'"' | b'-' | b'0'..=b'9');
    let start = from + json.get(from..)?.iter().position(starts_token)?;

    let mut end = start + 1;
    if json[start] == b'"' {
        while *json.get(end)? != b'"' {
            end += if json[end] == b'\\' { 2 } else { 1 };
        }
        end += 1;
    } else {
        end += json[end..].iter().take_while(|byte| b"0123456789.eE+-".contains(byte)).count();
    }
    Some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_never_gets_the_digits_of_another() {
        let digits =
            ExactDigits::from_json(r#"[0.1000000000000000000001, 0.1, "\" 2.50", 19.90, 19.90]"#);

        assert_eq!(digits.fractions[&0.1f64.to_bits()], None);
        assert_eq!(digits.fractions[&19.9f64.to_bits()].as_deref(), Some("19.90"));
        assert_eq!(digits.fractions.len(), 2);
    }
}
