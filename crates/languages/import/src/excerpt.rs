//! One-line excerpts of the input, for names and notes.

/// Collapses and truncates input text to fit on one line.
pub(crate) fn shown(text: &str) -> String {
    let is_break = |c: char| {
        c.is_control() || c.is_whitespace() || ['\u{feff}', '\u{fffe}', '\u{ffff}'].contains(&c)
    };
    let words: Vec<&str> = text.split(is_break).filter(|word| !word.is_empty()).take(100).collect();
    words.join(" ").chars().take(180).collect()
}
