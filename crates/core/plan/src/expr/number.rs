//! Numbers that keep the text in which they were written.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Value;

/// A number that neither an `i64` nor an `f64` would print as it was written: `1.10`, `007`,
/// `0x1F`, or an ID of twenty digits. It is output as that text, and compared by value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerbatimNumber {
    #[serde(rename = "$written_number")]
    text: Arc<str>,
}

impl Value {
    /// Parses a number literal of JSON, YAML, or an expression.
    #[must_use]
    pub fn number(text: &str) -> Self {
        let digits = text.strip_prefix('-').unwrap_or(text);
        if let Ok(whole) = text.parse::<i64>() {
            if text == "0" || !digits.starts_with(['0', '+']) {
                return Self::Int(whole);
            }
        } else if let Ok(float) = text.parse::<f64>()
            && prints_as(float, text)
        {
            return Self::Float(float);
        }
        Self::Written(VerbatimNumber { text: text.into() })
    }

    /// The value for calculations: a written number becomes the nearest ordinary one.
    #[must_use]
    pub fn plain(self) -> Self {
        let Self::Written(number) = &self else { return self };
        match number.whole().map(i64::try_from) {
            Some(Ok(whole)) => Self::Int(whole),
            Some(Err(_)) | None => Self::Float(number.to_f64()),
        }
    }
}

/// Whether both templates and JSON print `float` as `text`.
fn prints_as(float: f64, text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let Some((whole, fraction)) = digits.split_once('.') else { return false };
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let is_shortest = is_digits(whole)
        && is_digits(fraction)
        && !fraction.ends_with('0')
        && (whole == "0" || !whole.starts_with('0'));

    // An `f64` keeps any fifteen digits. JSON has an exponent outside this range.
    is_shortest
        && (1e-5..1e15).contains(&float.abs())
        && (digits.len() <= 16 || float.to_string() == text)
}

impl VerbatimNumber {
    /// The number as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Its value, if it is written as a whole number of at most 38 digits.
    #[must_use]
    pub fn whole(&self) -> Option<i128> {
        match self.text.strip_prefix("0x") {
            Some(digits) => i128::from_str_radix(digits, 16).ok(),
            None => self.text.parse().ok(),
        }
    }

    /// The nearest `f64`.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "it is the nearest one")]
    pub fn to_f64(&self) -> f64 {
        self.text.parse().unwrap_or_else(|_| self.whole().map_or(f64::NAN, |whole| whole as f64))
    }

    /// Whether it is a code that only looks like a number, and that JSON can only carry as a
    /// string: `01234`, `+4915112345678`, `0x1F`.
    #[must_use]
    pub fn is_code(&self) -> bool {
        match self.text.strip_prefix('-').unwrap_or(&self.text).as_bytes() {
            [b'0', b'0'..=b'9' | b'x', ..] => true,
            [b'+', digits @ ..] => digits.iter().all(u8::is_ascii_digit),
            _ => false,
        }
    }

    /// Appends it as JSON, which has no `+` in front and needs digits on both sides of a point.
    pub(super) fn write_json(&self, out: &mut String) {
        if self.is_code() {
            return super::value::quote(&self.text, out);
        }

        let Notation { is_negative, whole, fraction, exponent } = self.notation();
        let whole = whole.trim_start_matches('0');
        out.extend([
            if is_negative { "-" } else { "" },
            if whole.is_empty() { "0" } else { whole },
        ]);
        match fraction {
            Some("") => out.push_str(".0"),
            Some(digits) => out.extend([".", digits]),
            None => {}
        }
        out.push_str(exponent);
    }

