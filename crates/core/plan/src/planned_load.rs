//! The load that is due at each moment, with all commands applied.
//!
//! A test file gives each workflow a *schedule*, which is a [`Load`]. While the job runs, commands
//! change what is due:
//!
//! - A pause stops the *load time*, in which the schedule is written. *Job time* goes on.
//! - Scaling changes how much of the schedule is wanted. What it leaves out stays planned, and is
//!   reported as scaled down.
//! - A director replaces the schedule by numbers of VUs.
//!
//! ```text
//! scheduled   ────────────────────────────────────────  10 VUs
//! commands              scale to 4         direct to 12
//! wanted      10        4                  12
//! omitted     0         6                  0
//! ```
//!
//! The engine schedules from a [`PlannedLoad`], and the results compare what ran with the same type.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use crate::{Load, LoadKind, Pauses, ScaleLevel, Slice};

/// Directed levels count in millionths of a VU.
pub(crate) const MILLION: u64 = 1_000_000;

/// The load of one workflow, or of a slice of it. Amounts are iterations, or VU-microseconds if VUs
/// loop for a duration.
#[derive(Debug, Clone)]
pub struct PlannedLoad<'a> {
    load: &'a Load,
    slice: Cow<'a, Slice>,
    /// The job time at which the load time is zero.
    started: Duration,
    pauses: Cow<'a, Pauses>,
    /// The level before the first change.
    first_level: LoadLevel,
    /// Each later level with the job time from which it applies, in order.
    changes: Vec<(Duration, LoadLevel)>,
}

/// What commands have made of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadLevel {
    /// The schedule applies as written.
    Scheduled,
    /// A user has scaled the schedule.
    Scaled(ScaleLevel),
    /// A director has set the number of VUs, in millionths. It is a mean if the record of a long job
    /// has merged several commands.
    Directed(u64),
}

/// The load of a range of load time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Demand {
    /// The load in the schedule. An attempt's position in its shard counts this.
    pub scheduled: u64,
    /// The load to send.
    pub wanted: u64,
    /// The scheduled load that scaling has left out.
    pub omitted: u64,
}

/// A range of load time in which the planned VUs, or the iterations per second, change evenly.
#[derive(Debug, Clone, PartialEq)]
pub struct LoadSegment {
    /// Its start and its end.
    pub time: Range<Duration>,
    /// The load at its start.
    pub from: f64,
    /// The load at its end.
    pub to: f64,
}

impl From<Option<ScaleLevel>> for LoadLevel {
    fn from(amount: Option<ScaleLevel>) -> Self {
        match amount {
            None => Self::Scheduled,
            Some(ScaleLevel::Directed(vus)) => Self::Directed(u64::from(vus) * MILLION),
            Some(level) => Self::Scaled(level),
        }
    }
}

impl LoadLevel {
    /// The factor by which this level changes an arrival rate.
    fn rate_factor(self) -> f64 {
        match self {
            Self::Scaled(level) => level.share(),
            Self::Scheduled | Self::Directed(_) => 1.0,
        }
    }
}

impl Demand {
    /// The load that reports call planned.
    #[must_use]
    pub const fn planned(self) -> u64 {
        self.wanted.saturating_add(self.omitted)
    }

    /// The amount by which commands have raised or lowered the planned load.
    #[must_use]
    pub const fn surplus(self) -> i64 {
        self.planned().cast_signed() - self.scheduled.cast_signed()
    }

    const fn add(&mut self, other: Self) {
        self.scheduled = self.scheduled.saturating_add(other.scheduled);
        self.wanted = self.wanted.saturating_add(other.wanted);
        self.omitted = self.omitted.saturating_add(other.omitted);
    }
}

impl<'a> PlannedLoad<'a> {
    /// The whole schedule, from the job time `started` on.
    #[must_use]
    pub fn new(load: &'a Load, started: Duration) -> Self {
        Self {
            load,
            slice: Cow::Owned(Slice::whole()),
            started,
            pauses: Cow::Owned(Pauses::default()),
            first_level: LoadLevel::Scheduled,
            changes: Vec::new(),
        }
    }

    /// Restricts the load to the slice of a datacenter, a shard, or a core.
    #[must_use]
    pub fn of_slice(self, slice: &'a Slice) -> Self {
        Self { slice: Cow::Borrowed(slice), ..self }
    }

