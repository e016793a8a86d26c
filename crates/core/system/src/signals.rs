//! Reads how this process treats a signal.

use std::ffi::c_int;

/// Whether the signal is ignored, as `SIGHUP` is under `nohup`.
#[must_use]
#[expect(unsafe_code, reason = "no safe wrapper reads an action without replacing it")]
pub fn is_signal_ignored(signal: c_int) -> bool {
    // SAFETY: the struct has only integers and an optional function pointer, so zeros are valid.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call changes nothing, and only writes to `action`.
    let status = unsafe { libc::sigaction(signal, std::ptr::null(), &raw mut action) };

    status == 0 && action.sa_sigaction == libc::SIG_IGN
}
