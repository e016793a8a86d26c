//! A Python process with its own directory and process group.

use std::collections::BTreeMap;
use std::io::{self, PipeWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyperscale_protocol_http::{IDENTIFYING_WORDS, NEUTRAL_WORDS};
use hyperscale_system::files::private_temp_directory;
use hyperscale_system::local_socket::{Descriptor, InheritableSocket, LocalStream};
use hyperscale_system::process::{Signal, send_signal, signal_group, start_own_group};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fork_server::{ForkServer, ForkedChild};
use crate::interpreter::find_interpreter;

macro_rules! modules {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../python/hyperscale_host/", $name, ".py")))),*]
    };
}

const DIRECTORY_PREFIX: &str = "hyperscale-python-";
const PACKAGE: &str = "hyperscale_host";
const MODULES: &[(&str, &str)] = modules!(
    "__init__" "blocking" "boot" "client" "config_files" "coordinator" "dependencies" "description"
    "direct" "director" "environments" "errors" "failures" "fast_path" "fast_sockets" "files" "first"
    "fork_hazards" "fork_server" "frames" "guard" "indexes" "install" "job" "keyboard" "link"
    "local_post" "lost_workers" "options" "own_verdict" "package" "patches" "planned_shape" "post"
    "python_clients" "recording" "redirects" "replaced_hosts" "responses" "runners" "schedule" "sender"
    "shared_state" "statistics" "stream" "system_proxies" "terminal" "upgrade" "uploads"
    "users" "worker" "worker_settings" "worker_indexes"
);
/// `upgrade.py` reads this variable.
const UPGRADE_VARIABLE: &str = "HYPERSCALE_UPGRADE_LOCUST";
/// Python writes its stack here when it crashes, or is asked to.
const STACK_FILE: &str = "stack.txt";
/// The files of a test that runs on a cluster.
pub(crate) const ARCHIVE_FILE: &str = "files.zip";

/// Held while descriptors are inheritable, so that no other Python process gets them.
static SPAWNING: Mutex<()> = Mutex::new(());

/// The settings of a new process.
#[derive(Debug, Default)]
pub struct Spawn<'a> {
    /// The interpreter; that of the environment if absent.
    pub interpreter: Option<&'a str>,
    /// What `boot.py` reads.
    pub settings: Value,
    /// The files of the test.
    pub archive: Option<&'a [u8]>,
    /// Variables in addition to those of this process.
    pub variables: BTreeMap<String, String>,
    /// Receives standard output and error; they are those of this process if absent.
    pub output: Option<PipeWriter>,
    /// Whether it shares the standard input of this process.
    pub has_input: bool,
}

/// Why Python cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    /// This machine has no Python.
    #[error(
        "a locustfile needs Python, but there is no `python3` on the PATH; install Python or uv, \
         set HYPERSCALE_PYTHON, or use the image with Python"
    )]
    NoInterpreter,
    /// The process, its directory or its sockets cannot be created.
    #[error("cannot start Python ({interpreter}): {cause}")]
    Start {
        /// The path of Python.
        interpreter: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// The fork server has ended, or does not respond.
    #[error("cannot fork the Python process that has imported the locustfile: {0}")]
    Fork(io::Error),
}

/// A running Python. Dropping it kills its process group, and the group also kills itself when
/// Hyperscale ends.
#[derive(Debug)]
pub struct Process {
    child: Mutex<Handle>,
    /// The socket to the watchdog in `guard.py`, which kills the group when this socket closes.
    guard: LocalStream,
    directory: TempDir,
}

#[derive(Debug)]
enum Handle {
    Spawned(Child),
    Forked(ForkedChild),
}

impl Process {
    /// Starts Python, with `N` sockets to it that `print` cannot reach.
    ///
    /// # Errors
    ///
    /// If there is no Python, or it cannot be started.
    pub fn spawn<const N: usize>(spawn: Spawn<'_>) -> Result<(Self, [LocalStream; N]), SpawnError> {
        let interpreter = match spawn.interpreter {
            Some(path) => PathBuf::from(path),
            None => find_interpreter().ok_or(SpawnError::NoInterpreter)?,
        };
        Self::start(&interpreter, spawn).map_err(|cause| SpawnError::Start { interpreter, cause })
    }

