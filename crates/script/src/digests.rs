//! The hashes of `k6/crypto`, and the Base64 variants of `k6/encoding`.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use hmac::{KeyInit as _, Mac as _, SimpleHmac};
use sha2::digest::{Digest, FixedOutputReset, block_api::BlockSizeUser};

/// Why a hash cannot be computed or encoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DigestError {
    #[error("Invalid hash algorithm: {0}")]
    UnknownAlgorithm(Box<str>),
    #[error("Invalid output encoding: {0}")]
    UnknownEncoding(Box<str>),
    #[error(transparent)]
    KeyLength(#[from] hmac::digest::InvalidLength),
}

/// The hash of `data`, or its HMAC if there is a key.
pub(crate) fn digest(
    algorithm: &str,
    key: Option<&[u8]>,
    data: &[u8],
) -> Result<Vec<u8>, DigestError> {
    match algorithm {
        "md4" => digest_with::<md4::Md4>(key, data),
        "md5" => digest_with::<md5::Md5>(key, data),
        "sha1" => digest_with::<sha1::Sha1>(key, data),
        "sha256" => Ok(digest_with_ring(ring::hmac::HMAC_SHA256, key, data)),
        "sha384" => Ok(digest_with_ring(ring::hmac::HMAC_SHA384, key, data)),
        "sha512" => Ok(digest_with_ring(ring::hmac::HMAC_SHA512, key, data)),
        "sha512_224" => digest_with::<sha2::Sha512_224>(key, data),
        "sha512_256" => digest_with::<sha2::Sha512_256>(key, data),
        "ripemd160" => digest_with::<ripemd::Ripemd160>(key, data),
        other => Err(DigestError::UnknownAlgorithm(other.into())),
    }
}

fn digest_with<D: Digest + BlockSizeUser + FixedOutputReset + Clone>(
    key: Option<&[u8]>,
    data: &[u8],
) -> Result<Vec<u8>, DigestError> {
    let Some(key) = key else { return Ok(D::digest(data).to_vec()) };

    let mut hmac = SimpleHmac::<D>::new_from_slice(key)?;
    hmac.update(data);
    Ok(hmac.finalize().into_bytes().to_vec())
}

/// On a CPU without SHA instructions, ring's assembly takes half the time of `sha2`.
fn digest_with_ring(algorithm: ring::hmac::Algorithm, key: Option<&[u8]>, data: &[u8]) -> Vec<u8> {
    match key {
        Some(key) => {
            ring::hmac::sign(&ring::hmac::Key::new(algorithm, key), data).as_ref().to_vec()
        }
        None => ring::digest::digest(algorithm.digest_algorithm(), data).as_ref().to_vec(),
    }
}

/// Encodes a hash as a string. Returns `None` for the encoding `binary`.
pub(crate) fn encode_digest(bytes: &[u8], encoding: &str) -> Result<Option<String>, DigestError> {
    Ok(Some(match encoding {
        "hex" => const_hex::encode(bytes),
        "base64" => STANDARD.encode(bytes),
        "base64url" => URL_SAFE.encode(bytes),
        "base64rawurl" => URL_SAFE_NO_PAD.encode(bytes),
        "binary" => return Ok(None),
        other => return Err(DigestError::UnknownEncoding(other.into())),
    }))
}

/// The `raw` variants have no padding. An unknown variant means standard Base64.
fn encoder(variant: &str) -> &'static GeneralPurpose {
    match variant {
        "rawstd" => &STANDARD_NO_PAD,
        "url" => &URL_SAFE,
        "rawurl" => &URL_SAFE_NO_PAD,
        _ => &STANDARD,
    }
}

pub(crate) fn encode_base64(bytes: &[u8], variant: &str) -> String {
    encoder(variant).encode(bytes)
}

/// Like Go's decoder, this ignores line breaks and the unused bits of the last character.
pub(crate) fn decode_base64(text: &str, variant: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let padding = match variant {
        "rawstd" | "rawurl" => DecodePaddingMode::RequireNone,
        _ => DecodePaddingMode::RequireCanonical,
    };
    let alphabet = match variant {
        "url" | "rawurl" => &base64::alphabet::URL_SAFE,
        _ => &base64::alphabet::STANDARD,
    };
    let config = GeneralPurposeConfig::new()
        .with_decode_padding_mode(padding)
        .with_decode_allow_trailing_bits(true);

    let text: String = text.chars().filter(|c| !matches!(c, '\r' | '\n')).collect();
    GeneralPurpose::new(alphabet, config).decode(text)
}
