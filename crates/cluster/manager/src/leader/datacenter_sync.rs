//! Starts a workflow in all datacenters of a job at once.
//!
//! A prepared workflow waits until the job's owner has heard the same from all others. It starts
//! alone if that takes longer than the part's `start_wait`, or if no gate can be heard.

use std::time::Duration;

use hyperscale_model::{PartId, Time, WorkflowIndex};
use hyperscale_plan::{Load, Plan};

use crate::state::Entry;
use crate::{Leadership, Manager};

/// A workflow that has been prepared, and has not started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingStart {
    since: Time,
    /// Unset while it replaces a worker.
    is_prepared: bool,
    /// The delay of its start, once the owner has allowed it.
    start_in: Option<Duration>,
}

impl Manager {
    pub(crate) fn on_align_part(
        &mut self,
        part: PartId,
        (start, start_in): (Vec<WorkflowIndex>, Duration),
        extended_by: Duration,
    ) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for workflow in start {
            let known = leading.pending_starts.entry((part, workflow));
            known.and_modify(|it| it.start_in = Some(start_in));
        }
        if self.state.parts.get(&part).is_some_and(|it| it.extended_by < extended_by) {
            self.propose(Entry::DeadlineAligned { part, by: extended_by });
        }
    }

    pub(super) fn is_prepared(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        leading.pending_starts.get(&(part, workflow)).is_some_and(|it| it.is_prepared)
    }

    /// Removes the starts of workflows that must wait from the entries of a review.
    pub(super) fn delay_unsynchronized_starts(
        &mut self,
        now: Time,
        id: PartId,
        plan: &Plan,
        all: &mut Vec<Entry>,
    ) {
        let limit = self.state.parts.get(&id).map_or(Duration::ZERO, |part| part.start_wait);
        let is_alone = self.gates.values().all(|heard| now >= *heard + self.config.stale_after);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if limit.is_zero() {
            return;
        }
        let mut is_news = false;
        for (planned, index) in plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            let starts = |entry: &Entry| matches!(entry, Entry::WorkflowStarted { workflow, .. } if *workflow == index);
            let position = all.iter().position(starts);
            let Some(position) = position.filter(|_| !matches!(planned.load, Load::Once { .. }))
            else {
                leading.pending_starts.entry((id, index)).and_modify(|it| it.is_prepared = false);
                continue;
            };
            let new = PendingStart { since: now, is_prepared: false, start_in: None };
            let known = leading.pending_starts.entry((id, index)).or_insert(new);
            is_news |= !std::mem::replace(&mut known.is_prepared, true);
            match (known.start_in, &mut all[position]) {
                (Some(delay), Entry::WorkflowStarted { at, .. }) => *at += delay,
                _ if is_alone || now >= known.since + limit => {}
                _ => drop(all.remove(position)),
            }
        }
        if is_news {
            self.report_soon(now);
        }
    }
}
