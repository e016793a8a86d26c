//! Authenticated encryption of single values.

use std::io;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The nonce of XChaCha20 is long enough to be chosen at random without a risk of repetition.
const NONCE_BYTES: usize = 24;

/// Encrypts and decrypts values.
#[derive(Clone)]
pub struct Seal([u8; 32]);

impl std::fmt::Debug for Seal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Seal")
    }
}

impl Seal {
    /// Creates an XChaCha20-Poly1305 cipher with this key.
    pub const fn new(key: &[u8; 32]) -> Self {
        Self(*key)
    }

    /// Encrypts a value, and prepends its random nonce.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn seal(&self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce)?;

        let mut sealed =
            Vec::with_capacity(NONCE_BYTES + plaintext.len() + CHACHA20_POLY1305.tag_len());
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plaintext);

        let tag = self.derive(&nonce).and_then(|(key, nonce)| {
            key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut sealed[NONCE_BYTES..]).ok()
        });
        let tag = tag.ok_or_else(|| io::Error::other("cannot encrypt the data"))?;
        sealed.extend_from_slice(tag.as_ref());
        Ok(sealed)
    }

    /// Decrypts and authenticates the output of [`Seal::seal`].
    ///
    /// # Errors
    ///
    /// If it is damaged, or was encrypted with another key.
    pub fn open(&self, sealed: &[u8]) -> io::Result<Vec<u8>> {
        self.decrypt(sealed).ok_or_else(|| {
            io::Error::other(
                "it was encrypted with another key; restore the file secret.key in the same \
                 directory",
            )
        })
    }

    fn decrypt(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_BYTES>()?;
        let (key, nonce) = self.derive(nonce)?;

        let mut plaintext = ciphertext.to_vec();
        let length = key.open_in_place(nonce, Aad::empty(), &mut plaintext).ok()?.len();
        plaintext.truncate(length);
        Some(plaintext)
    }

    /// XChaCha20-Poly1305 is ChaCha20-Poly1305 with this key and nonce (draft-irtf-cfrg-xchacha,
    /// section 2). That lets `ring` do the work, which is fast at any optimization level.
    fn derive(&self, nonce: &[u8; NONCE_BYTES]) -> Option<(LessSafeKey, Nonce)> {
        let (for_key, rest) = nonce.split_first_chunk::<16>()?;
        let key = chacha20::hchacha::<chacha20::R20>((&self.0).into(), for_key.into());
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?;

        let mut short_nonce = [0; NONCE_LEN];
        short_nonce[NONCE_LEN - rest.len()..].copy_from_slice(rest);
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key(short_nonce)))
    }
}

#[cfg(test)]
mod tests {
    use chacha20poly1305::XChaCha20Poly1305;
    use chacha20poly1305::aead::{Aead, KeyInit};

    use super::*;

    #[test]
    fn the_format_is_that_of_another_xchacha20_poly1305() {
        let key = [3; 32];
        let reference = XChaCha20Poly1305::new(&key.into());
        for length in [0, 1, 64, 1_000] {
            let plaintext = vec![9; length];

            let sealed = Seal::new(&key).seal(&plaintext).unwrap();

            let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_BYTES>().unwrap();
            assert_eq!(reference.encrypt(nonce.into(), &*plaintext).unwrap(), ciphertext);
            assert_eq!(Seal::new(&key).open(&sealed).unwrap(), plaintext);
        }
    }

    #[test]
    fn bytes_that_were_never_sealed_are_refused() {
        let seal = Seal::new(&[1; 32]);
        for bytes in [&b""[..], b"short", &[7; 100]] {
            assert!(seal.open(bytes).is_err());
        }
    }
}
