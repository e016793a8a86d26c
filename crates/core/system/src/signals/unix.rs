//! Signals on Linux and macOS.

use std::io;
use std::os::unix::net::UnixStream;

pub(super) use tokio::signal::unix::Signal as Source;
use tokio::signal::unix::SignalKind;

use crate::process::Signal;

pub(super) fn subscribe(signal: Signal) -> io::Result<Vec<Source>> {
    Ok(vec![tokio::signal::unix::signal(SignalKind::from_raw(signal.number()))?])
}

pub(super) fn check_runtime_descriptors() -> io::Result<()> {
    // The descriptors for signals are the fourth and fifth that Tokio opens.
    let _descriptors = [UnixStream::pair()?, UnixStream::pair()?, UnixStream::pair()?];
    Ok(())
}

#[expect(unsafe_code, reason = "no safe wrapper reads an action without replacing it")]
pub(super) fn is_signal_ignored(signal: i32) -> bool {
    // SAFETY: the struct has only integers and an optional function pointer, so zeros are valid.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call changes nothing, and only writes to `action`.
    let status = unsafe { libc::sigaction(signal, std::ptr::null(), &raw mut action) };

    status == 0 && action.sa_sigaction == libc::SIG_IGN
}
