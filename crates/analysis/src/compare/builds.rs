//! The comparison of a run that has sent its load to two builds.
//!
//! The metrics of the old build are nested in those of the run. This module turns them into a result
//! of their own, so that the rules for two runs apply. Only the times of steps and iterations get
//! [`paired`] rules.

use std::time::Duration;

use hyperscale_metrics::{
    DatacenterMetrics, Histogram, OverdueClassifier, SparseHistogram, Stats, Unit,
};
use hyperscale_model::{Outcome, Verdict};
use hyperscale_plan::{ComparisonTerms, Plan};
use hyperscale_results::{
    Change, ClientVerdict, Comparison, EffectiveTest, JobResult, Latency, MetricSummary,
    MismatchKind, SeriesPoint, Summary, checks_of, never_ran, share, steps_of, totals_of,
};

use super::measured::{ComparedRun, RunLatencies, RunPair};
use super::metrics::iteration_tolerance;
use super::noise::Percentile;
use super::paired::{self, SliceRatios};
use super::percentiles::{self, PercentileResult};
use super::spread::Spread;
use super::tolerance::{Tolerance, ToleranceRange};
use super::uncertainty::{Flaw, Uncertainty};
use super::{Differences, accept, conclude, differences, responses};

const OLD_BUILD: &str = "the old build";
/// The old build was down for a while if more than this percentage of its requests had no connection.
const DISCONNECTED_PERCENT_MAX: u64 = 5;

/// A lag of this fraction of the latency makes a slowdown of 10 % look like one of 9 %.
const LAG_FRACTION_MAX: f64 = 0.1;

/// Compares the builds of a run, if it has two, and lets that count in its verdict. `by_due` is the
/// run's series with each request counted at the time at which it was due.
pub(crate) fn compare_builds(result: &mut JobResult, by_due: &[SeriesPoint]) {
    let Some(pairing) = result.plan.pairing() else { return };
    let old = OldBuild::of(result, &pairing.plan, by_due);
    let comparison = compare(&old, result, &pairing.terms);

    let summary = &mut result.summary;
    if comparison.is_worse {
        summary.add_client_verdict(ClientVerdict::worse(OLD_BUILD, &comparison.reason));
    } else if let Some(reason) = &comparison.inconclusive {
        let reason = format!("the comparison of the builds has no result: {reason}");
        let is_alarming = comparison.is_alarming();
        summary.add_client_verdict(ClientVerdict::NotCompared { reason, is_alarming });
    }
    summary.comparison = Some(comparison);
}

/// What the old build has done, in the form of a run.
struct OldBuild {
    run: JobResult,
    /// The reason, if the test has ended its load early.
    abort: Option<String>,
}

impl OldBuild {
    fn of(new: &JobResult, plan: &Plan, by_due: &[SeriesPoint]) -> Self {
        let nested = || new.series.iter().filter_map(|point| point.stats.old_build.as_deref());
        let reported = sum(nested().map(|old| &old.stats)).to_sparse();
        let duration = Duration::from_millis(new.summary.duration_ms);
        let overdue = OverdueClassifier::of(&reported, duration, &plan.thresholds, plan.names());

        let of_old_build = |point: &SeriesPoint| {
            let old = point.stats.old_build.as_deref();
            let mut stats = old.map(|old| old.stats.clone()).unwrap_or_default();
            overdue.classify(&mut stats);
            SeriesPoint { stats, ..point.without_stats() }
        };
        let series: Vec<_> = new.series.iter().map(of_old_build).collect();
        let totals = sum(series.iter().map(|point| &point.stats));

        let mut run = JobResult::of_series(summary_of(&new.summary, plan, &totals), plan, series);
        run.workflow_starts_ms.clone_from(&new.workflow_starts_ms);
        run.idle.clone_from(&new.idle);
        let by_due: Vec<_> = by_due.iter().map(of_old_build).collect();
        run.summary.after_warmup = crate::warmup::after_warmup(&run, &by_due);
        Self { run, abort: nested().find_map(|old| old.abort.clone()) }
    }

