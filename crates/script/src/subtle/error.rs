//! The errors of WebCrypto operations. Scripts get their messages as an `OperationError`.

use std::error::Error;

pub(super) type Result<T> = std::result::Result<T, CryptoError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CryptoError {
    #[error(transparent)]
    UnsupportedOperation(Box<UnsupportedOperation>),
    #[error("unsupported hash {0}")]
    UnsupportedHash(Box<str>),
    #[error("with this length and salt, iterations must be between 1 and {max}")]
    Iterations { max: usize },
    #[error("the length must be at most {max_bits} bits")]
    DerivedLength { max_bits: usize },

    #[error("invalid key length {bytes} bytes")]
    AesKeyLength { bytes: usize },
    #[error("AES-CBC needs an `iv` of 16 bytes")]
    CbcIvLength,
    #[error("invalid padding")]
    Padding,
    #[error("AES-CTR needs a `counter` of 16 bytes")]
    CounterBlockLength,
    #[error("the counter must have 1 to 128 bits")]
    CounterBits,
    #[error("invalid initialization vector length, it must be 12 bytes")]
    GcmIvLength,
    #[error("invalid tag length")]
    TagLength,
    #[error("the data is shorter than its authentication tag")]
    MissingTag,
    #[error("could not decrypt")]
    TagMismatch,

    #[error("an RSA key must have {min} to {max} bits")]
    RsaKeyBits { min: u32, max: u32 },
    #[error("the public exponent must be odd")]
    EvenExponent,
    #[error("the key has more than two primes")]
    TooManyPrimes,
    #[error("the key has no coefficient")]
    MissingCoefficient,

    /// A cryptography library has failed, for example on a malformed key.
    #[error(transparent)]
    Library(Box<dyn Error>),
}

#[derive(Debug, thiserror::Error)]
#[error("{algorithm} cannot {operation}")]
pub(crate) struct UnsupportedOperation {
    pub(super) algorithm: String,
    pub(super) operation: String,
}

pub(super) fn library_error(error: impl Error + 'static) -> CryptoError {
    CryptoError::Library(Box::new(error))
}
