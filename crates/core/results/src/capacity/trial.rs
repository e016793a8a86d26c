//! Evaluation of one trial of a capacity search.

use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{
    Aggregate, Load, Order, Search, SearchState, Threshold, Trial, TrialKind, TrialOutcome,
};

use super::diagnosis::{Failed, is_of_failures};
use super::trend::Thirds;
use crate::format::{share, us};
use crate::live::ThresholdView;
use crate::number::millis;
use crate::period::{Stretch, iteration_seconds, metric_label};
use crate::result::{JobResult, SeriesPoint};
use crate::statistics::share_rise;
use crate::totals::Latency;

/// Maximum share of a trial's load that may be missing.
const MISSING_MAX: f64 = 0.01;
/// A queue is growing if the backlog increases by more than this share of the requests.
const BACKLOG_MAX: f64 = 0.02;
/// After an overload, the median latency counts as normal up to this factor plus these
/// microseconds.
const NORMAL_WITHIN: (f64, f64) = (2.0, 5_000.0);
/// After an overload, the share of failed requests may exceed the normal one by this much.
const FAILED_WITHIN: f64 = 0.05;

const STOPPED: &str = "the trial was stopped";
/// Minimum measured time for a stopped trial to count.
const STOPPED_COUNTS_FROM: Duration = Duration::from_secs(2);
/// Maximum number of times that a rate is repeated with a longer warm-up because its backlog
/// shrinks.
const UNSETTLED_MAX: usize = 3;
/// Failures in the last third count alone if they are these standard deviations above the first.
const LATE_FAILURES: f64 = 3.0;
/// Chance does not make a latency climb by this factor.
const CLEAR_CLIMB: f64 = 1.5;

/// The trend of the requests in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Queue {
    Grows,
    Steady,
    /// For example after a burst of VUs that all log in at the start.
    Shrinks,
}

/// The job times between which a trial is measured.
pub(super) fn measured_time(result: &JobResult, order: &Order) -> (u64, u64) {
    let loads = result.plan.workflows.iter().zip(&result.workflow_starts_ms);
    let starts = loads.filter(|(it, _)| !matches!(it.load, Load::Once { .. })).map(|it| *it.1);
    let after = |ms: u64, seconds: f64| {
        ms.saturating_add(Duration::try_from_secs_f64(seconds).map_or(u64::MAX, millis))
    };
    let from = after(starts.max().flatten().unwrap_or(u64::MAX), order.warm_up_s);
    let stop = result.events.iter().find(|event| event.kind == "stopping").map(|event| event.at_ms);
    (from, after(from, order.measured_s).min(stop.unwrap_or(u64::MAX)))
}

