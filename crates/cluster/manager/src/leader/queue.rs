//! Gives cores to workflows that could start: by priority, then fairly among clients, then by age.
//!
//! The queue is not stored. Each review builds it from the committed state, and gives every ready
//! part one turn. A part that gets no cores does not block the parts behind it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use hyperscale_model::{ClientId, Time};
use hyperscale_plan::Priority;
use hyperscale_wire::Lack;

use super::allocator::{Allocator, CoreDemand};
use super::part_placement::ReadyPart;
use super::workflow_view::WorkflowView;
use crate::core_pool::CorePool;
use crate::placement::has_work;
use crate::sizing::WHOLE_CORE;
use crate::{Leadership, Manager};

impl Manager {
    /// Proposes placements for ready workflows, and records the requests that must wait.
    pub(super) fn place_ready(&mut self, now: Time, allocator: &mut Allocator) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let ready_parts = self.ready_parts(now);
        if ready_parts.is_empty() {
            return;
        }

        // A part that would take all free cores leaves a share for each part behind it.
        let mut parts_behind = u32::try_from(ready_parts.len()).unwrap_or(u32::MAX);
        let mut queue =
            FairQueue::new(ready_parts, allocator.core_pool(self, now), &leading.served);
        let mut entries = Vec::new();
        let mut served_clients = Vec::new();

        while let Some(client) = queue.next_client()
            && let Some(ready) = client.parts.pop_front()
        {
            // The demand counts even if it is not met, so that waiting clients alternate too.
            let demand = self.core_demand(&ready);
            client.add_usage(demand.cores, demand.portion);
            parts_behind -= 1;

            let pool = allocator.core_pool(self, now);
            match self.place_part(now, pool, &ready, &demand, parts_behind) {
                Ok(placed) => {
                    entries.extend(self.placement_entries(&ready, placed));
                    served_clients.extend(ready.part.tenant.client.clone());
                }
                // A paused part takes cores that are left over, but does not ask for more.
                Err(_) if ready.part.steering.is_paused => {}
                Err(lack) => {
                    // A demand without a `portion` needs whole cores. Admit no more jobs to one
                    // shared core, or a stream of small jobs could keep every core partly in use.
                    if lack == Lack::Cores && demand.portion.is_none() {
                        pool.close_shared_core();
                    }
                    allocator.unserved.push(CoreDemand { lack, ..demand });
                }
            }
        }

        // These clients lose ties against other clients in later reviews.
        if let Leadership::Leading(leading) = &mut self.leadership {
            for client in served_clients {
                leading.note_served(client);
            }
        }
        self.propose_all(entries);
    }

    /// The parts that have workflows which lack only cores.
    fn ready_parts(&self, now: Time) -> Vec<ReadyPart<'_>> {
        let mut ready = Vec::new();
        for (&id, part) in self.state.parts.iter().filter(|(_, part)| part.ended.is_none()) {
            let Some(plan) = self.plans.get(&part.plan) else { continue };
            let Some(elapsed) = self.elapsed(now, id) else { continue };
            let clock = part.clock(plan);

            let workflows: Vec<_> = WorkflowView::all(id, part, plan, elapsed)
                .filter(|view| view.awaits_cores(&clock) && has_work(view.planned, &part.slice))
                .collect();
            if !workflows.is_empty() {
                ready.push(ReadyPart { id, part, plan, workflows });
            }
        }
        ready
    }
}

/// The ready parts of one review, with a queue for each client.
struct FairQueue<'a> {
    clients: BTreeMap<Option<ClientId>, ClientQueue<'a>>,
}

#[derive(Default)]
struct ClientQueue<'a> {
    /// Ordered by urgency, and then by age.
    parts: VecDeque<ReadyPart<'a>>,
    /// Thousandths of cores that the client holds, or has asked for in this review.
    usage: u64,
    /// Higher for clients that were given cores more recently.
    last_served: Option<u64>,
}

/// The part with the lowest value goes first. Fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    is_paused: bool,
    priority: Reverse<Priority>,
}

impl Urgency {
    fn of(ready: &ReadyPart<'_>) -> Self {
        Self {
            is_paused: ready.part.steering.is_paused,
            priority: Reverse(ready.plan.run.priority),
        }
    }
}

impl<'a> FairQueue<'a> {
    fn new(
        mut parts: Vec<ReadyPart<'a>>,
        pool: &CorePool,
        served: &BTreeMap<ClientId, u64>,
    ) -> Self {
        // IDs increase with time, so they order the parts by age.
        parts.sort_by_key(|ready| (Urgency::of(ready), ready.id));

        let mut clients: BTreeMap<_, ClientQueue<'a>> = BTreeMap::new();
        for ready in parts {
            let client = &ready.part.tenant.client;
            let queue = clients.entry(client.clone()).or_default();
            queue.last_served = client.as_ref().and_then(|client| served.get(client)).copied();
            queue.parts.push_back(ready);
        }

        for held in pool.allocations.values() {
            // A holder without a portion may use all cores of the allocation. However many
            // workflows of a client share these cores, they cannot use more than that together.
            let capacity = held.allocation.cores.saturating_mul(WHOLE_CORE);
            let mut usage_by_client: BTreeMap<&Option<ClientId>, u32> = BTreeMap::new();
            for holder in held.holders.iter().filter(|holder| !holder.is_idle) {
                let usage = usage_by_client.entry(&holder.client).or_default();
                *usage = usage.saturating_add(holder.portion.unwrap_or(capacity)).min(capacity);
            }

            for (client, usage) in usage_by_client {
                if let Some(queue) = clients.get_mut(client) {
                    queue.usage += u64::from(usage);
                }
            }
        }
        Self { clients }
    }

    /// The client whose first part has the next turn. At equal urgency, the client that uses the
    /// fewest cores goes first, and then the one that was served least recently.
    fn next_client(&mut self) -> Option<&mut ClientQueue<'a>> {
        let waiting = self.clients.values_mut().filter(|client| !client.parts.is_empty());
        waiting.min_by_key(|client| {
            let first = client.parts.front();
            first.map(|first| (Urgency::of(first), client.usage, client.last_served, first.id))
        })
    }
}

impl ClientQueue<'_> {
    /// Counts a portion of a shared core if there is one, and otherwise whole cores.
    fn add_usage(&mut self, cores: u32, portion: Option<u32>) {
        self.usage += u64::from(portion.unwrap_or(cores.saturating_mul(WHOLE_CORE)));
    }
}
