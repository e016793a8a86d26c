//! This manager's view of the workers: their health, their cores, and their status for gates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{AttemptId, Incarnation, JobId, NodeId, OwnHealth, Role, Time, Version};
use hyperscale_wire::{
    AttemptPhase, Message, NodeLoad, NodeState, NodeStatus, Process, SeatLoad, WorkerReport,
};

use crate::core_pool::CorePool;
use crate::gap::longest_gaps;
use crate::placement::Candidate;
use crate::state::{Entry, State};
use crate::{Event, Leadership, Manager};

/// A link that has been down for less than this may just be reconnecting.
const RELINKED_WITHIN: Duration = Duration::from_secs(1);

/// A worker as this manager sees it.
#[derive(Debug, Clone)]
pub(crate) struct WorkerView {
    pub(crate) incarnation: Incarnation,
    pub(crate) is_connected: bool,
    pub(crate) report: Option<WorkerReport>,
    /// Latest health from gossip or a report, with the version of its report at that time.
    pub(crate) health: (Version, OwnHealth),
    pub(crate) last_heard: Time,
    /// Time at which its link last went down.
    pub(crate) unlinked_at: Time,
    /// Set if gossip has declared it dead since its last report.
    pub(crate) is_gone: bool,
    /// Set if its process has certainly ended.
    pub(crate) has_ended: bool,
    /// Set if it is lost, and has been replaced or dismissed.
    pub(crate) is_dismissed: bool,
    /// Time of the last lease grant by this leader.
    pub(crate) last_granted: Option<Time>,
}

impl WorkerView {
    pub(crate) fn process(&self) -> Option<&Process> {
        self.report.as_ref()?.process.as_ref()
    }
}

/// The open attempts of each worker: an index of the state.
#[derive(Debug, Default)]
pub(crate) struct AttemptsByWorker(BTreeMap<NodeId, BTreeSet<AttemptId>>);

impl AttemptsByWorker {
    pub(crate) fn of(state: &State) -> Self {
        let mut by_worker = Self::default();
        for (id, attempt) in state.open_attempts() {
            by_worker.0.entry(attempt.worker).or_default().insert(id);
        }
        by_worker
    }

    /// Updates the index after an entry has changed the state.
    pub(crate) fn follow(&mut self, state: &State, entry: &Entry) {
        if let Entry::WorkflowPlaced { .. } | Entry::ShardSplit { .. } = entry {
            *self = Self::of(state);
        } else if let Entry::AttemptOpened { attempt, placement, .. } = entry {
            self.0.entry(placement.worker).or_default().insert(*attempt);
        } else if let Entry::AttemptClosed { attempt, .. } = entry
            && let Some(worker) = state.attempt(*attempt).map(|known| known.worker)
            && let Some(open) = self.0.get_mut(&worker)
            && open.remove(attempt)
            && open.is_empty()
        {
            self.0.remove(&worker);
        }
    }

    pub(crate) fn on(&self, worker: NodeId) -> impl Iterator<Item = AttemptId> + Clone {
        self.0.get(&worker).into_iter().flatten().copied()
    }
}

impl Manager {
    pub(crate) fn on_worker_connected(
        &mut self,
        now: Time,
        worker: NodeId,
        incarnation: Incarnation,
    ) {
        let known = self.workers.get(&worker).map(|view| view.incarnation);
        if known.is_some_and(|known| known > incarnation) {
            return; // A late link of an earlier incarnation.
        }
        if known != Some(incarnation) {
            // Start afresh: nothing known about an earlier incarnation applies.
            let view = WorkerView {
                incarnation,
                is_connected: true,
                report: None,
                health: (Version::NONE, OwnHealth::default()),
                last_heard: now,
                unlinked_at: now,
                is_gone: false,
                has_ended: false,
                is_dismissed: false,
                last_granted: None,
            };
            self.workers.insert(worker, view);
            self.emit(Event::WorkerJoined { worker, incarnation });
        } else if let Some(view) = self.workers.get_mut(&worker) {
            (view.is_connected, view.is_dismissed) = (true, false);
        }
    }

    /// Gossip declared a node dead. A worker then gets no new load until its next report.
    pub(crate) fn on_member_gone(&mut self, now: Time, node: NodeId) {
        let is_near = self.config.report * 2;
        if let Some(view) = self.workers.get_mut(&node)
            && now >= view.last_heard + is_near
        {
            view.is_gone = true;
        }
    }

