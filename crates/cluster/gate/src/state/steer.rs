//! A change of a running job's load, as the ledger records it.

use std::time::Duration;

use hyperscale_model::{WallTime, WorkflowIndex};
use hyperscale_plan::{Plan, ScaleLevel};
use serde::{Deserialize, Serialize};

/// A change of a running job's load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steer {
    /// Client that requested the change.
    pub by: String,
    /// Time of the request.
    pub at: WallTime,
    /// The same as a job time. Releases up to 0.3.0 have not stored it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elapsed: Option<Duration>,
    /// Pause (`true`) or resume (`false`) the load; unchanged if absent.
    pub pause: Option<bool>,
    /// New amounts of load, by workflow.
    pub amounts: Vec<(WorkflowIndex, ScaleLevel)>,
}

impl Steer {
    /// The job time of the request, in a job whose load has `started` then.
    pub(crate) fn job_time(&self, started: Option<WallTime>) -> Duration {
        let by_wall_clock = self.at.0.saturating_sub(started.unwrap_or(self.at).0);
        self.elapsed.unwrap_or(Duration::from_millis(by_wall_clock))
    }

    /// Text of the event for this change.
    pub(crate) fn in_words(&self, plan: &Plan) -> String {
        let pause =
            self.pause.map(|pause| if pause { "paused the load" } else { "resumed the load" });
        let scaled = self.amounts.iter().map(|(workflow, amount)| {
            let name = plan.workflow(*workflow).map_or("?", |workflow| workflow.name.as_str());
            format!("scaled {name} to {amount}")
        });
        let all: Vec<String> = pause.map(str::to_owned).into_iter().chain(scaled).collect();
        format!("{} {}", hyperscale_results::client_name(self.by.as_str()), all.join(", "))
    }

    /// Kind of the event for this change.
    pub(crate) const fn kind(&self) -> &'static str {
        match self.pause {
            Some(true) => "paused",
            Some(false) => "resumed",
            None => "scaled",
        }
    }
}
