//! The most precise timer of the system.

#[cfg(windows)]
mod windows;

#[cfg(target_os = "linux")]
pub use exact::Timer;
#[cfg(not(any(target_os = "linux", windows)))]
pub use plain::Timer;
#[cfg(windows)]
pub use windows::Timer;

#[cfg(target_os = "linux")]
mod exact {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::unix::AsyncFd;

    /// A `timerfd`, which is precise to some microseconds.
    #[derive(Debug)]
    pub struct Timer(AsyncFd<OwnedFd>);

    impl Timer {
        /// # Errors
        ///
        /// If the process has no descriptor left.
        pub fn new() -> io::Result<Self> {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
            #[expect(unsafe_code, reason = "registers a raw descriptor with Tokio")]
            // SAFETY: an `OwnedFd` names one open descriptor from here to its drop, and `AsyncFd`
            // owns it that long, as nothing here takes it out.
            Ok(Self(unsafe { AsyncFd::register(timer) }?))
        }

        /// Replaces the time at which it fires.
        ///
        /// # Errors
        ///
        /// If the system refuses.
        pub fn set(&mut self, after: Duration) -> io::Result<()> {
            let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
            let value = Timespec {
                tv_sec: i64::try_from(after.as_secs()).unwrap_or(i64::MAX),
                // Zero would disarm the timer.
                tv_nsec: i64::from(after.subsec_nanos().max(1)),
            };
            let spec = Itimerspec { it_interval: zero, it_value: value };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &spec)?;
            Ok(())
        }

        /// Waits until it fires. This is cancel safe.
        ///
        /// It also returns if an earlier setting has fired unnoticed, so check the clock afterward.
        ///
        /// # Errors
        ///
        /// If the system refuses.
        pub async fn fired(&mut self) -> io::Result<()> {
            // The descriptor is never read, which saves a system call. Tokio is notified of every
            // expiration regardless, and `set` clears the count that a read would return.
            self.0.readable().await?.clear_ready();
            Ok(())
        }
    }
}

#[cfg(not(any(target_os = "linux", windows)))]
#[expect(clippy::missing_errors_doc, reason = "only the timers of other systems can fail")]
mod plain {
    use std::io;
    use std::time::Duration;

    use tokio::time::Instant;

    /// Tokio's timer, which is precise to a millisecond.
    #[derive(Debug)]
    pub struct Timer(Instant);

    impl Timer {
        /// One that is due.
        pub fn new() -> io::Result<Self> {
            Ok(Self(Instant::now()))
        }

        /// Replaces the time at which it fires.
        pub fn set(&mut self, after: Duration) -> io::Result<()> {
            self.0 = Instant::now() + after;
            Ok(())
        }

        /// Waits until it fires. This is cancel safe.
        pub async fn fired(&mut self) -> io::Result<()> {
            tokio::time::sleep_until(self.0).await;
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, timeout};

    use super::Timer;

    #[tokio::test]
    async fn a_new_time_replaces_the_previous_one() {
        let mut timer = Timer::new().unwrap();

        for delay in [50, 0, 50].map(Duration::from_millis) {
            timer.set(Duration::from_secs(3_600)).unwrap();
            let set_at = Instant::now();

            timer.set(delay).unwrap();
            timeout(Duration::from_secs(60), timer.fired()).await.unwrap().unwrap();

            // The timers of Windows follow a coarser clock than `Instant`, so they can be early.
            assert!(set_at.elapsed() >= delay / 2);
        }
    }
}
