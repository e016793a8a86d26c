//! The merged metrics of a job.
//!
//! Each attempt sends its metrics as numbered *deltas*. [`Statistics`] counts each delta exactly
//! once and in order, into totals per datacenter and into time series. It is stored in checkpoints,
//! so its fields are part of the data format.
//!
//! An *attempt* is one run of a piece of the load on a worker. Its *watermark* tracks which deltas
//! have arrived, and `contiguous` is the last one before which none is missing.

mod recent;
mod thresholds;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    Arrival, AttemptProgress, AttemptTotals, ChartPoint, Delta, Exchange, Histogram, JobErrors,
    LoadCause, LongWaits, Period, SavedRows, Scraped, Screenshots, Shortfall, Shortfalls,
    SlowRequest, Stats, TimeSeries, WindowStats,
};
use hyperscale_model::{AttemptId, DeltaSeq, Outcome, PartIndex, WorkflowIndex};
use hyperscale_plan::{Plan, StepIndex};
use hyperscale_results::timeline::Measurements;
use hyperscale_results::{ExampleView, Latency, LiveStep, WorkerStatistics};
use serde::{Deserialize, Serialize};

pub(crate) use self::recent::WindowSummary;
pub(crate) use self::thresholds::{Times, threshold_view};
use crate::rates::CurrentRates;

/// Number of windows for which live metrics wait for a lagging attempt.
const WINDOWS_LATE: u32 = 2;
/// The VUs of an attempt no longer count as active if its newest window is older than this.
const VUS_VALID_FOR: Duration = Duration::from_secs(5);
/// Far more attempts than a job loses. Notices about further ones are ignored.
const NOTICES_MAX: usize = 10_000;

/// All counted metrics of one job.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Statistics {
    sources: BTreeMap<AttemptId, AttemptProgress>,
    /// Job times at which attempts were still sending load, by notices that came without metrics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    last_active: BTreeMap<AttemptId, Duration>,
    totals: BTreeMap<PartIndex, Stats<Histogram>>,
    series: TimeSeries,
    /// The same for each datacenter, if thresholds need that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    series_by_part: Option<BTreeMap<PartIndex, TimeSeries>>,
    #[serde(default = "no_charts")]
    charts: TimeSeries<ChartPoint>,
    exchanges: Vec<Exchange>,
    #[serde(default, skip_serializing_if = "JobErrors::is_empty")]
    pub(crate) errors: JobErrors,
    #[serde(default)]
    pub(crate) slowest: Vec<SlowRequest>,
    #[serde(default)]
    pub(crate) scraped: Scraped,
    #[serde(default, skip_serializing_if = "Screenshots::is_empty")]
    pub(crate) screenshots: Screenshots,
    #[serde(default, skip_serializing_if = "SavedRows::is_empty")]
    pub(crate) saved_rows: SavedRows,
    busiest_core: u16,
    /// Periods of missing load that attempts have reported, in job time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    shortfalls: BTreeMap<(PartIndex, WorkflowIndex), Shortfalls>,
    /// Periods in which VUs with a fixed number of iterations were stalled.
    #[serde(default)]
    standstills: BTreeMap<(PartIndex, WorkflowIndex), Shortfalls>,
    /// Periods in which such VUs waited for their iterations, too briefly for a gap.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    brief_waits: BTreeMap<(PartIndex, WorkflowIndex), Shortfalls>,
    /// The long waits of VUs, in job time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    long_waits: BTreeMap<(PartIndex, WorkflowIndex), LongWaits>,
    #[serde(default, skip_serializing_if = "WorkerStatistics::is_empty")]
    pub(crate) workers: WorkerStatistics,
    /// Cached summaries of recent windows, by their start. Consecutive live views share most.
    #[serde(skip)]
    window_summaries: BTreeMap<Duration, WindowSummary>,
    /// Whether something was counted since the last checkpoint.
    #[serde(skip)]
    pub(crate) is_dirty: bool,
}

/// Default for checkpoints of older versions.
fn no_charts() -> TimeSeries<ChartPoint> {
    TimeSeries::new(Duration::from_secs(1))
}

