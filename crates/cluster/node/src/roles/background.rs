//! Threads for the work that must not hold up a role: writes to the disk, and long computations.
//!
//! All roles of a process share one thread, which also renews the leases of workers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, channel, sync_channel};
use std::thread::{Builder, JoinHandle};

use tokio::sync::Notify;

use crate::error::{NodeError, io_error};

/// With this many outputs waiting for the disk, the role waits too.
const HELD_MAX: usize = 50_000;
/// The same with this many jobs that have not begun.
const QUEUED_MAX: usize = 1_024;

type Job<T> = Box<dyn FnOnce() -> T + Send>;

/// Runs jobs in order on a thread, which starts with the first job. Dropping it waits for all jobs.
pub(crate) struct Background<T> {
    name: &'static str,
    /// Tells the role's loop that a job has finished.
    wakeup: Arc<Notify>,
    thread: Option<JobThread<T>>,
    started: u64,
    finished: u64,
}

struct JobThread<T> {
    jobs: SyncSender<Job<T>>,
    outcomes: Receiver<T>,
    handle: JoinHandle<()>,
}

impl<T: Send + 'static> Background<T> {
    pub(crate) fn new(name: &'static str, wakeup: &Arc<Notify>) -> Self {
        Self { name, wakeup: Arc::clone(wakeup), thread: None, started: 0, finished: 0 }
    }

    pub(crate) fn start(
        &mut self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(), NodeError> {
        let thread = match self.thread.take() {
            Some(thread) => thread,
            None => self.spawn()?,
        };
        self.started += 1;
        self.thread.insert(thread).jobs.send(Box::new(job)).map_err(|_closed| thread_ended())
    }

    fn spawn(&self) -> Result<JobThread<T>, NodeError> {
        let (jobs, queue) = sync_channel::<Job<T>>(QUEUED_MAX);
        #[expect(clippy::disallowed_methods, reason = "a limit could block both threads")]
        let (finished, outcomes) = channel();
        let wakeup = Arc::clone(&self.wakeup);

        let work = move || {
            for job in queue {
                // The receiver lives until this thread has been joined.
                drop(finished.send(job()));
                wakeup.notify_one();
            }
        };
        let handle = Builder::new().name(self.name.to_owned()).spawn(work);
        Ok(JobThread { jobs, outcomes, handle: handle.map_err(io_error("cannot start a thread"))? })
    }

    /// Whether the outcome of some job has not been taken yet.
    pub(crate) const fn is_busy(&self) -> bool {
        self.finished < self.started
    }

    /// The outcome of the oldest job, if that has finished.
    pub(crate) fn take_outcome(&mut self) -> Result<Option<T>, NodeError> {
        self.receive(Receiver::try_recv)
    }

    /// The same, after waiting for that job.
    pub(crate) fn await_outcome(&mut self) -> Result<Option<T>, NodeError> {
        self.receive(|outcomes| outcomes.recv().map_err(TryRecvError::from))
    }

    fn receive(
        &mut self,
        receive: impl FnOnce(&Receiver<T>) -> Result<T, TryRecvError>,
    ) -> Result<Option<T>, NodeError> {
        let Some(thread) = self.thread.as_ref().filter(|_| self.is_busy()) else { return Ok(None) };
        match receive(&thread.outcomes) {
            Ok(outcome) => {
                self.finished += 1;
                Ok(Some(outcome))
            }
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(thread_ended()),
        }
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        let Some(JobThread { jobs, outcomes, handle }) = self.thread.take() else { return };
        drop(jobs);
        if handle.join().is_err() {
            tracing::error!(thread = self.name, "thread panicked");
        }
        drop(outcomes);
    }
}

fn thread_ended() -> NodeError {
    NodeError::Config("a thread of the node panicked; see the log".to_owned())
}

/// The writes of a role, with the outputs that must wait until earlier writes are durable.
///
/// A role assumes that each write is complete before its next output takes effect. Other nodes cannot
/// tell a held output from a slow network, so the role can go on while the disk works.
pub(crate) struct WriteBehind<Input, Output> {
    /// A write can have an input for the role as its outcome.
    writes: Background<Result<Option<Input>, NodeError>>,
    /// Each output, with the number of writes before it.
    held: VecDeque<(u64, Output)>,
}

impl<Input: Send + 'static, Output> WriteBehind<Input, Output> {
    pub(crate) fn new(name: &'static str, wakeup: &Arc<Notify>) -> Self {
        Self { writes: Background::new(name, wakeup), held: VecDeque::new() }
    }

    pub(crate) fn write(
        &mut self,
        write: impl FnOnce() -> Result<Option<Input>, NodeError> + Send + 'static,
    ) -> Result<(), NodeError> {
        self.writes.start(write)
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.writes.is_busy() && self.held.is_empty()
    }

    /// Holds an output until all earlier writes are durable, or returns it if they are.
    pub(crate) fn hold(&mut self, output: Output) -> Option<Output> {
        if self.is_idle() {
            return Some(output);
        }
        self.held.push_back((self.writes.started, output));
        None
    }

    pub(crate) fn discard_held(&mut self, is_void: impl Fn(&Output) -> bool) {
        self.held.retain(|(_, output)| !is_void(output));
    }

    /// The inputs that the finished writes have for the role. A failed write stops the node.
    pub(crate) fn take_inputs(&mut self) -> Result<Vec<Input>, NodeError> {
        let mut inputs = Vec::new();
        if self.held.len() >= HELD_MAX
            && let Some(outcome) = self.writes.await_outcome()?
        {
            inputs.extend(outcome?);
        }
        while let Some(outcome) = self.writes.take_outcome()? {
            inputs.extend(outcome?);
        }
        Ok(inputs)
    }

    /// The next held output that may take effect, after [`Self::take_inputs`].
    pub(crate) fn release(&mut self) -> Option<Output> {
        let finished = self.writes.finished;
        self.held.pop_front_if(|(writes, _)| *writes <= finished).map(|(_, output)| output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_output_waits_for_the_writes_before_it_but_not_for_later_ones() {
        let wakeup = Arc::new(Notify::new());
        let mut disk = WriteBehind::<&str, &str>::new("test", &wakeup);
        let (finish_first, first) = sync_channel(1);
        let (finish_second, second) = sync_channel(1);

        assert_eq!(disk.hold("before"), Some("before"));
        disk.write(move || Ok(first.recv().ok())).unwrap();
        assert_eq!(disk.hold("between"), None);
        disk.write(move || Ok(second.recv().ok())).unwrap();
        assert_eq!(disk.hold("after"), None);
        assert_eq!((disk.take_inputs().unwrap(), disk.release()), (vec![], None));

        finish_first.send("stored").unwrap();
        wakeup.notified().await;

        assert_eq!(disk.take_inputs().unwrap(), ["stored"]);
        assert_eq!([disk.release(), disk.release()], [Some("between"), None]);
        drop(finish_second);
    }

    #[tokio::test]
    async fn a_failed_write_is_an_error_of_the_role() {
        let wakeup = Arc::new(Notify::new());
        let mut disk = WriteBehind::<(), ()>::new("test", &wakeup);

        disk.write(|| Err(NodeError::Stopped)).unwrap();
        wakeup.notified().await;

        assert!(matches!(disk.take_inputs(), Err(NodeError::Stopped)));
    }
}
