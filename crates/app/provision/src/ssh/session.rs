//! The client's task for one host: it connects, serves the tunnel, and reconnects after a loss.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::bootstrap::Bootstrap;
use super::command::SshClient;
use super::failure::{SessionError, SessionFailure};
use super::hosts::Host;
use super::lines::{DATA_BYTES_MAX, Lines, TEXT_BYTES_MAX};
use super::messages::MessageReader;
use super::process::Process;
use super::protocol::{Event, Request, WorkerSettings, receive, send};
use super::tunnel::{Driver, IncomingStream, Purpose, TunnelError, relay_link};
use crate::transcript::Reader;
use crate::{Binaries, Error, System, UploadProgress};

/// The delay before a reconnection grows by this much with each failure.
const RETRY_STEP: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// Number of attempts at a first login that a busy server drops.
const LOGIN_ATTEMPTS: u32 = 4;
/// Time for a host to clean up after the end of its input, before `ssh` is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const EXECUTE_TIMEOUT: Duration = Duration::from_secs(60);
const CALLS_MAX: usize = 4;

/// What the sessions of a run share.
pub(super) struct RunContext {
    pub(super) client: SshClient,
    pub(super) binaries: Binaries,
    pub(super) uploads: UploadProgress,
    /// Limits the number of simultaneous logins.
    pub(super) logins: Semaphore,
    /// Once this is set, all sessions end without waiting for their workers.
    pub(super) is_closing: watch::Sender<bool>,
    pub(super) reader: Option<Reader>,
    /// Prints a line for the user. It blocks while the terminal is paused.
    pub(super) report: fn(&str),
}

