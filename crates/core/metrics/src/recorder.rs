//! Counting on one core: plain counters, nothing shared, nothing allocated per request.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Outcome;

use crate::figures::{CheckCounts, Figures, PartKey, Sample, StepFigures, entry, part_entry};
use crate::series::{AllSeries, SERIES_MAX, SeriesKey, Tags, Values, entry as series_entry};
use crate::{
    CheckIndex, Histogram, MetricKind, Progress, SparseHistogram, Spent, StepIndex, Unfinished,
    WindowFigures,
};

/// Index of a series within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesIndex(usize);

/// Index of a part of a step within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartIndex(u32);

impl PartIndex {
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
    ($recorder:ident, $step:expr, $part:expr, |$figures:ident| $count:expr) => {{
        let (step, part): (StepIndex, Option<PartIndex>) = ($step, $part);
        let part = part.map(|part| &mut $recorder.parts[part.get()]);
        if let Some(window) = $recorder.due_in {
            let due = entry(&mut $recorder.due_elsewhere, window);
            let $figures = entry(&mut due.steps, step);
            $count;
            if let Some((key, _)) = &part {
                let $figures = part_entry(&mut due.parts, key);
                $count;
            }
        }
        let $figures = &mut $recorder.steps[step.get()];
        $count;
        if let Some((_, $figures)) = part {
            $count;
        }
    }};
}

/// The metrics that one core has recorded for one attempt since its last window.
#[derive(Debug, Default)]
pub struct Recorder {
    steps: Vec<StepFigures<Histogram>>,
    parts: Vec<(PartKey, StepFigures<Histogram>)>,
    checks: Vec<CheckCounts>,
    /// The flag marks series with a value in this window: a counter can add up to zero.
    series: Vec<(Arc<SeriesKey>, Values<Histogram>, bool)>,
    iterations: u64,
    iterations_cut: u64,
    iterations_idle: u64,
    dropped: u64,
    dropped_late: u64,
    lag: Histogram,
    unfinished: Unfinished<SparseHistogram>,
    /// The window in which the values now recorded were due, unless it is the open one.
    due_in: Option<u64>,
    /// The subsets of the above that were due in other windows.
    due_elsewhere: Vec<(u64, Figures<SparseHistogram>)>,
}

impl Recorder {
    /// A recorder for a plan with the given numbers of steps and checks.
    #[must_use]
    pub fn new(steps: usize, checks: usize) -> Self {
        Self {
            steps: std::iter::repeat_with(StepFigures::default).take(steps).collect(),
            checks: vec![CheckCounts::default(); checks],
            ..Self::default()
        }
    }

