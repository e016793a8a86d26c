//! Keeps a spreadsheet from running a saved value as a formula, without losing the value.
//!
//! Such a value is written in quotes, after an apostrophe. A value that already looks like that gets
//! another apostrophe, so removing one always restores the original.

/// Whether a value needs an apostrophe before it in a CSV file.
#[must_use]
pub fn needs_formula_escape(value: &str) -> bool {
    let text = value.trim_start_matches('\'').trim_start();
    text.starts_with(['=', '+', '-', '@']) && !is_number(text)
}

/// Returns the original of a value that may have been escaped.
pub(crate) fn unescape(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|value| needs_formula_escape(value)).unwrap_or(cell)
}

/// Rust also parses words such as `-inf`, which a spreadsheet would evaluate.
fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok_and(f64::is_finite)
}
