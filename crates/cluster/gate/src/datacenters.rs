//! Datacenters as seen by this gate: their leaders, their links, and how well they respond.
//!
//! The [`DatacenterRegistry`] holds this knowledge, `probing` keeps it current, and `choice` uses
//! it to place jobs. If only another gate reaches a datacenter's leader, the route through that
//! gate is called a *detour*.

mod capabilities;
mod choice;
mod health;
mod names;
mod outage;
mod probing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_api::{DatacenterView, Standing};
use hyperscale_model::{DatacenterHealth, DatacenterId, NodeId, Time};
use hyperscale_resilience::{BreakerConfig, Breakers};
use hyperscale_wire::{DatacenterStatus, ReachedLeader};

use self::health::{health_of, placement_health};
pub(crate) use self::names::NodeNames;
use self::outage::Outage;
use crate::Gate;
use crate::federation::{Federation, FederationConfig, Leader};
use crate::router::{Candidate, DispatchLatency, Distance, Router};

/// Cap on the one-way latency; beyond it, a datacenter is slow rather than distant.
const ONE_WAY_MAX: Duration = Duration::from_millis(500);
/// Fraction of `stale_after` for which this gate offers other gates a detour to a silent leader.
const DETOUR_VALIDITY: f64 = 0.6;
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
    observed: Option<ObservedLatency>,
}

impl DatacenterRecord {
    /// Replaces the status, but keeps the list of nodes if the new status has none.
    fn set_status(&mut self, mut status: DatacenterStatus) -> &DatacenterStatus {
        if status.nodes.is_empty()
            && let Some(previous) = self.status.take()
        {
            status.nodes = previous.nodes;
        }
        self.status.insert(status)
    }
}