    /// Applies the job's pauses.
    #[must_use]
    pub fn with_pauses(self, pauses: Cow<'a, Pauses>) -> Self {
        Self { pauses, ..self }
    }

    /// Applies a level from the start.
    #[must_use]
    pub fn at_level(self, level: impl Into<LoadLevel>) -> Self {
        Self { first_level: level.into(), ..self }
    }

    /// Applies a command from a job time on. It cannot take effect before an earlier command,
    /// although the clocks of two nodes may say so.
    pub fn change_level(&mut self, at: Duration, level: LoadLevel) {
        let previous = self.changes.last().map_or(Duration::ZERO, |(at, _)| *at);
        self.changes.push((at.max(previous), level));
    }

    /// Applies a command only if it adds load.
    pub fn raise_level(&mut self, at: Duration, level: LoadLevel) {
        let rest = self.load_time(at)..self.load.duration();
        let current = self.changes.last().map_or(self.first_level, |(_, level)| *level);

        if self.demand_at(level, rest.clone()).wanted > self.demand_at(current, rest).wanted {
            self.change_level(at, level);
        }
    }

    /// Plans no load from a job time on.
    pub fn end_at(&mut self, at: Duration) {
        self.changes.retain(|(changed, _)| *changed < at);
        self.change_level(at, LoadLevel::Directed(0));
    }

