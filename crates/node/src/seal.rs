//! Encryption at rest, with `secret.key`: ledgers and checkpoints hold values that tests publish, such
//! as access tokens.

use std::io;

use chacha20poly1305::aead::{Aead, KeyInit};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use hyperscale_ledger::{Recovered, Store, Write};

/// Long enough for random nonces.
const NONCE_BYTES: usize = 24;

/// Encrypts and decrypts values.
#[derive(Clone)]
pub struct Seal(XChaCha20Poly1305);

impl std::fmt::Debug for Seal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Seal")
    }
}

impl Seal {
    /// With this key.
    pub fn new(key: &[u8; 32]) -> Self {
        Self(XChaCha20Poly1305::new(Key::from_slice(key)))
    }

    /// Encrypts a value.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn seal(&self, clear: &[u8]) -> io::Result<Vec<u8>> {
        let mut sealed = vec![0; NONCE_BYTES];
        getrandom::fill(&mut sealed)?;
        let cipher = self.0.encrypt(XNonce::from_slice(&sealed), clear);
        sealed.extend(cipher.map_err(|_opaque| io::Error::other("cannot encrypt the data"))?);
        Ok(sealed)
    }

    /// Decrypts a value.
    ///
    /// # Errors
    ///
    /// If it is damaged, or was encrypted with another key.
    pub fn open(&self, sealed: &[u8]) -> io::Result<Vec<u8>> {
        let (nonce, cipher) = sealed.split_at_checked(NONCE_BYTES).unwrap_or_default();
        let clear = (nonce.len() == NONCE_BYTES)
            .then(|| self.0.decrypt(XNonce::from_slice(nonce), cipher).ok())
            .flatten();
        clear.ok_or_else(|| {
            io::Error::other(
                "it was encrypted with another key; restore the file secret.key in the same \
                 directory",
            )
        })
    }

    pub(crate) fn open_log(&self, mut log: Recovered) -> io::Result<Recovered> {
        for (_, entry) in &mut log.entries {
            *entry = self.open(entry)?;
        }
        log.snapshot = log.snapshot.map(|bytes| self.open(&bytes)).transpose()?;
        Ok(log)
    }

    pub(crate) fn seal_batch(&self, batch: &[Write]) -> io::Result<Vec<Write>> {
        (batch.iter())
            .map(|change| match change {
                Write::Append(index, entry) => Ok(Write::Append(*index, self.seal(entry)?)),
                Write::Snapshot(bytes) => Ok(Write::Snapshot(self.seal(bytes)?)),
                // Terms and indexes only.
                Write::Vote(_)
                | Write::Committed(_)
                | Write::TruncateFrom(_)
                | Write::PurgeThrough(..) => Ok(change.clone()),
            })
            .collect()
    }
}

/// A ledger store with encrypted entries.
#[derive(Debug)]
pub(crate) struct Sealed<S> {
    pub(crate) store: S,
    pub(crate) seal: Seal,
}

impl<S: Store> Store for Sealed<S> {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.seal.open_log(self.store.recover()?)
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.store.write(&self.seal.seal_batch(batch)?)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_ledger::MemoryStore;

    use super::*;

    #[test]
    fn sec_05_a_ledger_tells_nothing_without_its_key() {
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

    #[test]
    fn bytes_that_were_never_sealed_are_refused() {
        let seal = Seal::new(&[1; 32]);
        for bytes in [&b""[..], b"short", &[7; 100]] {
            assert!(seal.open(bytes).is_err());
        }
    }
}
