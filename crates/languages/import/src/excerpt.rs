//! One-line excerpts of the input, for names and notes.

const CHARS_MAX: usize = 180;
/// Enough words to fill [`CHARS_MAX`], so that the rest of a long text need not be read.
const WORDS_MAX: usize = 100;

/// Collapses and truncates input text to fit on one line.
pub(crate) fn excerpt(text: &str) -> String {
    let words: Vec<&str> =
        text.split(is_separator).filter(|word| !word.is_empty()).take(WORDS_MAX).collect();
    words.join(" ").chars().take(CHARS_MAX).collect()
}

/// Notes end up in YAML comments, which have no escapes, so unprintable characters become spaces.
fn is_separator(c: char) -> bool {
    c.is_whitespace() || crate::expression::is_unprintable(c)
}
