//! Resource limits on Windows.

use std::io;
use std::os::windows::io::AsRawHandle as _;
use std::ptr::null;
use std::time::Duration;

use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION,
    JOB_OBJECT_LIMIT_PROCESS_MEMORY, JOB_OBJECT_LIMIT_PROCESS_TIME,
    JOBOBJECT_BASIC_LIMIT_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectExtendedLimitInformation, SetInformationJobObject,
};
use windows_sys::Win32::System::Threading::GetCurrentProcess;

use crate::win32::{check, own_handle, structure_bytes, to_intervals};

/// Returns `None`, because Windows sets no limit on open files and connections.
#[must_use]
pub fn descriptor_limit() -> Option<u64> {
    None
}

/// Allows as many open files and connections as the system does, which is the default on Windows.
///
/// # Errors
///
/// Only on other systems.
pub fn raise_descriptor_limit() -> io::Result<()> {
    Ok(())
}

/// Asks that new files be accessible only to their owner.
///
/// # Errors
///
/// Always, because a file gets its permissions from its directory on Windows.
pub fn keep_private() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Lets the system end this process when it has used this much.
///
/// # Errors
///
/// If a limit cannot be set.
#[expect(unsafe_code, reason = "calls Windows")]
pub fn confine(cpu_seconds: u64, memory_bytes: u64) -> io::Result<()> {
    let limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION {
        BasicLimitInformation: JOBOBJECT_BASIC_LIMIT_INFORMATION {
            PerProcessUserTimeLimit: to_intervals(Duration::from_secs(cpu_seconds)),
            LimitFlags: JOB_OBJECT_LIMIT_PROCESS_TIME
                | JOB_OBJECT_LIMIT_PROCESS_MEMORY
                | JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION,
            ..Default::default()
        },
        ProcessMemoryLimit: usize::try_from(memory_bytes).unwrap_or(usize::MAX),
        ..Default::default()
    };

    // SAFETY: the attributes and the name are optional, and the result is a new handle or null.
    let job = unsafe { own_handle(CreateJobObjectW(null(), null())) }?;
    // SAFETY: the structure is the one for this class of information, and has the stated size.
    check(unsafe {
        SetInformationJobObject(
            job.as_raw_handle(),
            JobObjectExtendedLimitInformation,
            (&raw const limits).cast(),
            structure_bytes(&limits),
        )
    })?;

    // The job object outlives its handle for as long as it contains a process.
    // SAFETY: both handles are valid.
    check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), GetCurrentProcess()) })
}
