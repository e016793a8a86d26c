//! Describes the running and waiting parts to the forecast, which estimates their waits for cores.

use std::collections::BTreeMap;

use hyperscale_model::{AttemptId, NodeId, PartId, Time, WorkflowIndex};
use hyperscale_plan::Load;
use hyperscale_wire::Lack;

use super::workflow_view::WorkflowView;
use crate::forecast::{SimulatedPart, Stage, Wait, waits};
use crate::sizing::{Sizing, cores_at_start};
use crate::state::Part;
use crate::{Leadership, Manager};

impl Manager {
    /// Estimates the wait of each part that is ready to run and has no cores yet.
    pub(super) fn waits(&self, now: Time) -> BTreeMap<PartId, Wait> {
        let open = || self.state.parts.iter().filter(|(_, part)| part.ended.is_none());
        let started = || open().filter(|(_, part)| part.started.is_some());
        let has_begun = |part: &Part| part.workflows.iter().any(|w| !w.shards.is_empty());
        if started().all(|(_, part)| has_begun(part)) {
            return BTreeMap::new();
        }
        let Leadership::Leading(leading) = &self.leadership else { return BTreeMap::new() };
        let turns: BTreeMap<PartId, usize> =
            leading.unserved.iter().map(|it| it.part).zip(0..).collect();
        // The forecast knows neither a client's limit nor when workers will join.
        let lacks_more =
            |id| leading.unserved.iter().any(|it| it.part == id && it.lack != Lack::Cores);
        let ahead = started().filter_map(|(&id, part)| {
            let plan = self.plans.get(&part.plan)?;
            let (elapsed, clock) = (self.elapsed(now, id)?, &part.clock(plan));
            let subjects = (part.workflows.iter().zip(&plan.workflows).zip(0..))
                .map(|((workflow, planned), index)| WorkflowView {
                    part_id: id,
                    part,
                    index: WorkflowIndex(index),
                    workflow,
                    planned,
                    elapsed,
                })
                .collect::<Vec<_>>();
            let is_ready = |subject: &WorkflowView<'_>| {
                subject.workflow.ended.is_none()
                    && subject.stop().is_none()
                    && subject.is_ready(clock)
            };
            Some(SimulatedPart {
                part: id,
                plan,
                slice: &part.slice,
                elapsed,
                cores: (plan.workflows.iter())
                    .map(|workflow| match self.sizing(part) {
                        Sizing::Need => Some(cores_at_start(workflow, &part.slice, 0).0),
                        Sizing::All => None,
                    })
                    .map(|cores| plan.run.cores.or(cores))
                    .collect(),
                turn: turns.get(&id).copied().unwrap_or(0),
                needs_estimate: !has_begun(part)
                    && !lacks_more(id)
                    && subjects.iter().any(is_ready),
                stages: subjects.iter().map(|subject| self.stage(subject)).collect(),
            })
        });
        waits(&self.candidates(now), ahead.collect(), self.config.start_margin)
    }

    /// The state of a workflow as input for the forecast.
    fn stage(&self, subject: &WorkflowView<'_>) -> Stage {
        let WorkflowView { part, index, workflow, planned, elapsed, .. } = *subject;
        if let Some((_, at)) = part.end_of(index).or(workflow.ended.as_ref()) {
            return Stage::Over(*at);
        }
        if workflow.shards.is_empty() {
            return if subject.stop().is_some() { Stage::Over(elapsed) } else { Stage::Waits };
        }
        let open = workflow.shards.iter().filter_map(|shard| Some(shard.open()?.1));
        let seats: BTreeMap<AttemptId, (NodeId, u32)> =
            open.map(|attempt| (attempt.seat, (attempt.worker, attempt.cores))).collect();
        let gives_back = self.stays_paused(subject.part_id, part)
            && self.supports_elastic_cores(part)
            && !matches!(planned.load, Load::Once { .. });
        let length = planned.load.duration();
        let until = match (subject.stop(), workflow.started) {
            (Some(_), _) => Some(elapsed),
            (None, Some(_)) if gives_back => Some(elapsed),
            (None, Some(started)) => part.pauses.job_time(started, length),
            (None, None) => Some(elapsed + self.config.start_margin + length),
        };
        Stage::Holds { cores: seats.into_values().collect(), until }
    }
}