impl RunContext {
    /// Returns the result of `work`, or `None` if the run closes first.
    async fn unless_closing<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut is_closing = self.is_closing.subscribe();
        let closing = async { drop(is_closing.wait_for(|is_closing| *is_closing).await) };
        tokio::select! {
            biased;
            () = closing => None,
            output = work => Some(output),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HostState {
    /// `ssh` has not logged in yet.
    Connecting,
    Starting,
    Copying,
    Running,
    /// The host has had a worker, and the client keeps reconnecting.
    Lost(String),
    /// The host has never had a worker, and the client has given up.
    Unusable(String),
    Stopped,
}

/// A request for the supervisor.
struct Call {
    request: Request,
    /// Receives the exit code and the output of a command.
    reply: Option<oneshot::Sender<(i32, String)>>,
}

/// The platform's view of one host's task.
pub(super) struct SessionHandle {
    pub(super) name: String,
    pub(super) datacenter: String,
    state: watch::Receiver<HostState>,
    calls: mpsc::Sender<Call>,
}

impl SessionHandle {
    pub(super) fn spawn(
        runtime: &Runtime,
        context: &Arc<RunContext>,
        host: Host,
        worker: WorkerSettings,
        manager: SocketAddr,
    ) -> Self {
        let (to_session, calls) = mpsc::channel(CALLS_MAX);
        let state = watch::Sender::new(HostState::Connecting);
        let handle = Self {
            name: worker.name.clone(),
            datacenter: worker.datacenter.clone(),
            state: state.subscribe(),
            calls: to_session,
        };

        let session = Session {
            context: Arc::clone(context),
            host,
            worker,
            manager,
            state,
            calls,
            system: None,
        };
        runtime.spawn(session.keep_connected());
        handle
    }

    pub(super) fn state(&self) -> HostState {
        self.state.borrow().clone()
    }

    pub(super) fn is_running(&self) -> bool {
        self.state() == HostState::Running
    }

    pub(super) async fn execute(
        &self,
        command: &str,
        input: &[u8],
    ) -> Result<(i32, String), Error> {
        let request =
            Request::Execute { command: command.to_owned(), input: STANDARD.encode(input) };
        let (reply, replied) = oneshot::channel();
        let exchange = async {
            self.calls.send(Call { request, reply: Some(reply) }).await.ok()?;
            replied.await.ok()
        };

        let response = timeout(EXECUTE_TIMEOUT, exchange).await.ok().flatten();
        response.ok_or_else(|| Error::Platform(format!("{} did not respond", self.name)))
    }

    pub(super) async fn request_stop(&self) {
        // A task that has ended has no worker to stop.
        drop(self.calls.send(Call { request: Request::Stop, reply: None }).await);
    }

    pub(super) async fn until_not_running(&self) {
        let mut state = self.state.clone();
        // An error means that the task has ended.
        drop(state.wait_for(|state| *state != HostState::Running).await);
    }

    /// Waits until the task and its `ssh` have ended.
    pub(super) async fn until_closed(&self) {
        self.calls.closed().await;
    }
}

struct Session {
    context: Arc<RunContext>,
    host: Host,
    worker: WorkerSettings,
    manager: SocketAddr,
    state: watch::Sender<HostState>,
    calls: mpsc::Receiver<Call>,
    /// The host's system, once the current `ssh` has logged in.
    system: Option<System>,
}

impl Session {
    async fn keep_connected(mut self) {
        let mut failures: u32 = 0;
        while let Err(failure) = Box::pin(self.connect_once()).await {
            failures += 1;
            match self.state() {
                HostState::Running => {
                    failures = 1;
                    self.set_state(HostState::Lost(failure.to_string()));
                    self.report(format!("the worker is lost: {failure}; reconnecting"));
                }
                HostState::Lost(_) => self.set_state(HostState::Lost(failure.to_string())),
                _ if failure.is_transient() && failures < LOGIN_ATTEMPTS => {}
                _ => return self.set_state(HostState::Unusable(failure.to_string())),
            }

            let delay = (RETRY_STEP * failures).min(RETRY_DELAY_MAX);
            self.context.unless_closing(sleep(delay)).await;
        }
        self.set_state(HostState::Stopped);
    }

    /// Runs one `ssh` process. Returns `Ok` if the client has ended it on purpose.
    async fn connect_once(&mut self) -> Result<(), SessionFailure> {
        let context = Arc::clone(&self.context);
        let Some(Ok(login)) = context.unless_closing(context.logins.acquire()).await else {
            return Ok(());
        };

        let spawned = Process::spawn(context.client.remote_shell(&self.host));
        let (mut ssh, pipes) = spawned.map_err(|error| SessionFailure {
            error: SessionError::Spawn(error),
            messages: String::new(),
            exit_code: None,
            system: None,
        })?;
        let messages = MessageReader::start(pipes.stderr);

        let shell = Bootstrap::new(pipes.stdin, pipes.stdout);
        let outcome = context.unless_closing(Box::pin(self.run_worker(shell, login))).await;

        // The input is closed now, so the host cleans up, and then `ssh` exits.
        let exit_code = match timeout(EXIT_TIMEOUT, ssh.wait()).await {
            Ok(Ok(status)) => status.code(),
            Ok(Err(_)) | Err(_) => None,
        };
        drop(ssh);

        let Some(Err(error)) = outcome else { return Ok(()) };
        Err(SessionFailure {
            error,
            messages: messages.finish().await,
            exit_code,
            system: self.system.take(),
        })
    }

    async fn run_worker(
        &mut self,
        mut shell: Bootstrap,
        login: SemaphorePermit<'_>,
    ) -> Result<(), SessionError> {
        let system = shell.read_system().await?;
        self.system = Some(system.clone());
        drop(login);
        if self.state() == HostState::Connecting {
            self.set_state(HostState::Starting);
        }

        let binaries = &self.context.binaries;
        let Some(binary) = binaries.for_system(&system) else {
            let mismatch = binaries.describe_mismatch(&system);
            return Err(SessionError::OtherSystem { system, mismatch });
        };
        let begin_upload = || {
            if self.state() == HostState::Starting {
                self.set_state(HostState::Copying);
            }
            self.context.uploads.begin(binary.size())
        };
        shell.start_supervisor(binary, begin_upload).await?;

        let (output, input) = shell.into_pipes();
        let (driver, streams) = Driver::new();
        tokio::select! {
            error = driver.run(output, input) => Err(error.into()),
            served = self.serve_tunnel(streams) => served,
        }
    }

    /// Handles the host's streams and events, and the platform's calls, until the worker stops.
    async fn serve_tunnel(
        &mut self,
        mut streams: mpsc::Receiver<IncomingStream>,
    ) -> Result<(), SessionError> {
        // The first stream is the control stream.
        let control = streams.recv().await.ok_or(TunnelError::Invalid)?;
        let (events, mut requests) = tokio::io::split(control.stream);
        let mut events = Lines::new(events, DATA_BYTES_MAX);
        send(&mut requests, &self.worker).await?;

        let mut printers: JoinSet<io::Result<()>> = JoinSet::new();
        let mut replies: VecDeque<oneshot::Sender<(i32, String)>> = VecDeque::new();
        loop {
            tokio::select! {
                // A worker's output must be accepted before the event that it has stopped.
                biased;
                Some(incoming) = streams.recv() => self.accept(incoming, &mut printers).await?,
                Some(printed) = printers.join_next() => printed.map_err(io::Error::from)??,
                Some(call) = self.calls.recv() => {
                    replies.extend(call.reply);
                    send(&mut requests, &call.request).await?;
                }
                event = receive::<Event>(&mut events) => match event? {
                    Event::Started => self.mark_running(),
                    Event::Restarting { status } => {
                        self.report(format!("the worker has ended ({status}); restarting it"));
                    }
                    Event::Executed { code, output } => {
                        let reply = replies.pop_front().ok_or(TunnelError::Invalid)?;
                        drop(reply.send((code, output))); // The caller may have given up.
                    }
                    Event::Stopped => break,
                },
            }
        }

        for printed in printers.join_all().await {
            printed?;
        }
        Ok(())
    }

    async fn accept(
        &self,
        incoming: IncomingStream,
        printers: &mut JoinSet<io::Result<()>>,
    ) -> Result<(), SessionError> {
        let IncomingStream { purpose, stream } = incoming;
        let context = Arc::clone(&self.context);
        match purpose {
            Purpose::Control => return Err(TunnelError::Invalid.into()),
            // The host does not choose the address, so it can reach nothing else on this machine.
            Purpose::Link => {
                let socket = TcpStream::connect(self.manager).await?;
                tokio::spawn(relay_link(stream, socket));
            }
            Purpose::Transcript => {
                printers.spawn(print_transcript(stream, context));
            }
            Purpose::Warnings => {
                printers.spawn(print_warnings(stream, context, self.worker.name.clone()));
            }
        }
        Ok(())
    }

    fn mark_running(&self) {
        if matches!(self.state(), HostState::Lost(_)) {
            self.report("reconnected".to_owned());
        }
        self.set_state(HostState::Running);
    }

    fn state(&self) -> HostState {
        self.state.borrow().clone()
    }

    fn set_state(&self, state: HostState) {
        self.state.send_replace(state);
    }

    fn report(&self, text: String) {
        let report = self.context.report;
        let host = self.worker.name.clone();
        spawn_blocking(move || report(&format!("{host}: {text}")));
    }
}

async fn print_transcript(stream: DuplexStream, context: Arc<RunContext>) -> io::Result<()> {
    let mut lines = Lines::new(stream, DATA_BYTES_MAX);
    while let Some(line) = lines.next_line().await? {
        let context = Arc::clone(&context);
        let print = move || {
            if let Some(reader) = &context.reader {
                reader.read(&line);
            }
        };
        spawn_blocking(print).await?;
    }
    Ok(())
}

async fn print_warnings(
    stream: DuplexStream,
    context: Arc<RunContext>,
    host: String,
) -> io::Result<()> {
    let report = context.report;
    let mut lines = Lines::new(stream, TEXT_BYTES_MAX);
    while let Some(line) = lines.next_line().await? {
        if is_redundant(&line) {
            tracing::info!(%host, %line, "message from a worker");
        } else {
            let text = format!("{host}: {line}");
            spawn_blocking(move || report(&text)).await?;
        }
    }
    Ok(())
}

/// Whether a worker's line tells the user nothing new. Every worker drains when it is stopped, and
/// a refusal that affects the load is explained in the report.
fn is_redundant(line: &str) -> bool {
    line.starts_with("draining:") || line.contains("::worker::events: attempt refused ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_attempt_is_hidden_but_other_warnings_are_not() {
        let line =
            |text: &str| format!("WARN hyperscale_node::roles::worker::events: {text} job=1");

        assert!(is_redundant(&line("attempt refused")));
        assert!(!is_redundant(&line("attempt forgotten")));
    }
}
