//! The series in which iterations are counted, for the metrics that a test records.

use std::collections::BTreeMap;

use hyperscale_metrics::{FlowMetric, MetricKind, Recorder, SeriesIndex, SeriesKey, Tags, Unit};
use hyperscale_plan::{COLLECTED_VALUES, StepIndex, Workflow, failed_step_reason};

use crate::work::Work;

/// The series of a workflow's iterations. A series is absent if the test does not record it.
#[derive(Debug)]
pub(crate) struct IterationSeries {
    pub(crate) duration: Option<SeriesIndex>,
    failed: Option<SeriesIndex>,
    /// The series of `failed_iterations` for iterations that a failed request ended.
    ended_by_requests: Option<SeriesIndex>,
    /// The series of `iteration_failures` for each request.
    pub(crate) failed_steps: BTreeMap<StepIndex, SeriesIndex>,
    /// For each value that the workflow publishes, its series of `collected_values`.
    pub(crate) collected: Vec<Option<SeriesIndex>>,
}

/// The kind of step that has failed an iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailedBy {
    /// `assert`, `fail`, or `on_max: fail`.
    Rule,
    /// A condition, or a step other than a request, that could not be evaluated.
    Evaluation,
    /// A request.
    Request,
}

impl IterationSeries {
    pub(crate) fn new(work: &Work, workflow: &Workflow, recorder: &mut Recorder) -> Self {
        let mut series = |metric, name: &str| flow_series(work, workflow, recorder, metric, name);
        let [duration, failed] = [FlowMetric::IterationDuration, FlowMetric::FailedIterations]
            .map(|metric| work.plan.records(metric).then(|| series(metric, "")));

        let mut failed_steps = BTreeMap::new();
        if work.plan.records(FlowMetric::IterationFailures) {
            for (step, index) in work.plan.steps.iter().zip((0..).map(StepIndex)) {
                if step.workflow == work.workflow() {
                    let reason = failed_step_reason(step);
                    failed_steps.insert(index, series(FlowMetric::IterationFailures, &reason));
                }
            }
        }

        let ended_by_requests = failed.map(|series| {
            let mut key = recorder.key(series).0.clone();
            let (name, value) = FlowMetric::ENDED_BY_REQUEST;
            key.tags.set(name, value);
            recorder.series(key, FlowMetric::FailedIterations.kind())
        });

        let collected = workflow.publish.iter().map(|publish| {
            let tag = ("list", publish.name.as_str());
            publish.collect.map(|_| counter_series(workflow, recorder, COLLECTED_VALUES, tag))
        });
        Self { duration, failed, ended_by_requests, failed_steps, collected: collected.collect() }
    }

    /// The series of `failed_iterations` for an iteration with this cause of failure, or with none.
    pub(crate) fn failed(&self, by: Option<FailedBy>) -> Option<SeriesIndex> {
        if by == Some(FailedBy::Request) { self.ended_by_requests } else { self.failed }
    }
}

/// The series of a metric in a workflow; `name` is the value of the metric's own tag.
pub fn flow_series(
    work: &Work,
    workflow: &Workflow,
    recorder: &mut Recorder,
    metric: FlowMetric,
    name: &str,
) -> SeriesIndex {
    let own = metric.tag().map(|tag| (tag, work.secrets.mask(name)));
    let tags: Tags = own.into_iter().chain([("workflow", workflow.name.clone())]).collect();
    let key = SeriesKey { metric: metric.name().to_owned(), tags, unit: metric.unit() };
    recorder.series(key, metric.kind())
}

/// The series of a counter with the tag `workflow`, and with one more tag as a name and a value.
pub(crate) fn counter_series(
    workflow: &Workflow,
    recorder: &mut Recorder,
    metric: &str,
    (name, value): (&str, &str),
) -> SeriesIndex {
    let mut tags = Tags::default();
    tags.set("workflow", &workflow.name);
    tags.set(name, value);
    let key = SeriesKey { metric: metric.to_owned(), tags, unit: Unit::NONE };
    recorder.series(key, MetricKind::Counter)
}
