//! Threshold evaluation: when a threshold counts, and over which period.
//!
//! Thresholds are evaluated periodically while a job runs, and once more at its end. A value beyond
//! the limit is only a failure if it *counts*. For example, it does not count before the load has
//! begun, or while there are too few samples.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{
    DatacenterMetrics, LoadCause, ServerResult, SparseHistogram, Stats, TargetMetrics,
    ThresholdResult,
};
use hyperscale_model::{EndStatus, PartIndex, WorkflowIndex};
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Load, Threshold};
use hyperscale_results::timeline::{Clock, Lifecycle, Timeline};
use hyperscale_results::{
    AccountView, Assessment, Coverage, Doubt, Evidence, ThresholdView, UnjudgedFailures,
    is_request_name_guard, max_missing, threshold_label, workflows_without_requests,
};
use hyperscale_wire::{WorkflowReport, WorkflowState};

use crate::owner::final_metrics::FinalMetrics;
use crate::owner::{OwnedJob, millis};
use crate::state::Job;
use crate::statistics::{Times, threshold_view};

/// Within this time after a start or a pause, all workers have reported their VUs.
const VUS_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Reason for not evaluating a threshold of an interrupted job.
const NEVER_BEGAN: &str = "the job ended before its load began";

/// Whether a job was cancelled or timed out. Load that never ran says nothing about the target.
pub(super) const fn is_interrupted(status: &EndStatus) -> bool {
    matches!(status, EndStatus::Cancelled { .. } | EndStatus::TimedOut)
}

/// Whether a threshold is on a rate that covers only the time of the load.
fn is_rate_of_load(threshold: &Threshold) -> bool {
    threshold.aggregate == Aggregate::Rate && !threshold.uses_k6_rules
}

/// Whether a threshold requires a minimum rate, or a minimum count by a certain time.
fn is_minimum_over_time(threshold: &Threshold) -> bool {
    let depends_on_time = threshold.aggregate == Aggregate::Rate
        || (threshold.aggregate == Aggregate::Count && !threshold.after.is_zero());
    depends_on_time && matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual)
}

/// The additional inputs of the evaluation at the end of a job.
#[derive(Clone, Copy)]
pub(super) struct FinalEvaluation<'a> {
    pub(super) status: &'a EndStatus,
    pub(super) metrics: &'a FinalMetrics,
    pub(super) clock: &'a Clock,
    /// The job time at which the load ended.
    pub(super) load_end: Option<Duration>,
}

/// The inputs that all thresholds of one evaluation share.
struct Round<'a> {
    /// The datacenter of each part.
    names: Vec<&'a str>,
    clock: Clock,
    /// The job time.
    elapsed: Duration,
    /// Whether the number of VUs is representative at the moment.
    knows_vus: bool,
    /// The job time at which the load ended; `None` while the job runs.
    load_end: Option<Duration>,
    end: Option<FinalEvaluation<'a>>,
}

/// The rounds at the two job times between which the counted metrics of a running job end.
struct MeasuredRounds<'a> {
    /// Some attempt has reported up to this time.
    newest: Round<'a>,
    /// All attempts have reported up to this time.
    complete: Round<'a>,
}

/// The outcome of one threshold in one round.
struct Evaluation {
    result: ThresholdResult,
    /// The value is beyond the limit, counts, and is not in doubt.
    has_failed: bool,
    /// The reason that the threshold has neither passed nor failed.
    inconclusive: Option<String>,
    has_failing_estimate: bool,
    warning: Option<String>,
    /// False if the value would look like a failure, but says nothing about the target.
    shows_value: bool,
}

impl Evaluation {
    fn into_view(self, threshold: &Threshold, failing_since: Option<Duration>) -> ThresholdView {
        ThresholdView {
            passed: !self.has_failed && self.inconclusive.is_none(),
            not_judged: self.inconclusive,
            has_failing_estimate: self.has_failing_estimate,
            warning: self.warning,
            value: if self.shows_value { self.result.value } else { None },
            ..threshold_view(threshold, &self.result, failing_since)
        }
    }
}

