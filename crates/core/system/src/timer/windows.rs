//! A waitable timer of Windows. Tokio cannot wait for one, so a thread does, and wakes the task.
#![expect(unsafe_code, reason = "calls Windows")]

use std::io;
use std::os::windows::io::{AsRawHandle as _, OwnedHandle};
use std::ptr::null;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use windows_sys::Win32::Foundation::WAIT_FAILED;
use windows_sys::Win32::System::Threading::{
    CREATE_WAITABLE_TIMER_HIGH_RESOLUTION, CreateWaitableTimerExW, INFINITE, SetWaitableTimer,
    TIMER_ALL_ACCESS, WaitForSingleObject,
};

use crate::clock::wake_thread_promptly;
use crate::win32::{check, own_handle, to_intervals};

/// A high-resolution timer, which is precise to about half a millisecond.
#[derive(Debug)]
pub struct Timer {
    timer: Arc<WaitableTimer>,
    expirations: mpsc::Receiver<io::Result<()>>,
}

impl Timer {
    /// # Errors
    ///
    /// If the system refuses another timer or thread.
    pub fn new() -> io::Result<Self> {
        // Windows 10 has the flag since version 1803. Without it, the period of the process applies.
        let timer = WaitableTimer::new(CREATE_WAITABLE_TIMER_HIGH_RESOLUTION)
            .or_else(|_unknown_flag| WaitableTimer::new(0))?;
        let timer = Arc::new(timer);

        let (sender, expirations) = mpsc::channel(1);
        let watched = Arc::clone(&timer);
        std::thread::Builder::new()
            .name("timer".to_owned())
            .spawn(move || forward_expirations(&watched, &sender))?;
        Ok(Self { timer, expirations })
    }

    /// Replaces the time at which it fires.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn set(&mut self, after: Duration) -> io::Result<()> {
        self.timer.set(after)
    }

    /// Waits until it fires. This is cancel safe.
    ///
    /// It also returns if an earlier setting has fired unnoticed, so check the clock afterward.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub async fn fired(&mut self) -> io::Result<()> {
        let expiration = self.expirations.recv().await;
        expiration.unwrap_or_else(|| Err(io::Error::other("the thread of the timer has ended")))
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // The thread ends when it finds the channel closed. If it cannot be woken, it sleeps until
        // the process ends.
        self.expirations.close();
        drop(self.timer.set(Duration::ZERO));
    }
}

fn forward_expirations(timer: &WaitableTimer, sender: &mpsc::Sender<io::Result<()>>) {
    wake_thread_promptly();
    loop {
        let expiration = timer.wait();
        let has_failed = expiration.is_err();

        // If the channel is full, the task has been woken already.
        let is_closed = matches!(sender.try_send(expiration), Err(TrySendError::Closed(_)));
        if is_closed || has_failed {
            return;
        }
    }
}

/// A timer that ends one wait each time that it fires.
#[derive(Debug)]
struct WaitableTimer(OwnedHandle);

impl WaitableTimer {
    fn new(flags: u32) -> io::Result<Self> {
        // SAFETY: the attributes and the name are optional, and the result is a new handle or null.
        let handle =
            unsafe { own_handle(CreateWaitableTimerExW(null(), null(), flags, TIMER_ALL_ACCESS)) };
        handle.map(Self)
    }

    fn set(&self, after: Duration) -> io::Result<()> {
        // A negative time is relative to now.
        let due = -to_intervals(after).max(1);
        let handle = self.0.as_raw_handle();
        // SAFETY: the handle is open, the time is copied, and there is no callback.
        check(unsafe { SetWaitableTimer(handle, &raw const due, 0, None, null(), 0) })
    }

    fn wait(&self) -> io::Result<()> {
        // SAFETY: the handle stays open while it is borrowed.
        let outcome = unsafe { WaitForSingleObject(self.0.as_raw_handle(), INFINITE) };
        if outcome == WAIT_FAILED { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_thread_ends_with_its_timer() {
        let mut timer = Timer::new().unwrap();
        timer.set(Duration::from_secs(3_600)).unwrap();
        let shared = Arc::downgrade(&timer.timer);

        drop(timer);

        let released = async {
            while shared.strong_count() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), released).await.unwrap();
    }
}
