//! The merged metrics of a job.
//!
//! Each attempt sends its metrics as numbered *deltas*, which its manager merges into *batches*.
//! [`Statistics`] counts each delta exactly once and in order, into totals per datacenter and into
//! time series. It is stored in checkpoints, so its fields are part of the data format.
//!
//! An *attempt* is one run of a piece of the load on a worker. Its *watermark* tracks which deltas
//! have arrived, and `contiguous` is the last one before which none is missing.

impl RenameParts for Statistics {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.totals.values_mut().for_each(|totals| totals.rename_parts(renames));
        self.long_waits.values_mut().for_each(|waits| waits.rename_parts(renames));
        self.over_time.rename_parts(renames);
        self.errors.rename_parts(renames);

        self.exchanges
            .iter_mut()
            .flat_map(|failed| &mut failed.part)
            .for_each(|name| renames.apply(name));
        self.slowest
            .iter_mut()
            .flat_map(|slow| &mut slow.part)
            .for_each(|name| renames.apply(name));
        SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_JOB_MAX);
    }
}

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{
    AttemptProgress, Batch, ChartPoint, DeltaSummary, Exchange, Histogram, JobErrors, JobSeries,
    LoadCause, LongWaits, PartRenames, Period, RenameParts, SavedRows, Scraped, Screenshots,
    Shortfall, Shortfalls, SlowRequest, Stats, TimeSeries,
};
use hyperscale_model::{AttemptId, DeltaSeq, PartIndex, WorkflowIndex};
use hyperscale_wire::StoredProgress;
use serde::{Deserialize, Serialize};

use crate::workers::WorkerStatistics;

/// Identifies the run of one workflow in one datacenter.
pub type RunKey = (PartIndex, WorkflowIndex);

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
pub struct Statistics {
    /// The progress of each attempt.
    #[serde(rename = "sources")]
    pub attempts: BTreeMap<AttemptId, AttemptProgress>,
    /// Job times at which attempts were still sending load, by notices that came without metrics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_active: BTreeMap<AttemptId, Duration>,
    /// The metrics of each part.
    pub totals: BTreeMap<PartIndex, Stats<Histogram>>,
    /// The metrics over time.
    pub over_time: JobSeries,
    /// Examples of failed requests.
    pub exchanges: Vec<Exchange>,
    /// The failed requests by cause.
    #[serde(default, skip_serializing_if = "JobErrors::is_empty")]
    pub errors: JobErrors,
    /// The slowest requests of each step.
    #[serde(default)]
    pub slowest: Vec<SlowRequest>,
    /// The metrics of the target's servers.
    #[serde(default)]
    pub scraped: Scraped,
    /// The images that scripts have saved.
    #[serde(default, skip_serializing_if = "Screenshots::is_empty")]
    pub screenshots: Screenshots,
    /// The rows of `save` steps, and the logged failures.
    #[serde(default, skip_serializing_if = "SavedRows::is_empty")]
    pub saved_rows: SavedRows,
    /// The highest utilization of any core, in thousandths.
    pub busiest_core: u16,
    /// Periods of missing load that attempts have reported, in job time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shortfalls: BTreeMap<RunKey, Shortfalls>,
    /// Periods in which VUs with a fixed number of iterations were stalled.
    #[serde(default)]
    pub standstills: BTreeMap<RunKey, Shortfalls>,
    /// Periods in which such VUs waited for their iterations, too briefly for a gap.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub brief_waits: BTreeMap<RunKey, Shortfalls>,
    /// The long waits of VUs, in job time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub long_waits: BTreeMap<RunKey, LongWaits>,
    /// The requests and the CPU utilization of each worker.
    #[serde(default, skip_serializing_if = "WorkerStatistics::is_empty")]
    pub workers: WorkerStatistics,
    /// Whether something was counted since the last checkpoint.
    #[serde(skip)]
    pub is_dirty: bool,
}

