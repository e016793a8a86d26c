//! Blanks stand for the values that were masked in a stored test file.
//!
//! A stored test file has a blank such as `__MASKED_PASSWORD_1__` in the place of each credential.
//! The compiler refuses the test until a variable of that name fills it. Reports show a mask instead.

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

/// A blank that is named after the last word of `label`, and that `is_taken` accepts as new.
#[must_use]
pub fn numbered(label: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let word = words(label).pop().filter(|word| word.chars().all(|c| c.is_ascii_alphabetic()));
    let word = word.as_deref().unwrap_or("value").to_ascii_uppercase();

    let mut candidates = (1..=u32::MAX).map(|number| named(&format!("{word}_{number}")));
    candidates.find(|blank| !is_taken(blank)).unwrap_or_default()
}

/// Replaces each blank by a mask.
#[must_use]
pub fn as_masks(text: &str) -> String {
    fill(text, &|_| Some(MASK.to_owned())).unwrap_or_default()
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
    fn each_blank_must_be_filled() {
        let password = numbered("json: { password", |blank| blank.ends_with("_1__"));
        let text = format!("{password} *** {}", numbered("", |_| false));
        let only_password = |name: &str| name.contains("PASSWORD").then(|| "a".to_owned());

        assert_eq!(text, "__MASKED_PASSWORD_2__ *** __MASKED_VALUE_1__");
        assert_eq!(fill(&text, &only_password).unwrap_err(), ["__MASKED_VALUE_1__"]);
        assert_eq!(fill(&text, &|_| Some("a".to_owned())).unwrap(), "a *** a");
        assert_eq!(as_masks(&text), "*** *** ***");
    }
}
