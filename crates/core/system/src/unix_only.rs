//! The error for features that Hyperscale has only on Linux and macOS.

use std::io;

/// A feature is not available on Windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "Hyperscale for Windows does not support {feature}. Use Hyperscale for Linux in WSL: \
     https://learn.microsoft.com/windows/wsl/install"
)]
pub struct UnixOnly {
    feature: &'static str,
}

impl UnixOnly {
    /// `feature` is the name that users know, such as "the playground".
    #[must_use]
    pub const fn new(feature: &'static str) -> Self {
        Self { feature }
    }
}

impl From<UnixOnly> for io::Error {
    fn from(error: UnixOnly) -> Self {
        Self::new(io::ErrorKind::Unsupported, error)
    }
}

/// Refuses a feature by name. Call this before the feature has any effect.
///
/// # Errors
///
/// On Windows.
#[inline]
pub const fn require_unix(feature: &'static str) -> Result<(), UnixOnly> {
    if cfg!(unix) { Ok(()) } else { Err(UnixOnly::new(feature)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_io_error_keeps_the_feature_and_the_advice() {
        let error = io::Error::from(UnixOnly::new("the playground"));

        let message = error.to_string();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(
            message.contains("support the playground.") && message.contains("WSL"),
            "{message}"
        );
    }
}
