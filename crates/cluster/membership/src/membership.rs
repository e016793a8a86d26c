//! The state machine of the membership: probes, suspicions, deaths, and refutations.
//!
//! Every state change of a member passes through `set_phase`, which is also the only place that
//! reports it. Alarms only define when to check the state again, so outdated alarms have no effect.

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
use crate::health::Health;
use crate::io::{Event, Input, MemberState, MemberView, Output, Refusal};
use crate::limit::Limit;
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
const JUMP_MAX: u64 = 1 << 20;
const REFUTATIONS_MAX: usize = 5;
const REFUTATIONS_IN: Duration = Duration::from_secs(10);
const MOVES_MAX: usize = 5;
const MOVES_IN: Duration = Duration::from_secs(300);
/// Number of records in each probe and acknowledgment, to repair views that missed an update.
const SAMPLE: usize = 4;
/// Maximum number of datagrams in response to a join. The node learns the rest from samples.
const WELCOME_MAX: usize = 4;
/// Maximum number of unconfirmed and dead peers that are contacted per gossip period.
const CONTACTS_MAX: u32 = 5;
/// Initial interval between contacts to one peer. It doubles up to `CONTACT_LAST`.
const CONTACT_FIRST: Duration = Duration::from_secs(1);
const CONTACT_LAST: Duration = Duration::from_secs(5);
/// Interval between contacts to a long-silent or dead peer, which may return from a partition.
const CONTACT_RARELY: Duration = Duration::from_secs(30);
/// Gossip fanout of a node that has just stopped being isolated.
const REJOIN_FANOUT: usize = 16;
/// Minimum number of gossip rounds in which an update is sent.
const GOSSIP_ROUNDS: u32 = 10;
/// Minimum interval between notices to a node that uses an old incarnation.
const STALE_NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// A tick this late means that this node was paused, so missed responses are not held against
/// others.
const LATE: Duration = Duration::from_millis(200);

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
    since: Time,
    next_at: Time,
    tries: u32,
    is_warned: bool,
    /// Last time that gossip reported it as alive or suspect.
    mentioned: Time,
}

#[derive(Debug, Clone, Copy)]
struct Gone {
    has_left: bool,
    /// False if it was never confirmed, and so its end is not reported.
    is_reported: bool,
    until: Time,
    contact_at: Time,
}

impl Phase {
    const fn state(&self) -> MemberState {
        match self {
            Self::Unconfirmed(_) => MemberState::Unconfirmed,
            Self::Alive => MemberState::Alive,
            Self::Suspect(_) => MemberState::Suspect,
            Self::Gone(Gone { has_left: false, .. }) => MemberState::Dead,
            Self::Gone(Gone { has_left: true, .. }) => MemberState::Left,
        }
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
    moves: Limit,
    /// Earliest time of the next notice that it uses an old incarnation.
    next_stale_notice: Time,
}

/// A configured address.
#[derive(Debug, Clone, Copy)]
struct Peer {
    contact: Contact,
    /// The node that responded from this address.
    node: Option<NodeId>,
}

#[derive(Debug, Clone, Copy)]
struct Probe {
    target: NodeId,
    incarnation: Incarnation,
    reason: Reason,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    Turn,
    LinkClosed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Direct,
    Indirect,
}

/// An indirect probe on behalf of another member.
#[derive(Debug, Clone, Copy)]
struct Relay {
    requester: Identity,
    number: u64,
    target: NodeId,
    until: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Alarm {
    ProbePeriod,
    ProbeStage(u64),
    SuspicionEnds(NodeId),
    Gossip,
    Refute,
    ContactPeer(SocketAddr),
    ContactMember(NodeId),
    WarnPeer(SocketAddr),
    WarnMember(NodeId),
    Reap(NodeId),
    Gone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Here,
    Leaving,
    Away,
}

/// One node's view of its cluster.
#[derive(Debug)]
pub struct Membership {
    config: Config,
    random: SplitMix,
    incarnation: Incarnation,
    presence: Presence,
    health: Health,
    /// Time of the last datagram from any member.
    last_received: Time,
    members: BTreeMap<NodeId, Member>,
    /// The sorted IDs of alive and suspect members, for random selection in constant time.
    live: Vec<NodeId>,
    peers: BTreeMap<SocketAddr, Peer>,
    peer_changes: Limit,
    metadata: BTreeMap<NodeId, Versioned>,
    probes: BTreeMap<u64, Probe>,
    relays: BTreeMap<u64, Relay>,
    next_number: u64,
    /// The remaining probe targets of this round, in reverse order.
    probe_order: Vec<NodeId>,
    updates: Broadcasts<(NodeId, NodeId), Record>,
    metadata_updates: Broadcasts<NodeId, ()>,
    gossip_at: Option<Time>,
    /// Start of the current contact period, and the number of contacts in it.
    contacts: (Time, u32),
    sampled: NodeId,
    refutations: Limit,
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
        let first_probe = now + config.probe_period.mul_f64(random.unit());
        Self {
            incarnation,
            presence: Presence::Here,
            health: Health::default(),
            last_received: now,
            members: BTreeMap::new(),
            live: Vec::new(),
            peers: BTreeMap::new(),
            peer_changes: Limit::default(),
            metadata: BTreeMap::new(),
            probes: BTreeMap::new(),
            relays: BTreeMap::new(),
            // A random start, so that responses to probes from before a restart do not match.
            next_number: random.next_u64() >> 1,
            probe_order: Vec::new(),
            updates: Broadcasts::new(),
            metadata_updates: Broadcasts::new(),
            gossip_at: None,
            contacts: (now, 0),
            sampled: NodeId(0),
            refutations: Limit::default(),
            refute_above: Incarnation::NONE,
            alarms: [(first_probe, Alarm::ProbePeriod)].into(),
            outputs: [Output::StoreIncarnation(incarnation)].into(),
            config,
            random,
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.presence == Presence::Away {
            return;
        }
        self.note_lateness(now);
        match input {
            Input::Moved(address) => {
                // Members accept another address only with a higher incarnation.
                self.config.address = address;
                self.refute_above = self.refute_above.max(self.incarnation);
                self.refute(now);
            }
            Input::Peers(addresses) => self.on_peers(now, addresses),
            Input::Datagram { from, bytes } => self.on_datagram(now, from, &bytes),
            Input::LinkClosed { node } => self.probe(now, node, Reason::LinkClosed),
            Input::SetMetadata(metadata) => self.on_set_metadata(metadata),
            Input::Leave => self.on_leave(now),
            Input::Tick => self.on_tick(now),
        }
        self.plan_gossip(now);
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
        self.members.iter().map(|(&node, member)| MemberView {
            node,
            incarnation: member.incarnation,
            address: member.address,
            state: member.phase.state(),
        })
    }

