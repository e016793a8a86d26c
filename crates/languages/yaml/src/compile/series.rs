//! Predicts the series that a test can record for a metric. A series is one combination of
//! workflow, step, check and tags, and is what the filters of a threshold select.

use std::collections::BTreeSet;

use hyperscale_metrics::{BuiltIn, Filter, FlowMetric, Source, Threshold, matches_any};
use hyperscale_plan::{
    Action, Plan, RequestStep, StepName, Tags, Workflow, failed_step_reason, walk,
};
use hyperscale_protocol::Registry;
use hyperscale_protocol_http::metrics_of;

/// A series that the test can record for a metric. A name is empty if it does not apply.
#[derive(Debug, Default)]
pub(super) struct Series<'p> {
    workflow: &'p str,
    step: &'p str,
    check: &'p str,
    pub(super) tags: Tags,
    /// Recorded by a script, whose checks and tags are only known at run time.
    pub(super) is_script: bool,
    /// Whether all its statuses have three digits.
    is_http: bool,
}

impl<'p> Series<'p> {
    fn of_step(step: &'p StepName) -> Self {
        Self {
            workflow: step.workflow_name(),
            step: &step.name,
            tags: step.tags.clone(),
            ..Self::default()
        }
    }

    fn of_workflow(workflow: &'p Workflow, tags: Tags) -> Self {
        Self { workflow: &workflow.name, tags, ..Self::default() }
    }

    fn of_script(workflow: &'p Workflow) -> Self {
        Self { workflow: &workflow.name, is_script: true, ..Self::default() }
    }

    /// Empty if it lacks the key.
    pub(super) fn value(&self, key: &str) -> &str {
        match key {
            "workflow" => self.workflow,
            "step" => self.step,
            "check" => self.check,
            tag => self.tags.get(tag).unwrap_or_default(),
        }
    }

    /// Whether a filter may select the series. For a script, only the workflow can rule it out.
    pub(super) fn is_selected(&self, filter: &Filter) -> bool {
        let named = [("step", &filter.step), ("check", &filter.check)];
        let tags = filter.tags.iter().map(|(tag, patterns)| (tag.as_str(), patterns));
        let mut others = named.into_iter().chain(tags);
        matches_any(&filter.workflow, self.workflow)
            && (self.is_script || others.all(|(key, all)| matches_any(all, self.value(key))))
    }
}

/// Returns all series that a metric can have, or `None` for a metric of the whole load, such as
/// `vus`, which is not divided into series.
pub(super) fn series_of<'p>(
    protocols: Registry,
    metric: &str,
    plan: &'p Plan,
) -> Option<Vec<Series<'p>>> {
    // A metric of the test takes precedence over a built-in one of the same name.
    if plan.metrics.iter().any(|own| own.name == metric) {
        return Some(recorded_series(protocols, metric, plan));
    }
    if let Some(flow) = FlowMetric::named(metric) {
        let workflows = plan.workflows.iter();
        return Some(workflows.flat_map(|workflow| flow_series(flow, plan, workflow)).collect());
    }

    match BuiltIn::named(metric).map(|metric| metric.definition().source) {
        Some(Source::Load) => None,
        // Scripts can have checks that the plan does not list.
        Some(Source::Check) => {
            Some(check_series(plan).chain(recorded_series(protocols, metric, plan)).collect())
        }
        Some(_) => Some(request_series(protocols, plan)),
        None => Some(recorded_series(protocols, metric, plan)),
    }
}

/// The names of the workflows whose values a threshold may evaluate.
pub(super) fn recording_workflows<'p>(
    protocols: Registry,
    threshold: &Threshold,
    plan: &'p Plan,
) -> Vec<&'p str> {
    let mut names: Vec<&str> =
        plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();

    if let Some(mut all) = series_of(protocols, &threshold.metric, plan) {
        all.retain(|series| series.is_selected(&threshold.filter));
        names.retain(|name| all.iter().any(|series| series.workflow == *name));
    }
    names
}

