//! Authenticated encryption of single values.

use std::io;

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit};

/// The nonce of XChaCha20 is long enough to be chosen at random without a risk of repetition.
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
    /// Creates an XChaCha20-Poly1305 cipher with this key.
    pub fn new(key: &[u8; 32]) -> Self {
        Self(XChaCha20Poly1305::new(key.into()))
    }

    /// Encrypts a value, and prepends its random nonce.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn seal(&self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce)?;

        let ciphertext = self.0.encrypt(&nonce.into(), plaintext);
        let ciphertext =
            ciphertext.map_err(|_opaque| io::Error::other("cannot encrypt the data"))?;
        Ok([&nonce[..], &ciphertext].concat())
    }

    /// Decrypts and authenticates the output of [`Seal::seal`].
    ///
    /// # Errors
    ///
    /// If it is damaged, or was encrypted with another key.
    pub fn open(&self, sealed: &[u8]) -> io::Result<Vec<u8>> {
        let parts = sealed.split_first_chunk::<NONCE_BYTES>();
        let plaintext =
            parts.and_then(|(nonce, ciphertext)| self.0.decrypt(nonce.into(), ciphertext).ok());
        plaintext.ok_or_else(|| {
            io::Error::other(
                "it was encrypted with another key; restore the file secret.key in the same \
                 directory",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_were_never_sealed_are_refused() {
        let seal = Seal::new(&[1; 32]);
        for bytes in [&b""[..], b"short", &[7; 100]] {
            assert!(seal.open(bytes).is_err());
        }
    }
}