    /// The reason why this build's latencies are no reference for those of the `new` one.
    fn flaw(&self, new: &Summary) -> Option<String> {
        let totals = &self.run.summary.totals;
        let extra_dropped = totals.dropped.saturating_sub(new.totals.dropped);
        let due = totals.iterations + totals.iterations_cut + totals.dropped;
        let disconnected: u64 = [Outcome::Connect, Outcome::Dns, Outcome::Tls, Outcome::Reset]
            .iter()
            .filter_map(|outcome| totals.outcomes.get(outcome.as_str()))
            .sum();

        if let Some(abort) = &self.abort {
            Some(format!("the test has stopped for {OLD_BUILD}: {abort}"))
        } else if totals.requests == 0 && new.totals.requests > 0 {
            Some(format!("{OLD_BUILD} got no request"))
        } else if disconnected * 100 > totals.requests * DISCONNECTED_PERCENT_MAX {
            let share = share(disconnected, totals.requests);
            Some(format!("{OLD_BUILD} was down: the connection failed for {share} of its requests"))
        } else if let Some(flaw) = Flaw::of_requests(totals) {
            let usual = totals.statuses.iter().max_by_key(|(_, count)| **count);
            let usual = usual.filter(|_| matches!(flaw, Flaw::OnlyFailures));
            let clause = usual.map(|(status, _)| format!(", mostly with status {status}"));
            Some(flaw.in_words(OLD_BUILD) + &clause.unwrap_or_default())
        } else if extra_dropped * 100 > due {
            Some(format!("{OLD_BUILD} missed {} of its iterations", share(totals.dropped, due)))
        } else {
            None
        }
    }
}

fn sum<'a>(all: impl Iterator<Item = &'a Stats<SparseHistogram>>) -> Stats<Histogram> {
    let mut total = Stats::default();
    all.for_each(|stats| total.merge(stats));
    total
}

/// The summary of the run, with the measurements of the old build.
fn summary_of(new: &Summary, plan: &Plan, stats: &Stats<Histogram>) -> Summary {
    let duration = Duration::from_millis(new.duration_ms);
    Summary {
        test: Some(EffectiveTest::of(new.job, plan, &stats.origins)),
        verdict: Verdict::NotEvaluated,
        never_ran: never_ran(plan, stats),
        totals: totals_of(plan, stats),
        lag_us: Latency::of(&stats.lag),
        steps: steps_of(plan, stats, |_| duration),
        checks: checks_of(plan, stats),
        metrics: MetricSummary::all(
            plan,
            DatacenterMetrics { datacenter: "", stats, vus: 0 },
            duration,
        ),
        ..new.clone()
    }
}

fn compare(old: &OldBuild, new: &JobResult, terms: &ComparisonTerms) -> Comparison {
    let given = terms.tolerance.as_deref().map(str::parse::<Tolerance>).transpose();
    let tolerance = given.ok().flatten().unwrap_or(Tolerance::OF_BUILDS);
    let range = tolerance.range();

    let pair = RunPair::of(ComparedRun::Result(&old.run), ComparedRun::Result(new));
    let mut runs = pair.latencies();

    // A build that refuses a request is faster than one that serves it, so such times say nothing.
    let changed_responses = responses::changed_responses(pair.summaries.each_ref());
    runs[0].steps.retain(|step, _| !changed_responses.contains_key(step));

    let mut latencies = percentiles::compare_steps(&runs, Some(tolerance), &[]);
    let step_ratios = SliceRatios::of_steps([&old.run, new], &pair.renames);
    step_ratios.revise_medians(&mut latencies, range);
    let Differences { mut changes, mut mismatches } =
        differences(&runs, &latencies, range.max, range, Spread::default());
    SliceRatios::of_iterations([&old.run, new])
        .revise_iterations(&mut changes, iteration_tolerance(&old.run.summary, range));
    if !changed_responses.is_empty() {
        let is_of_step =
            |change: &Change| latencies.iter().any(|step| step.change.name == change.name);
        changes.retain(|change| change.unit != Unit::SECONDS || is_of_step(change));
    }
    let has_only_other_responses = latencies.is_empty() && !changed_responses.is_empty();
    mismatches.extend(changed_responses.into_values().map(|change| change.mismatch));

    let inconclusive = match given {
        Err(error) => Some(format!("the tolerance is invalid: {error}")),
        Ok(_) => mixed_up_servers(&old.run.summary, &new.summary, &terms.servers)
            .or_else(|| flaw(old, &new.summary, &changes))
            .or_else(|| overload(&step_ratios)),
    };
    let has_regression = changes.iter().any(Change::is_regression);
    let inconclusive = inconclusive.or_else(|| {
        let is_decided = has_regression || has_only_other_responses;
        if is_decided {
            None
        } else {
            shared_queue(&step_ratios).or_else(|| uncertainty(&runs, &latencies, &changes, range))
        }
    });

    let mut comparison = Comparison {
        is_worse: has_regression && inconclusive.is_none(),
        inconclusive,
        tolerance: range.max,
        tolerance_seconds: tolerance.seconds(),
        conditions: conditions(&old.run.summary, &new.summary),
        changes,
        mismatches,
        is_paired: true,
        ..super::empty_comparison(new.summary.job, &runs[1])
    };
    conclude(&mut comparison);
    let accepted = MismatchKind::ALL.into_iter();
    let accepted = accepted.filter(|kind| terms.accepted.iter().any(|name| name == kind.as_str()));
    accept(&mut comparison, &accepted.collect::<Vec<_>>());

    if has_only_other_responses && !comparison.is_worse && comparison.inconclusive.is_none() {
        let reason = "all steps have other responses, so no latency is left to compare";
        comparison.inconclusive = Some(reason.to_owned());
        conclude(&mut comparison);
    }
    comparison
}