    /// The schedule.
    #[must_use]
    pub const fn schedule(&self) -> &'a Load {
        self.load
    }

    /// The most VUs that the schedule gives this slice.
    #[must_use]
    pub fn vus_max(&self) -> u64 {
        self.load.cores_max(&self.slice)
    }

    /// Converts a job time to a load time.
    #[must_use]
    pub fn load_time(&self, job_time: Duration) -> Duration {
        self.pauses.load_time(self.started, job_time)
    }

    /// Converts a load time to a job time; `None` if that depends on the end of an open pause.
    #[must_use]
    pub fn job_time(&self, load_time: Duration) -> Option<Duration> {
        self.pauses.job_time(self.started, load_time)
    }

    /// Whether a director has replaced the schedule by a load time.
    #[must_use]
    pub fn is_directed_at(&self, load_time: Duration) -> bool {
        matches!(self.level_at(load_time), LoadLevel::Directed(_))
    }

    /// The scheduled load before a load time.
    #[must_use]
    pub fn position(&self, load_time: Duration) -> u64 {
        self.load.due_before(&self.slice, load_time)
    }

    /// The load of a range of load time. A fixed number of iterations has no schedule, and so has
    /// no load in any range.
    #[must_use]
    pub fn demand(&self, load_times: Range<Duration>) -> Demand {
        let mut total = Demand::default();
        for (period, level) in self.levels(load_times) {
            total.add(self.demand_at(level, period));
        }
        total
    }

    /// The wanted VUs at a load time; 0 for an arrival rate.
    #[must_use]
    pub fn vus_at(&self, load_time: Duration) -> u64 {
        let scheduled = self.load.vus_at(load_time).filter(|_| load_time < self.load.duration());
        scheduled.map_or(0, |vus| self.wanted_vus(self.level_at(load_time), vus))
    }

    /// The wanted VUs or iterations per second at a job time.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "numbers of VUs")]
    pub fn intensity(&self, job_time: Duration) -> f64 {
        if job_time < self.started || self.pauses.is_paused(job_time) {
            return 0.0;
        }

        let at = self.load_time(job_time);
        match self.load.arrivals() {
            Some(rate) => rate.rate_at(at) * self.level_at(at).rate_factor() * self.slice.share(),
            None => self.vus_at(at) as f64,
        }
    }

    /// The wanted iterations of an arrival rate between two job times, without rounding.
    #[must_use]
    pub fn arrivals_between(&self, job_times: Range<Duration>) -> f64 {
        let Some(arrivals) = self.load.arrivals() else { return 0.0 };

        let mut total = 0.0;
        let load_times = self.load_time(job_times.start)..self.load_time(job_times.end);
        for (period, level) in self.levels(load_times) {
            let scheduled = arrivals.area_at(period.end) - arrivals.area_at(period.start);
            total += scheduled * level.rate_factor();
        }
        total * self.slice.share()
    }

    /// The ratio of wanted to scheduled load at a load time.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "numbers of VUs")]
    pub fn scale_at(&self, load_time: Duration) -> f64 {
        let level = self.level_at(load_time);
        let vus = self.load.vus_at(load_time).unwrap_or(0);

        match self.slice.count(vus.into()) {
            0 => level.rate_factor(),
            scheduled => self.wanted_vus(level, vus) as f64 / scheduled as f64,
        }
    }

    /// Removes the ends of a range of job time in which the load was paused, or in which none of it
    /// was wanted. The result is empty if nothing else remains.
    #[must_use]
    pub fn without_idle_ends(&self, job_times: Range<Duration>) -> Range<Duration> {
        let Range { start, end } = job_times;
        let pause_bounds = self.pauses.iter().flat_map(|(from, to)| [Some(from), to]).flatten();
        let changes = self.changes.iter().map(|(at, _)| *at);

        let mut bounds: Vec<Duration> =
            pause_bounds.chain(changes).filter(|at| start < *at && *at < end).collect();
        bounds.extend([start, end.max(start)]);
        bounds.sort_unstable();

        let periods = bounds.iter().zip(bounds.iter().skip(1)).map(|(from, to)| *from..*to);
        let busy = periods.filter(|period| !period.is_empty() && !self.is_idle(period));
        busy.reduce(|first, last| first.start..last.end).unwrap_or(start..start)
    }

    /// The planned load within a range of load time. Like [`Demand::planned`], it includes what
    /// scaling has left out. A fixed number of iterations has no segments.
    #[must_use]
    pub fn segments(&self, load_times: Range<Duration>) -> Vec<LoadSegment> {
        let stages = self.load.segments();

        let mut segments = Vec::new();
        for (period, level) in self.levels(load_times) {
            let first = stages.partition_point(|stage| stage.time.end <= period.start);
            for stage in stages[first..].iter().take_while(|stage| stage.time.start < period.end) {
                let time = stage.time.start.max(period.start)..stage.time.end.min(period.end);
                let [from, to] = [time.start, time.end]
                    .map(|at| self.planned_intensity(level, stage.intensity_at(at)));
                segments.push(LoadSegment { time, from, to });
            }
        }
        segments
    }

    /// The level at a load time. All commands within a pause have the same load time.
    fn level_at(&self, load_time: Duration) -> LoadLevel {
        let applied = self.changes.partition_point(|(at, _)| self.load_time(*at) <= load_time);
        self.changes[..applied].last().map_or(self.first_level, |(_, level)| *level)
    }

    /// Divides a range of load time into periods with one level each. None of them is empty.
    fn levels(
        &self,
        load_times: Range<Duration>,
    ) -> impl Iterator<Item = (Range<Duration>, LoadLevel)> {
        let mut from = load_times.start;
        let end = load_times.end.min(self.load.duration());

        std::iter::from_fn(move || {
            let applied = self.changes.partition_point(|(at, _)| self.load_time(*at) <= from);
            let next_change = self.changes.get(applied).map(|(at, _)| self.load_time(*at));
            let period = from..next_change.map_or(end, |at| at.min(end));

            let level = self.level_at(from);
            from = period.end;
            (!period.is_empty()).then_some((period, level))
        })
    }

    /// The load of a range of load time, if it had one level throughout.
    fn demand_at(&self, level: LoadLevel, Range { start, end }: Range<Duration>) -> Demand {
        let scheduled = self.load.due_between(&self.slice, start, end);

        let wanted = match (level, self.load.kind()) {
            (LoadLevel::Scheduled, _) | (_, LoadKind::Iterations) => scheduled,
            (LoadLevel::Scaled(level), LoadKind::Arrivals) => {
                let wanted_before = |at| level.scale_iterations(&self.slice, self.position(at));
                wanted_before(end).saturating_sub(wanted_before(start))
            }
            (LoadLevel::Scaled(_), LoadKind::Looping) => {
                self.load.vu_time_between(start, end, |vus| self.wanted_vus(level, vus))
            }
            (LoadLevel::Directed(millionths), _) => {
                let micros = end.as_micros().saturating_sub(start.as_micros());
                let time = micros * u128::from(self.own_millionths(millionths));
                let wanted = u64::try_from(time / u128::from(MILLION)).unwrap_or(u64::MAX);
                return Demand { scheduled, wanted, omitted: 0 };
            }
        };
        Demand { scheduled, wanted, omitted: scheduled.saturating_sub(wanted) }
    }

    /// The slice's VUs at a level, while the schedule has `scheduled` VUs in all slices.
    fn wanted_vus(&self, level: LoadLevel, scheduled: u32) -> u64 {
        let in_all_slices = match level {
            LoadLevel::Scheduled => scheduled.into(),
            LoadLevel::Scaled(level) => self.load.scale_vus(scheduled, level).into(),
            LoadLevel::Directed(millionths) => millionths.div_ceil(MILLION),
        };
        self.slice.count(in_all_slices)
    }

    /// The slice's part of a directed level. A fraction of a VU belongs to the slice of that VU.
    fn own_millionths(&self, millionths: u64) -> u64 {
        let whole = millionths / MILLION;
        let fraction = if self.slice.contains(whole) { millionths % MILLION } else { 0 };
        self.slice.count(whole) * MILLION + fraction
    }

    /// The slice's planned VUs or rate at a level, while the schedule has `scheduled` in all slices.
    #[expect(clippy::cast_precision_loss, reason = "levels stay below 2^53")]
    fn planned_intensity(&self, level: LoadLevel, scheduled: f64) -> f64 {
        let in_all_slices = match (level, self.load) {
            (LoadLevel::Directed(millionths), _) => {
                return self.own_millionths(millionths) as f64 / MILLION as f64;
            }
            (LoadLevel::Scaled(level), Load::ExternallyControlled { vus, .. }) => {
                scheduled.max(self.load.scale_vus(*vus, level).into())
            }
            _ => scheduled * level.rate_factor().max(1.0),
        };
        in_all_slices * self.slice.share()
    }

    /// Whether no load is wanted in a period of job time, within which no command took effect.
    fn is_idle(&self, period: &Range<Duration>) -> bool {
        let load_times = self.load_time(period.start)..self.load_time(period.end);

        match self.load.kind() {
            _ if self.pauses.is_paused(period.start) => true,
            LoadKind::Iterations => false,
            // A low rate may have no iteration in a short period.
            LoadKind::Arrivals => {
                self.level_at(load_times.start) == LoadLevel::Scaled(ScaleLevel::Share(0))
            }
            LoadKind::Looping => self.demand(load_times).wanted == 0,
        }
    }
}

