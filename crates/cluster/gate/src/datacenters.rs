//! Datacenters as seen by this gate: their leaders, their links, and how well they respond.

mod choice;
mod health;
mod outage;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_api::{DatacenterView, Standing};
use hyperscale_model::{DatacenterId, Fence, JobId, NodeId, Time};
use hyperscale_resilience::{BreakerConfig, Breakers};
use hyperscale_wire::{DatacenterStatus, GateToManager, ReachedLeader, Revision};

use self::health::{health_of, is_idle, placement_health};
use self::outage::Outage;
use crate::Gate;
use crate::federation::{
    AckValidity, Change, Federation, FederationConfig, Leader, ProbeSeq, Reachability,
};
use crate::io::Event;
use crate::router::{Candidate, DispatchLatency, Distance, Router};

/// Maximum number of cached node names.
const NAMES_MAX: usize = 10_000;
/// Cap on the one-way latency; beyond it, a datacenter is slow rather than distant.
const ONE_WAY_MAX: Duration = Duration::from_millis(500);
/// The newest dispatch latency has a weight of 1 / `SMOOTHING` in the moving average.
const SMOOTHING: u32 = 4;

/// State of a datacenter, apart from its reachability, which [`Federation`] tracks.
#[derive(Debug, Default)]
pub(crate) struct DatacenterRecord {
    /// The last leader to which the parts were offered again.
    offered_to: Option<Leader>,
    status: Option<DatacenterStatus>,
    last_status_at: Time,
    /// Its managers, each with the time of its last status.
    managers: BTreeMap<NodeId, Time>,
    /// Whether it has been suspected or lost since its last response.
    is_silent: bool,
    /// Set while its managers that respond have no majority.
    outage: Option<Outage>,
    /// When it last failed to accept a part in time.
    failed_at: Option<Time>,
    /// When it was last chosen for a part that waits in another datacenter.
    spilled_at: Option<Time>,
    /// Smoothed time from offer to acceptance, number of samples, and time of the last one.
    observed: Option<(Duration, u32, Time)>,
}

/// The known datacenters, the links to their managers, and their responsiveness.
#[derive(Debug)]
pub(crate) struct DatacenterRegistry {
    /// Time without a status after which a datacenter is considered stale.
    stale_after: Duration,
    /// Managers that are linked.
    managers: BTreeSet<NodeId>,
    records: BTreeMap<DatacenterId, DatacenterRecord>,
    federation: Federation,
    router: Router,
    /// An offer that is not accepted in time counts as a failure of the manager.
    breakers: Breakers<NodeId>,
    next_probe: Time,
    /// Leaders that this gate cannot reach, each with a gate that can.
    detours: BTreeMap<NodeId, NodeId>,
    /// Includes departed nodes, so that messages about their loss can name them.
    names: BTreeMap<NodeId, String>,
}

impl DatacenterRegistry {
    pub(crate) fn new(federation: FederationConfig, stale_after: Duration) -> Self {
        Self {
            stale_after,
            managers: BTreeSet::new(),
            records: BTreeMap::new(),
            federation: Federation::new(federation),
            router: Router::default(),
            breakers: Breakers::new(BreakerConfig::DEFAULT),
            next_probe: Time::ZERO,
            detours: BTreeMap::new(),
            names: BTreeMap::new(),
        }
    }

