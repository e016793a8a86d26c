//! Tests of the consensus library: whole clusters under faults, in virtual time.
//!
//! Short by default. To run many seeds, or to replay one:
//! `HYPERSCALE_TRIAL_SEEDS=0..2000 cargo test --profile sweeps -p hyperscale-ledger --test it -- --nocapture`

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_ledger::{
    Freshness, Input, Ledger, LedgerConfig, MemoryStore, Output, Recovered, Store, Write,
};
use hyperscale_model::{Electorate, ElectorateChange, NodeId, ProposalId, SplitMix, Time};

use crate::sweep;

/// A disk that outlives its node.
#[derive(Clone, Default)]
struct Disk(Rc<RefCell<MemoryStore>>);

impl Store for Disk {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.0.borrow_mut().recover()
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.0.borrow_mut().write(batch)
    }
}

struct Member {
    disk: Disk,
    ledger: Option<Ledger>,
    /// The entries that the node has applied since its last start, by index.
    applied: BTreeMap<u64, Vec<u8>>,
    last_applied: u64,
}

/// A message in flight: arrival time, sequence number, sender, receiver, bytes.
type Flight = (Time, u64, u64, u64, Vec<u8>);

struct World {
    random: SplitMix,
    now: Time,
    members: BTreeMap<u64, Member>,
    flying: BinaryHeap<Reverse<Flight>>,
    order: u64,
    cuts: BTreeSet<(u64, u64)>,
    is_faulty: bool,
    /// The one log that all must agree with.
    truth: BTreeMap<u64, Vec<u8>>,
    acknowledged: BTreeSet<Vec<u8>>,
    /// The last electorate that each node reported.
    electorates: BTreeMap<u64, Electorate>,
    /// The last leadership state that each node reported.
    leads: BTreeMap<u64, bool>,
    proposed: u64,
    dropped: u64,
    trace: DefaultHasher,
    seed: u64,
}

impl World {
    fn new(seed: u64, nodes: u64) -> Self {
        let mut world = Self {
            random: SplitMix::new(seed),
            now: Time::ZERO,
            members: BTreeMap::new(),
            flying: BinaryHeap::new(),
            order: 0,
            cuts: BTreeSet::new(),
            is_faulty: false,
            truth: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            electorates: BTreeMap::new(),
            leads: BTreeMap::new(),
            proposed: 0,
            dropped: 0,
            trace: DefaultHasher::new(),
            seed,
        };
        for id in 1..=nodes {
            let disk = Disk::default();
            let member = Member { disk, ledger: None, applied: BTreeMap::new(), last_applied: 0 };
            world.members.insert(id, member);
            world.start(id);
        }
        world.input(1, Input::Bootstrap { voters: vec![NodeId(1)] });
        world
    }

    fn start(&mut self, id: u64) {
        let boot_id = self.random.next_u64();
        let mut config = LedgerConfig::new(NodeId(id));
        config.snapshot_after = 200;
        let now = self.now;
        let Some(member) = self.members.get_mut(&id) else { return };
        // A restart loses the applied state; the log or a snapshot restores it.
        (member.applied, member.last_applied) = (BTreeMap::new(), 0);
        let opened = Ledger::open(config, Box::new(member.disk.clone()), boot_id, now);
        member.ledger = Some(opened.unwrap());
        self.drain(id);
    }

    fn input(&mut self, id: u64, input: Input) {
        let now = self.now;
        if let Some(ledger) = self.members.get_mut(&id).and_then(|member| member.ledger.as_mut()) {
            ledger.handle(now, input);
            self.drain(id);
        }
    }

    fn drain(&mut self, id: u64) {
        loop {
            let Some(member) = self.members.get_mut(&id) else { return };
            let Some(ledger) = member.ledger.as_mut() else { return };
            let outputs: Vec<Output> = ledger.drain().collect();
            if outputs.is_empty() {
                return;
            }
            for output in outputs {
                (self.now, id).hash(&mut self.trace);
                format!("{output:?}").hash(&mut self.trace);
                self.output(id, output);
            }
        }
    }

