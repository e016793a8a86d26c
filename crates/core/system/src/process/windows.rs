//! Processes on Windows.

#![expect(unsafe_code, reason = "the standard library cannot open a process by its ID")]

use std::io;
use std::os::windows::io::{AsRawHandle as _, OwnedHandle};
use std::os::windows::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};

use windows_sys::Win32::Foundation::{
    ERROR_NOT_ENOUGH_QUOTA, FALSE, STATUS_ACCESS_VIOLATION, STATUS_NO_MEMORY,
    STATUS_QUOTA_EXCEEDED, STATUS_STACK_BUFFER_OVERRUN, STATUS_STACK_OVERFLOW, WAIT_TIMEOUT,
};
use windows_sys::Win32::System::Threading::{
    CREATE_NEW_PROCESS_GROUP, OpenProcess, PROCESS_SYNCHRONIZE, PROCESS_TERMINATE,
    TerminateProcess, WaitForSingleObject,
};

use super::{ExhaustedResource, Signal};
use crate::unix_only::UnixOnly;
use crate::win32::{check, own_handle};

/// The exit code that `Child::kill` gives, too.
const KILLED: u32 = 1;

pub(super) const fn signal_number(signal: Signal) -> i32 {
    match signal {
        Signal::Hangup => 1,
        Signal::Interrupt => 2,
        Signal::Quit => 3,
        Signal::Abort => 6,
        Signal::Kill => 9,
        Signal::User1 => 10,
        Signal::User2 => 12,
        Signal::Terminate => 15,
        Signal::Continue => 18,
        Signal::Stop => 19,
    }
}

pub(super) fn send_signal(id: u32, signal: Signal) -> io::Result<()> {
    if signal != Signal::Kill {
        return Err(UnixOnly::new("sending signals").into());
    }

    let process = open_process(id)?;
    // SAFETY: the handle stays open during the call, which accesses no memory.
    check(unsafe { TerminateProcess(process.as_raw_handle(), KILLED) })
}

pub(super) fn signal_group(_id: u32, _signal: Signal) -> io::Result<()> {
    Err(UnixOnly::new("sending signals").into())
}

pub(super) fn start_own_group(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

pub(super) fn is_alive(id: u32) -> bool {
    // An ended process can still be opened for as long as anyone has a handle to it.
    let Ok(process) = open_process(id) else { return false };
    // SAFETY: the handle stays open during the call, which accesses no memory.
    unsafe { WaitForSingleObject(process.as_raw_handle(), 0) == WAIT_TIMEOUT }
}

pub(super) fn ending_signal(_status: ExitStatus) -> Option<i32> {
    None
}

pub(super) fn exhausted_resource(status: ExitStatus) -> Option<ExhaustedResource> {
    const NOT_ENOUGH_QUOTA: i32 = ERROR_NOT_ENOUGH_QUOTA.cast_signed();

    match status.code()? {
        // These are the kernel's and Win32's codes for the time limit of a job object.
        STATUS_QUOTA_EXCEEDED | NOT_ENOUGH_QUOTA => Some(ExhaustedResource::CpuTime),
        // A failed allocation aborts, which Windows reports as a buffer overrun.
        STATUS_STACK_BUFFER_OVERRUN
        | STATUS_STACK_OVERFLOW
        | STATUS_ACCESS_VIOLATION
        | STATUS_NO_MEMORY => Some(ExhaustedResource::Memory),
        _ => None,
    }
}

pub(super) fn make_executable(_path: &Path) -> io::Result<()> {
    Err(UnixOnly::new("marking files as executable").into())
}

fn open_process(id: u32) -> io::Result<OwnedHandle> {
    // SAFETY: the call accesses no memory, and returns null or a new handle.
    unsafe { own_handle(OpenProcess(PROCESS_TERMINATE | PROCESS_SYNCHRONIZE, FALSE, id)) }
}
