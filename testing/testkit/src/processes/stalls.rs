//! Measures stalls of the machine itself, so that tests do not blame a node for them.

use std::fs::File;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::{World, now};

const EVERY: Duration = Duration::from_millis(100);

/// A thread that does what a node needs to keep a lease: it wakes up, and writes to the disk.
pub struct StallWatch {
    stop: SyncSender<()>,
    thread: JoinHandle<Duration>,
}

impl StallWatch {
    pub fn start(world: &World) -> Self {
        let mut file = File::create(world.path("stall-watch")).unwrap();
        let (stop, stopped) = mpsc::sync_channel(0);
        let thread = thread::spawn(move || {
            let (mut last, mut longest) = (now(), Duration::ZERO);
            while stopped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                file.write_all(b".").unwrap();
                file.sync_data().unwrap();
                let at = now();
                longest = longest.max((at - last).saturating_sub(EVERY));
                last = at;
            }
            longest
        });
        Self { stop, thread }
    }

    /// The longest wait for a core or for the disk.
    pub fn longest(self) -> Duration {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}
