//! This manager's view of the workers: their links, their health, and their free cores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{AttemptId, Incarnation, NodeId, OwnHealth, Time, Version};
use hyperscale_wire::{AttemptPhase, Message, ProcessIdentity, WorkerReport};

use crate::core_pool::ExpectedWorker;
use crate::placement::Candidate;
use crate::state::{Attempt, Entry, State, cores_held_by};
use crate::{Event, Leadership, Manager};

/// A link that has been down for less than this may just be reconnecting.
const RELINKED_WITHIN: Duration = Duration::from_secs(1);

/// A worker as this manager sees it.
#[derive(Debug, Clone)]
pub(crate) struct WorkerView {
    pub(crate) incarnation: Incarnation,
    pub(crate) is_connected: bool,
    pub(crate) report: Option<WorkerReport>,
    /// Latest health from gossip or a report.
    pub(crate) health: OwnHealth,
    /// Version of the worker's report to which `health` belongs.
    health_version: Version,
    pub(crate) last_heard: Time,
    /// Time since which it has reported no usable core, whether free or busy.
    pub(crate) no_cores_since: Option<Time>,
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
    fn new(now: Time, incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            is_connected: true,
            report: None,
            health: OwnHealth::default(),
            health_version: Version::NONE,
            last_heard: now,
            no_cores_since: None,
            unlinked_at: now,
            is_gone: false,
            has_ended: false,
            is_dismissed: false,
            last_granted: None,
        }
    }

    pub(crate) fn process(&self) -> Option<&ProcessIdentity> {
        self.report.as_ref()?.process.as_ref()
    }
}

/// A worker that appears in the datacenter's node list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ListedWorker<'a> {
    pub(crate) node: NodeId,
    pub(crate) view: &'a WorkerView,
    pub(crate) report: &'a WorkerReport,
    /// Set if the worker has disappeared without being drained.
    pub(crate) is_lost: bool,
}

/// The open attempts of each worker: an index of the state.
#[derive(Debug, Default)]
pub(crate) struct AttemptsByWorker {
    attempts: BTreeMap<NodeId, BTreeSet<AttemptId>>,
}

impl AttemptsByWorker {
    pub(crate) fn of(state: &State) -> Self {
        let mut by_worker = Self::default();
        for (id, attempt) in state.open_attempts() {
            by_worker.attempts.entry(attempt.worker).or_default().insert(id);
        }
        by_worker
    }

    /// Updates the index after an entry has changed the state.
    pub(crate) fn update(&mut self, state: &State, entry: &Entry) {
        if let Entry::WorkflowPlaced { .. } | Entry::ShardSplit { .. } = entry {
            *self = Self::of(state);
        } else if let Entry::AttemptOpened { attempt, placement, .. } = entry {
            self.attempts.entry(placement.worker).or_default().insert(*attempt);
        } else if let Entry::AttemptClosed { attempt, .. } = entry
            && let Some(worker) = state.attempt(*attempt).map(|closed| closed.worker)
            && let Some(open) = self.attempts.get_mut(&worker)
            && open.remove(attempt)
            && open.is_empty()
        {
            self.attempts.remove(&worker);
        }
    }

    pub(crate) fn on(&self, worker: NodeId) -> impl Iterator<Item = AttemptId> + Clone {
        self.attempts.get(&worker).into_iter().flatten().copied()
    }
}

impl Manager {
    pub(crate) fn on_worker_connected(
        &mut self,
        now: Time,
        worker: NodeId,
        incarnation: Incarnation,
    ) {
        match self.workers.get_mut(&worker) {
            // This is a late link of an earlier incarnation.
            Some(view) if view.incarnation > incarnation => {}
            Some(view) if view.incarnation == incarnation => {
                view.is_connected = true;
                view.is_dismissed = false;
            }
            // Start afresh: nothing known about an earlier incarnation applies.
            Some(_) | None => {
                self.workers.insert(worker, WorkerView::new(now, incarnation));
                self.emit(Event::WorkerJoined { worker, incarnation });
            }
        }
    }

    pub(crate) fn is_worker_connected(&self, worker: NodeId) -> bool {
        self.workers.get(&worker).is_some_and(|view| view.is_connected)
    }

    pub(crate) fn is_worker_draining(&self, worker: NodeId) -> bool {
        let report = self.workers.get(&worker).and_then(|view| view.report.as_ref());
        report.is_some_and(|report| report.is_draining)
    }

    /// Whether the process that was given an attempt is connected. A restarted worker does not know
    /// the attempt, which must be closed instead of repeated.
    pub(crate) fn can_reach(&self, attempt: &Attempt) -> bool {
        let view = self.workers.get(&attempt.worker);
        view.is_some_and(|view| view.is_connected && view.incarnation == attempt.incarnation)
    }

    /// Gossip declared a node dead. A worker then gets no new load until its next report.
    pub(crate) fn on_member_gone(&mut self, now: Time, node: NodeId) {
        // Gossip can be wrong, so a recent report from the worker overrules it.
        let recent = self.config.report_interval * 2;
        if let Some(view) = self.workers.get_mut(&node)
            && now >= view.last_heard + recent
        {
            view.is_gone = true;
        }
    }

    /// Records a worker's health from gossip or a report. The highest version wins.
    pub(crate) fn on_worker_health(
        &mut self,
        worker: NodeId,
        incarnation: Incarnation,
        version: Version,
        health: OwnHealth,
    ) {
        if let Some(view) = self.workers.get_mut(&worker)
            && incarnation == view.incarnation
            && version >= view.health_version
        {
            view.health = health;
            view.health_version = version;
        }
    }

