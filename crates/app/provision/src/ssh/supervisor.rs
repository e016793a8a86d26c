//! The process on each host that runs the worker for as long as the client is connected.

use std::cell::Cell;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_system::files::private_temp_directory;
use hyperscale_system::paths::home_directory;
use hyperscale_system::pipe::{ChildPipes, Receiver, standard_streams};
use hyperscale_system::process::{Signal, send_signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio::time::{Instant, sleep};

use super::lines::{DATA_BYTES_MAX, Lines};
use super::process::Process;
use super::protocol::{Event, MARKER, Request, VERSION, WorkerSettings, receive, send};
use super::tunnel::{Driver, Purpose, Tunnel, relay_link};
use super::watchdog::{DIRECTORY_PREFIX, Watchdog};
use crate::transcript;

/// A worker needs one link. Other users of the host can connect too, but fail the TLS handshake.
const LINKS_MAX: usize = 8;
/// The delay before a restart grows by this much with each short-lived worker.
const RESTART_STEP: Duration = Duration::from_millis(200);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(10);
/// A worker that has run for this long resets the delay.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Time for the error message of a worker to reach the client, before the session ends.
const LAST_OUTPUT_WAIT: Duration = Duration::from_millis(500);
const COMMAND_OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// The settings of the host's environment that apply to the worker. Others, such as a data
/// directory, would belong to a permanent node on the same host.
const INHERITED_SETTINGS: [&str; 6] =
    ["ALLOW_TARGET", "BROWSER_DIR", "DENY_TARGET", "MEMORY", "OUT_AUTHORIZATION", "PYTHON"];

/// What the supervisor needs from the rest of the program.
pub struct WorkerSupport {
    /// The variable that makes a worker exit at the end of its standard input.
    pub owned_variable: &'static str,
    /// Checks that a Python interpreter, or else the default one, can run locustfiles.
    pub check_python: fn(Option<&Path>) -> io::Result<()>,
}

/// The reason why a host cannot run a worker. The client reads it from standard error.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SupervisorError {
    #[error("cannot store the keys of the run: {0}")]
    Keys(io::Error),
    #[error("{0}. To choose another interpreter on the hosts, pass --ssh-python PATH")]
    Python(io::Error),
    #[error("the worker ended before it connected ({0})")]
    WorkerFailed(ExitStatus),
    #[error("cannot run the worker: {0}")]
    Io(#[from] io::Error),
}

/// Serves the client on standard input and output until it disconnects or falls silent. Then
/// removes the worker, its children, and its files.
pub async fn supervise(support: WorkerSupport) -> Result<(), SupervisorError> {
    // Depending on the SSH server, these are pipes or sockets, which behave alike.
    let (input, mut output) = standard_streams()?;
    output.write_all(format!("\n{MARKER}ready {VERSION}\n").as_bytes()).await?;

    let program = std::env::current_exe()?;
    let directory = private_temp_directory(DIRECTORY_PREFIX).map_err(SupervisorError::Keys)?;
    let mut watchdog = Watchdog::start(&program, directory.path())?;

    let (driver, _) = Driver::new();
    let serving = serve_client(driver.tunnel(), support, program, directory.path(), &mut watchdog);
    let outcome = tokio::select! {
        reason = driver.run(input, output) => {
            tracing::info!(%reason, "client disconnected");
            Ok(())
        }
        Err(error) = Box::pin(serving) => Err(error),
    };

    let cleaned = watchdog.finish().await;
    outcome?;
    Ok(cleaned?)
}

/// Prepares the host and runs its worker. Dropping the future kills the worker.
async fn serve_client(
    tunnel: Arc<Tunnel>,
    support: WorkerSupport,
    program: PathBuf,
    directory: &Path,
    watchdog: &mut Watchdog,
) -> Result<Infallible, SupervisorError> {
    let (requests, events) = tokio::io::split(tunnel.open(Purpose::Control).await);
    let mut requests = Lines::new(requests, DATA_BYTES_MAX);
    let settings: WorkerSettings = receive(&mut requests).await?;

    if settings.needs_python {
        let python = settings.python.as_deref().map(expand_home);
        let check_python = support.check_python;
        let checked = tokio::task::spawn_blocking(move || check_python(python.as_deref())).await;
        checked.map_err(io::Error::from)?.map_err(SupervisorError::Python)?;
    }
    for (name, content) in &settings.certificates {
        std::fs::write(directory.join(name), content).map_err(SupervisorError::Keys)?;
    }

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let supervisor = Supervisor {
        program,
        directory: directory.to_owned(),
        manager: listener.local_addr()?,
        owned_variable: support.owned_variable,
        settings,
        tunnel,
        events: Mutex::new(events),
        has_connected: Cell::new(false),
        stop: Notify::new(),
    };
    tokio::select! {
        failed = supervisor.keep_worker_running(watchdog) => failed,
        failed = supervisor.accept_links(listener) => failed,
        failed = supervisor.handle_requests(requests) => failed,
    }
}

struct Supervisor {
    program: PathBuf,
    /// Holds the worker's keys and its temporary files.
    directory: PathBuf,
    /// The loopback address that leads through the tunnel to the manager.
    manager: SocketAddr,
    owned_variable: &'static str,
    settings: WorkerSettings,
    tunnel: Arc<Tunnel>,
    events: Mutex<WriteHalf<DuplexStream>>,
    /// Whether a worker has dialed the manager, which shows that this host can run one.
    has_connected: Cell<bool>,
    stop: Notify,
}

enum WorkerEnd {
    Exited(ExitStatus),
    Stopped,
}

impl Supervisor {
    async fn keep_worker_running(
        &self,
        watchdog: &mut Watchdog,
    ) -> Result<Infallible, SupervisorError> {
        let mut delay = Duration::ZERO;
        loop {
            let began = Instant::now();
            let WorkerEnd::Exited(status) = self.run_worker(watchdog).await? else { break };
            if !self.has_connected.get() {
                sleep(LAST_OUTPUT_WAIT).await;
                return Err(SupervisorError::WorkerFailed(status));
            }
            self.send_event(Event::Restarting { status: status.to_string() }).await?;

            let was_stable = began.elapsed() >= STABLE_AFTER;
            delay = if was_stable { Duration::ZERO } else { delay + RESTART_STEP };
            sleep(delay.min(RESTART_DELAY_MAX)).await;
        }

        // The client disconnects once it has read all output.
        self.send_event(Event::Stopped).await?;
        std::future::pending().await
    }

    /// Runs one worker, and then kills the processes that it has left behind.
    async fn run_worker(&self, watchdog: &mut Watchdog) -> io::Result<WorkerEnd> {
        // The worker's input stays open until this function returns.
        let (mut worker, pipes) = Process::spawn(self.worker_command())?;
        watchdog.set_worker(Some(worker.id())).await?;
        self.forward_output(pipes.stdout, Purpose::Transcript).await;
        self.forward_output(pipes.stderr, Purpose::Warnings).await;

        let end = tokio::select! {
            status = worker.wait() => WorkerEnd::Exited(status?),
            () = self.stop.notified() => {
                send_signal(worker.id(), Signal::Terminate)?;
                worker.wait().await?;
                WorkerEnd::Stopped
            }
        };

        drop(worker);
        watchdog.set_worker(None).await?;
        Ok(end)
    }

    async fn forward_output(&self, mut pipe: Receiver, purpose: Purpose) {
        let mut stream = self.tunnel.open(purpose).await;
        tokio::spawn(async move {
            if let Err(error) = tokio::io::copy(&mut pipe, &mut stream).await {
                tracing::info!(%error, "output of the worker not delivered");
            }
        });
    }

    async fn accept_links(&self, listener: TcpListener) -> Result<Infallible, SupervisorError> {
        let links = Arc::new(Semaphore::new(LINKS_MAX));
        loop {
            let permit = Arc::clone(&links).acquire_owned().await;
            let (socket, _) = listener.accept().await?;
            if !self.has_connected.replace(true) {
                self.send_event(Event::Started).await?;
            }

            let stream = self.tunnel.open(Purpose::Link).await;
            tokio::spawn(async move {
                relay_link(stream, socket).await;
                drop(permit);
            });
        }
    }

    async fn handle_requests(
        &self,
        mut requests: Lines<ReadHalf<DuplexStream>>,
    ) -> Result<Infallible, SupervisorError> {
        loop {
            match receive::<Request>(&mut requests).await? {
                Request::Stop => self.stop.notify_one(),
                Request::Execute { command, input } => {
                    let input = STANDARD.decode(input).map_err(io::Error::other)?;
                    let executed = self.execute(&command, input).await?;
                    self.send_event(executed).await?;
                }
            }
        }
    }

    async fn execute(&self, name: &str, input: Vec<u8>) -> io::Result<Event> {
        let (mut process, ChildPipes { mut stdin, stdout, stderr }) =
            Process::spawn(self.command(name))?;
        self.forward_output(stderr, Purpose::Warnings).await;
        // If the command fails before it has read its input, the exit code shows that.
        tokio::spawn(async move { stdin.write_all(&input).await });

        let mut output = Vec::new();
        stdout.take(COMMAND_OUTPUT_BYTES_MAX).read_to_end(&mut output).await?;
        let code = process.wait().await?.code().unwrap_or(-1);
        Ok(Event::Executed { code, output: String::from_utf8_lossy(&output).into_owned() })
    }

    async fn send_event(&self, event: Event) -> io::Result<()> {
        let mut events = self.events.lock().await;
        send(&mut *events, &event).await
    }

    fn worker_command(&self) -> Command {
        let settings = &self.settings;
        let mut command = self.command("worker");
        command
            .arg(format!("--name={}", settings.name))
            .arg(format!("--datacenter={}", settings.datacenter))
            .arg(format!("--join={}", self.manager))
            .args(settings.cores.map(|cores| format!("--cores={cores}")))
            .arg("--certs")
            .arg(&self.directory)
            // The user can run any program on this host anyway.
            .args(["--allow-python", "--allow-plugin=all"])
            // The log reaches the user's terminal, where a normal start needs no line.
            .arg("--log=warn,joined=warn");

        command.env(self.owned_variable, "1").env(transcript::KEY, &settings.transcript_key);
        if let Some(python) = &settings.python {
            command.env("HYPERSCALE_PYTHON", expand_home(python));
        }
        command
    }

    /// Returns a `hyperscale` command with the worker's environment.
    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(&self.program);
        // A restarted worker finds its predecessor's lock file here. That proves the exit to the
        // manager, which then moves the load without waiting for the lease.
        command.arg(name).env("TMPDIR", &self.directory);

        for (variable, _) in std::env::vars_os().filter(|(variable, _)| !is_inherited(variable)) {
            command.env_remove(variable);
        }
        command
    }
}

fn is_inherited(variable: &OsStr) -> bool {
    let setting = variable.to_str().and_then(|name| name.strip_prefix("HYPERSCALE_"));
    setting.is_none_or(|setting| INHERITED_SETTINGS.contains(&setting))
}

/// Expands `~/`, because no shell reads the path.
fn expand_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), home_directory()) {
        (Some(relative), Some(home)) => home.join(relative),
        _ => PathBuf::from(path),
    }
}