/// Evaluates a trial, and its thresholds without the warm-up.
pub(super) fn judge(result: &JobResult, searching: &SearchState) -> (Trial, Vec<ThresholdView>) {
    let SearchState { search, order } = searching;
    let (from, to) = measured_time(result, order);
    // The slowest requests end after the load.
    let ended = Stretch::of(Stretch::between(&result.series, from, u64::MAX));
    let loaded = Stretch::of(Stretch::between(&result.series, from, to));
    let thirds = Thirds::of(&result.series, from, to);
    let mut thresholds = thresholds(result, &ended);
    let (latency, outcomes) = (Latency::of(&ended.latency), ended.figures.outcomes());
    let (slow, summary) = (iteration_seconds(result, 90.0), &result.summary);
    let mut trial = Trial {
        job: summary.job,
        order: *order,
        outcome: TrialOutcome::Holds,
        reason: String::new(),
        requests: outcomes.total(),
        failed: outcomes.failed(),
        p50_us: latency.p50,
        p95_us: latency.p95,
        p99_us: latency.p99,
        settles_s: slow,
        took_s: Duration::from_millis(summary.waited_ms + summary.duration_ms).as_secs_f64(),
        broke: Vec::new(),
        excess: None,
    };
    let failed = result.plan.thresholds.iter().zip(&thresholds).filter(|(_, view)| !view.passed);
    let [broken, silent] = [true, false].map(|has_value| {
        failed.clone().find(|(_, view)| view.value.is_some() == has_value).map(|it| it.0)
    });
    let is_stopped = summary.status != "completed";
    let signs = Signs {
        result,
        ended: &ended,
        thirds: &thirds,
        queue: queue(&result.series, from, to),
        broken,
        of_load: thresholds.iter().find(|view| view.is_about_load),
        is_long: order.kind == TrialKind::Long,
    };
    // The client ends a trial that looks overloaded. Once may be chance.
    let is_stopped_again =
        is_stopped && search.trials.iter().any(|it| it.reason == STOPPED && it.order == *order);
    let again =
        || is_stopped_again.then(|| ("the target falls behind again and again".to_owned(), None));
    let limit = loaded.generator_limit().or_else(|| unsent(result).map(str::to_owned));
    let found = if is_stopped && loaded.length() < STOPPED_COUNTS_FROM {
        Some((TrialOutcome::Disturbed, STOPPED.to_owned()))
    } else if order.kind == TrialKind::Recovery {
        not_recovered_reason(search, &trial, &signs).map(|it| (TrialOutcome::Fails, it))
    } else if let Some(why) = limit {
        let reason = format!("the generator is the limit, because {why}; add workers");
        Some((TrialOutcome::Generator, reason))
    } else if let Some(reason) = disturbance(result) {
        Some((TrialOutcome::Disturbed, reason))
    } else if let Some((reason, broken)) = signs.failure().or_else(again) {
        let is_same = |it: &&Trial| {
            it.outcome == TrialOutcome::Unsettled
                && (it.order.kind, it.order.rate.to_bits()) == (order.kind, order.rate.to_bits())
        };
        let is_below_proof = search.trials.iter().any(|it| {
            (it.order.kind, it.outcome) == (TrialKind::Long, TrialOutcome::Holds)
                && it.order.rate > order.rate
                && it.order.measured_s > order.measured_s
        });
        let tries = search.trials.iter().filter(is_same).count();
        if signs.improves() && tries < UNSETTLED_MAX {
            // A backlog that is there again comes with each start.
            trial.settles_s = if tries > 0 { order.warm_up_s + order.measured_s } else { 0.0 };
            Some((TrialOutcome::Unsettled, "the target was still working off a backlog".to_owned()))
        } else if tries == 0 && !is_stopped && (is_below_proof || !signs.are_clear()) {
            trial.settles_s = 0.0;
            Some((TrialOutcome::Unsettled, format!("{reason}, perhaps by chance")))
        } else {
            let (rate, measured, thirds) = (order.rate, &ended, &thirds);
            let failed = Failed { result, search, rate, measured, thirds, broken };
            (trial.broke, trial.excess) = (failed.sentences(), Some(failed.excess()));
            Some((TrialOutcome::Fails, reason))
        }
    } else if let Some(reason) = dropped(&loaded, order.rate * order.measured_s) {
        Some((TrialOutcome::Generator, reason.to_owned()))
    } else if trial.requests == 0 && ended.figures.iterations_idle > 0 {
        Some((TrialOutcome::Disturbed, "no iteration after the warm-up sent a request".to_owned()))
    } else if slow > order.warm_up_s.max(1.0) {
        let reason = format!("iterations take {}, longer than the warm-up", us(slow * 1e6));
        Some((TrialOutcome::Unsettled, reason))
    } else if !is_stopped && trial.requests == 0 && ended.figures.iterations == 0 {
        Some((TrialOutcome::Disturbed, "nothing was measured after the warm-up".to_owned()))
    } else if let Some(metric) = silent.filter(|_| signs.is_long).map(metric_label) {
        Some((TrialOutcome::Disturbed, format!("{metric} has no data; raise --trial")))
    } else {
        is_stopped.then(|| (TrialOutcome::Disturbed, STOPPED.to_owned()))
    };
    if let Some(found) = found {
        (trial.outcome, trial.reason) = found;
    }
    for (threshold, view) in result.plan.thresholds.iter().zip(&mut thresholds) {
        if view.passed && ended.is_undecided(result, threshold) {
            view.passed = false;
            view.not_judged = Some("unanswered requests could break it".to_owned());
        }
    }
    (trial, thresholds)
}

/// What speaks against the rate of a trial.
struct Signs<'a> {
    result: &'a JobResult,
    /// All requests that ended after the warm-up.
    ended: &'a Stretch<'a>,
    thirds: &'a Thirds<'a>,
    queue: Queue,
    broken: Option<&'a Threshold>,
    of_load: Option<&'a ThresholdView>,
    is_long: bool,
}

