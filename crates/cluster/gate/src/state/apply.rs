//! The rules by which committed entries change the replicated state.
//!
//! Entries can be committed twice, late, or in conflict with each other. Each rule therefore checks
//! its preconditions, and returns `None` to ignore the entry. The rules depend only on the state
//! and the entry, so all gates come to the same result.
//!
//! A gate has a *session* while it is active and can own jobs, and its *incarnation* increases with
//! each restart. A *part* is the share of a job that runs in one datacenter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyperscale_model::{
    DatacenterId, EndStatus, Fence, Incarnation, JobId, NodeId, PartIndex, WallTime, WantedVoters,
};
use hyperscale_results::{Annotation, AnnotationContent};
use hyperscale_wire::StopMode;

use crate::ring::owner;
use crate::state::{
    ANNOTATIONS_MAX, Applied, Direction, DirectionEnd, Entry, Job, JobEnd, PartEnd, REMOVED_MAX,
    STEERS_MAX, State, Target,
};

impl State {
    /// Applies a committed entry.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        self.applied = index;
        match self.try_apply(Fence(index), entry) {
            Some(()) => Applied::Changed,
            None => Applied::Ignored,
        }
    }

    /// Returns `None` if the entry conflicts with the state. `fence` is the index of the entry,
    /// which becomes the fencing token or the version of whatever the entry creates.
    fn try_apply(&mut self, fence: Fence, entry: &Entry) -> Option<()> {
        match entry {
            Entry::SessionOpened { gate, incarnation } => {
                self.open_session(fence, *gate, *incarnation)?;
            }
            Entry::SessionEnded { gate, incarnation, .. } => {
                require(self.sessions.get(gate)? == incarnation)?;
                self.sessions.remove(gate);
                self.reassign_jobs(fence, |owner, _| owner == *gate);
            }

            Entry::JobAccepted { job, key, plan, name, at, sealed, parts, left_out } => {
                // The first submission with an idempotency key wins.
                let position = self.keys.binary_search_by(|(known, _)| known.cmp(key)).err()?;
                // The owner is chosen by a hash, so all gates choose the same one.
                let gate = owner(*job, self.sessions.keys().copied())?;
                self.keys.insert(position, (key.clone(), *job));
                self.jobs.insert(
                    *job,
                    Job {
                        key: key.clone(),
                        plan: *plan,
                        name: name.clone(),
                        accepted: *at,
                        accepted_in: fence.0,
                        gate,
                        fence,
                        sealed: sealed.clone(),
                        is_starting: false,
                        waits_from: *at,
                        started: None,
                        // Each part is paired with its end, which is `None` while it is open.
                        parts: parts.iter().map(|target| (target.clone(), None)).collect(),
                        left_out: left_out.clone(),
                        cancel: None,
                        stopped_at: None,
                        stopped_workflows: Vec::new(),
                        steers: Vec::new(),
                        direction: Direction::default(),
                        failed_threshold: None,
                        is_over_limit: false,
                        ended: None,
                    },
                );
            }

            // Decisions of the owner, which only count under the job's current fencing token.
            Entry::OwnerMoved { job, fence: held, to } => {
                require(self.sessions.contains_key(to))?;
                let job = self.fenced_job(*job, *held)?;
                require(job.gate != *to)?;
                job.gate = *to;
                job.fence = fence;
            }
            Entry::StartAsked { job, fence } => {
                let job = self.fenced_job(*job, *fence)?;
                require(!job.is_starting)?;
                job.is_starting = true;
            }
            Entry::PartMoved { job, fence, part, to, returned } => {
                self.fenced_job(*job, *fence)?.move_part(*part, to, *returned)?;
            }
            Entry::PartContinued { job, fence, part, end, to, workflows } => {
                let job = self.fenced_job(*job, *fence)?;
                let lost = job.end_part(*part, end.clone())?.clone();
                let continues = Some((*part, workflows.clone()));
                let not_ended = None;
                job.parts.push((Target { datacenter: to.clone(), continues, ..lost }, not_ended));
            }
            Entry::CleanupAssigned { job, fence, to, cleanup, at } => {
                self.fenced_job(*job, *fence)?.add_cleanup_part(to, cleanup, *at)?;
            }
            Entry::JobStarted { job, fence, part, at } => {
                let job = self.fenced_job(*job, *fence)?;
                require(job.started.is_none() && !job.is_moved(*part))?;
                job.started = Some(*at);
            }

            // Requests of clients, which any gate can propose.
            Entry::CancelAsked { job, by, mode, at } => {
                self.running_job(*job)?.request_cancel(by, *mode, *at)?;
            }
            Entry::WorkflowCancelAsked { job, workflow, by } => {
                let job = self.running_job(*job)?;
                let is_new = !job.stopped_workflows.iter().any(|(known, _)| known == workflow);
                require(is_new)?;
                job.stopped_workflows.push((*workflow, by.clone()));
            }
            // A pause, resume, or scaling only applies to the version `base` on which it was
            // proposed, so a duplicate has no effect.
            Entry::Steered { job, base, steer } => {
                let job = self.running_job(*job)?;
                require(job.steering_version() == *base && job.steers.len() < STEERS_MAX)?;
                job.steers.push((fence.0, steer.clone()));
            }
            Entry::Directed { job, command } => {
                let job = self.running_job(*job)?;
                require(command.sequence > job.direction.sequence && !job.is_stopping())?;
                job.direction.apply(fence.0, command);
                if command.finishes {
                    job.stopped_at = Some(command.at);
                }
            }

            // The owner's steps toward the end of a job.
            Entry::DirectorLost { job, fence, sequence, at } => {
                let job = self.fenced_job(*job, *fence)?;
                require(job.direction.sequence == *sequence && !job.is_stopping())?;
                job.direction.end = Some(DirectionEnd::Lost);
                job.stopped_at = Some(*at);
            }
            Entry::ThresholdFailed { job, fence, expression, at } => {
                let job = self.fenced_job(*job, *fence)?;
                require(!job.is_stopping())?;
                job.failed_threshold = Some(expression.clone());
                job.stopped_at = Some(*at);
            }
            Entry::LimitReached { job, fence } => {
                let job = self.fenced_job(*job, *fence)?;
                require(!job.is_stopping())?;
                job.is_over_limit = true;
            }
            Entry::PartEnded { job, fence, part, end } => {
                self.fenced_job(*job, *fence)?.end_part(*part, end.clone())?;
            }

            Entry::JobEnded { job, fence, result, status, verdict, partial, at } => {
                let job = self.fenced_job(*job, *fence)?;
                require(!job.has_open_parts())?;
                job.ended = Some(JobEnd {
                    status: status.clone(),
                    verdict: *verdict,
                    partial: *partial,
                    at: *at,
                    result: *result,
                });
            }

            Entry::JobForgotten { job } => self.forget_job(*job)?,
            Entry::Marked(mark) => self.add_annotation(mark)?,
            // Neither entry changes the state. A barrier only shows its proposer that it has caught
            // up, whereas an import counts as applied, so that it enters the audit trail.
            Entry::ReadBarrier { .. } => return None,
            Entry::HistoryImported { .. } => {}
            Entry::Resized { datacenter, base, count, nodes, .. } => {
                let version = self.wanted(datacenter.as_ref()).map_or(0, |known| known.version);
                require(version == *base)?;
                let wanted = WantedVoters { version: fence.0, count: *count, nodes: nodes.clone() };
                self.set_wanted(datacenter.clone(), wanted);
                Arc::make_mut(&mut self.admissions).stop_growing(datacenter.clone());
            }
            Entry::Grown { datacenter, count } => {
                let current = self.wanted(datacenter.as_ref()).map_or(0, |known| known.count);
                require(*count > current && self.admissions.group(datacenter.as_ref())?.may_grow)?;
                let wanted =
                    WantedVoters { version: fence.0, count: *count, nodes: BTreeSet::new() };
                self.set_wanted(datacenter.clone(), wanted);
            }
            Entry::Admission { change, at } => {
                Arc::make_mut(&mut self.admissions).apply(change, *at)?
            }
            Entry::NodeRemoved { node, datacenter, voters, .. } => {
                self.remove_node(fence, *node, datacenter.as_ref(), *voters)?;
            }
        }
        Some(())
    }

    fn set_wanted(&mut self, datacenter: Option<DatacenterId>, wanted: WantedVoters) {
        self.wanted.retain(|(of, _)| *of != datacenter);
        self.wanted.push((datacenter, wanted));
    }

    fn open_session(&mut self, fence: Fence, gate: NodeId, incarnation: Incarnation) -> Option<()> {
        let is_newer = self.sessions.get(&gate).is_none_or(|known| *known < incarnation);
        require(is_newer && !self.is_removed(gate))?;

        self.sessions.insert(gate, incarnation);
        self.first_sessions.entry(gate).or_insert(fence.0);
        // This includes the jobs that lost their owner while no other gate was active.
        self.reassign_jobs(fence, |owner, sessions| {
            owner == gate || !sessions.contains_key(&owner)
        });
        Some(())
    }

    fn forget_job(&mut self, job: JobId) -> Option<()> {
        let ended = self.jobs.get(&job).filter(|job| job.ended.is_some())?;
        if let Ok(position) = self.keys.binary_search_by(|(key, _)| key.cmp(&ended.key)) {
            self.keys.remove(position);
        }
        self.jobs.remove(&job);
        Some(())
    }

    fn add_annotation(&mut self, mark: &Annotation) -> Option<()> {
        require(!self.annotations.contains(mark))?;
        if self.annotations.len() >= ANNOTATIONS_MAX {
            self.annotations.remove(0);
        }
        self.annotations.push(mark.clone());

        // The state has a job only for some time after its end, so there may be none to forget.
        if mark.what == AnnotationContent::Deletion {
            self.forget_job(mark.job);
        }
        Some(())
    }

    fn remove_node(
        &mut self,
        fence: Fence,
        node: NodeId,
        datacenter: Option<&DatacenterId>,
        voters: Option<usize>,
    ) -> Option<()> {
        require(!self.is_removed(node))?;

        // Recording the number of voters lets a spare take the place of the node. A spare is a node
        // without a vote, and a `datacenter` of `None` stands for the gates.
        if let Some(count) = voters
            && self.wanted(datacenter).is_none()
        {
            let wanted = WantedVoters { version: fence.0, count, nodes: BTreeSet::new() };
            self.wanted.push((datacenter.cloned(), wanted));
        }

        if self.removed.len() >= REMOVED_MAX {
            self.removed.remove(0);
        }
        self.removed.push((node, datacenter.cloned()));
        Arc::make_mut(&mut self.admissions).remove_member(node, datacenter.cloned());

        self.first_sessions.remove(&node);
        if self.sessions.remove(&node).is_some() {
            self.reassign_jobs(fence, |owner, _| owner == node);
        }
        Some(())
    }

    fn running_job(&mut self, job: JobId) -> Option<&mut Job> {
        self.jobs.get_mut(&job).filter(|job| job.ended.is_none())
    }

    /// A running job, if `fence` is its current fencing token.
    fn fenced_job(&mut self, job: JobId, fence: Fence) -> Option<&mut Job> {
        self.running_job(job).filter(|job| job.fence == fence)
    }

    /// Reassigns each running job for whose owner `concerns` is true.
    fn reassign_jobs(
        &mut self,
        fence: Fence,
        concerns: impl Fn(NodeId, &BTreeMap<NodeId, Incarnation>) -> bool,
    ) {
        let running = self.jobs.iter_mut().filter(|(_, job)| job.ended.is_none());
        for (&id, job) in running {
            if !concerns(job.gate, &self.sessions) {
                continue;
            }
            // A restarted gate keeps its jobs, since it has their metrics.
            let next = if self.sessions.contains_key(&job.gate) {
                Some(job.gate)
            } else {
                owner(id, self.sessions.keys().copied())
            };
            if let Some(next) = next {
                job.gate = next;
                job.fence = fence;
            }
        }
    }
}

