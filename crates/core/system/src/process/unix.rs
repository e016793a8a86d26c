//! Processes on Linux and macOS.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitStatus};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal as NativeSignal, kill_process, kill_process_group, test_kill_process,
};

use super::{ExhaustedResource, Signal};

pub(super) const fn signal_number(signal: Signal) -> i32 {
    native_signal(signal).as_raw()
}

pub(super) fn send_signal(id: u32, signal: Signal) -> io::Result<()> {
    Ok(kill_process(native_id(id)?, native_signal(signal))?)
}

pub(super) fn signal_group(id: u32, signal: Signal) -> io::Result<()> {
    Ok(kill_process_group(native_id(id)?, native_signal(signal))?)
}

pub(super) fn start_own_group(command: &mut Command) {
    command.process_group(0);
}

pub(super) fn is_alive(id: u32) -> bool {
    native_id(id).and_then(test_kill_process).is_ok()
}

pub(super) fn ending_signal(status: ExitStatus) -> Option<i32> {
    status.signal()
}

pub(super) fn exhausted_resource(status: ExitStatus) -> Option<ExhaustedResource> {
    match status.signal()? {
        libc::SIGXCPU => Some(ExhaustedResource::CpuTime),
        // A failed allocation aborts, a full stack faults, and the kernel kills for lack of memory.
        libc::SIGABRT | libc::SIGSEGV | libc::SIGKILL => Some(ExhaustedResource::Memory),
        _ => None,
    }
}

pub(super) fn make_executable(path: &Path) -> io::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(0o700))
}

/// Refuses IDs that the system would read as zero or negative, because those address whole groups.
fn native_id(id: u32) -> Result<Pid, Errno> {
    i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)
}

const fn native_signal(signal: Signal) -> NativeSignal {
    match signal {
        Signal::Hangup => NativeSignal::HUP,
        Signal::Interrupt => NativeSignal::INT,
        Signal::Quit => NativeSignal::QUIT,
        Signal::Abort => NativeSignal::ABORT,
        Signal::Kill => NativeSignal::KILL,
        Signal::User1 => NativeSignal::USR1,
        Signal::User2 => NativeSignal::USR2,
        Signal::Terminate => NativeSignal::TERM,
        Signal::Continue => NativeSignal::CONT,
        Signal::Stop => NativeSignal::STOP,
    }
}