    fn output(&mut self, id: u64, output: Output) {
        match output {
            Output::Send { to, message } => self.send(id, to.0, message),
            Output::Committed { index, entry, proposal } => {
                let seed = self.seed;
                let known = self.truth.entry(index).or_insert_with(|| entry.clone());
                assert_eq!(
                    *known,
                    entry,
                    "INV-1: node {id} applied another entry {index}; {}",
                    replay(seed)
                );
                let Some(member) = self.members.get_mut(&id) else { return };
                assert!(
                    index > member.last_applied,
                    "INV-1: node {id} applied {index} after {}; {}",
                    member.last_applied,
                    replay(seed)
                );
                member.last_applied = index;
                member.applied.insert(index, entry.clone());
                if proposal.is_some() {
                    self.acknowledged.insert(entry);
                }
            }
            Output::TakeSnapshot { .. } => {
                let applied = self.members.get(&id).map(|member| member.applied.clone());
                let text: Vec<(u64, Vec<u8>)> = applied.unwrap_or_default().into_iter().collect();
                let mut snapshot = Vec::new();
                for (index, entry) in text {
                    snapshot.extend(index.to_be_bytes());
                    snapshot.extend(u32::try_from(entry.len()).unwrap().to_be_bytes());
                    snapshot.extend(entry);
                }
                self.input(id, Input::Snapshot { snapshot });
            }
            Output::Restored { snapshot } => {
                let mut applied = BTreeMap::new();
                let mut rest = snapshot.as_slice();
                while let Some((index, after)) = rest.split_first_chunk::<8>() {
                    let (len, after) = after.split_first_chunk::<4>().unwrap();
                    let (entry, after) = after.split_at(u32::from_be_bytes(*len) as usize);
                    applied.insert(u64::from_be_bytes(*index), entry.to_vec());
                    rest = after;
                }
                for (index, entry) in &applied {
                    assert_eq!(self.truth.get(index), Some(entry), "INV-1: snapshot of {id}");
                }
                let Some(member) = self.members.get_mut(&id) else { return };
                let last = applied.keys().next_back().copied().unwrap_or(0);
                member.last_applied = member.last_applied.max(last);
                member.applied = applied;
            }
            Output::Leadership { leads, .. } => {
                self.leads.insert(id, leads);
            }
            Output::Refused { .. } | Output::Confirmed { .. } => {}
            Output::Electorate(electorate) => {
                self.electorates.insert(id, electorate);
            }
            Output::Dropped { error, .. } => panic!("all messages are readable here: {error}"),
            Output::Failed { error } => panic!("the store cannot fail here: {error}"),
        }
    }

    fn send(&mut self, from: u64, to: u64, message: Vec<u8>) {
        let is_cut = self.cuts.contains(&(from, to));
        if is_cut || (self.is_faulty && self.random.chance(0.05)) {
            self.dropped += 1;
            return;
        }
        let copies = if self.is_faulty && self.random.chance(0.05) { 2 } else { 1 };
        for _ in 0..copies {
            let spread = if self.is_faulty && self.random.chance(0.1) { 200 } else { 20 };
            let delay = Duration::from_micros(1_000 + self.random.below(spread * 1_000));
            self.order += 1;
            let arrival = (self.now + delay, self.order, from, to, message.clone());
            self.flying.push(Reverse(arrival));
        }
    }