impl<'a> Signs<'a> {
    /// A threshold that fails in a third of the trial. Counts and rates need the whole.
    fn broken_in(&self, third: usize) -> Option<&'a Threshold> {
        let period = &self.thirds.0[third];
        self.result.plan.thresholds.iter().find(|it| {
            let is_amount =
                matches!(it.aggregate, Aggregate::Count | Aggregate::Rate) && it.value > 0.0;
            !is_amount && period.judge(self.result, it).is_some_and(|it| !it.holds)
        })
    }

    /// Why the rate does not hold, with the threshold that says so.
    fn failure(&self) -> Option<(String, Option<&'a Threshold>)> {
        let (result, plain) = (self.result, |it: &str| Some((it.to_owned(), None)));
        if let Some(broken) = self.broken {
            Some((format!("{} fails", metric_label(broken)), Some(broken)))
        } else if let Some(failure) = self.of_load {
            plain(&failure.expression)
        } else if result.plan.thresholds.iter().any(|it| self.ended.is_undecided(result, it)) {
            plain("requests go unanswered")
        } else if self.queue == Queue::Grows {
            plain("requests pile up")
        } else if self.thirds.climb().is_some() {
            plain("latency keeps climbing")
        } else {
            // A limiter may first spend its burst.
            let is_new =
                |it: &&Threshold| !is_of_failures(it) || self.failure_rise() > LATE_FAILURES;
            let late = self.broken_in(2).filter(is_new).filter(|_| self.is_long)?;
            Some((format!("{} fails toward the end", metric_label(late)), Some(late)))
        }
    }

    /// The standard deviations by which the last third has more failures than the first.
    fn failure_rise(&self) -> f64 {
        let [first, _, last] = self.thirds.0.each_ref().map(|it| it.figures.outcomes());
        share_rise((first.failed(), first.ended()), (last.failed(), last.ended()))
    }

    /// Whether the target got better during the trial.
    fn improves(&self) -> bool {
        // Failures that go on are no backlog, whatever the latency does.
        let fails_less = || self.failure_rise() < -LATE_FAILURES;
        self.broken.is_some_and(|it| !is_of_failures(it) || fails_less())
            && self.thirds.climb().is_none()
            && (self.queue == Queue::Shrinks || self.thirds.falls())
    }

    /// Whether no stall and no chance explains a failure.
    fn are_clear(&self) -> bool {
        let climbs = |factor| self.thirds.climb().is_some_and(|it| it.factor() > factor);
        match self.is_long {
            true => {
                let is_no_stall =
                    |it: &Threshold| is_of_failures(it) || self.broken_in(1).is_some();
                climbs(1.0) || self.broken_in(2).is_some_and(is_no_stall)
            }
            false => {
                climbs(CLEAR_CLIMB) && self.queue == Queue::Grows
                    || (0..3).all(|it| self.broken_in(it).is_some())
            }
        }
    }
}

/// A threshold without a value after the warm-up, such as one on a login, is evaluated over the
/// whole job.
fn thresholds(result: &JobResult, measured: &Stretch<'_>) -> Vec<ThresholdView> {
    let mut views = result.summary.thresholds.clone();
    for (threshold, view) in result.plan.thresholds.iter().zip(&mut views) {
        // A trial has its own, stricter rules for missing load and unanswered requests.
        if view.not_judged.take().is_some() {
            view.passed = view.value.is_some();
        }
        if let Some(judged) = measured.judge(result, threshold) {
            (view.passed, view.value) = (judged.holds, judged.value);
            let since = view.broken_since_ms.unwrap_or(0).max(measured.start_ms());
            view.broken_since_ms = (!judged.holds).then_some(since);
        }
    }
    views
}

/// The reason, if the generator could not send requests.
fn unsent(result: &JobResult) -> Option<&str> {
    let mut causes = result.summary.account.iter().flat_map(|account| &account.causes);
    let cause = causes.find(|it| matches!(it.cause, LoadCause::NoDescriptors | LoadCause::NoPorts));
    cause.map(|it| it.text.as_str())
}

