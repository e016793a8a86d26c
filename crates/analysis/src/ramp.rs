//! Finds the limit of a target in a ramp: the highest load that passed the user's thresholds, and
//! that the target has sustained.
//!
//! A [`LoadCurve`] divides the rising load into periods, and `problem` evaluates each of them. The first
//! problem that lasts ends the ramp. `throughput` then lowers the last load that has passed to the
//! rate at which the target has completed iterations. If `unrelated` finds that the problem did not
//! follow the load, the limit is unknown.

mod problem;
mod request_rate;
#[cfg(test)]
mod tests;
mod throughput;
mod unrelated;

use hyperscale_model::WorkflowIndex;
use hyperscale_results::{
    Incident, JobResult, LoadCurve, PeriodStats, Ramp, RampEnd, RampUnit, SeriesPoint,
};
use hyperscale_wording::{RampStory, RampTrouble, ramp_text};

use self::problem::{Interruption, Problem, applicable_thresholds, find_problem};
use self::throughput::{Completed, iteration_seconds, loss_rate};
use crate::period::PeriodRules;
use crate::statistics::median;

/// Minimum number of periods for a statement about the load.
const PERIODS_MIN: usize = 2;
/// If the limit may be this many times the load that passed, the sentence gives a range.
const COARSE_FROM: f64 = 1.3;
/// A ramp was too steep if its thresholds passed at this many times the sustained load.
const STEEP_FROM: f64 = 1.05;
/// A queue has formed if the mean latency is above its usual value by this factor and time.
const QUEUE_FACTOR: f64 = 1.15;
const QUEUE_SECONDS: f64 = 0.002;
/// Errors have risen if their rate is this much above its usual value.
const RISEN_ERROR_RATE: f64 = 0.03;
/// The throughput is measured in at most this many slices of time.
const SLICES_MAX: u64 = 60;
/// The status with which a rate limiter refuses requests.
const TOO_MANY_REQUESTS: u16 = 429;

/// One period of a ramp, with its requests counted at the times at which they were due.
struct Level<'a> {
    period: PeriodStats<'a>,
    load: f64,
    /// `None` if the period passed.
    problem: Option<Problem>,
}

impl Level<'_> {
    const fn has_passed(&self) -> bool {
        self.problem.is_none()
    }

    const fn is_outage(&self) -> bool {
        matches!(self.problem, Some(Problem::Outage))
    }

    /// Whether it says nothing about its load.
    const fn is_interrupted(&self) -> bool {
        matches!(self.problem, Some(Problem::Outage | Problem::Episode))
    }

    fn has_refusals(&self) -> bool {
        let mut statuses = self.period.stats.steps.iter().flat_map(|(_, step)| &step.statuses);
        statuses.any(|(status, _)| *status == TOO_MANY_REQUESTS)
    }

    fn is_overloaded(&self) -> bool {
        self.problem.as_ref().is_some_and(Problem::is_overload)
    }
}

/// Returns `None` unless the load rose, and a threshold of the user was measured. `series` counts
/// each request at the time at which it was due.
pub(crate) fn find_ramp_limit(
    result: &JobResult,
    series: &[SeriesPoint],
    incidents: &[Incident],
) -> Option<Ramp> {
    result.plan.thresholds.first()?;
    let curve = LoadCurve::of(result)?;
    let levels = evaluate_levels(result, &curve, series, &Interruption::all(incidents, &curve))?;

    let end_index = first_lasting_problem(&levels).unwrap_or(levels.len());
    let (below, above) = levels.split_at(end_index);
    let starts = incidents
        .iter()
        .filter(|incident| !incident.is_at_start)
        .flat_map(|incident| &incident.episodes);
    let calm_until_ms = starts.map(|episode| episode.from_ms).min().unwrap_or(u64::MAX);
    let ramp = EvaluatedRamp { result, curve, below, above, calm_until_ms };

    let passed = ramp.highest_passed();
    let holds = passed.map(|(level, load)| ramp.sustained(level, load)).filter(|load| *load > 0.0);
    let is_capped = passed.zip(holds).is_some_and(|((_, load), holds)| load > holds * STEEP_FROM);
    let step = ramp.failing_step();
    let trouble = ramp.trouble(is_capped, step.as_deref());

    let story = ramp.unrelated_failure(incidents, trouble.as_ref(), step.as_deref());
    let story = story.unwrap_or_else(|| match holds {
        Some(holds) => {
            RampStory::Sustained { holds, above: trouble, upper_bound: ramp.upper_bound(holds) }
        }
        None => {
            RampStory::Unconfirmed { trouble: above.first().map(|level| level.load).zip(trouble) }
        }
    });
    let (holds, upper_bound) = match story {
        RampStory::Sustained { holds, upper_bound, .. } => (Some(holds), upper_bound),
        RampStory::Unconfirmed { .. } | RampStory::Unrelated { .. } => (None, None),
    };
    let end = end_of(&story);
    let reached_ms = holds.and_then(|holds| ramp.time_of(series, holds));
    let is_too_steep =
        end == RampEnd::Limit && holds.is_some() && (is_capped || upper_bound.is_some());

    Some(Ramp {
        unit: ramp.curve.unit,
        holds,
        holds_in_charts: holds.and_then(|holds| ramp.curve.in_chart_unit(holds)),
        fails: above.first().filter(|_| end == RampEnd::Limit).map(|level| level.load),
        ended: Some(end),
        users: holds.and_then(|holds| ramp.users(holds, reached_ms?)),
        requests_per_second: holds.and_then(|holds| ramp.request_rate(holds, reached_ms?)),
        reached_ms,
        upper_bound,
        text: ramp_text(&story, ramp.curve.scale(), result.summary.load_started_ms),
        search_command: is_too_steep.then(|| ramp.search_command()),
        step,
    })
}

