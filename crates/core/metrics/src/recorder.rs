//! Records the metrics of one core, without locks and without an allocation per request.
//!
//! A request is counted in the window that is open when the request ends. If it was due in another
//! window, it is also counted in a separate subset for that window, so that the gate can group
//! metrics by either time.
//!
//! A *part* of a step is a name that a script gives to requests at run time. Such a request is
//! counted in both its part and its step.
//!
//! Most measurements are first appended to a queue, and counted in batches. Counting touches memory
//! in many places, which has left the CPU's cache by the next request. A batch loads it only once.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{Outcome, WorkflowIndex};

use crate::plain_requests::PlainRequest;
use crate::series::{AllSeries, SERIES_MAX, SeriesKey, Tags, Values, entry as series_entry};
use crate::stats::{
    AttemptResult, CheckCounts, PartKey, Sample, Stats, StepStats, entry, part_entry,
};
use crate::{
    CheckIndex, Histogram, MetricKind, PhaseTotals, Phases, RequestProgress, SparseHistogram,
    StepIndex, Unfinished, WindowStats,
};

/// Values of series in a batch. A larger batch would keep the core from its responses for longer.
const QUEUED_VALUES_MAX: usize = 256;
/// Requests in a batch. Each has up to six values, so both kinds of batches take a similar time.
const QUEUED_REQUESTS_MAX: usize = 32;

/// Index of a series within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesIndex {
    position: u32,
    /// This is kept here so that a value can be queued without reading its series.
    is_gauge: bool,
}

impl SeriesIndex {
    fn at(position: usize, kind: MetricKind) -> Self {
        let position = u32::try_from(position).unwrap_or(u32::MAX);
        Self { position, is_gauge: kind == MetricKind::Gauge }
    }

    const fn get(self) -> usize {
        self.position as usize
    }
}

/// Index of a part of a step within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepPartIndex(u32);

impl StepPartIndex {
    /// The index as a position in a slice.
    #[must_use]
    pub const fn get(self) -> usize {
        self.0 as usize
    }

    fn at(position: usize) -> Self {
        Self(u32::try_from(position).unwrap_or(u32::MAX))
    }
}

/// Applies an update to a step and its part, both in the open window and in the window in which it
/// was due. This is a macro because the two have different histogram types, and closures cannot be
/// generic.
macro_rules! count {
    ($recorder:ident, $step:expr, $part:expr, |$stats:ident| $count:expr) => {{
        let step: StepIndex = $step;
        let part: Option<StepPartIndex> = $part;
        let part = part.map(|part| &mut $recorder.parts[part.get()]);

        if let Some(window) = $recorder.due_in {
            let due = entry(&mut $recorder.due_elsewhere, window);
            let $stats = entry(&mut due.steps, step);
            $count;
            if let Some((key, _)) = &part {
                let $stats = part_entry(&mut due.parts, key);
                $count;
            }
        }

        let $stats = &mut $recorder.steps[step.get()];
        $count;
        if let Some((_, $stats)) = part {
            $count;
        }
    }};
}

/// Consecutive requests in the queue are counted together if they have the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BatchKey {
    step: StepIndex,
    part: Option<StepPartIndex>,
    status: Option<u16>,
}

/// A series with its values in the open window.
#[derive(Debug)]
struct RecordedSeries {
    key: Arc<SeriesKey>,
    values: Values<Histogram>,
    /// Whether a value was recorded. `values` cannot tell, because a counter can add up to zero.
    has_values: bool,
}

impl RecordedSeries {
    #[inline(always)]
    fn record(&mut self, job_time: Duration, value: f64) {
        self.values.record(job_time, value);
        self.has_values = true;
    }
}

