//! The thresholds of a report.

use hyperscale_metrics::Unit;
use hyperscale_results::{
    FailedPeriod, ThresholdView, amount, job_time, moment, nine_digits, plain, pluralize,
};
use serde::Serialize;

/// The JSON summary has all periods in which a threshold has failed.
const TIMES_SHOWN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ThresholdState {
    Passed,
    Failed,
    Inconclusive,
}

impl ThresholdState {
    const fn of(threshold: &ThresholdView) -> Self {
        match threshold.not_judged {
            Some(_) => Self::Inconclusive,
            None if threshold.passed => Self::Passed,
            None => Self::Failed,
        }
    }

    pub(crate) const fn sign(self) -> &'static str {
        match self {
            Self::Passed => "✓",
            Self::Failed => "✗",
            Self::Inconclusive => "?",
        }
    }
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct ThresholdRow {
    pub(crate) state: ThresholdState,
    pub(crate) label: String,
    pub(crate) value: String,
    /// Says when its failure was detected, or why it is inconclusive. It may be empty.
    pub(crate) remark: String,
}

/// One row for each threshold. `not_judged` is the reason why a threshold is inconclusive. A row
/// does not repeat a reason that the headline or the previous inconclusive row has given.
pub(super) fn rows(
    thresholds: &[ThresholdView],
    headline: &str,
    load_started_ms: u64,
) -> Vec<ThresholdRow> {
    let mut rows = Vec::new();
    let mut previous_reason = None;
    for threshold in thresholds {
        let mut remarks = Vec::new();
        if let Some(reason) = &threshold.not_judged {
            remarks.push(if is_in_headline(reason, headline) {
                "inconclusive: see the verdict".to_owned()
            } else if previous_reason == Some(reason) {
                "inconclusive for the same reason".to_owned()
            } else {
                format!("inconclusive: {reason}")
            });
            previous_reason = Some(reason);
        } else if !threshold.failed_periods.is_empty() {
            remarks.push(periods_text(&threshold.failed_periods));
        } else if let Some(value) = threshold.value_with_failures {
            remarks.push(format!(
                "for successful requests; {} with failed ones",
                amount(value, &threshold.unit)
            ));
        } else if threshold.has_failed()
            && let Some(since_ms) = threshold.broken_since_ms
        {
            // The threshold has been failing since this time, which counts from the job's start.
            remarks.push(format!("detected at {}", moment(since_ms, load_started_ms)));
        }
        if threshold.is_implicit {
            remarks.push("(implicit)".to_owned());
        }

        // `plain` makes a text safe to print: the result has no control characters.
        rows.push(ThresholdRow {
            state: ThresholdState::of(threshold),
            label: plain(&threshold.label()),
            value: plain(&threshold_value(threshold)),
            remark: plain(&remarks.join(" ")),
        });
    }
    rows
}

/// The times in which a threshold with `every` has failed. Adjacent periods are joined.
fn periods_text(periods: &[FailedPeriod]) -> String {
    let mut times = Vec::new();
    for adjacent in periods.chunk_by(|earlier, later| later.from_ms <= earlier.to_ms) {
        if let (Some(first), Some(last)) = (adjacent.first(), adjacent.last()) {
            times.push(format!("from {} to {}", job_time(first.from_ms), job_time(last.to_ms)));
        }
    }

    match times.split_off(times.len().min(TIMES_SHOWN)).len() {
        0 => format!("failed {}", times.join(", ")),
        more => format!("failed {}, and {}", times.join(", "), pluralize(more as u64, "more time")),
    }
}

/// A threshold speaks of "its" load where the verdict speaks of "the" load.
fn is_in_headline(reason: &str, headline: &str) -> bool {
    headline.contains(reason) || headline.contains(&reason.replace(" its load ", " the load "))
}

/// The sign before a threshold: passed, inconclusive, or failed.
#[must_use]
pub const fn threshold_sign(threshold: &ThresholdView) -> &'static str {
    ThresholdState::of(threshold).sign()
}

/// A threshold's value in the unit of its metric; empty if it is about the load.
#[must_use]
pub fn threshold_value(threshold: &ThresholdView) -> String {
    match threshold.value {
        Some(_) if threshold.is_value_assumed => "no data".to_owned(),
        // Near 0 % and 100 %, a limit can be finer than the one decimal of other percentages.
        Some(value) if threshold.unit == Unit::SHARE && 0.0 < value && value < 0.01 => {
            format!("{} %", two_digits(value * 100.0))
        }
        Some(value) if threshold.unit == Unit::SHARE && 0.99 < value && value < 1.0 => {
            format!("{} %", nine_digits(100.0 - two_digits(100.0 - value * 100.0)))
        }
        Some(value) => amount(value, &threshold.unit),
        None if !threshold.is_about_load => "no data".to_owned(),
        None => String::new(),
    }
}

/// Rounds to two significant digits.
fn two_digits(value: f64) -> f64 {
    format!("{value:.1e}").parse().unwrap_or(value)
}
