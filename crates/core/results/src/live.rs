//! Live views of a running job.

use hyperscale_metrics::Histogram;
use hyperscale_model::{JobId, JobState, OutcomeCounts};
use hyperscale_plan::{Load, LoadKind, ScaleLevel, Workflow};
use serde::{Deserialize, Serialize};

use crate::errors::ErrorSummary;
use crate::format::{count, duration, rate};
use crate::idle::IdleView;
use crate::threshold::ThresholdView;
use crate::totals::{Latency, MetricSummary};
use crate::views::{DatacenterFigures, GapView, RowsView};

/// Snapshot of a running job, with everything that a display needs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct LiveView {
    /// ID of the job.
    pub job: JobId,
    /// The test's name.
    pub name: String,
    /// Current state of the job.
    pub state: JobState,
    /// Milliseconds since the start of the job.
    pub elapsed_ms: u64,
    /// The job time at which the load started, after any wait and the setup. Until then, it
    /// follows `elapsed_ms`.
    #[serde(default)]
    pub load_started_ms: u64,
    /// Planned duration in milliseconds; null while only fixed numbers of iterations are left.
    pub planned_ms: Option<u64>,
    /// Planned number of iterations, if it is fixed for all workflows.
    #[serde(default)]
    pub planned_iterations: Option<u64>,
    /// The name and state of each workflow.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Array>"))]
    pub workflows: Vec<(String, String)>,
    /// Active VUs.
    pub vus: u32,
    /// Maximum number of VUs.
    pub vus_max: u32,
    /// Planned arrival rate at this moment, in iterations per second.
    pub planned_rate: f64,
    /// Requests that started in the last second.
    pub request_rate: f64,
    /// Iterations per second over the last second.
    pub iteration_rate: f64,
    /// The part of `iteration_rate` from workflows with an arrival rate, which are those that
    /// `planned_rate` covers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrival_iteration_rate: Option<f64>,
    /// True while a running worker has not reported recently. Rates and requests in flight then
    /// lack its share.
    #[serde(default)]
    pub no_data: bool,
    /// Requests that have started and not ended.
    #[serde(default)]
    pub in_flight: u64,
    /// Age of the oldest request in flight, in milliseconds.
    #[serde(default)]
    pub oldest_request_ms: u64,
    /// Total number of requests.
    pub requests: u64,
    /// Total number of failed requests.
    pub failed: u64,
    /// Total number of iterations.
    pub iterations: u64,
    /// Number of dropped iterations: no VU was free, or the load generator was late.
    pub dropped: u64,
    /// Latency since the job's start.
    pub latency_us: Latency,
    /// The requests that have just ended. Absent if none has ended for some seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<CurrentStats>,
    /// The last windows: requests, failures, and the 95th percentile of latency in µs.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Array>"))]
    pub recent: Vec<(u64, u64, f64)>,
    /// Metrics of each step.
    pub steps: Vec<LiveStep>,
    /// Custom metrics since the job's start.
    #[serde(default)]
    pub metrics: Vec<MetricSummary>,
    /// Current state of each threshold.
    pub thresholds: Vec<ThresholdView>,
    /// Load that was not sent.
    pub gaps: Vec<GapView>,
    /// Row usage of each unique data source that can run out.
    #[serde(default)]
    pub rows: Vec<RowsView>,
    /// Metrics of each datacenter.
    pub datacenters: Vec<DatacenterFigures>,
    /// 99th percentile of the schedule lag, in µs.
    pub lag_p99_us: f64,
    /// Utilization of the busiest core in the last second, from 0 to 1.
    pub busy_share: f64,
    /// A sample of failed requests, the latest last.
    #[serde(default)]
    pub examples: Vec<ExampleView>,
    /// Failed requests since the job's start, by step and cause: the 100 most frequent, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ErrorSummary>,
    /// True if the generator was recently at its limit for more than a second.
    #[serde(default)]
    pub generator_limited: bool,
    /// Times in which the job waited or was paused.
    #[serde(default)]
    pub idle: Vec<IdleView>,
    /// True while the job is paused.
    #[serde(default)]
    pub paused: bool,
    /// Scale of each workflow's load, in the plan's order.
    #[serde(default)]
    pub scales: Vec<ScaleView>,
    /// The job times at which the warm-up began and ends, once it has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schemars(with = "[u64; 2]"))]
    pub warmup_ms: Option<(u64, u64)>,
    /// What some of the load is waiting for, such as `cores` or `a worker that can run Python`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
}