fn end_of(story: &RampStory) -> RampEnd {
    let trouble = match story {
        RampStory::Sustained { above, .. } => above.as_ref(),
        RampStory::Unconfirmed { trouble } => trouble.as_ref().map(|(_, trouble)| trouble),
        RampStory::Unrelated { trouble: RampTrouble::Outage, .. } => return RampEnd::Outage,
        RampStory::Unrelated { .. } => return RampEnd::Degraded,
    };
    match trouble {
        None => RampEnd::NotReached,
        Some(RampTrouble::Outage) => RampEnd::Outage,
        Some(RampTrouble::Generator) => RampEnd::Generator,
        Some(RampTrouble::Missing(_)) => RampEnd::MissingLoad,
        Some(_) => RampEnd::Limit,
    }
}

fn evaluate_levels<'s>(
    result: &JobResult,
    curve: &LoadCurve<'_>,
    series: &'s [SeriesPoint],
    interruptions: &[Interruption],
) -> Option<Vec<Level<'s>>> {
    let levels: Vec<Level<'s>> = (curve.rising_periods(series).into_iter())
        .map(|period| Level {
            // This is the load at which iterations started, so it is not shifted back in time.
            load: curve.mean_load(&period, 0),
            problem: find_problem(result, &period, interruptions),
            period,
        })
        .collect();

    let has_values = |Level { period, .. }: &Level<'_>| {
        applicable_thresholds(result, period)
            .any(|threshold| period.evaluate(result, threshold).is_some())
    };
    let has_risen = levels.first()?.load < levels.last()?.load;
    (levels.len() >= PERIODS_MIN && has_risen && levels.iter().any(has_values)).then_some(levels)
}

/// The index of the first level with a problem that lasts: the next level has a problem too, and so
/// have at least half of all levels from there on, and one of the last two. An episode from which
/// the target has recovered neither begins such a problem, nor counts toward it.
fn first_lasting_problem(levels: &[Level<'_>]) -> Option<usize> {
    let final_outage =
        levels.len() - levels.iter().rev().take_while(|level| level.is_outage()).count();

    let lasts = |&index: &usize| {
        let rest: Vec<bool> = levels[index..]
            .iter()
            .filter(|level| !level.is_interrupted())
            .map(Level::has_passed)
            .collect();
        !levels[index].is_interrupted()
            && rest.iter().take(2).all(|has_passed| !has_passed)
            && rest.iter().rev().take(2).any(|has_passed| !has_passed)
            && rest.iter().filter(|has_passed| **has_passed).count() * 2 <= rest.len()
    };
    // A single bad period before an interruption is its beginning.
    let first = (0..final_outage).find(lasts);
    let first = first.filter(|index| !levels.get(index + 1).is_some_and(Level::is_interrupted));
    first.or((final_outage < levels.len()).then_some(final_outage))
}

/// The work that was completed in each slice of some points.
fn slices(points: &[SeriesPoint], work: impl Fn(&PeriodStats<'_>) -> Completed) -> Vec<Completed> {
    PeriodStats::divide(points, SLICES_MAX, 0).iter().map(work).collect()
}

/// The levels of a ramp below and above its first lasting problem.
struct EvaluatedRamp<'a> {
    result: &'a JobResult,
    curve: LoadCurve<'a>,
    below: &'a [Level<'a>],
    above: &'a [Level<'a>],
    /// The start of the first incident that follows a normal time.
    calm_until_ms: u64,
}

