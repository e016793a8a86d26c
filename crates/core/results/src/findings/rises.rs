//! Finds the times in which the latency or the failures of a step were above their normal level.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, StepFigures, StepIndex};
use hyperscale_model::Outcome;

use crate::result::SeriesPoint;
use crate::statistics::{median, share_rise};

/// The requests of a step are divided into at most this many periods, each of at least a second.
const PERIODS_MAX: u64 = 60;
/// The normal level is the lowest median of this many periods in a row.
const NORMAL_PERIODS: usize = 3;
/// Latency is high if it is above normal by this factor, and by these seconds.
pub(super) const FACTOR: f64 = 1.5;
const SECONDS_MIN: f64 = 0.005;
/// Failures are high if their share is twice the normal one, and above it by this much.
const SHARE_MIN: f64 = 0.03;
/// Standard deviations that a rise needs. Many are tried in each run.
const CHANCE: f64 = 4.5;
/// A rise that ends is a blip unless it is longer than this, and than a tenth of the run.
const BLIP_MS: u64 = 10_000;
/// A rise that does not end needs this time to count as lasting.
const LASTING_MS: u64 = 3_000;
/// A second rise needs this many periods of a steady level before it.
const PLATEAU_PERIODS: usize = 5;
/// For ranking, a failure weighs as much as this many seconds of latency.
const FAILURE_SECONDS: f64 = 10.0;

/// The requests that a rise is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Step(StepIndex, Option<String>),
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Lasting,
    Blip,
    /// The first periods were high; `before` is the level after them.
    ColdStart,
}

/// A time in which a figure was high.
pub(crate) struct Rise {
    pub(super) subject: Subject,
    pub(super) kind: Kind,
    pub(super) is_of_failures: bool,
    pub(super) before: StepFigures<Histogram>,
    pub(super) after: StepFigures<Histogram>,
    /// The job times of the periods in `before`.
    pub(super) normal: Vec<(u64, u64)>,
    /// The job times at which the figure left its level, and at which its first high period ended.
    pub(super) onset: (u64, u64),
    pub(super) length_ms: u64,
    /// The job time at which it was normal again.
    pub(super) ended: Option<u64>,
}

impl Rise {
    /// The seconds that it adds to a request.
    pub(super) fn size(&self) -> f64 {
        let steps = [&self.before, &self.after];
        let [from, to] = match self.is_of_failures {
            true => steps.map(|it| Figure::Failed.of(it) * FAILURE_SECONDS),
            false => steps.map(|it| it.latency.mean().as_secs_f64()),
        };
        to - from
    }

    pub(super) fn begins_with(&self, other: &Self) -> bool {
        self.onset.0 <= other.onset.1 + 1_000 && other.onset.0 <= self.onset.1 + 1_000
    }

    const fn end(&self) -> u64 {
        self.onset.0 + self.length_ms
    }

