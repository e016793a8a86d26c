//! The memory of this process and of the machine on Windows.
#![expect(unsafe_code, reason = "calls Windows")]

use windows_sys::Win32::System::ProcessStatus::{K32GetProcessMemoryInfo, PROCESS_MEMORY_COUNTERS};
use windows_sys::Win32::System::SystemInformation::{GlobalMemoryStatusEx, MEMORYSTATUSEX};
use windows_sys::Win32::System::Threading::GetCurrentProcess;

use crate::win32::structure_bytes;

/// The private memory that this process has committed, in bytes. Its resident size would hide a
/// shortage, because it shrinks as soon as Windows starts paging.
pub(super) fn own_memory() -> Option<u64> {
    Some(counters()?.PagefileUsage as u64)
}

pub(crate) fn resident_bytes() -> Option<u64> {
    Some(counters()?.WorkingSetSize as u64)
}

/// Total memory of the machine, in bytes.
pub(super) fn machine_memory() -> Option<u64> {
    let mut memory = MEMORYSTATUSEX::default();
    memory.dwLength = structure_bytes(&memory);
    // SAFETY: the call only writes to the structure, which states its own size.
    let status = unsafe { GlobalMemoryStatusEx(&raw mut memory) };
    (status != 0).then_some(memory.ullTotalPhys)
}

fn counters() -> Option<PROCESS_MEMORY_COUNTERS> {
    let mut counters = PROCESS_MEMORY_COUNTERS::default();
    let bytes = structure_bytes(&counters);
    // SAFETY: the handle is always valid, and the structure has the stated size.
    let status = unsafe { K32GetProcessMemoryInfo(GetCurrentProcess(), &raw mut counters, bytes) };
    (status != 0).then_some(counters)
}