/// The metrics that one core has recorded for one attempt since its last window.
#[derive(Debug, Default)]
pub struct Recorder {
    steps: Vec<StepStats<Histogram>>,
    parts: Vec<(PartKey, StepStats<Histogram>)>,
    /// Requests that `steps` and `parts` do not include yet.
    queued_requests: Vec<(BatchKey, PlainRequest)>,
    checks: Vec<CheckCounts>,
    series: Vec<RecordedSeries>,
    /// Values that `series` does not include yet. None of them belongs to a gauge.
    queued_values: Vec<(SeriesIndex, f64)>,
    iterations: u64,
    iterations_cut: u64,
    iterations_idle: u64,
    dropped: u64,
    dropped_late: u64,
    connections: Vec<(WorkflowIndex, u64)>,
    origins: Vec<String>,
    lag: Histogram,
    unfinished: Unfinished<SparseHistogram>,
    /// The window in which the values now recorded were due, unless it is the open one.
    due_in: Option<u64>,
    /// The subsets of the above that were due in other windows.
    due_elsewhere: Vec<(u64, Stats<SparseHistogram>)>,
}

impl Recorder {
    /// A recorder for a plan with the given numbers of steps and checks.
    #[must_use]
    pub fn new(steps: usize, checks: usize) -> Self {
        Self {
            steps: std::iter::repeat_with(StepStats::default).take(steps).collect(),
            checks: vec![CheckCounts::default(); checks],
            ..Self::default()
        }
    }

