//! The metrics against which thresholds are evaluated at the end of a job.

use std::time::Duration;

use hyperscale_metrics::{
    DeliveryLog, MetricKind, OverdueClassifier, Recorder, SeriesKey, SparseHistogram, Stats,
};
use hyperscale_model::PartIndex;
use hyperscale_record::RunRecord;
use hyperscale_results::{Recipients, nine_digits};

use crate::saturation::GeneratorSaturation;
use crate::timeline::Timeline;
use crate::verdict::evidence::DatacenterLoad;

/// The metrics of a job whose parts have all ended.
pub(crate) struct FinalMetrics {
    /// Decides which interrupted requests were old enough for their ages to count as timings.
    pub(crate) overdue: OverdueClassifier,
    /// Metrics of each part, including overdue requests.
    pub(crate) parts: Vec<Stats<SparseHistogram>>,
    /// Their sum.
    pub(crate) totals: Stats<SparseHistogram>,
    pub(crate) sent: Vec<DatacenterLoad>,
    /// The counters of shared iterations that were never drawn, which no window has.
    pub(crate) dropped: Stats<SparseHistogram>,
    /// The time for which the generator was at its limit.
    pub(crate) saturation: GeneratorSaturation,
    /// The most that this may have added to a response time.
    pub(crate) generator_delay: Duration,
    pub(crate) recipients: Vec<Recipients>,
}

impl FinalMetrics {
    pub(crate) fn of(record: &RunRecord<'_>, timeline: &Timeline<'_>) -> Self {
        let RunRecord { plan, statistics, parts, .. } = record;
        let merged = statistics.merged().to_sparse();
        let run_time = timeline.clock().run_time();
        let saturation = GeneratorSaturation::of(
            statistics.series().iter().map(|(_, length, point)| (length, point)),
        );
        let mut metrics = Self {
            generator_delay: saturation.largest_delay(timeline.clock().duration(), &merged),
            saturation,
            recipients: merged.unfinished.deliveries.values().filter_map(recipients_of).collect(),
            overdue: OverdueClassifier::of(&merged, run_time, &plan.thresholds, plan.names()),
            parts: Vec::new(),
            totals: Stats::default(),
            sent: timeline.sent_load(),
            dropped: Stats::default(),
        };

        for part in (0..).map(PartIndex).take(parts.len()) {
            let reported = statistics.of_part(part).map(Stats::to_sparse).unwrap_or_default();
            let mut stats = metrics.with_overdue(reported);

            for (counters, count) in
                timeline.dropped_iterations(part).filter(|(_, count)| *count > 0)
            {
                let dropped = counter_stats(counters, count);
                stats.merge(&dropped);
                metrics.dropped.merge(&dropped);
            }

            metrics.totals.merge(&stats);
            metrics.parts.push(stats);
        }
        metrics
    }

    /// Adds the ages of overdue requests to the timings in `stats`.
    pub(crate) fn with_overdue(&self, mut stats: Stats<SparseHistogram>) -> Stats<SparseHistogram> {
        self.overdue.classify(&mut stats);
        stats
    }
}

fn recipients_of(log: &DeliveryLog) -> Option<Recipients> {
    let reach = log.reach()?;
    Some(Recipients {
        metrics: log.metrics.iter().cloned().collect(),
        per_message: nine_digits(reach.recipients),
        listeners: nine_digits(reach.listeners),
    })
}

/// Metrics in which each of these counters has the value `count`.
#[expect(clippy::cast_precision_loss, reason = "counts")]
fn counter_stats(counters: &[SeriesKey], count: u64) -> Stats<SparseHistogram> {
    let mut recorder = Recorder::new(0, 0);
    for key in counters {
        let series = recorder.series(key.clone(), MetricKind::Counter);
        recorder.record(series, Duration::ZERO, count as f64);
    }
    recorder.take()
}
