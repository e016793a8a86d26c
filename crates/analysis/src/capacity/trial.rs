//! Evaluation of one trial of a capacity search.
//!
//! | Outcome | Meaning |
//! |---|---|
//! | `Holds` | The target sustained the rate, or has recovered from an overload. |
//! | `Fails` | The target was overloaded, or has not recovered. |
//! | `Unsettled` | The load was not steady yet, or the failure may be chance. |
//! | `Generator` | The generator could not send the rate. |
//! | `Disturbed` | Load or metrics are missing for another reason. |
//!
//! Only the first two say something about the target's capacity.
//!
//! An `Order` has the parameters of a trial: its rate, its warm-up, its measured time, and its
//! kind. A short trial narrows the range of rates, a long one confirms a rate, and a recovery trial
//! checks at a low rate whether the target is back to normal after an overload.
//!
//! A trial's `settles_s` is the time that its load needs to become steady. If the trial is
//! unsettled, the search extends the warm-up of later trials at that rate or above to cover this
//! time. A value of 0 asks for no extension.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{
    Load, Order, Plan, Search, SearchState, Threshold, Trial, TrialKind, TrialOutcome,
};
use hyperscale_results::{
    Claim, FailureSubject, Failures, JobResult, Latency, Objection, PeriodStats, RunStatus,
    Summary, ThresholdView, iteration_seconds, mean_iteration_seconds, metric_label, millis, share,
    us,
};
use hyperscale_wording::objection_text;

use super::backlog::Backlog;
use super::diagnosis::FailedTrial;
use super::symptoms::{Failure, Symptoms};
use super::trend::Thirds;
use crate::period::PeriodRules;

/// Maximum fraction of a trial's load that may be missing.
const MISSING_MAX: f64 = 0.01;

/// After an overload, a median latency counts as normal up to this factor plus these microseconds.
const RECOVERED_FACTOR: f64 = 2.0;
const RECOVERED_MARGIN_US: f64 = 5_000.0;
/// The highest median that counts as normal if no trial has shown what is normal for the target.
const RECOVERED_DEFAULT_US: f64 = 1e6;
/// After an overload, or without a step, the error rate may exceed the normal one by this much.
const NORMAL_ERROR_MARGIN: f64 = 0.05;

/// The reason of a trial that was stopped without a result. Later trials recognize it by this text.
const STOPPED: &str = "the trial was stopped";
/// Minimum measured time for a stopped trial to count.
const STOPPED_COUNTS_FROM: Duration = Duration::from_secs(2);
/// Maximum number of times that a rate is repeated with a longer warm-up because its backlog
/// shrinks.
const UNSETTLED_MAX: usize = 3;

/// The job time, in milliseconds, in which a trial is measured: from the end of the warm-up of its
/// last workflow to its planned end or its stop. The range is empty if the load never started.
pub(super) fn measured_time(result: &JobResult, order: &Order) -> Range<u64> {
    let add_seconds = |ms: u64, seconds: f64| {
        ms.saturating_add(Duration::try_from_secs_f64(seconds).map_or(u64::MAX, millis))
    };
    let last_start = result
        .plan
        .workflows
        .iter()
        .zip(&result.workflow_starts_ms)
        .filter(|(workflow, _)| !matches!(workflow.load, Load::Once { .. }))
        .filter_map(|(_, start_ms)| *start_ms)
        .max();

    let from = add_seconds(last_start.unwrap_or(u64::MAX), order.warm_up_s);
    from..add_seconds(from, order.measured_s).min(result.stop_ms())
}

