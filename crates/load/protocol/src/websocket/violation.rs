//! Errors in the frames that a server sends.

use crate::budget::KEPT_BYTES_MAX;

// These close codes are defined in RFC 6455, section 7.4.1.
pub(super) const INVALID_FRAME: u16 = 1002;
pub(super) const INVALID_TEXT: u16 = 1007;
pub(super) const TOO_LARGE: u16 = 1009;

/// A protocol violation by the server: the code to close with, and a description.
#[derive(Debug, PartialEq, Eq)]
pub struct Violation(pub u16, pub String);

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T, Violation> {
    Err(Violation(INVALID_FRAME, message.into()))
}

pub(super) fn too_large<T>() -> Result<T, Violation> {
    Err(Violation(TOO_LARGE, format!("a message has more than {} MiB", KEPT_BYTES_MAX >> 20)))
}
