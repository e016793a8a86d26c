//! The summary of a job: schema 1, stable for scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::{
    BuiltIn, DatacenterMetrics, Histogram, SCRIPT_WARNINGS, Stats, StepIndex, StepStats, Values,
    combined_times,
};
use hyperscale_model::{Abort, EndStatus, FailureCause, FailureKind, JobId, Verdict};
use hyperscale_plan::{Action, Plan, Step, TimeBase, walk};
use serde::{Deserialize, Serialize};

use crate::account::AccountView;
use crate::answers::{Soak, Spike};
use crate::breakdown::{phases_us, server_timing};
use crate::claim::Claim;
use crate::client_verdict::ClientPart;
use crate::comparison::Comparison;
use crate::connections::ConnectionSummary;
use crate::errors::ErrorSummary;
use crate::generator::GeneratorView;
use crate::load_limit::{Capacity, Ramp};
use crate::number::millis;
use crate::objection::Objection;
use crate::servers::{Cause, ServerSummary};
use crate::stages::StageView;
use crate::standard_metrics::has_own_series;
use crate::status::RunStatus;
use crate::step_summary::StepSummary;
use crate::tested::EffectiveTest;
use crate::threshold::ThresholdView;
use crate::totals::{Latency, MetricSummary, Totals};
use crate::views::{DatacenterFigures, GapView, Recipients, RowsView};
use crate::workers::WorkerSummary;

/// The version of [`Summary`]'s layout.
pub const SUMMARY_SCHEMA: u32 = 1;

