//! Measures stalls of the machine itself, so that tests do not blame a node for them.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::{World, now};

const EVERY: Duration = Duration::from_millis(100);
/// A gate and its manager share a thread, which can make about this many writes before it answers
/// a worker. A slow disk therefore stalls them for much longer than a single write takes.
const WRITES_IN_A_ROW: usize = 8;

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
            let mut recent_waits = VecDeque::from([Duration::ZERO; WRITES_IN_A_ROW]);
            while stopped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                file.write_all(b".").unwrap();
                file.sync_data().unwrap();

                let at = now();
                recent_waits.pop_front();
                recent_waits.push_back((at - last).saturating_sub(EVERY));
                longest = longest.max(recent_waits.iter().sum());
                last = at;
            }
            longest
        });
        Self { stop, thread }
    }

    /// The longest total wait for a core and the disk during a series of writes.
    pub fn longest(self) -> Duration {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}