/// The requests that ended in the last second, or in the last seconds in which any did.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct CurrentStats {
    /// Number of requests.
    pub requests: u64,
    /// Number of failed requests.
    pub failed: u64,
    /// Their latency.
    pub latency_us: Latency,
}

impl CurrentStats {
    /// Returns `None` if no request has ended.
    #[must_use]
    pub fn of(outcomes: &OutcomeCounts, latency: &Histogram) -> Option<Self> {
        let requests = outcomes.ended();
        (requests > 0).then(|| Self {
            requests,
            failed: outcomes.failed(),
            latency_us: Latency::of(latency),
        })
    }

    /// The fraction of the requests that have failed.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn error_rate(&self) -> f64 {
        self.failed as f64 / self.requests.max(1) as f64
    }
}

impl LiveView {
    /// Formats a job time as the time since the load started.
    #[must_use]
    pub fn moment(&self, job_ms: u64) -> String {
        crate::moment(job_ms, self.load_started_ms)
    }
}

/// Formats one of a view's rates, or `no data` while a worker is not reporting.
#[must_use]
pub fn live_rate(view: &LiveView, per_second: f64) -> String {
    if view.no_data { "no data".to_owned() } else { rate(per_second) }
}

/// Describes the requests in flight, if there are any. Their latency is not in the percentiles yet.
#[must_use]
pub fn in_flight(view: &LiveView) -> Option<String> {
    let oldest = duration(std::time::Duration::from_millis(view.oldest_request_ms));
    (view.in_flight > 0 && !view.no_data)
        .then(|| format!("in flight {}, oldest {oldest}", count(view.in_flight)))
}

/// Scale of a workflow's load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ScaleView {
    /// Name of the workflow.
    pub workflow: String,
    /// Number of VUs, or percentage of the arrival rate; null if the load cannot be scaled.
    pub amount: Option<u32>,
    /// Maximum value of `amount`.
    pub most: u32,
    /// True if `amount` and `most` are numbers of VUs rather than percentages.
    pub is_users: bool,
}

impl ScaleView {
    /// `amount` is the current scale, or `None` if the workflow was never scaled.
    #[must_use]
    pub fn of(workflow: &Workflow, amount: Option<ScaleLevel>) -> Self {
        let load = &workflow.load;
        let is_taken_over = matches!(amount, Some(ScaleLevel::Directed(_)));
        // Looping VUs are scaled by their number, and other loads in percent.
        let is_users =
            matches!(load, Load::ExternallyControlled { .. }) || load.kind() == LoadKind::Looping;
        let (full_scale, initial) = match load {
            // The user sets the VUs of this load while the job runs, up to `max_vus`.
            Load::ExternallyControlled { vus, max_vus, .. } => (*max_vus, *vus),
            _ if is_users => (load.vus_max(), load.vus_max()),
            _ => (100, 100),
        };
        // `scale_vus` applies the scale to any number, so a full scale of 100 gives a percentage.
        let amount = amount.map_or(initial, |amount| amount.scale_vus(full_scale));

        // `ceiling` is the percentage of the planned load up to which a workflow may be scaled.
        let most = match (load, workflow.ceiling) {
            (Load::ExternallyControlled { .. }, _) | (_, None) => full_scale,
            (_, Some(percent)) => {
                u32::try_from(u64::from(full_scale) * u64::from(percent) / 100).unwrap_or(u32::MAX)
            }
        };

        let is_scalable = load.kind() != LoadKind::Iterations && !is_taken_over;
        Self {
            workflow: workflow.name.clone(),
            amount: is_scalable.then_some(amount),
            most,
            is_users,
        }
    }
}

/// A one-line summary of a failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ExampleView {
    /// `workflow/step`.
    pub step: String,
    /// Outcome of the request.
    pub outcome: String,
    /// Start of the request, in milliseconds since the start of the job.
    pub at_ms: u64,
    /// Reason of the failure, or the first line of the response.
    pub error: String,
}

/// Live metrics of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct LiveStep {
    /// `workflow/step`.
    pub name: String,
    /// Total number of requests.
    pub requests: u64,
    /// Total number of failed requests.
    pub failed: u64,
    /// Requests per second over the last second.
    pub rate: f64,
    /// Latency since the job's start.
    pub latency_us: Latency,
    /// The step's part of the view's `current`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<CurrentStats>,
    /// Outcomes that are not ok, with their counts.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Array>"))]
    pub failures: Vec<(String, u64)>,
}