/// Evaluates a trial, and its thresholds without the warm-up.
pub(super) fn evaluate(
    result: &JobResult,
    state: &SearchState,
) -> (EvaluatedTrial, Vec<ThresholdView>) {
    let SearchState { search, order } = state;
    let time = measured_time(result, order);
    // The slowest requests end after the load, and must be included.
    let measured = PeriodStats::in_range(&result.series, time.start, u64::MAX);
    let mut views = thresholds_after_warmup(result, &measured);

    let first_not_passed = |is_selected: fn(&ThresholdView) -> bool| {
        let index = views.iter().position(|view| !view.passed && is_selected(view))?;
        result.plan.thresholds.get(index)
    };
    let evaluation = Evaluation {
        result,
        search,
        under_load: PeriodStats::in_range(&result.series, time.start, time.end),
        threshold_without_data: first_not_passed(|view| view.value.is_none()),
        symptoms: Symptoms {
            result,
            measured: &measured,
            thirds: Thirds::of(&result.series, &time),
            backlog: Backlog::during(&result.series, &time),
            failed_threshold: first_not_passed(|view| view.value.is_some()),
            // Such a view is a failed pseudo-threshold that reports a problem with the load.
            load_failure: views.iter().find(|view| view.is_about_load && view.has_failed()),
            is_confirmation: order.kind == TrialKind::Long,
        },
    };
    let without = state.left_out_step().map(str::to_owned);
    let trial = evaluation.decide(Trial { without, ..measure_trial(result, order, &measured) });

    for (threshold, view) in result.plan.thresholds.iter().zip(&mut views) {
        // A threshold is inconclusive (`not_judged`) if unanswered requests could make it fail.
        if view.passed && measured.is_undecided(result, threshold) {
            view.passed = false;
            view.not_judged = Some("unanswered requests could make it fail".to_owned());
        }
    }
    (trial, views)
}

/// A trial with its metrics. It counts as passed until the evaluation finds otherwise.
fn measure_trial(result: &JobResult, order: &Order, measured: &PeriodStats<'_>) -> Trial {
    let summary = &result.summary;
    let latency = Latency::of(&measured.latency);
    let outcomes = measured.stats.outcomes();
    let whole_trial = PeriodStats::of(&result.series);

    Trial {
        job: summary.job,
        order: *order,
        without: None,
        outcome: TrialOutcome::Holds,
        reason: String::new(),
        requests: outcomes.total(),
        failed: outcomes.failed(),
        p50_us: latency.p50,
        p95_us: latency.p95,
        p99_us: latency.p99,
        // The load is steady once most of the first iterations have reached their last step.
        settles_s: iteration_seconds(result, 90.0),
        // A trial starts single tasks, whose duration says nothing about the pace of a user.
        iteration_s: mean_iteration_seconds(result, &whole_trial).filter(|_| {
            !result.plan.policies.iterations_are_tasks && whole_trial.has_pauses(result)
        }),
        took_s: Duration::from_millis(summary.waited_ms + summary.run_ms()).as_secs_f64(),
        broke: Vec::new(),
        excess: None,
    }
}

fn with_outcome(trial: Trial, outcome: TrialOutcome, reason: impl Into<String>) -> EvaluatedTrial {
    Trial { outcome, reason: reason.into(), ..trial }.into()
}

/// A trial with its outcome.
pub(super) struct EvaluatedTrial {
    pub(super) trial: Trial,
    /// What gave way in the target. It is empty unless the trial failed.
    pub(super) claims: Vec<Claim>,
}

impl From<Trial> for EvaluatedTrial {
    fn from(trial: Trial) -> Self {
        Self { trial, claims: Vec::new() }
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn has_more_errors(trial: &Trial, normal: &Trial) -> bool {
    let error_rate = |trial: &Trial| trial.failed as f64 / trial.requests.max(1) as f64;
    error_rate(trial) > error_rate(normal) + NORMAL_ERROR_MARGIN
}

/// All that the outcome of a trial depends on.
struct Evaluation<'a> {
    result: &'a JobResult,
    /// The search before this trial.
    search: &'a Search,
    /// From the end of the warm-up to the end of the load.
    under_load: PeriodStats<'a>,
    /// The first threshold that did not pass because it has no value.
    threshold_without_data: Option<&'a Threshold>,
    symptoms: Symptoms<'a>,
}

impl Evaluation<'_> {
    /// Sets the outcome of a trial by the first rule that applies.
    fn decide(&self, trial: Trial) -> EvaluatedTrial {
        // A trial that was stopped this early has too little data for any of the other rules.
        if self.was_stopped() && self.under_load.length() < STOPPED_COUNTS_FROM {
            return with_outcome(trial, TrialOutcome::Disturbed, STOPPED);
        }
        // A recovery trial does not measure capacity. It is only compared with the healthy target.
        if trial.order.kind == TrialKind::Recovery {
            return match self.not_recovered_reason(&trial) {
                Some(reason) => with_outcome(trial, TrialOutcome::Fails, reason),
                None => trial.into(),
            };
        }

        // An iteration that throws frees its VU at once, so such a trial only seems to have its load.
        if let Some(reason) = self.broken_iterations() {
            return with_outcome(trial, TrialOutcome::Disturbed, reason);
        }

        let failure = self.symptoms.failure().or_else(|| self.repeated_stop(&trial));
        let failure = failure.or_else(|| self.dependence_on_left_out_step(&trial));

        // The target can be blamed only if the generator and the cluster did their part. A delay of the
        // generator cannot make a trial pass, as long as the load is sent.
        let summary = &self.result.summary;
        let has_lost_load =
            failure.is_some() || self.has_dropped_iterations(&trial) || self.was_stopped();
        let limit = self.under_load.generator_limit().filter(|_| has_lost_load);
        if let Some(why) = limit.or_else(|| unsent_reason(summary)) {
            let reason = format!("the generator is the limit, because {why}; add workers");
            return with_outcome(trial, TrialOutcome::Generator, reason);
        }
        if let Some(reason) = disturbance(summary) {
            return with_outcome(trial, TrialOutcome::Disturbed, reason);
        }

        match failure {
            Some(failure) => self.decide_failure(trial, failure),
            None => self.decide_pass(trial),
        }
    }

