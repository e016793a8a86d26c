//! Functions that generate test data in a random order or a fixed format.

use std::sync::Arc;

use hyperscale_model::SplitMix;

use crate::{EvalError, Value};

/// Maximum length of a generated string, in characters.
pub(crate) const LENGTH_MAX: usize = 1 << 16;

const ALPHANUMERIC: &[u8; 62] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";

/// Puts items in a uniformly random order, with the Fisher-Yates algorithm.
pub fn shuffle<T>(items: &mut [T], random: &mut SplitMix) {
    for last in (1..items.len()).rev() {
        items.swap(last, index_below(last + 1, random));
    }
}

pub(crate) fn shuffled_list(list: Value, random: &mut SplitMix) -> Result<Value, EvalError> {
    let Value::List(items) = list else {
        return Err(EvalError(format!("shuffle requires a list, not {}", list.kind())));
    };

    let mut items = Arc::unwrap_or_clone(items);
    shuffle(&mut items, random);
    Ok(Value::List(items.into()))
}

/// Returns a random element of a list.
pub(crate) fn pick(list: Value, random: &mut SplitMix) -> Result<Value, EvalError> {
    match list {
        Value::List(items) if items.is_empty() => {
            Err(EvalError("pick: the list is empty".to_owned()))
        }
        Value::List(items) => Ok(items[index_below(items.len(), random)].clone()),
        other => Err(EvalError(format!("pick requires a list, not {}", other.kind()))),
    }
}

/// Returns a UUID of version 4, which the seed of the run determines.
pub(crate) fn uuid(random: &mut SplitMix) -> String {
    let bits = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string()
}

/// Returns a random integer in a range that includes both bounds.
pub(crate) fn random_int(
    low: Value,
    high: Value,
    random: &mut SplitMix,
) -> Result<Value, EvalError> {
    let (Value::Int(low), Value::Int(high)) = (low.plain(), high.plain()) else {
        return Err(EvalError("random_int requires integers".to_owned()));
    };
    if low > high {
        return Err(EvalError(format!("random_int: {low} is more than {high}")));
    }

    let distance = high.wrapping_sub(low).cast_unsigned();
    let offset = match distance.checked_add(1) {
        Some(count) => random.below(count),
        // The range covers all 2^64 integers.
        None => random.next_u64(),
    };
    Ok(Value::Int(low.wrapping_add_unsigned(offset)))
}

/// Evaluates `random_string` without an alphabet.
pub(crate) fn random_alphanumeric(
    length: Value,
    random: &mut SplitMix,
) -> Result<Value, EvalError> {
    let length = checked_length("random_string", length)?;
    let text: String = (0..length)
        .map(|_| char::from(ALPHANUMERIC[index_below(ALPHANUMERIC.len(), random)]))
        .collect();
    Ok(Value::Text(text.into()))
}

pub(crate) fn random_string(
    length: Value,
    alphabet: &str,
    random: &mut SplitMix,
) -> Result<Value, EvalError> {
    let length = checked_length("random_string", length)?;
    let alphabet: Vec<char> = alphabet.chars().collect();
    if alphabet.is_empty() {
        return Err(EvalError("random_string: the alphabet is empty".to_owned()));
    }

    let text: String = (0..length).map(|_| alphabet[index_below(alphabet.len(), random)]).collect();
    Ok(Value::text(&text))
}

pub(crate) fn pad_left(text: &str, length: Value, fill: &str) -> Result<Value, EvalError> {
    let length = checked_length("pad_left", length)?;
    if fill.chars().count() != 1 {
        return Err(EvalError("pad_left requires exactly one character to pad with".to_owned()));
    }

    let padding = fill.repeat(length.saturating_sub(text.chars().count()));
    Ok(Value::text(&format!("{padding}{text}")))
}

#[inline]
fn checked_length(function: &str, length: Value) -> Result<usize, EvalError> {
    if let Value::Int(length) = length.plain()
        && let Ok(length @ 0..=LENGTH_MAX) = usize::try_from(length)
    {
        return Ok(length);
    }
    Err(EvalError(format!("{function} requires a length from 0 to {LENGTH_MAX}")))
}

#[expect(clippy::cast_possible_truncation, reason = "the result is below a `usize`")]
fn index_below(count: usize, random: &mut SplitMix) -> usize {
    random.below(count as u64) as usize
}
