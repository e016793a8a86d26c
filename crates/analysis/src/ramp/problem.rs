//! Decides whether one period of a ramp has passed, and if not, who is to blame.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, LoadCause, StepStats};
use hyperscale_plan::{Plan, Threshold};
use hyperscale_results::{
    IdleView, Incident, IncidentEnd, JobResult, LoadCurve, PeriodStats, SeriesPoint, covers_step,
    is_about_failures, latency_limit, metric_label, needs_whole_run,
};
use hyperscale_wording::RampTrouble;

use crate::period::PeriodRules;

/// The requests this close to an episode are affected by it.
const EPISODE_MARGIN_MS: u64 = 500;

/// A time in which the target's trouble did not come from its load.
pub(super) struct Interruption {
    time_ms: Range<u64>,
    /// The target did not recover while the load was as high.
    is_final: bool,
}

impl Interruption {
    pub(super) fn all(incidents: &[Incident], curve: &LoadCurve<'_>) -> Vec<Self> {
        let mut interruptions = Vec::new();
        for incident in incidents {
            for (index, episode) in incident.episodes.iter().enumerate() {
                let has_ended =
                    incident.end == IncidentEnd::Recovered || index + 1 < incident.episodes.len();
                // The end of the test may have cut the last of several regular episodes short.
                let has_passed = (has_ended
                    && curve.at(episode.to_ms) >= curve.at(episode.from_ms))
                    || incident.period_ms.is_some();

                if has_passed || incident.symptom.is_interruption() {
                    let end_ms = if has_ended || has_passed {
                        episode.to_ms + EPISODE_MARGIN_MS
                    } else {
                        u64::MAX
                    };
                    let time_ms = episode.from_ms.saturating_sub(EPISODE_MARGIN_MS)..end_ms;
                    interruptions.push(Self { time_ms, is_final: !has_passed });
                }
            }
        }
        interruptions
    }
}

/// The reason why a period of a ramp did not pass.
pub(super) enum Problem {
    Threshold(Box<Threshold>),
    /// The requests without a response could have made a threshold fail.
    Unanswered,
    BusyVus,
    /// The target was down for good, which says nothing about the load that it can take.
    Outage,
    /// The target had trouble from which it recovered without any relief.
    Episode,
    /// The load generator was at its limit.
    Generator,
    /// The cluster did not send the load.
    Missing(LoadCause),
}

impl Problem {
    /// Whether the target did not keep up with its load.
    pub(super) const fn is_overload(&self) -> bool {
        matches!(self, Self::Threshold(_) | Self::Unanswered | Self::BusyVus)
    }

    /// `step` is the one that has failed first.
    pub(super) fn trouble(&self, step: Option<&str>) -> RampTrouble {
        match self {
            Self::Threshold(threshold) => RampTrouble::Threshold {
                metric: metric_label(threshold),
                step: step.map(str::to_owned),
            },
            Self::Unanswered => RampTrouble::Unanswered,
            Self::BusyVus => RampTrouble::BusyVus,
            Self::Outage | Self::Episode => RampTrouble::Outage,
            Self::Generator => RampTrouble::Generator,
            Self::Missing(cause) => RampTrouble::Missing(*cause),
        }
    }

    /// The step that has added the most to this problem, compared with a period that has passed.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn failing_step(
        &self,
        plan: &Plan,
        failed: &PeriodStats<'_>,
        passed: Option<&PeriodStats<'_>>,
    ) -> Option<String> {
        let threshold = match self {
            Self::Threshold(threshold) => Some(&**threshold),
            Self::Unanswered | Self::BusyVus => None,
            Self::Outage | Self::Episode | Self::Generator | Self::Missing(_) => return None,
        };
        // The harm that a step has done, in a unit that depends on the problem.
        let harm = |stats: &StepStats<Histogram>| match threshold {
            Some(threshold) if is_about_failures(threshold) => stats.outcomes.failed() as f64,
            Some(threshold) => latency_limit(threshold)
                .map_or(0.0, |limit| stats.latency.to_sparse().above(limit.into()).len() as f64),
            None => stats.latency.mean().as_secs_f64() * stats.latency.len() as f64,
        };
        let requests = |stats: &StepStats<Histogram>| stats.outcomes.total().max(1) as f64;

        let mut worst = None;
        let mut most_added = 0.0;
        for (index, part, stats) in failed.stats.steps_and_parts() {
            let name = plan.names().step_or_part(index, part);
            let earlier = passed.and_then(|passed| passed.measured_step(index, part));
            let usual = earlier.map_or(0.0, |earlier| harm(earlier) / requests(earlier));
            let added = harm(stats) - usual * requests(stats);
            if added > most_added && threshold.is_none_or(|threshold| covers_step(threshold, &name))
            {
                (worst, most_added) = (Some(name), added);
            }
        }
        worst
    }
}