    /// The reason, if too many iterations have failed although the target has met its thresholds.
    fn broken_iterations(&self) -> Option<String> {
        let objection = self.result.summary.objections.iter().find(|objection| {
            matches!(
                objection,
                Objection::Failures(Failures { subject: FailureSubject::Iterations, .. })
            )
        })?;
        self.symptoms.failed_threshold.is_none().then(|| objection_text(objection))
    }

    fn has_dropped_iterations(&self, trial: &Trial) -> bool {
        let planned = trial.order.rate * trial.order.measured_s;
        dropped_reason(&self.result.plan, &self.under_load, planned).is_some()
    }

    /// Decides whether a failure counts, or the rate should be tried again.
    fn decide_failure(&self, mut trial: Trial, failure: Failure<'_>) -> EvaluatedTrial {
        let order = trial.order;
        let repetitions = self.unsettled_trials_like(&trial);

        if self.symptoms.is_improving() && repetitions < UNSETTLED_MAX {
            // A threshold failed, but the target got better during the trial. The first time, the
            // rate is repeated with the same warm-up. A backlog that appears a second time comes
            // with each start, so the next warm-up must be long enough to work it off.
            trial.settles_s =
                if repetitions > 0 { order.warm_up_s + order.measured_s } else { 0.0 };
            let reason = "the target was still working off a backlog";
            return with_outcome(trial, TrialOutcome::Unsettled, reason);
        }

        // A rate gets one more trial if the failure contradicts a confirmation run, or if a single
        // stall could explain it. A stopped trial gets none, because the client stops only a trial
        // that looks clearly overloaded.
        let may_be_chance = repetitions == 0
            && !self.was_stopped()
            && (self.has_confirmed_more_than(&order) || !self.symptoms.are_conclusive());
        if may_be_chance {
            // The warm-up was not at fault, so the repetition keeps it.
            trial.settles_s = 0.0;
            let reason = format!("{}, perhaps by chance", failure.reason);
            return with_outcome(trial, TrialOutcome::Unsettled, reason);
        }

        let failed = FailedTrial {
            result: self.result,
            search: self.search,
            rate: order.rate,
            measured: self.symptoms.measured,
            thirds: &self.symptoms.thirds,
            failed_threshold: failure.threshold,
        };
        // From `excess`, the search estimates how far this rate is above the limit.
        trial.excess = Some(failed.excess());
        EvaluatedTrial {
            claims: failed.claims(),
            ..with_outcome(trial, TrialOutcome::Fails, failure.reason)
        }
    }

