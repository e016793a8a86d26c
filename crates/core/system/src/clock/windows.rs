//! CPU times and scheduling on Windows.
#![expect(unsafe_code, reason = "calls Windows")]

use std::io;
use std::sync::Once;
use std::time::Duration;

use windows_sys::Win32::Foundation::FILETIME;
use windows_sys::Win32::Media::timeBeginPeriod;
use windows_sys::Win32::System::Threading::{
    GetCurrentProcess, GetCurrentThread, GetProcessTimes, GetThreadTimes,
    PROCESS_POWER_THROTTLING_CURRENT_VERSION, PROCESS_POWER_THROTTLING_EXECUTION_SPEED,
    PROCESS_POWER_THROTTLING_IGNORE_TIMER_RESOLUTION, PROCESS_POWER_THROTTLING_STATE,
    ProcessPowerThrottling, SetProcessInformation, SetThreadPriority,
    THREAD_PRIORITY_TIME_CRITICAL,
};

use crate::win32::{INTERVAL_NANOS, check, structure_bytes};

const TIMER_PERIOD_MS: u32 = 1;

pub(super) fn thread_cpu_time() -> io::Result<Duration> {
    let [created, ended, kernel, user] = &mut [FILETIME::default(); 4];
    // SAFETY: the handle is always valid, and the call only writes the four times.
    check(unsafe { GetThreadTimes(GetCurrentThread(), created, ended, kernel, user) })?;
    Ok(to_duration(*kernel) + to_duration(*user))
}

pub(crate) fn process_cpu_time() -> io::Result<Duration> {
    let [created, ended, kernel, user] = &mut [FILETIME::default(); 4];
    // SAFETY: the handle is always valid, and the call only writes the four times.
    check(unsafe { GetProcessTimes(GetCurrentProcess(), created, ended, kernel, user) })?;
    Ok(to_duration(*kernel) + to_duration(*user))
}

fn to_duration(time: FILETIME) -> Duration {
    let intervals = (u64::from(time.dwHighDateTime) << 32) | u64::from(time.dwLowDateTime);
    Duration::from_nanos(intervals.saturating_mul(INTERVAL_NANOS))
}

pub(super) fn use_precise_timers() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // While the window of a process is hidden, Windows 11 ignores its timer period, and moves it
        // to slower cores. Windows 10 knows only the second policy, and refuses a request for both.
        let speed = PROCESS_POWER_THROTTLING_EXECUTION_SPEED;
        if !disable_throttling(speed | PROCESS_POWER_THROTTLING_IGNORE_TIMER_RESOLUTION) {
            disable_throttling(speed);
        }

        // This lasts until the process ends, and fails only for a period that is out of range.
        // SAFETY: the function has no preconditions.
        unsafe { timeBeginPeriod(TIMER_PERIOD_MS) };
    });
}

/// Returns false if this version of Windows lacks one of the policies.
fn disable_throttling(policies: u32) -> bool {
    let state = PROCESS_POWER_THROTTLING_STATE {
        Version: PROCESS_POWER_THROTTLING_CURRENT_VERSION,
        ControlMask: policies,
        StateMask: 0,
    };

    // SAFETY: the structure is the one for this class of information, and has the stated size.
    let status = unsafe {
        SetProcessInformation(
            GetCurrentProcess(),
            ProcessPowerThrottling,
            (&raw const state).cast(),
            structure_bytes(&state),
        )
    };
    status != 0
}

pub(super) fn raise_thread_priority() {
    // A lower level would lose against threads that Windows boosts after their I/O. This one needs
    // no privilege, so the call does not fail.
    // SAFETY: the handle is always valid.
    unsafe { SetThreadPriority(GetCurrentThread(), THREAD_PRIORITY_TIME_CRITICAL) };
}