impl OwnedJob {
    /// Evaluates all thresholds, updates their views, and adds an event for each new failure.
    /// Returns the label of the first threshold that must abort the job.
    pub(super) fn evaluate_thresholds(
        &mut self,
        state: &Job,
        elapsed: Duration,
        end: Option<FinalEvaluation<'_>>,
    ) -> Option<String> {
        let timeline = self.live_timeline(state, elapsed);
        let round = Round {
            names: state.datacenter_names(),
            clock: end.map_or(timeline.clock(), |end| end.clock).clone(),
            elapsed,
            knows_vus: self.knows_vus(elapsed),
            load_end: end.and_then(|end| end.load_end),
            end,
        };
        let measured = end.is_none().then(|| self.measured_rounds(&timeline, &round));
        drop(timeline);

        let has_server_threshold = self.plan.thresholds.iter().any(Threshold::is_about_servers);
        let server_metrics = has_server_threshold
            .then(|| self.statistics.scraped.values())
            .flatten()
            .unwrap_or_default();

        let mut aborting = None;
        let mut views = Vec::new();
        let mut events = Vec::new();
        for (index, threshold) in self.plan.thresholds.iter().enumerate() {
            let evaluation = match &measured {
                _ if threshold.is_about_servers() => {
                    self.evaluate_on_servers(threshold, &server_metrics, &round)
                }
                Some(measured) if is_minimum_over_time(threshold) => {
                    self.evaluate_minimum(threshold, measured)
                }
                Some(_) | None => self.evaluate_threshold(threshold, &round),
            };

            // The threshold that has aborted the job stays failed even if it recovers, and keeps
            // the value at which it last failed.
            let has_aborted = threshold.abort
                && state
                    .failed_threshold
                    .as_ref()
                    .is_some_and(|label| *label == threshold_label(threshold));
            if has_aborted && !evaluation.has_failed {
                let last = self.thresholds.get(index).cloned();
                let failing_since: Option<Duration> = None;
                let last = last.unwrap_or_else(|| {
                    threshold_view(threshold, &evaluation.result, failing_since)
                });
                views.push(ThresholdView { passed: false, ..last });
                continue;
            }

            let failing_since = &mut self.failing_since[index];
            if evaluation.has_failed {
                if failing_since.is_none() {
                    events.push(format!("threshold `{}` failed", threshold_label(threshold)));
                }
                let since = *failing_since.get_or_insert(elapsed);
                // `since` is a job time. The conversion to test time keeps waits and pauses from
                // counting toward `for_at_least`.
                let failing_for = round.clock.now.saturating_sub(round.clock.test.test_time(since));
                if threshold.abort && failing_for >= threshold.for_at_least {
                    aborting.get_or_insert_with(|| threshold_label(threshold));
                }
            } else {
                *failing_since = None;
            }

            let mut view = evaluation.into_view(threshold, *failing_since);
            view.is_implicit |= is_request_name_guard(&self.plan, index);
            view.is_value_assumed = !view.is_implicit
                && view.value == Some(0.0)
                && self.is_zero_assumed(threshold, &round);
            views.push(view);
        }

        self.thresholds = views;
        for text in events {
            self.add_job_event(elapsed, "threshold", text);
        }
        aborting
    }