impl Statistics {
    pub(crate) fn new(window: Duration) -> Self {
        Self {
            sources: BTreeMap::new(),
            last_active: BTreeMap::new(),
            totals: BTreeMap::new(),
            series: TimeSeries::new(window),
            series_by_part: None,
            charts: TimeSeries::new(window),
            exchanges: Vec::new(),
            errors: JobErrors::default(),
            slowest: Vec::new(),
            scraped: Scraped::default(),
            screenshots: Screenshots::default(),
            saved_rows: SavedRows::default(),
            busiest_core: 0,
            shortfalls: BTreeMap::new(),
            standstills: BTreeMap::new(),
            brief_waits: BTreeMap::new(),
            long_waits: BTreeMap::new(),
            workers: WorkerStatistics::default(),
            window_summaries: BTreeMap::new(),
            is_dirty: false,
        }
    }

    /// Completes the accounts in a checkpoint from before 0.2.0.
    pub(crate) fn complete_stored_accounts(&mut self) {
        self.account_for_totals();
        for source in self.sources.values_mut() {
            source.reported = source.reported.with_finished(source.iterations);
        }
    }

    /// Such a checkpoint has interrupted and dropped iterations only per datacenter. If a single
    /// workflow has reported there, they enter its account; with several, they cannot be
    /// attributed.
    fn account_for_totals(&mut self) {
        for (part, &Stats { iterations_cut, dropped, dropped_late, .. }) in &self.totals {
            let mut attempts = self.sources.iter_mut().filter(|(id, source)| {
                id.shard.part == *part && source.watermark.contiguous() > DeltaSeq::NONE
            });
            let Some((first, source)) = attempts.next() else { continue };

            let has_no_account =
                |source: &AttemptProgress| source.reported == AttemptTotals::default();
            if has_no_account(source)
                && attempts.all(|(id, other)| {
                    id.shard.workflow == first.shard.workflow && has_no_account(other)
                })
            {
                let figures = Stats { iterations_cut, dropped, dropped_late, ..Stats::default() };
                source.reported.add(
                    &WindowStats { stats: figures, ..WindowStats::default() },
                    false,
                    0,
                );
            }
        }
    }

    /// Counts a delta. False if it is a duplicate or out of order.
    pub(crate) fn add(&mut self, delta: &Delta) -> bool {
        let source = self.sources.entry(delta.attempt).or_default();
        if delta.seq > source.watermark.contiguous().next() {
            // The leader sends in order and resends missing deltas. Counting past a missing one
            // would acknowledge more iterations than the acknowledged deltas contain, and could
            // count deltas that the attempt's closing entry excludes.
            return false;
        }
        match source.watermark.arrive(delta.seq) {
            Arrival::New => {}
            Arrival::Duplicate => {
                // Perhaps the acknowledgment was lost: the next checkpoint repeats it.
                source.acknowledged = DeltaSeq::NONE;
                self.is_dirty = true;
                return false;
            }
            Arrival::TooFar => return false,
        }
        self.is_dirty = true;

        // A piece of a screenshot comes in a delta of its own, without metrics.
        if let [piece] = &delta.stats.screenshots[..] {
            self.screenshots.add(delta.attempt, piece);
            return true;
        }

        // A delta covers `span` windows from the window number `window` on. Its end is a job time.
        let end = delta.window.saturating_add(u64::from(delta.span));
        let end = self.series.window().saturating_mul(u32::try_from(end).unwrap_or(u32::MAX));
        source.add(delta, end, self.series.window().saturating_mul(delta.span));

        let totals = self.totals.entry(delta.attempt.shard.part).or_default();
        totals.merge(&delta.stats.stats);
        if delta.stats.stats.unfinished.deliveries.is_empty() {
            self.add_to_series(delta);
        } else {
            // A whole delivery log in every window would make the checkpoints too large.
            let mut reduced = delta.clone();
            reduced.stats.stats.unfinished.reduce_deliveries(&totals.unfinished);
            self.add_to_series(&reduced);
        }
        self.add_shortfalls(delta, end);
        self.add_diagnostics(delta);
        self.add_saved_rows(delta);
        self.workers.add(delta);
        true
    }

