//! Derives from a plan what charts can show before any load has run.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{JobId, WallTime};
use hyperscale_plan::{Action, IterationEstimate, Load, Plan, ScriptPart, Threshold, Workflow};

use crate::charts::{
    ChartLoad, ChartPlan, Limit, LoadUnit, PlannedStep, Share, failure_outcomes, rounded,
};
use crate::number::millis;
use crate::threshold::{is_lower_bound, threshold_scope};

impl ChartPlan {
    /// Extracts the chart data from a job's plan.
    #[must_use]
    pub fn of(job: JobId, plan: &Plan, started: Option<WallTime>, datacenters: Vec<Share>) -> Self {
        let requests = PlannedRequests::of(plan);
        let starts = planned_starts(plan);
        let workflows = || plan.workflows.iter().zip(starts.iter().copied());

        let end = workflows()
            .filter(|(workflow, _)| has_timed_load(workflow) && !plan.is_ended_by_director())
            .map(|(workflow, start)| start + workflow.load.duration())
            .max()
            .unwrap_or_default();
        // Charts label the stages of only one workflow: the one with the most VUs.
        let largest = workflows()
            .filter(|(workflow, _)| is_load(workflow))
            .max_by_key(|(workflow, _)| workflow.load.vus_max());
        let steps = plan.steps.iter().zip(&requests.by_step).map(|(step, requests)| PlannedStep {
            name: step.name.clone(),
            workflow: step.workflow.0,
            requests: *requests,
            tags: owned_tags(step.tags.iter()),
        });

        Self {
            job,
            name: plan.name.clone(),
            started,
            planned_ms: millis(end.min(plan.run.deadline)),
            load: requests.unit,
            stages: largest
                .map_or_else(Vec::new, |(workflow, start)| labeled_stages(&workflow.load, start)),
            workflows: workflows()
                .map(|(workflow, start)| ChartLoad::of(workflow, start, requests.unit))
                .collect(),
            steps: steps.collect(),
            datacenters,
            outcomes: failure_outcomes().map(|outcome| outcome.as_str().to_owned()).collect(),
            vus_max: plan.workflows.iter().map(|workflow| workflow.load.vus_max()).sum(),
            thresholds: plan.thresholds.iter().map(Limit::of).collect(),
            labels: plan.labels.clone(),
            // If the test sets no seed, it is derived from the job's ID.
            seed: plan.run.seed_of(job),
            file: plan.source.as_deref().map(hyperscale_plan::blanks::as_masks),
            repeat: crate::tested::repeating_command(job, plan),
            is_paired: plan.pairing().is_some(),
        }
    }
}

impl ChartLoad {
    fn of(workflow: &Workflow, start: Duration, unit: LoadUnit) -> Self {
        // Only the windows know the VUs that a director sets.
        let is_unknown =
            workflow.is_directed && matches!(workflow.load, Load::ExternallyControlled { .. });
        let points = if has_timed_load(workflow) && !is_unknown {
            load_points(&workflow.load, start, unit)
        } else {
            Vec::new()
        };

        // An arrival rate takes as many VUs as it needs, and a VU with a fixed number of iterations
        // stops when it has finished them.
        let has_planned_vus = has_timed_load(workflow) && workflow.load.arrivals().is_none();
        Self {
            name: workflow.name.clone(),
            points,
            is_unpredictable: unit == LoadUnit::Users && is_load(workflow) && !has_planned_vus,
            tags: owned_tags(script_tags(workflow)),
        }
    }
}

impl Limit {
    fn of(threshold: &Threshold) -> Self {
        Self {
            expression: threshold.expression.clone(),
            scope: threshold_scope(threshold),
            value: threshold.value,
            unit: threshold.unit.clone(),
            is_least: is_lower_bound(threshold),
            during_ms: threshold.during.map(|(from, to)| (millis(from), millis(to))),
        }
    }
}

/// The latest start of each workflow, assuming no wait for cores.
fn planned_starts(plan: &Plan) -> Vec<Duration> {
    let mut starts = vec![Duration::ZERO; plan.workflows.len()];
    for index in plan.start_order().unwrap_or_default() {
        let workflow = &plan.workflows[index];
        let needed = workflow.after.workflows.iter().map(|needed| usize::from(needed.0));
        let ends = needed.filter_map(|needed| {
            let before = plan.workflows.get(needed)?;
            // A setup workflow usually ends long before its maximum duration, so count it as
            // instant.
            let length = if is_load(before) { before.load.duration() } else { Duration::ZERO };
            Some(starts[needed] + length)
        });
        starts[index] = ends.max().unwrap_or_default() + workflow.start_after;
    }
    starts
}