impl Job {
    /// Records the end of a part, unless it has one. Returns the part's datacenter and share.
    fn end_part(&mut self, part: PartIndex, end: PartEnd) -> Option<&Target> {
        let (target, recorded_end) = self.parts.get_mut(usize::from(part.0))?;
        require(recorded_end.is_none())?;
        *recorded_end = Some(end);
        Some(target)
    }

    /// Ends a part that has sent no load, and adds a part with the same share in the datacenter
    /// `to`.
    fn move_part(
        &mut self,
        part: PartIndex,
        to: &DatacenterId,
        returned: Option<WallTime>,
    ) -> Option<()> {
        require(match returned {
            // A returned part may go back to its datacenter, if no other is available by now.
            Some(_) => self.current_parts().count() == 1,
            None => !self.is_starting && !self.has_tried(to),
        })?;

        let status = EndStatus::Skipped { because: format!("its part moved to {to}") };
        let end = PartEnd { was_returned: returned.is_some(), ..PartEnd::new(status) };
        let previous = self.end_part(part, end)?.clone();
        self.parts.push((Target { datacenter: to.clone(), ..previous }, None));

        if let Some(returned_at) = returned {
            self.is_starting = false;
            self.started = None;
            self.waits_from = returned_at;
        }
        Some(())
    }

    /// Records a cancel. A later cancel can only make the stop more urgent.
    fn request_cancel(&mut self, by: &str, mode: StopMode, at: WallTime) -> Option<()> {
        self.stopped_at.get_or_insert(at);
        match &mut self.cancel {
            Some((_, current)) if *current >= mode => return None,
            Some((_, current)) => *current = mode,
            None => self.cancel = Some((by.to_owned(), mode)),
        }
        Some(())
    }
}

/// Checks a precondition of an entry, so that `?` ignores the entry if it is not met.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
