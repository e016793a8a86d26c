//! Incremental updates of a job's charts, and the cursor with which a client requests the next one.

use std::time::Duration;

use hyperscale_results::{ChartPlan, ChartWindow};
use serde::{Deserialize, Serialize};

/// A client's position in a job's charts; the default is the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct ChartCursor {
    /// End of the newest window received.
    pub until: Duration,
    /// Windows that changed after this job time are sent again.
    pub changed: Duration,
    /// Set if windows are wanted with their metrics, which outputs need and charts do not.
    #[serde(default)]
    pub has_metrics: bool,
}

impl ChartCursor {
    /// The beginning, for an output that needs the metrics of each window.
    pub const WITH_METRICS: Self =
        Self { until: Duration::ZERO, changed: Duration::ZERO, has_metrics: true };

    /// Whether nothing has been received yet.
    #[must_use]
    pub const fn is_at_start(self) -> bool {
        self.until.is_zero() && self.changed.is_zero()
    }
}

/// Incremental update of a job's charts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChartUpdate {
    /// The planned load; only in the first update.
    pub plan: Option<ChartPlan>,
    /// New and changed windows.
    pub windows: Vec<ChartWindow>,
    /// The target's own metrics so far, in some updates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<hyperscale_metrics::TargetMetrics>,
    /// Position for the next request.
    pub seen: ChartCursor,
}