    fn measured_rounds<'a>(
        &self,
        timeline: &Timeline<'_>,
        round: &Round<'a>,
    ) -> MeasuredRounds<'a> {
        let newest = self.statistics.series().newest().min(round.elapsed);
        let awaited_from = timeline.metrics_awaited_from();
        let complete = awaited_from.map_or(newest, |from| from.min(newest));

        let round_at = |elapsed| Round {
            names: round.names.clone(),
            clock: timeline.clock_at(elapsed),
            elapsed,
            ..*round
        };
        MeasuredRounds { newest: round_at(newest), complete: round_at(complete) }
    }

    /// Evaluates a minimum of a running job. It fails only if late metrics cannot be the reason.
    fn evaluate_minimum(&self, threshold: &Threshold, rounds: &MeasuredRounds<'_>) -> Evaluation {
        let evaluation = self.evaluate_threshold(threshold, &rounds.newest);
        let has_failed = evaluation.has_failed
            && !rounds.complete.clock.now.is_zero()
            && self.evaluate_threshold(threshold, &rounds.complete).has_failed;
        Evaluation { has_failed, ..evaluation }
    }

    /// Evaluates a threshold on the metrics of servers, over the load without its warm-up.
    fn evaluate_on_servers(
        &self,
        threshold: &Threshold,
        metrics: &TargetMetrics,
        round: &Round<'_>,
    ) -> Evaluation {
        let clock = &round.clock;
        let (warmup_end, forever) = clock.after_warmup();
        let start = if self.plan.run.warmup.is_zero() { Duration::ZERO } else { warmup_end };
        let (from, to) = clock.in_job(threshold.during.unwrap_or((start, forever)));
        let to = to.min(round.load_end.unwrap_or(round.elapsed));

        let endpoints = self.plan.run.observe.server_names();
        let ServerResult { result, doubt } =
            metrics.evaluate(threshold, &endpoints, millis(from)..millis(to));

        // While the job runs, the latest scrapes are always still missing.
        let is_final = round.end.is_some();
        let inconclusive = doubt.filter(|_| is_final).map(|doubt| doubt.to_string());
        let counts = is_final || (clock.now >= threshold.after && !result.is_tentative);
        Evaluation {
            result,
            has_failed: !result.passes && counts && inconclusive.is_none(),
            inconclusive,
            has_failing_estimate: false,
            warning: None,
            shows_value: true,
        }
    }

    /// Whether a threshold has a value only because k6 treats missing data as 0.
    fn is_zero_assumed(&self, threshold: &Threshold, round: &Round<'_>) -> bool {
        // If nothing was counted, the count is really 0.
        let is_counted = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        if !threshold.uses_k6_rules || is_counted {
            return false;
        }

        let strict = Threshold { uses_k6_rules: false, ..threshold.clone() };
        self.evaluate_threshold(&strict, round).result.value.is_none()
    }

    /// Measures one threshold, and decides whether its value counts.
    fn evaluate_threshold(&self, written: &Threshold, round: &Round<'_>) -> Evaluation {
        let clock = &round.clock;
        let after_warmup = self.without_warmup(written, round);
        let threshold = after_warmup.as_ref().unwrap_or(written);
        let mut times =
            Times { load_end: round.load_end, ..self.times(threshold, clock, round.elapsed) };
        // `times.run` is the divisor of rates, which must exclude the warm-up like the counts do.
        if after_warmup.is_some() {
            let (warmup_end, _) = clock.after_warmup();
            times.run = self.time_after(written, clock, warmup_end);
        }
        // A doubt is a reason why the value is inconclusive, such as missing load.
        let Assessment { result, doubt, warning } = self.assess(threshold, times, round);

        let is_of_vus = threshold.metric == BuiltIn::Vus.definition().name;
        let has_begun =
            clock.has_begun() && threshold.during.is_none_or(|(from, _)| from < clock.now);
        let time_for_abort = if threshold.uses_k6_rules { clock.run_time() } else { clock.now };
        let counts = match round.end {
            Some(end) if is_interrupted(end.status) => {
                has_begun && !self.lacks_load(threshold, result.value)
            }
            Some(_) => true,
            None if is_of_vus && !round.knows_vus => false,
            // A result is tentative while it has too few samples.
            None => has_begun && time_for_abort >= threshold.after && !result.is_tentative,
        };

        let is_final = round.end.is_some();
        let has_failing_estimate = matches!(doubt, Some(Doubt::Underrepresented(_)));
        let inconclusive = if is_final && !counts && !self.plan.policies.passes_without_data {
            Some(NEVER_BEGAN.to_owned())
        } else {
            doubt.map(|doubt| doubt.to_string())
        };
        Evaluation {
            result,
            has_failed: !result.passes && counts && inconclusive.is_none(),
            inconclusive,
            has_failing_estimate,
            warning,
            shows_value: counts || result.passes || (has_begun && !is_final && !is_of_vus),
        }
    }

    /// Computes a threshold's value. Only the final evaluation also considers missing load.
    fn assess(&self, threshold: &Threshold, times: Times<'_>, round: &Round<'_>) -> Assessment {
        let names = &round.names;
        if let Some(FinalEvaluation { metrics, .. }) = round.end {
            let evidence =
                Evidence { plan: &self.plan, totals: &metrics.totals, sent: &metrics.sent };
            return self.with_scopes(threshold, names, times, metrics, |scopes| {
                evidence.assess(threshold, scopes, times.run)
            });
        }

        let result = self
            .statistics
            .failure_with_pending(threshold, &self.plan, names, times)
            .unwrap_or_else(|| {
                self.statistics.evaluate_threshold(threshold, &self.plan, names, times)
            });
        Assessment { result, doubt: None, warning: None }
    }

    /// A copy of a threshold that is restricted to the time after the warm-up; `None` if the
    /// threshold applies as written.
    fn without_warmup(&self, threshold: &Threshold, round: &Round<'_>) -> Option<Threshold> {
        if !self.plan.skips_warmup(threshold) {
            return None;
        }
        let (from, to) = round.clock.after_warmup();
        let restricted = Threshold { during: Some((from, to)), ..threshold.clone() };
        let Some(end) = round.end else { return Some(restricted) };

        // At the end, a threshold whose requests belong to the warm-up, such as one on a login, is
        // evaluated over the whole job.
        let coverage_of = |threshold: &Threshold| {
            let times = self.times(threshold, &round.clock, round.elapsed);
            self.with_scopes(threshold, &round.names, times, end.metrics, |scopes| {
                Coverage::of(threshold, &self.plan, scopes, times.run)
            })
        };
        let outlasts_warmup = round.clock.has_run_after(from)
            && coverage_of(&restricted).outlasts_warmup(coverage_of(threshold));
        outlasts_warmup.then_some(restricted)
    }

    /// Calls `read` with each datacenter's final metrics in a threshold's period.
    fn with_scopes<T>(
        &self,
        threshold: &Threshold,
        names: &[&str],
        times: Times<'_>,
        metrics: &FinalMetrics,
        read: impl FnOnce(&[DatacenterMetrics<'_, SparseHistogram>]) -> T,
    ) -> T {
        if times.covers_totals() {
            let stats = names.iter().copied().zip(&metrics.parts);
            return read(&self.statistics.scopes(threshold, stats, times, true));
        }

        let totals = |part: PartIndex| metrics.parts.get(usize::from(part.0)).cloned();
        let mut due = self.statistics.selected(&self.plan, names, times, totals);
        if times.during.is_some() {
            due.iter_mut().for_each(|(_, stats)| metrics.overdue.classify(stats));
        }
        let stats = due.iter().map(|(name, stats)| (*name, stats));
        read(&self.statistics.scopes(threshold, stats, times, true))
    }

    /// The failed requests of a job that no threshold selects.
    pub(super) fn unjudged_failures(
        &self,
        names: &[&str],
        clock: &Clock,
        metrics: &FinalMetrics,
    ) -> UnjudgedFailures {
        let mut failures = UnjudgedFailures::of(&metrics.totals);
        for threshold in &self.plan.thresholds {
            let times = self.times(threshold, clock, Duration::ZERO);
            self.with_scopes(threshold, names, times, metrics, |scopes| {
                failures.remove_covered_by(threshold, &self.plan, scopes);
            });
        }
        failures
    }

    /// The reports of each workflow other than setup and cleanup, from the datacenters with a share
    /// of it.
    fn loads(&self) -> impl Iterator<Item = Vec<&WorkflowReport>> {
        let is_load = |load: &Load| !matches!(load, Load::Once { .. });
        let workflows = self.plan.workflows.iter().enumerate();
        workflows.filter(move |(_, workflow)| is_load(&workflow.load)).map(|(index, _)| {
            let reports = self.workflow_reports(index);
            let completed = WorkflowState::Ended(EndStatus::Completed);
            reports
                .filter(|workflow| workflow.started.is_some() || workflow.state != completed)
                .collect()
        })
    }

    /// Whether the number of VUs is representative: not while a load starts, pauses, or ends in
    /// only some datacenters.
    fn knows_vus(&self, elapsed: Duration) -> bool {
        let since = elapsed.saturating_sub(VUS_KNOWN_AFTER);
        let runs_since = |report: &WorkflowReport, at| {
            report.ended.is_none() && report.started.is_some_and(|started| started < at)
        };
        let running = || {
            self.loads()
                .filter(|reports| reports.iter().any(|report| runs_since(report, Duration::MAX)))
        };

        running().next().is_some()
            && running().flatten().all(|report| runs_since(report, since))
            && self.reports().all(|report| report.pauses.between(since, elapsed).is_zero())
            && !self.statistics.has_end_after(since)
    }

    /// Whether load that never began explains a value: it is absent, or only the setup was counted.
    fn lacks_load(&self, threshold: &Threshold, value: Option<f64>) -> bool {
        let has_any_begun = self.loads().flatten().any(|report| report.started.is_some());
        let have_all_begun = self.loads().flatten().all(|report| report.started.is_some());

        let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        let is_short = |value: f64| {
            is_amount
                && threshold.op.may_pass_if_higher(value, threshold.value)
                && (value <= 0.0 || !has_any_begun)
        };
        !have_all_begun && value.is_none_or(is_short)
    }

    fn times<'c>(&self, threshold: &Threshold, clock: &'c Clock, elapsed: Duration) -> Times<'c> {
        let run = match threshold.during {
            Some((from, to)) => clock.end_of_rates(from).min(to).saturating_sub(from),
            None => self.time_after(threshold, clock, Duration::ZERO),
        };

        Times {
            elapsed,
            load_end: None,
            run,
            during: threshold.during.map(|range| clock.in_job(range)),
            left_out: self.left_out_of(threshold, clock),
        }
    }

    /// The time from the test time `from` on by which a threshold divides a count.
    fn time_after(&self, threshold: &Threshold, clock: &Clock, from: Duration) -> Duration {
        if is_rate_of_load(threshold) {
            let workflows = self.workflows_with_steps(threshold);
            return clock.rate_time(|workflow| workflows.contains(&workflow), from);
        }
        // k6 divides by the time of the whole test.
        if from.is_zero() { clock.run_time() } else { clock.now.saturating_sub(from) }
    }

    /// The workflows of the steps that a threshold selects.
    fn workflows_with_steps(&self, threshold: &Threshold) -> BTreeSet<WorkflowIndex> {
        let steps = self.plan.steps.iter().filter(|step| threshold.filter.matches_step(step));
        steps.map(|step| step.workflow).collect()
    }

    /// The setup and the teardown, if a threshold must not count them.
    fn left_out_of<'c>(&self, threshold: &Threshold, clock: &'c Clock) -> Option<&'c Lifecycle> {
        let lifecycle = &clock.lifecycle;
        if lifecycle.is_empty() || !is_rate_of_load(threshold) {
            return None;
        }

        let workflows = self.workflows_with_steps(threshold);
        let is_about_lifecycle =
            !workflows.is_empty() && workflows.iter().all(|workflow| lifecycle.includes(*workflow));
        (!is_about_lifecycle).then_some(lifecycle)
    }

    /// Fails a completed job that cannot have tested its target, whatever its thresholds say: no
    /// request was sent or answered, all requests failed and the thresholds do not cover them, or a
    /// workflow ran to its end without a request.
    ///
    /// If lost metrics may have had the absent requests, the job is inconclusive instead.
    pub(super) fn add_load_failures(
        &mut self,
        totals: &Stats<SparseHistogram>,
        unjudged: &UnjudgedFailures,
        accounts: &[AccountView],
    ) {
        if self.plan.steps.is_empty() || self.plan.policies.fails_only_by_thresholds {
            return;
        }

        let mut failures = Vec::new();
        let outcomes = totals.outcomes();
        let mut doubts = Vec::new();
        if outcomes.ended() == 0
            && let Some(cause) = accounts.iter().find_map(cause_of_lost_metrics)
        {
            doubts.push(inconclusive_rule("the target responds".to_owned(), cause));
        } else if totals.requests() == 0 {
            // What the generator could not send is missing load, unless the test allows all of
            // that.
            let is_missing = totals.steps.iter().any(|(_, step)| step.unsent > 0);
            if self.statistics.has_shortfall(LoadCause::NoRoute) {
                // If no worker at all has a route, the target's address is the likely mistake.
                failures.push("no worker could connect: the target is unreachable".to_owned());
            } else if !is_missing || max_missing(&self.plan) >= 1.0 {
                failures.push("no request was sent".to_owned());
            }
        } else if outcomes.ended() == 0 {
            failures.push("no request was answered before the load ended".to_owned());
        } else {
            // `unjudged` has the failures that no threshold selects. Thresholds may accept
            // failures, but not those of a test that has not sent a single byte.
            let has_sent = totals.steps.iter().any(|(_, step)| step.bytes_out > 0);
            if outcomes.failed() == outcomes.ended() && (unjudged.count() > 0 || !has_sent) {
                failures.push("all requests failed".to_owned());
            } else if self.plan.policies.separates_lifecycle
                && unjudged.spoil_whole_load(&self.plan, totals)
            {
                failures.push("all requests outside the setup and teardown failed".to_owned());
            }
            let idle = workflows_without_requests(&self.plan, totals);
            let idle = idle.filter(|&workflow| self.has_completed(workflow));
            let names = idle.filter_map(|workflow| Some(&self.plan.workflow(workflow)?.name));
            for name in names {
                let account = accounts.iter().find(|account| account.workflow == *name);
                match account.and_then(cause_of_lost_metrics) {
                    Some(cause) => {
                        let rule = format!("workflow {name} sends requests");
                        doubts.push(inconclusive_rule(rule, cause));
                    }
                    None => failures.push(format!("workflow {name} sent no requests")),
                }
            }
        }

        self.thresholds.extend(failures.into_iter().map(ThresholdView::of_load));
        self.thresholds.extend(doubts);
    }

    /// Whether a workflow has run to its end wherever it has started.
    fn has_completed(&self, workflow: WorkflowIndex) -> bool {
        self.workflow_reports(usize::from(workflow.0))
            .all(|report| report.state == WorkflowState::Ended(EndStatus::Completed))
    }
}

/// The reason why a workflow may have sent requests that were never reported.
pub(super) fn cause_of_lost_metrics(account: &AccountView) -> Option<LoadCause> {
    account.causes.iter().map(|missing| missing.cause).find(|cause| cause.hides_requests())
}

/// A built-in rule that cannot be evaluated. It keeps a job from passing even if `max_missing`
/// allows the loss.
fn inconclusive_rule(rule: String, cause: LoadCause) -> ThresholdView {
    let reason = cause.description().sentence.to_owned();
    ThresholdView { not_judged: Some(reason), ..ThresholdView::of_load(rule) }
}