    /// Records a worker's health from gossip or a report. The highest version wins.
    pub(crate) fn on_health(
        &mut self,
        worker: NodeId,
        said: (Incarnation, Version),
        health: OwnHealth,
    ) {
        if let Some(view) = self.workers.get_mut(&worker)
            && said.0 == view.incarnation
            && said.1 >= view.health.0
        {
            view.health = (said.1, health);
        }
    }

    /// A worker without a disk restarts with a new ID, and replaces a lost worker of the same name.
    pub(crate) fn dismiss_replaced_worker(&mut self, name: &str) {
        let is_namesake = |view: &&mut WorkerView| {
            let report = view.report.as_ref().filter(|report| !report.is_draining);
            !view.is_connected && !view.is_dismissed && report.is_some_and(|it| it.name == name)
        };
        if let Some(view) = self.workers.values_mut().find(is_namesake).filter(|_| !name.is_empty())
        {
            view.is_dismissed = true;
        }
    }

    /// Forwards a drain request. A lost worker is removed from the node list instead.
    pub(crate) fn forward_drain(&mut self, from: NodeId, node: NodeId) {
        match self.workers.get_mut(&node) {
            Some(view) if !view.is_connected => {
                view.is_dismissed = true;
                let peers: Vec<NodeId> = self.peers.linked().collect();
                if self.gates.contains_key(&from) {
                    peers.into_iter().for_each(|peer| self.send(peer, Message::Drain { node }));
                }
            }
            // Other managers forward the request only to dismiss a lost worker.
            Some(_) if !self.gates.contains_key(&from) => {}
            Some(_) => self.send(node, Message::Drain { node }),
            None if self.peers.is_linked(node) => self.send(node, Message::Drain { node }),
            None => {}
        }
    }

    /// Cores of a worker that are assigned or reserved by a proposal. Shared cores count once.
    pub(crate) fn assigned_cores(&self, worker: NodeId) -> u32 {
        let open = self.by_worker.on(worker).filter_map(|id| self.state.attempt(id));
        let seats: BTreeMap<AttemptId, u32> = open.map(|it| (it.seat, it.cores)).collect();
        let used: u32 = seats.values().sum();
        match &self.leadership {
            Leadership::Leading(leading) => used + leading.reserved(worker),
            Leadership::Follower { .. } | Leadership::Barrier { .. } => used,
        }
    }

    /// A worker's display name; empty if it has not reported one.
    pub(crate) fn worker_name(&self, worker: NodeId) -> String {
        let report = self.workers.get(&worker).and_then(|view| view.report.as_ref());
        report.map(|report| report.name.clone()).unwrap_or_default()
    }

    /// The workers that have neither a lease nor any load, by their recent reports.
    pub(crate) fn stranded_workers(&self, now: Time) -> BTreeSet<NodeId> {
        let is_stranded = |report: &WorkerReport| {
            let has_load = report.attempts.iter().any(|it| it.phase != AttemptPhase::Ended);
            report.silent_leader.is_some() && !has_load
        };
        let alive = self.workers.iter().filter(|(_, view)| self.is_alive(now, view));
        let stranded = alive.filter(|(_, view)| view.report.as_ref().is_some_and(is_stranded));
        stranded.map(|(worker, _)| *worker).collect()
    }

    fn is_alive(&self, now: Time, view: &WorkerView) -> bool {
        view.is_connected && !view.is_gone && now < view.last_heard + self.config.stale_after
    }

    /// Workers that are alive and ready, with their free cores.
    pub(crate) fn candidates(&self, now: Time) -> Vec<Candidate> {
        let rests = |worker: &NodeId| match &self.leadership {
            Leadership::Leading(leading) => leading.breakers.rests(now, worker),
            Leadership::Follower { .. } | Leadership::Barrier { .. } => false,
        };
        (self.workers.iter())
            .filter(|(worker, view)| {
                // A short lease ends before its worker counts as silent.
                let has_lease =
                    view.last_granted.is_some_and(|at| now < at + self.config.execution_lease);
                has_lease && self.is_alive(now, view) && !rests(worker)
            })
            .filter_map(|(&worker, view)| {
                let report = view.report.as_ref().filter(|report| !report.is_draining)?;
                let fitness = view.health.1.fitness()?;
                let free = report.cores.saturating_sub(self.assigned_cores(worker));
                let (incarnation, release) = (view.incarnation, WorkerRelease::of(report));
                Some(Candidate { worker, incarnation, free, fitness, release })
            })
            .collect()
    }

