use hyperscale_ledger::{DiskStore, MemoryStore, Store, StoreError, Write};
use hyperscale_model::NodeId;

fn batch() -> Vec<Write> {
    let mut batch: Vec<Write> =
        (1..=9).map(|index| Write::Append(index, vec![u8::try_from(index).unwrap()])).collect();
    batch.extend([
        Write::Vote(vec![1]),
        Write::TruncateFrom(8),
        Write::PurgeThrough(2, vec![2]),
        Write::Snapshot(vec![3]),
        Write::Committed(vec![4]),
    ]);
    batch
}

const NODE: NodeId = NodeId(7);

#[test]
fn syn_05_writes_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");
    let mut memory = MemoryStore::default();
    memory.write(&batch()).unwrap();

    DiskStore::create(&path, NODE, &[]).unwrap().write(&batch()).unwrap();
    let recovered = DiskStore::open(&path, NODE).unwrap().recover().unwrap();

    assert_eq!(recovered, memory.recover().unwrap());
    assert_eq!(recovered.entries.iter().map(|(i, _)| *i).collect::<Vec<_>>(), [3, 4, 5, 6, 7]);
}

#[test]
fn syn_06_only_the_log_that_a_node_has_written_is_opened() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");

    assert!(matches!(DiskStore::open(&path, NODE), Err(StoreError::Missing)));
    assert!(!path.exists(), "a refusal leaves nothing behind");
    std::fs::write(&path, "").unwrap();
    assert!(matches!(DiskStore::open(&path, NODE), Err(StoreError::Empty)));
    drop(redb::Database::create(&path).unwrap());
    assert!(matches!(DiskStore::open(&path, NODE), Err(StoreError::Empty)));
    std::fs::write(&path, "this is no database".repeat(500)).unwrap();
    assert!(matches!(DiskStore::open(&path, NODE), Err(StoreError::Disk(_))));
    drop(DiskStore::create(&path, NodeId(8), &[]).unwrap());
    let foreign = DiskStore::open(&path, NODE);
    assert!(matches!(foreign, Err(StoreError::Foreign { owner: NodeId(8) })));
}

#[test]
fn syn_06_an_entry_that_was_changed_on_disk_is_noticed_after_a_clean_stop() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");
    let mut store = DiskStore::create(&path, NODE, &[]).unwrap();
    for index in 1..=50 {
        let entry = format!("client-of-entry-{index:02}").into_bytes();
        store.write(&[Write::Append(index, entry)]).unwrap();
    }
    drop(store);
    let good = std::fs::read(&path).unwrap();
    let entry = b"client-of-entry-25";
    let places = good.windows(entry.len()).enumerate().filter(|(_, bytes)| bytes == entry);
    let places: Vec<usize> = places.map(|(at, _)| at).collect();
    assert!(!places.is_empty());
    let mut damaged = good;
    places.iter().for_each(|at| damaged[*at] = b'C');
    std::fs::write(&path, damaged).unwrap();

    let opened = DiskStore::open(&path, NODE);

    assert!(matches!(opened, Err(StoreError::Disk(_))), "{opened:?}");
}

#[test]
fn an_interrupted_creation_of_the_log_starts_over() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.redb");
    std::fs::write(path.with_extension("redb.new"), "half a database").unwrap();

    drop(DiskStore::create(&path, NODE, &[]).unwrap());

    DiskStore::open(&path, NODE).unwrap();
}