    /// Looks up one of [`Self::members`].
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<MemberView> {
        self.members.get(&node).map(|member| MemberView {
            node,
            incarnation: member.incarnation,
            address: member.address,
            state: member.phase.state(),
        })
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
        let said = Versioned { incarnation: self.incarnation, version, metadata };
        self.metadata.insert(self.config.node, said);
        self.metadata_updates.insert(self.config.node, ());
    }

    /// Stores another node's metadata if it is newer than the known version.
    fn apply_metadata(&mut self, now: Time, node: NodeId, said: Versioned) {
        let is_own = node == self.config.node;
        let has_room = self.metadata.contains_key(&node) || self.metadata.len() < MEMBERS_MAX;
        let is_dead = !self.admits(node, said.incarnation);
        if is_own || is_dead || !has_room || !said.is_newer_than(self.metadata.get(&node)) {
            return;
        }
        if !self.members.contains_key(&node) {
            self.alarms.insert((now + self.config.reap_after, Alarm::Reap(node)));
        }
        self.metadata.insert(node, said.clone());
        self.metadata_updates.insert(node, ());
        self.outputs.push_back(Output::Metadata { node, said });
    }

    fn on_leave(&mut self, now: Time) {
        if self.presence != Presence::Here {
            return;
        }
        self.presence = Presence::Leaving;
        let record = Record { subject: self.identity(), belief: Belief::Left };
        self.broadcast(&record);
        self.gossip(self.config.gossip_fanout);
        self.alarms.insert((now + self.config.leave_for, Alarm::Gone));
    }

    fn on_tick(&mut self, now: Time) {
        while let Some(&(due, alarm)) = self.alarms.first()
            && due <= now
        {
            self.alarms.pop_first();
            match alarm {
                Alarm::ProbePeriod => self.on_probe_period(now),
                Alarm::ProbeStage(number) => self.on_probe_stage(now, number),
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
                Alarm::Gone => {
                    self.presence = Presence::Away;
                    self.alarms.clear();
                    self.outputs.push_back(Output::Event(Event::LeaveAnnounced));
                }
            }
        }
    }

    fn live_address(&self, node: NodeId) -> Option<SocketAddr> {
        let member = self.members.get(&node)?;
        matches!(member.phase, Phase::Alive | Phase::Suspect(_)).then_some(member.address)
    }

    fn bounds(&self) -> Bounds {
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

    const fn take_number(&mut self) -> u64 {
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
    let belief = match &member.phase {
        Phase::Unconfirmed(_) => return None,
        Phase::Alive => Belief::Alive,
        Phase::Suspect(suspicion) => Belief::Suspect { accuser: suspicion.accuser() },
        Phase::Gone(Gone { has_left: false, .. }) => Belief::Dead,
        Phase::Gone(Gone { has_left: true, .. }) => Belief::Left,
    };
    let (incarnation, address) = (member.incarnation, member.address);
    Some(Record { subject: Identity { node, incarnation, address }, belief })
}

/// A random index below `len`, or 0 if `len` is 0.
fn below(random: &mut SplitMix, len: usize) -> usize {
    usize::try_from(random.below(len as u64)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
