//! An alarm that one thread can postpone without waking the thread that waits for it.
//!
//! It needs a timer of Linux. On other systems, waiting fails, and the caller polls instead.

use std::io;
use std::time::Duration;

#[cfg(target_os = "linux")]
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// An alarm for a thread that blocks.
#[derive(Debug)]
pub struct ThreadAlarm {
    #[cfg(target_os = "linux")]
    timer: std::os::fd::OwnedFd,
}

#[cfg(target_os = "linux")]
impl ThreadAlarm {
    /// Creates an alarm that is not set.
    ///
    /// # Errors
    ///
    /// If the system refuses another timer.
    pub fn new() -> io::Result<Self> {
        Ok(Self { timer: timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)? })
    }

    /// Replaces the time of the alarm. The delay must be above zero and below a second.
    pub fn set(&self, delay: Duration) {
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: Timespec { tv_sec: 0, tv_nsec: delay.subsec_nanos().into() },
        };
        let result = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once);
        assert!(result.is_ok(), "setting a timer fails only for invalid arguments");
    }

    /// Waits for the alarm. Returns false if it could not wait, for example because of a signal.
    pub fn wait(&self) -> bool {
        let mut expirations = [0_u8; 8];
        rustix::io::read(&self.timer, &mut expirations[..]).is_ok()
    }
}

#[cfg(not(target_os = "linux"))]
impl ThreadAlarm {
    /// Creates an alarm that is not set.
    ///
    /// # Errors
    ///
    /// If the system refuses another timer.
    pub fn new() -> io::Result<Self> {
        Ok(Self {})
    }

    /// Does nothing on this system.
    pub fn set(&self, _delay: Duration) {}

    /// Returns false, because this system cannot wait.
    pub fn wait(&self) -> bool {
        false
    }
}
