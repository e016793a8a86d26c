//! Reads a script's exceptions and failures from the counters in which workers report them.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Aggregate, Histogram, Stats};
use hyperscale_results::JobResult;

use hyperscale_plan::SCRIPT_ERRORS;

use super::data::{TEST_FAILED, merged_stats};

/// The errors and failures that a script reported during its test.
#[derive(Debug, Default)]
pub struct ScriptFailures {
    /// Exception messages with their counts.
    pub errors: Vec<(String, u64)>,
    /// Why the script marked the test as failed.
    pub fails: Vec<String>,
}

impl ScriptFailures {
    /// Extracts the failures from a job's result.
    #[must_use]
    pub fn of(result: &JobResult) -> Self {
        let stats = merged_stats(result);
        Self {
            errors: counts_by_message(&stats, SCRIPT_ERRORS).into_iter().collect(),
            fails: counts_by_message(&stats, TEST_FAILED).into_keys().collect(),
        }
    }
}

/// Sums a counter by its tag `error`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
fn counts_by_message(stats: &Stats<Histogram>, metric: &str) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for (key, values) in stats.series.iter().filter(|(key, _)| key.metric == metric) {
        let message = key.tags.get("error").unwrap_or("others");
        // A count does not depend on the duration.
        let count = values.aggregate(Aggregate::Count, Duration::from_secs(1)).unwrap_or(0.0);
        *counts.entry(message.to_owned()).or_default() += count as u64;
    }
    counts
}
