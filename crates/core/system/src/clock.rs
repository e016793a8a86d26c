//! The CPU time of threads, and how punctually the system wakes them.

#[cfg(windows)]
pub(crate) mod windows;

use std::time::Duration;

/// The CPU time of the calling thread. It does not advance while the thread is descheduled.
///
/// Windows charges a tick of 15.6 ms to whichever thread is running when the tick ends. One short
/// measurement is meaningless there, but the sum of many is right.
#[inline]
#[must_use]
pub fn thread_cpu_time() -> Duration {
    #[cfg(unix)]
    let time =
        Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime));
    #[cfg(windows)]
    let time = windows::thread_cpu_time();

    // A thread can always read its own time, which is never negative.
    time.unwrap_or_default()
}

/// Makes all sleeps and timeouts of this process precise to about a millisecond. Only Windows needs
/// this, where they otherwise end up to 15.6 ms late.
pub fn use_precise_timers() {
    #[cfg(windows)]
    windows::use_precise_timers();
}

/// Lets the calling thread, which must mostly sleep, preempt busy threads when it wakes up. Only
/// Windows needs this, where it otherwise waits for the end of their time slice.
pub fn wake_thread_promptly() {
    #[cfg(windows)]
    windows::raise_thread_priority();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "compares two clocks")]
    fn cpu_time_advances_only_for_the_thread_that_computes() {
        const WORK: Duration = Duration::from_millis(200);
        let started_at = std::time::Instant::now();
        let own_time_before = thread_cpu_time();

        let computing = std::thread::spawn(move || {
            while thread_cpu_time() < WORK {
                assert!(started_at.elapsed().as_secs() < 120, "the CPU time does not advance");
                std::hint::black_box((0..std::hint::black_box(100_000_u64)).sum::<u64>());
            }
        });
        computing.join().unwrap();

        assert!(started_at.elapsed() > WORK / 2);
        assert!(thread_cpu_time() - own_time_before < WORK / 2);
    }
}
