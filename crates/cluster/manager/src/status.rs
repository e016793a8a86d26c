//! The datacenter status that gates receive.
//!
//! An *allocation* (`seat` in the protocol) is a set of cores on one worker, and its *holders* are
//! the attempts that run there. It is *idle* if all of them are paused and would release the cores
//! to another job. A worker is *lost* if it has disappeared without being drained.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{AttemptId, JobId, NodeId, OverloadState, Role, Time};
use hyperscale_resilience::ManagerHealthCounts;
use hyperscale_wire::{
    DatacenterStatus, Demand, NODES_LISTED_MAX, NodeLoad, NodeState, NodeStatus, SOFTWARE,
    SeatLoad, WorkerGroup,
};

use crate::core_pool::CorePool;
use crate::history::longest_gaps;
use crate::roster::ListedWorker;
use crate::state::{Part, Shard};
use crate::{Leadership, Manager};

/// Maximum number of per-core job entries in a status, so that it fits in a frame with the nodes.
pub(crate) const ALLOCATIONS_REPORTED_MAX: usize = 20_000;
/// Maximum number of different sets of capabilities in a status, for the same reason.
pub(crate) const WORKER_GROUPS_MAX: usize = 16;

impl Manager {
    /// Builds the next version of the datacenter's status.
    pub(crate) fn datacenter_status(&mut self, now: Time) -> DatacenterStatus {
        self.version = self.version.next();

        let pool = self.core_pool(now);
        let nodes = self.node_statuses(now, &pool);
        let workers_lost = count(self.lost_workers(now));
        let lacks_majority = self.peers.reachable_voter_count() < self.peers.majority();

        DatacenterStatus {
            datacenter: self.config.datacenter.clone(),
            // The fencing token, if this manager leads and a majority has recently confirmed that.
            leading: self.leading_at(now),
            version: self.version,
            managers: u32::try_from(self.peers.voter_count()).unwrap_or(u32::MAX),
            managers_healthy: self.manager_health().healthy(),
            voters: self.peers.electorate().voters.clone(),
            queue: count(self.state.parts.values().filter(|part| is_queued(part))),
            workers: count(self.present_workers(now)),
            cores: self.present_workers(now).map(|worker| worker.report.cores).sum(),
            // Idle cores count as free, because a new job can reclaim them.
            free_cores: pool.free() + pool.reclaimable_cores(),
            nodes: if self.node_listing.is_due(now, &nodes) { nodes } else { Vec::new() },
            demand: Demand { workers_lost, ..self.demand(&pool) },
            // The backpressure on the metrics of workers.
            pressure: self.highest_pressure(),
            // Stranded workers have neither a lease nor any load. Their list shows the gates where
            // load has stopped while the managers cannot commit anything.
            stranded: lacks_majority.then(|| self.stranded_workers(now)),
            worker_groups: self.worker_groups(now, &pool),
        }
    }

    /// Groups the workers by their capabilities. Returns `None` instead of an incomplete list, from
    /// which a gate would conclude that no worker can run some plan.
    fn worker_groups(&self, now: Time, pool: &CorePool) -> Option<Vec<WorkerGroup>> {
        let mut free_by_worker: BTreeMap<NodeId, u32> =
            pool.candidates.iter().map(|candidate| (candidate.worker, candidate.free)).collect();
        for held in pool.reclaimable() {
            *free_by_worker.entry(held.allocation.worker).or_default() += held.allocation.cores;
        }

        let mut groups: Vec<WorkerGroup> = Vec::new();
        for worker in self.present_workers(now).filter(|worker| !worker.report.is_draining) {
            let capabilities = worker.report.capabilities.clone();
            let free_cores = free_by_worker.get(&worker.node).copied().unwrap_or(0);

            if let Some(group) = groups.iter_mut().find(|group| group.capabilities == capabilities)
            {
                group.free_cores += free_cores;
            } else if groups.len() < WORKER_GROUPS_MAX {
                groups.push(WorkerGroup { capabilities, free_cores });
            } else {
                return None;
            }
        }
        Some(groups)
    }

    /// Counts the managers by health. Disconnected ones count as unhealthy.
    pub(crate) fn manager_health(&self) -> ManagerHealthCounts {
        let own = self.peers.health().overload;
        let mut managers = ManagerHealthCounts {
            all: u32::try_from(self.peers.voter_count()).unwrap_or(u32::MAX),
            overloaded: 0,
            unhealthy: 0,
            is_leader_overloaded: own == OverloadState::Overloaded,
        };

        let mut connected = 0;
        let others = self.peers.overloads().filter(|(node, _)| self.peers.votes(*node));
        for state in others.map(|(_, state)| state).chain([own]) {
            connected += 1;
            managers.overloaded += u32::from(state == OverloadState::Overloaded);
            managers.unhealthy += u32::from(state >= OverloadState::Stressed);
        }
        managers.unhealthy += managers.all.saturating_sub(connected);
        managers
    }