/// The reason for missing load that neither the target nor the generator's speed explains.
fn disturbance(result: &JobResult) -> Option<String> {
    let summary = &result.summary;
    let is_other = |cause| {
        use LoadCause::{Cancelled, GeneratorLate, NoFreeVu};
        !matches!(cause, Cancelled | GeneratorLate | NoFreeVu)
    };
    let missing = summary.account.iter().find_map(|account| {
        let mut causes = account.causes.iter();
        causes.find(|it| is_other(it.cause) && it.amount > account.planned * MISSING_MAX)
    });
    let partial = || summary.partial.then(|| "load or metrics are missing".to_owned());
    let limit =
        || summary.account.iter().flat_map(|it| &it.limits).next().map(|it| it.text.clone());
    missing
        .map(|missing| missing.text.clone())
        .or_else(partial)
        .or_else(limit)
        .or_else(|| summary.apart.clone())
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn dropped(loaded: &Stretch<'_>, planned: f64) -> Option<&'static str> {
    let (all, late) = (loaded.figures.dropped, loaded.figures.dropped_late);
    if all > late {
        Some("all VUs are busy; raise --vus")
    } else {
        let is_late = late as f64 > planned * MISSING_MAX;
        is_late.then_some("the generator is the limit, because it drops starts; add workers")
    }
}

/// A queue grows if the requests in flight rise significantly from each third of the period to the
/// next, and latency explains the rise. The count alone also rises while the first long iterations
/// are running.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn queue(series: &[SeriesPoint], from: u64, to: u64) -> Queue {
    let (mut in_flight, mut started) = (0.0, 0.0);
    let mut counts = Vec::new();
    for point in series.iter().take_while(|point| point.at_ms + point.length_ms <= to) {
        let begun: u64 = point.figures.steps.iter().map(|(_, step)| step.started).sum();
        in_flight += begun as f64 - point.figures.requests() as f64;
        if point.at_ms >= from {
            started += begun as f64;
            counts.push((point.at_ms, in_flight.max(0.0)));
        }
    }
    let third = to.saturating_sub(from) / 3;
    let [first, second, last] = [0, 1, 2].map(|number| {
        let range = from.saturating_add(third * number)..from.saturating_add(third * (number + 1));
        let within = counts.iter().filter(|(at, _)| range.contains(at));
        let mut counts: Vec<f64> = within.map(|(_, count)| *count).collect();
        counts.sort_by(f64::total_cmp);
        counts.get(counts.len() / 2).copied()
    });
    let (Some(first), Some(second), Some(last)) = (first, second, last) else {
        return Queue::Steady;
    };
    if first >= second && second >= last && first - last > 2.0 * (last + 1.0).sqrt() {
        return Queue::Shrinks;
    }
    let least = (BACKLOG_MAX * started * 2.0 / 3.0).max(2.0 * (first + 1.0).sqrt());
    let [early, late] =
        [from, to - third].map(|at| Stretch::of(Stretch::between(series, at, at + third)));
    let grows = first < second
        && second < last
        && last - first > least
        && added_by_latency(&early, &late) > (last - first) / 2.0;
    if grows { Queue::Grows } else { Queue::Steady }
}

/// The requests in flight that the change of latency explains, by Little's law.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn added_by_latency(early: &Stretch<'_>, late: &Stretch<'_>) -> f64 {
    let added = late.figures.steps.iter().filter_map(|(index, step)| {
        let before = early.figures.step(*index).filter(|it| !it.latency.is_empty())?;
        let longer = step.latency.mean().as_secs_f64() - before.latency.mean().as_secs_f64();
        Some(longer * step.started as f64 / late.length().as_secs_f64())
    });
    added.sum()
}

#[expect(clippy::cast_precision_loss, reason = "shares")]
fn not_recovered_reason(search: &Search, trial: &Trial, signs: &Signs<'_>) -> Option<String> {
    let Some(normal) = search.normal() else {
        let broken = signs.broken.map(|it| format!("{} still fails", metric_label(it)));
        return broken
            .or_else(|| (trial.p50_us > 1e6).then(|| format!("p50 is {}", us(trial.p50_us))));
    };
    let failed = |trial: &Trial| trial.failed as f64 / trial.requests.max(1) as f64;
    if trial.requests == 0 || failed(trial) > failed(normal) + FAILED_WITHIN {
        return Some(format!("{} of the requests still fail", share(trial.failed, trial.requests)));
    }
    // The median of all requests would hide the backlog of one step, and can jump between two steps.
    let steps = signs.ended.figures.steps_and_parts().filter_map(|(index, part, step)| {
        let name = signs.result.plan.names().step_or_part(index, part);
        let usual = search.usual.as_ref()?.steps.get(&name).filter(|_| step.latency.len() > 1)?;
        Some((format!(" of {name}"), Latency::of(&step.latency).p50, usual.p50_us))
    });
    let mut all: Vec<_> = steps.collect();
    if all.is_empty() {
        all.push((String::new(), trial.p50_us, normal.p50_us));
    }
    let (of, now, usual) =
        all.into_iter().find(|it| it.1 > it.2 * NORMAL_WITHIN.0 + NORMAL_WITHIN.1)?;
    Some(format!("p50{of} is still {}, up from {}", us(now), us(usual)))
}