    const fn overlaps(&self, other: &Self) -> bool {
        self.onset.0 < other.end() && other.onset.0 < self.end()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Figure {
    Median,
    /// It shows a rise of only some requests, but needs more of them.
    Tail,
    Failed,
}

impl Figure {
    #[expect(clippy::cast_precision_loss, reason = "a share")]
    fn of(self, step: &StepFigures<Histogram>) -> f64 {
        match self {
            Self::Median => step.latency.percentile(50.0).as_secs_f64(),
            Self::Tail => step.latency.percentile(95.0).as_secs_f64(),
            Self::Failed => step.outcomes.failed() as f64 / step.outcomes.ended().max(1) as f64,
        }
    }

    fn is_high(self, normal: f64, value: f64) -> bool {
        match self {
            Self::Median | Self::Tail => value > (normal * FACTOR).max(normal + SECONDS_MIN),
            Self::Failed => value > (normal * 2.0).max(normal + SHARE_MIN),
        }
    }

    /// Whether the figure of all these requests is high, and chance does not explain that.
    fn has_risen(self, steps: [&StepFigures<Histogram>; 2]) -> bool {
        let [from, to] = steps.map(|it| self.of(it));
        let between = Duration::from_secs_f64((from * to).sqrt());
        let [before, after] = steps.map(|it| match self {
            Self::Failed => (it.outcomes.failed(), it.outcomes.ended()),
            Self::Median | Self::Tail => {
                (it.latency.to_sparse().above(between.into()).len(), it.latency.len())
            }
        });
        self.is_high(from, to) && share_rise(before, after) >= CHANCE
    }
}

/// The figures of a subject in each point of a series.
type Samples<'a> = Vec<(&'a SeriesPoint, &'a StepFigures<SparseHistogram>)>;

/// The rises of each step.
pub(super) fn of_steps(series: &[SeriesPoint]) -> Vec<Rise> {
    let mut steps = BTreeMap::<_, Samples<'_>>::new();
    for point in series {
        for (index, part, step) in point.figures.steps_and_parts() {
            steps.entry((index, part)).or_default().push((point, step));
        }
    }
    let of = |((index, part), samples): ((_, Option<&str>), Samples<'_>)| {
        of_subject(&Subject::Step(index, part.map(str::to_owned)), &samples)
    };
    steps.into_iter().flat_map(of).collect()
}

/// The rises of all requests together.
pub(super) fn of_all(series: &[SeriesPoint]) -> Vec<Rise> {
    let merged = series.iter().map(|point| {
        let mut all = StepFigures::default();
        point.figures.steps.iter().for_each(|(_, step)| all.merge(step));
        all
    });
    let merged: Vec<_> = merged.collect();
    of_subject(&Subject::All, &series.iter().zip(&merged).collect())
}

fn of_subject(subject: &Subject, samples: &Samples<'_>) -> Vec<Rise> {
    let requests: u64 = samples.iter().map(|(_, step)| step.latency.len()).sum();
    let mut rises: Vec<Rise> = Vec::new();
    let least = (requests / 30).clamp(3, 20);
    for (figure, least) in [(Figure::Median, least), (Figure::Tail, 60), (Figure::Failed, least)] {
        let mut found = Track::of(subject, samples, figure, least).rises();
        // A request that times out is slow first, and that rise mentions its failure.
        found.retain(|new| {
            let is_slow = new.after.outcomes[Outcome::Timeout] * 2 > new.after.outcomes.failed();
            let is_new = |it: &Rise| new.kind == Kind::Lasting && it.kind != Kind::Lasting;
            let mut known = rises.iter().filter(|it| it.overlaps(new));
            (figure == Figure::Failed && !is_slow) || known.all(is_new)
        });
        rises.extend(found);
    }
    rises
}

struct Period<'a> {
    samples: &'a [(&'a SeriesPoint, &'a StepFigures<SparseHistogram>)],
    time: (u64, u64),
    value: f64,
}

/// A figure of a subject over time.
struct Track<'a> {
    subject: &'a Subject,
    figure: Figure,
    periods: Vec<Period<'a>>,
}

fn merged<'a>(periods: impl IntoIterator<Item = &'a Period<'a>>) -> StepFigures<Histogram> {
    let mut all = StepFigures::default();
    periods.into_iter().flat_map(|it| it.samples).for_each(|(_, step)| all.merge(step));
    all
}

impl<'a> Track<'a> {
    /// Each period has at least `least` requests; a smaller remainder joins the last.
    fn of(subject: &'a Subject, samples: &'a Samples<'a>, figure: Figure, least: u64) -> Self {
        let start = |at: usize| samples[at].0.at_ms;
        let end = |at: usize| samples[at].0.at_ms + samples[at].0.length_ms;
        let all = samples.len().checked_sub(1).map_or(0, |last| end(last) - start(0));
        let length = (all / PERIODS_MAX).max(1_000);
        let (mut ranges, mut from, mut requests) = (Vec::<Range<usize>>::new(), 0, 0);
        for (at, (_, step)) in samples.iter().enumerate() {
            requests += step.latency.len();
            if requests >= least && end(at) - start(from) >= length {
                ranges.push(from..at + 1);
                (from, requests) = (at + 1, 0);
            }
        }
        if let Some(last) = ranges.last_mut() {
            last.end = samples.len();
        }
        let periods = ranges.into_iter().map(|range| {
            let time = (start(range.start), end(range.end - 1));
            let period = Period { samples: &samples[range], time, value: 0.0 };
            Period { value: figure.of(&merged([&period])), ..period }
        });
        Self { subject, figure, periods: periods.collect() }
    }

    fn rises(&self) -> Vec<Rise> {
        let mut rises = self.within(0..self.periods.len(), false);
        rises.extend(self.cold_start().filter(|_| self.figure == Figure::Median));
        rises
    }

    /// The lowest level that lasted in these periods.
    fn level(&self, range: Range<usize>) -> Option<f64> {
        let windows = self.periods[range].windows(NORMAL_PERIODS);
        windows.filter_map(|it| median(it.iter().map(|it| it.value))).reduce(f64::min)
    }

