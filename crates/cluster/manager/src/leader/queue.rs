//! Gives cores to workflows that could start: by priority, then fairly among clients, then by age.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use hyperscale_model::{ClientId, Time, WorkflowIndex};
use hyperscale_wire::Lack;

use super::allocator::Allocator;
use super::part_placement::ReadyPart;
use super::workflow_view::WorkflowView;
use crate::placement::has_work;
use crate::{Leadership, Manager};

impl Manager {
    fn ready_parts(&self, now: Time) -> Vec<ReadyPart<'_>> {
        let live = self.state.parts.iter().filter(|(_, part)| part.ended.is_none());
        let ready = live.filter_map(|(&id, part)| {
            let (plan, elapsed) = (self.plans.get(&part.plan)?, self.elapsed(now, id)?);
            let clock = &part.clock(plan);
            let all = part.workflows.iter().zip(&plan.workflows).zip((0..).map(WorkflowIndex));
            let ready = all.filter_map(|((workflow, planned), index)| {
                let subject = WorkflowView { part_id: id, part, index, workflow, planned, elapsed };
                let is_waiting = workflow.shards.is_empty() && workflow.ended.is_none();
                let is_ready = is_waiting && subject.stop().is_none() && subject.is_ready(clock);
                (is_ready && has_work(&planned.load, &part.slice)).then_some((index, planned))
            });
            let workflows: Vec<_> = ready.collect();
            (!workflows.is_empty()).then_some(ReadyPart { id, part, plan, workflows })
        });
        ready.collect()
    }

    /// Places ready workflows. At equal priority, the client that holds the fewest cores goes
    /// first, and then the one that was served least recently.
    pub(super) fn place_ready(&mut self, now: Time, allocator: &mut Allocator) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let mut ready = self.ready_parts(now);
        if ready.is_empty() {
            return;
        }
        let urgency =
            |it: &ReadyPart<'_>| (it.part.steering.is_paused, Reverse(it.plan.run.priority));
        ready.sort_by_key(|it| (urgency(it), it.id));
        let mut rivals = u32::try_from(ready.len()).unwrap_or(u32::MAX);
        let mut queues: BTreeMap<Option<ClientId>, (u64, VecDeque<ReadyPart<'_>>)> =
            BTreeMap::new();
        for it in ready {
            queues.entry(it.part.tenant.client.clone()).or_default().1.push_back(it);
        }
        for taken in allocator.core_pool(self, now).allocations.values() {
            for holder in taken.holders.iter().filter(|holder| !holder.is_idle) {
                if let Some((held, _)) = queues.get_mut(&holder.client) {
                    *held += u64::from(holder.portion.unwrap_or(taken.allocation.cores * 1_000));
                }
            }
        }
        let (mut entries, mut served) = (Vec::new(), Vec::new());
        loop {
            let heads = queues.iter_mut().filter_map(|(client, (held, queue))| {
                let (head, turn) =
                    (queue.front()?, client.as_ref().and_then(|it| leading.served.get(it)));
                Some(((urgency(head), *held, turn, head.id), held, queue))
            });
            let Some((_, held, queue)) = heads.min_by_key(|(rank, ..)| *rank) else { break };
            let Some(next) = queue.pop_front() else { break };
            let mut demand = self.core_demand(&next);
            *held += u64::from(demand.portion.unwrap_or(demand.cores.saturating_mul(1_000)));
            rivals -= 1;
            match self.place_part(allocator.core_pool(self, now), &next, &demand, rivals) {
                Ok(placed) => {
                    entries.extend(self.placements(&next, placed));
                    served.extend(next.part.tenant.client.clone());
                }
                Err(_) if next.part.steering.is_paused => {}
                Err(lack) => {
                    if lack == Lack::Cores && demand.portion.is_none() {
                        allocator.core_pool(self, now).close_shared_core();
                    }
                    demand.lack = lack;
                    allocator.unserved.push(demand);
                }
            }
        }
        if let Leadership::Leading(leading) = &mut self.leadership {
            served.into_iter().for_each(|client| leading.note_served(client));
        }
        entries.into_iter().for_each(|entry| self.propose(entry));
    }
}