    /// Attributes the next values to `window` (`None`: the open one). Returns the old setting.
    pub const fn set_due_window(&mut self, window: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.due_in, window)
    }

    /// The subset for the window in which the current values were due, unless that window is open.
    fn due_subset(&mut self) -> Option<&mut Stats<SparseHistogram>> {
        Some(entry(&mut self.due_elsewhere, self.due_in?))
    }

    /// Counts the start of a request, also for its part if it has one.
    #[inline]
    pub fn start(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        self.steps[step.get()].started += 1;
        if let Some(part) = part {
            let (_, stats) = &mut self.parts[part.get()];
            stats.started += 1;
        }
    }

    /// Undoes the start of a request that counts under another name.
    pub fn undo_start(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        if let Some(part) = part {
            let (_, stats) = &mut self.parts[part.get()];
            stats.started = stats.started.saturating_sub(1);
        }

        let stats = &mut self.steps[step.get()];
        stats.started = stats.started.saturating_sub(1);
    }

    /// Counts one request.
    pub fn request(&mut self, step: StepIndex, sample: &Sample) {
        self.request_of_part(step, None, sample);
    }

    /// Counts one request, also for its part if it has one.
    pub fn request_of_part(
        &mut self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        sample: &Sample,
    ) {
        count!(self, step, part, |stats| stats.record(sample));
    }

    /// Counts a request that was not cancelled, together with its phases. A request with a status
    /// counts as one that got a response.
    ///
    /// The phases of a successful request on an open connection follow from its sample, so `phases`
    /// is usually not called.
    #[inline]
    pub fn request_with_phases(
        &mut self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        sample: &Sample,
        phases: impl FnOnce() -> Phases<Duration>,
    ) {
        if self.due_in.is_none()
            && let Some(request) = PlainRequest::of(sample)
        {
            self.queued_requests.push((BatchKey { step, part, status: sample.status }, request));
            if self.queued_requests.len() == QUEUED_REQUESTS_MAX {
                self.count_queued_requests();
            }
        } else {
            self.count_request_now(step, part, sample, &phases());
        }
    }

    fn count_request_now(
        &mut self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        sample: &Sample,
        phases: &Phases<Duration>,
    ) {
        count!(self, step, part, |stats| {
            stats.record(sample);
            stats.spent.record(phases, sample.status.is_some());
        });
    }

    fn count_queued_requests(&mut self) {
        for batch in self.queued_requests.chunk_by(|(key, _), (next, _)| key == next) {
            let (BatchKey { step, part, status }, _) = batch[0];
            let requests = batch.iter().map(|(_, request)| request);

            self.steps[step.get()].record_plain(status, requests.clone());
            if let Some(part) = part {
                let (_, stats) = &mut self.parts[part.get()];
                stats.record_plain(status, requests);
            }
        }
        self.queued_requests.clear();
    }

    /// Counts the age of a request that was cancelled.
    pub fn interrupted_request(
        &mut self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        progress: RequestProgress,
        age: Duration,
    ) {
        count!(self, step, part, |stats| stats.record_cut(progress, age));
    }

    /// Counts a request that followed a redirect.
    pub fn redirected(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        count!(self, step, part, |stats| stats.redirected += 1);
    }

    /// Undoes the start of a request that the generator could not send.
    pub fn withdraw_unsent(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        count!(self, step, part, |stats| {
            stats.unsent += 1;
            stats.started = stats.started.saturating_sub(1);
        });
    }

    /// Counts a request that has no latency.
    pub fn untimed(&mut self, step: StepIndex, part: Option<StepPartIndex>, outcome: Outcome) {
        count!(self, step, part, |stats| stats.outcomes[outcome] += 1);
    }

    /// Finds or adds a part of a step. Parts beyond [`PartKey::MAX`] share one overflow part.
    pub fn part(&mut self, step: StepIndex, name: &str) -> StepPartIndex {
        if let Some(index) = self.find_part(step, name) {
            return index;
        }

        let parts_of_step = self.parts.iter().filter(|(key, _)| key.step == step).count();
        let key = if parts_of_step < PartKey::MAX {
            PartKey { step, name: name.into() }
        } else {
            PartKey::others(step)
        };

        // The overflow part may exist already.
        self.find_part(step, &key.name).unwrap_or_else(|| {
            self.parts.push((key, StepStats::default()));
            StepPartIndex::at(self.parts.len() - 1)
        })
    }

    #[inline]
    fn find_part(&self, step: StepIndex, name: &str) -> Option<StepPartIndex> {
        let position =
            self.parts.iter().position(|(key, _)| key.step == step && *key.name == *name);
        position.map(StepPartIndex::at)
    }

    /// Records the phases of a request, also for its part if it has one.
    pub fn update_phases(
        &mut self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        count: impl Fn(&mut PhaseTotals),
    ) {
        count!(self, step, part, |stats| count(&mut stats.spent));
    }

    /// The name of a part.
    #[must_use]
    pub fn part_name(&self, part: StepPartIndex) -> Arc<str> {
        let (key, _) = &self.parts[part.get()];
        Arc::clone(&key.name)
    }

    /// Counts a successful request that expected no answer.
    pub fn one_way(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        count!(self, step, part, |stats| stats.one_way += 1);
    }

    /// Counts a retry.
    pub fn retry(&mut self, step: StepIndex, part: Option<StepPartIndex>) {
        count!(self, step, part, |stats| stats.retries += 1);
    }

    /// Counts the result of an attempt that was retried.
    pub fn retried(&mut self, step: StepIndex, part: Option<StepPartIndex>, result: AttemptResult) {
        count!(self, step, part, |stats| *entry(&mut stats.retried, result) += 1);
    }

    /// Counts the bytes of an attempt that no request includes.
    pub fn traffic(&mut self, step: StepIndex, bytes_in: u64, bytes_out: u64) {
        count!(self, step, None, |stats| {
            stats.bytes_in += bytes_in;
            stats.bytes_out += bytes_out;
        });
    }

    /// Counts a successful request whose group starts over.
    pub fn superseded(&mut self, step: StepIndex) {
        count!(self, step, None, |stats| stats.superseded += 1);
    }

    /// Counts one evaluation of a check.
    pub fn check(&mut self, check: CheckIndex, passed: bool) {
        let count = |counts: &mut CheckCounts| {
            let counter = if passed { &mut counts.passed } else { &mut counts.failed };
            *counter += 1;
        };

        count(&mut self.checks[check.get()]);
        if let Some(due) = self.due_subset() {
            count(entry(&mut due.checks, check));
        }
    }

    /// Finds or adds a series. Those of a metric beyond [`SERIES_MAX`] share one overflow series.
    pub fn series(&mut self, key: SeriesKey, kind: MetricKind) -> SeriesIndex {
        if let Some(index) = self.find_series(&key, kind) {
            return index;
        }

        let of_metric = self.series.iter().filter(|series| series.key.metric == key.metric);
        let has_room = of_metric.count() < SERIES_MAX;
        let key = if has_room { key } else { SeriesKey { tags: Tags::others(), ..key } };

        // The overflow series may exist already.
        self.find_series(&key, kind).unwrap_or_else(|| {
            let values = Values::new(kind);
            self.series.push(RecordedSeries { key: Arc::new(key), values, has_values: false });
            SeriesIndex::at(self.series.len() - 1, kind)
        })
    }

    #[inline]
    fn find_series(&self, key: &SeriesKey, kind: MetricKind) -> Option<SeriesIndex> {
        self.series
            .iter()
            .position(|series| *series.key == *key && series.values.kind() == kind)
            .map(|position| SeriesIndex::at(position, kind))
    }

    /// The key and the kind of a series.
    #[must_use]
    pub fn key(&self, index: SeriesIndex) -> (&SeriesKey, MetricKind) {
        let series = &self.series[index.get()];
        (&series.key, series.values.kind())
    }

    /// Counts one value of a series, at a time of the job.
    #[inline]
    pub fn record(&mut self, index: SeriesIndex, job_time: Duration, value: f64) {
        if index.is_gauge {
            return self.record_gauge(index, job_time, value);
        }

        self.queued_values.push((index, value));
        if self.queued_values.len() == QUEUED_VALUES_MAX {
            self.count_queued_values();
        }
        if let Some(window) = self.due_in {
            self.record_due_in(window, index, value);
        }
    }

    /// Only a gauge needs the time of a value. It always counts in the open window, because moving
    /// a value to another window needs a subtraction, which gauges do not support.
    fn record_gauge(&mut self, index: SeriesIndex, job_time: Duration, value: f64) {
        self.series[index.get()].record(job_time, value);
    }

    /// Adds a value to the subset that was due in another window.
    fn record_due_in(&mut self, window: u64, index: SeriesIndex, value: f64) {
        let RecordedSeries { key, values, .. } = &self.series[index.get()];
        let due = entry(&mut self.due_elsewhere, window);
        series_entry(&mut due.series, key, values.kind()).record(Duration::ZERO, value);
    }

    fn count_queued_values(&mut self) {
        for &(index, value) in &self.queued_values {
            self.series[index.get()].record(Duration::ZERO, value);
        }
        self.queued_values.clear();
    }

    /// Counts the age of an interrupted iteration or group, for the series of its duration.
    pub fn interrupted_duration(&mut self, series: SeriesIndex, age: Duration) {
        let kind = MetricKind::Distribution;
        self.count_unfinished(series, kind, age.as_secs_f64(), |unfinished| &mut unfinished.cut);
    }

    /// Counts a value that was not recorded because a failed request ended its iteration.
    pub fn unrecorded(&mut self, series: SeriesIndex) {
        let kind = MetricKind::Counter;
        self.count_unfinished(series, kind, 1.0, |unfinished| &mut unfinished.unrecorded);
    }

    /// Records a value under the key of a series, in one of the lists of [`Unfinished`].
    fn count_unfinished(
        &mut self,
        index: SeriesIndex,
        kind: MetricKind,
        value: f64,
        select_list: fn(&mut Unfinished<SparseHistogram>) -> &mut AllSeries<SparseHistogram>,
    ) {
        let key = &self.series[index.get()].key;

        if let Some(window) = self.due_in {
            let due = entry(&mut self.due_elsewhere, window);
            series_entry(select_list(&mut due.unfinished), key, kind).record(Duration::ZERO, value);
        }
        series_entry(select_list(&mut self.unfinished), key, kind).record(Duration::ZERO, value);
    }

    /// Records a delay that the generator caused.
    pub fn lag(&mut self, lag: Duration) {
        self.lag.record(lag);
    }

    /// Counts the end of an iteration.
    pub fn iteration(&mut self, was_cut: bool) {
        let counter = if was_cut { &mut self.iterations_cut } else { &mut self.iterations };
        *counter += 1;

        if let Some(due) = self.due_subset() {
            let counter = if was_cut { &mut due.iterations_cut } else { &mut due.iterations };
            *counter += 1;
        }
    }

    /// Counts an iteration that has sent no request although its workflow has some.
    pub fn idle_iteration(&mut self) {
        self.iterations_idle += 1;
    }

    /// Counts connections that a workflow has opened.
    pub fn count_connections(&mut self, workflow: WorkflowIndex, count: u64) {
        if count > 0 {
            *entry(&mut self.connections, workflow) += count;
        }
    }

    /// Notes servers that were reached.
    pub fn note_origins(&mut self, origins: &[String]) {
        crate::stats::add_origins(&mut self.origins, origins);
    }

    /// Counts dropped iterations of an arrival rate.
    pub fn count_dropped(&mut self, count: u64) {
        self.dropped += count;
        if let Some(due) = self.due_subset() {
            due.dropped += count;
        }
    }

    /// Counts an iteration that was dropped because the generator was `lag` late.
    pub fn count_dropped_late(&mut self, lag: Duration) {
        self.count_dropped(1);
        self.dropped_late += 1;
        if let Some(due) = self.due_subset() {
            due.dropped_late += 1;
        }
        self.lag.record(lag);
    }

    /// Returns the recorded metrics and resets them.
    #[expect(clippy::cast_possible_truncation, reason = "a plan has fewer than 2^16 of each")]
    pub fn take(&mut self) -> Stats<SparseHistogram> {
        self.count_queued_requests();
        self.count_queued_values();

        Stats {
            steps: (self.steps.iter_mut().enumerate())
                .filter(|(_, step)| !step.is_empty())
                .map(|(index, step)| (StepIndex(index as u16), step.take_sparse()))
                .collect(),
            checks: (self.checks.iter_mut().enumerate())
                .filter(|(_, counts)| counts.passed + counts.failed > 0)
                .map(|(index, counts)| (CheckIndex(index as u16), std::mem::take(counts)))
                .collect(),
            parts: self.take_parts(),
            series: self.take_series(),
            iterations: std::mem::take(&mut self.iterations),
            iterations_cut: std::mem::take(&mut self.iterations_cut),
            iterations_idle: std::mem::take(&mut self.iterations_idle),
            old_build: None,
            dropped: std::mem::take(&mut self.dropped),
            dropped_late: std::mem::take(&mut self.dropped_late),
            connections: std::mem::take(&mut self.connections),
            origins: std::mem::take(&mut self.origins),
            lag: self.lag.take_sparse(),
            unfinished: std::mem::take(&mut self.unfinished),
        }
    }

    /// Returns the metrics to report as window `reported`, with the subsets that were due in other
    /// windows. Values not attributed elsewhere were due in `open`, which is an earlier window if
    /// the core stalled.
    pub fn take_window(&mut self, open: u64, reported: u64) -> WindowStats {
        let stats = self.take();
        let mut due_elsewhere = std::mem::take(&mut self.due_elsewhere);

        if open != reported {
            let mut due_in_open = stats.without_gauges();
            for (_, subset) in &due_elsewhere {
                due_in_open.subtract(subset);
            }
            entry(&mut due_elsewhere, open).merge(&due_in_open);
        }

        // Values that were due in the reported window are already in the right place.
        due_elsewhere.retain(|(window, subset)| *window != reported && *subset != Stats::default());
        WindowStats { stats, due_elsewhere, ..WindowStats::default() }
    }

    fn take_parts(&mut self) -> Vec<(PartKey, StepStats<SparseHistogram>)> {
        let counted = self.parts.iter_mut().filter(|(_, part)| !part.is_empty());
        let mut taken: Vec<_> =
            counted.map(|(key, part)| (key.clone(), part.take_sparse())).collect();
        taken.sort_by(|(a, _), (b, _)| a.cmp(b));
        taken
    }

    fn take_series(&mut self) -> AllSeries<SparseHistogram> {
        let mut taken = Vec::new();
        for series in &mut self.series {
            if std::mem::take(&mut series.has_values) {
                taken.push((Arc::clone(&series.key), series.values.take_sparse()));
            }
        }

        taken.sort_by(|(a, a_values), (b, b_values)| {
            (a, a_values.kind()).cmp(&(b, b_values.kind()))
        });
        taken
    }
}

#[cfg(test)]
mod tests;
