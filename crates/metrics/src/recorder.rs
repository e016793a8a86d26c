//! Counting on one core: plain counters, nothing shared, nothing allocated per request.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Outcome;

use crate::figures::{CheckCounts, Figures, PartKey, Sample, StepFigures};
use crate::series::{SERIES_MAX, SeriesKey, Tags, Values};
use crate::{CheckIndex, Histogram, MetricKind, SparseHistogram, Spent, StepIndex};

/// Index of a series within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesIndex(usize);

/// Index of a part of a step within its recorder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartIndex(usize);

impl PartIndex {
    /// The index as a position in a slice.
    #[must_use]
    pub const fn get(self) -> usize {
        self.0
    }
}

/// What one core counts for one attempt since its last window.
#[derive(Debug, Default)]
pub struct Recorder {
    steps: Vec<StepFigures<Histogram>>,
    parts: Vec<(PartKey, StepFigures<Histogram>)>,
    checks: Vec<CheckCounts>,
    /// Each with whether it has had a value in this window: those of a counter can add up to zero.
    series: Vec<(Arc<SeriesKey>, Values<Histogram>, bool)>,
    iterations: u64,
    iterations_cut: u64,
    iterations_idle: u64,
    dropped: u64,
    dropped_late: u64,
    lag: Histogram,
}

impl Recorder {
    /// A recorder for a plan with so many steps and checks.
    #[must_use]
    pub fn new(steps: usize, checks: usize) -> Self {
        Self {
            steps: std::iter::repeat_with(StepFigures::default).take(steps).collect(),
            checks: vec![CheckCounts::default(); checks],
            ..Self::default()
        }
    }

    /// Counts the start of a request, also for its part if it has one.
    pub fn start(&mut self, step: StepIndex, part: Option<PartIndex>) {
        self.steps[step.get()].started += 1;
        if let Some(PartIndex(at)) = part {
            self.parts[at].1.started += 1;
        }
    }

    /// Counts one request.
    pub fn request(&mut self, step: StepIndex, sample: &Sample) {
        self.steps[step.get()].record(sample);
    }

    /// Counts a request that failed before anything was sent: no time says anything about it.
    pub fn unsent(&mut self, step: StepIndex, outcome: Outcome) {
        self.steps[step.get()].outcomes[outcome] += 1;
    }

    /// The index of a part of a step, which is added if it is new. A step with too many of them has one
    /// more, for all others.
    pub fn part(&mut self, step: StepIndex, name: &str) -> PartIndex {
        let is = |(key, _): &(PartKey, _), name: &str| key.step == step && *key.name == *name;
        if let Some(at) = self.parts.iter().position(|part| is(part, name)) {
            return PartIndex(at);
        }
        let alike = self.parts.iter().filter(|(key, _)| key.step == step).count();
        let key = match alike < PartKey::MAX {
            true => PartKey { step, name: name.into() },
            false => PartKey::others(step),
        };
        let at = self.parts.iter().position(|part| is(part, &key.name));
        PartIndex(at.unwrap_or_else(|| {
            self.parts.push((key, StepFigures::default()));
            self.parts.len() - 1
        }))
    }

    /// Counts a request of a part. It counts for the whole step as well, by itself.
    pub fn request_of_part(&mut self, PartIndex(at): PartIndex, sample: &Sample) {
        self.parts[at].1.record(sample);
    }

    /// Counts where the time of a request went, also for its part if it has one.
    pub fn spend(&mut self, step: StepIndex, part: Option<PartIndex>, count: impl Fn(&mut Spent)) {
        count(&mut self.steps[step.get()].spent);
        if let Some(PartIndex(at)) = part {
            count(&mut self.parts[at].1.spent);
        }
    }

    /// The name of a part.
    #[must_use]
    pub fn part_name(&self, PartIndex(at): PartIndex) -> Arc<str> {
        Arc::clone(&self.parts[at].0.name)
    }

    /// Counts one further try of a request.
    pub fn retry(&mut self, step: StepIndex) {
        self.steps[step.get()].retries += 1;
    }

    /// Counts one judgement of a check.
    pub fn check(&mut self, check: CheckIndex, passed: bool) {
        let counts = &mut self.checks[check.get()];
        *(if passed { &mut counts.passed } else { &mut counts.failed }) += 1;
    }

    /// The index of a series, which is added if it is new. A metric with too many of them has one more,
    /// for all others.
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
        let (_, values, is_counted) = &mut self.series[at];
        values.record(job_time, value);
        *is_counted = true;
    }

    /// Something happened so much later than intended, because of this side.
    pub fn lag(&mut self, lag: Duration) {
        self.lag.record(lag);
    }

    /// Counts the end of an iteration.
    pub fn iteration(&mut self, was_cut: bool) {
        *(if was_cut { &mut self.iterations_cut } else { &mut self.iterations }) += 1;
    }

    /// Counts an iteration that has sent no request although its workflow has some.
    pub fn idle_iteration(&mut self) {
        self.iterations_idle += 1;
    }

    /// Counts starts of an arrival rate that were not made.
    pub fn drop_starts(&mut self, count: u64) {
        self.dropped += count;
    }

    /// Counts a start that was dropped because the generator came to it so late.
    pub fn drop_late_start(&mut self, lag: Duration) {
        self.dropped += 1;
        self.dropped_late += 1;
        self.lag.record(lag);
    }

    /// Takes what was counted and starts at zero.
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
        }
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
