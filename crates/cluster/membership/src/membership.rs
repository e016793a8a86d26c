//! The state machine of the membership: probes, suspicions, deaths, and refutations.
//!
//! | From | Event | To |
//! |---|---|---|
//! | unknown | Gossip reports the node as alive or suspect. | `Unconfirmed` |
//! | unknown, `Unconfirmed` | A datagram from the node arrives. | `Alive` |
//! | `Alive` | A probe fails, here or on another member. | `Suspect` |
//! | `Suspect` | The node refutes the suspicion with a higher incarnation. | `Alive` |
//! | `Suspect` | The suspicion times out. | `Gone` |
//! | any known | Gossip reports that the node is dead or has left. | `Gone` |
//! | `Gone` | A datagram from a higher incarnation arrives. | `Alive` |
//! | `Gone` | Gossip reports a higher incarnation as alive or suspect. | `Unconfirmed` |
//! | `Gone`, `Unconfirmed` | The retention time ends. | unknown |
//!
//! Every state change of a member passes through `set_phase`, which is also the only place that
//! reports it. Alarms only define when to check the state again, so outdated alarms have no effect.
//!
//! An *incarnation* is a counter that a node raises when it starts, and to *refute* a claim that it
//! is suspect or dead.

mod contacts;
mod probes;
mod receive;
mod records;
mod send;

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use hyperscale_model::{Incarnation, NodeId, SplitMix, Time, Version};

use crate::broadcasts::Broadcasts;
use crate::config::Config;
use crate::datagram::{Belief, Identity, Record};
use crate::health::LocalHealth;
use crate::io::{Event, Input, MemberState, MemberView, Output, Refusal};
use crate::limit::RateLimiter;
use crate::metadata::{Metadata, Versioned};
use crate::suspicion::{Bounds, Suspicion};

/// Maximum number of known nodes.
const MEMBERS_MAX: usize = 4_096;
/// Maximum number of configured peers.
const PEERS_MAX: usize = 64;
/// Maximum number of concurrent probes: the periodic one, and those after closed links.
const PROBES_MAX: usize = 16;
/// Maximum number of concurrent indirect probes for other members.
const RELAYS_MAX: usize = 64;
/// Largest plausible jump of an incarnation: at the highest rate of refutations it would take three
/// weeks.
const INCARNATION_JUMP_MAX: u64 = 1 << 20;
/// Maximum number of times that this node raises its incarnation within `REFUTATIONS_WINDOW`.
const REFUTATIONS_MAX: usize = 5;
const REFUTATIONS_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of changes of a member's address, or of the peers, within `MOVES_WINDOW`.
const MOVES_MAX: usize = 5;
const MOVES_WINDOW: Duration = Duration::from_secs(300);
/// Number of records in each probe and acknowledgment, to repair views that missed an update.
const SAMPLE_RECORDS: usize = 4;
/// Maximum number of datagrams in response to a join. The node learns the rest from samples.
const WELCOME_MAX: usize = 4;
/// Maximum number of unconfirmed and dead peers that are contacted per gossip period.
const CONTACTS_MAX: u32 = 5;
/// Initial interval between contacts to one peer. It doubles up to `CONTACT_BACKOFF_MAX`.
const CONTACT_BACKOFF_MIN: Duration = Duration::from_secs(1);
const CONTACT_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Interval between contacts to a long-silent or dead peer, which may return from a partition.
const RARE_CONTACT_INTERVAL: Duration = Duration::from_secs(30);
/// Gossip fanout of a node that has just stopped being isolated.
const REJOIN_FANOUT: usize = 16;
/// Minimum number of gossip rounds in which an update is sent.
const GOSSIP_ROUNDS: u32 = 10;
/// Minimum interval between notices to a node that uses an old incarnation.
const STALE_NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// A tick this late means that this node was paused, so missed responses are not held against
/// others.
const PAUSE_THRESHOLD: Duration = Duration::from_millis(200);

fn can_be_reached(address: SocketAddr) -> bool {
    !address.ip().is_unspecified() && address.port() != 0
}

/// A [`MemberState`] with its timers and other data.
#[derive(Debug, Clone)]
enum Phase {
    Unconfirmed(Contact),
    Alive,
    Suspect(Suspicion),
    Gone(Gone),
}

/// Retry state for reaching a peer.
#[derive(Debug, Clone, Copy)]
struct Contact {
    /// Time at which this node began to contact the peer.
    since: Time,
    next_at: Time,
    tries: u32,
    /// Whether [`Event::Silent`] was emitted for the peer.
    is_warned: bool,
    /// Last time that gossip reported it as alive or suspect.
    mentioned_at: Time,
}

