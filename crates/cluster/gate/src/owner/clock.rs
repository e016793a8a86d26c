//! The test's clock across all datacenters, which excludes waits and pauses.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Aggregate, Filter, Period, USERS_ENDED, of_series};
use hyperscale_plan::{
    DatacenterFilter, IdleCause, Pauses, TestClock, Threshold, TimeBase, WorkflowTimes,
};
use hyperscale_results::DatacenterSkew;
use hyperscale_wire::PartReport;

use crate::owner::OwnedJob;
use crate::replicas::Change;

type Span = (Duration, Duration);

/// Smallest skew that is reported. Less is normal, because datacenters prepare and pause at
/// slightly different times.
pub(super) const SKEW_MIN: Duration = Duration::from_secs(3);

/// Longer than any test.
const FOREVER: Duration = Duration::from_secs(1 << 31);

/// The test's clock at one instant of its job.
pub(super) struct Clock {
    pub(super) test: TestClock,
    /// Start and end of each workflow over all datacenters, in test time.
    pub(super) running: Vec<Option<Span>>,
    pub(super) now: Duration,
    /// Start and end of the warm-up, once it has begun.
    pub(super) warmup: Option<Span>,
    window: Duration,
    /// Whether any load has started. Its metrics can arrive before its report.
    has_begun: bool,
}

impl Clock {
    pub(super) const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Converts a range of test time to metrics windows.
    pub(super) fn in_job(&self, (from, to): Span) -> Period {
        [from, to].map(|time| self.test.in_job(time, self.window)).into()
    }

    /// The test time after the warm-up. Until that has begun, it lies in the far future.
    pub(super) fn after_warmup(&self) -> Span {
        (self.warmup.map_or(FOREVER / 2, |(_, end)| end), FOREVER)
    }

    /// Total idle time for one cause.
    pub(super) fn idle_time(&self, cause: IdleCause) -> Duration {
        let idle = self.test.idle().iter().filter(|idle| idle.cause == cause);
        idle.map(|idle| idle.to.saturating_sub(idle.from)).sum()
    }
}

impl OwnedJob {
    pub(super) fn reports(&self) -> impl Iterator<Item = &PartReport> {
        self.parts.iter().filter_map(|part| part.report.as_ref())
    }

    pub(super) fn clock(&self, elapsed: Duration) -> Clock {
        let of = |index: usize| {
            let all = || self.reports().filter_map(|report| report.workflows.get(index));
            let started = all().filter_map(|it| it.started).min();
            // A datacenter that is lost before the start never reports an end.
            let mut deciding = all().filter(|it| it.started.is_some() == started.is_some());
            let ended = deciding.try_fold(Duration::ZERO, |last, it| Some(last.max(it.ended?)));
            WorkflowTimes { started, ended, settled: ended }
        };
        let times: Vec<_> = (0..self.plan.workflows.len()).map(of).collect();
        let reports: Vec<_> = self.reports().collect();
        let test = reports.first().map(|_| TestClock::of(&self.plan, &times, &pauses(&reports)));
        let test = test.unwrap_or_default().until(elapsed);
        let span = |it: &WorkflowTimes| {
            Some([it.started?, it.ended.unwrap_or(elapsed)].map(|at| test.at(at)).into())
        };
        let window = self.statistics.series().window();
        let has_begun = times.iter().any(|it| it.started.is_some())
            || !self.statistics.series().newest().is_zero();
        let running: Vec<Option<Span>> = times.iter().map(span).collect();
        Clock {
            has_begun,
            warmup: self.plan.warmup(|index| Some((*running.get(index)?)?.0)),
            running,
            now: test.at(elapsed),
            test,
            window,
        }
    }

    /// Ends a locustfile with its last user, so that no rate includes the listeners of the stop.
    /// That time is unknown if the last metrics of an attempt are lost.
    pub(super) fn drop_stop_listeners(&mut self) {
        if self.plan.policies().time_base != TimeBase::UntilLastVu
            || self.statistics.unfinished().next().is_some()
        {
            return;
        }
        let ends = of_series(USERS_ENDED, &Filter::default(), [&self.statistics.merged().series]);
        let last = ends.and_then(|it| it.aggregate(Aggregate::Max, Duration::ZERO));
        let Some(Ok(last)) = last.map(Duration::try_from_secs_f64) else { return };
        let reports = self.parts.iter_mut().filter_map(|part| part.report.as_mut());
        for known in reports.flat_map(|report| &mut report.workflows) {
            known.ended = known.ended.map(|at| at.min(last).max(known.started.unwrap_or(at)));
        }
    }

