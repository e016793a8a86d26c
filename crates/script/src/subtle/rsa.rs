//! RSA for WebCrypto. Private keys are passed as PKCS#8, and public keys as SPKI.
//!
//! The library's defaults refuse keys below 1,024 bits. Scripts may use smaller ones, because a
//! load test often needs many keys and no security.

use getrandom::SysRng;
use rsa::pkcs8::der::Decode as _;
use rsa::pkcs8::{
    AssociatedOid, DecodePrivateKey, EncodePrivateKey, EncodePublicKey, SubjectPublicKeyInfoRef,
};
use rsa::traits::{PrivateKeyParts, PublicKeyParts};
use rsa::{BoxedUint, Oaep, Pkcs1v15Sign, PrivateKey, Pss, PublicKey, pkcs1};
use sha1::Sha1;
use sha2::digest::{Digest, FixedOutputReset};
use sha2::{Sha256, Sha384, Sha512};

use super::call::{Call, encode_bool};
use super::error::{CryptoError, Result, library_error};

/// Limits for the bits of a new key, whose generation cannot yield to other VUs.
const BITS_MIN: u32 = 256;
const BITS_MAX: u32 = 4_096;

pub(super) fn run(call: &Call<'_>) -> Result<Vec<u8>> {
    let [key] = call.inputs();
    match call.operation {
        "generate" => generate_key(call),
        "public" => to_spki(private_key(key)?.as_ref()),
        "check" => to_spki(&public_key(key)?),

        // These export and import the numbers of a JSON Web Key (JWK).
        "numbers" => public_key(key).map(|key| encode_numbers(&[key.n(), key.e()])),
        "private numbers" => private_numbers(&private_key(key)?),
        "of numbers" => key_from_numbers(call),

        _ => match call.hash {
            "sha1" => run_with_hash::<Sha1>(call),
            "sha256" => run_with_hash::<Sha256>(call),
            "sha384" => run_with_hash::<Sha384>(call),
            "sha512" => run_with_hash::<Sha512>(call),
            other => Err(CryptoError::UnsupportedHash(other.into())),
        },
    }
}

/// Generates a private key of `call.size` bits.
fn generate_key(call: &Call<'_>) -> Result<Vec<u8>> {
    let [exponent] = call.inputs();
    if !(BITS_MIN..=BITS_MAX).contains(&call.size) {
        return Err(CryptoError::RsaKeyBits { min: BITS_MIN, max: BITS_MAX });
    }
    // No prime fits an even exponent, so the search would never end.
    if exponent.last().is_none_or(|byte| byte % 2 == 0) {
        return Err(CryptoError::EvenExponent);
    }

    let key =
        PrivateKey::new_with_exp_unchecked(&mut SysRng, call.size as usize, read_number(exponent));
    to_pkcs8(&key.map_err(library_error)?)
}

/// Builds a public key from two numbers, or a private key from five.
fn key_from_numbers(call: &Call<'_>) -> Result<Vec<u8>> {
    if call.inputs.len() == 2 {
        let [modulus, exponent] = call.inputs();
        return to_spki(&public_key_from_numbers(modulus, exponent)?);
    }

    let [modulus, public_exponent, private_exponent, p, q] = call.inputs().map(read_number);
    let key = PrivateKey::from_components(modulus, public_exponent, private_exponent, vec![p, q]);
    to_pkcs8(&key.map_err(library_error)?)
}

/// Encrypts, decrypts, signs, or verifies, with a padding scheme that is based on the hash `D`.
fn run_with_hash<D: Digest + FixedOutputReset + AssociatedOid>(call: &Call<'_>) -> Result<Vec<u8>> {
    let oaep = |label: &[u8]| match label {
        [] => Oaep::<D>::new(),
        label => Oaep::<D>::new_with_label(label),
    };
    // Only RSA-PSS uses `size` here. Unlike the size of a key, it is in bytes.
    // It is the script's `saltLength`, or 0 if that is missing.
    let salt_bytes = call.size as usize;
    let pss = Pss::<D>::new_with_salt(salt_bytes);
    let pkcs1 = Pkcs1v15Sign::new::<D>();

    // `inputs()` fills in empty slices for what the script has left out, such as the label. A wrong
    // signature is not an error: `verify` returns one byte, which is 1 if it is valid and 0 if not.
    let output = match (call.operation, call.algorithm, call.inputs()) {
        ("encrypt", "RSA-OAEP", [key, data, label]) => {
            public_key(key)?.encrypt(&mut SysRng, oaep(label), data)
        }
        ("decrypt", "RSA-OAEP", [key, data, label]) => private_key(key)?.decrypt(oaep(label), data),
        ("sign", "RSA-PSS", [key, data, _]) => {
            private_key(key)?.sign_with_rng(&mut SysRng, pss, &D::digest(data))
        }
        ("sign", "RSASSA-PKCS1-v1_5", [key, data, _]) => {
            private_key(key)?.sign(pkcs1, &D::digest(data))
        }
        ("verify", "RSA-PSS", [key, signature, data]) => {
            Ok(encode_bool(public_key(key)?.verify(pss, &D::digest(data), signature).is_ok()))
        }
        ("verify", "RSASSA-PKCS1-v1_5", [key, signature, data]) => {
            Ok(encode_bool(public_key(key)?.verify(pkcs1, &D::digest(data), signature).is_ok()))
        }
        _ => return Err(call.unsupported()),
    };
    output.map_err(library_error)
}

