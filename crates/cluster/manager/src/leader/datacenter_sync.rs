//! Starts a workflow in all datacenters of a job at once.
//!
//! A prepared workflow waits until the job's owner has heard the same from all others. It starts
//! alone if that takes longer than the part's `start_wait`, or if no gate can be heard.
//!
//! ```text
//! preparing ── all shards accepted ──► prepared ── allowed, timed out, or no gate ──► started
//!     ▲────────── a worker is lost ───────┘
//! ```

use std::time::Duration;

use hyperscale_model::{PartId, Time, WorkflowIndex};
use hyperscale_plan::{Load, Plan};

use crate::state::Entry;
use crate::{Leadership, Manager};

/// A workflow that has been prepared, and has not started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingStart {
    /// When the workflow was first prepared.
    since: Time,
    /// Unset while it replaces a worker.
    is_prepared: bool,
    /// The delay of its start, once the owner has allowed it.
    start_in: Option<Duration>,
}

impl Manager {
    /// Handles the owner's permission to start `workflows` after the delay `start_in`, and adopts
    /// the longest extension of the deadline that any datacenter has granted.
    pub(crate) fn on_align_part(
        &mut self,
        id: PartId,
        workflows: &[WorkflowIndex],
        start_in: Duration,
        extended_by: Duration,
    ) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for &workflow in workflows {
            if let Some(pending) = leading.pending_starts.get_mut(&(id, workflow)) {
                pending.start_in = Some(start_in);
            }
        }

        if self.state.parts.get(&id).is_some_and(|part| part.extended_by < extended_by) {
            self.propose(Entry::DeadlineAligned { part: id, by: extended_by });
        }
    }

    pub(super) fn is_prepared(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        leading.pending_starts.get(&(part, workflow)).is_some_and(|pending| pending.is_prepared)
    }

    /// Removes the starts of workflows that must wait from the entries of a review, and adds the
    /// owner's delay to the others. Each review produces the start of a prepared workflow again.
    pub(super) fn delay_unsynchronized_starts(
        &mut self,
        now: Time,
        id: PartId,
        plan: &Plan,
        entries: &mut Vec<Entry>,
    ) {
        // A `start_wait` of zero means that the part does not wait for other datacenters.
        let wait_max = self.state.parts.get(&id).map_or(Duration::ZERO, |part| part.start_wait);
        if wait_max.is_zero() {
            return;
        }
        // The owner is a gate, so its permission cannot arrive while all gates are silent. `gates`
        // has the time of each gate's last message.
        let hears_gate = self.gates.values().any(|heard| now < *heard + self.config.stale_after);
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        let mut has_newly_prepared = false;
        for (planned, index) in plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            if matches!(planned.load, Load::Once { .. }) {
                continue; // A single iteration has no load to synchronize.
            }

            let pending = leading.pending_starts.entry((id, index));
            let Some(position) = entries.iter().position(|entry| is_start_of(entry, index)) else {
                // The owner's permission stays valid, so a workflow that is prepared again starts
                // after the same delay, without waiting for the other datacenters.
                pending.and_modify(|pending| pending.is_prepared = false);
                continue;
            };
            let pending =
                pending.or_insert(PendingStart { since: now, is_prepared: false, start_in: None });
            has_newly_prepared |= !pending.is_prepared;
            pending.is_prepared = true;

            if let Some(delay) = pending.start_in
                && let Entry::WorkflowStarted { at, .. } = &mut entries[position]
            {
                *at += delay;
            } else if hears_gate && now < pending.since + wait_max {
                entries.remove(position);
            }
        }

        // The owner learns from the part's report which workflows are prepared.
        if has_newly_prepared {
            self.report_soon(now);
        }
    }
}

fn is_start_of(entry: &Entry, index: WorkflowIndex) -> bool {
    matches!(entry, Entry::WorkflowStarted { workflow, .. } if *workflow == index)
}
