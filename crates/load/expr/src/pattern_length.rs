//! The length limit that regular expressions, paths and selectors share.

use crate::pattern_error::PatternError;

/// Longest pattern.
const PATTERN_BYTES_MAX: usize = 4 << 10;

pub(crate) fn check_length(pattern: &str) -> Result<(), PatternError> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(PatternError::TooLong { bytes_max: PATTERN_BYTES_MAX });
    }
    Ok(())
}