/// The points at which a load changes its slope.
fn load_points(load: &Load, start: Duration, unit: LoadUnit) -> Vec<(u64, f64)> {
    let value = |at: Duration| match (unit, load.arrivals()) {
        (LoadUnit::Users, _) => load.vus_at(at).map_or(0.0, f64::from),
        (_, Some(arrivals)) => arrivals.rate_at(at),
        (_, None) => 0.0,
    };
    let lengths: Vec<Duration> = match load {
        Load::RampingVus { stages, .. } => stages.iter().map(|stage| stage.over).collect(),
        Load::RampingArrivalRate { stages, .. } => stages.iter().map(|stage| stage.over).collect(),
        _ => vec![load.duration()],
    };

    let mut points = vec![(0, 0.0), (millis(start), 0.0)];
    let mut at = Duration::ZERO;
    let moment = Duration::from_millis(1);
    for length in lengths {
        // A load can jump between stages, so sample just before the end of the stage.
        points.push((millis(start + at), value(at)));
        at += length;
        points.push((millis(start + at), value(at.saturating_sub(moment))));
    }
    points.push((millis(start + at), 0.0));
    points
}

/// The start, end, and label of each stage of a ramp. Other loads, and recordings, have none.
fn labeled_stages(load: &Load, start: Duration) -> Vec<(u64, u64, String)> {
    let mut labeled = Vec::new();
    let mut at = start;
    let mut add_stage = |length: Duration, new_level: Option<String>| {
        let label = new_level.map_or_else(|| "hold".to_owned(), |level| format!("to {level}"));
        labeled.push((millis(at), millis(at + length), label));
        at += length;
    };

    match load {
        // A replay of recorded start times is also stored as a `RampingArrivalRate`.
        _ if load.recording().is_some() => {}
        Load::RampingVus { start_vus, stages, .. } => {
            let mut vus = *start_vus;
            for stage in stages {
                add_stage(stage.over, (stage.to != vus).then(|| stage.to.to_string()));
                vus = stage.to;
            }
        }
        Load::RampingArrivalRate { start_rate, stages, .. } => {
            let mut rate = *start_rate;
            for stage in stages {
                let is_steady = (stage.to - rate).abs() < 1e-9;
                add_stage(stage.over, (!is_steady).then(|| format!("{}/s", rounded(stage.to))));
                rate = stage.to;
            }
        }
        _ => {}
    }
    labeled
}

/// What a plan predicts about the requests of its iterations.
#[derive(Debug, Clone)]
pub(super) struct PlannedRequests {
    /// The most precise unit in which the load of all workflows is known in advance.
    pub(super) unit: LoadUnit,
    /// The number of requests per iteration, for each of the plan's steps.
    pub(super) by_step: Vec<f64>,
}

impl PlannedRequests {
    pub(super) fn of(plan: &Plan) -> Self {
        let mut by_step = vec![0.0; plan.steps.len()];
        let mut unit = LoadUnit::Requests;
        for workflow in plan.workflows.iter().filter(|workflow| is_load(workflow)) {
            let estimate = IterationEstimate::of(&workflow.steps);
            for (step, requests) in estimate.by_step {
                if let Some(sum) = by_step.get_mut(step) {
                    *sum += requests;
                }
            }

            // All workflows share one axis, so the least predictable one decides its unit.
            match workflow.load.arrivals() {
                None => unit = LoadUnit::Users,
                Some(_) if !estimate.is_exact && unit == LoadUnit::Requests => {
                    unit = LoadUnit::Starts
                }
                Some(_) => {}
            }
        }
        Self { unit, by_step }
    }
}

/// The tags of a script's options and scenario. Those of a test file are already in its steps and
/// series.
pub fn script_tags(workflow: &Workflow) -> impl Iterator<Item = (&str, &str)> {
    let tags = workflow.steps.iter().filter_map(|step| match &step.action {
        Action::Script(script) if script.part != ScriptPart::Step => Some(script.tags.iter()),
        _ => None,
    });
    tags.flatten()
}

/// Whether a workflow generates load, unlike a setup or a cleanup that runs once.
pub(super) fn is_load(workflow: &Workflow) -> bool {
    !matches!(workflow.load, Load::Once { .. })
}

/// Whether a workflow runs for a planned time, and not for a fixed number of iterations.
fn has_timed_load(workflow: &Workflow) -> bool {
    is_load(workflow) && workflow.load.iterations().is_none()
}

fn owned_tags<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<String, String> {
    tags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
