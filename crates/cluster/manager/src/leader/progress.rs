//! Acts on the progress of attempts: extends the deadline for slow work that progresses, and
//! revokes attempts that stall.
//!
//! *Slow work* is work whose duration the plan cannot know: the preparation of an attempt, or a
//! workflow that runs once, such as `setup()`.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, NodeId, OverloadState, PartId, SlowWork, Time, WorkflowIndex, extension_after,
};
use hyperscale_plan::Plan;
use hyperscale_wire::{AttemptPhase, AttemptReport, Extension};

use crate::state::{Attempt, Entry, ExtensionGrant, Part};
use crate::{Leadership, Manager};

/// Work that has run for less than this gets no extension.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// An extension is granted this long before it is needed.
const EXTENSION_LEAD_TIME: Duration = Duration::from_secs(3);
/// One step of a preparation, such as reading a large file, may take this multiple of
/// `job_silence`.
const PREPARING_FACTOR: u32 = 6;

impl Part {
    /// The extensions of the part's deadline. The length of each follows from its position.
    pub(crate) fn extensions(&self) -> impl Iterator<Item = Extension> {
        let sizes = (0..).map_while(extension_after);
        (self.grants.iter().zip(sizes))
            .map(|(&ExtensionGrant { workflow, work, .. }, by)| Extension { workflow, work, by })
    }

    /// The sum of all extensions of the part's deadline.
    fn time_granted(&self) -> Duration {
        self.extensions().map(|extension| extension.by).sum()
    }

    /// The time that the work of `grants` has taken by the job time `elapsed`.
    fn time_taken<'a>(
        &self,
        grants: impl Iterator<Item = &'a ExtensionGrant>,
        elapsed: Duration,
    ) -> Duration {
        let mut counted = BTreeSet::new();
        let mut taken = Duration::ZERO;

        for grant in grants {
            let Some(workflow) = self.workflow(grant.workflow) else { continue };
            let is_preparation = grant.work != SlowWork::Once;
            if !counted.insert((grant.workflow, is_preparation)) {
                continue; // An earlier grant was for the same work.
            }

            let finished_at = if is_preparation {
                workflow.started.or(workflow.ended_at())
            } else {
                workflow.ended_at()
            };
            taken += finished_at.unwrap_or(elapsed).saturating_sub(grant.since);
        }
        taken
    }

    /// The job time at which the part would end if its slow work finished right now, at `elapsed`.
    fn earliest_end(&self, plan: &Plan, elapsed: Duration) -> Duration {
        let clock = self.clock(plan);
        let expected_end = plan.expected_end(|index| {
            let Some((workflow, planned)) =
                self.workflows.get(index).zip(plan.workflows.get(index))
            else {
                return (None, None);
            };

            // A fixed number of iterations has no planned duration. Like a workflow that is being
            // prepared, it counts as starting as soon as it is due.
            let delay =
                u16::try_from(index).ok().and_then(|it| clock.due_in(WorkflowIndex(it), elapsed));
            let started = match workflow.started {
                Some(started) if planned.load.iterations().is_none() => Some(started),
                Some(_) | None => workflow.is_placed().then(|| elapsed + delay.unwrap_or_default()),
            };
            (started, workflow.ended_at())
        });
        expected_end.unwrap_or(elapsed).max(elapsed)
    }

    /// The deadline as of the job time `elapsed`. Work that ends early returns the rest of its
    /// grant.
    pub(crate) fn deadline(&self, plan: &Plan, elapsed: Duration) -> Duration {
        let own_extension = self.time_granted().min(self.time_taken(self.grants.iter(), elapsed));
        plan.run.deadline + own_extension.max(self.extended_by)
    }
}

impl Manager {
    /// The stalled attempts of a responsive worker. They stay if no other worker could take them.
    pub(super) fn attempts_to_revoke(
        &self,
        now: Time,
        worker: NodeId,
        open: &[AttemptReport],
    ) -> Vec<AttemptId> {
        let stalled: Vec<AttemptId> = open
            .iter()
            .filter(|reported| self.is_revocable(reported))
            .map(|reported| reported.attempt)
            .collect();
        if stalled.is_empty() {
            return stalled;
        }

        let has_alternative =
            self.candidates(now).iter().any(|other| other.worker != worker && other.free > 0);
        if has_alternative { stalled } else { Vec::new() }
    }

