use std::io;

use hyperscale_ledger::{
    DiskStore, Input, Ledger, LedgerConfig, MemoryStore, Output, Recovered, Store, Write, quorum,
};
use hyperscale_model::{NodeId, ProposalId, SplitMix, Time};

use crate::sweep;

const ALONE: NodeId = NodeId(1);

fn open(store: Box<dyn Store>, seed: u64) -> Ledger {
    Ledger::open(LedgerConfig::new(ALONE), store, seed, Time::ZERO).unwrap()
}

fn propose(ledger: &mut Ledger, number: u64, entry: &[u8]) {
    let proposal = ProposalId(number);
    ledger.handle(Time::ZERO, Input::Propose { proposal, entry: entry.to_vec() });
}

fn committed(ledger: &mut Ledger) -> Vec<(Vec<u8>, Option<u64>)> {
    let outputs = ledger.drain().filter_map(|output| match output {
        Output::Committed { entry, proposal, .. } => Some((entry, proposal.map(|p| p.0))),
        Output::Send { .. }
        | Output::Refused { .. }
        | Output::Leadership { .. }
        | Output::Confirmed { .. }
        | Output::Electorate(_)
        | Output::TakeSnapshot { .. }
        | Output::Restored { .. }
        | Output::Dropped { .. }
        | Output::Failed { .. } => None,
    });
    outputs.collect()
}

#[test]
fn a_sole_voter_leads_and_commits_without_waiting() {
    let mut ledger = open(Box::new(MemoryStore::default()), 1);

    ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![ALONE] });
    propose(&mut ledger, 7, b"first");

    let outputs: Vec<Output> = ledger.drain().collect();
    assert!(outputs.contains(&Output::Leadership { leads: true, leader: Some(ALONE) }));
    assert!(outputs.iter().any(|output| matches!(
        output,
        Output::Committed { entry, proposal: Some(ProposalId(7)), .. } if entry == b"first"
    )));
}

#[test]
fn syn_05_committed_entries_are_replayed_after_a_restart_without_proposal_ids() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");
    let mut ledger = open(Box::new(DiskStore::create(&path, ALONE, &[]).unwrap()), 1);
    ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![ALONE] });
    for number in 1..=5 {
        propose(&mut ledger, number, &number.to_be_bytes());
    }
    drop(ledger);

    let mut ledger = open(Box::new(DiskStore::open(&path, ALONE).unwrap()), 2);
    propose(&mut ledger, 1, b"next");

    let committed = committed(&mut ledger);
    let old: Vec<_> = (1..=5u64).map(|number| (number.to_be_bytes().to_vec(), None)).collect();
    assert_eq!(committed[..5], old);
    assert_eq!(committed[5], (b"next".to_vec(), Some(1)));
}

#[test]
fn syn_08_a_snapshot_takes_the_place_of_old_entries() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");
    let mut config = LedgerConfig::new(ALONE);
    config.snapshot_after = 50;
    let store = Box::new(DiskStore::create(&path, ALONE, &[]).unwrap());
    let mut ledger = Ledger::open(config.clone(), store, 1, Time::ZERO).unwrap();
    ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![ALONE] });
    for number in 1..=200 {
        propose(&mut ledger, number, b"entry");
        ledger.handle(Time::from_millis(number * 10), Input::Tick);
        let outputs: Vec<Output> = ledger.drain().collect();
        for output in outputs {
            if let Output::TakeSnapshot { index } = output {
                let snapshot = index.to_be_bytes().to_vec();
                ledger.handle(Time::from_millis(number * 10), Input::Snapshot { snapshot });
            }
        }
    }
    assert!(ledger.log_len() < 110, "{} entries are kept", ledger.log_len());
    drop(ledger);

    let store = Box::new(DiskStore::open(&path, ALONE).unwrap());
    let mut ledger = Ledger::open(config, store, 2, Time::ZERO).unwrap();
    ledger.handle(Time::ZERO, Input::Tick);

    let outputs: Vec<Output> = ledger.drain().collect();
    let Some(Output::Restored { snapshot }) = outputs.first() else {
        panic!("the snapshot comes first, not {outputs:?}");
    };
    let index = u64::from_be_bytes(snapshot.as_slice().try_into().unwrap());
    let first = outputs.iter().find_map(|output| match output {
        Output::Committed { index, .. } => Some(*index),
        _ => None,
    });
    assert!(first.is_none_or(|first| first > index), "entry {first:?} is in snapshot {index}");
}

#[test]
fn ldr_03_quorum_follows_the_number_of_voters() {
    assert_eq!([1, 2, 3, 4, 5, 6, 7].map(quorum), [1, 2, 2, 3, 3, 4, 4]);
}

#[derive(Debug, Default)]
struct FullDisk;

impl Store for FullDisk {
    fn recover(&mut self) -> io::Result<Recovered> {
        Ok(Recovered::default())
    }

    fn write(&mut self, _: &[Write]) -> io::Result<()> {
        Err(io::Error::other("no space left on device"))
    }
}

