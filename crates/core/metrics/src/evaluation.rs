//! Evaluates thresholds on merged metrics, both while a job runs and at its end.

use std::time::Duration;

use crate::threshold::matches_any;
use crate::{
    AddToHistogram, Aggregate, BuiltIn, Comparison, DatacenterFilter, DatacenterMetrics, Histogram,
    Names, Threshold, Values, read_metric,
};

/// With fewer samples, a result is tentative until the job ends.
const SAMPLES_MIN: u64 = 100;

/// The current result of a threshold.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ThresholdResult {
    /// The observed value, in the threshold's unit. `None` if there is no data yet.
    pub value: Option<f64>,
    /// Whether it passes. A threshold without data passes while the job runs and fails at its end.
    pub passes: bool,
    /// Whether there are too few samples to act on it before the end.
    pub is_tentative: bool,
}

/// Evaluates `threshold` on the metrics that the datacenters have collected during `elapsed`.
/// `is_final` means that the job has ended, so that no more data will arrive.
#[must_use]
pub fn evaluate<H: AddToHistogram>(
    threshold: &Threshold,
    names: Names<'_>,
    datacenters: &[DatacenterMetrics<'_, H>],
    elapsed: Duration,
    is_final: bool,
) -> ThresholdResult {
    let evaluate_merged = |datacenters: &[DatacenterMetrics<'_, H>]| {
        let values = read_metric(&threshold.metric, &threshold.filter, names, datacenters);
        threshold.evaluate_values(values.as_ref(), elapsed, is_final)
    };

    match &threshold.filter.datacenter {
        DatacenterFilter::All => evaluate_merged(datacenters),
        DatacenterFilter::Named(patterns) => {
            let matching =
                datacenters.iter().filter(|metrics| matches_any(patterns, metrics.datacenter));
            evaluate_merged(&matching.copied().collect::<Vec<_>>())
        }
        DatacenterFilter::Each => {
            let results: Vec<ThresholdResult> =
                datacenters.iter().map(|metrics| evaluate_merged(&[*metrics])).collect();

            // A definite failure comes before a tentative one, which cannot abort the job. If all
            // datacenters pass, the last one supplies the value.
            let definite_failure =
                results.iter().find(|result| !result.passes && !result.is_tentative);
            let any_failure = results.iter().find(|result| !result.passes);
            let without_data =
                ThresholdResult { value: None, passes: !is_final, is_tentative: true };
            definite_failure.or(any_failure).or(results.last()).copied().unwrap_or(without_data)
        }
    }
}

impl Threshold {
    /// Evaluates the threshold on the merged values of its metric.
    fn evaluate_values(
        &self,
        values: Option<&Values<Histogram>>,
        elapsed: Duration,
        is_final: bool,
    ) -> ThresholdResult {
        let value = self.value_of(values, elapsed);
        if self.uses_k6_rules {
            return self.evaluate_as_k6(value, is_final);
        }

        let passes = match value {
            Some(value) => self.op.passes(value, self.value),
            None => !is_final,
        };
        let needs_more_data = match self.aggregate {
            // Counts and rates need no minimum of samples, since zero is a valid count. But a count
            // that is still too low may grow until the end.
            Aggregate::Count | Aggregate::Rate => {
                !passes && self.op.may_pass_if_higher(value.unwrap_or(0.0), self.value)
            }
            _ => {
                // A metric without data has zero samples. For counters and gauges, `samples` is
                // `None`, because their reliability does not depend on a sample size.
                let samples = values.map_or(Some(0), Values::samples);
                samples.is_some_and(|samples| samples < SAMPLES_MIN)
            }
        };

        // With `after`, the user sets how long the test runs before the threshold is evaluated,
        // which replaces the wait for more data. Zero means that it is not set.
        let is_tentative = needs_more_data && self.after.is_zero();
        ThresholdResult { value, passes, is_tentative }
    }

    /// Applies k6's rules, in which any number of samples is enough. A metric without data passes
    /// while the job runs, and counts as 0 at the end. A fraction without data always passes.
    fn evaluate_as_k6(&self, value: Option<f64>, is_final: bool) -> ThresholdResult {
        let may_lack_data = self.aggregate == Aggregate::Share || !is_final;
        let observed = value.unwrap_or(0.0);
        let passes = self.op.passes(observed, self.value) || (value.is_none() && may_lack_data);

        ThresholdResult { value: Some(observed), passes, is_tentative: false }
    }

    /// Whether requests that are still in flight can make this threshold stop the job. Their ages
    /// can only prove that an upper limit on the latency is exceeded. k6 does not count them.
    #[must_use]
    pub fn aborts_on_pending_requests(&self) -> bool {
        self.abort
            && !self.uses_k6_rules
            && BuiltIn::named(&self.metric) == Some(BuiltIn::Latency)
            && matches!(self.op, Comparison::Less | Comparison::LessEqual)
            && self.aggregate != Aggregate::Deviation
    }

    /// The threshold's aggregate of `values`, which were collected during `over`.
    #[must_use]
    pub fn value_of(&self, values: Option<&Values<Histogram>>, over: Duration) -> Option<f64> {
        match values {
            Some(values) if self.uses_k6_rules => values.aggregate_as_k6(self.aggregate, over),
            Some(values) => values.aggregate(self.aggregate, over),
            None => self.starts_at_zero.then_some(0.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Stats;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_tentative_failure_does_not_hide_a_definite_one_in_another_datacenter() {
        let names = Names { steps: &[], checks: &[] };
        let mut threshold =
            Threshold::of(BuiltIn::Lag, Aggregate::Max, Comparison::Less, 1.0, "lag.max < 1s");
        threshold.filter.datacenter = DatacenterFilter::Each;
        let [idle, quiet, busy] = [0, 1, SAMPLES_MIN].map(|samples| {
            let mut stats = Stats::<Histogram>::default();
            (0..samples).for_each(|_| stats.lag.record(2 * SECOND));
            stats
        });

        for (all_stats, is_tentative) in [
            ([&quiet, &busy], false),
            ([&busy, &quiet], false),
            ([&quiet, &idle], true),
            ([&idle, &quiet], true),
        ] {
            let datacenters =
                all_stats.map(|stats| DatacenterMetrics { datacenter: "dc", stats, vus: 0 });

            let result = evaluate(&threshold, names, &datacenters, SECOND, false);

            assert!(!result.passes);
            assert_eq!(result.is_tentative, is_tentative);
        }
    }

    #[test]
    fn few_samples_are_treated_differently_from_none() {
        let names = Names { steps: &[], checks: &[] };
        let mut threshold =
            Threshold::of(BuiltIn::Lag, Aggregate::Max, Comparison::Less, 1.0, "lag.max < 1s");
        let mut figures = Stats::<Histogram>::default();
        let judged = |threshold: &Threshold, figures: &Stats<Histogram>, is_final| {
            let scopes = [DatacenterMetrics { datacenter: "dc", stats: figures, vus: 0 }];
            evaluate(threshold, names, &scopes, SECOND, is_final)
        };

        assert!(judged(&threshold, &figures, false).passes);
        assert!(!judged(&threshold, &figures, true).passes, "nothing was measured");
        figures.lag.record(Duration::from_millis(1));
        assert!(judged(&threshold, &figures, true).passes);
        assert!(judged(&threshold, &figures, false).is_tentative);
        threshold.aggregate = Aggregate::Count;
        assert!(!judged(&threshold, &figures, false).is_tentative, "a count may be small");
        for (aggregate, is_rate) in [(Aggregate::Count, false), (Aggregate::Rate, true)] {
            let mut least = Threshold::of(
                BuiltIn::Requests,
                aggregate,
                Comparison::Greater,
                5.0,
                "requests > 5",
            );
            assert!(
                judged(&least, &figures, false).is_tentative,
                "more may come (rate: {is_rate})"
            );
            least.after = SECOND;
            assert!(!judged(&least, &figures, false).is_tentative, "`after` is set");
        }
    }
}
