//! Suggestions for names that are unknown.

use std::fmt::{self, Write as _};

/// Longer names are not compared: the cost is the product of both lengths.
const NEAREST_CHARS_MAX: usize = 48;
/// Two edits turn a name of this length into an unrelated word.
const SHORT_NAME_CHARS_MAX: usize = 7;
/// The number of names that a message lists.
const LISTED_NAMES_MAX: usize = 30;

/// A line of advice below an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// What was expected, or what to do.
    Text(String),
    /// What was probably meant instead of the highlighted text. An editor may apply it.
    DidYouMean(String),
}

impl Note {
    /// See [`Note::DidYouMean`].
    pub fn did_you_mean(replacement: impl Into<String>) -> Self {
        Self::DidYouMean(replacement.into())
    }

    /// A message with its notes, on one line.
    #[must_use]
    pub fn joined(message: &str, notes: &[Self]) -> String {
        notes.iter().fold(message.to_owned(), |line, note| format!("{line}; {note}"))
    }
}

impl<T: Into<String>> From<T> for Note {
    fn from(text: T) -> Self {
        Self::Text(text.into())
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::DidYouMean(replacement) => write!(f, "did you mean `{replacement}`?"),
        }
    }
}

/// The known name that `name` is most likely a typo of.
#[must_use]
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let length = name.chars().count();
    if length > NEAREST_CHARS_MAX {
        return None;
    }

    // Longer names may have more typos, but the edits must not make up the whole candidate.
    let edits_max = match length {
        0..=2 => 1,
        3..=5 => 2,
        _ => 3,
    };
    known
        .into_iter()
        .filter(|candidate| candidate.len() <= NEAREST_CHARS_MAX)
        .map(|candidate| (distance(name, candidate), candidate))
        .filter(|(distance, candidate)| *distance <= edits_max && *distance < candidate.len())
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// The known name of which `name` is almost certainly a misspelling. This is stricter than
/// [`nearest`], for formats in which an unknown name is not a mistake by itself.
#[must_use]
pub fn misspelled<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let letters = name.replace(['_', '-'], "");
    let meant = nearest(&letters, known)?;
    let edits_max = if meant.len() <= SHORT_NAME_CHARS_MAX { 1 } else { 2 };
    (distance(&letters, meant) <= edits_max).then_some(meant)
}

/// Returns whether `name` is one of the space-separated `names`, ignoring case and punctuation.
#[must_use]
pub fn is_among(name: &str, names: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|c| c.is_alphanumeric()).map(|c| c.to_ascii_lowercase())
    }
    names.split(' ').any(|known| letters(known).eq(letters(name)))
}

/// Counts insertions, deletions, substitutions, and transpositions of neighbors, ignoring case.
fn distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&a.to_lowercase(), &b.to_lowercase())
}

/// Joins the first 30 names with commas, and counts the rest.
#[must_use]
pub fn list_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let shown = names.len().min(LISTED_NAMES_MAX);
    let mut text = names[..shown].join(", ");
    if shown < names.len() {
        write!(text, " and {} more", names.len() - shown).unwrap_or_default();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_found_for_typos_only() {
        let known = ["stages", "start_rate", "max_vus"];

        assert_eq!(nearest("stagse", known), Some("stages"));
        assert_eq!(nearest("maxvus", known), Some("max_vus"));
        assert_eq!(nearest("colour", known), None);
    }

    #[test]
    fn another_short_word_is_not_a_misspelling() {
        let known = ["ext", "stages", "thresholds"];

        assert_eq!(misspelled("stage", known), Some("stages"));
        assert_eq!(misspelled("Tresh_old", known), Some("thresholds"));
        assert_eq!(misspelled("env", known), None);
        assert_eq!(misspelled("status", known), None);
    }
}