    fn notation(&self) -> Notation<'_> {
        let unsigned = self.text.trim_start_matches(['+', '-']);
        let (digits, exponent) =
            unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
        let (whole, fraction) = match digits.split_once('.') {
            Some((whole, fraction)) => (whole, Some(fraction)),
            None => (digits, None),
        };
        Notation { is_negative: self.text.starts_with('-'), whole, fraction, exponent }
    }

    fn scientific(&self) -> Scientific {
        if self.text.starts_with("0x")
            && let Some(whole) = self.whole()
        {
            return Self::from(whole).scientific();
        }

        let Notation { is_negative, whole, fraction, exponent } = self.notation();
        let all = [whole, fraction.unwrap_or_default()].concat();
        let digits = all.trim_start_matches('0');
        if digits.is_empty() {
            return Scientific { sign: 0, power: 0, digits: String::new() };
        }

        let length = |text: &str| i64::try_from(text.len()).unwrap_or(i64::MAX);
        let exponent = exponent.get(1..).and_then(|digits| digits.parse().ok()).unwrap_or(0);
        let leading_zeros = length(&all) - length(digits);
        Scientific {
            sign: if is_negative { -1 } else { 1 },
            power: (length(whole) - leading_zeros).saturating_add(exponent),
            digits: digits.trim_end_matches('0').to_owned(),
        }
    }

    /// Compares by value, with all digits.
    #[must_use]
    pub fn order(&self, other: &Self) -> Ordering {
        let ours = self.scientific();
        let theirs = other.scientific();

        // Of two negative numbers, the one with the larger magnitude is smaller.
        if ours.sign < 0 && theirs.sign < 0 { theirs.cmp(&ours) } else { ours.cmp(&theirs) }
    }
}

/// The parts of a decimal number's text.
struct Notation<'t> {
    is_negative: bool,
    /// The digits before the point.
    whole: &'t str,
    /// The digits after the point, if there is one.
    fraction: Option<&'t str>,
    /// The exponent including its `e`, or an empty string.
    exponent: &'t str,
}

/// A number as `sign × 0.digits × 10^power`. The derived order is by sign, then by magnitude.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Scientific {
    /// -1, 0, or 1.
    sign: i8,
    power: i64,
    /// Without leading or trailing zeros.
    digits: String,
}

impl From<i128> for VerbatimNumber {
    fn from(whole: i128) -> Self {
        Self { text: whole.to_string().into() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn codes_are_strings_in_json_and_fractions_get_their_digits() {
        let rows = [
            ("01234", "\"01234\""),
            ("+4915112345678", "\"+4915112345678\""),
            ("0x1F", "\"0x1F\""),
            (".5", "0.5"),
            ("+5.", "5.0"),
            ("-.5e3", "-0.5e3"),
        ];
        for (text, json) in rows {
            assert_eq!(Value::number(text).to_string(), text);
            assert_eq!(Value::number(text).json_text(), json);
        }
    }

    #[test]
    fn numbers_are_compared_with_all_their_digits() {
        let rising = ["-1e30", "-1.50", "-0", "0.10", "007", "0x1F", "9007199254740993"];
        let rising = [&rising[..], &["18446744073709551557", "18446744073709551558"]].concat();
        for (i, a) in rising.iter().enumerate() {
            for (j, b) in rising.iter().enumerate() {
                assert_eq!(Value::number(a).order(&Value::number(b)), Some(i.cmp(&j)), "{a} {b}");
            }
        }
        for (a, b) in [("1.10", "1.1"), ("1e3", "1000"), ("007", "7"), ("100e-2", "1.0")] {
            assert!(Value::number(a).equals(&Value::number(b)), "{a} {b}");
        }
        assert!(!Value::number("9007199254740993.0").equals(&Value::Int(9_007_199_254_740_992)));
    }

    proptest! {
        #[test]
        fn a_number_of_json_keeps_its_text_in_templates_json_and_plans(
            text in "-?(0|[1-9][0-9]{0,24})(\\.0{0,7}[0-9]{1,20})?([eE][+-]?[0-9]{1,3})?",
        ) {
            let value = Value::number(&text);
            let stored = serde_json::to_string(&value).unwrap();

            prop_assert_eq!(&value.to_string(), &text);
            prop_assert_eq!(&value.json_text(), &text);
            prop_assert_eq!(serde_json::from_str::<Value>(&stored).unwrap(), value);
        }
    }
}
