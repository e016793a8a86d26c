//! Blanks stand for the values that were masked in a stored test file.
//!
//! A mask is only for display. Before stored text becomes input again, each mask is replaced by the
//! name of a blank, such as `__MASKED_PASSWORD_1__`. The compiler refuses the test until a variable of
//! that name fills it.

use std::ops::Range;

use crate::credentials::words;
use crate::mask::MASK;

const PREFIX: &str = "__MASKED_";
const SUFFIX: &str = "__";

/// The blank for the value that the variable `name` would supply.
#[must_use]
pub fn named(name: &str) -> String {
    format!("{PREFIX}{name}{SUFFIX}")
}

/// Replaces each mask by a blank, which is named after the last word before it.
#[must_use]
pub fn replace_masks(text: &str) -> String {
    let mut pieces = text.split(MASK);
    let mut replaced = pieces.next().unwrap_or_default().to_owned();

    for (number, piece) in (1..).zip(pieces) {
        let line = replaced.rsplit('\n').next().unwrap_or_default();
        let label = words(line).pop().filter(|word| word.chars().all(|c| c.is_ascii_alphabetic()));
        let label = label.as_deref().unwrap_or("value").to_ascii_uppercase();

        replaced.push_str(&named(&format!("{label}_{number}")));
        replaced.push_str(piece);
    }
    replaced
}

/// Whether a variable is one that fills a blank.
#[must_use]
pub fn is_blank(name: &str) -> bool {
    find(name) == Some(0..name.len())
}

/// Fills the blanks of a text from `variables`.
///
/// # Errors
///
/// Returns the blanks that have no value.
pub fn fill(text: &str, variables: &dyn Fn(&str) -> Option<String>) -> Result<String, Vec<String>> {
    let mut filled = String::new();
    let mut missing = Vec::new();

    let mut rest = text;
    while let Some(blank) = find(rest) {
        let name = &rest[blank.clone()];
        filled.push_str(&rest[..blank.start]);
        match variables(name) {
            Some(value) => filled.push_str(&value),
            None => missing.push(name.to_owned()),
        }
        rest = &rest[blank.end..];
    }

    if missing.is_empty() { Ok(filled + rest) } else { Err(missing) }
}

/// Whether a text has a blank.
#[must_use]
pub fn occur_in(text: &str) -> bool {
    find(text).is_some()
}

fn find(text: &str) -> Option<Range<usize>> {
    text.match_indices(PREFIX).find_map(|(start, _)| {
        let (name, _) = text[start + PREFIX.len()..].split_once(SUFFIX)?;
        let is_name =
            !name.is_empty() && name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_'));
        is_name.then(|| start..start + PREFIX.len() + name.len() + SUFFIX.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mask_becomes_a_blank_that_must_be_filled() {
        let text = replace_masks("json: { password: *** }\nauthorization: Bearer ***\n***");
        let only_password = |name: &str| name.contains("PASSWORD").then(|| "a".to_owned());

        assert_eq!(
            text,
            "json: { password: __MASKED_PASSWORD_1__ }\nauthorization: Bearer __MASKED_BEARER_2__\n__MASKED_VALUE_3__"
        );
        assert_eq!(
            fill(&text, &only_password).unwrap_err(),
            ["__MASKED_BEARER_2__", "__MASKED_VALUE_3__"]
        );
        assert_eq!(
            fill(&text, &|_| Some("a".to_owned())).unwrap(),
            "json: { password: a }\nauthorization: Bearer a\na"
        );
    }
}
