//! Divides the load and the requests of each workflow among its stages.

use std::time::Duration;

use hyperscale_metrics::{Histogram, Stats};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, Plan, Workflow};
use serde::{Deserialize, Serialize};

use super::Span;
use super::clock::Clock;
use crate::summary::totals_of;
use crate::verdict::load::{Profile, TimeRange};
use crate::{DatacenterLoad, Latency, SentLoad, SeriesPoint, millis, nine_digits};

/// One stage of a workflow's load. A load without stages has one for its whole time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StageView {
    /// Name of the workflow.
    pub workflow: String,
    /// Start, in milliseconds of test time.
    pub from_ms: u64,
    /// End, in milliseconds of test time.
    pub to_ms: u64,
    /// Planned load, in the unit of the workflow's account.
    pub planned: f64,
    /// The part of that load that is missing, for any cause.
    pub missing: f64,
    /// Requests that were due in the stage, accurate to a point of the time series.
    pub requests: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// Their latency.
    pub latency_us: Latency,
}

impl StageView {
    /// The stages of all workflows that have started. `by_due` is the job's series with each request
    /// counted at the time at which it was due.
    #[must_use]
    pub fn all(
        plan: &Plan,
        clock: &Clock,
        sent: &[DatacenterLoad],
        by_due: &[SeriesPoint],
    ) -> Vec<Self> {
        let mut views = Vec::new();
        for (index, workflow) in (0..).map(WorkflowIndex).zip(&plan.workflows) {
            let Some(running) = clock.running(index) else { continue };
            let loads: Vec<&SentLoad> = sent
                .iter()
                .filter_map(|datacenter| datacenter.workflows.get(usize::from(index.0)))
                .collect();

            let stages = stage_times(&workflow.load, running);
            let requests = requests_by_stage(plan, index, clock, &stages, by_due);
            for (number, (&time, stats)) in stages.iter().zip(&requests).enumerate() {
                // The outer stages also get what lies outside of all, so that nothing is left over.
                let (from, to) = time;
                let from = if number == 0 { Duration::ZERO } else { from };
                let to = if number + 1 == stages.len() { Duration::MAX } else { to };
                views.push(Self::new(workflow, time, &loads, TimeRange::between(from, to), stats));
            }
        }
        views
    }

    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn new(
        workflow: &Workflow,
        (from, to): Span,
        loads: &[&SentLoad],
        range: TimeRange,
        stats: &Stats<Histogram>,
    ) -> Self {
        let load = &workflow.load;
        let mut planned = 0.0;
        let mut missing = 0.0;
        for sent in loads {
            if load.kind() == LoadKind::Iterations {
                planned += sent.account.planned as f64;
                missing +=
                    sent.account.missing.iter().map(|(_, amount)| *amount as f64).sum::<f64>();
            } else {
                let profile = Profile::new(load, sent);
                planned += profile.planned(range);
                missing += profile.missing_within(range);
            }
        }

        let unit = if load.kind() == LoadKind::Looping { 1e6 } else { 1.0 };
        let totals = totals_of(stats);
        Self {
            workflow: workflow.name.clone(),
            from_ms: millis(from),
            to_ms: millis(to),
            planned: nine_digits(planned / unit),
            missing: nine_digits(missing / unit),
            requests: totals.requests,
            failed: totals.failed,
            latency_us: Latency::of(&stats.latency()),
        }
    }
}

/// The test times of the stages of a workflow that ran from `start` to `end`. There is at least one.
fn stage_times(load: &Load, (start, end): Span) -> Vec<Span> {
    // The stages of a replay are only its mean rates.
    let is_ramp = matches!(load, Load::RampingVus { .. } | Load::RampingArrivalRate { .. })
        && load.recording().is_none();
    let segments = if is_ramp { load.segments() } else { Vec::new() };

    if segments.is_empty() {
        return vec![(start, end)];
    }
    segments.iter().map(|segment| (start + segment.time.start, start + segment.time.end)).collect()
}

/// The metrics of a workflow's steps in each stage. A point belongs to the stage of its middle.
fn requests_by_stage(
    plan: &Plan,
    workflow: WorkflowIndex,
    clock: &Clock,
    stages: &[Span],
    by_due: &[SeriesPoint],
) -> Vec<Stats<Histogram>> {
    let mut by_stage = vec![Stats::<Histogram>::default(); stages.len()];

    for point in by_due {
        let middle = clock.test.test_time(Duration::from_millis(point.middle_ms()));
        let number = stages.partition_point(|(from, _)| *from <= middle).saturating_sub(1);

        let own_steps = point.stats.steps.iter().filter(|(step, _)| {
            plan.steps.get(step.get()).is_some_and(|step| step.workflow == workflow)
        });
        by_stage[number].merge(&Stats { steps: own_steps.cloned().collect(), ..Stats::default() });
    }
    by_stage
}