impl<'a> EvaluatedRamp<'a> {
    fn passed(&self) -> impl DoubleEndedIterator<Item = &'a Level<'a>> + Clone + use<'a> {
        self.below.iter().filter(|level| level.has_passed())
    }

    /// The lowest loads that have passed, which show how the target behaves without strain.
    fn calm_periods(&self) -> impl Iterator<Item = &'a PeriodStats<'a>> + use<'a> {
        let before_incident =
            self.passed().filter(|level| level.period.end_ms() <= self.calm_until_ms);
        let count = before_incident.count().min(self.below.len().div_ceil(8)).max(1);
        self.passed().take(count).map(|level| &level.period)
    }

    fn problem(&self) -> Option<&Problem> {
        self.above.first()?.problem.as_ref()
    }

    /// A load has passed only once it has reached all steps, and only if it did not fail later.
    fn highest_passed(&self) -> Option<(&'a Level<'a>, f64)> {
        let propagation_ms = self.curve.propagation_ms();
        let failing = self.above.first().filter(|level| level.is_overloaded());

        // One period can pass by chance, and no throughput corrects a number of VUs.
        let count = self.passed().count();
        let is_last_unconfirmed =
            self.curve.unit == RampUnit::Vus && failing.is_some() && count > 2;

        self.passed()
            .take(count - usize::from(is_last_unconfirmed))
            .filter(|level| !self.has_mostly_failed(level.load))
            .map(|level| (level, self.curve.mean_load(&level.period, propagation_ms)))
            .filter(|(_, load)| *load > 0.0 && failing.is_none_or(|failing| *load < failing.load))
            .max_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// Whether the target was overloaded in at least half of the periods that had exactly this load.
    fn has_mostly_failed(&self, load: f64) -> bool {
        let same = || self.below.iter().filter(move |level| level.load.total_cmp(&load).is_eq());
        let failed = same().filter(|level| level.is_overloaded()).count();
        !self.above.is_empty() && failed >= same().filter(|level| level.has_passed()).count()
    }

    fn has_queue(&self, level: &Level<'_>) -> bool {
        self.problem().is_some_and(Problem::is_overload) || self.is_slower_than_usual(level)
    }

    /// Whether requests waited longer in a level than they did early in the ramp.
    fn is_slower_than_usual(&self, level: &Level<'_>) -> bool {
        let mean = |level: &Level<'_>| level.period.latency.mean().as_secs_f64();
        let usual = median(self.passed().take(self.below.len().div_ceil(2)).map(mean));
        usual.is_none_or(|usual| mean(level) > usual * QUEUE_FACTOR + QUEUE_SECONDS)
    }

    /// When the target was normal again after the last interruption before a level; 0 without one.
    /// Until then, it finishes a backlog of half-done iterations faster than it could finish new ones.
    fn recovery_ms(&self, level: &Level<'_>) -> u64 {
        let start_ms = level.period.start_ms();
        let earlier =
            &self.below[..self.below.partition_point(|other| other.period.start_ms() < start_ms)];
        let Some(outage) = earlier.iter().rposition(Level::is_interrupted) else { return 0 };

        let recovered = earlier[outage..]
            .iter()
            .find(|later| later.has_passed() && !self.is_slower_than_usual(later));
        recovered.map_or(start_ms, |level| level.period.start_ms())
    }

    /// The highest rate of completed work.
    fn best_rate(
        &self,
        level: &Level<'_>,
        has_queue: bool,
        work: impl Fn(&PeriodStats<'_>) -> Completed,
    ) -> f64 {
        let points = self.curve.rising_points(&self.result.series);
        let points = PeriodStats::between(points, self.recovery_ms(level), u64::MAX);
        let best = Completed::best_rate(&slices(points, &work), has_queue);
        self.limiter_rate(work).map_or(best, |limited| limited.min(best))
    }

    /// The rate of completed work if a rate limiter has refused requests until the end. It lets a
    /// burst through before it begins to refuse, so only the later time shows its rate.
    fn limiter_rate(&self, work: impl Fn(&PeriodStats<'_>) -> Completed) -> Option<f64> {
        let levels = self.below.iter().chain(self.above).rev();
        let refusing: Vec<_> = levels.take_while(|level| level.has_refusals()).collect();
        let points = self.curve.rising_points(&self.result.series);

        // The first of these periods still has the end of the burst.
        let Some(second) = refusing.iter().rev().nth(1) else {
            let is_limited = self.refuses_only_at_the_end();
            return is_limited.then(|| Completed::rate_without_burst(&slices(points, work)));
        };

        let later = PeriodStats::between(points, second.period.start_ms(), u64::MAX);
        Some(Completed::best_rate(&slices(later, work), true))
    }

    fn refuses_only_at_the_end(&self) -> bool {
        let mut levels = self.below.iter().chain(self.above).rev();
        levels.next().is_some_and(Level::has_refusals) && !levels.any(Level::has_refusals)
    }

    /// The levels that have passed until the load goes beyond that at `reached_ms`, but at least one.
    fn levels_until(&self, reached_ms: u64) -> Vec<&'a Level<'a>> {
        // The margin covers the rounding of a mean.
        let load = self.curve.at(reached_ms) * 1.001;
        let lower = self
            .passed()
            .filter(|level| level.period.start_ms() <= reached_ms || level.load <= load);
        let lower: Vec<_> = lower.collect();
        if lower.is_empty() { self.passed().take(1).collect() } else { lower }
    }

    /// The duration of a workflow's iterations without a queue, a spike, or a cold start.
    fn usual_iteration_seconds(&self, workflow: WorkflowIndex, until_ms: u64) -> Option<f64> {
        let mut means: Vec<f64> = (self.levels_until(until_ms).into_iter())
            .filter_map(|level| iteration_seconds(&self.result.plan, workflow, &level.period))
            .collect();
        means.sort_by(f64::total_cmp);
        means.get(means.len() / 4).copied()
    }

    /// The highest load of a workflow that the target has served, if that limits the workflow. Looping
    /// VUs wait for their responses, so they get ahead of the target only in a rate limiter's burst.
    fn served_load(&self, workflow: WorkflowIndex, level: &Level<'_>) -> Option<f64> {
        let plan = &self.result.plan;
        let usual = loss_rate(plan, workflow, self.calm_periods());
        let work = |slice: &PeriodStats<'_>| Completed::iterations(plan, workflow, slice, usual);

        match self.curve.unit {
            RampUnit::IterationsPerSecond => {
                Some(self.best_rate(level, self.has_queue(level), work))
            }
            RampUnit::Vus => {
                let seconds = self.usual_iteration_seconds(workflow, level.period.end_ms())?;
                Some(self.limiter_rate(work)? * seconds)
            }
        }
    }

    /// Lowers a load that has passed, until no workflow starts more iterations than it has completed.
    fn sustained(&self, level: &Level<'_>, load: f64) -> f64 {
        let propagation_ms = self.curve.propagation_ms();

        let mut ramping = 0.0;
        let mut fraction = 1.0_f64;
        for (index, _) in self.curve.workflow_loads(level.period.start_ms()) {
            let curve = LoadCurve::of_workflow(self.result, Some(index.0.into()));
            let own = curve.map_or(0.0, |curve| curve.mean_load(&level.period, propagation_ms));
            if own > 0.0 {
                ramping += own;
                fraction = fraction.min(self.served_load(index, level).unwrap_or(own) / own);
            }
        }

        let steps = if self.curve.unit == RampUnit::Vus { 1.0 } else { 10.0 };
        ((load - ramping * (1.0 - fraction)) * steps + 1e-6).floor() / steps
    }

    /// What has ended the ramp. `is_capped` says that the thresholds passed well above the load that the
    /// target has sustained.
    fn trouble(&self, is_capped: bool, step: Option<&str>) -> Option<RampTrouble> {
        let has_queue = self.passed().next_back().is_some_and(|level| self.has_queue(level));
        match self.problem() {
            Some(problem) => {
                Some(problem.trouble(step.filter(|_| self.result.summary.steps.len() > 1)))
            }
            None if is_capped && self.has_rising_errors() => Some(RampTrouble::Refusals),
            None if is_capped && has_queue && self.has_growing_queue() => {
                Some(RampTrouble::Backlog)
            }
            None => None,
        }
    }

    /// Whether the latency has climbed in each of the last periods, to twice its usual value.
    fn has_growing_queue(&self) -> bool {
        let means: Vec<f64> =
            self.passed().map(|level| level.period.latency.mean().as_secs_f64()).collect();
        let usual = median(means.iter().copied().take(means.len().div_ceil(2))).unwrap_or(0.0);
        // After a single jump, such as a latency spike, the last rise is only noise.
        let keeps_climbing = |[a, b, c]: &[f64; 3]| a < b && c - b > (b - a) / 4.0;
        means.last_chunk().is_some_and(|last| keeps_climbing(last) && last[2] > 2.0 * usual)
    }

    /// Whether the ramp has ended with clearly more errors than it began with, or with its first refusals.
    fn has_rising_errors(&self) -> bool {
        if self.refuses_only_at_the_end() {
            return true;
        }

        let plan = &self.result.plan;
        let last = || self.passed().next_back().map(|level| &level.period).into_iter();
        (0..).map(WorkflowIndex).take(plan.workflows.len()).any(|workflow| {
            let usual = loss_rate(plan, workflow, self.calm_periods());
            loss_rate(plan, workflow, last()) > usual + RISEN_ERROR_RATE
        })
    }

    fn failing_step(&self) -> Option<String> {
        let passed = self.passed().next_back().map(|level| &level.period);
        self.problem()?.failing_step(&self.result.plan, &self.above.first()?.period, passed)
    }

    /// The load of each workflow when the total is `holds`. A staircase may have jumped over that.
    fn workflow_loads(&self, holds: f64, reached_ms: u64) -> Vec<(WorkflowIndex, f64)> {
        let mut loads: Vec<_> = self.curve.workflow_loads(reached_ms).collect();
        let is_ramp = |index: WorkflowIndex| {
            LoadCurve::of_workflow(self.result, Some(index.0.into())).is_some()
        };

        let ramping: f64 =
            loads.iter().filter(|(index, _)| is_ramp(*index)).map(|(_, load)| load).sum();
        let excess = self.curve.at(reached_ms) - holds;
        for (_, load) in loads.iter_mut().filter(|(index, load)| is_ramp(*index) && *load > 0.0) {
            *load *= 1.0 - excess / ramping;
        }
        loads.retain(|(_, load)| *load > 0.0);
        loads
    }

    /// By Little's law, the iterations in progress are their rate times their duration.
    fn users(&self, holds: f64, reached_ms: u64) -> Option<f64> {
        if self.curve.unit == RampUnit::Vus {
            return Some(holds);
        }

        if !self.calm_periods().any(|period| period.has_pauses(self.result)) {
            return None;
        }

        let mut users = 0.0;
        for (workflow, rate) in self.workflow_loads(holds, reached_ms) {
            let usual = self.usual_iteration_seconds(workflow, reached_ms)?;
            users += rate * self.final_iteration_seconds(workflow, holds).unwrap_or(0.0).max(usual);
        }
        Some((users * 10.0).round() / 10.0)
    }

    /// The duration of a workflow's iterations at the end of a ramp that the target has sustained. It
    /// is above the usual one if the target became slower for good, and still passed.
    fn final_iteration_seconds(&self, workflow: WorkflowIndex, holds: f64) -> Option<f64> {
        let is_sustained = self.passed().next_back()?.load <= holds * STEEP_FROM * STEEP_FROM;
        if !self.above.is_empty() || !is_sustained {
            return None;
        }

        let plan = &self.result.plan;
        let last_levels = self.passed().rev().take(3);
        last_levels
            .filter_map(|level| iteration_seconds(plan, workflow, &level.period))
            .reduce(f64::min)
    }

    fn time_of(&self, series: &[SeriesPoint], load: f64) -> Option<u64> {
        let mut times = self.curve.rising_points(series).iter().map(SeriesPoint::middle_ms);
        times.find(|at| self.curve.at(*at) >= load - 0.5)
    }

    /// The load that has failed, if it lies so far above `holds` that the limit is only a range.
    fn upper_bound(&self, holds: f64) -> Option<f64> {
        let failed = self.above.first().filter(|level| level.is_overloaded())?;
        let end_load = self.curve.at(failed.period.points.last()?.middle_ms());
        (end_load > holds * COARSE_FROM).then_some(end_load)
    }

    /// The command that searches up to the highest rate of this ramp.
    fn search_command(&self) -> String {
        let last = self.above.last().or(self.below.last());
        let peak = match self.curve.unit {
            RampUnit::IterationsPerSecond => last.map_or(1.0, |level| level.load),
            // VUs slow down with the target, so their rate does not exceed its capacity.
            RampUnit::Vus => {
                let rates =
                    self.below.iter().chain(self.above).map(|level| level.period.iteration_rate());
                2.0 * rates.fold(0.5, f64::max)
            }
        };

        let invocation = self.result.plan.invocation.clone().unwrap_or_default();
        invocation.search_command(peak.ceil())
    }
}
