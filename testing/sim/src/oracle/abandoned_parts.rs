//! INV-6: the gates give up a part only for a reason that the manual names, and no earlier.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_gate::state::{Job, Loss, PartEnd, Target};
use hyperscale_model::WorkflowIndex;
use hyperscale_model::{DatacenterId, EndStatus, JobId, NodeId, PartId, PartIndex, Time};
use hyperscale_plan::{Load, Plan, Split};

use super::{JobTruth, Oracle, WorldView};
use crate::host::UNREACHABLE_WAIT;
use crate::invariant::{CheckResult, violation};
use crate::scenario::datacenter_name;

/// After a datacenter has been reachable for this long, none of its parts may be given up.
const ABANDONED_WITHIN: Duration = Duration::from_secs(45);
/// A datacenter that responds sends its status more often than this.
const SILENCE_MIN: Duration = Duration::from_millis(4_900);
/// A job waits 60 s for a majority of managers. The last leader may respond for a part of that time.
const MAJORITY_WAIT: Duration = Duration::from_secs(55);
/// The time from a decision of a gate to its commit, without faults.
const COMMITTED_WITHIN: Duration = Duration::from_secs(2);
/// The time until the gates know of a new worker, and have committed what they decided before.
const WORKERS_KNOWN_WITHIN: Duration = Duration::from_secs(5);

/// When each gate has heard from the leader of each datacenter.
#[derive(Debug, Default)]
pub(super) struct Contacts(BTreeMap<(NodeId, DatacenterId), Contact>);

#[derive(Debug, Default)]
struct Contact {
    last_heard: Time,
    earlier_silences: Vec<Range<Time>>,
}

/// A part that the gates have just ended without a final report from its datacenter.
struct AbandonedPart<'a> {
    oracle: &'a Oracle,
    now: Time,
    id: PartId,
    job: &'a Job,
    truth: &'a JobTruth,
    plan: &'a Plan,
    target: &'a Target,
    end: &'a PartEnd,
}

impl Oracle {
    /// Records that the status of a datacenter's leader has reached a gate.
    pub(crate) fn on_leader_status(&mut self, now: Time, gate: NodeId, datacenter: DatacenterId) {
        let contact = self.contacts.0.entry((gate, datacenter)).or_default();
        if now.since(contact.last_heard) >= SILENCE_MIN {
            contact.earlier_silences.push(contact.last_heard..now);
        }
        contact.last_heard = now;
    }

    /// Checks the parts of a job that the latest entry has given up.
    pub(super) fn check_abandoned_parts(
        &mut self,
        world: WorldView<'_>,
        id: JobId,
        job: &Job,
    ) -> CheckResult {
        for ((target, end), index) in job.parts.iter().zip((0..).map(PartIndex)) {
            let Some(end) = end.as_ref().filter(|end| end.is_missing) else { continue };
            if !self.jobs.entry(id).or_default().abandoned_parts.insert(index) {
                continue;
            }

            let truth = &self.jobs[&id];
            let Some(plan) = truth.plan.as_deref() else { continue };
            let id = PartId { job: id, part: index };
            let part =
                AbandonedPart { oracle: self, now: world.now, id, job, truth, plan, target, end };
            part.check(world.excused_until.all)?;
        }
        Ok(())
    }
}

