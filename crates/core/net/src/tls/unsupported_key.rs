//! Recognizes the public keys that rustls cannot use. It reports them like forged signatures.

use rustls_pki_types::{CertificateDer, TrustAnchor, alg_id};

/// The shortest encoding of an RSA key of 2,048 bits, together with its algorithm.
const RSA_2048_BYTES: usize = 288;

/// A key whose signatures rustls cannot check, even if they are valid.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum UnsupportedKey {
    #[error("an RSA key of fewer than 2,048 bits")]
    ShortRsa,
    #[error("a P-521 key")]
    P521,
    #[error("a key other than RSA, P-256, P-384, or Ed25519")]
    OtherAlgorithm,
}

impl UnsupportedKey {
    pub(crate) fn of_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        Self::of_anchor(&webpki::anchor_from_trusted_cert(certificate).ok()?)
    }

    pub(super) fn of_anchor(anchor: &TrustAnchor<'_>) -> Option<Self> {
        let key: &[u8] = &anchor.subject_public_key_info;
        // The algorithm follows the tag and the length of its sequence.
        let algorithm = key.get(2..)?;
        let supported_curves = [alg_id::ECDSA_P256, alg_id::ECDSA_P384, alg_id::ED25519];

        if algorithm.starts_with(&alg_id::RSA_ENCRYPTION) {
            (key.len() < RSA_2048_BYTES).then_some(Self::ShortRsa)
        } else if algorithm.starts_with(&alg_id::ECDSA_P521) {
            Some(Self::P521)
        } else if supported_curves.iter().any(|curve| algorithm.starts_with(curve)) {
            None
        } else {
            Some(Self::OtherAlgorithm)
        }
    }
}
