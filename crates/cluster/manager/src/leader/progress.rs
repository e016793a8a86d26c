//! Acts on the progress of attempts: extends the deadline for slow work that progresses, and
//! revokes attempts that stall.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, NodeId, OverloadState, PartId, SlowWork, Time, WorkflowIndex, extension_after,
};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{AttemptPhase, AttemptReport, Extension};

use crate::state::{Entry, ExtensionGrant, Part};
use crate::{Leadership, Manager};

/// Work that has run for less than this gets no extension.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// An extension is granted this long before it is needed.
const EXTENSION_LEAD_TIME: Duration = Duration::from_secs(3);
/// One step of a preparation, such as reading a large file, may take this multiple of
/// `job_silence`.
const PREPARING_FACTOR: u32 = 6;

impl Part {
    pub(crate) fn extensions(&self) -> impl Iterator<Item = Extension> {
        let sizes = (0..).map_while(extension_after);
        (self.grants.iter().zip(sizes))
            .map(|(&ExtensionGrant { workflow, work, .. }, by)| Extension { workflow, work, by })
    }

    /// The time that the work of `grants` has taken by the job time `elapsed`.
    fn time_of<'a>(
        &self,
        grants: impl Iterator<Item = &'a ExtensionGrant>,
        elapsed: Duration,
    ) -> Duration {
        let mut spans: BTreeMap<(WorkflowIndex, bool), Duration> = BTreeMap::new();
        for ExtensionGrant { workflow: index, work, since } in grants {
            let Some(workflow) = self.workflows.get(usize::from(index.0)) else { continue };
            let ended = workflow.ended.as_ref().map(|(_, at)| *at);
            let is_once = *work == SlowWork::Once;
            let until = if is_once { ended } else { workflow.started.or(ended) };
            spans
                .entry((*index, is_once))
                .or_insert(until.unwrap_or(elapsed).saturating_sub(*since));
        }
        spans.values().sum()
    }

    /// The deadline as of the job time `elapsed`. Work that ends early returns the rest of its
    /// grant.
    pub(crate) fn deadline(&self, plan: &Plan, elapsed: Duration) -> Duration {
        let granted: Duration = self.extensions().map(|extension| extension.by).sum();
        let own = granted.min(self.time_of(self.grants.iter(), elapsed));
        plan.run.deadline + own.max(self.extended_by)
    }
}

impl Manager {
    /// The stalled attempts of a responsive worker. They stay if no other worker could take them,
    /// or if they run only once.
    pub(super) fn attempts_to_revoke(
        &self,
        now: Time,
        worker: NodeId,
        open: &[AttemptReport],
    ) -> Vec<AttemptId> {
        let is_suspect = |reported: &&AttemptReport| {
            let id = reported.attempt.shard;
            let Some(part) = self.state.parts.get(&id.part_id()) else { return false };
            let limit = match reported.phase {
                AttemptPhase::Preparing => self.config.job_silence * PREPARING_FACTOR,
                AttemptPhase::Running | AttemptPhase::Paused => {
                    self.config.job_silence + part.window
                }
                AttemptPhase::Prepared | AttemptPhase::Ended => return false,
            };
            let planned = || self.plans.get(&part.plan)?.workflow(id.workflow);
            let is_once = || planned().is_none_or(|it| matches!(it.load, Load::Once { .. }));
            Duration::from_millis(reported.usage.stalled_ms.into()) >= limit
                && (reported.phase == AttemptPhase::Preparing || !is_once())
                && self.supports_elastic_cores(part)
        };
        let suspects: Vec<AttemptId> =
            open.iter().filter(is_suspect).map(|it| it.attempt).collect();
        let has_other = || self.candidates(now).iter().any(|it| it.worker != worker && it.free > 0);
        if suspects.is_empty() || !has_other() { Vec::new() } else { suspects }
    }

    /// The next extension of a part's deadline, if slow but progressing work has used up time that
    /// the part's loads need.
    pub(super) fn next_extension(&self, now: Time, id: PartId, plan: &Plan) -> Option<Entry> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let (part, elapsed) = (self.state.parts.get(&id)?, self.elapsed(now, id)?);
        let earlier = u32::try_from(part.grants.len()).ok()?;
        extension_after(earlier)?;
        let asks = self.state.open_attempts_of(id).filter_map(|(attempt, known)| {
            let live = leading.live_attempts.get(&attempt)?;
            let is_heard =
                now < self.workers.get(&known.worker)?.last_heard + self.config.report * 2;
            let (work, since) = (live.usage.asks_time?, live.slow_since?);
            let workflow = part.workflows.get(usize::from(attempt.shard.workflow.0))?;
            // An attempt that continues a running load delays nothing else.
            let delays = work == SlowWork::Once || workflow.started.is_none();
            let grant = ExtensionGrant {
                workflow: attempt.shard.workflow,
                work,
                since: elapsed.saturating_sub(now.since(since)),
            };
            (is_heard && delays && now >= since + SLOW_AFTER).then_some(grant)
        });
        let grant = asks.min_by_key(|grant| grant.since)?;
        let end = plan.expected_end(|index| {
            let (Some(known), Some(planned)) =
                (part.workflows.get(index), plan.workflows.get(index))
            else {
                return (None, None);
            };
            let is_timeless = planned.load.iterations().is_some();
            let started = known.started.filter(|_| !is_timeless);
            let started = started.or((!known.shards.is_empty()).then_some(elapsed));
            (started, known.ended.as_ref().map(|(_, at)| *at))
        });
        let granted: Duration = part.extensions().map(|extension| extension.by).sum();
        let taken = part.time_of(part.grants.iter().chain([&grant]), elapsed);
        let is_needed = taken + EXTENSION_LEAD_TIME >= granted
            && end.unwrap_or(elapsed).max(elapsed) + EXTENSION_LEAD_TIME
                >= part.deadline(plan, elapsed);
        let is_able = self.supports_elastic_cores(part)
            && self.peers.health().overload < OverloadState::Overloaded;
        (is_needed && is_able && part.stop.is_none()).then_some(Entry::DeadlineExtended {
            part: id,
            earlier,
            grant,
        })
    }

    /// The extensions that workers have granted to the `setup()` of a part.
    pub(super) fn setup_extensions(&self, id: PartId) -> Vec<Extension> {
        let Leadership::Leading(leading) = &self.leadership else { return Vec::new() };
        let own = leading.live_attempts.iter().filter(|(attempt, _)| attempt.shard.part_id() == id);
        let all = own.flat_map(|(attempt, live)| {
            let (workflow, work) = (attempt.shard.workflow, SlowWork::Once);
            let sizes = (0..live.usage.setup_extensions).map_while(extension_after);
            sizes.map(move |by| Extension { workflow, work, by })
        });
        all.collect()
    }
}