/// Metrics of a job, as in the JSON output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Summary {
    /// Version of the summary format.
    pub schema: u32,
    /// ID of the job.
    pub job: JobId,
    /// The test's name.
    pub name: String,
    /// The job's labels.
    pub labels: BTreeMap<String, String>,
    /// What was really tested. Absent in results of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<EffectiveTest>,
    /// Final status.
    pub status: RunStatus,
    /// Human-readable cause, if the job did not complete.
    pub cause: Option<String>,
    /// Machine-readable cause, if the job failed.
    #[serde(default)]
    pub cause_kind: Option<FailureKind>,
    /// The way in which the test stopped its job, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// `broken` if a threshold or a default limit failed; else `inconclusive` if the test did not take place as
    /// written.
    pub verdict: Verdict,
    /// The reason, if the verdict is inconclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inconclusive: Option<String>,
    /// The reasons for which the run has not passed, apart from failed thresholds. Each has a `kind`.
    /// Absent in results before 0.4.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub objections: Vec<Objection>,
    /// The reason, if a requested comparison with a baseline was not possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_compared: Option<String>,
    /// Present if `verdict` also depends on the run's client: on a baseline, a locustfile, or a script.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_part: Option<ClientPart>,
    /// Set by `hyperscale k6` and `hyperscale locust` if they follow the original tool, and so exit
    /// with a code that `status` and `verdict` do not explain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool_exit: Option<ToolExit>,
    /// Failed requests that a release before 0.4.0 let pass, because no threshold selected them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unjudged_failures: Option<u64>,
    /// Steps that never started a request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub never_ran: Vec<String>,
    /// True if load or metrics are missing.
    pub partial: bool,
    /// The load account of each workflow. Empty in results before 0.2.0.
    #[serde(default)]
    pub account: Vec<AccountView>,
    /// Interruptions of the load.
    pub gaps: Vec<GapView>,
    /// Row usage of each unique data source that can run out.
    #[serde(default)]
    pub rows: Vec<RowsView>,
    /// Requests that reached the gate too late to count.
    pub late_requests: u64,
    /// Duration of the load in milliseconds.
    pub duration_ms: u64,
    /// Present if the test has a setup or a teardown, and `duration_ms` does not include them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup_and_teardown: Option<SetupAndTeardown>,
    /// The job time at which the load started, after any wait and the setup. Reports for people count
    /// their times from here.
    #[serde(default)]
    pub load_started_ms: u64,
    /// Time before and between workflows, in which the job waited for cores and prepared.
    #[serde(default)]
    pub waited_ms: u64,
    /// Time in which the job was paused.
    #[serde(default)]
    pub paused_ms: u64,
    /// A description of the delay, if a datacenter sent its share later than the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apart: Option<String>,
    /// All steps together, except for those of the preparation.
    pub totals: Totals,
    /// The requests of `setup`, `teardown`, `each_vu`, and steps with `preparation: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preparation: Option<Totals>,
    /// The connections that the load has opened. Absent in results of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<ConnectionSummary>,
    /// Time from the start of requests to their end.
    pub latency_us: Latency,
    /// Time from the actual start of requests to their end.
    pub service_time_us: Latency,
    /// Delay of iterations: time from the planned to the actual start.
    pub lag_us: Latency,
    /// Metrics of each datacenter. Their requests add up to those of `totals` and `preparation`.
    #[serde(default)]
    pub datacenters: Vec<DatacenterFigures>,
    /// Metrics of each step.
    pub steps: Vec<StepSummary>,
    /// Failed requests by step and cause, the most frequent first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ErrorSummary>,
    /// Statistics of each worker. Those that differ from the others come first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerSummary>,
    /// Sentences that name workers that differ clearly from the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub worker_warnings: Vec<String>,
    /// Sentences that name workflows that ran on fewer workers than the test asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub placement_warnings: Vec<String>,
    /// Each check, with the number of passes and failures.
    pub checks: Vec<CheckSummary>,
    /// Each metric, and each of its series if a custom metric has several.
    #[serde(default)]
    pub metrics: Vec<MetricSummary>,
    /// The reach of messages, if a threshold is about their delivery.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<Recipients>,
    /// Final state of each threshold.
    pub thresholds: Vec<ThresholdView>,
    /// Health of the load generator.
    pub generator: GeneratorView,
    /// The capacity search, if the job is one of its trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Capacity>,
    /// The load up to which the thresholds passed, if the load is a ramp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// Whether the target has survived, if the load is a spike.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spike: Option<Spike>,
    /// The first and the last period, if the load is long and steady.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub soak: Option<Soak>,
    /// What the run has shown about its target. Absent in results before 0.4.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
    /// The claims as sentences, in the same order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<String>,
    /// Up to three of the findings, which describe the main events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_findings: Vec<String>,
    /// The test's stages, with a long ramp in several bands. Absent in earlier results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<StageView>,
    /// The servers whose metrics were read, with the statements of databases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<ServerSummary>,
    /// The resources and statements that limit the target. `findings` includes their texts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
    /// Reasons for missing metrics of the target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scrape_problems: Vec<String>,
    /// What did not work as a script may expect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub script_warnings: Vec<String>,
    /// The metrics that comparisons use, if the test has a warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_warmup: Option<AfterWarmup>,
    /// The custom metrics and tagged requests that have a threshold, each with its better direction.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub judged_metrics: BTreeMap<String, Better>,
    /// The comparison with a baseline, if one was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
}

/// What ran before and after the load. The summary's duration and its rates leave that out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct SetupAndTeardown {
    /// Duration of the setup in milliseconds.
    pub setup_ms: u64,
    /// Duration of the teardown in milliseconds.
    pub teardown_ms: u64,
    /// The requests of both.
    pub requests: u64,
}

/// The exit code of a command that replaces another tool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct ToolExit {
    /// Name of the tool: `k6` or `Locust`.
    pub tool: String,
    /// The exit code of the command.
    pub code: u8,
}

/// The values of a metric that its thresholds prefer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Better {
    /// It has an upper limit.
    Lower,
    /// It has a lower limit.
    Higher,
    /// It has both, so any change is for the worse.
    Same,
}

/// A job's warm-up, and the metrics of all that was due after it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct AfterWarmup {
    /// The length of the warm-up, as the test has it.
    pub warmup_ms: u64,
    /// The job times at which the warm-up began and ended.
    #[cfg_attr(feature = "schemas", schemars(with = "[u64; 2]"))]
    pub during_ms: (u64, u64),
    /// All steps together.
    pub totals: Totals,
    /// The steps that had requests after it.
    pub steps: Vec<StepSummary>,
    /// The checks that were evaluated after it.
    pub checks: Vec<CheckSummary>,
    /// The requests that failed after it, by step and cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ErrorSummary>,
    /// Statistics of each worker after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerSummary>,
    /// Statistics of each datacenter after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<DatacenterFigures>,
    /// As in the summary.
    pub metrics: Vec<MetricSummary>,
}