    fn add_saved_rows(&mut self, delta: &Delta) {
        for batch in &delta.stats.saved_rows {
            let worker = match &delta.stats.worker {
                Some(label) if label.name.is_empty() => label.id.to_string(),
                // Workers on one machine have the same default name.
                Some(label) => format!("{} ({})", label.name, label.id),
                None => String::new(),
            };
            self.saved_rows.add(&worker, batch);
        }
    }

    fn add_to_series(&mut self, delta: &Delta) {
        self.forget_window_summary(delta.window);
        self.series.add_by_due(delta);
        if let Some(by_part) = &mut self.series_by_part {
            let series = by_part.entry(delta.attempt.shard.part).or_insert_with(|| {
                let mut series = TimeSeries::new(self.series.window());
                series.track_periods(&self.series.periods());
                series
            });
            series.add_by_due(delta);
        }
        self.charts.add(delta);
    }

    /// Keeps what helps to explain a result: the generator's load, examples, slow requests, and the
    /// target's own metrics.
    fn add_diagnostics(&mut self, delta: &Delta) {
        self.busiest_core = self.busiest_core.max(delta.stats.busiest_core);
        self.errors.add(delta, &self.series);
        for exchange in &delta.stats.exchanges {
            self.errors.keep_exchange(&mut self.exchanges, exchange);
        }
        if !delta.stats.slowest.is_empty() {
            self.slowest.extend_from_slice(&delta.stats.slowest);
            SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_JOB_MAX);
        }
        for reading in &delta.stats.readings {
            self.scraped.add(reading);
        }
    }

    /// Records the period of the missing load that a delta reports. The delta's window ends at
    /// `to`.
    fn add_shortfalls(&mut self, delta: &Delta, to: Duration) {
        let Some(counts) = &delta.stats.load else { return };
        let begin = to.saturating_sub(self.series.window().saturating_mul(delta.span));
        let from = counts.missing_since.map_or(begin, |since| since.min(begin));

        let key = (delta.attempt.shard.part, delta.attempt.shard.workflow);
        for (amounts, periods) in [
            (&counts.missing, &mut self.shortfalls),
            (&counts.paused_vu_time, &mut self.standstills),
        ] {
            for &(cause, amount) in amounts {
                periods.entry(key).or_default().add(Shortfall { from, to, cause, amount });
            }
        }

        if counts.brief_wait_vu_time > 0 {
            let amount = counts.brief_wait_vu_time;
            let wait = Shortfall { from: begin, to, cause: LoadCause::RowsLate, amount };
            self.brief_waits.entry(key).or_default().add(wait);
        }
        if !delta.stats.long_waits.is_empty() {
            self.long_waits.entry(key).or_default().merge(&delta.stats.long_waits);
        }
    }

    /// Whether any attempt has reported missing load with this cause.
    pub(crate) fn has_shortfall(&self, cause: LoadCause) -> bool {
        self.shortfalls.values().flat_map(Shortfalls::iter).any(|missing| missing.cause == cause)
    }

    /// Retains the metrics of the periods that thresholds evaluate. True if the periods have
    /// changed.
    pub(crate) fn keep_periods(&mut self, periods: &[Period], is_by_part: bool) -> bool {
        if self.series.periods() == periods {
            return false;
        }

        // Time series per datacenter are only complete if they begin with the first delta.
        if is_by_part && self.totals.is_empty() {
            self.series_by_part = Some(BTreeMap::new());
        }
        let by_part = self.series_by_part.iter_mut().flat_map(BTreeMap::values_mut);
        by_part.chain([&mut self.series]).for_each(|series| series.track_periods(periods));

        // A threshold on VUs reads the last window of its period from the charts.
        let ends: Vec<Period> = periods.iter().map(|(_, to)| self.window_before(*to)).collect();
        self.charts.track_periods(&ends);
        true
    }

    fn window_before(&self, end: Duration) -> Period {
        (end.saturating_sub(self.series.window()), end)
    }

    /// What was counted and not yet acknowledged: attempt, last delta, iterations, time reached.
    pub(crate) fn take_acknowledgments(&mut self) -> Vec<(AttemptId, DeltaSeq, u64, Duration)> {
        self.sources
            .iter_mut()
            .filter(|(_, source)| source.acknowledged < source.watermark.contiguous())
            .map(|(&attempt, source)| {
                source.acknowledged = source.watermark.contiguous();
                (attempt, source.acknowledged, source.iterations, source.until)
            })
            .collect()
    }

    /// The next checkpoint acknowledges again everything that was counted.
    pub(crate) fn acknowledge_again(&mut self) {
        for source in self.sources.values_mut() {
            source.acknowledged = DeltaSeq::NONE;
            self.is_dirty = true;
        }
    }

    /// Handles a new leader's inquiry about an attempt. True if nothing was counted; otherwise the
    /// next checkpoint responds, since an earlier acknowledgment could be lost with this gate.
    pub(crate) fn inquire(&mut self, attempt: AttemptId) -> bool {
        let Some(source) = self.sources.get_mut(&attempt) else { return true };
        if source.watermark.contiguous() == DeltaSeq::NONE {
            return true;
        }
        source.acknowledged = DeltaSeq::NONE;
        self.is_dirty = true;
        false
    }

    /// Whether all deltas of these attempts have been counted.
    pub(crate) fn is_complete(&self, attempts: &[(AttemptId, DeltaSeq)]) -> bool {
        self.measurements().is_complete(attempts)
    }

    /// What the timeline needs to know about the attempts.
    pub(crate) const fn measurements(&self) -> Measurements<'_> {
        Measurements {
            attempts: &self.sources,
            last_active: &self.last_active,
            shortfalls: &self.shortfalls,
            standstills: &self.standstills,
            brief_waits: &self.brief_waits,
            long_waits: &self.long_waits,
            totals: &self.totals,
            series: &self.series,
        }
    }

    /// Records that an attempt was still sending load at a job time. False if that was known.
    pub(crate) fn note_last_active(&mut self, attempt: AttemptId, at: Duration) -> bool {
        let is_news = match self.last_active.get(&attempt) {
            Some(known) => *known < at,
            None => self.last_active.len() < NOTICES_MAX,
        };

        if is_news {
            self.last_active.insert(attempt, at);
            self.is_dirty = true;
        }
        is_news
    }

    /// Sets the VUs of ended attempts to zero.
    pub(crate) fn close(&mut self, attempts: &[(AttemptId, DeltaSeq)]) {
        for (attempt, _) in attempts {
            if let Some(source) = self.sources.get_mut(attempt) {
                source.vus = 0;
            }
        }
    }

    /// Active VUs in the newest window of each attempt that has reported recently.
    pub(crate) fn vus(&self, elapsed: Duration) -> u32 {
        self.vus_of(elapsed, |_| true).unwrap_or(0)
    }

    fn vus_of(&self, elapsed: Duration, is_chosen: impl Fn(PartIndex) -> bool) -> Option<u32> {
        let oldest = elapsed.saturating_sub(VUS_VALID_FOR);
        let recent = self
            .sources
            .iter()
            .filter(|(id, source)| is_chosen(id.shard.part) && source.until >= oldest);
        recent.map(|(_, source)| source.vus).reduce(u32::saturating_add)
    }

    /// Whether an attempt had its last window after a time of the job.
    pub(crate) fn has_end_after(&self, since: Duration) -> bool {
        self.sources.values().any(|source| source.has_ended && source.until > since)
    }

    pub(crate) fn of_part(&self, part: PartIndex) -> Option<&Stats<Histogram>> {
        self.totals.get(&part)
    }

    /// Totals over all datacenters.
    pub(crate) fn merged(&self) -> Cow<'_, Stats<Histogram>> {
        if self.totals.len() == 1
            && let Some(only) = self.totals.values().next()
        {
            return Cow::Borrowed(only);
        }

        let mut merged = Stats::<Histogram>::default();
        for totals in self.totals.values() {
            merged.merge(&totals.to_sparse());
        }
        Cow::Owned(merged)
    }

    /// The end of the newest window that all live attempts have passed. One that is further behind
    /// than a few windows is not waited for.
    pub(crate) fn complete_until(&self) -> Duration {
        let newest = self.series.newest();
        let oldest = newest.saturating_sub(self.series.window() * WINDOWS_LATE);
        let reached = self.sources.values().map(|source| source.until);
        reached.filter(|until| *until >= oldest).min().unwrap_or(newest)
    }

    /// The first window from `from` on whose values the time series will not attribute to a
    /// point before `from`. That is a later one if a delta of several windows has crossed `from`.
    pub(crate) fn first_own_window(&self, from: u64, delta: &Delta) -> u64 {
        let after_delta = delta.window.saturating_add(u64::from(delta.span));
        let at_latest = if delta.window >= from { delta.window } else { after_delta.max(from) };

        let window_ms = self.series.window().as_millis().max(1);
        let mut first_windows = self
            .series
            .iter()
            .map(|(start, ..)| u64::try_from(start.as_millis() / window_ms).unwrap_or(u64::MAX));
        first_windows
            .find(|window| *window >= from)
            .map_or(at_latest, |window| window.min(at_latest))
    }

    pub(crate) const fn series(&self) -> &TimeSeries {
        &self.series
    }

    pub(crate) const fn charts(&self) -> &TimeSeries<ChartPoint> {
        &self.charts
    }

    pub(crate) fn exchanges(&self) -> &[Exchange] {
        &self.exchanges
    }

    /// An example of each step and outcome that failed: the latest.
    pub(crate) fn live_examples(&self, plan: &Plan) -> Vec<ExampleView> {
        let mut latest: BTreeMap<(StepIndex, &str), &Exchange> = BTreeMap::new();
        for exchange in &self.exchanges {
            let key = (exchange.step, exchange.outcome.as_str());
            if latest.get(&key).is_none_or(|known| known.at <= exchange.at) {
                latest.insert(key, exchange);
            }
        }
        let mut latest: Vec<&Exchange> = latest.into_values().collect();
        latest.sort_by_key(|exchange| exchange.at);

        let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
        latest
            .into_iter()
            .map(|exchange| ExampleView {
                step: plan
                    .steps
                    .get(exchange.step.get())
                    .map_or_else(String::new, |step| step.name.clone()),
                outcome: exchange.outcome.as_str().to_owned(),
                at_ms: u64::try_from(exchange.at.as_millis()).unwrap_or(u64::MAX),
                error: match first_line(&exchange.error) {
                    error if error.is_empty() => first_line(&exchange.answer),
                    error => error,
                },
            })
            .collect()
    }

    pub(crate) const fn busiest_core(&self) -> u16 {
        self.busiest_core
    }

    pub(crate) fn live_steps(
        plan: &Plan,
        merged: &Stats<Histogram>,
        current: &CurrentRates,
    ) -> Vec<LiveStep> {
        merged
            .steps_and_parts()
            .map(|(index, part, step)| LiveStep {
                name: plan.names().step_or_part(index, part),
                requests: step.outcomes.total(),
                failed: step.outcomes.failed(),
                rate: current.requests.get(&(index, part.map(Into::into))).copied().unwrap_or(0.0),
                latency_us: Latency::of(&step.latency),
                failures: step
                    .outcomes
                    .iter()
                    .filter(|(outcome, count)| *count > 0 && *outcome != Outcome::Ok)
                    .map(|(outcome, count)| (outcome.as_str().to_owned(), count))
                    .collect(),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{Account, AccountInputs, LoadMeasure};
    use hyperscale_model::{AttemptNumber, JobId, ShardId};
    use hyperscale_wire::{decode_value, encode_value};

    use super::*;
    use crate::replicas::Checkpoint;

    fn delta(seq: u64) -> Delta {
        let shard = ShardId {
            job: JobId::from_parts(1, 1),
            part: PartIndex(0),
            workflow: Default::default(),
            shard: Default::default(),
        };
        Delta {
            attempt: AttemptId { shard, number: AttemptNumber(1) },
            seq: DeltaSeq(seq),
            window: seq - 1,
            span: 1,
            stats: WindowStats {
                stats: Stats { iterations: 2, ..Stats::default() },
                ..WindowStats::default()
            },
        }
    }

    #[test]
    fn sta_01_live_metrics_cover_only_complete_windows() {
        let second = Duration::from_secs(1);
        let mut statistics = Statistics::new(second);
        let far = |seq| {
            let mut delta = delta(seq);
            delta.attempt.shard.part = PartIndex(1);
            delta
        };
        for seq in 1..=4 {
            statistics.add(&delta(seq));
        }
        (1..=3).for_each(|seq| assert!(statistics.add(&far(seq))));

        let until = statistics.complete_until();
        assert_eq!(until, second * 3, "the other datacenter is a window behind");
        assert_eq!(statistics.series().between(until - second, until).iterations, 4);

        (5..=9).for_each(|seq| assert!(statistics.add(&delta(seq))));
        assert_eq!(statistics.complete_until(), second * 9, "it is not waited for any longer");
    }

    #[test]
    fn cached_summaries_equal_fresh_ones_after_late_deltas() {
        use hyperscale_metrics::StepStats;

        let mut random = hyperscale_model::SplitMix::new(7);
        let mut watched = Statistics::new(Duration::from_millis(250));
        let mut unwatched = watched.clone();

        for seq in 1..=150 {
            let mut late = delta(seq);
            late.window = seq.saturating_sub(random.next_u64() % 8);
            let mut step = StepStats::<Histogram>::default();
            step.outcomes[Outcome::Ok] = seq;
            late.stats.stats.steps.push((StepIndex(0), step.to_sparse()));

            assert!(watched.add(&late) && unwatched.add(&late));

            assert_eq!(watched.recent_windows(), unwatched.clone().recent_windows());
        }
        assert!((1..=60).contains(&watched.window_summaries.len()));
    }

    #[test]
    fn sta_05_an_inquiry_is_answered_only_by_a_checkpoint() {
        let mut statistics = Statistics::new(Duration::from_secs(1));
        let attempt = delta(1).attempt;
        assert!(statistics.inquire(attempt), "nothing was counted: that can be said at once");
        statistics.add(&delta(1));
        statistics.take_acknowledgments();
        statistics.is_dirty = false;

        let is_nothing = statistics.inquire(attempt);

        assert!(!is_nothing && statistics.is_dirty, "a checkpoint must come first");
        let again = statistics.take_acknowledgments();
        assert_eq!(again, [(attempt, DeltaSeq(1), 2, Duration::from_secs(1))]);
    }

    #[test]
    fn a_window_within_a_longer_delta_belongs_to_the_start_of_that_delta() {
        let mut statistics = Statistics::new(Duration::from_secs(1));

        statistics.add(&Delta { span: 2, ..delta(1) });

        let first_windows = [0, 1, 2, 9].map(|from| statistics.first_own_window(from, &delta(3)));
        assert_eq!(first_windows, [0, 2, 2, 9]);
    }

    #[test]
    fn errors_survive_a_takeover_and_are_downsampled_like_the_series() {
        use hyperscale_metrics::{ErrorCause, ErrorGroup, ErrorRow};

        let failing = |seq: u64| {
            let group = ErrorGroup { step: StepIndex(0), part: None, outcome: Outcome::Reset };
            let cause = ErrorCause { text: "closed".into(), status: None };
            let mut failed = delta(seq);
            failed.stats.errors.add(ErrorRow::single(group, cause, None, seq - 1, seq * 1_000));
            failed
        };
        let mut statistics = Statistics::new(Duration::from_secs(1));
        for seq in 1..=700 {
            statistics.add(&failing(seq));
        }

        let mut restored: Statistics = decode_value(&encode_value(&statistics).unwrap()).unwrap();
        restored.add(&failing(700));
        restored.add(&failing(701));

        let row = &restored.errors.table().rows()[0];
        assert_eq!(row.occurrences_since(0).count, 701);
        assert_eq!(row.occurrences_since(5).count, 691, "the oldest points span 10 s");
        assert_eq!(row.occurrences_since(695).count, 6);
    }

    #[test]
    fn saved_rows_survive_a_takeover_and_are_never_duplicated() {
        use hyperscale_metrics::{RowBatch, RowDestination};

        let saving = |seq: u64| {
            let empty = RowBatch::new(RowDestination::Values("ids.csv".to_owned()));
            let mut sent = delta(seq);
            sent.stats.saved_rows.push(RowBatch { lines: format!("[{seq}]\n"), ..empty });
            sent
        };
        let mut statistics = Statistics::new(Duration::from_secs(1));
        statistics.add(&saving(1));

        let mut restored: Statistics = decode_value(&encode_value(&statistics).unwrap()).unwrap();
        for seq in [1, 3, 2, 2, 3] {
            restored.add(&saving(seq));
        }

        assert_eq!(restored.saved_rows.batches()[0].lines, "[1]\n[2]\n[3]\n");
    }

    #[test]
    fn a_checkpoint_remembers_what_was_counted() {
        let mut statistics = Statistics::new(Duration::from_secs(1));
        statistics.add(&delta(1));
        statistics.add(&delta(2));

        let bytes = encode_value(&statistics).unwrap();
        let mut restored: Statistics = decode_value(&bytes).unwrap();
        restored.add(&delta(2));

        assert_eq!(restored.merged().iterations, 4);
    }

    #[test]
    fn later_pieces_of_a_split_window_keep_its_vus() {
        let second = Duration::from_secs(1);
        let mut statistics = Statistics::new(second);
        let mut first_piece = delta(1);
        first_piece.stats.vus = 40;
        let second_piece = Delta { window: 0, ..delta(2) };
        let mut last_window = Delta { window: 0, ..delta(3) };
        last_window.stats.is_last = true;

        assert!(statistics.add(&first_piece));
        assert!(statistics.add(&second_piece));
        assert_eq!(statistics.vus(second), 40);

        assert!(statistics.add(&last_window));
        assert_eq!(statistics.vus(second), 0, "the last window has its own count");
    }

    #[test]
    fn sta_04_deltas_after_a_missing_one_are_not_counted() {
        let mut statistics = Statistics::new(Duration::from_secs(1));

        statistics.add(&delta(1));
        statistics.add(&delta(3));

        let attempt = delta(1).attempt;
        let acknowledged = statistics.take_acknowledgments();
        assert_eq!(acknowledged, [(attempt, DeltaSeq(1), 2, Duration::from_secs(1))]);
        assert_eq!(statistics.merged().iterations, 2);
    }

    /// The account of the first workflow, after two restarts from a checkpoint without accounts.
    fn account_after_upgrade(second: WorkflowIndex) -> Account {
        let mut checkpoint = Checkpoint::empty(Duration::from_secs(1));
        let statistics = checkpoint.statistics.to_mut();
        let (mut drained, mut next) = (delta(1), delta(1));
        let figures = &mut drained.stats.stats;
        (figures.iterations_cut, figures.dropped, figures.dropped_late) = (3, 5, 1);
        (next.attempt.number, next.attempt.shard.workflow) = (AttemptNumber(2), second);
        assert!(statistics.add(&drained) && statistics.add(&next));
        statistics.sources.values_mut().for_each(|it| it.reported = AttemptTotals::default());
        for _ in 0..2 {
            checkpoint = decode_value(&encode_value(&checkpoint).unwrap()).unwrap();
        }
        let sources = checkpoint.statistics.sources.iter();
        let own = sources.filter(|(id, _)| id.shard.workflow == WorkflowIndex(0));
        let evidence = AccountInputs {
            measure: LoadMeasure::Iterations,
            planned: 12,
            attempts: own.map(|(id, source)| ((0, id.number.0), &source.reported)).collect(),
            interruptions: Vec::new(),
            remainder_cause: LoadCause::Unexplained,
        };
        Account::of(&evidence).0
    }

    #[test]
    fn cut_and_dropped_iterations_of_an_earlier_release_are_counted_once() {
        let account = account_after_upgrade(WorkflowIndex(0));

        assert_eq!((account.done, account.cut, account.iterations), (4, 3, 7));
        assert_eq!(account.missing, [(LoadCause::NoFreeVu, 4), (LoadCause::GeneratorLate, 1)]);
    }

    #[test]
    fn totals_of_several_workflows_go_to_none_of_them() {
        let account = account_after_upgrade(WorkflowIndex(1));

        assert_eq!((account.cut, account.missing), (0, vec![(LoadCause::EarlierRelease, 10)]));
    }
}
