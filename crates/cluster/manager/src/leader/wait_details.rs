//! Collects the facts with which a gate tells users what a part is waiting for.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{NodeId, PartId, Time};
use hyperscale_plan::{Capabilities, Plan};
use hyperscale_wire::{WaitDetails, WorkerRefusal};

use super::worker_count::{has_begun, workers_of_widest_workflow};
use super::worker_shortfall::workers_wanted;
use super::workflow_view::WorkflowView;
use crate::Manager;
use crate::core_pool::Claimant;
use crate::refusals::{
    WorkerProcess, attempts_on_unproven_workers, describe_reason, is_lack_of_memory, is_unfit,
    refusal_of, worker_process,
};
use crate::state::{Attempt, Part};

/// A refusal can contain a whole stack trace, but a wait is described in one line.
const REASON_CHARS_MAX: usize = 300;

impl Manager {
    /// Describes the wait of a part whose request for cores was not satisfied.
    pub(super) fn wait_details(
        &self,
        now: Time,
        id: PartId,
        part: &Part,
        plan: &Plan,
    ) -> WaitDetails {
        let elapsed = self.elapsed(now, id).unwrap_or_default();
        let clock = part.clock(plan);
        let workflows = || WorkflowView::all(id, part, plan, elapsed);

        let ready = workflows().filter(|view| view.awaits_cores(&clock)).map(|view| view.planned);
        let mut wanted = workers_wanted(part, plan, ready);
        if plan.run.workers.is_some() && !has_begun(part) {
            // A job does not begin its setup before the workers of its later workflows are there.
            let expected = self.workers_expected(now, &self.core_pool(now), id, part, plan);
            wanted = wanted.max(workers_of_widest_workflow(part, plan)).min(expected);
        }

        let interrupted = workflows().filter(|view| self.has_unplaced_shard(view));
        let refused = self.relevant_refusals(now, part);
        WaitDetails {
            interrupted: interrupted.map(|view| view.index).collect(),
            workers_wanted: wanted,
            refusal: refused.last().copied().and_then(explanation),
            ..self.survey_workers(now, Claimant::of(id, part, plan), &refused)
        }
    }

    fn has_unplaced_shard(&self, view: &WorkflowView<'_>) -> bool {
        // A workflow that has failed asks for no cores, and is about to end.
        let has_failed = false;
        let mut without_attempt =
            view.workflow.shards.iter().filter(|shard| shard.open().is_none());
        view.workflow.ended.is_none()
            && without_attempt.any(|shard| !view.is_shard_done(self, shard, has_failed))
    }

    /// Counts the workers that could run a part, and finds out what the others lack.
    fn survey_workers(
        &self,
        now: Time,
        claimant: Claimant<'_>,
        refused: &[&Attempt],
    ) -> WaitDetails {
        let Claimant { part: id, needs, .. } = claimant;
        let in_use: BTreeSet<NodeId> =
            self.state.open_attempts_of(id).map(|(_, attempt)| attempt.worker).collect();
        let advertised: BTreeMap<NodeId, &Capabilities> = self
            .present_workers(now)
            .map(|worker| (worker.node, &worker.report.capabilities))
            .collect();

        let mut details = WaitDetails::default();
        for candidate in self.candidates(now) {
            let has_room = candidate.free > 0 || in_use.contains(&candidate.worker);
            let supported = advertised.get(&candidate.worker);
            let missing: Capabilities = needs
                .names()
                .filter(|need| supported.is_some_and(|supported| !supported.contains(need)))
                .collect();
            let has_refused = refused.iter().any(|attempt| attempt.worker == candidate.worker);

            if missing.is_empty() && !has_refused {
                details.workers_capable += 1;
                details.workers_available += u32::from(has_room);
            } else if has_room {
                details.missing.merge(&missing);
            }
        }

        // An operator who adds a worker has to know how to set it up.
        if details.workers_capable == 0 {
            details.missing.merge(needs);
        }
        details
    }

    /// The refused attempts of a part that explain its wait: their workers have neither left nor
    /// restarted, and have never run its load.
    fn relevant_refusals<'a>(&self, now: Time, part: &'a Part) -> Vec<&'a Attempt> {
        let present: BTreeSet<WorkerProcess> = self
            .present_workers(now)
            .map(|worker| (worker.node, worker.view.incarnation))
            .collect();

        attempts_on_unproven_workers(part)
            .filter(|attempt| present.contains(&worker_process(attempt)))
            .filter(|attempt| explanation(attempt).is_some())
            .collect()
    }
}

/// The refusal of an attempt, if the user can do something about it.
fn explanation(attempt: &Attempt) -> Option<WorkerRefusal> {
    let refusal = refusal_of(attempt).filter(|why| is_unfit(why) || is_lack_of_memory(why))?;
    let reason = describe_reason(refusal).chars().take(REASON_CHARS_MAX).collect();

    let worker = match attempt.worker_name.as_str() {
        "" => attempt.worker.to_string(),
        name => name.to_owned(),
    };
    Some(WorkerRefusal { worker, reason })
}