/// Results of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct CheckSummary {
    /// The step that has the check, as `workflow/step`.
    pub step: String,
    /// Name of the check.
    pub name: String,
    /// Number of passes.
    pub passed: u64,
    /// Number of failures.
    pub failed: u64,
}

/// The metrics of a whole job, from which its [`Summary`] begins.
#[derive(Debug, Clone, Copy)]
pub struct MeasuredJob<'a> {
    /// ID of the job.
    pub job: JobId,
    /// The plan that it ran.
    pub plan: &'a Plan,
    /// Its final status.
    pub status: &'a EndStatus,
    /// Its metrics.
    pub stats: &'a Stats<Histogram>,
    /// The duration of its load.
    pub duration: Duration,
    /// The time for which each workflow sent requests, if it ran.
    pub running: &'a [Option<Duration>],
}

impl MeasuredJob<'_> {
    /// The time over which the rates of a step are computed: the running time of its workflow,
    /// unless that is unknown or zero, or the plan asks for the duration of the whole test.
    fn time_of(&self, step: StepIndex) -> Duration {
        if self.plan.policies.time_base == TimeBase::WholeTest {
            return self.duration;
        }

        let workflow = self.plan.steps.get(step.get()).map(|step| usize::from(step.workflow.0));
        match workflow.and_then(|index| *self.running.get(index)?) {
            Some(length) if !length.is_zero() => length,
            Some(_) | None => self.duration,
        }
    }
}

impl Summary {
    /// Adds up the metrics of a job. It has no verdict, no account of its load, and nothing that
    /// needs the time series.
    #[must_use]
    pub fn of_metrics(input: MeasuredJob<'_>) -> Self {
        let MeasuredJob { plan, stats, .. } = input;
        let steps = || steps_of_load(plan, stats);
        let latency = combined_times(steps(), |step| &step.latency);
        let service_time = combined_times(steps(), |step| &step.service_time);

        let failure = match input.status {
            EndStatus::Failed { cause } => Some(cause),
            EndStatus::Cancelled { .. }
            | EndStatus::TimedOut
            | EndStatus::Completed
            | EndStatus::Skipped { .. } => None,
        };

        Self {
            schema: SUMMARY_SCHEMA,
            job: input.job,
            name: plan.name.clone(),
            labels: plan.labels.clone(),
            test: Some(EffectiveTest::of(input.job, plan, &stats.origins)),
            status: input.status.into(),
            cause: describe_end(input.status),
            cause_kind: failure.map(FailureCause::kind),
            abort: match failure {
                Some(FailureCause::Test { abort, .. }) => *abort,
                _ => None,
            },
            judged_metrics: better_directions(plan),
            never_ran: never_ran(plan, stats),
            duration_ms: millis(input.duration),
            script_warnings: script_warnings(stats),

            // What was measured.
            totals: totals_of(plan, stats),
            preparation: preparation_of(plan, stats),
            connections: Some(ConnectionSummary::of(plan, stats)),
            latency_us: Latency::of(&latency),
            service_time_us: Latency::of(&service_time),
            lag_us: Latency::of(&stats.lag),
            steps: steps_of(plan, stats, |step| input.time_of(step)),
            checks: checks_of(plan, stats),
            metrics: MetricSummary::all(
                plan,
                // `stats` merges all datacenters, so it has no name. The number of VUs is known
                // only from the time series, from which `count_vus` later fills it in.
                DatacenterMetrics { datacenter: "", stats, vus: 0 },
                input.duration,
            ),

            // The analysis or a comparison fills these in.
            verdict: Verdict::NotEvaluated,
            inconclusive: None,
            objections: Vec::new(),
            thresholds: Vec::new(),
            account: Vec::new(),
            partial: false,
            gaps: Vec::new(),
            rows: Vec::new(),
            late_requests: 0,
            generator: GeneratorView::default(),
            datacenters: Vec::new(),
            unjudged_failures: None,
            setup_and_teardown: None,
            load_started_ms: 0,
            waited_ms: 0,
            paused_ms: 0,
            apart: None,
            capacity: None,
            ramp: None,
            spike: None,
            soak: None,
            recipients: Vec::new(),
            claims: Vec::new(),
            findings: Vec::new(),
            key_findings: Vec::new(),
            stages: Vec::new(),
            errors: Vec::new(),
            workers: Vec::new(),
            worker_warnings: Vec::new(),
            placement_warnings: Vec::new(),
            servers: Vec::new(),
            causes: Vec::new(),
            scrape_problems: Vec::new(),
            after_warmup: None,
            not_compared: None,
            client_part: None,
            tool_exit: None,
            comparison: None,
        }
    }