/// Limits the contacts to unconfirmed and dead peers to `CONTACTS_MAX` per gossip period.
#[derive(Debug, Clone, Copy)]
struct ContactPermits {
    period_start: Time,
    used: u32,
}

/// A member whose incarnation has ended. It is remembered, so that its messages can be refused.
#[derive(Debug, Clone, Copy)]
struct Gone {
    departure: Departure,
    /// False if it was never confirmed, and so its end is not reported.
    is_reported: bool,
    reap_at: Time,
    /// Time of the next ping, in case a dead member was only cut off by a partition.
    contact_at: Time,
}

/// How an incarnation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departure {
    Died,
    Left,
}

impl Phase {
    const fn state(&self) -> MemberState {
        match self {
            Self::Unconfirmed(_) => MemberState::Unconfirmed,
            Self::Alive => MemberState::Alive,
            Self::Suspect(_) => MemberState::Suspect,
            Self::Gone(Gone { departure: Departure::Died, .. }) => MemberState::Dead,
            Self::Gone(Gone { departure: Departure::Left, .. }) => MemberState::Left,
        }
    }

    /// What gossip says about a member that enters this phase.
    const fn belief(&self) -> Belief {
        match self {
            Self::Unconfirmed(_) | Self::Alive => Belief::Alive,
            Self::Suspect(suspicion) => Belief::Suspect { accuser: suspicion.accuser() },
            Self::Gone(Gone { departure: Departure::Died, .. }) => Belief::Dead,
            Self::Gone(Gone { departure: Departure::Left, .. }) => Belief::Left,
        }
    }

    /// Whether the member is probed and receives gossip.
    const fn is_live(&self) -> bool {
        matches!(self, Self::Alive | Self::Suspect(_))
    }

