//! The merged metrics of a job.
//!
//! Each attempt sends its metrics as numbered *deltas*, which its manager merges into *batches*.
//! [`Statistics`] counts each delta exactly once and in order, into totals per datacenter and into
//! time series. It is stored in checkpoints, so its fields are part of the data format.
//!
//! An *attempt* is one run of a piece of the load on a worker. Its *watermark* tracks which deltas
//! have arrived, and `contiguous` is the last one before which none is missing.

mod recent;
#[cfg(test)]
mod tests;
mod thresholds;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{
    AttemptProgress, Batch, ChartPoint, DeltaSummary, Exchange, Histogram, JobErrors, JobSeries,
    LoadCause, LongWaits, Period, SavedRows, Scraped, Screenshots, Shortfall, Shortfalls,
    SlowRequest, Stats, TimeSeries,
};
use hyperscale_model::{AttemptId, DeltaSeq, Outcome, PartIndex, WorkflowIndex};
use hyperscale_plan::{Plan, StepIndex};
use hyperscale_results::timeline::Measurements;
use hyperscale_results::{ExampleView, Latency, LiveStep, WorkerStatistics};
use hyperscale_wire::StoredProgress;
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
/// As many as fit into a message. A manager continues further attempts from their acknowledgments.
const WATERMARKS_MAX: usize = 50_000;
/// The approximate size of what is known about an attempt and its worker.
const BYTES_PER_ATTEMPT: usize = 2_000;

/// All counted metrics of one job.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Statistics {
    sources: BTreeMap<AttemptId, AttemptProgress>,
    /// Job times at which attempts were still sending load, by notices that came without metrics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    last_active: BTreeMap<AttemptId, Duration>,
    totals: BTreeMap<PartIndex, Stats<Histogram>>,
    over_time: JobSeries,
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

impl Statistics {
    pub(crate) fn new(window: Duration) -> Self {
        Self {
            sources: BTreeMap::new(),
            last_active: BTreeMap::new(),
            totals: BTreeMap::new(),
            over_time: JobSeries::new(window),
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

    /// The last delta of an attempt that was counted.
    fn counted(&self, attempt: AttemptId) -> DeltaSeq {
        self.sources.get(&attempt).map_or(DeltaSeq::NONE, |source| source.watermark.contiguous())
    }

    /// Counts a batch if each of its deltas is the next one of its attempt. Otherwise, it counts
    /// nothing and returns false, because merged metrics cannot be taken apart.
    ///
    /// Counting past a missing delta would acknowledge more iterations than the acknowledged deltas
    /// contain, and could count deltas that the attempt's closing entry excludes.
    pub(crate) fn add(&mut self, batch: &Batch) -> bool {
        let is_next = |delta: &DeltaSummary| delta.seq == self.counted(delta.attempt).next();
        if !batch.deltas.iter().all(is_next) {
            self.acknowledge_duplicates(batch);
            return false;
        }

        self.is_dirty = true;
        for delta in &batch.deltas {
            self.add_summary(batch, delta);
        }
        if batch.with_metrics().next().is_some() {
            self.add_merged_metrics(batch);
        }
        true
    }

    /// Perhaps the acknowledgment of a duplicate was lost, so the next checkpoint repeats it.
    fn acknowledge_duplicates(&mut self, batch: &Batch) {
        for delta in &batch.deltas {
            if let Some(source) = self.sources.get_mut(&delta.attempt)
                && delta.seq <= source.watermark.contiguous()
            {
                source.acknowledged = DeltaSeq::NONE;
                self.is_dirty = true;
            }
        }
    }

    /// What the sender of a refused batch must know to continue; `None` if the batch had nothing new.
    pub(crate) fn watermarks_after_refusal(
        &self,
        batch: &Batch,
    ) -> Option<Vec<(AttemptId, DeltaSeq)>> {
        if batch.deltas.iter().all(|delta| delta.seq <= self.counted(delta.attempt)) {
            return None;
        }

        let of_part = self.sources.iter().filter(|(id, _)| id.shard.part == batch.part.part);
        let counted = of_part.map(|(&id, source)| (id, source.watermark.contiguous()));
        Some(counted.take(WATERMARKS_MAX).collect())
    }

    fn add_summary(&mut self, batch: &Batch, delta: &DeltaSummary) {
        let series = self.over_time.all();
        let time = series.start_of(batch.window)..series.start_of(batch.end_window());
        let source = self.sources.entry(delta.attempt).or_default();
        source.watermark.arrive(delta.seq);

        if let Some(piece) = &delta.screenshot {
            return self.screenshots.add(delta.attempt, piece);
        }
        source.add(delta, time.end, time.end.saturating_sub(time.start));
        self.add_shortfalls(delta, &time);
        self.add_saved_rows(delta);
    }

    fn add_merged_metrics(&mut self, batch: &Batch) {
        self.forget_window_summary(batch.window);

        let totals = self.totals.entry(batch.part.part).or_default();
        totals.merge(&batch.stats);
        if batch.stats.unfinished.deliveries.is_empty() {
            self.over_time.add(batch);
        } else {
            // A whole delivery log in every window would make the checkpoints too large.
            let mut reduced = batch.clone();
            reduced.stats.unfinished.reduce_deliveries(&totals.unfinished);
            self.over_time.add(&reduced);
        }

        if !batch.long_waits.is_empty() {
            let key = (batch.part.part, batch.workflow);
            self.long_waits.entry(key).or_default().merge(&batch.long_waits);
        }
        self.add_diagnostics(batch);
        self.workers.add(batch);
    }

    fn add_saved_rows(&mut self, delta: &DeltaSummary) {
        for rows in &delta.saved_rows {
            let worker = match &delta.worker {
                Some(label) if label.name.is_empty() => label.id.to_string(),
                // Workers on one machine have the same default name.
                Some(label) => format!("{} ({})", label.name, label.id),
                None => String::new(),
            };
            self.saved_rows.add(&worker, rows);
        }
    }

    /// Keeps what helps to explain a result: the generator's load, examples, slow requests, and the
    /// target's own metrics.
    fn add_diagnostics(&mut self, batch: &Batch) {
        self.busiest_core = self.busiest_core.max(batch.busiest_core());
        self.errors.add(batch, self.over_time.all());
        for exchange in &batch.exchanges {
            self.errors.keep_exchange(&mut self.exchanges, exchange);
        }
        if !batch.slowest.is_empty() {
            self.slowest.extend_from_slice(&batch.slowest);
            SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_JOB_MAX);
        }
        for reading in &batch.readings {
            self.scraped.add(reading);
        }
    }

    /// Records the period of the missing load that a delta reports for this job time.
    fn add_shortfalls(&mut self, delta: &DeltaSummary, time: &Range<Duration>) {
        let Some(counts) = &delta.load else { return };
        let from = counts.missing_since.map_or(time.start, |since| since.min(time.start));
        let to = time.end;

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
            let wait = Shortfall { from: time.start, to, cause: LoadCause::RowsLate, amount };
            self.brief_waits.entry(key).or_default().add(wait);
        }
    }