impl LoadSegment {
    fn intensity_at(&self, at: Duration) -> f64 {
        let length = self.time.end.saturating_sub(self.time.start);
        let progress = at.saturating_sub(self.time.start).div_duration_f64(length);
        self.from + (self.to - self.from) * progress
    }
}

impl Load {
    /// The stages of the schedule that have a length. A constant load is one stage, and a fixed
    /// number of iterations has none.
    #[must_use]
    pub fn segments(&self) -> Vec<LoadSegment> {
        let (first, stages): (f64, Vec<(f64, Duration)>) = match self {
            Self::ConstantVus { vus, duration }
            | Self::ExternallyControlled { vus, duration, .. } => {
                (f64::from(*vus), vec![(f64::from(*vus), *duration)])
            }
            Self::ConstantArrivalRate { rate, duration, .. } => (*rate, vec![(*rate, *duration)]),
            Self::RampingVus { start_vus, stages, .. } => {
                let stages = stages.iter().map(|stage| (f64::from(stage.to), stage.over));
                (f64::from(*start_vus), stages.collect())
            }
            Self::RampingArrivalRate { start_rate, stages, .. } => {
                (*start_rate, stages.iter().map(|stage| (stage.to, stage.over)).collect())
            }
            Self::PerVuIterations { .. } | Self::SharedIterations { .. } | Self::Once { .. } => {
                return Vec::new();
            }
        };

        let mut segments = Vec::new();
        let mut start = Duration::ZERO;
        let mut from = first;
        for (to, length) in stages {
            // A stage without a length only makes the load jump.
            if !length.is_zero() {
                segments.push(LoadSegment { time: start..start + length, from, to });
            }
            start += length;
            from = to;
        }
        segments
    }
}

#[cfg(test)]
mod tests;
