//! How `hyperscale k6` and `hyperscale locust` relate to the verdict of their run.

use hyperscale_model::Verdict;

use crate::status::RunStatus;
use crate::summary::Summary;

impl Summary {
    /// Whether the verdict gives the outcome of the run. Otherwise, the cause of its early end does.
    #[must_use]
    pub fn is_decided_by_verdict(&self) -> bool {
        self.status == RunStatus::Completed
            || self.tool_exit.is_some()
            || self.was_cancelled_for_lost_master()
    }

    /// The tool by whose rules the command succeeds, although the verdict is failed or inconclusive.
    #[must_use]
    pub fn accepted_by(&self) -> Option<&str> {
        let exit = self.tool_exit.as_ref()?;
        let is_bad = matches!(self.verdict, Verdict::Failed | Verdict::Inconclusive);
        (exit.code == 0 && is_bad).then_some(&exit.tool)
    }
}
