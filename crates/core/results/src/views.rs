//! What the summary and the live view both show: datacenters, gaps, and rows of data.

use hyperscale_metrics::{Histogram, LoadCause, Stats, combined_times};
use hyperscale_model::{EndStatus, Outcome};
use serde::{Deserialize, Serialize};

use crate::totals::Latency;

/// Metrics of a datacenter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct DatacenterFigures {
    /// Name of the datacenter.
    pub name: String,
    /// `running`, the final status of its part, or `left_out`.
    pub status: String,
    /// True if its part ended without a report, or if it was left out.
    pub missing: bool,
    /// Reason why it was left out, although the test asked for it.
    #[serde(default)]
    pub reason: Option<String>,
    /// Maximum number of workers that ran the job there.
    pub workers: u32,
    /// Total cores of those workers.
    pub cores: u32,
    /// Requests that ended, with any outcome.
    pub requests: u64,
    /// Requests that failed.
    pub failed: u64,
    /// Requests that a stop cancelled.
    #[serde(default)]
    pub cancelled: u64,
    /// Time from the start of requests to their end.
    pub latency_us: Latency,
    /// Milliseconds since the last report, if the datacenter is silent.
    pub silent_for_ms: Option<u64>,
}

impl DatacenterFigures {
    /// The metrics of a datacenter whose part is running.
    #[must_use]
    pub fn running(
        name: &str,
        (workers, cores): (u32, u32),
        stats: Option<&Stats<Histogram>>,
    ) -> Self {
        let steps = || stats.into_iter().flat_map(|stats| &stats.steps);
        let latency = combined_times(steps().map(|(_, step)| step), |step| &step.latency);

        Self {
            name: name.to_owned(),
            status: "running".to_owned(),
            missing: false,
            reason: None,
            workers,
            cores,
            requests: steps().map(|(_, step)| step.outcomes.total()).sum(),
            failed: steps().map(|(_, step)| step.outcomes.failed()).sum(),
            cancelled: steps().map(|(_, step)| step.outcomes[Outcome::Cancelled]).sum(),
            latency_us: Latency::of(&latency),
            silent_for_ms: None,
        }
    }

    /// Sets the final status of the datacenter's part.
    #[must_use]
    pub fn ended(self, status: &EndStatus, missing: bool) -> Self {
        Self { status: status.as_str().to_owned(), missing, ..self }
    }

    /// A datacenter that the test asked for, but that could not run it.
    #[must_use]
    pub fn left_out(name: &str, why: String) -> Self {
        let status = "left_out".to_owned();
        Self { status, missing: true, reason: Some(why), ..Self::running(name, (0, 0), None) }
    }

    /// Human-readable status.
    #[must_use]
    pub fn status_text(&self) -> String {
        match &self.reason {
            Some(why) => format!("left out: {why}"),
            None if self.missing => format!("{}, missing", self.status),
            None => self.status.clone(),
        }
    }
}

/// A gap in the load, prepared for display.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct GapView {
    /// Name of the workflow.
    pub workflow: String,
    /// Index of the shard within the workflow.
    pub shard: u16,
    /// Start, in milliseconds since the start of the job.
    pub from_ms: u64,
    /// End, in milliseconds since the start of the job.
    pub to_ms: u64,
    /// Missing iterations, for arrival rates and fixed numbers of iterations.
    pub starts: u64,
    /// Planned VU-seconds in the gap, for other loads.
    pub vu_seconds: f64,
    /// Machine-readable cause.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Value"))]
    pub cause: LoadCause,
    /// Human-readable cause.
    #[serde(default)]
    pub text: String,
    /// The worker that was lost; empty if none was.
    pub worker: String,
    /// Index of its datacenter among those of the job.
    #[serde(default)]
    pub datacenter: u16,
    /// Milliseconds before the gap in which load was still sent, but its metrics were lost. The
    /// missing amount includes that load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreported_ms: Option<u64>,
}

/// Row usage of a data source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct RowsView {
    /// Name of the data source.
    pub source: String,
    /// Number of rows: `sent` + `left` + `possibly_sent`.
    pub rows: u64,
    /// Rows that iterations have drawn.
    pub sent: u64,
    /// Unused rows.
    pub left: u64,
    /// Rows that a lost worker may or may not have used.
    pub possibly_sent: u64,
}

/// How many VUs have received each message, on average.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct Recipients {
    /// The metrics in which the receivers have recorded these messages.
    pub metrics: Vec<String>,
    /// The VUs that received a message.
    pub per_message: f64,
    /// The VUs that were listening when it was sent, without its sender.
    pub listeners: f64,
}