    /// Writes our Python code and its settings into a new directory, and runs that directory.
    fn start<const N: usize>(
        interpreter: &Path,
        Spawn { mut settings, archive, variables, output, has_input, .. }: Spawn<'_>,
    ) -> io::Result<(Self, [LocalStream; N])> {
        let directory = write_package()?;
        if let Some(archive) = archive {
            std::fs::write(directory.path().join(ARCHIVE_FILE), archive)?;
        }
        let mut command = python_command(interpreter, directory.path(), output)?;
        command.stdin(if has_input { Stdio::inherit() } else { Stdio::null() });

        // `inherited` is declared after the lock, so its descriptors close before the lock is
        // released.
        let _spawning = SPAWNING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut inherited = Vec::new();
        let guard = socket_to_child(&mut inherited)?;
        // `renew_lease` writes to this socket from a thread that generates load, which must not
        // block if the watchdog stops reading.
        guard.set_nonblocking(true)?;
        let sockets: Vec<_> =
            (0..N).map(|_| socket_to_child(&mut inherited)).collect::<io::Result<_>>()?;
        let sockets = sockets.try_into().map_err(|_few| io::Error::other("a socket is missing"))?;

        // Python finds its ends by their descriptor numbers. The first belongs to the watchdog.
        settings["sockets"] = inherited.iter().map(|socket| json!(socket.number())).collect();
        settings["header_words"] =
            json!({ "identifying": IDENTIFYING_WORDS, "neutral": NEUTRAL_WORDS });
        std::fs::write(directory.path().join("settings.json"), settings.to_string())?;
        let child = Mutex::new(Handle::Spawned(command.envs(variables).spawn()?));
        Ok((Self { child, guard, directory }, sockets))
    }

    /// Gets a process from a fork server, with the socket for its frames. Without `output`, it
    /// writes where the first process does.
    ///
    /// # Errors
    ///
    /// If the server has ended, or the directory or the sockets cannot be created.
    pub fn fork(
        server: &ForkServer,
        mut settings: Value,
        output: Option<PipeWriter>,
    ) -> Result<(Self, LocalStream), SpawnError> {
        let directory = private_temp_directory(DIRECTORY_PREFIX).map_err(SpawnError::Fork)?;
        settings["directory"] = json!(directory.path().to_string_lossy());

        let (guard, childs_guard) = LocalStream::pair().map_err(SpawnError::Fork)?;
        guard.set_nonblocking(true).map_err(SpawnError::Fork)?;
        let (link, childs_link) = LocalStream::pair().map_err(SpawnError::Fork)?;
        let mut descriptors =
            vec![Descriptor::Socket(&childs_guard), Descriptor::Socket(&childs_link)];
        descriptors.extend(output.as_ref().map(Descriptor::Pipe));

        let child = server.fork(&settings, &descriptors).map_err(SpawnError::Fork)?;
        Ok((Self { child: Mutex::new(Handle::Forked(child)), guard, directory }, link))
    }

    fn child(&self) -> MutexGuard<'_, Handle> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Makes the process kill itself after this time, unless it gets a new one.
    pub fn renew_lease(&self, time: Duration) {
        if let Err(error) = (&self.guard).write_all(&time.as_secs_f64().to_le_bytes()) {
            // It has ended, or will at its earlier limit.
            tracing::debug!(%error, "lease not passed to Python");
        }
    }

    /// Its process ID.
    pub fn id(&self) -> u32 {
        match &*self.child() {
            Handle::Spawned(child) => child.id(),
            Handle::Forked(child) => child.id,
        }
    }

    /// The exit status, once the process has ended.
    pub fn status(&self) -> Option<ExitStatus> {
        match &mut *self.child() {
            Handle::Spawned(child) => child.try_wait().ok().flatten(),
            Handle::Forked(child) => child.status(),
        }
    }

    pub(crate) fn wait(&self) -> io::Result<ExitStatus> {
        match &mut *self.child() {
            Handle::Spawned(child) => child.wait(),
            Handle::Forked(child) => child.wait(),
        }
    }

