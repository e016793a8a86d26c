//! Threshold evaluation: when a threshold counts, and over which period.
//!
//! Thresholds are evaluated periodically while a job runs, and once more at its end. A value beyond
//! the limit is only a failure if it *counts*. For example, it does not count before the load has
//! begun, or while there are too few samples.

mod allowances;
mod every;
pub(crate) mod periods;
mod recent;
mod scopes;

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{
    DatacenterMetrics, ServerResult, SparseHistogram, TargetMetrics, ThresholdResult,
};
use hyperscale_model::{EndStatus, PartIndex, WorkflowIndex};
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, FlowMetric, Load, Plan, Threshold};
use hyperscale_record::{RunRecord, Statistics, ThresholdHistory};
use hyperscale_results::{FailedPeriod, ThresholdView, millis, threshold_label};
use hyperscale_wire::{WorkflowReport, WorkflowState};

use self::scopes::{MetricReader, Times, threshold_view};
use crate::final_metrics::FinalMetrics;
use crate::timeline::{Clock, Lifecycle, Timeline};
use crate::verdict::assessment::{Assessment, Doubt};
use crate::verdict::evidence::Evidence;
use crate::warmup::Coverage;

/// Within this time after a start or a pause, all workers have reported their VUs.
const VUS_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Reason for not evaluating a threshold of an interrupted job.
const NEVER_BEGAN: &str = "the job ended before its load began";

/// Whether a job was cancelled or timed out. Load that never ran says nothing about the target.
pub(crate) const fn is_interrupted(status: &EndStatus) -> bool {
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
pub(crate) struct FinalEvaluation<'a> {
    pub(crate) status: &'a EndStatus,
    pub(crate) metrics: &'a FinalMetrics,
    pub(crate) clock: &'a Clock,
    /// The job time at which the load ended.
    pub(crate) load_end: Option<Duration>,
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
    value_with_failures: Option<f64>,
    failed_periods: Vec<FailedPeriod>,
    /// False if the value would look like a failure, but says nothing about the target.
    shows_value: bool,
}

impl Evaluation {
    const fn fail_with(&mut self, value: Option<f64>) {
        self.result.value = value;
        self.result.passes = false;
        self.has_failed = true;
        self.shows_value = true;
    }

    fn into_view(self, threshold: &Threshold, failing_since: Option<Duration>) -> ThresholdView {
        ThresholdView {
            passed: !self.has_failed && self.inconclusive.is_none(),
            not_judged: self.inconclusive,
            has_failing_estimate: self.has_failing_estimate,
            value_with_failures: self.value_with_failures,
            failed_periods: self.failed_periods,
            value: if self.shows_value { self.result.value } else { None },
            ..threshold_view(threshold, &self.result, failing_since)
        }
    }
}

/// The outcome of one evaluation of all thresholds.
#[derive(Debug)]
pub struct ThresholdRound {
    /// The state of each threshold.
    pub views: Vec<ThresholdView>,
    /// What the job's next record must carry.
    pub history: Vec<ThresholdHistory>,
    /// The text of an event for each threshold that has begun to fail.
    pub events: Vec<String>,
    /// The label of the first threshold that must abort the job.
    pub aborting: Option<String>,
}

/// Evaluates the thresholds of a running job.
#[must_use]
pub fn watch_thresholds(record: &RunRecord<'_>) -> ThresholdRound {
    let evaluator = Evaluator::of(record);
    let timeline = Timeline::live(record);
    let round = evaluator.round(timeline.clock(), record.now, None);
    evaluator.evaluate_all(&round, Some(&evaluator.measured_rounds(&timeline, &round)))
}

/// Evaluates the thresholds of one record.
pub(crate) struct Evaluator<'a> {
    record: &'a RunRecord<'a>,
    plan: &'a Plan,
    statistics: &'a Statistics,
    reader: MetricReader<'a>,
}

impl<'r> Evaluator<'r> {
    pub(crate) fn of(record: &'r RunRecord<'r>) -> Self {
        let statistics = &*record.statistics;
        Self { record, plan: &record.plan, statistics, reader: MetricReader { statistics } }
    }

