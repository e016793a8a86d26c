//! The algorithms of WebCrypto. Keys are passed as bytes: secrets raw, private keys as PKCS#8, and
//! public keys as SPKI. `js/webcrypto` enforces which operations a key allows.

mod aes;
mod call;
mod curves;
mod error;
mod rsa;

use pbkdf2::pbkdf2_hmac;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};

pub(crate) use self::call::Call;
use self::error::{CryptoError, Result};

/// Maximum PBKDF2 rounds over all blocks of a key: the computation cannot yield to other VUs.
const ROUNDS_MAX: usize = 3_000_000;
/// Maximum length of a PBKDF2 key, which is allocated outside the VU's memory limit.
const DERIVED_BYTES_MAX: usize = 16 << 20;
/// Hashing this much salt counts as one round.
const SALT_BYTES_PER_ROUND: usize = 64;

/// Runs an operation, and returns its output.
pub(crate) fn run(call: &Call<'_>) -> Result<Vec<u8>> {
    match call.algorithm {
        "AES-CBC" => aes::run_cbc(call),
        "AES-CTR" => aes::run_ctr(call),
        "AES-GCM" => aes::run_gcm(call),
        "PBKDF2" => run_pbkdf2(call),
        "P-256" => curves::p256::run(call),
        "P-384" => curves::p384::run(call),
        "P-521" => curves::p521::run(call),
        _ => rsa::run(call),
    }
}

/// Derives `call.size` bits from a password.
fn run_pbkdf2(call: &Call<'_>) -> Result<Vec<u8>> {
    let [password, salt] = call.inputs();
    // `js/webcrypto` has checked that the length is a multiple of 8.
    let key_bytes = call.size as usize / 8;
    if key_bytes > DERIVED_BYTES_MAX {
        return Err(CryptoError::DerivedLength { max_bits: DERIVED_BYTES_MAX * 8 });
    }
    let mut key = vec![0; key_bytes];

    // All rounds are repeated for each block of the key, and a block is as long as a hash. Hashes
    // longer than SHA-256 are counted like it, which errs on the safe side.
    let block_bytes = if call.hash == "sha1" { 20 } else { 32 };
    let blocks = key.len().div_ceil(block_bytes).max(1);
    let rounds_max = (ROUNDS_MAX / blocks).saturating_sub(salt.len() / SALT_BYTES_PER_ROUND);
    if !(1..=rounds_max).contains(&(call.rounds as usize)) {
        return Err(CryptoError::Iterations { max: rounds_max });
    }

    match call.hash {
        "sha1" => pbkdf2_hmac::<Sha1>(password, salt, call.rounds, &mut key),
        "sha256" => pbkdf2_hmac::<Sha256>(password, salt, call.rounds, &mut key),
        "sha384" => pbkdf2_hmac::<Sha384>(password, salt, call.rounds, &mut key),
        "sha512" => pbkdf2_hmac::<Sha512>(password, salt, call.rounds, &mut key),
        other => return Err(CryptoError::UnsupportedHash(other.into())),
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pbkdf2_derives_the_whole_length_or_fails() {
        let call = Call {
            operation: "derive",
            algorithm: "PBKDF2",
            hash: "sha256",
            size: 800_000,
            rounds: 1,
            inputs: &[],
        };
        let too_long = Call { size: 1 << 30, ..call };

        assert_eq!(run(&call).unwrap().len(), 100_000);
        assert!(matches!(run(&too_long), Err(CryptoError::DerivedLength { .. })));
    }
}