    /// Decides whether a trial without signs of overload has tested its rate well enough to pass.
    ///
    /// An idle iteration is one that finished without a request, although its workflow has some.
    /// Only a confirmation run needs data for every threshold: a short trial merely narrows the
    /// range, and measures a third as long.
    ///
    /// The first case that applies gives the reason. A stopped trial never passes, but that case
    /// comes last: after the reason [`STOPPED`], another stop counts as a failure of the target, so
    /// that reason is given only if nothing else was wrong with the trial.
    fn decide_pass(&self, trial: Trial) -> EvaluatedTrial {
        let order = trial.order;
        let stats = &self.symptoms.measured.stats;

        let planned = order.rate * order.measured_s;
        if let Some(reason) = dropped_reason(&self.result.plan, &self.under_load, planned) {
            with_outcome(trial, TrialOutcome::Generator, reason)
        } else if trial.requests == 0 && stats.iterations_idle > 0 {
            let reason = "no iteration after the warm-up sent a request";
            with_outcome(trial, TrialOutcome::Disturbed, reason)
        } else if trial.settles_s > order.warm_up_s.max(1.0) {
            let reason =
                format!("iterations take {}, longer than the warm-up", us(trial.settles_s * 1e6));
            with_outcome(trial, TrialOutcome::Unsettled, reason)
        } else if !self.was_stopped() && trial.requests == 0 && stats.iterations == 0 {
            // Slow iterations were ruled out above, because a longer warm-up helps with those. A
            // stopped trial skips this case: a target that hangs also leaves nothing to measure.
            with_outcome(trial, TrialOutcome::Disturbed, "nothing was measured after the warm-up")
        } else if self.symptoms.is_confirmation
            && let Some(threshold) = self.threshold_without_data
        {
            let reason = format!("{} has no data; raise --trial", metric_label(threshold));
            with_outcome(trial, TrialOutcome::Disturbed, reason)
        } else if self.was_stopped() {
            with_outcome(trial, TrialOutcome::Disturbed, STOPPED)
        } else {
            trial.into()
        }
    }

    fn was_stopped(&self) -> bool {
        self.result.summary.status != RunStatus::Completed
    }

    /// The client stops a trial that looks overloaded. Once may be chance, but a second stop of the
    /// same trial is a failure.
    fn repeated_stop(&self, trial: &Trial) -> Option<Failure<'static>> {
        let was_stopped_before = self
            .earlier_trials_like(trial)
            .any(|earlier| earlier.reason == STOPPED && earlier.order == trial.order);
        (self.was_stopped() && was_stopped_before)
            .then(|| Failure::because("the target falls behind again and again"))
    }

    /// The other steps may need one that was left out, such as a login that sets a cookie. Their
    /// errors are then cheap for the target, so they must not pass for lack of a threshold.
    fn dependence_on_left_out_step(&self, trial: &Trial) -> Option<Failure<'static>> {
        let normal = self.search.healthiest_trial().filter(|_| trial.without.is_some())?;
        has_more_errors(trial, normal).then(|| Failure::because("the other steps have errors"))
    }

    /// The earlier trials of the same kind and rate, with the same steps.
    fn earlier_trials_like(&self, trial: &Trial) -> impl Iterator<Item = &Trial> {
        self.search.trials.iter().filter(move |earlier| {
            earlier.order.kind == trial.order.kind
                && earlier.order.rate.to_bits() == trial.order.rate.to_bits()
                && earlier.without == trial.without
        })
    }

    fn unsettled_trials_like(&self, trial: &Trial) -> usize {
        let earlier = self.earlier_trials_like(trial);
        earlier.filter(|earlier| earlier.outcome == TrialOutcome::Unsettled).count()
    }

    /// Whether a confirmation run has passed at a higher rate, and for a longer time.
    fn has_confirmed_more_than(&self, order: &Order) -> bool {
        self.search.trials.iter().any(|trial| {
            trial.order.kind == TrialKind::Long
                && trial.outcome == TrialOutcome::Holds
                && trial.order.rate > order.rate
                && trial.order.measured_s > order.measured_s
        })
    }

    /// The reason, if a recovery trial shows that the target still suffers from an earlier
    /// overload.
    fn not_recovered_reason(&self, trial: &Trial) -> Option<String> {
        // The reference is the trial with the lowest median latency among those that passed.
        let Some(normal) = self.search.healthiest_trial() else {
            // No trial has passed, so there is nothing to compare with.
            if let Some(threshold) = self.symptoms.failed_threshold {
                return Some(format!("{} still fails", metric_label(threshold)));
            }
            return (trial.p50_us > RECOVERED_DEFAULT_US)
                .then(|| format!("p50 is {}", us(trial.p50_us)));
        };

        if trial.requests == 0 || has_more_errors(trial, normal) {
            let percentage = share(trial.failed, trial.requests);
            return Some(format!("{percentage} of the requests still fail"));
        }

        // The median of all requests is only a fallback: it would hide the backlog of one step, and
        // can jump between two steps.
        let mut medians = self.step_medians();
        if medians.is_empty() {
            medians.push(Median {
                label: "p50".to_owned(),
                now_us: trial.p50_us,
                usual_us: normal.p50_us,
            });
        }
        let high = medians.into_iter().find(Median::is_high)?;
        Some(format!("{} is still {}, up from {}", high.label, us(high.now_us), us(high.usual_us)))
    }

    /// The medians of the steps that had several requests, and whose usual latency is known.
    fn step_medians(&self) -> Vec<Median> {
        let Some(usual) = &self.search.usual else { return Vec::new() };

        let mut medians = Vec::new();
        for (index, part, step) in self.symptoms.measured.stats.steps_and_parts() {
            let name = self.result.plan.names().step_or_part(index, part);
            if step.latency.len() > 1
                && let Some(usual) = usual.steps.get(&name)
            {
                medians.push(Median {
                    label: format!("p50 of {name}"),
                    now_us: Latency::of(&step.latency).p50,
                    usual_us: usual.p50_us,
                });
            }
        }
        medians
    }
}