    /// The milliseconds for which the job ran its setup, its load, and its teardown.
    #[must_use]
    pub fn run_ms(&self) -> u64 {
        let SetupAndTeardown { setup_ms, teardown_ms, .. } =
            self.setup_and_teardown.unwrap_or_default();
        self.duration_ms.saturating_add(setup_ms).saturating_add(teardown_ms)
    }
}

/// Says why a job ended early, if it did.
#[must_use]
pub fn describe_end(status: &EndStatus) -> Option<String> {
    match status {
        EndStatus::Failed { cause } => Some(cause.to_string()),
        EndStatus::Cancelled { by } => Some(stopped_by(by)),
        EndStatus::TimedOut => Some("the job exceeded its deadline".to_owned()),
        EndStatus::Completed | EndStatus::Skipped { .. } => None,
    }
}

/// Each distinct warning of the test's scripts.
fn script_warnings(stats: &Stats<Histogram>) -> Vec<String> {
    let distinct: BTreeSet<&str> = stats
        .series
        .iter()
        .filter(|(key, _)| key.metric == SCRIPT_WARNINGS)
        .filter_map(|(key, _)| key.tags.get("error"))
        .collect();

    distinct.into_iter().map(str::to_owned).collect()
}

fn steps_of_load<'a>(
    plan: &'a Plan,
    stats: &'a Stats<Histogram>,
) -> impl Iterator<Item = &'a StepStats<Histogram>> {
    let of_load = stats.steps.iter().filter(|(index, _)| !plan.names().is_preparation(*index));
    of_load.map(|(_, step)| step)
}

fn preparation_of(plan: &Plan, stats: &Stats<Histogram>) -> Option<Totals> {
    let mut totals = None;
    for (_, step) in stats.steps.iter().filter(|(index, _)| plan.names().is_preparation(*index)) {
        totals.get_or_insert_with(Totals::default).add(step);
    }
    totals
}

/// Adds up the counts of all steps that are part of the load.
#[must_use]
pub fn totals_of(plan: &Plan, stats: &Stats<Histogram>) -> Totals {
    let mut totals = Totals {
        iterations: stats.iterations,
        iterations_cut: stats.iterations_cut,
        iterations_idle: stats.iterations_idle,
        dropped: stats.dropped,
        dropped_late: stats.dropped_late,
        ..Totals::default()
    };
    totals.add(&StepStats::default()); // Lists every outcome, even with a count of 0.
    steps_of_load(plan, stats).for_each(|step| totals.add(step));
    totals
}

/// Summarizes each step, or each of its named parts. `time_of` gives the divisor of a step's rates.
///
/// A part has those requests of a step that got the same name at run time, as in a script.
pub fn steps_of(
    plan: &Plan,
    stats: &Stats<Histogram>,
    time_of: impl Fn(StepIndex) -> Duration,
) -> Vec<StepSummary> {
    let steps = stats.steps_and_parts().map(|(index, part, step)| {
        let mut totals = Totals::default();
        totals.add(step);

        StepSummary {
            name: plan.names().step_or_part(index, part),
            is_preparation: plan.names().is_preparation(index),
            totals,
            latency_us: Latency::of(&step.latency),
            service_time_us: Latency::of(&step.service_time),
            first_byte_us: Latency::of(&step.first_byte),
            connect_us: Latency::of(&step.connect),
            tls_us: Latency::of(&step.tls),
            // `spent` has the sums of the request phases and of the `Server-Timing` values.
            phases_us: phases_us(&step.spent),
            server_timing: server_timing(&step.spent),
            // `add_analysis` adds the slowest requests to the summary's steps later.
            slowest: Vec::new(),
            metrics: MetricSummary::of_step(step, time_of(index)),
            tags: (plan.steps.get(index.get()).into_iter())
                .flat_map(|step| step.tags.iter())
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        }
    });
    steps.collect()
}