/// The moving average of the time from an offer to its acceptance.
#[derive(Debug, Clone, Copy)]
struct ObservedLatency {
    latency: Duration,
    samples: u32,
    measured_at: Time,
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
    names: NodeNames,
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
            names: NodeNames::default(),
        }
    }

    /// A node's display name, or its ID if it has none.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.names.of(node)
    }

    pub(crate) const fn names(&self) -> &NodeNames {
        &self.names
    }

    pub(crate) fn is_linked(&self, manager: NodeId) -> bool {
        self.managers.contains(&manager)
    }

    /// The duration of a datacenter's silence, if it is stale and there is no detour.
    pub(crate) fn silence(&self, now: Time, datacenter: &DatacenterId) -> Option<Duration> {
        let has_detour =
            self.known_leader(datacenter).is_some_and(|leader| self.detour(leader.node).is_some());
        let heard = self.records.get(datacenter)?.last_status_at;
        (!has_detour && self.is_silent(now, datacenter)).then(|| now.since(heard))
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
        let recent = self.stale_after.mul_f64(DETOUR_VALIDITY);
        let fresh = self.records.iter().filter(|(name, record)| {
            now < record.last_status_at + recent && self.is_fresh(now, name, record)
        });
        let leaders = fresh.filter_map(|(name, record)| {
            let Leader { node, fence, .. } = self.known_leader(name)?;
            let status = record.status.as_ref()?.without_nodes();
            Some(ReachedLeader { node, fence, status })
        });
        leaders.collect()
    }

    /// Adopts other gates' routes to datacenters that this gate does not reach.
    fn adopt_detours<'a>(
        &mut self,
        now: Time,
        routes: impl Iterator<Item = (NodeId, &'a [ReachedLeader])>,
    ) {
        let routes: Vec<(NodeId, &ReachedLeader)> = routes
            .flat_map(|(gate, reached)| reached.iter().map(move |leader| (gate, leader)))
            .collect();

        // Each route is another gate with a leader that it has reported as reachable. The detours
        // are rebuilt from them, so a detour ends once the leader responds directly.
        self.detours.clear();
        for (gate, ReachedLeader { node, fence, status }) in routes {
            let datacenter = &status.datacenter;
            let record = self.records.entry(datacenter.clone()).or_default();
            record.managers.insert(*node, now);
            let record = self.records.get(datacenter);
            if record.is_some_and(|record| self.is_fresh(now, datacenter, record)) {
                continue;
            }

            // A route to a deposed leader is useless.
            let leader = Leader { node: *node, fence: *fence };
            if !self.federation.on_leader(datacenter, leader) {
                continue;
            }
            self.detours.insert(*node, gate);

            if let Some(record) = self.records.get_mut(datacenter) {
                record.set_status(status.clone());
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
        let is_present =
            |manager: &NodeId, last_seen: Time| linked.contains(manager) || now < last_seen + after;
        for record in self.records.values_mut() {
            record.managers.retain(|manager, last_seen| is_present(manager, *last_seen));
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

    /// Whether this gate reaches neither a manager nor a leader that could report about it.
    pub(crate) fn is_out_of_reach(&self, datacenter: &DatacenterId, manager: NodeId) -> bool {
        !self.managers.contains(&manager) && self.leader_of(datacenter).is_none()
    }

    /// One-way latency to a datacenter: zero if unknown, at most [`ONE_WAY_MAX`].
    pub(crate) fn one_way_latency(&self, datacenter: &DatacenterId) -> Duration {
        let rtt = self.federation.get(datacenter).and_then(|detector| detector.rtt());
        rtt.map_or(Duration::ZERO, |rtt| rtt.mean() / 2).min(ONE_WAY_MAX)
    }

    /// The inputs of the router: all datacenters that have sent a status.
    pub(crate) fn candidates(&self, now: Time) -> Vec<Candidate> {
        self.records
            .iter()
            .filter_map(|(datacenter, record)| self.candidate(now, datacenter, record))
            .collect()
    }

    fn candidate(
        &self,
        now: Time,
        datacenter: &DatacenterId,
        record: &DatacenterRecord,
    ) -> Option<Candidate> {
        let status = record.status.as_ref()?;
        let detector = self.federation.get(datacenter)?;

        let linked = record.managers.keys().filter(|manager| self.managers.contains(manager));
        // A manager's circuit breaker opens after offers that it did not accept in time.
        let breakers_open =
            linked.clone().filter(|manager| self.breakers.is_blocked(now, manager)).count();
        // A detour reaches the leader even if all direct links are down or hang.
        let has_detour = detector.leader().is_some_and(|leader| self.detour(leader.node).is_some());
        let managers = linked.count() + usize::from(has_detour);

        Some(Candidate {
            datacenter: datacenter.clone(),
            // The router excludes an unreachable datacenter. `Recovering` keeps it eligible, but
            // ranks it as degraded.
            standing: if has_detour { Standing::Recovering } else { detector.standing(now) },
            // Unlike the health that clients see, this ignores lost workers.
            health: placement_health(status),
            is_stale: now >= record.last_status_at + self.stale_after,
            managers: u32::try_from(managers).unwrap_or(u32::MAX),
            breakers_open: u32::try_from(breakers_open).unwrap_or(u32::MAX),
            distance: detector
                .rtt()
                .map(|rtt| Distance { upper_bound: rtt.upper_bound(), quality: rtt.quality(now) }),
            observed: record.observed.map(|observed| DispatchLatency {
                latency: observed.latency,
                samples: observed.samples,
                age: now.since(observed.measured_at),
            }),
            cores: status.cores,
            free_cores: status.free_cores,
            queue: status.queue,
            failed_at: record.failed_at,
        })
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
        self.standing(now, datacenter).is_responding()
            && is_recent
            && self.leader_of(datacenter).is_some()
    }

    pub(crate) fn reached(&self, now: Time) -> impl Iterator<Item = &DatacenterId> {
        let watched = self.federation.iter();
        let reached = watched.filter(move |(_, detector)| detector.standing(now).is_responding());
        reached.map(|(datacenter, _)| datacenter)
    }

    pub(crate) fn datacenter_views(&self, now: Time) -> Vec<DatacenterView> {
        self.records
            .iter()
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
                    is_idle: health == DatacenterHealth::Idle,
                    rtt_ms: self
                        .federation
                        .get(datacenter)
                        .and_then(|detector| detector.rtt())
                        .and_then(|rtt| u64::try_from(rtt.mean().as_millis()).ok()),
                    demand: status.demand.clone(),
                })
            })
            .collect()
    }

    /// When a datacenter's leader last sent a status; zero if it never has.
    pub(crate) fn last_status_at(&self, datacenter: &DatacenterId) -> Time {
        self.records.get(datacenter).map_or(Time::ZERO, |record| record.last_status_at)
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

    /// Whether a majority of gates, including this one, has lost a datacenter, with no detour left.
    pub(crate) fn is_lost(&self, now: Time, datacenter: &DatacenterId) -> bool {
        let is_lost_here = self.datacenters.federation.may_evict(now, datacenter);
        let leader = self.datacenters.known_leader(datacenter);
        let has_detour =
            leader.is_some_and(|leader| self.datacenters.detour(leader.node).is_some());
        is_lost_here
            && !has_detour
            && 1 + self.peers.voters_that_lost(datacenter) >= self.peers.majority()
    }

    /// Records the time from an offer to its acceptance.
    pub(crate) fn on_dispatched(&mut self, now: Time, datacenter: &DatacenterId, took: Duration) {
        if let Some(leader) = self.datacenters.leader_of(datacenter) {
            self.datacenters.breakers.observe(now, &leader, true);
        }
        if let Some(record) = self.datacenters.records.get_mut(datacenter) {
            record.observed = Some(match record.observed {
                None => ObservedLatency { latency: took, samples: 1, measured_at: now },
                Some(previous) => ObservedLatency {
                    latency: (previous.latency * (SMOOTHING - 1) + took) / SMOOTHING,
                    samples: previous.samples.saturating_add(1),
                    measured_at: now,
                },
            });
        }
    }
}