    /// Runs all ticks and deliveries that are due until `end`.
    fn run_until(&mut self, end: Time) {
        loop {
            let deadlines = self
                .members
                .iter()
                .filter_map(|(&id, member)| Some((member.ledger.as_ref()?.next_deadline()?, id)));
            let tick = deadlines.min();
            let arrival = self.flying.peek().map(|next| next.0.0);
            let Some(next) = [tick.map(|(at, _)| at), arrival].into_iter().flatten().min() else {
                break;
            };
            if next > end {
                break;
            }
            self.now = self.now.max(next);
            if arrival.is_some_and(|at| at <= next) {
                if let Some(Reverse((_, _, from, to, message))) = self.flying.pop() {
                    self.input(to, Input::Peer { from: NodeId(from), message });
                }
            } else if let Some((_, id)) = tick {
                self.input(id, Input::Tick);
            }
        }
        self.now = end;
    }

    fn leader(&self) -> Option<u64> {
        let leads = |member: &Member| {
            member.ledger.as_ref().is_some_and(|ledger| {
                let status = ledger.status();
                status.leader.is_some_and(|leader| {
                    self.members.get(&leader.0).is_some_and(|m| std::ptr::eq(m, member))
                })
            })
        };
        let best = self.members.iter().filter(|(_, member)| leads(member));
        best.max_by_key(|(_, m)| m.ledger.as_ref().map_or(0, |l| l.status().term))
            .map(|(&id, _)| id)
    }

    fn propose(&mut self) {
        self.proposed += 1;
        let entry = format!("entry {}", self.proposed).into_bytes();
        let proposal = ProposalId(self.proposed);
        let alive: Vec<u64> =
            self.members.iter().filter(|(_, m)| m.ledger.is_some()).map(|(&id, _)| id).collect();
        let any = usize::try_from(self.random.below(alive.len() as u64)).unwrap();
        // All nodes may be down.
        if let Some(to) = self.leader().or_else(|| alive.get(any).copied()) {
            self.input(to, Input::Propose { proposal, entry });
        }
    }

    fn fault(&mut self, nodes: u64) {
        let id = 1 + self.random.below(nodes);
        let other = 1 + self.random.below(nodes);
        match self.random.below(8) {
            0 => {
                if let Some(member) = self.members.get_mut(&id) {
                    member.ledger = None;
                }
            }
            1 | 2 => {
                if self.members.get(&id).is_some_and(|member| member.ledger.is_none()) {
                    self.start(id);
                }
            }
            3 => drop(self.cuts.insert((id, other))),
            4 => {
                for peer in 1..=nodes {
                    self.cuts.extend([(id, peer), (peer, id)]);
                }
            }
            5 | 6 => self.cuts.clear(),
            _ => self.input(id, Input::Compact),
        }
    }
}

fn replay(seed: u64) -> String {
    format!(
        "HYPERSCALE_TRIAL_SEEDS={seed}..{} cargo test --profile sweeps -p hyperscale-ledger --test it",
        seed + 1
    )
}

/// A cluster that has grown from one voter to `nodes`.
fn grown(seed: u64, nodes: u64) -> World {
    let mut world = World::new(seed, nodes);
    world.run_until(Time::from_millis(200));
    for learner in 2..=nodes {
        world.input(1, Input::Change(ElectorateChange::AddLearner(NodeId(learner))));
        let later = world.now + Duration::from_millis(300);
        world.run_until(later);
    }
    world.input(1, Input::Change(ElectorateChange::SetVoters((1..=nodes).map(NodeId).collect())));
    world
}

