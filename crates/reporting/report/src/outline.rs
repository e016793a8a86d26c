//! Dry run of a test: its schedule, requests, and resource needs.
//!
//! Values that follow from the file alone are exact. Those that depend on the target (latency) or
//! on machines (throughput of a core) are estimates, listed with their assumptions.

use std::time::Duration;

use hyperscale_plan::{
    CORE_RATE, CORE_VUS, Datacenters, IterationEstimate, Load, OnEnd, Pick, Plan, Split, Workflow,
};
use serde::Serialize;

use hyperscale_results::millis;
use hyperscale_results::{count, duration};

/// Result of a dry run.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Outline {
    pub name: String,
    pub planned_ms: u64,
    pub deadline_ms: u64,
    /// Workflows in dependency order.
    pub order: Vec<String>,
    pub workflows: Vec<WorkflowOutline>,
    pub requests: Estimate,
    pub cores: u32,
    pub workers: u32,
    pub datacenters: String,
    pub split: String,
    pub data: Vec<DataOutline>,
    pub thresholds: Vec<String>,
    pub assumptions: Assumptions,
    pub notes: Vec<String>,
}

/// Assumptions behind the estimates.
#[derive(Debug, Clone, Copy, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Assumptions {
    pub latency_ms: u64,
    pub requests_per_core_and_second: f64,
    pub users_per_core: f64,
    pub cores_per_worker: u32,
}

impl Assumptions {
    /// Uses the default throughput and number of VUs per core.
    #[must_use]
    pub fn new(latency: Duration, cores_per_worker: u32) -> Self {
        Self {
            latency_ms: millis(latency),
            requests_per_core_and_second: CORE_RATE,
            users_per_core: CORE_VUS,
            cores_per_worker,
        }
    }
}

/// Dry run of one workflow.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct WorkflowOutline {
    pub name: String,
    pub after: Vec<String>,
    /// Latest possible start.
    pub starts_at_ms: u64,
    pub duration_ms: u64,
    /// Set if it has a fixed number of iterations, and so may end before `duration_ms`.
    pub ends_early: bool,
    pub executor: &'static str,
    /// Corner points of the ramp of VUs or of the arrival rate.
    pub line: Vec<Point>,
    pub vus_max: u32,
    pub requests_per_iteration: f64,
    pub iterations: Estimate,
    pub requests: Estimate,
    pub cores: u32,
}

/// The planned load at a time after the workflow's start.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Point {
    pub at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vus: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
}

/// A number that may depend on the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Estimate {
    pub count: u64,
    pub exact: bool,
}

/// A data source that a test would read.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct DataOutline {
    pub name: String,
    pub rows: u64,
    pub pick: &'static str,
    /// Detected format of its file. The caller sets it, because the plan does not contain it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detected: Option<String>,
}

/// Predicts what a test would do, without sending any load.
#[must_use]
pub fn outline(plan: &Plan, assumptions: Assumptions) -> Outline {
    outline_with(plan, assumptions, &|workflow| IterationEstimate::of(&workflow.steps))
}