    /// Attributes the next values to `window` (`None`: the open one). Returns the old setting.
    pub const fn set_due_window(&mut self, window: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.due_in, window)
    }

    fn elsewhere(&mut self) -> Option<&mut Figures<SparseHistogram>> {
        Some(entry(&mut self.due_elsewhere, self.due_in?))
    }

    /// Counts the start of a request, also for its part if it has one.
    pub fn start(&mut self, step: StepIndex, part: Option<PartIndex>) {
        self.steps[step.get()].started += 1;
        if let Some(part) = part {
            self.parts[part.get()].1.started += 1;
        }
    }

    /// Undoes the start of a request that counts under another name.
    pub fn unstart(&mut self, step: StepIndex, part: Option<PartIndex>) {
        let part = part.map(|part| &mut self.parts[part.get()].1);
        for figures in part.into_iter().chain([&mut self.steps[step.get()]]) {
            figures.started = figures.started.saturating_sub(1);
        }
    }

    /// Counts one request.
    pub fn request(&mut self, step: StepIndex, sample: &Sample) {
        self.request_of_part(step, None, sample);
    }

    /// Counts one request, also for its part if it has one.
    pub fn request_of_part(&mut self, step: StepIndex, part: Option<PartIndex>, sample: &Sample) {
        count!(self, step, part, |figures| figures.record(sample));
    }

    /// Counts the age of a request that was cancelled.
    pub fn cut(
        &mut self,
        step: StepIndex,
        part: Option<PartIndex>,
        progress: Progress,
        age: Duration,
    ) {
        count!(self, step, part, |figures| figures.record_cut(progress, age));
    }

    /// Counts a request that followed a redirect.
    pub fn redirected(&mut self, step: StepIndex, part: Option<PartIndex>) {
        count!(self, step, part, |figures| figures.redirected += 1);
    }

    /// Undoes the start of a request that the generator could not send.
    pub fn withdraw(&mut self, step: StepIndex, part: Option<PartIndex>) {
        count!(self, step, part, |figures| {
            figures.unsent += 1;
            figures.started = figures.started.saturating_sub(1);
        });
    }

    /// Counts a request that failed before anything was sent, without recording a latency.
    pub fn unsent(&mut self, step: StepIndex, outcome: Outcome) {
        self.untimed(step, None, outcome);
    }

    /// Counts a request that has no latency.
    pub fn untimed(&mut self, step: StepIndex, part: Option<PartIndex>, outcome: Outcome) {
        count!(self, step, part, |figures| figures.outcomes[outcome] += 1);
    }

    /// Finds or adds a part of a step. Parts beyond [`PartKey::MAX`] share one overflow part.
    pub fn part(&mut self, step: StepIndex, name: &str) -> PartIndex {
        let is = |(key, _): &(PartKey, _), name: &str| key.step == step && *key.name == *name;
        if let Some(at) = self.parts.iter().position(|part| is(part, name)) {
            return PartIndex::at(at);
        }
        let alike = self.parts.iter().filter(|(key, _)| key.step == step).count();
        let key = match alike < PartKey::MAX {
            true => PartKey { step, name: name.into() },
            false => PartKey::others(step),
        };
        let at = self.parts.iter().position(|part| is(part, &key.name));
        PartIndex::at(at.unwrap_or_else(|| {
            self.parts.push((key, StepFigures::default()));
            self.parts.len() - 1
        }))
    }

    /// Records the phases of a request, also for its part if it has one.
    pub fn spend(&mut self, step: StepIndex, part: Option<PartIndex>, count: impl Fn(&mut Spent)) {
        count!(self, step, part, |figures| count(&mut figures.spent));
    }

    /// The name of a part.
    #[must_use]
    pub fn part_name(&self, part: PartIndex) -> Arc<str> {
        Arc::clone(&self.parts[part.get()].0.name)
    }

    /// Counts a retry.
    pub fn retry(&mut self, step: StepIndex, part: Option<PartIndex>) {
        count!(self, step, part, |figures| figures.retries += 1);
    }

    /// Counts one evaluation of a check.
    pub fn check(&mut self, check: CheckIndex, passed: bool) {
        let count = |counts: &mut CheckCounts| {
            *(if passed { &mut counts.passed } else { &mut counts.failed }) += 1;
        };
        count(&mut self.checks[check.get()]);
        if let Some(due) = self.elsewhere() {
            count(entry(&mut due.checks, check));
        }
    }

    /// Finds or adds a series. Those of a metric beyond [`SERIES_MAX`] share one overflow series.
    pub fn series(&mut self, key: SeriesKey, kind: MetricKind) -> SeriesIndex {
        let is = |wanted: &SeriesKey, (known, values, _): &(Arc<SeriesKey>, Values<_>, bool)| {
            **known == *wanted && values.kind() == kind
        };
        if let Some(at) = self.series.iter().position(|series| is(&key, series)) {
            return SeriesIndex(at);
        }
        let alike = self.series.iter().filter(|(known, ..)| known.metric == key.metric).count();
        let key = if alike < SERIES_MAX { key } else { SeriesKey { tags: Tags::others(), ..key } };
        let at = self.series.iter().position(|series| is(&key, series));
        SeriesIndex(at.unwrap_or_else(|| {
            self.series.push((Arc::new(key), Values::new(kind), false));
            self.series.len() - 1
        }))
    }

    /// The key and the kind of a series.
    #[must_use]
    pub fn key(&self, SeriesIndex(at): SeriesIndex) -> (&SeriesKey, MetricKind) {
        (&self.series[at].0, self.series[at].1.kind())
    }

    /// Counts one value of a series, at a time of the job.
    pub fn record(&mut self, SeriesIndex(at): SeriesIndex, job_time: Duration, value: f64) {
        let (key, values, is_counted) = &mut self.series[at];
        values.record(job_time, value);
        *is_counted = true;
        if let Some(window) = self.due_in.filter(|_| values.kind() != MetricKind::Gauge) {
            let due = entry(&mut self.due_elsewhere, window);
            series_entry(&mut due.series, key, values.kind()).record(job_time, value);
        }
    }

    /// Counts the age of an iteration or a group that was cut, for the series of its duration.
    pub fn cut_short(&mut self, series: SeriesIndex, age: Duration) {
        let value = (MetricKind::Distribution, age.as_secs_f64());
        self.count_unfinished(series, value, |unfinished| &mut unfinished.cut);
    }

    /// Counts a value that was not recorded because a failed request ended its iteration.
    pub fn unrecorded(&mut self, series: SeriesIndex) {
        let value = (MetricKind::Counter, 1.0);
        self.count_unfinished(series, value, |unfinished| &mut unfinished.unrecorded);
    }

    fn count_unfinished(
        &mut self,
        SeriesIndex(at): SeriesIndex,
        (kind, value): (MetricKind, f64),
        list: fn(&mut Unfinished<SparseHistogram>) -> &mut AllSeries<SparseHistogram>,
    ) {
        let due = self.due_in.map(|window| &mut entry(&mut self.due_elsewhere, window).unfinished);
        for unfinished in due.into_iter().chain([&mut self.unfinished]) {
            series_entry(list(unfinished), &self.series[at].0, kind).record(Duration::ZERO, value);
        }
    }

    /// Records a delay that the generator caused.
    pub fn lag(&mut self, lag: Duration) {
        self.lag.record(lag);
    }

    /// Counts the end of an iteration.
    pub fn iteration(&mut self, was_cut: bool) {
        *(if was_cut { &mut self.iterations_cut } else { &mut self.iterations }) += 1;
        if let Some(due) = self.elsewhere() {
            *(if was_cut { &mut due.iterations_cut } else { &mut due.iterations }) += 1;
        }
    }

    /// Counts an iteration that has sent no request although its workflow has some.
    pub fn idle_iteration(&mut self) {
        self.iterations_idle += 1;
    }

    /// Counts dropped iterations of an arrival rate.
    pub fn count_dropped(&mut self, count: u64) {
        self.dropped += count;
        self.elsewhere().into_iter().for_each(|due| due.dropped += count);
    }

    /// Counts an iteration that was dropped because the generator was `lag` late.
    pub fn count_dropped_late(&mut self, lag: Duration) {
        self.count_dropped(1);
        self.dropped_late += 1;
        self.elsewhere().into_iter().for_each(|due| due.dropped_late += 1);
        self.lag.record(lag);
    }

    /// Returns the recorded metrics and resets them.
    #[expect(clippy::cast_possible_truncation, reason = "a plan has fewer than 2^16 of each")]
    pub fn take(&mut self) -> Figures<SparseHistogram> {
        Figures {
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
            dropped: std::mem::take(&mut self.dropped),
            dropped_late: std::mem::take(&mut self.dropped_late),
            lag: self.lag.take_sparse(),
            unfinished: std::mem::take(&mut self.unfinished),
        }
    }

    /// Returns the metrics to report as window `reported`, with the subsets that were due in other
    /// windows. Values not attributed elsewhere were due in `open`, which is an earlier window if
    /// the core stalled.
    pub fn take_window(&mut self, open: u64, reported: u64) -> WindowFigures {
        let (figures, mut due_elsewhere) = (self.take(), std::mem::take(&mut self.due_elsewhere));
        if open != reported {
            let mut own = figures.without_gauges();
            due_elsewhere.iter().for_each(|(_, part)| own.subtract(part));
            entry(&mut due_elsewhere, open).merge(&own);
        }
        due_elsewhere.retain(|(window, part)| *window != reported && *part != Figures::default());
        WindowFigures { figures, due_elsewhere, ..WindowFigures::default() }
    }

    fn take_parts(&mut self) -> Vec<(PartKey, StepFigures<SparseHistogram>)> {
        let counted = self.parts.iter_mut().filter(|(_, part)| !part.is_empty());
        let mut taken: Vec<_> =
            counted.map(|(key, part)| (key.clone(), part.take_sparse())).collect();
        taken.sort_by(|(a, _), (b, _)| a.cmp(b));
        taken
    }

    fn take_series(&mut self) -> Vec<(Arc<SeriesKey>, Values<SparseHistogram>)> {
        let counted = self.series.iter_mut().filter_map(|(key, values, is_counted)| {
            std::mem::take(is_counted).then(|| (Arc::clone(key), values.take_sparse()))
        });
        let mut taken: Vec<_> = counted.collect();
        taken.sort_by(|(a, a_values), (b, b_values)| {
            (a, a_values.kind()).cmp(&(b, b_values.kind()))
        });
        taken
    }
}
