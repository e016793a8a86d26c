//! Finds the numbers in a path or in JSON that are too large for floating point, such as IDs of 19
//! digits. The libraries for JSONPath and XPath would take neighboring IDs for equal.

use std::ops::Range;

/// 2^53. From here on, an `f64` cannot represent every integer.
pub(crate) const LONG_FROM: f64 = 9_007_199_254_740_992.0;

/// The language of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// JSON or a JSONPath.
    Json,
    /// It has no escapes in strings, and its minus sign is an operator or a part of a name.
    XPath,
}

/// Returns the positions of the long numbers outside of strings. A number is long if its magnitude
/// is at least `LONG_FROM`.
pub(crate) fn find(text: &str, syntax: Syntax) -> Vec<Range<usize>> {
    let bytes = text.as_bytes();
    let is_in_word =
        |byte: u8| byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"_.+-".contains(&byte);

    let mut found = Vec::new();
    let mut at = 0;
    while let Some(&first) = bytes.get(at) {
        let start = at;
        at += 1;

        if matches!(first, b'"' | b'\'') {
            // Skip the string, including its closing quote.
            while let Some(&byte) = bytes.get(at).filter(|byte| **byte != first) {
                at += if byte == b'\\' && syntax == Syntax::Json { 2 } else { 1 };
            }
            at += 1;
        } else if is_in_word(first) {
            // Take the whole word, so that the digits in a name are not mistaken for a number.
            at += bytes[at..].iter().take_while(|byte| is_in_word(**byte)).count();
            let word = &text[start..at];
            let is_number = match syntax {
                Syntax::Json => first.is_ascii_digit() || first == b'-',
                // In an XPath, only unsigned integers get an exact comparison.
                Syntax::XPath => word.bytes().all(|byte| byte.is_ascii_digit()),
            };
            if is_number && word.parse().is_ok_and(|number: f64| number.abs() >= LONG_FROM) {
                found.push(start..at);
            }
        }
    }
    found
}

/// Returns the text with a replacement for each long number.
pub(crate) fn replace(
    text: &str,
    syntax: Syntax,
    mut replacement: impl FnMut(&str) -> String,
) -> String {
    let mut replaced = String::with_capacity(text.len());
    let mut copied = 0;
    for number in find(text, syntax) {
        replaced.push_str(&text[copied..number.start]);
        copied = number.end;
        replaced.push_str(&replacement(&text[number]));
    }
    replaced + &text[copied..]
}