    /// Evaluates all thresholds for the last time.
    pub(crate) fn at_end(&self, end: FinalEvaluation<'_>) -> ThresholdRound {
        self.evaluate_all(&self.round(end.clock, end.clock.elapsed, Some(end)), None)
    }

    fn round<'a>(
        &self,
        clock: &Clock,
        elapsed: Duration,
        end: Option<FinalEvaluation<'a>>,
    ) -> Round<'a>
    where
        'r: 'a,
    {
        Round {
            names: self.record.datacenter_names(),
            clock: clock.clone(),
            elapsed,
            knows_vus: self.knows_vus(elapsed),
            load_end: end.and_then(|end| end.load_end),
            end,
        }
    }

    /// `measured` is present while the job runs.
    fn evaluate_all(
        &self,
        round: &Round<'_>,
        measured: Option<&MeasuredRounds<'_>>,
    ) -> ThresholdRound {
        let mut history = self.record.thresholds.clone();
        history.resize(self.plan.thresholds.len(), ThresholdHistory::default());

        let has_server_threshold = self.plan.thresholds.iter().any(Threshold::is_about_servers);
        let server_metrics = has_server_threshold
            .then(|| self.statistics.scraped.values())
            .flatten()
            .unwrap_or_default();

        let mut aborting = None;
        let mut views = Vec::new();
        let mut events = Vec::new();
        for (index, threshold) in self.plan.thresholds.iter().enumerate() {
            let mut evaluation = match measured {
                _ if threshold.is_about_servers() => {
                    self.evaluate_on_servers(threshold, &server_metrics, round)
                }
                Some(measured) if is_minimum_over_time(threshold) => {
                    self.evaluate_minimum(threshold, measured)
                }
                Some(_) | None => self.evaluate_threshold(threshold, round),
            };

            // The totals of a long test move slowly, so `abort` also reacts to its recent past.
            let recent_failure = measured.and_then(|_| self.recent_failure(threshold, round));
            if let Some(value) = recent_failure.filter(|_| !evaluation.has_failed) {
                evaluation.fail_with(Some(value));
            }
            // A period that has failed cannot recover.
            if measured.is_some()
                && threshold.every.is_some()
                && !evaluation.has_failed
                && history[index].failing_since.is_some()
            {
                evaluation.fail_with(history[index].failing_value);
            }

            // The threshold that has aborted the job stays failed even if it recovers, and keeps
            // the value at which it last failed.
            let has_aborted = threshold.abort
                && self
                    .record
                    .aborted_by
                    .as_ref()
                    .is_some_and(|label| *label == threshold_label(threshold));
            let ThresholdHistory { failing_since, failing_value } = &mut history[index];
            if has_aborted && !evaluation.has_failed {
                // A gate that has taken the job over knows only the present value.
                let value =
                    if failing_since.is_some() { *failing_value } else { evaluation.result.value };
                let result = ThresholdResult { passes: false, value, ..evaluation.result };
                views.push(threshold_view(threshold, &result, *failing_since));
                continue;
            }

            if evaluation.has_failed {
                *failing_value = evaluation.result.value;
                if failing_since.is_none() {
                    events.push(format!("threshold `{}` failed", threshold_label(threshold)));
                }
                let since = *failing_since.get_or_insert(round.elapsed);
                // `since` is a job time. The conversion to test time keeps waits and pauses from
                // counting toward `for_at_least`.
                let failing_for = round.clock.now.saturating_sub(round.clock.test.test_time(since));
                if threshold.abort
                    && (failing_for >= threshold.for_at_least || recent_failure.is_some())
                {
                    aborting.get_or_insert_with(|| threshold_label(threshold));
                }
            } else {
                *failing_since = None;
            }

            let mut view = evaluation.into_view(threshold, *failing_since);
            view.is_value_assumed =
                view.value == Some(0.0) && self.is_zero_assumed(threshold, round);
            views.push(view);
        }

        ThresholdRound { views, history, events, aborting }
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
            value_with_failures: None,
            failed_periods: Vec::new(),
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

        // A doubt is a reason why the value is inconclusive, such as missing load.
        let (Assessment { result, doubt, value_with_failures }, failed_periods) =
            match threshold.every {
                Some(length) => self.assess_periods(threshold, length, round),
                None => {
                    let mut times = self.times(threshold, round);
                    // `times.run` is the divisor of rates, which must exclude the warm-up like the counts do.
                    if after_warmup.is_some() {
                        let (warmup_end, _) = clock.after_warmup();
                        times.run = self.time_after(written, clock, warmup_end);
                    }
                    (self.assess(threshold, times, round), Vec::new())
                }
            };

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
        let inconclusive = if is_final && !counts {
            Some(NEVER_BEGAN.to_owned())
        } else {
            doubt.map(|doubt| doubt.to_string())
        };
        Evaluation {
            result,
            has_failed: !result.passes && counts && inconclusive.is_none(),
            inconclusive,
            has_failing_estimate,
            value_with_failures,
            failed_periods,
            shows_value: counts || result.passes || (has_begun && !is_final && !is_of_vus),
        }
    }

    /// Computes a threshold's value. Only the final evaluation also considers missing load.
    fn assess(&self, threshold: &Threshold, times: Times<'_>, round: &Round<'_>) -> Assessment {
        let names = &round.names;
        if let Some(FinalEvaluation { metrics, .. }) = round.end {
            let evidence = Evidence {
                plan: self.plan,
                totals: &metrics.totals,
                sent: &metrics.sent,
                generator_delay: metrics.generator_delay,
            };
            return self.with_scopes(threshold, names, times, metrics, |scopes| {
                evidence.assess(threshold, scopes, times.run)
            });
        }

        let result = self
            .reader
            .failure_with_pending(threshold, self.plan, names, times)
            .unwrap_or_else(|| self.reader.evaluate_threshold(threshold, self.plan, names, times));
        Assessment::new(result, None)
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
            let times = self.times(threshold, round);
            self.with_scopes(threshold, &round.names, times, end.metrics, |scopes| {
                Coverage::of(threshold, self.plan, scopes, times.run)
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
            return read(&self.reader.scopes(threshold, stats, times, true));
        }

        let totals = |part: PartIndex| metrics.parts.get(usize::from(part.0)).cloned();
        let mut due = self.reader.selected(self.plan, names, times, totals);
        if times.during.is_some() {
            due.iter_mut().for_each(|(_, stats)| metrics.overdue.classify(stats));
        }
        let stats = due.iter().map(|(name, stats)| (*name, stats));
        read(&self.reader.scopes(threshold, stats, times, true))
    }

    /// The reports of each workflow other than setup and cleanup, from the datacenters with a share
    /// of it.
    fn loads(&self) -> impl Iterator<Item = Vec<&WorkflowReport>> {
        let is_load = |load: &Load| !matches!(load, Load::Once { .. });
        let workflows = self.plan.workflows.iter().enumerate();
        workflows.filter(move |(_, workflow)| is_load(&workflow.load)).map(|(index, _)| {
            let reports = self.record.workflow_reports(index);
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
            && self.record.reports().all(|report| report.pauses.between(since, elapsed).is_zero())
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

    fn times<'c>(&self, threshold: &Threshold, round: &'c Round<'_>) -> Times<'c> {
        let clock = &round.clock;
        let run = match threshold.during {
            Some((from, to)) => clock.end_of_rates(from).min(to).saturating_sub(from),
            None => self.time_after(threshold, clock, Duration::ZERO),
        };

        Times {
            elapsed: round.elapsed,
            load_end: round.load_end,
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
        let counts_iterations =
            [BuiltIn::Iterations.definition().name, FlowMetric::IterationDuration.name()]
                .contains(&threshold.metric.as_str());
        let skips_preparation = counts_iterations
            && threshold.filter.workflow.is_empty()
            && self.plan.names().has_preparation();
        if lifecycle.is_empty() || !(is_rate_of_load(threshold) || skips_preparation) {
            return None;
        }

        let workflows = self.workflows_with_steps(threshold);
        let is_about_lifecycle =
            !workflows.is_empty() && workflows.iter().all(|workflow| lifecycle.includes(*workflow));
        (!is_about_lifecycle).then_some(lifecycle)
    }
}