/// Reads a big-endian number without its leading zeros, which would count toward the size of a key.
fn read_number(bytes: &[u8]) -> BoxedUint {
    match bytes.iter().position(|&byte| byte != 0) {
        Some(start) => BoxedUint::from_be_slice_vartime(&bytes[start..]),
        None => BoxedUint::from_be_slice_vartime(&[0]),
    }
}

fn private_key(pkcs8: &[u8]) -> Result<PrivateKey> {
    PrivateKey::from_pkcs8_der(pkcs8).map_err(library_error)
}

/// Decodes the key step by step, to avoid the library's minimum size.
fn public_key(spki: &[u8]) -> Result<PublicKey> {
    let spki = SubjectPublicKeyInfoRef::from_der(spki).map_err(library_error)?;
    spki.algorithm.assert_algorithm_oid(pkcs1::ALGORITHM_OID).map_err(library_error)?;
    let key = pkcs1::RsaPublicKeyRef::from_der(spki.subject_public_key.raw_bytes())
        .map_err(library_error)?;
    public_key_from_numbers(key.modulus.as_bytes(), key.public_exponent.as_bytes())
}

fn public_key_from_numbers(modulus: &[u8], exponent: &[u8]) -> Result<PublicKey> {
    let allowed_bits = 0..=PublicKey::MAX_SIZE;
    PublicKey::new_with_size_limits(read_number(modulus), read_number(exponent), allowed_bits)
        .map_err(library_error)
}

fn to_pkcs8(key: &PrivateKey) -> Result<Vec<u8>> {
    Ok(key.to_pkcs8_der().map_err(library_error)?.as_bytes().to_vec())
}

fn to_spki(key: &PublicKey) -> Result<Vec<u8>> {
    Ok(key.to_public_key_der().map_err(library_error)?.into_vec())
}

/// Writes each number as a two-byte length followed by its bytes, both big-endian.
fn encode_numbers(numbers: &[&BoxedUint]) -> Vec<u8> {
    let mut list = Vec::new();
    for number in numbers {
        let bytes = number.to_be_bytes_trimmed_vartime();
        list.extend(u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_be_bytes());
        list.extend(bytes);
    }
    list
}

/// Encodes the numbers of a private key in the order of a JWK: n, e, d, p, q, dp, dq, qi.
fn private_numbers(key: &PrivateKey) -> Result<Vec<u8>> {
    let [p, q] = key.primes() else { return Err(CryptoError::TooManyPrimes) };
    let (Some(dp), Some(dq), Some(qi)) = (key.dp(), key.dq(), key.qinv()) else {
        return Err(CryptoError::MissingCoefficient);
    };
    Ok(encode_numbers(&[key.n(), key.e(), key.d(), p, q, dp, dq, &qi.retrieve()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(operation: &str, size: u32, inputs: &[&[u8]]) -> Result<Vec<u8>> {
        let inputs: Vec<_> = inputs.iter().map(|input| input.to_vec()).collect();
        super::run(&Call {
            operation,
            algorithm: "RSASSA-PKCS1-v1_5",
            hash: "sha256",
            size,
            rounds: 0,
            inputs: &inputs,
        })
    }

    #[test]
    fn a_key_below_the_minimum_of_the_library_signs_and_verifies() {
        let private = run("generate", 512, &[&[1, 0, 1]]).unwrap();
        let public = run("public", 0, &[&private]).unwrap();

        let signature = run("sign", 0, &[&private, b"text"]).unwrap();

        assert_eq!(signature.len(), 64);
        assert_eq!(run("verify", 0, &[&public, &signature, b"text"]).unwrap(), [1]);
        assert_eq!(run("verify", 0, &[&public, &signature, b"other"]).unwrap(), [0]);
    }

    #[test]
    fn an_exponent_for_which_no_key_exists_is_refused() {
        for exponent in [&[][..], &[0], &[1], &[2], &[1, 0, 0]] {
            assert!(run("generate", 512, &[exponent]).is_err(), "{exponent:?}");
        }
    }
}