    /// A node's display name, or its ID if it has none.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    fn learn_names(&mut self, status: &DatacenterStatus) {
        for node in status.nodes.iter().filter(|node| !node.name.is_empty()) {
            if self.names.len() >= NAMES_MAX && !self.names.contains_key(&node.node) {
                self.names.pop_first();
            }
            self.names.insert(node.node, node.name.clone());
        }
    }

    pub(crate) fn is_linked(&self, manager: NodeId) -> bool {
        self.managers.contains(&manager)
    }

    /// The duration of a datacenter's silence, if it is stale and there is no detour.
    pub(crate) fn silence(&self, now: Time, datacenter: &DatacenterId) -> Option<Duration> {
        let has_detour =
            self.known_leader(datacenter).is_some_and(|l| self.detour(l.node).is_some());
        let heard = self.records.get(datacenter)?.last_status_at;
        (!has_detour && self.is_silent(now, datacenter)).then(|| now.since(heard))
    }

    /// The lowest revision of a datacenter's nodes.
    pub(crate) fn revision(&self, datacenter: &DatacenterId) -> Revision {
        self.status_of(datacenter).map(|status| status.revision).unwrap_or_default()
    }

    /// Number of known datacenters.
    pub(crate) fn count(&self) -> usize {
        self.records.len()
    }

    /// Whether a datacenter's leader has sent this gate no status for `stale_after`.
    pub(crate) fn is_silent(&self, now: Time, datacenter: &DatacenterId) -> bool {
        let heard = self.records.get(datacenter).map(|record| record.last_status_at);
        heard.is_none_or(|heard| now >= heard + self.stale_after)
    }

    /// The gate through which a manager is reached, if it is not reached directly.
    pub(crate) fn detour(&self, manager: NodeId) -> Option<NodeId> {
        self.detours.get(&manager).copied()
    }

    /// The leaders that responded to this gate's latest probes. They expire well before a
    /// datacenter counts as silent: otherwise two gates that lose it together would each rely on
    /// the other.
    fn leaders_reached(&self, now: Time) -> Vec<ReachedLeader> {
        let recent = self.stale_after.mul_f64(0.6);
        let fresh = (self.records.iter()).filter(|(name, record)| {
            now < record.last_status_at + recent && self.is_fresh(now, name, record)
        });
        let leaders = fresh.filter_map(|(name, record)| {
            let Leader { node, fence, .. } = self.known_leader(name)?;
            let status = DatacenterStatus { nodes: Vec::new(), ..record.status.clone()? };
            Some(ReachedLeader { node, fence, status })
        });
        leaders.collect()
    }

    /// Adopts other gates' routes to datacenters that this gate does not reach.
    fn adopt_detours<'a>(
        &mut self,
        now: Time,
        ways: impl Iterator<Item = (NodeId, &'a [ReachedLeader])>,
    ) {
        let ways: Vec<(NodeId, &ReachedLeader)> =
            ways.flat_map(|(gate, reached)| reached.iter().map(move |way| (gate, way))).collect();
        self.detours.clear();
        for (gate, ReachedLeader { node, fence, status }) in ways {
            let datacenter = &status.datacenter;
            let record = self.records.entry(datacenter.clone()).or_default();
            record.managers.insert(*node, now);
            let record = self.records.get(datacenter);
            if record.is_some_and(|record| self.is_fresh(now, datacenter, record)) {
                continue;
            }
            let leader = Leader { node: *node, fence: *fence };
            if !self.federation.on_leader(datacenter, leader) {
                continue;
            }
            self.detours.insert(*node, gate);
            if let Some(record) = self.records.get_mut(datacenter) {
                let nodes = record.status.take().map(|status| status.nodes).unwrap_or_default();
                record.status = Some(DatacenterStatus { nodes, ..status.clone() });
                record.outage = None;
            }
        }
    }

    pub(crate) fn connect(&mut self, manager: NodeId) {
        self.managers.insert(manager);
    }

    pub(crate) fn disconnect(&mut self, manager: NodeId) {
        self.managers.remove(&manager);
    }

    /// Drops the circuit breaker of a removed node.
    pub(crate) fn forget_breaker(&mut self, node: &NodeId) {
        self.breakers.forget(node);
    }

    /// When the next probe is due, or a datacenter has been silent for too long.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let probe = (!self.records.is_empty()).then_some(self.next_probe);
        [probe, self.federation.next_deadline()].into_iter().flatten().min()
    }

    pub(crate) fn standing(&self, now: Time, datacenter: &DatacenterId) -> Standing {
        let detector = self.federation.get(datacenter);
        detector.map_or(Standing::Unknown, |detector| detector.standing(now))
    }

    /// Notes that a manager belongs to a datacenter. True if the datacenter is new.
    fn register_manager(&mut self, now: Time, manager: NodeId, datacenter: &DatacenterId) -> bool {
        let is_new = !self.records.contains_key(datacenter);
        self.records.entry(datacenter.clone()).or_default().managers.insert(manager, now);
        is_new
    }

    /// Forgets long-disconnected managers, and datacenters without any unless a job needs them.
    fn forget_gone(
        &mut self,
        now: Time,
        after: Duration,
        is_needed: impl Fn(&DatacenterId) -> bool,
    ) {
        let linked = &self.managers;
        let is_here = |manager: &NodeId, met: Time| linked.contains(manager) || now < met + after;
        for record in self.records.values_mut() {
            record.managers.retain(|manager, met| is_here(manager, *met));
        }
        let gone = self.records.iter().filter(|(name, record)| {
            record.managers.is_empty() && now >= record.last_status_at + after && !is_needed(name)
        });
        let gone: Vec<DatacenterId> = gone.map(|(name, _)| name.clone()).collect();
        for name in gone {
            self.records.remove(&name);
            self.federation.forget(&name);
        }
    }

    pub(crate) fn known_leader(&self, datacenter: &DatacenterId) -> Option<Leader> {
        self.federation.get(datacenter)?.leader()
    }

    /// The leader of a datacenter, if there is a link or a detour to it.
    pub(crate) fn leader_of(&self, datacenter: &DatacenterId) -> Option<NodeId> {
        let leader = self.known_leader(datacenter)?.node;
        let is_reached = self.managers.contains(&leader) || self.detours.contains_key(&leader);
        is_reached.then_some(leader)
    }

    /// One-way latency to a datacenter: zero if unknown, at most [`ONE_WAY_MAX`].
    pub(crate) fn one_way_latency(&self, datacenter: &DatacenterId) -> Duration {
        let rtt = self.federation.get(datacenter).and_then(|detector| detector.rtt());
        rtt.map_or(Duration::ZERO, |rtt| rtt.mean() / 2).min(ONE_WAY_MAX)
    }

    pub(crate) fn candidates(&self, now: Time) -> Vec<Candidate> {
        (self.records.iter())
            .filter_map(|(datacenter, record)| {
                let status = record.status.as_ref()?;
                let detector = self.federation.get(datacenter)?;
                let linked = record.managers.keys().filter(|m| self.managers.contains(m));
                let resting = linked.clone().filter(|m| self.breakers.rests(now, m)).count();
                let linked = linked.count();
                // A detour reaches the leader even if all direct links are down or hang.
                let has_detour = detector.leader().is_some_and(|l| self.detour(l.node).is_some());
                let managers = linked + usize::from(has_detour);
                let distance = detector.rtt().map(|rtt| Distance {
                    upper_bound: rtt.upper_bound(),
                    quality: rtt.quality(now),
                });
                Some(Candidate {
                    datacenter: datacenter.clone(),
                    standing: if has_detour {
                        Standing::Recovering
                    } else {
                        detector.standing(now)
                    },
                    health: placement_health(status),
                    is_stale: now >= record.last_status_at + self.stale_after,
                    managers: u32::try_from(managers).unwrap_or(u32::MAX),
                    breakers_open: u32::try_from(resting).unwrap_or(u32::MAX),
                    distance,
                    observed: record.observed.map(|(latency, samples, at)| DispatchLatency {
                        latency,
                        samples,
                        age: now.since(at),
                    }),
                    cores: status.cores,
                    free_cores: status.free_cores,
                    queue: status.queue,
                    failed_at: record.failed_at,
                })
            })
            .collect()
    }

    /// Notes that a part is being recalled for this datacenter.
    pub(crate) fn on_spill(&mut self, now: Time, to: &DatacenterId) {
        if let Some(record) = self.records.get_mut(to) {
            record.spilled_at = Some(now);
        }
    }

    /// Whether a datacenter has sent a status recently and is reachable.
    fn is_fresh(&self, now: Time, datacenter: &DatacenterId, record: &DatacenterRecord) -> bool {
        let is_recent = now < record.last_status_at + self.stale_after;
        self.standing(now, datacenter).answers()
            && is_recent
            && self.leader_of(datacenter).is_some()
    }

    pub(crate) fn reached(&self, now: Time) -> impl Iterator<Item = &DatacenterId> {
        let watched = self.federation.iter();
        let reached = watched.filter(move |(_, detector)| detector.standing(now).answers());
        reached.map(|(datacenter, _)| datacenter)
    }

    pub(crate) fn datacenter_views(&self, now: Time) -> Vec<DatacenterView> {
        (self.records.iter())
            .filter_map(|(datacenter, record)| {
                let status = record.status.as_ref()?;
                let (health, reason) = health_of(status);
                Some(DatacenterView {
                    datacenter: datacenter.clone(),
                    is_fresh: self.is_fresh(now, datacenter, record),
                    workers: status.workers,
                    cores: status.cores,
                    free_cores: status.free_cores,
                    health,
                    reason,
                    is_idle: is_idle(status),
                    rtt_ms: (self.federation.get(datacenter).and_then(|detector| detector.rtt()))
                        .and_then(|rtt| u64::try_from(rtt.mean().as_millis()).ok()),
                    demand: status.demand.clone(),
                })
            })
            .collect()
    }

    /// The leader of a datacenter, and the time of its last status.
    pub(crate) fn leader_and_last_status(
        &self,
        datacenter: &DatacenterId,
    ) -> (Option<(NodeId, Fence)>, Time) {
        let leader = self.known_leader(datacenter).map(|leader| (leader.node, leader.fence));
        let record = self.records.get(datacenter);
        (leader, record.map_or(Time::ZERO, |record| record.last_status_at))
    }

    /// The last status from a datacenter's leader, however old.
    pub(crate) fn status_of(&self, datacenter: &DatacenterId) -> Option<&DatacenterStatus> {
        self.records.get(datacenter)?.status.as_ref()
    }

    /// The last status of each datacenter, and whether it is fresh.
    pub(crate) fn statuses(
        &self,
        now: Time,
    ) -> impl Iterator<Item = (&DatacenterId, bool, &DatacenterStatus)> {
        self.records.iter().filter_map(move |(datacenter, record)| {
            let is_fresh = self.is_fresh(now, datacenter, record);
            Some((datacenter, is_fresh, record.status.as_ref()?))
        })
    }
}

