//! Describes the running and waiting parts to the forecast, which estimates their waits for cores.
//!
//! `Leading::unserved` lists the requests for cores that the last review could not satisfy.
//! `elapsed` and all times in a `Stage` count from the start of the job.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{AttemptId, PartId, Time};
use hyperscale_plan::Load;
use hyperscale_wire::Lack;

use super::Leading;
use super::workflow_view::WorkflowView;
use crate::forecast::{SimulatedPart, Stage, Wait, waits};
use crate::sizing::{Sizing, cores_at_start};
use crate::state::Shard;
use crate::{Leadership, Manager};

impl Manager {
    /// Estimates the wait of each part that is ready to run and has no cores yet.
    pub(super) fn estimate_waits(&self, now: Time) -> BTreeMap<PartId, Wait> {
        let Leadership::Leading(leading) = &self.leadership else { return BTreeMap::new() };
        let active = self
            .state
            .parts
            .iter()
            .filter(|(_, part)| part.started.is_some() && part.ended.is_none());
        if active.clone().all(|(_, part)| part.has_placed_workflows()) {
            return BTreeMap::new();
        }

        let queue_positions: BTreeMap<PartId, usize> =
            leading.unserved.iter().map(|demand| demand.part).zip(0..).collect();
        let simulated = active.filter_map(|(&id, _)| {
            let turn = queue_positions.get(&id).copied().unwrap_or(0);
            self.simulated_part(now, leading, id, turn)
        });
        waits(&self.candidates(now), simulated.collect(), self.config.start_margin)
    }

    /// A part as input for the forecast. `turn` is its position in the queue.
    fn simulated_part(
        &self,
        now: Time,
        leading: &Leading,
        id: PartId,
        turn: usize,
    ) -> Option<SimulatedPart<'_>> {
        let part = self.state.parts.get(&id)?;
        let plan = self.plans.get(&part.plan)?;
        let elapsed = self.elapsed(now, id)?;
        let clock = part.clock(plan);
        let workflows: Vec<_> = WorkflowView::all(id, part, plan, elapsed).collect();

        // The forecast knows neither a client's limit nor when workers will join, so it gives an
        // estimate only for a part that lacks nothing but cores.
        let mut demands = leading.unserved.iter().filter(|demand| demand.part == id);
        let needs_estimate = !part.has_placed_workflows()
            && demands.all(|demand| demand.lack == Lack::Cores)
            && workflows.iter().any(|view| view.awaits_cores(&clock));

        // With `Sizing::Need`, a workflow gets its lower estimate, for which the number of free
        // cores (0 here) is irrelevant. With `None`, the forecast uses the workflow's own setting,
        // or else a share of all free cores.
        let cores = plan.workflows.iter().map(|workflow| {
            plan.run.cores.or(match self.config.sizing {
                Sizing::Need => Some(cores_at_start(plan, workflow, &part.slice, 0).needed),
                Sizing::All => None,
            })
        });

        Some(SimulatedPart {
            part: id,
            plan,
            slice: &part.slice,
            elapsed,
            cores: cores.collect(),
            turn,
            needs_estimate,
            stages: self.stages(&workflows),
        })
    }

    /// The states of a part's workflows as input for the forecast.
    ///
    /// Cores that several of these workflows share count for the one that ends last. A core that
    /// small jobs share counts for each job, because the end of each makes room for another small
    /// job. The estimate for a job that needs that whole core can therefore be too low.
    fn stages(&self, workflows: &[WorkflowView<'_>]) -> Vec<Stage> {
        let mut stages: Vec<Stage> = workflows.iter().map(|view| self.stage(view)).collect();

        let mut running = Vec::new();
        for (view, stage) in workflows.iter().zip(&mut stages) {
            if let Stage::Running { cores, until } = stage {
                running.push((until.unwrap_or(Duration::MAX), view.workflow, cores));
            }
        }
        running.sort_by_key(|(until, ..)| Reverse(*until));

        let mut counted_allocations: BTreeSet<AttemptId> = BTreeSet::new();
        for (_, workflow, cores) in running {
            for (_, attempt) in workflow.shards.iter().filter_map(Shard::open) {
                if counted_allocations.insert(attempt.allocation) {
                    cores.push((attempt.worker, attempt.cores));
                }
            }
        }
        stages
    }

    /// The state of a workflow, without the cores that [`Self::stages`] assigns to it.
    fn stage(&self, view: &WorkflowView<'_>) -> Stage {
        let WorkflowView { part_id, part, index, workflow, planned, elapsed, .. } = *view;
        // Prefer the end in all datacenters, which dependent workflows wait for, to the local one.
        if let Some((_, at)) = part.end_of(index).or(workflow.ended.as_ref()) {
            return Stage::Ended(*at);
        }
        let is_stopping = view.stop().is_some();
        if !workflow.is_placed() {
            return if is_stopping { Stage::Ended(elapsed) } else { Stage::Waiting };
        }

        // Paused load gives its cores to waiting jobs. A workflow that runs once keeps them,
        // because no later attempt could continue it.
        let releases_on_demand =
            self.stays_paused(part_id, part) && !matches!(planned.load, Load::Once { .. });
        let duration = planned.load.duration();
        // The time at which the cores become free; `None` if that depends on the end of a pause.
        let until = match workflow.started {
            _ if is_stopping => Some(elapsed),
            Some(_) if releases_on_demand => Some(elapsed),
            Some(started) => part.pauses.job_time(started, duration),
            None => {
                let delay = part.clock(view.plan).due_in(index, elapsed).unwrap_or_default();
                Some(elapsed + delay + self.config.start_margin + duration)
            }
        };
        Stage::Running { cores: Vec::new(), until }
    }
}