#[test]
fn a_full_disk_stops_the_node_loudly_and_acknowledges_nothing() {
    let mut ledger = open(Box::new(FullDisk), 1);

    ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![ALONE] });
    propose(&mut ledger, 1, b"lost");

    let outputs: Vec<Output> = ledger.drain().collect();
    assert!(outputs.iter().any(|output| matches!(output, Output::Failed { .. })), "{outputs:?}");
    assert!(!outputs.iter().any(|output| matches!(output, Output::Committed { .. })));
}

/// A node's state machine: the last applied index, and a checksum of all entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct AppliedState {
    index: u64,
    sum: u64,
}

impl AppliedState {
    fn to_bytes(self) -> Vec<u8> {
        [self.index.to_be_bytes(), self.sum.to_be_bytes()].concat()
    }

    fn of_bytes(bytes: &[u8]) -> Self {
        let number = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().unwrap());
        Self { index: number(0), sum: number(8) }
    }
}

#[test]
fn syn_02_late_duplicate_or_lost_messages_never_roll_a_node_back() {
    const ENTRIES: u64 = 300;
    let mut restored = 0;
    for seed in sweep(20) {
        let nodes = [1, 2, 3].map(NodeId);
        let mut random = SplitMix::new(seed);
        let mut ledgers = nodes.map(|node| {
            let mut config = LedgerConfig::new(node);
            config.snapshot_after = 10;
            let store = Box::new(MemoryStore::default());
            Ledger::open(config, store, seed * 3 + node.0, Time::ZERO).unwrap()
        });
        ledgers[0].handle(Time::ZERO, Input::Bootstrap { voters: nodes.to_vec() });
        let mut applied = [AppliedState::default(); 3];
        let mut on_the_way: Vec<(u64, usize, Input)> = Vec::new();
        let mut proposed = 0;
        let mut now = 0;
        // The faults end with the last proposal, and then all nodes converge.
        while proposed < ENTRIES || applied.iter().any(|one| *one != applied[0]) {
            now += 10;
            assert!(now < 600_000, "seed {seed}: {applied:?} after ten minutes");
            let due: Vec<_> = on_the_way.extract_if(.., |(at, ..)| *at <= now).collect();
            for (_, to, input) in due {
                ledgers[to].handle(Time::from_millis(now), input);
            }
            for (place, ledger) in ledgers.iter_mut().enumerate() {
                if proposed < ENTRIES && ledger.status().leader == Some(nodes[place]) {
                    proposed += 1;
                    let (proposal, entry) = (ProposalId(proposed), proposed.to_be_bytes().to_vec());
                    ledger.handle(Time::from_millis(now), Input::Propose { proposal, entry });
                }
                ledger.handle(Time::from_millis(now), Input::Tick);
                let state = &mut applied[place];
                while let outputs = ledger.drain().collect::<Vec<_>>()
                    && !outputs.is_empty()
                {
                    for output in outputs {
                        match output {
                            Output::Send { to, message } => {
                                let to = nodes.iter().position(|node| *node == to).unwrap();
                                let is_bad = proposed < ENTRIES;
                                let dice = if is_bad { random.next_u64() % 10 } else { 9 };
                                let copies = match dice {
                                    0 => 0,
                                    1 | 2 => 2,
                                    _ => 1,
                                };
                                for _ in 0..copies {
                                    let most = if random.next_u64().is_multiple_of(20) {
                                        3_000
                                    } else {
                                        50
                                    };
                                    let late = if is_bad { random.next_u64() % most } else { 1 };
                                    let (from, message) = (nodes[place], message.clone());
                                    on_the_way.push((
                                        now + late,
                                        to,
                                        Input::Peer { from, message },
                                    ));
                                }
                            }
                            Output::Committed { index, entry, .. } => {
                                assert!(
                                    index > state.index,
                                    "seed {seed}: {index} after {state:?}"
                                );
                                let entry = u64::from_be_bytes(entry.try_into().unwrap());
                                let sum = state.sum.wrapping_mul(31).wrapping_add(entry);
                                *state = AppliedState { index, sum };
                            }
                            Output::TakeSnapshot { .. } => {
                                let snapshot = state.to_bytes();
                                ledger.handle(Time::from_millis(now), Input::Snapshot { snapshot });
                            }
                            Output::Restored { snapshot } => {
                                let snapshot = AppliedState::of_bytes(&snapshot);
                                assert!(snapshot.index >= state.index, "{snapshot:?}, {state:?}");
                                *state = snapshot;
                                restored += 1;
                            }
                            Output::Failed { error } => panic!("seed {seed}: {error}"),
                            Output::Refused { .. }
                            | Output::Leadership { .. }
                            | Output::Confirmed { .. }
                            | Output::Dropped { .. }
                            | Output::Electorate(_) => {}
                        }
                    }
                }
            }
        }
    }
    assert!(restored > 0, "no node was so far behind that it got a snapshot");
}