impl Gate {
    /// The datacenters that respond to this gate's probes.
    pub fn reached(&self, now: Time) -> impl Iterator<Item = &DatacenterId> {
        self.datacenters.reached(now)
    }

    /// All known managers, including disconnected ones that are not forgotten yet.
    pub fn known_managers(&self) -> impl Iterator<Item = NodeId> {
        self.datacenters.records.values().flat_map(|record| record.managers.keys().copied())
    }

    /// Handles a status that a manager sent without a probe.
    pub(crate) fn on_status(&mut self, now: Time, from: NodeId, status: DatacenterStatus) {
        let datacenter = status.datacenter.clone();
        let is_new = self.datacenters.register_manager(now, from, &datacenter);
        let Some(leader) = claimed_leader(from, &status) else {
            return self.datacenters.note_follower(now, from, status);
        };
        let before = self.datacenters.known_leader(&datacenter);
        if !self.datacenters.federation.on_leader(&datacenter, leader) {
            return self.refuse_leader(from, &datacenter, leader);
        }
        self.record_status(now, before, status);
        if is_new || before.is_none() {
            self.datacenters.next_probe = now; // It gets work only after a probe.
        }
    }

    pub(crate) fn on_probe_ack(
        &mut self,
        now: Time,
        from: NodeId,
        number: u64,
        status: DatacenterStatus,
    ) {
        let datacenter = status.datacenter.clone();
        self.datacenters.register_manager(now, from, &datacenter);
        let Some(leader) = claimed_leader(from, &status) else {
            return self.datacenters.note_follower(now, from, status);
        };
        let before = self.datacenters.known_leader(&datacenter);
        let (acked, change) =
            self.datacenters.federation.on_ack(now, &datacenter, ProbeSeq(number), leader);
        if let Some(change) = change {
            self.report_change(now, &datacenter, change);
        }
        match acked {
            AckValidity::Fresh => self.record_status(now, before, status),
            AckValidity::Stale if self.datacenters.known_leader(&datacenter) == Some(leader) => {}
            AckValidity::Stale => self.refuse_leader(from, &datacenter, leader),
        }
    }

