//! A child process that reads requests on stdin and responds on stdout, one JSON object per line: a
//! plug-in, or the browser driver.

mod group;
mod pipe;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, Shared};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_system::pipe::ChildPipes;
use tokio::io::BufReader;
use tokio::sync::oneshot;

use crate::process::group::ProcessGroup;
pub use crate::process::group::{SpawnedProcess, spawn};
pub use crate::process::pipe::{Head, Reply, line_excerpt};
use crate::process::pipe::{Pipe, read_line};
use crate::protocol::BackgroundTask;

/// Maximum size of the requests that are queued for writing.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// Minimum interval between two starts of a program.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

type StartResult<A, E> = Result<Rc<Process<A>>, E>;
type StartFuture<A, E> = Shared<LocalBoxFuture<'static, StartResult<A, E>>>;

/// A program that is started on demand and restarted after it exits. A pending start survives if
/// the call that began it is dropped. Every call that waits for a failed start gets a clone of its
/// error `E`. `A` is the parsed first line of the program's output.
pub struct Program<A, E> {
    last_start: RefCell<Option<Start<A, E>>>,
}

/// An attempt to start a program, which may be pending.
struct Start<A, E> {
    /// The time for which the attempt was scheduled.
    at: Instant,
    result: StartFuture<A, E>,
}

impl<A, E> Default for Program<A, E> {
    fn default() -> Self {
        Self { last_start: RefCell::new(None) }
    }
}

impl<A: 'static, E: Clone + 'static> Program<A, E> {
    /// Returns the running process, or starts one.
    ///
    /// # Errors
    /// The error of `start`.
    pub async fn process<F>(&self, start: impl FnOnce() -> F) -> StartResult<A, E>
    where
        F: Future<Output = Result<Process<A>, E>> + 'static,
    {
        let result = self.usable_start().unwrap_or_else(|| self.schedule_start(start()));
        result.await
    }

    /// Returns the last start if it is still pending, or its process is still running.
    fn usable_start(&self) -> Option<StartFuture<A, E>> {
        let result = self.last_start.borrow().as_ref()?.result.clone();
        match result.peek() {
            None => Some(result),
            Some(Ok(process)) if process.is_running() => Some(result),
            Some(_) => None,
        }
    }

    /// Schedules a start. Restarts are delayed, so that a crashing program causes no busy loop.
    fn schedule_start(
        &self,
        start: impl Future<Output = Result<Process<A>, E>> + 'static,
    ) -> StartFuture<A, E> {
        let previous_at = self.last_start.borrow().as_ref().map(|previous| previous.at);
        let restart_at = previous_at.map(|at| (at + RESTART_INTERVAL).max(clock::now()));
        let delayed_start = async move {
            if let Some(at) = restart_at {
                clock::sleep_until(at).await;
            }
            start.await.map(Rc::new)
        };

        let result = delayed_start.boxed_local().shared();
        let at = restart_at.unwrap_or_else(clock::now);
        self.last_start.replace(Some(Start { at, result: result.clone() }));
        result
    }
}

/// A program was started, but did not write a valid first line.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum HandshakeError<E> {
    #[error("`{name}` ended at once{exit_summary}")]
    Exited { name: String, exit_summary: String },
    /// The caller's parser rejected the line.
    #[error("{0}")]
    Greeting(E),
}

/// A running program.
pub struct Process<A> {
    /// The parsed greeting, which is its first line.
    pub greeting: A,
    pipe: Rc<Pipe>,
    _tasks: [BackgroundTask; 3],
    _group: Rc<ProcessGroup>,
}

impl<A> Process<A> {
    /// Waits for the first line without a timeout, and parses it with `parse`. `parse` also gets
    /// the process ID, with which the browser step tracks the CPU usage of its driver.
    ///
    /// # Errors
    /// If the process exits before its first line, or `parse` fails.
    pub async fn handshake<E>(
        name: &str,
        SpawnedProcess { group, pipes }: SpawnedProcess,
        parse: impl FnOnce(&[u8], u32) -> Result<A, E>,
    ) -> Result<Self, HandshakeError<E>> {
        let ChildPipes { stdin, stdout, stderr } = pipes;

        // The process lives as long as `group`, and each task as long as its `BackgroundTask`. An
        // early return therefore ends them all.
        let group = Rc::new(group);
        let pipe = Rc::new(Pipe::default());
        // Stderr is read from the start, because it explains an early exit.
        let stderr_reader = BackgroundTask::new(Rc::clone(&pipe).read_stderr(stderr));

        let mut stdout = BufReader::with_capacity(16 << 10, stdout);
        let greeting = match &read_line(&mut stdout).await {
            Ok(line) if !line.is_empty() => {
                parse(line, group.id).map_err(HandshakeError::Greeting)?
            }
            _ => {
                let exit_summary = pipe.exit_summary(&group).await;
                return Err(HandshakeError::Exited { name: name.to_owned(), exit_summary });
            }
        };

        let reader = BackgroundTask::new(Rc::clone(&pipe).read_responses(
            stdout,
            Rc::clone(&group),
            name.to_owned(),
        ));
        let writer = BackgroundTask::new(Rc::clone(&pipe).write_requests(stdin));
        Ok(Self { greeting, pipe, _tasks: [stderr_reader, reader, writer], _group: group })
    }

    /// False once the process has closed its output or written an invalid line.
    pub fn is_running(&self) -> bool {
        self.pipe.end_reason.borrow().is_none()
    }

    /// Sends a line that gets no response.
    pub fn send(&self, line: &str) {
        self.pipe.send(line);
    }

    /// Waits until the line that was just sent is written.
    pub async fn flush(&self) {
        if self.is_running() {
            self.pipe.written.notified().await;
        }
    }

    /// Sends the request that `line` builds from an ID, and waits for the response. If the future
    /// is dropped first, the line from `cancel` is sent. Both lines must end with a line feed.
    ///
    /// # Errors
    /// If the process has ended or does not read its input.
    pub async fn request(
        &self,
        line: impl FnOnce(u64) -> String,
        cancel: fn(u64) -> Option<String>,
    ) -> Result<Reply, Failure> {
        let pipe = &self.pipe;
        let ended =
            || Failure::new(Outcome::Reset, pipe.end_reason.borrow().clone().unwrap_or_default());
        if !self.is_running() {
            return Err(ended());
        }
        if pipe.queued.borrow().len() > QUEUED_BYTES_MAX {
            return Err(Failure::new(
                Outcome::Protocol,
                "the program is not reading requests from its standard input",
            ));
        }

        // The task that reads stdout finds the sender by the ID in the response. When the process
        // ends, that task drops all senders, which ends the wait below.
        let id = pipe.next_id.replace(pipe.next_id.get() + 1);
        let (sender, reply) = oneshot::channel();
        pipe.waiting.borrow_mut().insert(id, sender);
        let _waiting = PendingRequest { pipe, id, cancel };

        pipe.send(&line(id));
        reply.await.map_err(|_gone| ended())
    }
}

/// On drop, removes an unanswered request and sends its cancellation line, if it has one.
struct PendingRequest<'a> {
    pipe: &'a Pipe,
    id: u64,
    cancel: fn(u64) -> Option<String>,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let is_unanswered = self.pipe.waiting.borrow_mut().remove(&self.id).is_some();
        if is_unanswered && let Some(line) = (self.cancel)(self.id) {
            self.pipe.send(&line);
        }
    }
}