    /// Whether an attempt has made no progress for too long, and another one could replace it.
    fn is_revocable(&self, reported: &AttemptReport) -> bool {
        let Some(part) = self.state.part_of(reported.attempt) else { return false };
        let stalled_for = Duration::from_millis(reported.usage.stalled_ms.into());

        match reported.phase {
            AttemptPhase::Preparing => stalled_for >= self.config.job_silence * PREPARING_FACTOR,
            AttemptPhase::Running | AttemptPhase::Paused => {
                stalled_for >= self.config.job_silence + part.window
                    && self.can_continue_elsewhere(reported.attempt)
            }
            AttemptPhase::Prepared | AttemptPhase::Ended => false,
        }
    }

    /// The next extension of a part's deadline, if slow but progressing work has used up time that
    /// the part's loads need.
    pub(super) fn next_extension(&self, now: Time, id: PartId, plan: &Plan) -> Option<Entry> {
        let part = self.state.parts.get(&id)?;
        let elapsed = self.elapsed(now, id)?;
        let earlier = u32::try_from(part.grants.len()).ok()?;
        // Each extension is half as long as the previous one, and their number is limited.
        let has_extension_left = extension_after(earlier).is_some();
        if !has_extension_left || part.stop.is_some() {
            return None;
        }

        let requests = self
            .state
            .open_attempts_of(id)
            .filter_map(|(id, attempt)| self.requested_extension(now, id, attempt, elapsed));
        let grant = requests.min_by_key(|grant| grant.since)?;

        // Extensions only make up for time that slow work has taken, so another one would not move
        // the deadline while earlier ones have time left.
        let taken = part.time_taken(part.grants.iter().chain([&grant]), elapsed);
        let has_used_up_grants = taken + EXTENSION_LEAD_TIME >= part.time_granted();
        let would_miss_deadline =
            part.earliest_end(plan, elapsed) + EXTENSION_LEAD_TIME >= part.deadline(plan, elapsed);
        if !has_used_up_grants || !would_miss_deadline {
            return None;
        }

        // `peers.health()` is this manager's own health.
        let may_extend = self.peers.health().overload < OverloadState::Overloaded;
        may_extend.then_some(Entry::DeadlineExtended { part: id, earlier, grant })
    }

    /// The slow work for which an attempt asks for more time, if the request is justified.
    fn requested_extension(
        &self,
        now: Time,
        id: AttemptId,
        attempt: &Attempt,
        elapsed: Duration,
    ) -> Option<ExtensionGrant> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let live = leading.live_attempts.get(&id)?;
        let work = live.usage.extension_request?;
        let working_since = live.phase_since?;

        // An old report does not show that the work is still making progress.
        let is_recent =
            now < self.workers.get(&attempt.worker)?.last_heard + self.config.report_interval * 2;
        // Preparing an attempt that continues a running load delays nothing else.
        let workflow = self.state.part_of(id)?.workflow(id.shard.workflow)?;
        let delays_job = work == SlowWork::Once || workflow.started.is_none();
        if !is_recent || !delays_job || now < working_since + SLOW_AFTER {
            return None;
        }

        let since = elapsed.saturating_sub(now.since(working_since));
        Some(ExtensionGrant { workflow: id.shard.workflow, work, since })
    }

    /// The extensions that workers have granted to the `setup()` of a part.
    pub(super) fn setup_extensions(&self, id: PartId) -> Vec<Extension> {
        let Leadership::Leading(leading) = &self.leadership else { return Vec::new() };
        let attempts =
            leading.live_attempts.iter().filter(|(attempt, _)| attempt.shard.part_id() == id);

        let mut extensions = Vec::new();
        for (attempt, live) in attempts {
            let workflow = attempt.shard.workflow;
            for by in (0..live.usage.setup_extensions).map_while(extension_after) {
                extensions.push(Extension { workflow, work: SlowWork::Once, by });
            }
        }
        extensions
    }
}