    fn refuse_leader(&mut self, from: NodeId, datacenter: &DatacenterId, leader: Leader) {
        if let Some(held) = self.datacenters.known_leader(datacenter) {
            self.event(Event::StaleFence { from, fence: leader.fence, held: held.fence });
        }
    }

    fn record_status(&mut self, now: Time, before: Option<Leader>, status: DatacenterStatus) {
        let datacenter = status.datacenter.clone();
        let leader = self.datacenters.known_leader(&datacenter);
        let is_same = before == leader;
        let Some(record) = self.datacenters.records.get_mut(&datacenter) else { return };
        (record.last_status_at, record.outage) = (now, None);
        let is_older = record.status.as_ref().is_some_and(|last| last.version >= status.version);
        if is_same && is_older {
            return;
        }
        self.datacenters.learn_names(&status);
        let Some(record) = self.datacenters.records.get_mut(&datacenter) else { return };
        let before = record.status.as_ref().map(|status| health_of(status).0);
        let (health, reason) = health_of(&status);
        record.status = Some(status);
        if before != Some(health) {
            let datacenter = datacenter.clone();
            self.event(Event::DatacenterHealth { datacenter, health, reason });
        }
        self.offer_again(&datacenter);
    }

    /// Offers the parts again to a new leader, even one known only through another gate. It lacks
    /// their secrets, which its ledger does not store, and may not know all counted metrics.
    fn offer_again(&mut self, datacenter: &DatacenterId) {
        let leader = self.datacenters.known_leader(datacenter);
        let Some(record) = self.datacenters.records.get_mut(datacenter) else { return };
        if std::mem::replace(&mut record.offered_to, leader) == leader {
            return;
        }
        for (job, owned) in &mut self.owned_jobs {
            if let Some(state) = self.state.jobs.get(job) {
                let parts = state.parts.iter().map(|(target, _)| target.datacenter == *datacenter);
                owned.offer_again(parts);
            }
        }
    }

