//! Derives rates from the cumulative values of successive scrapes.

use std::collections::HashMap;
use std::time::Duration;

use crate::exposition::{Kind, Sample};
use crate::measures::{Observed, cumulative_metrics};

/// The cumulative values of the last successful scrape.
#[derive(Debug, Default)]
pub(super) struct Counters {
    at: Option<Duration>,
    /// By the name and the labels of their series.
    totals: HashMap<String, Total>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Total {
    value: f64,
    timestamp_ms: Option<i64>,
    rate: Option<f64>,
}

impl Counters {
    /// Returns the state of each sample of a scrape at job time `at`, in the same order.
    pub(super) fn observe<'a>(
        &mut self,
        at: Duration,
        samples: &[Sample<'a>],
    ) -> Vec<Observed<'a>> {
        let seconds = self.at.replace(at).map(|previous| at.saturating_sub(previous).as_secs_f64());
        let previous = std::mem::take(&mut self.totals);
        let undeclared = cumulative_metrics();

        let mut observed = Vec::with_capacity(samples.len());
        for &Sample { name, labels, value, kind, timestamp_ms } in samples {
            let mut rate = None;
            if matches!(kind, Kind::Counter | Kind::Sum | Kind::Count) || undeclared.contains(name)
            {
                // A new counter is assumed to have started at zero.
                let series = format!("{name}{labels}");
                let mut total = Total { value, timestamp_ms, rate: None };
                total.rate =
                    total.rate_since(previous.get(&series).copied().unwrap_or_default(), seconds);
                rate = total.rate;
                self.totals.insert(series, total);
            }
            observed.push(Observed { metric: name, labels, value, rate });
        }
        observed
    }

    /// The latest rate of a series.
    pub(super) fn rate(&self, series: &str) -> Option<f64> {
        self.totals.get(series)?.rate
    }
}

impl Total {
    /// Returns `None` if no time has passed, or if the counter has decreased because it was reset.
    #[expect(clippy::cast_precision_loss, reason = "milliseconds stay below 2^53")]
    fn rate_since(self, previous: Self, seconds_between_scrapes: Option<f64>) -> Option<f64> {
        let seconds = match (previous.timestamp_ms, self.timestamp_ms) {
            // cAdvisor measures less often than it may be scraped.
            (Some(earlier), Some(now)) if earlier == now => return previous.rate,
            (Some(earlier), Some(now)) => now.saturating_sub(earlier) as f64 / 1e3,
            (None, Some(_)) => return None,
            (_, None) => seconds_between_scrapes?,
        };
        let increase = self.value - previous.value;
        (increase >= 0.0 && seconds > 0.0).then(|| increase / seconds)
    }
}
