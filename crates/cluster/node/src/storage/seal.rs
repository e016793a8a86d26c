//! Encryption at rest, with `secret.key`: ledgers and checkpoints hold values that tests publish,
//! such as access tokens.

use std::io;

use hyperscale_certs::Seal;
use hyperscale_ledger::{Recovered, Store, Write};

/// Decrypts the entries and the snapshot of a log.
pub(crate) fn open_log(seal: &Seal, mut log: Recovered) -> io::Result<Recovered> {
    for (_, entry) in &mut log.entries {
        *entry = seal.open(entry)?;
    }
    log.snapshot = log.snapshot.map(|bytes| seal.open(&bytes)).transpose()?;
    Ok(log)
}

/// Encrypts the entries and snapshots in a batch of writes.
pub(crate) fn seal_batch(seal: &Seal, batch: &[Write]) -> io::Result<Vec<Write>> {
    batch
        .iter()
        .map(|change| match change {
            Write::Append(index, entry) => Ok(Write::Append(*index, seal.seal(entry)?)),
            Write::Snapshot(bytes) => Ok(Write::Snapshot(seal.seal(bytes)?)),
            // These writes contain only terms and indexes, which are not secret.
            Write::Vote(_)
            | Write::Committed(_)
            | Write::TruncateFrom(_)
            | Write::PurgeThrough(..) => Ok(change.clone()),
        })
        .collect()
}

/// A ledger store with encrypted entries.
#[derive(Debug)]
pub(crate) struct Sealed<S> {
    pub(crate) store: S,
    pub(crate) seal: Seal,
}

impl<S: Store> Store for Sealed<S> {
    fn recover(&mut self) -> io::Result<Recovered> {
        open_log(&self.seal, self.store.recover()?)
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.store.write(&seal_batch(&self.seal, batch)?)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_ledger::MemoryStore;

    use super::*;

    #[test]
    fn sec_05_a_ledger_is_unreadable_without_its_key() {
        let mut store = Sealed { store: MemoryStore::default(), seal: Seal::new(&[1; 32]) };
        let batch =
            [Write::Append(1, b"published".to_vec()), Write::Snapshot(b"published".to_vec())];

        store.write(&batch).unwrap();

        let found = store.recover().unwrap();
        assert_eq!(found.entries, [(1, b"published".to_vec())]);
        assert_eq!(found.snapshot.as_deref(), Some(&b"published"[..]));
        let raw = store.store.recover().unwrap();
        for bytes in [&raw.entries[0].1, raw.snapshot.as_ref().unwrap()] {
            assert!(!bytes.windows(9).any(|part| part == b"published"));
        }
        let mut other = Sealed { store: store.store, seal: Seal::new(&[2; 32]) };
        assert!(other.recover().unwrap_err().to_string().contains("secret.key"));
    }
}