    /// Probes the datacenters, and notices those that are silent.
    pub(crate) fn review_datacenters(&mut self, now: Time) {
        if now >= self.datacenters.next_probe && !self.datacenters.records.is_empty() {
            self.datacenters.next_probe = now + self.config.federation.probe_period;
            let names: Vec<DatacenterId> = self.datacenters.records.keys().cloned().collect();
            names.iter().for_each(|datacenter| self.probe(now, datacenter));
            let open = self.state.jobs.values().filter(|job| job.ended.is_none());
            let needed: BTreeSet<&DatacenterId> =
                open.flat_map(|job| &job.parts).map(|(target, _)| &target.datacenter).collect();
            let after = self.config.forget_after;
            self.datacenters.forget_gone(now, after, |datacenter| needed.contains(datacenter));
        }
        for (datacenter, change) in self.datacenters.federation.tick(now) {
            self.report_change(now, &datacenter, change);
        }
        let lost = self.datacenters.federation.iter().filter(|(datacenter, detector)| {
            detector.reachability() == Reachability::Unreachable
                && self.datacenters.federation.may_evict(now, datacenter)
        });
        let lost = lost.map(|(datacenter, _)| datacenter.clone()).collect();
        self.peers.set_reach(lost, self.datacenters.leaders_reached(now));
        self.datacenters.adopt_detours(now, self.peers.reached_by());
        if !self.datacenters.detours.is_empty() {
            let all: Vec<DatacenterId> = self.datacenters.records.keys().cloned().collect();
            all.iter().for_each(|datacenter| self.offer_again(datacenter));
        }
    }

