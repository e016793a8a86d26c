//! Encrypts data that nodes store as a blob, with a key that is used only once.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::error::Unspecified;
use ring::rand::SystemRandom;

/// Encrypted data with its key.
#[derive(Debug)]
pub struct Sealed {
    /// The ciphertext.
    pub bytes: Vec<u8>,
    /// A new random key.
    pub key: [u8; 32],
}

impl Sealed {
    /// Returns `None` if the system has no random numbers.
    #[must_use]
    pub fn new(mut bytes: Vec<u8>) -> Option<Self> {
        let key: [u8; 32] = ring::rand::generate(&SystemRandom::new()).ok()?.expose();
        cipher(&key).ok()?.seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut bytes).ok()?;
        Some(Self { bytes, key })
    }
}

/// Returns `None` if the key is wrong, or the data is damaged.
#[must_use]
pub fn open_sealed(sealed: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = sealed.to_vec();
    let length =
        cipher(key).ok()?.open_in_place(only_nonce(), Aad::empty(), &mut bytes).ok()?.len();
    bytes.truncate(length);
    Some(bytes)
}

fn cipher(key: &[u8]) -> Result<LessSafeKey, Unspecified> {
    UnboundKey::new(&CHACHA20_POLY1305, key).map(LessSafeKey::new)
}

/// A key encrypts only one message, so its nonce can be constant.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}
