//! Records of each format and of a later one, and the messages between ledgers.
//!
//! `golden/format-N.txt` has bytes in hexadecimal: the store of node 1 of three, after the entries
//! `a` and `b`, a snapshot, a change of leader, and `c` and `d`; and one message of each kind.
//! Commit `1349494` wrote format 2. Format 1 has the same records.

use hyperscale_ledger::{
    Input, Ledger, LedgerConfig, MemoryStore, OpenError, Output, Recovered, Store, migration_writes,
};
use hyperscale_model::{NodeId, RELEASE, Time};

const FORMAT_2: &str = include_str!("../golden/format-2.txt");
const FORMAT_3: &str = include_str!("../golden/format-3.txt");

fn lines(golden: &str) -> impl Iterator<Item = (&str, Vec<u8>)> {
    golden.lines().map(|line| {
        let (name, hex) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (name, (0..hex.len()).step_by(2).map(byte).collect())
    })
}

fn log(golden: &str) -> Recovered {
    let find = |wanted| lines(golden).find(|(name, _)| *name == wanted).map(|(_, bytes)| bytes);
    Recovered {
        vote: find("vote"),
        committed: find("committed"),
        purged: find("purged"),
        snapshot: find("snapshot"),
        entries: lines(golden).filter_map(|(n, bytes)| Some((n.parse().ok()?, bytes))).collect(),
    }
}

fn open(log: &Recovered) -> Result<Ledger, OpenError> {
    let mut store = MemoryStore::default();
    store.write(&migration_writes(log).unwrap()).unwrap();
    Ledger::open(LedgerConfig::new(NodeId(1)), Box::new(store), 9, Time::ZERO)
}

/// The snapshot, followed by the entries that are known to be committed.
fn state(ledger: &mut Ledger) -> Vec<u8> {
    let parts = ledger.drain().filter_map(|output| match output {
        Output::Restored { snapshot } => Some(snapshot),
        Output::Committed { entry, .. } => Some(entry),
        _ => None,
    });
    parts.flatten().collect()
}

/// Raises the format in the stamp of a record or message of format 3, and names another release.
fn from_the_future(bytes: &mut [u8]) {
    let stamp = b"format\x03\xaawritten_by\xa50.2.0";
    let at = bytes.windows(stamp.len()).position(|part| part == stamp).unwrap();
    bytes[at..at + stamp.len()].copy_from_slice(b"format\x7f\xaawritten_by\xa59.1.0");
}

#[test]
fn the_log_of_each_format_opens_with_its_snapshot_entries_voters_and_term() {
    for (golden, written_by) in [(FORMAT_2, None), (FORMAT_3, Some("0.2.0"))] {
        let mut ledger = open(&log(golden)).unwrap();

        assert_eq!(state(&mut ledger), b"abc");
        let status = ledger.status();
        assert_eq!((status.term, status.voters), (2, [1, 2, 3].map(NodeId).into()));
        assert_eq!(ledger.written_by(Some(6)).as_deref(), written_by);
        assert_eq!(ledger.written_by(None).as_deref(), written_by);
    }
}

#[test]
fn records_are_written_exactly_as_format_3_has_them() {
    let mut store = MemoryStore::default();

    store.write(&migration_writes(&log(FORMAT_3)).unwrap()).unwrap();

    assert_eq!(store.recover().unwrap(), log(FORMAT_3));
}

#[test]
fn new_entries_name_their_release() {
    let store = Box::new(MemoryStore::default());
    let mut ledger = Ledger::open(LedgerConfig::new(NodeId(1)), store, 9, Time::ZERO).unwrap();
    ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![NodeId(1)] });

    let proposal = hyperscale_model::ProposalId(1);
    ledger.handle(Time::ZERO, Input::Propose { proposal, entry: b"a".to_vec() });

    assert_eq!(ledger.written_by(Some(ledger.status().applied)).as_deref(), Some(RELEASE));
}

#[test]
fn known_messages_are_understood_and_others_are_reported() {
    let dropped = |message| {
        let store = Box::new(MemoryStore::default());
        let mut ledger = Ledger::open(LedgerConfig::new(NodeId(2)), store, 9, Time::ZERO).unwrap();
        ledger.handle(Time::ZERO, Input::Peer { from: NodeId(1), message });
        ledger.drain().any(|output| matches!(output, Output::Dropped { from: NodeId(1), .. }))
    };

    let messages: Vec<_> = lines(FORMAT_3).filter(|(name, _)| *name == "message").collect();

    assert_eq!(messages.len(), 11);
    assert!(!messages.into_iter().any(|(_, message)| dropped(message)));
    assert!(dropped(b"\x81\xa5Other\x90".to_vec()));
}

#[test]
fn a_stored_snapshot_or_committed_entry_of_a_later_format_is_refused() {
    let (mut snapshot, mut entry) = (log(FORMAT_3), log(FORMAT_3));
    from_the_future(snapshot.snapshot.as_mut().unwrap());
    from_the_future(&mut entry.entries[1].1);

    for log in [snapshot, entry] {
        let error = open(&log).unwrap_err();

        let cause = std::error::Error::source(&error).map(ToString::to_string);
        let text = format!("{error}: {}", cause.unwrap_or_default());
        assert!(text.contains("format 127") && text.contains("9.1.0 or later"), "{text}");
    }
}

#[test]
fn a_follower_stops_at_a_snapshot_of_a_later_format() {
    let is_snapshot = |(_, bytes): &(&str, Vec<u8>)| bytes.starts_with(b"\x81\xa8Snapshot");
    let (_, mut message) = lines(FORMAT_3).find(is_snapshot).unwrap();
    from_the_future(&mut message);
    let store = Box::new(MemoryStore::default());
    let mut ledger = Ledger::open(LedgerConfig::new(NodeId(2)), store, 9, Time::ZERO).unwrap();

    ledger.handle(Time::ZERO, Input::Peer { from: NodeId(1), message });

    let outputs: Vec<Output> = ledger.drain().collect();
    let stops =
        |output: &Output| matches!(output, Output::Failed { error } if error.contains("9.1.0"));
    assert!(outputs.iter().any(stops), "{outputs:?}");
    assert!(!outputs.iter().any(|output| matches!(output, Output::Restored { .. })));
}