/// Complains if `--against` has named another server, but the requests for the old build have reached
/// all servers of the new one. Some steps would then be compared with themselves.
fn mixed_up_servers(old: &Summary, new: &Summary, named: &[String]) -> Option<String> {
    let old = old.test.as_ref()?;
    let new = new.test.as_ref()?;
    let other = named.iter().find(|server| !new.targets.contains(server))?;
    if !new.targets.iter().all(|server| old.targets.contains(server)) {
        return None;
    }

    Some(format!(
        "requests for {OLD_BUILD} went to {} instead of {other}; check that each step takes its \
         address from the target or the variable that --against replaces",
        new.targets_text()?
    ))
}

/// Whether the generator's delays could change the comparison. They hit both builds alike, so they can
/// only pull the ratio of their medians toward 1. Looping VUs have no lag by which to tell.
fn is_diluted_by_lag(summary: &Summary) -> bool {
    let Summary { generator, lag_us, latency_us, .. } = summary;
    generator.own_delays.is_some()
        && (lag_us.count == 0 || lag_us.p50 > latency_us.p50 * LAG_FRACTION_MAX)
}

/// The reason why the run allows no conclusion, even if a metric got worse.
fn flaw(old: &OldBuild, new: &Summary, changes: &[Change]) -> Option<String> {
    let of_new_build = match Flaw::of(new) {
        // Failures of the new build count as a regression, not as a flaw.
        Some(Flaw::OnlyFailures | Flaw::Unanswered)
            if changes.iter().any(Change::is_regression) =>
        {
            None
        }
        Some(flaw @ (Flaw::OnlyFailures | Flaw::Unanswered)) => {
            Some(flaw.in_words("the new build"))
        }
        Some(Flaw::Limited) if !is_diluted_by_lag(new) => Flaw::of_requests(&new.totals)
            .filter(|_| !changes.iter().any(Change::is_regression))
            .map(|flaw| flaw.in_words("the new build")),
        Some(flaw) => return Some(flaw.in_words("the run")),
        None => None,
    };
    old.flaw(new).or(of_new_build)
}

/// The reason why the latencies say more about queues than about the builds.
fn overload(step_ratios: &SliceRatios) -> Option<String> {
    let queue = step_ratios.queues().find(|queue| !queue.is_shared)?.description;
    Some(format!(
        "{OLD_BUILD} probably could not keep up: {queue}; lower the load, or set a `warmup` if it \
         was slow only at the start"
    ))
}

/// The reason why equal latencies do not show that the builds are equal.
fn shared_queue(step_ratios: &SliceRatios) -> Option<String> {
    let queue = step_ratios.queues().next()?.description;
    Some(format!(
        "both builds probably waited for the same overloaded resource: {queue}; lower the load, or \
         give each build its own"
    ))
}

/// The reason why a regression is not ruled out.
fn uncertainty(
    runs: &[RunLatencies<'_>; 2],
    latencies: &[PercentileResult],
    changes: &[Change],
    range: ToleranceRange,
) -> Option<String> {
    let new = runs[1].summary;
    let warmup_ms = new.after_warmup.as_ref().map_or(0, |after| after.warmup_ms);
    let measured = Duration::from_millis(new.duration_ms.saturating_sub(warmup_ms));

    let medians: Vec<_> =
        latencies.iter().filter(|step| step.percentile == Percentile::P50).collect();
    paired::undecided_reason(changes, range, measured)
        .or_else(|| Some(Uncertainty::of_metrics(runs, &medians, changes)?.about_builds()))
}

/// Names the servers of both builds.
fn conditions(old: &Summary, new: &Summary) -> Vec<String> {
    let [old, new] = [old, new].map(|run| run.test.as_ref().and_then(EffectiveTest::targets_text));
    match old.zip(new) {
        Some((old, new)) if old == new => {
            vec![format!("both builds use the same server, {new}")]
        }
        Some((old, new)) => vec![format!("old build: {old}; new build: {new}")],
        None => Vec::new(),
    }
}
