//! Binds a SCRAM login to the server's certificate (`tls-server-end-point`, RFC 5929).

use sha2::{Digest as _, Sha256, Sha384, Sha512};

// The encoded object identifiers of the signature algorithms that need a longer hash.
const RSA_SHA_384: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12];
const RSA_SHA_512: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13];
const ECDSA_SHA_384: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
const ECDSA_SHA_512: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4];

/// In DER, a length byte with this bit gives the number of bytes in which the real length follows.
const LONG_FORM: u8 = 0x80;
/// TLS limits the length of a certificate to 24 bits.
const LENGTH_BYTES_MAX: usize = 3;

/// Hashes a certificate with the hash function of its signature, but with at least SHA-256.
/// Returns `None` if the certificate is malformed.
pub(super) fn certificate_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (fields, _) = split_der_value(certificate)?;
    let (_signed_part, rest) = split_der_value(fields)?;
    let (algorithm, _signature) = split_der_value(rest)?;
    let (algorithm_id, _parameters) = split_der_value(algorithm)?;

    Some(match algorithm_id {
        RSA_SHA_384 | ECDSA_SHA_384 => Sha384::digest(certificate).to_vec(),
        RSA_SHA_512 | ECDSA_SHA_512 => Sha512::digest(certificate).to_vec(),
        _ => Sha256::digest(certificate).to_vec(),
    })
}

/// Returns the content of the first DER value, and the bytes after it.
fn split_der_value(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, length], rest) = der.split_first_chunk()?;
    if length & LONG_FORM == 0 {
        return rest.split_at_checked(length.into());
    }

    let (length_bytes, rest) = rest.split_at_checked(usize::from(length & !LONG_FORM))?;
    if length_bytes.len() > LENGTH_BYTES_MAX {
        return None;
    }
    let length = length_bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    rest.split_at_checked(length)
}
