//! The early end of a workflow that the whole test depends on.

use hyperscale_model::Abort;
use hyperscale_plan::OnError;

use crate::vu::Vu;
use crate::work::Stop;

impl Vu {
    /// Applies [`OnError::FailTest`] to an iteration that has not reached its last step.
    #[cold]
    pub(super) fn end_unfinished_prerequisite(&mut self, was_interrupted: bool) {
        if self.run.workflow().on_error != OnError::FailTest {
            return;
        }

        // The teardown needs these values to remove what has been created so far.
        self.publish();

        let problem = if self.iteration.unsent.is_some() {
            "could not send a request"
        } else if self.iteration.failed_by.is_some() {
            "failed"
        } else if was_interrupted && !self.run.is_stopping() {
            "took longer than its `max_duration`"
        } else {
            return; // A `stop` step or the user has ended it on purpose.
        };
        let name = &self.run.workflow().name;
        self.run.abort(Abort::Step, format!("`{name}` {problem}"), Stop::Graceful);
    }
}
