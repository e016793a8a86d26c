//! The conventions by which functions of Windows report failures, sizes, and times.

use std::io;
use std::os::windows::io::{FromRawHandle as _, OwnedHandle, RawHandle};
use std::time::Duration;

/// The unit of times.
pub(crate) const INTERVAL_NANOS: u64 = 100;

/// Converts the result of a function that returns zero if it fails.
pub(crate) fn check(status: i32) -> io::Result<()> {
    if status == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Converts the result of a function that returns a null handle if it fails.
///
/// # Safety
/// The handle must be null, or open and without another owner.
#[expect(unsafe_code, reason = "takes over a raw handle")]
pub(crate) unsafe fn own_handle(handle: RawHandle) -> io::Result<OwnedHandle> {
    if handle.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is not null, so the caller gives it up.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

#[expect(clippy::cast_possible_truncation, reason = "the structures of Windows are small")]
pub(crate) const fn structure_bytes<T>(structure: &T) -> u32 {
    size_of_val(structure) as u32
}

/// Rounds a time up to whole intervals.
pub(crate) fn to_intervals(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(INTERVAL_NANOS.into())).unwrap_or(i64::MAX)
}
