//! TLS, key rotation, and the audit trail.

pub(crate) mod api_certificate;
pub(crate) mod audit;
pub(crate) mod keys;
pub(crate) mod pem;
mod revocations;
pub(crate) mod tls;
pub(crate) mod verifier;
