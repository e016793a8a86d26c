//! Binds a SCRAM login to the server's certificate (`tls-server-end-point`, RFC 5929).

use sha2::{Digest as _, Sha256, Sha384, Sha512};

/// The content of the first DER value, and what follows it.
fn value(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, length], rest) = der.split_first_chunk()?;
    if length < 0x80 {
        return rest.split_at_checked(length.into());
    }
    let (digits, rest) =
        rest.split_at_checked(usize::from(length & 0x7f)).filter(|it| it.0.len() < 4)?;
    rest.split_at_checked(digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)))
}

/// The hash of a certificate, by the function of its signature, and at least SHA-256.
pub(super) fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_signed, rest) = value(value(certificate)?.0)?;
    Some(match value(value(rest)?.0)?.0 {
        // The IDs for RSA, and for ECDSA.
        [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12]
        | [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3] => Sha384::digest(certificate).to_vec(),
        [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13]
        | [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4] => Sha512::digest(certificate).to_vec(),
        _ => Sha256::digest(certificate).to_vec(),
    })
}