    /// This node, the managers that are linked, and the workers.
    fn node_statuses(&self, now: Time, pool: &CorePool) -> Vec<NodeStatus> {
        let mut nodes = self.manager_statuses();

        // Lost workers come first, because the list may be truncated. They get up to half of it.
        let workers_max = NODES_LISTED_MAX.saturating_sub(nodes.len());
        let lost = self.lost_workers(now).take(workers_max / 2);
        let gaps = longest_gaps(&self.state);
        for worker in lost.chain(self.present_workers(now)).take(workers_max) {
            let longest_gap = gaps.get(&worker.node).copied().flatten();
            nodes.push(self.worker_status(now, worker, pool, longest_gap));
        }

        let mut allocations_left = ALLOCATIONS_REPORTED_MAX;
        for node in &mut nodes {
            node.load.seats.truncate(allocations_left);
            allocations_left -= node.load.seats.len();
        }
        nodes
    }

    fn manager_statuses(&self) -> Vec<NodeStatus> {
        let own = NodeStatus {
            node: self.config.node,
            role: Role::Manager,
            state: if self.leading().is_some() { NodeState::Leading } else { NodeState::Following },
            cores: 0,
            free_cores: 0,
            software: SOFTWARE.to_owned(),
            name: self.config.name.clone(),
            load: NodeLoad {
                leaves_in_ms: self.is_last_to_leave.then_some(0),
                ..NodeLoad::of(self.peers.health().signals(true))
            },
        };

        let others = self.peers.statuses().map(|(node, status)| NodeStatus {
            node,
            state: NodeState::Following,
            software: status.software.clone(),
            name: status.name.clone(),
            load: NodeLoad::of(status.health.signals(true)),
            ..own.clone()
        });
        std::iter::once(own.clone()).chain(others).collect()
    }

    /// The status of one worker. `longest_gap` is the time within which all load that the worker
    /// has lost continued elsewhere.
    fn worker_status(
        &self,
        now: Time,
        worker: ListedWorker<'_>,
        pool: &CorePool,
        longest_gap: Option<Duration>,
    ) -> NodeStatus {
        let ListedWorker { node, view, report, is_lost } = worker;
        // A worker is alive if it is connected, has reported recently, and is not dead by gossip.
        let is_alive = self.is_alive(now, view);
        let state = if report.is_draining {
            NodeState::Draining
        } else if is_alive {
            NodeState::Ready
        } else {
            NodeState::Silent
        };

        // Workers report to the leader alone, so silence before this leadership means nothing.
        let listening_since = match &self.leadership {
            Leadership::Leading(leading) => leading.since,
            Leadership::Follower { .. } | Leadership::Barrier { .. } => Time::ZERO,
        };
        let silent_for = now.since(view.last_heard.max(listening_since));
        let mut load = NodeLoad {
            lost: is_lost,
            silent_ms: millis(silent_for),
            // A draining worker's remaining time dates from its last report. If that report is
            // older than this leadership, the result is too high until the next one arrives.
            leaves_in_ms: report.leaves_in.map(|left| millis(left.saturating_sub(silent_for))),
            moved_within_ms: if is_lost { longest_gap.map(millis) } else { None },
            capabilities: Some(report.capabilities.labels()),
            ..NodeLoad::of(view.health.signals(is_alive))
        };

        let idle_cores = if is_lost { 0 } else { self.add_attempts_to_load(&mut load, node, pool) };
        // The assigned cores include the idle ones, which a new job could get.
        let free_cores = if state == NodeState::Ready {
            (report.cores + idle_cores).saturating_sub(self.assigned_cores(node))
        } else {
            0
        };

        NodeStatus {
            node,
            role: Role::Worker,
            state,
            cores: report.cores,
            free_cores,
            software: report.software.clone(),
            name: report.name.clone(),
            load,
        }
    }

    /// Adds the attempts of a worker to `load`. Returns the cores that paused jobs would release.
    fn add_attempts_to_load(&self, load: &mut NodeLoad, worker: NodeId, pool: &CorePool) -> u32 {
        let attempts = self.by_worker.on(worker).filter_map(|id| self.state.attempt(id));
        let allocation_ids: BTreeSet<AttemptId> =
            attempts.map(|attempt| attempt.allocation).collect();
        let allocations = allocation_ids.iter().filter_map(|id| pool.allocations.get(id));

        let mut idle_cores = 0;
        for (held, number) in allocations.zip(0..) {
            let cores = held.allocation.cores;
            if held.is_idle() {
                idle_cores += cores;
                continue;
            }

            // Attempts on the same cores measure the same utilization, so it must not be added up.
            let mut utilization: BTreeMap<JobId, u16> = BTreeMap::new();
            for holder in &held.holders {
                let usage = self.usage_of(holder.attempt);
                let highest = utilization.entry(holder.attempt.shard.job).or_default();
                *highest = usage.busy.max(*highest);
                load.vus += usage.vus;
                load.lag_us = load.lag_us.max(usage.lag_us);
            }

            // Workers report `busy` in thousandths, whereas a status has it in percent.
            for (job, thousandths) in utilization {
                let percent = u8::try_from(thousandths / 10).unwrap_or(u8::MAX);
                load.seats.push(SeatLoad { seat: number, job, cores, busy: percent });
            }
        }
        idle_cores
    }
}

/// Whether a part has started and holds no cores.
fn is_queued(part: &Part) -> bool {
    let mut shards = part.workflows.iter().flat_map(|workflow| &workflow.shards);
    let is_live = part.started.is_some() && part.ended.is_none() && !part.steering.is_paused;
    is_live && !shards.any(Shard::has_open_attempts)
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