/// Like [`outline()`], for a caller that has the test's data and can estimate iterations better.
#[must_use]
pub fn outline_with(
    plan: &Plan,
    assumptions: Assumptions,
    estimate: &dyn Fn(&Workflow) -> IterationEstimate,
) -> Outline {
    let latency = Duration::from_millis(assumptions.latency_ms);
    let order = plan.start_order().unwrap_or_default();
    let mut starts = vec![Duration::ZERO; plan.workflows.len()];
    let mut ends = starts.clone();
    for &index in &order {
        let workflow = &plan.workflows[index];
        let before =
            workflow.after.workflows.iter().filter_map(|needed| ends.get(needed.0 as usize));
        starts[index] = before.max().copied().unwrap_or_default() + workflow.start_after;
        ends[index] = starts[index] + workflow.load.duration();
    }
    let mut notes = Vec::new();
    if plan.policies().iterations_are_tasks {
        notes.push("the estimates assume one request for each task, and no wait time".to_owned());
    }
    let workflows: Vec<WorkflowOutline> = (plan.workflows.iter().zip(&starts))
        .map(|(workflow, &start)| {
            of_workflow(plan, workflow, &estimate(workflow), start, latency, &mut notes)
        })
        .collect();
    // Cores are held while a workflow runs, so the peak is at the start of some workflow.
    let held_at = |at: Duration| -> u32 {
        let running = (workflows.iter().zip(starts.iter().zip(&ends)))
            .filter(|(_, (start, end))| **start <= at && at < **end);
        running.map(|(workflow, _)| workflow.cores).sum()
    };
    let cores = starts.iter().map(|&start| held_at(start)).max().unwrap_or(0).max(1);
    let requests = Estimate {
        count: workflows.iter().map(|workflow| workflow.requests.count).sum(),
        exact: workflows.iter().all(|workflow| workflow.requests.exact),
    };
    for (index, source) in (0..).map(hyperscale_plan::DataIndex).zip(&plan.data) {
        let readers = plan.iterations_reading(index);
        let outlines = readers.iter().filter_map(|(at, _)| workflows.get(usize::from(at.0)));
        // Workflows that use a source have equal parts of its rows.
        let most = outlines.map(|outline| outline.iterations.count).max().unwrap_or(0);
        let needed = most.saturating_mul(readers.len() as u64);
        let rows = plan.rows_to_draw(index).unwrap_or(0);
        if source.pick == Pick::Unique && needed > rows {
            let then = match source.on_end {
                OnEnd::Stop => "VUs stop when none are left",
                OnEnd::Recycle => "they are reused from the start",
            };
            notes.push(format!(
                "`{}` has {} unique rows for about {} iterations: {then}",
                source.name,
                count(rows),
                count(needed)
            ));
        }
    }
    let planned = plan.planned_duration();
    let uncut = ends.iter().max().copied().unwrap_or_default();
    if uncut > plan.run.deadline {
        notes.push(format!(
            "the deadline of {} cuts off a test of {}",
            duration(plan.run.deadline),
            duration(uncut)
        ));
    }
    Outline {
        name: plan.name.clone(),
        planned_ms: millis(planned),
        deadline_ms: millis(plan.run.deadline),
        order: order.iter().map(|&index| plan.workflows[index].name.clone()).collect(),
        workflows,
        requests,
        cores,
        workers: cores.div_ceil(assumptions.cores_per_worker),
        datacenters: match &plan.run.datacenters {
            Datacenters::All => "all".to_owned(),
            Datacenters::Choose(1) => "one, chosen by the gate".to_owned(),
            Datacenters::Choose(n) => format!("{n}, chosen by the gate"),
            Datacenters::Named(names) => names.join(", "),
        },
        split: match &plan.run.split {
            Split::Weighted => "by cores".to_owned(),
            Split::Even => "evenly".to_owned(),
            Split::Each => "each sends the whole load".to_owned(),
            Split::Shares(shares) => {
                let shares: Vec<String> =
                    shares.iter().map(|(name, share)| format!("{name} {share}")).collect();
                format!("by weights: {}", shares.join(", "))
            }
        },
        data: plan
            .data
            .iter()
            .map(|source| DataOutline {
                name: source.name.clone(),
                rows: source.rows,
                detected: None,
                pick: match source.pick {
                    Pick::Sequential => "sequential",
                    Pick::Random => "random",
                    Pick::Shuffle => "shuffle",
                    Pick::Unique => "unique",
                },
            })
            .collect(),
        thresholds: plan.thresholds.iter().map(|t| t.expression.clone()).collect(),
        assumptions,
        notes,
    }
}

