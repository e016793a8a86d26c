//! A child process that reads requests on stdin and responds on stdout, one JSON object per line: a
//! plug-in, or the browser driver.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::OsStr;
use std::io;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, Shared};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::sync::{Notify, oneshot};

use crate::budget::KEPT_BYTES_MAX;
use crate::protocol::Pump;

/// Maximum length of a line of output.
const LINE_BYTES_MAX: usize = KEPT_BYTES_MAX;
/// Maximum size of the requests that are queued for writing.
const CALLS_BYTES_MAX: usize = 16 << 20;
/// Minimum interval between two starts of a program.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// Grace period between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(2);
/// Maximum length of program output that an error message quotes.
const QUOTED_BYTES_MAX: usize = 300;

type StartResult<A, E> = Result<Rc<Process<A>>, E>;
type StartFuture<A, E> = Shared<LocalBoxFuture<'static, StartResult<A, E>>>;

/// A program that is started on demand and restarted after it exits. A pending start survives if
/// the call that began it is dropped. Every call that waits for a failed start gets a clone of its
/// error `E`.
pub struct Program<A, E>(RefCell<Option<(Instant, StartFuture<A, E>)>>);

impl<A, E> Default for Program<A, E> {
    fn default() -> Self {
        Self(RefCell::new(None))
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
        let has_ended =
            |started: &StartResult<A, E>| !started.as_ref().is_ok_and(|it| it.is_running());
        let last = self.0.borrow().clone();
        let current = match last {
            Some((_, last)) if !last.peek().is_some_and(has_ended) => last,
            last => {
                let at = last.map(|(at, _)| (at + RESTART_INTERVAL).max(clock::now()));
                let start = start();
                let next = async move {
                    if let Some(at) = at {
                        clock::sleep_until(at).await;
                    }
                    start.await.map(Rc::new)
                };
                let next = next.boxed_local().shared();
                self.0.replace(Some((at.unwrap_or_else(clock::now), next.clone())));
                next
            }
        };
        current.await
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
    _pumps: [Pump; 3],
    _group: Rc<ProcessGroup>,
}

impl<A> Process<A> {
    /// Waits for the first line, and parses it with `read`, which also gets the process ID.
    ///
    /// # Errors
    /// If the process exits before its first line, or `read` fails.
    pub async fn handshake<E>(
        name: &str,
        SpawnedProcess(group, stdin, stdout, stderr): SpawnedProcess,
        read: impl FnOnce(&[u8], u32) -> Result<A, E>,
    ) -> Result<Self, HandshakeError<E>> {
        let (group, pipe) = (Rc::new(group), Rc::new(Pipe::default()));
        let listener = Pump::new(Rc::clone(&pipe).listen(stderr));
        let mut stdout = BufReader::with_capacity(16 << 10, stdout);
        let greeting = match &line(&mut stdout).await {
            Ok(line) if !line.is_empty() => {
                read(line, group.id).map_err(HandshakeError::Greeting)?
            }
            _ => {
                let exit_summary = pipe.exit_summary(&group).await;
                return Err(HandshakeError::Exited { name: name.to_owned(), exit_summary });
            }
        };
        let reader = Pump::new(Rc::clone(&pipe).read(stdout, Rc::clone(&group), name.to_owned()));
        let writer = Pump::new(Rc::clone(&pipe).write(stdin));
        Ok(Self { greeting, pipe, _pumps: [listener, reader, writer], _group: group })
    }

