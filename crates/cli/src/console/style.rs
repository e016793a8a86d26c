//! ANSI styles for text on a terminal. Several styles can be joined with semicolons.

use std::ffi::OsStr;

pub(crate) const NORMAL: &str = "0";
pub(crate) const BOLD: &str = "1";
pub(crate) const DIM: &str = "2";
pub(crate) const RED: &str = "31";
pub(crate) const GREEN: &str = "32";
pub(crate) const YELLOW: &str = "33";
pub(crate) const CYAN: &str = "36";

/// Wraps `text` in the escape codes that set and reset a style.
pub(crate) fn paint(style: &str, text: &str) -> String {
    format!("\u{1b}[{style}m{text}\u{1b}[{NORMAL}m")
}

/// Whether this value of `NO_COLOR` disables colors, as <https://no-color.org> defines it.
pub(crate) fn disables_colors(no_color: Option<&OsStr>) -> bool {
    no_color.is_some_and(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_no_color_counts_as_unset() {
        assert!(!disables_colors(None));
        assert!(!disables_colors(Some(OsStr::new(""))));
        assert!(disables_colors(Some(OsStr::new("0"))));
    }
}
