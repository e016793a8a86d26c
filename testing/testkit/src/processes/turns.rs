//! Limits how many tests of one binary run at the same time.
//!
//! These tests mostly wait for other processes, so `.cargo/test-runner` gives them many threads,
//! and this module decides how many of them proceed: many while they wait, and few while they
//! compute. A fixed number would either leave the cores idle or starve processes.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

/// With more threads than this waiting for each core, another test would only slow all of them.
const RUNNABLE_PER_CORE: f64 = 3.5;
/// The runnable threads that a test is expected to add, until its processes have started.
const RUNNABLE_PER_TEST: f64 = 1.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The weight of a sample, with which the average covers about a second.
const SAMPLE_WEIGHT: f64 = 0.05;

/// All tests of the first phase run before those of the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Busy,
    Quiet,
}

impl Phase {
    /// Maximum number of concurrent tests per core.
    const fn per_core(self, has_room: bool) -> usize {
        match self {
            Self::Busy if has_room => 6,
            // Tests go on even if the load is that of others, such as a container's host.
            Self::Busy => 2,
            Self::Quiet => 1,
        }
    }
}

#[derive(Default)]
struct Queue {
    /// Ordered by phase, then by arrival.
    waiting: BTreeSet<(Phase, u64)>,
    arrivals: u64,
    running: Vec<(Phase, ThreadId)>,
    /// Moving average of the machine's runnable threads.
    runnable: f64,
}

impl Queue {
    #[expect(clippy::cast_precision_loss, reason = "a number of cores")]
    fn admits(&self, ticket: (Phase, u64), cores: usize) -> bool {
        let has_room = self.runnable < RUNNABLE_PER_CORE * cores as f64;
        self.waiting.first() == Some(&ticket)
            && self.running.iter().all(|(phase, _)| *phase == ticket.0)
            && self.running.len() < ticket.0.per_core(has_room) * cores
    }
}

/// The threads that run or wait for a core, except the caller. Only Linux tells.
fn runnable() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    let count: f64 = text.split(' ').nth(3)?.split_once('/')?.0.parse().ok()?;
    Some(count - 1.0)
}

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { waiting: BTreeSet::new(), arrivals: 0, running: Vec::new(), runnable: 0.0 });
static CHANGED: Condvar = Condvar::new();

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A test's permit to run, released on drop.
pub(super) struct Turn(Option<(Phase, ThreadId)>);

impl Turn {
    /// Waits for a permit. A test waits only once: its further worlds, including those on threads
    /// that it spawns, share the first permit, so it takes one before it spawns them.
    pub(super) fn take(phase: Phase) -> Self {
        let (test, mut queue) = (thread::current(), queue());
        if test.name().is_none() || queue.running.iter().any(|(_, id)| *id == test.id()) {
            return Self(None);
        }
        queue.arrivals += 1;
        let ticket = (phase, queue.arrivals);
        queue.waiting.insert(ticket);
        let cores = thread::available_parallelism().map_or(1, usize::from);
        while !queue.admits(ticket, cores) {
            if queue.waiting.first() != Some(&ticket) {
                queue = CHANGED.wait(queue).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            let waited = CHANGED.wait_timeout(queue, SAMPLE_INTERVAL);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            let now = runnable().unwrap_or(f64::from(u16::MAX));
            queue.runnable += SAMPLE_WEIGHT * (now - queue.runnable);
        }
        queue.runnable += RUNNABLE_PER_TEST;
        queue.waiting.remove(&ticket);
        queue.running.push((phase, test.id()));
        CHANGED.notify_all();
        Self(Some((phase, test.id())))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        queue().running.retain(|turn| Some(*turn) != self.0);
        CHANGED.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::Phase::{Busy, Quiet};
    use super::*;

    #[test]
    fn quiet_tests_wait_for_all_others_and_each_phase_has_its_limit() {
        let admitted = |waiting: &[(Phase, u64)], phase, count| {
            let queue = Queue {
                waiting: waiting.iter().copied().collect(),
                running: vec![(phase, thread::current().id()); count],
                ..Queue::default()
            };
            waiting.iter().filter(|it| queue.admits(**it, 2)).map(|it| it.1).collect::<Vec<_>>()
        };
        let mixed = [(Quiet, 1), (Busy, 2), (Busy, 3)];

        assert_eq!(admitted(&mixed, Busy, 11), [2]);
        assert_eq!(admitted(&mixed, Quiet, 0), [2]);
        assert_eq!(admitted(&[(Quiet, 1)], Quiet, 1), [1]);
        assert!(admitted(&mixed, Busy, 12).is_empty());
        assert!(admitted(&mixed, Quiet, 1).is_empty());
        assert!(admitted(&[(Quiet, 1)], Busy, 1).is_empty());
        assert!(admitted(&[(Quiet, 1)], Quiet, 2).is_empty());
    }

    #[test]
    fn a_busy_machine_runs_fewer_tests_but_some() {
        let admits = |runnable, count| {
            let running = vec![(Busy, thread::current().id()); count];
            Queue { waiting: [(Busy, 1)].into(), arrivals: 1, running, runnable }
                .admits((Busy, 1), 2)
        };

        assert_eq!([admits(6.0, 4), admits(8.0, 4), admits(500.0, 3)], [true, false, true]);
    }
}