    /// Probes the leader or, while that is silent, every manager, since another may lead by now.
    fn probe(&mut self, now: Time, datacenter: &DatacenterId) {
        let Some(record) = self.datacenters.records.get(datacenter) else { return };
        let linked = record.managers.keys().filter(|m| self.datacenters.managers.contains(m));
        let leader = self.datacenters.leader_of(datacenter);
        let asked: Vec<NodeId> = match leader {
            Some(leader) if !self.datacenters.federation.is_leader_silent(now, datacenter) => {
                vec![leader]
            }
            Some(_) | None => linked.copied().collect(),
        };
        if asked.is_empty() {
            self.datacenters.federation.probe(now, datacenter); // Starts the timeout.
        }
        let is_silent = self.datacenters.is_silent(now, datacenter);
        let known = self.datacenters.known_leader(datacenter);
        let silent_leader =
            known.filter(|it| is_silent && self.datacenters.detour(it.node).is_none());
        let silent_leader = silent_leader.map(|leader| (leader.node, leader.fence));
        for manager in asked {
            let ProbeSeq(number) = self.datacenters.federation.probe(now, datacenter);
            let removed = self.removed_of(datacenter);
            // A gate that is still replaying its log may have an outdated number of voters.
            let wanted = self.state.wanted(Some(datacenter)).filter(|_| self.takes_part()).cloned();
            self.send(manager, GateToManager::Probe { number, removed, wanted, silent_leader });
        }
    }

    fn report_change(&mut self, now: Time, datacenter: &DatacenterId, change: Change) {
        self.event(Event::Datacenter { datacenter: datacenter.clone(), change });
        let Some(record) = self.datacenters.records.get_mut(datacenter) else { return };
        let was_silent = std::mem::replace(
            &mut record.is_silent,
            matches!(change, Change::Suspected | Change::Lost),
        );
        let text = match change {
            Change::Reached if was_silent => format!("{datacenter} responds again"),
            Change::Reached => return,
            Change::Suspected => format!("{datacenter} does not respond"),
            // Each job announces how long it waits.
            Change::Lost | Change::Healed => return,
        };
        let concerned: Vec<JobId> = (self.owned_jobs.keys().copied())
            .filter(|job| {
                let parts = self.state.jobs.get(job).map(|job| job.parts.as_slice());
                let mut parts = parts.unwrap_or_default().iter();
                parts.any(|(target, end)| target.datacenter == *datacenter && end.is_none())
            })
            .collect();
        for job in concerned {
            self.add_job_event(now, job, "datacenter", text.clone());
        }
    }

    /// Whether a majority of gates, including this one, has lost a datacenter, with no detour left.
    pub(crate) fn is_lost(&self, now: Time, datacenter: &DatacenterId) -> bool {
        let is_lost_here = self.datacenters.federation.may_evict(now, datacenter);
        let leader = self.datacenters.known_leader(datacenter);
        let has_detour =
            leader.is_some_and(|leader| self.datacenters.detour(leader.node).is_some());
        is_lost_here && !has_detour && 1 + self.peers.lost_by(datacenter) >= self.peers.majority()
    }

    /// Records the time from an offer to its acceptance.
    pub(crate) fn on_dispatched(&mut self, now: Time, datacenter: &DatacenterId, took: Duration) {
        if let Some(leader) = self.datacenters.leader_of(datacenter) {
            self.datacenters.breakers.observe(now, &leader, true);
        }
        if let Some(record) = self.datacenters.records.get_mut(datacenter) {
            record.observed = Some(match record.observed {
                None => (took, 1, now),
                Some((known, samples, _)) => {
                    let smoothed = (known * (SMOOTHING - 1) + took) / SMOOTHING;
                    (smoothed, samples.saturating_add(1), now)
                }
            });
        }
    }
}

fn claimed_leader(from: NodeId, status: &DatacenterStatus) -> Option<Leader> {
    Some(Leader { node: from, fence: status.leading? })
}