/// The results of all checks, including those that scripts define at run time.
#[must_use]
pub fn checks_of(plan: &Plan, stats: &Stats<Histogram>) -> Vec<CheckSummary> {
    let checks = stats.checks.iter().filter_map(|(index, counts)| {
        let check = plan.checks.get(index.get())?;
        Some(CheckSummary {
            step: step_name(plan, check.step),
            name: check.name.clone(),
            passed: counts.passed,
            failed: counts.failed,
        })
    });
    checks.chain(checks_of_scripts(stats)).collect()
}

/// For each series that a threshold names and no step has, the direction in which it gets better. A
/// comparison covers these series.
fn better_directions(plan: &Plan) -> BTreeMap<String, Better> {
    use hyperscale_plan::Comparison::{Equal, Greater, GreaterEqual, Less, LessEqual, NotEqual};

    let mut directions = BTreeMap::new();
    for threshold in &plan.thresholds {
        if !has_own_series(plan, threshold) {
            continue;
        }

        let better = match threshold.op {
            Less | LessEqual => Better::Lower,
            Greater | GreaterEqual => Better::Higher,
            Equal | NotEqual => Better::Same,
        };
        let known = directions.entry(threshold.metric.clone()).or_insert(better);
        if *known != better {
            *known = Better::Same;
        }
    }
    directions
}

/// Request steps that never started a request. Script steps and the steps that clean up after a
/// failure are exempt, because they may rightly send none.
pub fn never_ran(plan: &Plan, stats: &Stats<Histogram>) -> Vec<String> {
    let mut names = Vec::new();
    for workflow in &plan.workflows {
        let mut requests = Vec::new();
        let mut collect_request = |step: &Step| {
            if let Action::Request(request) = &step.action {
                requests.push(request.step);
            }
        };
        for steps in [&workflow.vu_setup, &workflow.steps, &workflow.vu_teardown] {
            walk::nested_steps(steps, &mut collect_request);
        }

        requests.retain(|step| stats.step(*step).is_none());
        names.extend(requests.into_iter().map(|step| step_name(plan, step)));
    }
    names.dedup();
    names
}

/// A client as the subject of a sentence. `hyperscale run` and gates without tokens do not know the
/// user's name.
#[must_use]
pub fn client_name(client: &str) -> &str {
    if matches!(client, "local" | "anonymous") { "the user" } else { client }
}

/// Describes who stopped a job.
#[must_use]
pub fn stopped_by(client: &str) -> String {
    format!("stopped by {}", client_name(client))
}

/// Checks that scripts defined at run time.
fn checks_of_scripts(stats: &Stats<Histogram>) -> impl Iterator<Item = CheckSummary> {
    let name = BuiltIn::Checks.definition().name;
    stats.series.iter().filter(move |(key, _)| key.metric == name).filter_map(|(key, values)| {
        let Values::Rate { hits, total } = values else { return None };
        let tag = |name: &str| key.tags.get(name).unwrap_or_default();
        Some(CheckSummary {
            step: format!("{}{}", tag("workflow"), tag("group").replace("::", "/")),
            name: tag("check").to_owned(),
            passed: *hits,
            failed: total - hits,
        })
    })
}

fn step_name(plan: &Plan, index: StepIndex) -> String {
    plan.steps.get(index.get()).map_or_else(|| index.0.to_string(), |step| step.name.clone())
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{MetricKind, Unit};

    use super::*;
    use crate::number::nine_digits;

    #[test]
    fn numbers_have_no_insignificant_digits() {
        let metric = MetricSummary {
            name: "cart".to_owned(),
            kind: MetricKind::Distribution,
            unit: Unit::NONE,
            tags: BTreeMap::new(),
            values: [("count", 40.0), ("sd", nine_digits(0.030_013_985_667_013_802))]
                .map(|(name, value)| (name.to_owned(), value))
                .into(),
        };

        let json = serde_json::to_string(&metric).unwrap();

        assert!(json.contains(r#"{"count":40,"sd":0.0300139857}"#), "{json}");
        assert_eq!(serde_json::from_str::<MetricSummary>(&json).unwrap(), metric);
    }
}