/// A median latency in a recovery trial, and on the healthy target.
struct Median {
    label: String,
    now_us: f64,
    usual_us: f64,
}

impl Median {
    fn is_high(&self) -> bool {
        self.now_us > self.usual_us * RECOVERED_FACTOR + RECOVERED_MARGIN_US
    }
}

/// Evaluates the thresholds again without the warm-up. A threshold that has no value then, such as
/// one on a login, keeps its result for the whole job. The views are in the plan's order, followed
/// by any pseudo-thresholds.
fn thresholds_after_warmup(result: &JobResult, measured: &PeriodStats<'_>) -> Vec<ThresholdView> {
    let mut views = result.summary.thresholds.clone();
    for (threshold, view) in result.plan.thresholds.iter().zip(&mut views) {
        // A trial has its own, stricter rules for missing load and unanswered requests.
        if view.not_judged.take().is_some() {
            // Failed scrapes leave a threshold on servers without a usable value.
            view.value =
                view.value.filter(|_| !threshold.is_about_servers() && !view.is_value_assumed);
            view.passed = view.value.is_some();
        }

        // Only the whole job is evaluated without its failed requests.
        if let Some(evaluated) =
            measured.evaluate(result, threshold).filter(|_| view.value_with_failures.is_none())
        {
            view.passed = evaluated.passes;
            view.value = evaluated.value;
            let since = view.broken_since_ms.unwrap_or(0).max(measured.start_ms());
            view.broken_since_ms = (!evaluated.passes).then_some(since);
        }
    }
    views
}

/// The reason, if the generator lacked file descriptors or ports to send requests.
fn unsent_reason(summary: &Summary) -> Option<String> {
    summary
        .account
        .iter()
        .flat_map(|account| &account.causes)
        .find(|missing| matches!(missing.cause, LoadCause::NoDescriptors | LoadCause::NoPorts))
        .map(|missing| missing.text.clone())
}

/// The reason for missing load that neither the target nor the generator's speed explains.
fn disturbance(summary: &Summary) -> Option<String> {
    use LoadCause::{Cancelled, GeneratorLate, NoFreeVu};

    for account in &summary.account {
        for missing in &account.causes {
            let may_be_overload = matches!(missing.cause, Cancelled | GeneratorLate | NoFreeVu);
            if !may_be_overload && missing.amount > account.planned * MISSING_MAX {
                return Some(missing.text.clone());
            }
        }
    }

    if summary.partial {
        return Some("load or metrics are missing".to_owned());
    }
    if let Some(limit) = summary.account.iter().find_map(|account| account.limits.first()) {
        return Some(limit.text.clone());
    }
    // The last possibility is that the datacenters did not send their load at the same time.
    summary.apart.clone()
}

/// The reason, if any iteration was dropped for lack of a VU, or too many for being late.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn dropped_reason(
    plan: &Plan,
    under_load: &PeriodStats<'_>,
    planned_iterations: f64,
) -> Option<&'static str> {
    let stats = &under_load.stats;
    if stats.dropped > stats.dropped_late {
        let mut workflows = (0..).map(WorkflowIndex).take(plan.workflows.len());
        if workflows.any(|workflow| plan.vus_own_unique_rows(workflow)) {
            Some(
                "all VUs are busy, and each needs a unique row; add rows, or raise --vus if some are unused",
            )
        } else {
            Some("all VUs are busy; raise --vus")
        }
    } else if stats.dropped_late as f64 > planned_iterations * MISSING_MAX {
        Some("the generator is the limit, because it drops iterations; add workers")
    } else {
        None
    }
}
