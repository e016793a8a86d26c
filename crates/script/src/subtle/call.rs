//! The arguments that `js/webcrypto` passes for an operation.

use super::error::{CryptoError, UnsupportedOperation};

/// A WebCrypto operation with its parameters.
pub(crate) struct Call<'a> {
    /// For example, `encrypt` or `sign`.
    pub(crate) operation: &'a str,
    /// The name of an algorithm, such as `AES-GCM`, or of a curve, such as `P-256`.
    pub(crate) algorithm: &'a str,
    /// The name of a hash as in `k6/crypto`, such as `sha256`.
    pub(crate) hash: &'a str,
    /// A length, whose meaning and unit depend on the algorithm.
    pub(crate) size: u32,
    /// The number of iterations of PBKDF2.
    pub(crate) rounds: u32,
    /// The key, followed by the other binary inputs.
    pub(crate) inputs: &'a [Vec<u8>],
}

impl Call<'_> {
    /// The first `N` inputs. Those that the script has left out are empty.
    pub(super) fn inputs<const N: usize>(&self) -> [&[u8]; N] {
        std::array::from_fn(|index| self.inputs.get(index).map_or(&[][..], Vec::as_slice))
    }

    pub(super) fn unsupported(&self) -> CryptoError {
        CryptoError::UnsupportedOperation(Box::new(UnsupportedOperation {
            algorithm: self.algorithm.to_owned(),
            operation: self.operation.to_owned(),
        }))
    }
}

/// Encodes the result of `verify` as one byte, because every operation returns bytes.
pub(super) fn encode_bool(value: bool) -> Vec<u8> {
    vec![u8::from(value)]
}