/// One run: growth, faults, recovery. Returns the trace's hash and the number of dropped messages.
fn trial(seed: u64) -> (u64, u64) {
    let nodes = 3 + seed % 2 * 2;
    let mut world = grown(seed, nodes);
    world.run_until(Time::from_secs(3));
    world.is_faulty = true;
    for step in 0..120u64 {
        if world.random.chance(0.25) {
            world.fault(nodes);
        }
        world.propose();
        world.run_until(Time::from_millis(3_000 + (step + 1) * 100));
    }
    world.is_faulty = false;
    world.cuts.clear();
    for id in 1..=nodes {
        if world.members.get(&id).is_some_and(|member| member.ledger.is_none()) {
            world.start(id);
        }
    }
    world.run_until(Time::from_secs(20));
    let before = world.truth.len();
    for step in 0..20u64 {
        world.propose();
        world.run_until(Time::from_millis(20_000 + (step + 1) * 100));
    }
    let replay = replay(seed);
    assert!(world.truth.len() >= before + 15, "no progress in the calm; {replay}");
    let committed: BTreeSet<&Vec<u8>> = world.truth.values().collect();
    for entry in &world.acknowledged {
        assert!(committed.contains(entry), "INV-12: an acknowledged entry is lost; {replay}");
    }
    let last = world.truth.keys().next_back().copied().unwrap_or(0);
    for (id, member) in &world.members {
        assert_eq!(member.last_applied, last, "node {id} has not caught up; {replay}");
        let all: BTreeMap<u64, Vec<u8>> = world.truth.clone();
        assert_eq!(member.applied, all, "node {id} holds another log; {replay}");
    }
    (world.trace.finish(), world.dropped)
}

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("HYPERSCALE_TRIAL_SEEDS") else { return default };
    let (from, to) = text.split_once("..").expect("HYPERSCALE_TRIAL_SEEDS is FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[test]
fn ldr_01_ledgers_agree_under_faults() {
    let seeds = seeds(sweep(6));
    let (count, start) = (seeds.end - seeds.start, std::time::Instant::now());

    let dropped: u64 = seeds.map(|seed| trial(seed).1).sum();

    assert!(dropped > 0, "the faults must have happened");
    let speed = 22.0 * count as f64 / start.elapsed().as_secs_f64();
    println!("seeds={count} violations=0 virtual_seconds_per_second={speed:.0}");
}

#[test]
fn a_node_is_current_only_with_a_leader_and_all_committed_entries() {
    let mut world = grown(1, 3);
    world.run_until(Time::from_secs(3));
    let standing =
        |world: &World, id| world.members[&id].ledger.as_ref().unwrap().freshness(world.now);
    assert_eq!([1, 2, 3].map(|id| standing(&world, id)), [Freshness::Current; 3]);
    world.members.get_mut(&3).unwrap().ledger = None;
    (0..150).for_each(|_| world.propose());
    world.run_until(Time::from_secs(5));

    world.start(3);
    let mut seen = vec![standing(&world, 3)];
    while seen.last() != Some(&Freshness::Current) {
        assert!(world.now < Time::from_secs(10), "it never catches up");
        world.run_until(world.now + Duration::from_millis(1));
        seen.push(standing(&world, 3));
    }

    seen.dedup();
    assert_eq!(seen, [Freshness::Leaderless, Freshness::Behind, Freshness::Current]);
    assert_eq!(world.members[&3].applied, world.truth);
    world.cuts.extend([(1, 2), (1, 3), (2, 3), (3, 2)]);
    world.run_until(world.now + Duration::from_secs(3));
    assert_eq!([1, 2, 3].map(|id| standing(&world, id)), [Freshness::Leaderless; 3]);
}

/// The leader is killed repeatedly. Each time, a successor is elected after the minimum election
/// timeout and within the maximum.
#[test]
fn ldr_02_a_killed_leader_has_a_successor_within_the_settings() {
    let config = LedgerConfig::new(NodeId(1));
    for seed in sweep(10) {
        let mut world = grown(seed, 3);
        world.run_until(Time::from_secs(3));
        for _ in 0..5 {
            let leader = world.leader().unwrap();
            world.members.get_mut(&leader).unwrap().ledger = None;
            let killed = world.now;
            let successor = loop {
                let next = world.now + Duration::from_millis(10);
                world.run_until(next);
                if let Some(next) = world.leader() {
                    break next;
                }
            };
            let silence = world.now.since(killed);
            // Its last message may be a heartbeat interval old, and votes take a round trip.
            assert!(silence + config.heartbeat >= config.election, "{silence:?}; seed {seed}");
            assert!(
                silence <= config.election * 2 + config.heartbeat,
                "{silence:?} from {leader} to {successor}; seed {seed}"
            );
            world.start(leader);
            let calm = world.now + Duration::from_secs(3);
            world.run_until(calm);
            assert_eq!(world.leader(), Some(successor), "a returning node forces no election");
        }
    }
}

/// A node is lost with its disk. A new one joins as a learner, catches up by a snapshot, replaces
/// it as a voter, and then forms a majority with the only remaining original node.
#[test]
fn a_node_with_an_empty_disk_takes_the_place_of_one_that_is_lost() {
    for seed in sweep(5) {
        let mut world = grown(seed, 3);
        world.run_until(Time::from_secs(3));
        // Enough for a snapshot.
        for step in 0..300 {
            world.propose();
            world.run_until(Time::from_millis(3_000 + step * 10));
        }
        let leader = world.leader().unwrap();
        let [lost, kept] = [1, 2, 3].into_iter().filter(|id| *id != leader).collect::<Vec<_>>()[..]
        else {
            panic!("three nodes")
        };
        world.members.get_mut(&lost).unwrap().ledger = None;
        let disk = Disk::default();
        let fresh = Member { disk, ledger: None, applied: BTreeMap::new(), last_applied: 0 };
        world.members.insert(4, fresh);
        world.start(4);
        world.input(leader, Input::Change(ElectorateChange::AddLearner(NodeId(4))));
        world.run_until(Time::from_secs(8));
        let electorate = world.electorates[&leader].clone();
        assert_eq!(electorate.learners, BTreeMap::from([(NodeId(4), true)]), "seed {seed}");

        let voters = [leader, kept, 4].map(NodeId).into();
        world.input(leader, Input::Change(ElectorateChange::SetVoters(voters)));
        world.run_until(Time::from_secs(10));
        world.members.get_mut(&leader).unwrap().ledger = None;
        world.run_until(Time::from_secs(14));
        let before = world.truth.len();
        for step in 0..10 {
            world.propose();
            world.run_until(Time::from_millis(14_000 + step * 100));
        }
        world.run_until(Time::from_secs(16));

        assert_eq!(world.truth.len(), before + 10, "two of three commit; seed {seed}");
        let committed: BTreeSet<&Vec<u8>> = world.truth.values().collect();
        assert!(world.acknowledged.iter().all(|entry| committed.contains(entry)));
        assert_eq!(
            world.members[&4].applied, world.truth,
            "the new one has everything; seed {seed}"
        );
    }
}

/// The leader's management of the electorate: removed nodes lose their vote, learners that have
/// caught up replace them, and new nodes become learners.
#[cfg(feature = "slow-tests")]
fn review(world: &mut World, out: &BTreeSet<NodeId>) {
    let leads = |id: &&u64| world.leads.get(id) == Some(&true);
    let alive = world.members.iter().filter(|(_, member)| member.ledger.is_some());
    let alive: Vec<u64> = alive.map(|(&id, _)| id).collect();
    let Some(&leader) = alive.iter().find(leads) else { return };
    let Some(Electorate { voters, learners, is_changing, .. }) =
        world.electorates.get(&leader).cloned()
    else {
        return;
    };
    let mut wanted: BTreeSet<NodeId> = voters.difference(out).copied().collect();
    let caught_up = learners.iter().filter(|(node, is)| **is && !out.contains(node));
    wanted.extend(caught_up.map(|(node, _)| *node).take(3 - wanted.len().min(3)));
    let stranger = alive
        .iter()
        .map(|&id| NodeId(id))
        .find(|node| !voters.contains(node) && !learners.contains_key(node) && !out.contains(node));
    let gone = learners.keys().find(|learner| out.contains(learner)).copied();
    let change = match (wanted != voters || is_changing, gone, stranger) {
        (true, ..) => ElectorateChange::SetVoters(wanted),
        (false, Some(gone), _) => ElectorateChange::RemoveLearner(gone),
        (false, None, Some(stranger)) => ElectorateChange::AddLearner(stranger),
        (false, None, None) => return,
    };
    world.input(leader, Input::Change(change));
}

/// One random node after the other is lost with its disk and replaced. The other two keep
/// committing throughout.
#[cfg(feature = "slow-tests")]
#[test]
fn ldr_04_nodes_that_are_lost_with_their_disks_are_replaced_one_after_the_other() {
    for seed in seeds(sweep(4)) {
        let mut world = grown(seed, 3);
        world.run_until(Time::from_secs(3));
        let mut out: BTreeSet<NodeId> = BTreeSet::new();
        for next in 4..10 {
            let alive: Vec<u64> = world.members.keys().copied().collect();
            let at = usize::try_from(world.random.below(alive.len() as u64)).unwrap();
            let lost = alive[at];
            world.members.remove(&lost);
            world.leads.remove(&lost);
            let back = 5 + world.random.below(30);
            let removed = back + world.random.below(10);
            let (before, start) = (world.truth.len(), world.now);
            let mut step = 0;
            loop {
                if step == back {
                    let (disk, applied) = (Disk::default(), BTreeMap::new());
                    world
                        .members
                        .insert(next, Member { disk, ledger: None, applied, last_applied: 0 });
                    world.start(next);
                }
                if step == removed {
                    out.insert(NodeId(lost));
                }
                if step % 10 == 0 {
                    review(&mut world, &out);
                }
                world.propose();
                let later = world.now + Duration::from_millis(100);
                world.run_until(later);
                step += 1;
                let all: BTreeSet<NodeId> = world.members.keys().map(|&id| NodeId(id)).collect();
                let knows_all = |id: &u64| {
                    let known = &world.electorates[id];
                    known.voters == all && !known.is_changing
                };
                if step > removed && world.members.keys().all(knows_all) {
                    break;
                }
                assert!(
                    step < removed + 150,
                    "the place of {lost} is empty {:?} after its removal: {:?}, leads {:?}; {}",
                    world.now.since(start),
                    world.electorates,
                    world.leads,
                    replay(seed)
                );
            }
            // Replacing a lost leader takes at most two seconds.
            let committed = world.truth.len() - before;
            let step = usize::try_from(step).unwrap();
            assert!(
                committed + 25 >= step,
                "{committed} of {step} without {lost}; {}",
                replay(seed)
            );
        }
        let later = world.now + Duration::from_secs(3);
        world.run_until(later);
        let last = world.truth.keys().next_back().copied();
        for (id, member) in &world.members {
            assert_eq!(Some(member.last_applied), last, "node {id} lags behind; {}", replay(seed));
        }
    }
}

/// A leaving leader names its successor, which takes over without an election timeout.
#[test]
fn shd_02_a_leader_that_leaves_hands_over_at_once() {
    for seed in sweep(10) {
        let mut world = grown(seed, 3);
        world.run_until(Time::from_secs(3));
        let leader = world.leader().unwrap();
        world.propose();

        world.input(leader, Input::HandOver);
        let later = world.now + Duration::from_millis(300);
        world.run_until(later);

        let next = world.leader().unwrap();
        assert_ne!(next, leader, "seed {seed}");
        let leads = [leader, next].map(|id| world.leads.get(&id).copied());
        assert_eq!(leads, [Some(false), Some(true)], "{leader} and {next}; seed {seed}");
        let before = world.truth.len();
        world.members.get_mut(&leader).unwrap().ledger = None;
        world.propose();
        let later = world.now + Duration::from_millis(300);
        world.run_until(later);
        assert_eq!(world.truth.len(), before + 1, "it commits at once; seed {seed}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn chs_02_equal_seeds_give_equal_traces() {
    let (trace, dropped) = trial(3);
    println!("trace={trace:016x}"); // Equal in every process that runs this seed.
    assert_eq!((trace, dropped), trial(3));
    assert_ne!(trial(3).0, trial(4).0);
}

impl World {
    fn term(&self, id: u64) -> u64 {
        self.members[&id].ledger.as_ref().unwrap().status().term
    }

    fn isolate(&mut self, id: u64) {
        for peer in self.members.keys().filter(|peer| **peer != id) {
            self.cuts.extend([(id, *peer), (*peer, id)]);
        }
    }
}

#[test]
fn ldr_02_a_member_that_was_cut_off_forces_no_election_when_it_is_back() {
    for seed in sweep(4) {
        let mut world = grown(seed, 3);
        world.run_until(Time::from_secs(3));
        let leader = world.leader().unwrap();
        let lonely = (1..=3).find(|id| *id != leader).unwrap();
        let term = world.term(leader);

        world.isolate(lonely);
        // Long enough for several election timeouts.
        for _ in 0..20 {
            world.propose();
            let next = world.now + Duration::from_secs(1);
            world.run_until(next);
        }
        world.cuts.clear();
        let next = world.now + Duration::from_secs(10);
        world.run_until(next);

        assert_eq!(world.leader(), Some(leader), "the leader was healthy; seed {seed}");
        let terms: Vec<u64> = (1..=3).map(|id| world.term(id)).collect();
        assert_eq!(terms, [term; 3], "seed {seed}");
        let applied = world.members[&lonely].last_applied;
        assert_eq!(applied, world.truth.keys().next_back().copied().unwrap(), "it has caught up");
    }
}

#[test]
fn a_leader_that_restarts_does_not_lead_again_in_the_same_term() {
    let mut world = grown(1, 3);
    world.run_until(Time::from_secs(3));
    let leader = world.leader().unwrap();
    let term = world.term(leader);

    world.members.get_mut(&leader).unwrap().ledger = None;
    world.start(leader);
    world.run_until(Time::from_secs(9));

    assert!(world.term(world.leader().unwrap()) > term);
}

#[test]
fn a_leader_that_has_removed_itself_adds_no_learner() {
    let mut world = grown(1, 3);
    world.run_until(Time::from_secs(3));
    let leader = world.leader().unwrap();
    let others: BTreeSet<NodeId> = (1..=3).filter(|id| *id != leader).map(NodeId).collect();

    world.input(leader, Input::Change(ElectorateChange::SetVoters(others.clone())));
    for millis in 3_001..3_500 {
        world.run_until(Time::from_millis(millis));
        world.input(leader, Input::Change(ElectorateChange::AddLearner(NodeId(leader))));
    }
    world.run_until(Time::from_secs(10));

    let electorate = &world.electorates[&world.leader().unwrap()];
    assert_eq!((&electorate.voters, electorate.learners.len()), (&others, 0));
}

/// The errors that the consensus library logs on this thread during an action.
fn logged_errors(action: impl FnOnce()) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::ERROR)
        .with_writer(log.reopen().unwrap());

    tracing::subscriber::with_default(subscriber.finish(), action);
    std::fs::read_to_string(log.path()).unwrap()
}

#[test]
fn a_change_that_is_repeated_or_reaches_a_follower_logs_no_error() {
    let mut world = grown(1, 3);
    world.run_until(Time::from_secs(3));
    let leader = world.leader().unwrap();
    let follower = leader % 3 + 1;
    let voters = BTreeSet::from([NodeId(leader), NodeId(follower)]);

    let errors = logged_errors(|| {
        for node in [follower, leader, leader] {
            world.input(node, Input::Change(ElectorateChange::SetVoters(voters.clone())));
        }
        world.run_until(Time::from_secs(5));
    });

    assert_eq!(errors, "");
    assert_eq!(world.electorates[&leader].voters, voters);
}