    /// Makes the process write its stack, for [`Self::take_stack_location`], even if it is blocked.
    pub fn ask_for_stack(&self) {
        self.signal(Signal::User2);
    }

    /// Whether the process has written a stack since the last one was taken.
    pub fn has_stack(&self) -> bool {
        std::fs::metadata(self.file(STACK_FILE)).is_ok_and(|file| file.len() > 0)
    }

    /// Reads and clears the stack that the process has written. Returns the innermost line of the
    /// test's own code as ` at FILE:LINE`, or else an empty string.
    pub fn take_stack_location(&self) -> String {
        // Without the file, the process has ended before it ran any of the test.
        let stack = self.take_stack().unwrap_or_default();
        match String::from_utf8_lossy(&stack).lines().find_map(location_in_test) {
            Some(location) => format!(" at {location}"),
            None => String::new(),
        }
    }

    fn take_stack(&self) -> io::Result<Vec<u8>> {
        let path = self.file(STACK_FILE);
        let stack = std::fs::read(&path)?;
        std::fs::write(&path, "")?;
        Ok(stack)
    }

    /// Sends a signal to the process, unless it has ended.
    pub fn signal(&self, signal: Signal) {
        let _ended = send_signal(self.id(), signal);
    }

    /// Kills the process and all that it has started.
    pub fn kill(&self) {
        let _ended = signal_group(self.id(), Signal::Kill);
    }

    /// Kills it, and removes its files. The last owner may be a thread that the program does not
    /// wait for, so a drop can come too late for that.
    pub fn end(&self) {
        self.kill();
        if let Err(error) = self.wait().and_then(|_| std::fs::remove_dir_all(&self.directory))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot clean up after a Python process");
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns the command that runs `directory` in a new process group.
fn python_command(
    interpreter: &Path,
    directory: &Path,
    output: Option<PipeWriter>,
) -> io::Result<Command> {
    let mut command = Command::new(interpreter);
    command.arg(directory);
    start_own_group(&mut command);
    // Because of the guard's thread, macOS would abort a fork that uses a system framework.
    // Other systems ignore this variable.
    command.env("OBJC_DISABLE_INITIALIZE_FORK_SAFETY", "YES");
    if let Some(output) = output {
        command.stdout(output.try_clone()?).stderr(output);
    }

    // Hyperscale's variables hold the tokens and keys of the cluster, which a test must not read.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"HYPERSCALE_") && name != UPGRADE_VARIABLE {
            command.env_remove(name);
        }
    }
    Ok(command)
}

/// Returns our end of a new socket pair, and adds the end for the child to `inherited`.
fn socket_to_child(inherited: &mut Vec<InheritableSocket>) -> io::Result<LocalStream> {
    let (ours, theirs) = LocalStream::pair()?;
    inherited.push(InheritableSocket::new(theirs)?);
    Ok(ours)
}

/// Writes our Python modules and a `__main__.py` into a private temporary directory.
fn write_package() -> io::Result<TempDir> {
    let directory = private_temp_directory(DIRECTORY_PREFIX)?;
    let package = directory.path().join(PACKAGE);
    std::fs::create_dir(&package)?;
    for (name, code) in MODULES {
        std::fs::write(package.join(format!("{name}.py")), code)?;
    }
    let main = format!("from {PACKAGE}.boot import main\nmain()\n");
    std::fs::write(directory.path().join("__main__.py"), main).map(|()| directory)
}

/// Returns `FILE:LINE` of a stack frame, unless it is in a library. Python's `faulthandler` writes
/// a frame as `File "PATH", line NUMBER in FUNCTION`.
fn location_in_test(frame: &str) -> Option<String> {
    let (path, rest) = frame.trim_start().strip_prefix("File \"")?.rsplit_once("\", line ")?;
    let library_marks = ["-packages/", "/lib/python3", "/lib64/python3", PACKAGE, "__main__", "<"];
    if library_marks.iter().any(|mark| path.contains(mark)) {
        return None;
    }

    let file = path.rsplit('/').next()?;
    let line = rest.split(' ').next()?;
    Some(format!("{file}:{line}"))
}
