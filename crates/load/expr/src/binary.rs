//! Functions on bytes: hashes and encodings.

use std::io::Read as _;

use flate2::Compression;
use flate2::bufread::GzEncoder;
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use crate::{EvalError, Value};

/// Algorithms that `hash` and `hmac` support.
pub(crate) const DIGESTS: [&str; 5] = ["md5", "sha1", "sha256", "sha384", "sha512"];

/// Computes a hash with the named algorithm, or an HMAC if there is a key. `encode` converts the
/// result to a value, such as a hexadecimal string.
pub(crate) fn digest(
    name: &str,
    key: Option<&[u8]>,
    bytes: &[u8],
    encode: fn(&[u8]) -> Value,
) -> Result<Value, EvalError> {
    macro_rules! digest_with {
        ($kind:ty) => {
            match key.map(Hmac::<$kind>::new_from_slice) {
                None => Ok(encode(&<$kind>::digest(bytes))),
                Some(Ok(mac)) => Ok(encode(&mac.chain_update(bytes).finalize().into_bytes())),
                Some(Err(error)) => Err(EvalError(error.to_string())),
            }
        };
    }

    match name {
        "md5" => digest_with!(Md5),
        "sha1" => digest_with!(Sha1),
        "sha256" => digest_with!(Sha256),
        "sha384" => digest_with!(Sha384),
        "sha512" => digest_with!(Sha512),
        _ => Err(EvalError(format!("unknown hash algorithm `{name}`"))),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> Value {
    Value::Text(const_hex::encode(bytes).into())
}

pub(crate) fn hex_bytes(text: &str) -> Result<Value, EvalError> {
    match const_hex::decode(text.trim()) {
        Ok(bytes) => Ok(Value::bytes(&bytes)),
        Err(_) => Err(EvalError("the string is not pairs of hexadecimal digits".to_owned())),
    }
}

pub(crate) fn gzip(bytes: &[u8]) -> Result<Value, EvalError> {
    let mut packed = Vec::new();
    let read = GzEncoder::new(bytes, Compression::fast()).read_to_end(&mut packed);
    read.map(|_| Value::bytes(&packed)).map_err(|error| EvalError(format!("gzip: {error}")))
}