    /// False once the process has closed its output or written an invalid line.
    pub fn is_running(&self) -> bool {
        self.pipe.end.borrow().is_none()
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
    /// is dropped first, the line from `cancel` is sent.
    ///
    /// # Errors
    /// If the process has ended or does not read its input.
    pub async fn request(
        &self,
        line: impl FnOnce(u64) -> String,
        cancel: fn(u64) -> Option<String>,
    ) -> Result<Reply, Failure> {
        let pipe = &self.pipe;
        let ended = || Failure::new(Outcome::Reset, pipe.end.borrow().clone().unwrap_or_default());
        if !self.is_running() {
            return Err(ended());
        }
        if pipe.out.borrow().len() > CALLS_BYTES_MAX {
            return Err(Failure::new(Outcome::Protocol, "the program does not read its calls"));
        }
        let id = pipe.calls.replace(pipe.calls.get() + 1);
        let (sender, reply) = oneshot::channel();
        pipe.waiting.borrow_mut().insert(id, sender);
        let _waiting = PendingRequest(pipe, id, cancel);
        pipe.send(&line(id));
        reply.await.map_err(|_gone| ended())
    }
}

/// The state that a process's reader and writer tasks share.
#[derive(Default)]
struct Pipe {
    calls: Cell<u64>,
    out: RefCell<Vec<u8>>,
    /// Signals that `out` has data.
    has_output: Notify,
    /// Signals that `out` is drained.
    written: Notify,
    waiting: RefCell<HashMap<u64, oneshot::Sender<Reply>>>,
    /// The last bytes of standard error.
    stderr_tail: RefCell<Vec<u8>>,
    /// The reason why the output has ended.
    end: RefCell<Option<String>>,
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
    pub fn took(&self) -> Option<Duration> {
        self.us.map(|us| Duration::try_from_secs_f64(us / 1e6).unwrap_or_default())
    }
}

/// On drop, removes an unanswered request and sends its cancellation line, if it has one.
struct PendingRequest<'a>(&'a Pipe, u64, fn(u64) -> Option<String>);

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let Self(pipe, id, cancel) = self;
        if let Some(line) = pipe.waiting.borrow_mut().remove(id).and_then(|_| cancel(*id)) {
            pipe.send(&line);
        }
    }
}

/// A process group and its working directory.
struct ProcessGroup {
    id: u32,
    child: RefCell<Option<Child>>,
    _directory: TempDir,
}

impl ProcessGroup {
    fn exited(&self) -> Option<ExitStatus> {
        self.child.borrow_mut().as_mut()?.try_wait().ok().flatten()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        let Ok(Some(group)) = i32::try_from(child.id()).map(Pid::from_raw) else { return };
        // The group may be gone already. A separate thread waits out the grace period, so that no
        // core blocks.
        let _gone = kill_process_group(group, Signal::TERM);
        std::thread::spawn(move || {
            let end = clock::now() + KILL_AFTER;
            while clock::now() < end && matches!(child.try_wait(), Ok(None)) {
                std::thread::park_timeout(Duration::from_millis(10));
            }
            let _gone = kill_process_group(group, Signal::KILL);
            if let Err(error) = child.wait() {
                tracing::warn!(%error, "lost a plug-in's process");
            }
        });
    }
}

/// A process whose greeting has not been read yet.
pub struct SpawnedProcess(ProcessGroup, Sender, Receiver, Receiver);

/// Starts a process in a new directory with these files. `command` gets the path of the first.
///
/// # Errors
/// If there are no files, they cannot be written, or the process cannot be started.
pub fn spawn<'a>(
    files: impl Iterator<Item = (&'a str, &'a [u8])>,
    command: impl FnOnce(&Path) -> Command,
) -> io::Result<SpawnedProcess> {
    let directory = tempfile::Builder::new().prefix("hyperscale-plugin-").tempdir()?;
    let mut program = None;
    for (name, bytes) in files {
        let name = Path::new(name).file_name().unwrap_or(OsStr::new("program"));
        let path = directory.path().join(name);
        std::fs::write(&path, bytes)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
        program.get_or_insert(path);
    }
    let mut command = command(&program.ok_or_else(|| io::Error::other("there is no program"))?);
    command.current_dir(directory.path()).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // The program must not see the worker's tokens and keys.
    for (name, _) in std::env::vars_os() {
        let is_given = command.get_envs().any(|(given, _)| given == name);
        if name.as_encoded_bytes().starts_with(b"HYPERSCALE_") && !is_given {
            command.env_remove(name);
        }
    }
    let mut tries = 0;
    let mut child = loop {
        match command.spawn() {
            Ok(child) => break child,
            // Another thread has just started a process, which holds the file open for a moment.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy && tries < 50 => {
                tries += 1;
                std::thread::park_timeout(Duration::from_millis(2));
            }
            Err(error) => return Err(error),
        }
    };
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    Ok(SpawnedProcess(
        ProcessGroup { id: child.id(), child: RefCell::new(Some(child)), _directory: directory },
        Sender::from_owned_fd(pipe_of(stdin)?)?,
        Receiver::from_owned_fd(pipe_of(stdout)?)?,
        Receiver::from_owned_fd(pipe_of(stderr)?)?,
    ))
}

