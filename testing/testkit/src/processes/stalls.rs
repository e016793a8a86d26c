//! Measures stalls of the machine itself, so that tests do not blame a node for them.

use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::now;

const EVERY: Duration = Duration::from_millis(100);

/// A thread that does what a node needs to keep a lease: it wakes up.
pub struct StallWatch {
    stop: SyncSender<()>,
    thread: JoinHandle<Duration>,
}

impl StallWatch {
    pub fn start() -> Self {
        let (stop, stopped) = mpsc::sync_channel(0);
        let thread = thread::spawn(move || {
            let (mut last, mut longest) = (now(), Duration::ZERO);
            while stopped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                let at = now();
                longest = longest.max((at - last).saturating_sub(EVERY));
                last = at;
            }
            longest
        });
        Self { stop, thread }
    }

    /// The longest wait for a core.
    pub fn longest(self) -> Duration {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}