/// The thresholds that can be evaluated over a single period, and whose time range it begins in.
pub(super) fn applicable_thresholds<'a>(
    result: &'a JobResult,
    period: &PeriodStats<'_>,
) -> impl Iterator<Item = &'a Threshold> + use<'a> {
    let job_time = Duration::from_millis(period.points.first().map_or(0, SeriesPoint::middle_ms));
    let test_time = IdleView::clock(&result.idle).test_time(job_time);

    result.plan.thresholds.iter().filter(move |threshold| {
        !needs_whole_run(threshold)
            && threshold.during.is_none_or(|(from, to)| (from..to).contains(&test_time))
    })
}

/// The reason why a period did not pass, if there is one. The target is blamed only if the cluster
/// and the generator did their part.
pub(super) fn find_problem(
    result: &JobResult,
    period: &PeriodStats<'_>,
    interruptions: &[Interruption],
) -> Option<Problem> {
    // A gap is a time in which load was not sent, for example because a worker was lost.
    let overlapping = result.summary.gaps.iter().find(|gap| {
        let metrics_end_ms = gap.from_ms.saturating_sub(gap.unreported_ms.unwrap_or(0));
        metrics_end_ms < period.end_ms() && gap.to_ms > period.start_ms()
    });
    if let Some(gap) = overlapping {
        return Some(Problem::Missing(gap.cause));
    }

    let overlapping = interruptions
        .iter()
        .filter(|it| it.time_ms.start < period.end_ms() && it.time_ms.end > period.start_ms());
    if let Some(is_final) = overlapping.map(|interruption| interruption.is_final).max() {
        return Some(if is_final { Problem::Outage } else { Problem::Episode });
    }

    // `unsent` counts the requests that the generator could not send. `dropped` counts the
    // iterations that never started, because no VU was free or the generator was too late, and
    // `dropped_late` only the latter.
    let stats = &period.stats;
    let unsent: u64 = stats.steps.iter().map(|(_, step)| step.unsent).sum();
    // Iterations that start a little late still apply the load of their period.
    let is_load_reduced = period.saturation().is_some_and(|saturation| {
        saturation.caps_throughput(&result.plan) || stats.lag.percentile(50.0) > period.length() / 4
    });
    if is_load_reduced
        || exceeds_one_percent(stats.dropped_late, stats.iterations)
        || exceeds_one_percent(unsent, stats.requests())
    {
        return Some(Problem::Generator);
    }

    let thresholds = || applicable_thresholds(result, period);
    if let Some(failed) = thresholds().find(|threshold| period.fails(result, threshold)) {
        if !is_about_failures(failed) && period.generator_bottleneck(&result.plan).is_some() {
            return Some(Problem::Generator);
        }
        return Some(Problem::Threshold(Box::new(failed.clone())));
    }
    // A threshold is undecided if the period's unanswered requests could make it fail.
    if thresholds().any(|threshold| period.is_undecided(result, threshold)) {
        return Some(Problem::Unanswered);
    }

    // Results of earlier releases have no account that says why iterations were dropped.
    let accounts = &result.summary.account;
    let mut causes = accounts.iter().flat_map(|account| &account.causes);
    let lacked_vus =
        accounts.is_empty() || causes.any(|missing| missing.cause == LoadCause::NoFreeVu);
    (lacked_vus && exceeds_one_percent(stats.dropped, stats.iterations)).then_some(Problem::BusyVus)
}

const fn exceeds_one_percent(part: u64, total: u64) -> bool {
    part * 100 > total
}
