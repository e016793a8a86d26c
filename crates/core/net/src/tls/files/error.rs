//! The errors in files with certificates and keys.

/// A file cannot be used. The caller names the file, and no message quotes a key or a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum TlsFileError {
    #[error("it is damaged, or is not in PEM, DER, PKCS#7, or PKCS#12 format")]
    UnknownFormat,
    #[error(
        "it is a Java key store; convert it with `keytool -importkeystore -srckeystore FILE \
         -destkeystore client.p12 -deststoretype PKCS12`"
    )]
    JavaKeyStore,
    #[error("it is incomplete: the line `-----END {label}-----` is missing")]
    Truncated { label: String },
    #[error("its section `{label}` is not valid Base64")]
    DamagedSection { label: String },
    #[error("it is a PKCS#7 file without a readable list of certificates")]
    DamagedBundle,
    #[error("it contains {found}, but no certificate")]
    NoCertificate { found: String },
    #[error("it contains {found}, but no private key for TLS")]
    NoKey { found: String },

    #[error("it is encrypted, and needs a `password`")]
    MissingPassword,
    #[error("the password is wrong")]
    WrongPassword,
    #[error(
        "decrypting it takes {count} iterations, but the limit is {limit}; export it again with \
         fewer, such as with OpenSSL's `-iter 600000`"
    )]
    TooManyIterations { count: u64, limit: u64 },
    #[error("OpenSSL cannot decrypt it: {reasons}")]
    Undecryptable { reasons: String },
    #[error(
        "it is a PKCS#12 file, and this build lacks the feature `openssl`; install Hyperscale with \
         `--features openssl`, or convert the file with `openssl pkcs12 -in FILE -out client.pem \
         -nodes` (add `-legacy` for an older export)"
    )]
    Pkcs12NeedsFeature,
    #[error(
        "the key is encrypted, and this build lacks the feature `openssl`; install Hyperscale with \
         `--features openssl`, or decrypt the key with `openssl pkey -in FILE -out plain.key`"
    )]
    EncryptedKeyNeedsFeature,
}