    /// Whether a worker has no link, or has been silent for longer than its lease.
    fn is_away(&self, now: Time, view: &WorkerView) -> bool {
        let is_expired = match &self.leadership {
            Leadership::Leading(leading) => {
                now >= view.last_heard.max(leading.since) + self.config.execution_lease
            }
            // Workers report to the leader alone.
            Leadership::Follower { .. } | Leadership::Barrier { .. } => false,
        };
        !view.is_connected || is_expired
    }

    /// The present and the lost workers, each with its report and whether it is lost. Drained
    /// workers are omitted.
    pub(crate) fn roster(
        &self,
        now: Time,
    ) -> impl Iterator<Item = (NodeId, &WorkerView, &WorkerReport, bool)> {
        self.workers.iter().filter_map(move |(&node, view)| {
            let (report, is_away) = (view.report.as_ref()?, self.is_away(now, view));
            let is_lost = is_away
                && !report.is_draining
                && !view.is_dismissed
                && (view.is_connected || now >= view.unlinked_at + RELINKED_WITHIN);
            (is_lost || !is_away).then_some((node, view, report, is_lost))
        })
    }

    /// Worker statuses for gates. Lost workers come first, because the list may be truncated.
    pub(crate) fn worker_statuses(
        &self,
        now: Time,
        pool: &CorePool,
        most: usize,
    ) -> Vec<NodeStatus> {
        let lost = self.roster(now).filter(|(.., is_lost)| *is_lost).take(most / 2);
        let all = lost.chain(self.roster(now).filter(|(.., is_lost)| !is_lost)).take(most);
        // Workers report to the leader alone.
        let listening_since = match &self.leadership {
            Leadership::Leading(leading) => leading.since,
            Leadership::Follower { .. } | Leadership::Barrier { .. } => Time::ZERO,
        };
        let moves = longest_gaps(&self.state);
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let status = |(node, view, report, lost): (NodeId, &WorkerView, &WorkerReport, bool)| {
            let is_alive = self.is_alive(now, view);
            let state = match (report.is_draining, is_alive) {
                (true, _) => NodeState::Draining,
                (false, true) => NodeState::Ready,
                (false, false) => NodeState::Silent,
            };
            let silent = now.since(view.last_heard.max(listening_since));
            let mut load = NodeLoad {
                lost,
                silent_ms: millis(silent),
                leaves_in_ms: report.leaves_in.map(|left| millis(left.saturating_sub(silent))),
                moved_within_ms: moves.get(&node).copied().flatten().filter(|_| lost).map(millis),
                ..NodeLoad::of(view.health.1.signals(is_alive))
            };
            let idle = if lost { 0 } else { self.add_load(&mut load, node, pool) };
            let free_cores = match state == NodeState::Ready {
                true => (report.cores + idle).saturating_sub(self.assigned_cores(node)),
                false => 0,
            };
            let (software, name) = (report.software.clone(), report.name.clone());
            let (role, cores) = (Role::Worker, report.cores);
            NodeStatus { node, role, state, cores, free_cores, software, name, load }
        };
        all.map(status).collect()
    }

    /// Adds the attempts of a worker to `load`. Returns the cores that paused jobs would release.
    fn add_load(&self, load: &mut NodeLoad, worker: NodeId, pool: &CorePool) -> u32 {
        let seats = self.by_worker.on(worker).filter_map(|id| Some(self.state.attempt(id)?.seat));
        let seats: BTreeSet<AttemptId> = seats.collect();
        let mut idle = 0;
        for (taken, seat) in seats.iter().filter_map(|id| pool.allocations.get(id)).zip(0..) {
            if taken.is_idle() {
                idle += taken.allocation.cores;
                continue;
            }
            let mut busy: BTreeMap<JobId, u16> = BTreeMap::new();
            for holder in &taken.holders {
                let usage = self.usage_of(holder.attempt);
                let most = busy.entry(holder.attempt.shard.job).or_default();
                *most = usage.busy.max(*most);
                (load.vus, load.lag_us) = (load.vus + usage.vus, load.lag_us.max(usage.lag_us));
            }
            load.seats.extend(busy.into_iter().map(|(job, busy)| {
                let busy = u8::try_from(busy / 10).unwrap_or(u8::MAX);
                SeatLoad { seat, job, cores: taken.allocation.cores, busy }
            }));
        }
        idle
    }
}
