//! Short phrases that several parts of the display share.

use hyperscale_results::{pluralize, rate};
use ratatui_core::text::Line;

use super::layout::styled_line;
use super::style::SOFT;

/// With fewer requests than this, the p99 is just the slowest one, so percentiles get a mark.
pub(super) const RELIABLE_SAMPLES_MIN: u64 = 100;

/// A note about the lines that do not fit.
pub(super) fn hidden_note(number: usize, noun: &str) -> Line<'static> {
    styled_line(&format!("   {}: enlarge the terminal to see all", more_text(number, noun)), SOFT)
}

/// `1 more step`, `3 more steps`.
pub(super) fn more_text(number: usize, noun: &str) -> String {
    pluralize(number as u64, &format!("more {noun}"))
}

/// A rate without its unit, for use under a heading that has it.
pub(super) fn bare_rate(per_second: f64) -> String {
    rate(per_second).trim_end_matches("/s").to_owned()
}

/// The suffix for a datacenter that has not reported within the timeout. Otherwise, it is empty.
pub(super) fn silence_suffix(millis: Option<u64>) -> String {
    millis.map_or_else(String::new, |millis| format!(" (no data for {} s)", millis / 1_000))
}
