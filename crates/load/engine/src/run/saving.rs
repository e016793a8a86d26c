//! Collects the rows for the client's files: saved values and failed requests.
//!
//! An attempt cannot know what other workers have sent, so it applies the limits of the whole job,
//! and the gate applies them again. Only tests that ask for rows take the lock on the budget.

use std::sync::{Arc, MutexGuard, PoisonError};

use hyperscale_metrics::{RowBatch, RowBudget, RowDestination};
use hyperscale_plan::expr::Value;

use super::Run;
use crate::record::failed_call::FailedCall;
use crate::record::failure_log::failure_row;

impl Run {
    /// Saves a row of a file.
    ///
    /// The gate stores the row, so declared secrets are masked. Other values stay as they are,
    /// because a test may save tokens in order to use them later.
    pub fn save_values(&self, file: &str, mut values: Vec<Value>) {
        let mut batch = RowBatch::new(RowDestination::Values(file.to_owned()));

        let declared = self.work.secrets.declared();
        if !declared.is_empty() {
            for value in &mut values {
                let text = value.to_string();
                let masked = declared.mask(&text);
                if masked != text {
                    *value = Value::text(&masked);
                    batch.masked = 1;
                }
            }
        }

        self.queue_row(batch, &Value::List(Arc::new(values)).json_text());
    }

    /// Describes a failed try, if the job logs failed requests and has room for another one.
    pub(super) fn row_for_failure(&self, call: &FailedCall<'_>, cause: &str) -> Option<String> {
        let is_wanted = self.plan().run.logs_failures && self.row_budget().has_room_for_failure();
        is_wanted.then(|| failure_row(call, cause, &self.work, self.redactor()))
    }

    /// Logs the try that has turned out to be the result of its request.
    pub(super) fn log_failure(&self, row: &str) {
        self.queue_row(RowBatch::new(RowDestination::Failures), row);
    }

    fn queue_row(&self, mut batch: RowBatch, row: &str) {
        self.row_budget().add_row(&mut batch, row);
        batch.add_to(&mut self.extras.saved_rows.borrow_mut());
    }

    fn row_budget(&self) -> MutexGuard<'_, RowBudget> {
        // The counters stay valid if another core has panicked.
        self.shared.row_budget.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