fn pipe_of<T: Into<OwnedFd>>(end: Option<T>) -> io::Result<OwnedFd> {
    end.map(Into::into).ok_or_else(|| io::Error::other("a pipe is missing"))
}

async fn line(from: &mut BufReader<Receiver>) -> io::Result<Vec<u8>> {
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
pub fn shown(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(&line[..line.len().min(QUOTED_BYTES_MAX)]);
    text.trim().escape_debug().to_string()
}

impl Pipe {
    fn send(&self, line: &str) {
        self.out.borrow_mut().extend_from_slice(line.as_bytes());
        self.has_output.notify_one();
    }

    async fn write(self: Rc<Self>, mut to: Sender) {
        let mut bytes = Vec::new();
        loop {
            std::mem::swap(&mut bytes, &mut self.out.borrow_mut());
            if bytes.is_empty() {
                self.written.notify_waiters();
                self.has_output.notified().await;
            } else if to.write_all(&bytes).await.is_err() {
                return; // The process has ended, which the reader reports.
            }
            bytes.clear();
        }
    }

    async fn read(
        self: Rc<Self>,
        mut from: BufReader<Receiver>,
        group: Rc<ProcessGroup>,
        name: String,
    ) {
        let end = loop {
            let line = match line(&mut from).await {
                Ok(line) if !line.is_empty() => line,
                Ok(_) => break format!("`{name}` ended{}", self.exit_summary(&group).await),
                Err(error) => break format!("`{name}` cannot be understood: {error}"),
            };
            match serde_json::from_slice::<Head>(&line) {
                Ok(head) => {
                    // The caller may have been cancelled.
                    let caller = self.waiting.borrow_mut().remove(&head.id);
                    let reply = Reply { at: clock::now(), head, line };
                    let _given_up = caller.map(|caller| caller.send(reply));
                }
                Err(error) => {
                    let shown = shown(&line);
                    break format!("`{name}` wrote an invalid response ({error}): `{shown}`");
                }
            }
        };
        *self.end.borrow_mut() = Some(end);
        self.waiting.borrow_mut().clear();
    }

    /// Keeps the tail of standard error.
    async fn listen(self: Rc<Self>, mut from: Receiver) {
        let mut bytes = [0; 1_024];
        while let Ok(read @ 1..) = from.read(&mut bytes).await {
            let mut stderr_tail = self.stderr_tail.borrow_mut();
            stderr_tail.extend_from_slice(&bytes[..read]);
            let too_many = stderr_tail.len().saturating_sub(4 * QUOTED_BYTES_MAX);
            stderr_tail.drain(..too_many);
        }
    }

    /// The exit status and the last line of standard error, for an error message.
    async fn exit_summary(&self, group: &ProcessGroup) -> String {
        let end = clock::now() + Duration::from_millis(200);
        let status = loop {
            match group.exited() {
                Some(status) => break format!(" ({status})"),
                None if clock::now() >= end => break String::new(),
                None => clock::sleep_until(clock::now() + Duration::from_millis(5)).await,
            }
        };
        tokio::task::yield_now().await; // Lets the stderr task read the final output.
        let stderr_tail = self.stderr_tail.borrow();
        let mut lines = stderr_tail.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        let last = lines.rfind(|line| !line.is_empty());
        last.map_or(status.clone(), |last| format!("{status}: {}", shown(last)))
    }
}
