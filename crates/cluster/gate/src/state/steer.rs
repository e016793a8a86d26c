//! A change of a running job's load, as the ledger records it.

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
    /// Pause (`true`) or resume (`false`) the load; unchanged if absent.
    pub pause: Option<bool>,
    /// New amounts of load, by workflow.
    pub amounts: Vec<(WorkflowIndex, ScaleLevel)>,
}

impl Steer {
    /// Text of the event for this change.
    pub(crate) fn in_words(&self, plan: &Plan) -> String {
        let pause =
            self.pause.map(|pause| if pause { "paused the load" } else { "resumed the load" });
        let scaled = self.amounts.iter().map(|(workflow, amount)| {
            let name = plan.workflow(*workflow).map_or("?", |workflow| workflow.name.as_str());
            format!("scaled {name} to {amount}")
        });
        let all: Vec<String> = pause.map(str::to_owned).into_iter().chain(scaled).collect();
        format!("{} {}", self.by, all.join(", "))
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