    /// Removes one lost worker from the node list when another with its name joins, because a
    /// worker without a disk restarts with a new ID.
    pub(crate) fn dismiss_replaced_worker(&mut self, name: &str) {
        if name.is_empty() {
            return;
        }

        for view in self.workers.values_mut() {
            let Some(report) = &view.report else { continue };
            let is_lost = !view.is_connected && !view.is_dismissed && !report.is_draining;
            if is_lost && report.name == name {
                view.is_dismissed = true;
                return;
            }
        }
    }

    /// Forgets workers that have been disconnected for `forget_after` and have no open attempts.
    pub(crate) fn forget_gone_workers(&mut self, now: Time) {
        let busy: BTreeSet<NodeId> =
            self.state.open_attempts().map(|(_, attempt)| attempt.worker).collect();
        let gone = self.workers.extract_if(.., |worker, view| {
            !view.is_connected
                && !busy.contains(worker)
                && now >= view.last_heard + self.config.forget_after
        });

        for (worker, _) in gone {
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.breakers.forget(&worker);
            }
        }
    }

    /// Forwards a drain request. A lost worker is removed from the node list instead.
    pub(crate) fn forward_drain(&mut self, from: NodeId, node: NodeId) {
        match self.workers.get_mut(&node) {
            Some(view) if !view.is_connected => {
                view.is_dismissed = true;
                let peers: Vec<NodeId> = self.peers.linked().collect();
                if self.gates.contains_key(&from) {
                    for peer in peers {
                        self.send(peer, Message::Drain { node });
                    }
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
        let used = cores_held_by(open);
        match &self.leadership {
            Leadership::Leading(leading) => used + leading.proposals.reserved_cores(worker),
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
            let has_load =
                report.attempts.iter().any(|attempt| attempt.phase != AttemptPhase::Ended);
            report.silent_leader.is_some() && !has_load
        };
        let alive = self.workers.iter().filter(|(_, view)| self.is_alive(now, view));
        let stranded = alive.filter(|(_, view)| view.report.as_ref().is_some_and(is_stranded));
        stranded.map(|(worker, _)| *worker).collect()
    }

    /// Whether a worker is connected, has reported recently, and is not dead by gossip.
    pub(crate) fn is_alive(&self, now: Time, view: &WorkerView) -> bool {
        view.is_connected && !view.is_gone && now < view.last_heard + self.config.stale_after
    }

    /// The workers that can take new load, with their free cores, sorted by ID.
    pub(crate) fn candidates(&self, now: Time) -> Vec<Candidate> {
        self.workers
            .iter()
            .filter_map(|(&worker, view)| self.as_candidate(now, worker, view))
            .collect()
    }

    fn as_candidate(&self, now: Time, worker: NodeId, view: &WorkerView) -> Option<Candidate> {
        // Both checks are needed, because a short lease ends before its worker counts as silent.
        let has_lease = view.last_granted.is_some_and(|at| now < at + self.config.execution_lease);
        if !has_lease || !self.is_alive(now, view) {
            return None;
        }
        if let Leadership::Leading(leading) = &self.leadership
            && leading.breakers.is_blocked(now, &worker)
        {
            return None; // Refused offers have opened the worker's circuit breaker.
        }

        let report = view.report.as_ref().filter(|report| !report.is_draining)?;
        Some(Candidate {
            worker,
            incarnation: view.incarnation,
            fitness: view.health.fitness()?,
            free: report.cores.saturating_sub(self.assigned_cores(worker)),
        })
    }

    /// The workers that cannot take new load now, but are not leaving, and were heard from within
    /// the length of a lease.
    pub(crate) fn expected_workers(&self, now: Time) -> Vec<ExpectedWorker> {
        let mut expected = Vec::new();
        for (&worker, view) in &self.workers {
            let report = view.report.as_ref();
            let is_leaving = report.is_some_and(|report| report.is_draining);
            let is_recent = now < view.last_heard + self.config.execution_lease;

            if is_recent && !is_leaving && self.as_candidate(now, worker, view).is_none() {
                expected.push(ExpectedWorker {
                    process: (worker, view.incarnation),
                    capabilities: report.map(|report| report.capabilities.clone()),
                });
            }
        }
        expected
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

    /// The workers that are connected and have reported within the length of a lease.
    pub(crate) fn present_workers(&self, now: Time) -> impl Iterator<Item = ListedWorker<'_>> {
        self.listed_workers(now).filter(|worker| !worker.is_lost)
    }

    pub(crate) fn lost_workers(&self, now: Time) -> impl Iterator<Item = ListedWorker<'_>> {
        self.listed_workers(now).filter(|worker| worker.is_lost)
    }

    /// The present and the lost workers. An absent worker is omitted if it was drained or
    /// dismissed, or may just be reconnecting.
    fn listed_workers(&self, now: Time) -> impl Iterator<Item = ListedWorker<'_>> {
        self.workers.iter().filter_map(move |(&node, view)| {
            let report = view.report.as_ref()?;
            let is_away = self.is_away(now, view);
            let may_reconnect = !view.is_connected && now < view.unlinked_at + RELINKED_WITHIN;
            if is_away && (report.is_draining || view.is_dismissed || may_reconnect) {
                return None;
            }
            Some(ListedWorker { node, view, report, is_lost: is_away })
        })
    }
}