fn of_workflow(
    plan: &Plan,
    workflow: &Workflow,
    pass: &IterationEstimate,
    start: Duration,
    latency: Duration,
    notes: &mut Vec<String>,
) -> WorkflowOutline {
    let load = &workflow.load;
    let seconds = pass.pause_s + pass.requests() * latency.as_secs_f64();
    let fixed = load.arrivals().map(|arrivals| arrivals.total()).or(load.iterations());
    let iterations = match fixed {
        // The iterations of looping VUs depend on the target's latency.
        None if seconds > 0.0 => {
            Estimate { count: whole(vu_seconds(load) / seconds), exact: false }
        }
        None => Estimate { count: 0, exact: false },
        Some(count) => Estimate { count, exact: true },
    };
    #[expect(clippy::cast_precision_loss, reason = "an estimate")]
    let requests = Estimate {
        count: whole(iterations.count as f64 * pass.requests()),
        exact: iterations.exact && pass.is_exact,
    };
    let rate = load.peak_rate();
    let busy = rate.map(|rate| rate * seconds);
    if let Some(busy) = busy.filter(|&busy| busy > f64::from(load.vus_max())) {
        notes.push(format!(
            "`{}` needs about {} VUs at its peak, but max_vus is {}: iterations would be dropped",
            workflow.name,
            count(whole(busy)),
            count(u64::from(load.vus_max()))
        ));
    }
    if pass.has_open_conditions {
        notes.push(format!(
            "`{}` has conditions or loops that only a run can decide: the estimate assumes that \
             alternatives are equally likely, that any other `when` is true, and that a loop runs once",
            workflow.name
        ));
    }
    let users = f64::from(load.vus_max());
    let request_rate = match rate {
        Some(rate) => rate * pass.requests(),
        None if seconds > 0.0 => users * pass.requests() / seconds,
        None => 0.0,
    };
    let wanted = (request_rate / CORE_RATE).max(users / CORE_VUS).ceil().max(1.0);
    let estimated = u32::try_from(whole(wanted)).unwrap_or(u32::MAX);
    WorkflowOutline {
        name: workflow.name.clone(),
        after: (workflow.after.workflows.iter())
            .filter_map(|&index| plan.workflow(index))
            .map(|workflow| workflow.name.clone())
            .collect(),
        starts_at_ms: millis(start),
        duration_ms: millis(load.duration()),
        ends_early: load.iterations().is_some(),
        executor: load.executor(),
        line: line(load),
        vus_max: load.vus_max(),
        requests_per_iteration: pass.requests(),
        iterations,
        requests,
        // The test's setting takes precedence over the estimate; each core needs at least one VU.
        cores: workflow.cores.unwrap_or(estimated).min(load.vus_max().max(1)),
    }
}

/// The corner points of a load, between which it changes linearly.
fn line(load: &Load) -> Vec<Point> {
    let of_vus = |at: Duration, vus| Point { at_ms: millis(at), vus: Some(vus), rate: None };
    let of_rate = |at: Duration, rate| Point { at_ms: millis(at), vus: None, rate: Some(rate) };
    let mut at = Duration::ZERO;
    match load {
        Load::RampingVus { start_vus, stages, .. } => std::iter::once(of_vus(at, *start_vus))
            .chain(stages.iter().map(|stage| {
                at += stage.over;
                of_vus(at, stage.to)
            }))
            .collect(),
        Load::RampingArrivalRate { start_rate, stages, .. } => {
            std::iter::once(of_rate(at, *start_rate))
                .chain(stages.iter().map(|stage| {
                    at += stage.over;
                    of_rate(at, stage.to)
                }))
                .collect()
        }
        Load::ConstantArrivalRate { rate, duration, .. } => {
            vec![of_rate(at, *rate), of_rate(*duration, *rate)]
        }
        Load::ConstantVus { vus, .. }
        | Load::PerVuIterations { vus, .. }
        | Load::SharedIterations { vus, .. }
        | Load::ExternallyControlled { vus, .. } => {
            vec![of_vus(at, *vus), of_vus(load.duration(), *vus)]
        }
        Load::Once { .. } => vec![of_vus(at, 1)],
    }
}

/// The integral of the number of VUs over time.
fn vu_seconds(load: &Load) -> f64 {
    let points = line(load);
    let area = |pair: &[Point]| {
        let [from, to] = pair else { return 0.0 };
        let users = f64::from(from.vus.unwrap_or(0)) + f64::from(to.vus.unwrap_or(0));
        users / 2.0 * Duration::from_millis(to.at_ms - from.at_ms).as_secs_f64()
    };
    points.windows(2).map(area).sum()
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "an estimate, and never negative"
)]
fn whole(estimate: f64) -> u64 {
    estimate.round().max(0.0) as u64
}

#[cfg(test)]
mod tests;
