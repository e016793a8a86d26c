//! The length limit that regular expressions, paths and selectors share.

/// Longest pattern.
const PATTERN_BYTES_MAX: usize = 4 << 10;

pub(crate) fn check_length(pattern: &str) -> Result<(), String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("it has more than {PATTERN_BYTES_MAX} bytes"));
    }
    Ok(())
}
