//! `k6/crypto` and `k6/encoding`.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use hmac::{KeyInit as _, Mac as _, SimpleHmac};
use hyperscale_charset::hex;
use sha2::digest::{Digest, FixedOutputReset, block_api::BlockSizeUser};

/// The hash of `data`, or its HMAC if there is a key.
pub(crate) fn digest(name: &str, key: Option<&[u8]>, data: &[u8]) -> Result<Vec<u8>, String> {
    fn of<D: Digest + BlockSizeUser + FixedOutputReset + Clone>(
        key: Option<&[u8]>,
        data: &[u8],
    ) -> Result<Vec<u8>, String> {
        let Some(key) = key else { return Ok(D::digest(data).to_vec()) };
        let mut code = SimpleHmac::<D>::new_from_slice(key).map_err(|error| error.to_string())?;
        code.update(data);
        Ok(code.finalize().into_bytes().to_vec())
    }
    // On a CPU without SHA instructions, ring's assembly takes half the time of `sha2`.
    let of_ring = |algorithm: ring::hmac::Algorithm| {
        Ok(match key {
            Some(key) => {
                ring::hmac::sign(&ring::hmac::Key::new(algorithm, key), data).as_ref().to_vec()
            }
            None => ring::digest::digest(algorithm.digest_algorithm(), data).as_ref().to_vec(),
        })
    };
    match name {
        "md4" => of::<md4::Md4>(key, data),
        "md5" => of::<md5::Md5>(key, data),
        "sha1" => of::<sha1::Sha1>(key, data),
        "sha256" => of_ring(ring::hmac::HMAC_SHA256),
        "sha384" => of_ring(ring::hmac::HMAC_SHA384),
        "sha512" => of_ring(ring::hmac::HMAC_SHA512),
        "sha512_224" => of::<sha2::Sha512_224>(key, data),
        "sha512_256" => of::<sha2::Sha512_256>(key, data),
        "ripemd160" => of::<ripemd::Ripemd160>(key, data),
        other => Err(format!("Invalid hash algorithm: {other}")),
    }
}

/// Encodes a hash as text; `None` for `binary`.
pub(crate) fn output(bytes: &[u8], name: &str) -> Result<Option<String>, String> {
    Ok(Some(match name {
        "hex" => hex::encode(bytes),
        "base64" => STANDARD.encode(bytes),
        "base64url" => URL_SAFE.encode(bytes),
        "base64rawurl" => URL_SAFE_NO_PAD.encode(bytes),
        "binary" => return Ok(None),
        other => return Err(format!("Invalid output encoding: {other}")),
    }))
}

fn encoder(kind: &str) -> &'static GeneralPurpose {
    match kind {
        "rawstd" => &STANDARD_NO_PAD,
        "url" => &URL_SAFE,
        "rawurl" => &URL_SAFE_NO_PAD,
        _ => &STANDARD,
    }
}

pub(crate) fn encode(bytes: &[u8], kind: &str) -> String {
    encoder(kind).encode(bytes)
}

pub(crate) fn decode(text: &str, kind: &str) -> Result<Vec<u8>, String> {
    let padding = match kind {
        "rawstd" | "rawurl" => DecodePaddingMode::RequireNone,
        _ => DecodePaddingMode::RequireCanonical,
    };
    let alphabet = match kind {
        "url" | "rawurl" => &base64::alphabet::URL_SAFE,
        _ => &base64::alphabet::STANDARD,
    };
    let config = GeneralPurposeConfig::new()
        .with_decode_padding_mode(padding)
        .with_decode_allow_trailing_bits(true);
    let text: String = text.chars().filter(|c| !matches!(c, '\r' | '\n')).collect();
    GeneralPurpose::new(alphabet, config).decode(text).map_err(|error| error.to_string())
}
