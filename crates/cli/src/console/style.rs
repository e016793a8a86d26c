//! ANSI styles for text on a terminal. Several styles can be joined with semicolons.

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
