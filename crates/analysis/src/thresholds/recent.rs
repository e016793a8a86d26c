//! Lets a threshold with `abort` react to the recent past of a long test.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, Comparison, DatacenterFilter, DatacenterMetrics, Histogram, Stats, Threshold,
    Values, read_metric,
};

use super::{Evaluator, Round};
use crate::statistics::chance_of_at_least;

/// The recent past is examined in slices of this length. Trouble must outlast one of them.
const SLICE: Duration = Duration::from_secs(5);
/// The search goes back this far beyond `for`, because VUs that time out fail only now and then.
const HORIZON: Duration = Duration::from_secs(120);
/// A target that just meets its threshold misses it in every other slice. It is tested every second for
/// hours, so chance must be all but ruled out.
const CHANCE_MAX: f64 = 1e-8;

impl Evaluator<'_> {
    /// The recent value of a threshold with `abort`, if it has clearly failed for longer than its `for`.
    pub(super) fn recent_failure(&self, threshold: &Threshold, round: &Round<'_>) -> Option<f64> {
        let clock = &round.clock;
        let applies = threshold.abort
            && clock.now >= threshold.after
            && threshold.filter.datacenter == DatacenterFilter::All
            && !threshold.is_about_servers()
            && !self.plan.policies.fails_only_by_thresholds;
        if !applies {
            return None;
        }

        let (warmup_end, forever) = clock.after_warmup();
        let start = if self.plan.skips_warmup(threshold) { warmup_end } else { Duration::ZERO };
        let (from, to) = clock.in_job(threshold.during.unwrap_or((start, forever)));
        let newest = self.statistics.series().newest().min(to);
        let oldest =
            newest.saturating_sub(threshold.for_at_least.saturating_add(HORIZON)).max(from);

        // The slices are visited from the newest on, until one passes.
        let mut failing = Stats::<Histogram>::default();
        let mut newest_failing_start = None;
        let mut has_lasted = false;
        let mut end = newest;
        while end > oldest {
            let start = end.saturating_sub(SLICE).max(oldest);
            let mut slice = Stats::<Histogram>::default();
            self.statistics.series().within(start, end).for_each(|point| slice.merge(&point.stats));

            match self.value_in(threshold, &slice) {
                Some((value, _)) if threshold.op.passes(value, threshold.value) => break,
                Some(_) => {
                    let between = newest_failing_start.get_or_insert(start).saturating_sub(end);
                    has_lasted = between >= threshold.for_at_least.max(SLICE);
                    failing.merge(&slice.to_sparse());
                }
                None => {}
            }
            end = start;
        }

        let (value, values) = self.value_in(threshold, &failing).filter(|_| has_lasted)?;
        (chance_of(threshold, &values)? < CHANCE_MAX).then_some(value)
    }

    /// The threshold's value in some metrics, with its samples, if there are any.
    fn value_in(
        &self,
        threshold: &Threshold,
        stats: &Stats<Histogram>,
    ) -> Option<(f64, Values<Histogram>)> {
        let scopes = [DatacenterMetrics { datacenter: "", stats, vus: 0 }];
        let values = read_metric(&threshold.metric, &threshold.filter, self.plan.names(), &scopes)?;
        values.samples().filter(|samples| *samples > 0)?;
        Some((threshold.value_of(Some(&values), SLICE)?, values))
    }
}

/// The probability of this number of bad samples from a target that just meets a threshold. Counts and extremes
/// have none, and their totals react at once anyway.
fn chance_of(threshold: &Threshold, values: &Values<Histogram>) -> Option<f64> {
    use Comparison::{Greater, GreaterEqual, Less, LessEqual};

    let slow =
        |times: &Histogram| Some(times.to_sparse().above(threshold.time_limit()?.into()).len());
    let (bad, allowed) = match (values, threshold.aggregate, threshold.op) {
        (Values::Rate { hits, .. }, Aggregate::Share, Less | LessEqual) => (*hits, threshold.value),
        (Values::Rate { hits, total }, Aggregate::Share, Greater | GreaterEqual) => {
            (total - hits, 1.0 - threshold.value)
        }
        (Values::Distribution(times), Aggregate::Percentile(percent), _) => {
            (slow(times)?, 1.0 - percent / 100.0)
        }
        (Values::Distribution(times), Aggregate::Mean, _) => (slow(times)?, 0.5),
        _ => return None,
    };
    Some(chance_of_at_least(bad, values.samples()?, allowed))
}