impl AbandonedPart<'_> {
    /// Until `excused_until`, faults may have made the datacenter unreachable.
    fn check(&self, excused_until: Time) -> CheckResult {
        let id = self.id;
        if self.has_lost_ledger() || (self.gives_way_to_cleanup() && self.has_lacked_workers()) {
            return Ok(());
        }
        if self.now > excused_until + ABANDONED_WITHIN {
            return Err(violation!(JobsEnd, "{id} was given up although no fault affected it"));
        }

        let Some(required) = self.required_silence() else { return Ok(()) };
        let silence = self.longest_recent_silence();
        if silence < required {
            return Err(violation!(
                JobsEnd,
                "{id} was given up after {silence:?} of silence, but had {required:?}"
            ));
        }
        Ok(())
    }

    /// The silence for which the job had to wait; `None` if another time limit applies to the part.
    fn required_silence(&self) -> Option<Duration> {
        let has_other_limit = self.job.is_stopping()
            || self.now >= self.truth.accepted_at + self.plan.run.deadline
            || self.target.cleanup.is_some()
            || self.gives_way_to_cleanup();
        // A part fails if no gate has its plan any more.
        if has_other_limit || matches!(self.end.status, EndStatus::Failed { .. }) {
            return None;
        }

        let lacks_majority = self.end.loss == Some(Loss::NoMajority);
        let usual_wait = if lacks_majority { MAJORITY_WAIT } else { UNREACHABLE_WAIT };
        match self.plan.run.best_effort {
            Some(terms) if self.finished_others() >= usize::from(terms.min_datacenters) => {
                Some(terms.deadline.clamp(SILENCE_MIN, usual_wait))
            }
            Some(_) | None => Some(usual_wait),
        }
    }

    /// The longest silence of the datacenter during which the job's owner can have decided.
    fn longest_recent_silence(&self) -> Duration {
        let key = (self.job.gate, self.target.datacenter.clone());
        let Some(contact) = self.oracle.contacts.0.get(&key) else {
            return self.now.since(Time::ZERO);
        };

        contact
            .earlier_silences
            .iter()
            .filter(|silence| self.is_recent(silence.end, COMMITTED_WITHIN))
            .map(|silence| silence.end.since(silence.start))
            .fold(self.now.since(contact.last_heard), Duration::max)
    }

    /// Whether news of the time `at`, which `takes` this long without faults, may be on its way.
    fn is_recent(&self, at: Time, takes: Duration) -> bool {
        self.now <= self.oracle.faults.delivered_by(at, takes)
    }

    /// The number of other parts that count toward `min_datacenters`.
    fn finished_others(&self) -> usize {
        let others = self.job.current_parts().filter(|&other| other != self.id.part);
        others.filter(|&other| self.has_finished(other)).count()
    }

    /// Whether a part has ended, has sent its share of the load, or waits for other parts to end
    /// a workflow.
    fn has_finished(&self, index: PartIndex) -> bool {
        let part = PartId { part: index, ..self.id };
        if self.job.parts[usize::from(index.0)].1.as_ref().is_some_and(|end| end.is_missing) {
            return false;
        }
        if self.oracle.committed.iter().any(|facts| facts.has_part_ended(part)) {
            return true;
        }

        let mut awaited = self.plan.workflows.iter().flat_map(|workflow| &workflow.after.workflows);
        self.plan.run.split != Split::Each
            && (self.has_sent_load(part) || awaited.any(|&phase| self.has_ended(part, phase)))
    }

    /// Whether only workflows that run once are left of a part.
    fn has_sent_load(&self, part: PartId) -> bool {
        self.plan.workflows.iter().zip((0..).map(WorkflowIndex)).all(|(workflow, index)| {
            matches!(workflow.load, Load::Once { .. }) || self.has_ended(part, index)
        })
    }

    fn has_ended(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        self.oracle.committed.iter().any(|facts| facts.has_workflow_ended(part, workflow))
    }

    /// Whether the part was given up after its load, so that its teardown can run elsewhere.
    fn gives_way_to_cleanup(&self) -> bool {
        self.end.loss == Some(Loss::NoWorkers) && self.has_sent_load(self.id)
    }

    fn has_lacked_workers(&self) -> bool {
        self.truth.lacked_workers_at.iter().any(|(&dc_index, &at)| {
            self.runs_in(dc_index) && self.is_recent(at, WORKERS_KNOWN_WITHIN)
        })
    }

    fn has_lost_ledger(&self) -> bool {
        self.truth.lost_ledgers.iter().any(|&dc_index| self.runs_in(dc_index))
    }

    fn runs_in(&self, dc_index: usize) -> bool {
        datacenter_name(dc_index) == self.target.datacenter.as_str()
    }
}