    /// Whether any attempt has reported missing load with this cause.
    pub(crate) fn has_shortfall(&self, cause: LoadCause) -> bool {
        self.shortfalls.values().flat_map(Shortfalls::iter).any(|missing| missing.cause == cause)
    }

    /// Retains the metrics of the periods that thresholds evaluate. True if the periods have
    /// changed.
    pub(crate) fn keep_periods(&mut self, periods: &[Period], is_by_part: bool) -> bool {
        let has_changed = self.series().periods() != periods;
        if has_changed {
            self.over_time.track_periods(periods, is_by_part);
        }
        has_changed
    }

    /// The approximate size of a checkpoint or a result.
    pub(crate) fn estimated_bytes(&mut self) -> usize {
        self.over_time.estimated_bytes() + BYTES_PER_ATTEMPT * self.sources.len()
    }

    /// Reduces the time series to the size of a result.
    pub(crate) fn finish_series(&mut self) {
        self.over_time.finish();
    }

    /// Whether percentiles that come from the time series are less exact than those of the totals.
    pub(crate) const fn has_coarse_series(&self) -> bool {
        self.over_time.is_coarse()
    }

    /// What was counted and not yet acknowledged.
    pub(crate) fn take_acknowledgments(&mut self) -> Vec<StoredProgress> {
        self.sources
            .iter_mut()
            .filter(|(_, source)| source.acknowledged < source.watermark.contiguous())
            .map(|(&attempt, source)| {
                source.acknowledged = source.watermark.contiguous();
                let AttemptProgress { acknowledged, iterations, until, .. } = *source;
                StoredProgress { attempt, through: acknowledged, iterations, until }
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
            series: self.series(),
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
        let newest = self.series().newest();
        let oldest = newest.saturating_sub(self.series().window() * WINDOWS_LATE);
        let reached = self.sources.values().map(|source| source.until);
        reached.filter(|until| *until >= oldest).min().unwrap_or(newest)
    }

    /// The first window from `from` on whose values the time series will not attribute to a
    /// point before `from`. That is a later one if a batch of several windows has crossed `from`.
    pub(crate) fn first_own_window(&self, from: u64, batch: &Batch) -> u64 {
        let at_latest =
            if batch.window >= from { batch.window } else { batch.end_window().max(from) };

        let window_ms = self.series().window().as_millis().max(1);
        let mut first_windows = self
            .series()
            .iter()
            .map(|(start, ..)| u64::try_from(start.as_millis() / window_ms).unwrap_or(u64::MAX));
        first_windows
            .find(|window| *window >= from)
            .map_or(at_latest, |window| window.min(at_latest))
    }

    pub(crate) const fn series(&self) -> &TimeSeries {
        self.over_time.all()
    }

    pub(crate) const fn charts(&self) -> &TimeSeries<ChartPoint> {
        self.over_time.charts()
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
        just_ended: &Stats<Histogram>,
    ) -> Vec<LiveStep> {
        let just_ended: BTreeMap<_, _> =
            just_ended.steps_and_parts().map(|(index, part, step)| ((index, part), step)).collect();
        merged
            .steps_and_parts()
            .map(|(index, part, step)| LiveStep {
                name: plan.names().step_or_part(index, part),
                requests: step.outcomes.total(),
                failed: step.outcomes.failed(),
                rate: current.requests.get(&(index, part.map(Into::into))).copied().unwrap_or(0.0),
                latency_us: Latency::of(&step.latency),
                current: just_ended.get(&(index, part)).and_then(|step| {
                    hyperscale_results::CurrentStats::of(&step.outcomes, &step.latency)
                }),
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