    /// Retains the periods that thresholds evaluate; in the replicas too, if all gates support
    /// that.
    pub(super) fn keep_periods(&mut self, elapsed: Duration, gates_are_current: bool) {
        let clock = self.clock(elapsed);
        let is_timed = |it: &&Threshold| it.during.is_some() || self.plan.skips_warmup(it);
        let timed = || self.plan.thresholds.iter().filter(is_timed);
        let ranges: BTreeSet<Span> =
            timed().map(|it| it.during.unwrap_or_else(|| clock.after_warmup())).collect();
        let is_by_part = timed().any(|it| it.filter.datacenter != DatacenterFilter::All);
        let periods: Vec<Period> = ranges.into_iter().map(|range| clock.in_job(range)).collect();
        if self.statistics.keep_periods(&periods, is_by_part) && gates_are_current {
            // The periods shift every second of a wait, during which no checkpoint is triggered.
            if !self.statistics.is_dirty {
                self.changes.retain(|change| !matches!(change, Change::Periods { .. }));
            }
            self.changes.push(Change::Periods { periods, is_by_part });
        }
    }

    /// The workflow with the least overlap in time between its datacenters.
    pub(super) fn apart(&self, names: &[String]) -> Option<DatacenterSkew> {
        let all = self.plan.workflows.iter().enumerate().filter_map(|(index, workflow)| {
            let runs = self.reports().filter_map(|report| {
                let known = report.workflows.get(index)?;
                Some((report, (known.started?, known.ended?)))
            });
            let runs: Vec<_> = runs.collect();
            let lags = runs.iter().map(|(report, (from, to))| {
                (*from + report.pauses.between(*from, *to), report.part.part)
            });
            let ((first, _), (last, part)) = (lags.clone().min()?, lags.max()?);
            let by = Some(last.saturating_sub(first)).filter(|by| *by >= SKEW_MIN)?;
            let lengths = runs.iter().map(|(it, (from, to))| it.pauses.load_time(*from, *to));
            let shortest = lengths.min().filter(|length| !length.is_zero())?;
            Some(DatacenterSkew {
                workflow: workflow.name.clone(),
                datacenter: names.get(usize::from(part.0))?.clone(),
                by,
                share: shortest.saturating_sub(together(&runs)).div_duration_f64(shortest),
            })
        });
        all.filter(|it| it.share > 0.0).max_by(|one, other| one.share.total_cmp(&other.share))
    }
}

/// The periods in which the job was paused and no datacenter sent load. A datacenter that lacks
/// cores resumes later than the others.
pub(super) fn pauses(reports: &[&PartReport]) -> Pauses {
    let latest = reports.iter().map(|report| report.steered).max();
    // A datacenter that has ended or is lost has missed later changes.
    let heard = |report: &PartReport| report.job_time.filter(|_| Some(report.steered) != latest);
    let turns = reports.iter().flat_map(|report| {
        let pauses = report.pauses.iter().flat_map(|(from, to)| [Some(from), to]);
        pauses
            .chain(report.workflows.iter().flat_map(|it| [it.started, it.ended]))
            .chain([heard(report)])
    });
    let mut pauses = Pauses::default();
    for at in turns.flatten().collect::<BTreeSet<_>>() {
        let is_past = |time: Option<Duration>| time.is_some_and(|time| time <= at);
        let known =
            || reports.iter().filter(|it| Some(it.steered) == latest || heard(it) > Some(at));
        let sends = |report: &&PartReport| {
            !report.pauses.is_paused(at)
                && report.workflows.iter().any(|it| is_past(it.started) && !is_past(it.ended))
        };
        match known().any(|report| report.pauses.is_paused(at)) && !known().any(sends) {
            true => pauses.pause(at),
            false => pauses.resume(at),
        }
    }
    pauses
}

/// Time during which all datacenters sent load simultaneously.
fn together(runs: &[(&PartReport, Span)]) -> Duration {
    let turns = runs.iter().flat_map(|(report, (from, to))| {
        let pauses = report.pauses.iter().flat_map(|(from, to)| [Some(from), to]);
        pauses.flatten().chain([*from, *to])
    });
    let turns: BTreeSet<Duration> = turns.collect();
    let all_send = |at: &Duration| {
        runs.iter().all(|(it, (from, to))| (from..to).contains(&at) && !it.pauses.is_paused(*at))
    };
    let spans = turns.iter().zip(turns.iter().skip(1)).filter(|(from, _)| all_send(from));
    spans.map(|(from, to)| to.saturating_sub(*from)).sum()
}

/// Time from the first start to the last end; `None` if that is zero.
pub(super) fn length_of(times: impl Iterator<Item = Span>) -> Option<Duration> {
    times
        .reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))
        .map(|(start, end)| end.saturating_sub(start))
        .filter(|time| !time.is_zero())
}