fn check_series(plan: &Plan) -> impl Iterator<Item = Series<'_>> {
    plan.checks.iter().filter_map(|check| {
        let step = plan.steps.get(check.step.get())?;
        Some(Series { check: &check.name, ..Series::of_step(step) })
    })
}

/// Returns the series of a metric such as `latency`, which has one for each step.
fn request_series(protocols: Registry, plan: &Plan) -> Vec<Series<'_>> {
    let mut non_http_steps = BTreeSet::new();
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| match &step.action {
            // The registry has all protocols except HTTP.
            Action::Request(request) if protocols.find(&request.call.protocol).is_some() => {
                non_http_steps.insert(request.step.get());
            }
            Action::Script(script) => {
                non_http_steps.insert(script.step.get());
            }
            _ => {}
        });
    }

    let series = plan.steps.iter().enumerate().map(|(index, step)| Series {
        is_http: !non_http_steps.contains(&index),
        ..Series::of_step(step)
    });
    series.collect()
}

/// Returns the series of a metric of iterations, groups or loops in one workflow. Such a metric has
/// at most one tag, such as the name of the group.
fn flow_series<'p>(metric: FlowMetric, plan: &Plan, workflow: &'p Workflow) -> Vec<Series<'p>> {
    let Some(tag) = metric.tag() else {
        return vec![Series::of_workflow(workflow, Tags::default())];
    };

    let mut series = Vec::new();
    // Any failed request may be the reason that an iteration ends.
    if metric == FlowMetric::IterationFailures {
        for step in plan.steps.iter().filter(|step| step.workflow_name() == workflow.name) {
            let tags = Tags::from_iter([(tag, failed_step_reason(step))]);
            series.push(Series::of_workflow(workflow, tags));
        }
    }

    walk::steps(workflow, &mut |step| {
        // A script can have groups of its own.
        if metric == FlowMetric::GroupDuration && matches!(step.action, Action::Script(_)) {
            series.push(Series::of_script(workflow));
        } else if let Some(value) = step.flow_tag(metric) {
            series.push(Series::of_workflow(workflow, Tags::from_iter([(tag, value)])));
        }
    });
    series
}

/// Returns the series that `record` steps, protocols and scripts give a metric. A script may record
/// any metric.
fn recorded_series<'p>(protocols: Registry, name: &str, plan: &'p Plan) -> Vec<Series<'p>> {
    let mut series = Vec::new();
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| match &step.action {
            Action::Script(_) => series.push(Series::of_script(workflow)),
            Action::Record { metric, tags, .. }
                if plan.metrics.get(metric.get()).is_some_and(|metric| metric.name == name) =>
            {
                series.push(Series::of_workflow(workflow, tags.clone()));
            }
            Action::Request(request) => {
                series.extend(protocol_series(protocols, name, request, plan))
            }
            _ => {}
        });
    }
    series
}

/// Returns the series of a request, if its protocol records the metric.
fn protocol_series<'p>(
    protocols: Registry,
    name: &str,
    request: &RequestStep,
    plan: &'p Plan,
) -> Option<Series<'p>> {
    let metrics = metrics_of(protocols, &request.call);
    let metric = metrics.iter().find(|metric| metric.name == name)?;

    // A balance compares what one step sends with what another receives, so it belongs to neither.
    if metric.is_balance {
        return Some(Series::default());
    }
    plan.steps.get(request.step.get()).map(Series::of_step)
}

/// Returns the statuses that requests of these series can have. An HTTP status has three digits,
/// but other protocols, such as gRPC, start at 0.
pub(super) fn possible_statuses<'a>(
    mut series: impl Iterator<Item = &'a Series<'a>>,
) -> impl Iterator<Item = String> {
    let least = if series.all(|series| series.is_http) { 100 } else { 0 };
    (least..1_000).map(|status: u16| status.to_string())
}
