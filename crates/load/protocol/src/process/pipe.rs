//! The tasks that serve the standard streams of a child process. They write queued requests, match
//! each response line to its request by ID, and keep the end of stderr for error messages.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_system::pipe::{Receiver, Sender};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::{Notify, oneshot};

use crate::budget::KEPT_BYTES_MAX;
use crate::process::group::ProcessGroup;

/// Maximum length of a line of output.
const LINE_BYTES_MAX: usize = KEPT_BYTES_MAX;

/// Maximum length of program output that an error message quotes.
const QUOTED_BYTES_MAX: usize = 300;
const STDERR_TAIL_BYTES: usize = 4 * QUOTED_BYTES_MAX;

/// The time to wait for the exit status, which is available only after the output has closed.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The state that a process's reader and writer tasks share.
#[derive(Default)]
pub(super) struct Pipe {
    pub(super) next_id: Cell<u64>,
    /// Lines that have not been written to stdin yet.
    pub(super) queued: RefCell<Vec<u8>>,
    /// Signals that `queued` has data.
    has_output: Notify,
    /// Signals that `queued` is drained.
    pub(super) written: Notify,
    /// The callers that wait for a response, by request ID.
    pub(super) waiting: RefCell<HashMap<u64, oneshot::Sender<Reply>>>,
    /// The last bytes of standard error.
    stderr_tail: RefCell<Vec<u8>>,
    /// The reason why the output has ended.
    pub(super) end_reason: RefCell<Option<String>>,
}

impl Pipe {
    pub(super) fn send(&self, line: &str) {
        self.queued.borrow_mut().extend_from_slice(line.as_bytes());
        self.has_output.notify_one();
    }

    pub(super) async fn write_requests(self: Rc<Self>, mut stdin: Sender) {
        let mut bytes = Vec::new();
        loop {
            std::mem::swap(&mut bytes, &mut self.queued.borrow_mut());
            if bytes.is_empty() {
                self.written.notify_waiters();
                self.has_output.notified().await;
            } else if stdin.write_all(&bytes).await.is_err() {
                return; // The process has ended, which the reader reports.
            }
            bytes.clear();
        }
    }

    /// Delivers responses until the process exits or writes an invalid line. Then all waiting
    /// requests fail. `name` and `group` serve only the error message, which names the program and
    /// its exit status.
    /// A process that is still running is terminated only when its `Process` is dropped.
    pub(super) async fn read_responses(
        self: Rc<Self>,
        mut stdout: BufReader<Receiver>,
        group: Rc<ProcessGroup>,
        name: String,
    ) {
        let end_reason = loop {
            let line = match read_line(&mut stdout).await {
                Ok(line) if !line.is_empty() => line,
                Ok(_) => break format!("`{name}` ended{}", self.exit_summary(&group).await),
                Err(error) => break format!("cannot read the output of `{name}`: {error}"),
            };

            match serde_json::from_slice::<Head>(&line) {
                Ok(head) => self.deliver(head, line),
                Err(error) => {
                    let excerpt = line_excerpt(&line);
                    break format!("`{name}` wrote an invalid response ({error}): `{excerpt}`");
                }
            }
        };

        // Dropping the senders wakes the callers, which then read the reason.
        *self.end_reason.borrow_mut() = Some(end_reason);
        self.waiting.borrow_mut().clear();
    }

    /// Passes a response to its caller, or discards it if the request was cancelled.
    fn deliver(&self, head: Head, line: Vec<u8>) {
        let Some(caller) = self.waiting.borrow_mut().remove(&head.id) else { return };
        let _cancelled = caller.send(Reply { at: clock::now(), head, line });
    }

    /// Keeps the tail of standard error.
    pub(super) async fn read_stderr(self: Rc<Self>, mut from: Receiver) {
        let mut bytes = [0; 1_024];
        while let Ok(read @ 1..) = from.read(&mut bytes).await {
            let mut stderr_tail = self.stderr_tail.borrow_mut();
            stderr_tail.extend_from_slice(&bytes[..read]);
            let excess = stderr_tail.len().saturating_sub(STDERR_TAIL_BYTES);
            stderr_tail.drain(..excess);
        }
    }

    /// The exit status and the last line of standard error, for an error message.
    pub(super) async fn exit_summary(&self, group: &ProcessGroup) -> String {
        let deadline = clock::now() + EXIT_TIMEOUT;
        let status = loop {
            match group.exit_status() {
                Some(status) => break format!(" ({status})"),
                None if clock::now() >= deadline => break String::new(),
                None => clock::sleep_until(clock::now() + EXIT_POLL_INTERVAL).await,
            }
        };

        tokio::task::yield_now().await; // Lets the stderr task read the final output.
        let stderr_tail = self.stderr_tail.borrow();
        let mut lines = stderr_tail.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        match lines.rfind(|line| !line.is_empty()) {
            Some(last_line) => format!("{status}: {}", line_excerpt(last_line)),
            None => status,
        }
    }
}

/// A response of the process.
pub struct Reply {
    /// Arrival time.
    pub at: Instant,
    /// The fields that all programs share.
    pub head: Head,
    /// The complete JSON line.
    pub line: Vec<u8>,
}

/// The fields of a response that the engine reads; checks read the rest.
#[derive(Debug, Deserialize)]
pub struct Head {
    id: u64,
    /// Latency in microseconds, if the program measured it.
    us: Option<f64>,
    /// A status code, which the program defines.
    pub status: Option<u16>,
    /// Bytes sent to the target.
    pub sent: Option<usize>,
    /// Bytes received from the target.
    pub received: Option<usize>,
    /// The error message, if the request failed.
    pub error: Option<String>,
    /// The outcome, if the program classified it.
    pub outcome: Option<Outcome>,
}

impl Head {
    /// The latency, if the program measured it.
    pub fn latency(&self) -> Option<Duration> {
        self.us.map(|us| Duration::try_from_secs_f64(us / 1e6).unwrap_or_default())
    }
}

/// Reads a line with its line feed. The result is empty at the end of the output.
pub(super) async fn read_line(from: &mut BufReader<Receiver>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    from.take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut line).await?;
    if line.len() > LINE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it wrote a line of more than {LINE_BYTES_MAX} bytes"
        )));
    }
    Ok(line)
}

/// The start of a line of output, escaped for an error message.
pub fn line_excerpt(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(&line[..line.len().min(QUOTED_BYTES_MAX)]);
    text.trim().escape_debug().to_string()
}