    /// Whether the driver is notified when a member enters this phase, or is reaped in it.
    const fn is_reported(&self) -> bool {
        !matches!(self, Self::Gone(Gone { is_reported: false, .. }))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Member {
    incarnation: Incarnation,
    address: SocketAddr,
    phase: Phase,
    /// Version of this node's metadata that the member has, according to its last datagram.
    held_version: Option<(Incarnation, Version)>,
    /// The highest incarnation that is dead or has left.
    ended: Incarnation,
    /// Limits the changes of its address.
    moves: RateLimiter,
    /// Earliest time of the next notice that it uses an old incarnation.
    next_stale_notice: Time,
}

impl Member {
    const fn identity(&self, node: NodeId) -> Identity {
        Identity { node, incarnation: self.incarnation, address: self.address }
    }

    const fn view(&self, node: NodeId) -> MemberView {
        MemberView {
            node,
            incarnation: self.incarnation,
            address: self.address,
            state: self.phase.state(),
        }
    }
}

/// A configured address.
#[derive(Debug, Clone, Copy)]
struct Peer {
    contact: Contact,
    /// The node that responded from this address.
    node: Option<NodeId>,
}

/// A probe of this node that waits for its acknowledgment.
#[derive(Debug, Clone, Copy)]
struct Probe {
    target: NodeId,
    incarnation: Incarnation,
    reason: ProbeReason,
    stage: ProbeStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProbeReason {
    Periodic,
    LinkClosed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProbeStage {
    Direct,
    Indirect,
}

/// An indirect probe on behalf of another member.
#[derive(Debug, Clone, Copy)]
struct Relay {
    requester: Identity,
    /// The requester's number for the probe.
    number: u64,
    target: NodeId,
    until: Time,
}

/// A timer. Timers that are due at the same time fire in the order of these variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Alarm {
    ProbePeriod,
    ProbeTimeout(u64),
    SuspicionEnds(NodeId),
    Gossip,
    Refute,
    ContactPeer(SocketAddr),
    ContactMember(NodeId),
    WarnPeer(SocketAddr),
    WarnMember(NodeId),
    Reap(NodeId),
    LeaveEnds,
}

/// This node's own participation in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Active,
    /// It announces that it leaves, and refutes nothing.
    Leaving,
    /// It ignores all inputs.
    Left,
}

/// One node's view of its cluster.
#[derive(Debug)]
pub struct Membership {
    config: Config,
    random: SplitMix,
    incarnation: Incarnation,
    presence: Presence,
    health: LocalHealth,
    /// Time of the last datagram from any member.
    last_received: Time,

    members: BTreeMap<NodeId, Member>,
    /// The sorted IDs of alive and suspect members, for random selection in constant time.
    live: Vec<NodeId>,
    peers: BTreeMap<SocketAddr, Peer>,
    peer_changes: RateLimiter,
    metadata: BTreeMap<NodeId, Versioned>,

    /// Probes and relays are keyed by the number of their ping.
    probes: BTreeMap<u64, Probe>,
    relays: BTreeMap<u64, Relay>,
    next_number: u64,
    /// The remaining probe targets of this round, in reverse order.
    probe_order: Vec<NodeId>,

    /// Records to gossip, by subject and accuser. Without an accuser, the subject is repeated.
    updates: Broadcasts<(NodeId, NodeId), Record>,
    metadata_updates: Broadcasts<NodeId, ()>,
    gossip_at: Option<Time>,
    contact_permits: ContactPermits,
    /// The member after which the next sample of records begins.
    last_sampled: NodeId,

    refutations: RateLimiter,
    /// The next refutation must use a higher incarnation than this.
    refute_above: Incarnation,

    alarms: BTreeSet<(Time, Alarm)>,
    outputs: VecDeque<Output>,
}

impl Membership {
    /// Creates a member without peers, in a new incarnation. The first output stores that.
    #[must_use]
    pub fn new(config: Config, now: Time, seed: u64) -> Self {
        let mut random = SplitMix::new(seed);
        let incarnation = config.stored_incarnation.next();
        // The random offset keeps nodes that start together from probing at the same time.
        let first_probe = now + config.probe_period.mul_f64(random.unit());

        Self {
            incarnation,
            presence: Presence::Active,
            health: LocalHealth::default(),
            last_received: now,

            members: BTreeMap::new(),
            live: Vec::new(),
            peers: BTreeMap::new(),
            peer_changes: RateLimiter::default(),
            metadata: BTreeMap::new(),

            probes: BTreeMap::new(),
            relays: BTreeMap::new(),
            // A random start, so that responses to probes from before a restart do not match.
            next_number: random.next_u64() >> 1,
            probe_order: Vec::new(),

            updates: Broadcasts::new(),
            metadata_updates: Broadcasts::new(),
            gossip_at: None,
            contact_permits: ContactPermits { period_start: now, used: 0 },
            last_sampled: NodeId(0),

            refutations: RateLimiter::default(),
            refute_above: Incarnation::NONE,
            alarms: [(first_probe, Alarm::ProbePeriod)].into(),
            outputs: [Output::StoreIncarnation(incarnation)].into(),
            config,
            random,
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.presence == Presence::Left {
            return;
        }

        self.recover_from_pause(now);
        match input {
            Input::Moved(address) => {
                // Members accept another address only with a higher incarnation.
                self.config.address = address;
                self.refute_above = self.refute_above.max(self.incarnation);
                self.refute(now);
            }
            Input::Peers(addresses) => self.on_peers(now, addresses),
            Input::Datagram { from, bytes } => self.on_datagram(now, from, &bytes),
            Input::LinkClosed { node } => self.probe(now, node, ProbeReason::LinkClosed),
            Input::SetMetadata(metadata) => self.on_set_metadata(metadata),
            Input::Leave => self.on_leave(now),
            Input::Tick => self.on_tick(now),
        }
        self.schedule_gossip(now);
    }

    /// Time of the next [`Input::Tick`]; `None` once this node has left.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.alarms.first().map(|&(at, _)| at)
    }

    /// Removes the pending outputs, which the driver must carry out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> + use<> {
        std::mem::take(&mut self.outputs).into_iter()
    }

    /// The current incarnation of this node, which each refutation raises.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// All known nodes except this one, including dead ones that are not reaped yet.
    pub fn members(&self) -> impl Iterator<Item = MemberView> {
        self.members.iter().map(|(&node, member)| member.view(node))
    }

    /// Looks up one of [`Self::members`].
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<MemberView> {
        self.members.get(&node).map(|member| member.view(node))
    }

    /// The newest metadata of a node, this one included.
    #[must_use]
    pub fn metadata(&self, node: NodeId) -> Option<&Versioned> {
        self.metadata.get(&node)
    }

    /// Whether to accept messages on a link from this incarnation of a node: only if it has not
    /// ended. A link carries the incarnation at its start; the node may have refuted since.
    #[must_use]
    pub fn admits(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.members.get(&node).is_none_or(|member| incarnation > member.ended)
    }

    fn on_set_metadata(&mut self, metadata: Metadata) {
        let held = self.metadata.get(&self.config.node);
        let version = match held {
            Some(held) if held.incarnation == self.incarnation => held.version.next(),
            _ => Version(1),
        };

        let update = Versioned { incarnation: self.incarnation, version, metadata };
        self.metadata.insert(self.config.node, update);
        self.metadata_updates.insert(self.config.node, ());
    }

    /// Stores another node's metadata if it is newer than the known version.
    fn apply_metadata(&mut self, now: Time, node: NodeId, update: Versioned) {
        let is_own = node == self.config.node;
        let has_room = self.metadata.contains_key(&node) || self.metadata.len() < MEMBERS_MAX;
        let is_dead = !self.admits(node, update.incarnation);
        if is_own || is_dead || !has_room || !update.is_newer_than(self.metadata.get(&node)) {
            return;
        }

        // Metadata can arrive before its node is known. It must expire if the node never appears.
        if !self.members.contains_key(&node) {
            self.alarms.insert((now + self.config.reap_after, Alarm::Reap(node)));
        }

        self.metadata.insert(node, update.clone());
        self.metadata_updates.insert(node, ());
        self.outputs.push_back(Output::Metadata { node, update });
    }

    fn on_leave(&mut self, now: Time) {
        if self.presence != Presence::Active {
            return;
        }

        self.presence = Presence::Leaving;
        let record = Record { subject: self.identity(), belief: Belief::Left };
        self.broadcast(&record);
        self.gossip(self.config.gossip_fanout);
        self.alarms.insert((now + self.config.leave_for, Alarm::LeaveEnds));
    }

    fn on_tick(&mut self, now: Time) {
        while let Some(&(due, alarm)) = self.alarms.first()
            && due <= now
        {
            self.alarms.pop_first();
            self.on_alarm(now, alarm);
        }
    }

    fn on_alarm(&mut self, now: Time, alarm: Alarm) {
        match alarm {
            Alarm::ProbePeriod => self.on_probe_period(now),
            Alarm::ProbeTimeout(number) => self.on_probe_timeout(now, number),
            Alarm::SuspicionEnds(node) => self.on_suspicion_ends(now, node),
            Alarm::Gossip => {
                self.gossip_at = None;
                self.gossip(self.config.gossip_fanout);
            }
            Alarm::Refute => self.refute(now),
            Alarm::ContactPeer(address) => self.contact_peer(now, address),
            Alarm::ContactMember(node) => self.contact_member(now, node),
            Alarm::WarnPeer(address) => self.warn_of_peer(now, address),
            Alarm::WarnMember(node) => self.warn_of_member(now, node),
            Alarm::Reap(node) => self.reap(now, node),
            Alarm::LeaveEnds => {
                self.presence = Presence::Left;
                self.alarms.clear();
                self.outputs.push_back(Output::Event(Event::LeaveAnnounced));
            }
        }
    }

    fn live_address(&self, node: NodeId) -> Option<SocketAddr> {
        let member = self.members.get(&node)?;
        member.phase.is_live().then_some(member.address)
    }

    fn suspicion_bounds(&self) -> Bounds {
        Bounds {
            longest: self.health.stretch(self.config.suspicion_base),
            base: self.config.suspicion_base,
            shortest: self.config.suspicion_min,
            cap: self.config.suspicion_max,
        }
    }

    const fn identity(&self) -> Identity {
        Identity {
            node: self.config.node,
            incarnation: self.incarnation,
            address: self.config.address,
        }
    }

    const fn next_ping_number(&mut self) -> u64 {
        self.next_number = self.next_number.wrapping_add(1);
        self.next_number
    }

    fn refuse(&mut self, node: NodeId, reason: Refusal) {
        self.outputs.push_back(Output::Event(Event::Refused { node, reason }));
    }

    fn refuse_peers(&mut self, count: usize, reason: Refusal) {
        self.outputs.push_back(Output::Event(Event::PeersRefused { count, reason }));
    }
}

/// The record to gossip about a member; `None` if it is unconfirmed.
fn record_of(node: NodeId, member: &Member) -> Option<Record> {
    if matches!(member.phase, Phase::Unconfirmed(_)) {
        return None;
    }
    Some(Record { subject: member.identity(node), belief: member.phase.belief() })
}

/// A random index below `len`, or 0 if `len` is 0.
fn random_index(random: &mut SplitMix, len: usize) -> usize {
    usize::try_from(random.below(len as u64)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