impl Statistics {
    /// No metrics yet, for windows of this length.
    pub fn new(window: Duration) -> Self {
        Self {
            attempts: BTreeMap::new(),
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
            is_dirty: false,
        }
    }

    /// The new names of the requests that differ only in an ID or a slug.
    #[must_use]
    pub fn folded_names(&self) -> PartRenames {
        let mut names = BTreeSet::new();
        for totals in self.totals.values() {
            let of_old_build = totals.old_build.iter().flat_map(|old| &old.stats.parts);
            let keys =
                totals.parts.iter().map(|(key, _)| key).chain(of_old_build.map(|(key, _)| key));
            names.extend(keys.map(|key| key.name.clone()));
        }
        PartRenames::of(&names)
    }

    /// The last delta of an attempt that was counted.
    fn counted(&self, attempt: AttemptId) -> DeltaSeq {
        self.attempts.get(&attempt).map_or(DeltaSeq::NONE, |source| source.watermark.contiguous())
    }

    /// Counts a batch if each of its deltas is the next one of its attempt. Otherwise, it counts
    /// nothing and returns false, because merged metrics cannot be taken apart.
    ///
    /// Counting past a missing delta would acknowledge more iterations than the acknowledged deltas
    /// contain, and could count deltas that the attempt's closing entry excludes.
    pub fn add(&mut self, batch: &Batch) -> bool {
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
            if let Some(source) = self.attempts.get_mut(&delta.attempt)
                && delta.seq <= source.watermark.contiguous()
            {
                source.acknowledged = DeltaSeq::NONE;
                self.is_dirty = true;
            }
        }
    }

    /// What the sender of a refused batch must know to continue; `None` if the batch had nothing new.
    pub fn watermarks_after_refusal(&self, batch: &Batch) -> Option<Vec<(AttemptId, DeltaSeq)>> {
        if batch.deltas.iter().all(|delta| delta.seq <= self.counted(delta.attempt)) {
            return None;
        }

        let of_part = self.attempts.iter().filter(|(id, _)| id.shard.part == batch.part.part);
        let counted = of_part.map(|(&id, source)| (id, source.watermark.contiguous()));
        Some(counted.take(WATERMARKS_MAX).collect())
    }

    fn add_summary(&mut self, batch: &Batch, delta: &DeltaSummary) {
        let series = self.over_time.all();
        let time = series.start_of(batch.window)..series.start_of(batch.end_window());
        let source = self.attempts.entry(delta.attempt).or_default();
        source.watermark.arrive(delta.seq);

        if let Some(piece) = &delta.screenshot {
            return self.screenshots.add(delta.attempt, piece);
        }
        source.add(delta, time.end, time.end.saturating_sub(time.start));
        self.add_shortfalls(delta, &time);
        self.add_saved_rows(delta);
    }

    fn add_merged_metrics(&mut self, batch: &Batch) {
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
    pub fn has_shortfall(&self, cause: LoadCause) -> bool {
        self.shortfalls.values().flat_map(Shortfalls::iter).any(|missing| missing.cause == cause)
    }

    /// Retains the metrics of the periods that thresholds evaluate. True if the periods have
    /// changed.
    pub fn keep_periods(&mut self, periods: &[Period], is_by_part: bool) -> bool {
        let has_changed = self.series().periods() != periods;
        if has_changed {
            self.over_time.track_periods(periods, is_by_part);
        }
        has_changed
    }

    /// The approximate size of a checkpoint or a result.
    pub fn estimated_bytes(&mut self) -> usize {
        self.over_time.estimated_bytes() + BYTES_PER_ATTEMPT * self.attempts.len()
    }

    /// Reduces the time series to the size of a result.
    pub fn finish_series(&mut self) {
        self.over_time.finish();
    }

    /// Whether percentiles that come from the time series are less exact than those of the totals.
    pub const fn has_coarse_series(&self) -> bool {
        self.over_time.is_coarse()
    }

    /// What was counted and not yet acknowledged.
    pub fn take_acknowledgments(&mut self) -> Vec<StoredProgress> {
        self.attempts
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
    pub fn acknowledge_again(&mut self) {
        for source in self.attempts.values_mut() {
            source.acknowledged = DeltaSeq::NONE;
            self.is_dirty = true;
        }
    }

    /// Handles a new leader's inquiry about an attempt. True if nothing was counted; otherwise the
    /// next checkpoint responds, since an earlier acknowledgment could be lost with this gate.
    pub fn inquire(&mut self, attempt: AttemptId) -> bool {
        let Some(source) = self.attempts.get_mut(&attempt) else { return true };
        if source.watermark.contiguous() == DeltaSeq::NONE {
            return true;
        }
        source.acknowledged = DeltaSeq::NONE;
        self.is_dirty = true;
        false
    }

    /// Whether all deltas of these attempts have been counted.
    pub fn is_complete(&self, attempts: &[(AttemptId, DeltaSeq)]) -> bool {
        attempts.iter().all(|(attempt, last)| self.counted(*attempt) >= *last)
    }

    /// The attempts whose last window has not arrived.
    pub fn unfinished(&self) -> impl Iterator<Item = AttemptId> {
        self.attempts.iter().filter(|(_, progress)| !progress.has_ended).map(|(id, _)| *id)
    }

    /// Removes the saved rows, the logged failures, and the screenshots, and keeps their losses.
    pub(crate) fn remove_files(&mut self) {
        self.saved_rows.withhold();
        self.screenshots.remove_images();
    }

    /// Records that an attempt was still sending load at a job time. False if that was known.
    pub fn note_last_active(&mut self, attempt: AttemptId, at: Duration) -> bool {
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
    pub fn close(&mut self, attempts: &[(AttemptId, DeltaSeq)]) {
        for (attempt, _) in attempts {
            if let Some(source) = self.attempts.get_mut(attempt) {
                source.vus = 0;
            }
        }
    }

    /// Active VUs in the newest window of each attempt that has reported recently.
    pub fn vus(&self, elapsed: Duration) -> u32 {
        self.vus_of(elapsed, |_| true).unwrap_or(0)
    }

    /// The same for some parts; `None` if none of their attempts has reported recently.
    pub fn vus_of(&self, elapsed: Duration, is_chosen: impl Fn(PartIndex) -> bool) -> Option<u32> {
        let oldest = elapsed.saturating_sub(VUS_VALID_FOR);
        let recent = self
            .attempts
            .iter()
            .filter(|(id, source)| is_chosen(id.shard.part) && source.until >= oldest);
        recent.map(|(_, source)| source.vus).reduce(u32::saturating_add)
    }

    /// Whether an attempt had its last window after a time of the job.
    pub fn has_end_after(&self, since: Duration) -> bool {
        self.attempts.values().any(|source| source.has_ended && source.until > since)
    }

    /// The totals of one part.
    pub fn of_part(&self, part: PartIndex) -> Option<&Stats<Histogram>> {
        self.totals.get(&part)
    }

    /// Totals over all datacenters.
    pub fn merged(&self) -> Cow<'_, Stats<Histogram>> {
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
    pub fn complete_until(&self) -> Duration {
        let newest = self.series().newest();
        let oldest = newest.saturating_sub(self.series().window() * WINDOWS_LATE);
        let reached = self.attempts.values().map(|source| source.until);
        reached.filter(|until| *until >= oldest).min().unwrap_or(newest)
    }

    /// The first window from `from` on whose values the time series will not attribute to a
    /// point before `from`. That is a later one if a batch of several windows has crossed `from`.
    pub fn first_own_window(&self, from: u64, batch: &Batch) -> u64 {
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

    /// The metrics of all parts over time.
    pub const fn series(&self) -> &TimeSeries {
        self.over_time.all()
    }

    /// The metrics over time by datacenter, for charts.
    pub const fn charts(&self) -> &TimeSeries<ChartPoint> {
        self.over_time.charts()
    }
}