    /// The rises above the level of the earlier periods in a range. In the range of another rise,
    /// that level must have been steady: a gradual rise is only one.
    fn within(&self, range: Range<usize>, is_nested: bool) -> Vec<Rise> {
        let (mut rises, mut at) = (Vec::new(), range.start + NORMAL_PERIODS);
        while at < range.end {
            let Some(level) = self.level(range.start..at) else { break };
            let is_high =
                |at: usize| at < range.end && self.figure.is_high(level, self.periods[at].value);
            // A single lower period does not end it.
            let goes_on = |end: &usize| is_high(*end) || is_high(end + 1) && is_high(end + 2);
            let end = (at..).take_while(goes_on).last().map_or(at, |last| last + 1);
            let found = is_high(at).then(|| self.rise(range.start, at..end, level)).flatten();
            let is_steady = |rise: &Rise| {
                let last = &self.periods[at.saturating_sub(PLATEAU_PERIODS).max(range.start)..at];
                let is_level = |it: &Period<'_>| it.value < level * 1.25 && it.value > level / 1.25;
                last.len() == PLATEAU_PERIODS
                    && last.iter().all(is_level)
                    && rise.kind == Kind::Lasting
            };
            let Some(rise) = found.filter(|it| !is_nested || is_steady(it)) else {
                at += 1;
                continue;
            };
            let inner = match (rise.kind, self.figure) {
                (Kind::Lasting, Figure::Median) => self.within(at..end, true),
                _ => Vec::new(),
            };
            // Its own figures end where the next rise begins.
            let next = inner.iter().map(|it| it.onset.0).min().unwrap_or(u64::MAX);
            let own = self.periods[at..end].partition_point(|it| it.time.0 < next);
            rises.push(Rise { after: merged(&self.periods[at..at + own.max(1)]), ..rise });
            rises.extend(inner);
            at = end;
        }
        rises
    }

    /// The rise in the periods `high`, unless chance explains it. Those from `first` on are normal.
    fn rise(&self, first: usize, high: Range<usize>, level: f64) -> Option<Rise> {
        let periods = &self.periods;
        // A gradual rise began before it was high.
        let is_rising = |at: &usize| {
            self.figure != Figure::Failed
                && (level * 1.2..periods[at + 1].value).contains(&periods[*at].value)
        };
        let earlier = (first + NORMAL_PERIODS..high.start).rev();
        let onset = earlier.take_while(is_rising).last().unwrap_or(high.start);
        let normal =
            periods[first..onset].iter().filter(|it| !self.figure.is_high(level, it.value));
        // A period next to a high one may have some of its requests.
        let is_clear = |at: &usize| {
            let around = &periods[at.saturating_sub(1).max(first)..=at + 1];
            around.iter().all(|it| !self.figure.is_high(level, it.value))
        };
        let clear: Vec<_> = (first..onset).filter(is_clear).map(|at| &periods[at]).collect();
        let before = match clear.len() >= 2 * NORMAL_PERIODS && self.figure == Figure::Median {
            true => merged(clear),
            false => merged(normal.clone()),
        };
        let after = merged(&periods[high.clone()]);
        let (from, to) = (periods[onset].time.0, periods[high.end - 1].time.1);
        let ended = (high.end < periods.len()).then_some(to);
        let run = periods[periods.len() - 1].time.1 - periods[0].time.0;
        let is_lasting = match ended {
            Some(_) => to - from > BLIP_MS.max(run / 10),
            None => to - from >= LASTING_MS && high.len() > 1,
        };
        self.figure.has_risen([&before, &after]).then(|| Rise {
            subject: self.subject.clone(),
            kind: if is_lasting { Kind::Lasting } else { Kind::Blip },
            is_of_failures: self.figure == Figure::Failed,
            normal: normal.map(|it| it.time).collect(),
            onset: (from, periods[high.start].time.1),
            length_ms: to - from,
            before,
            after,
            ended,
        })
    }

    fn cold_start(&self) -> Option<Rise> {
        let level = self.level(0..self.periods.len() / 2)?;
        let is_high = |it: &&Period<'_>| self.figure.is_high(level, it.value);
        let (cold, rest) = self.periods.split_at(self.periods.iter().take_while(is_high).count());
        let (from, to) = (cold.first()?.time.0, cold.last()?.time.1);
        let (before, after) = (merged(rest.iter().take_while(|it| !is_high(it))), merged(cold));
        self.figure.has_risen([&before, &after]).then(|| Rise {
            subject: self.subject.clone(),
            kind: Kind::ColdStart,
            is_of_failures: false,
            normal: Vec::new(),
            onset: (from, to),
            length_ms: to - from,
            before,
            after,
            ended: Some(to),
        })
    }
}
