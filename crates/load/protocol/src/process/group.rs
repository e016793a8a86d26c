//! Starts a program in its own process group and temporary directory, and cleans up after it.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::io;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use hyperscale_net::clock;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use tokio::net::unix::pipe::{Receiver, Sender};

/// Grace period between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(2);

/// A process whose greeting has not been read yet.
pub struct SpawnedProcess {
    pub(super) group: ProcessGroup,
    pub(super) stdin: Sender,
    pub(super) stdout: Receiver,
    pub(super) stderr: Receiver,
}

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
        let path = write_executable(directory.path(), name, bytes)?;
        program.get_or_insert(path);
    }

    let program = program.ok_or_else(|| io::Error::other("there is no program"))?;
    spawn_in(directory, command(&program))
}

/// Writes a file directly into `directory`, ignoring any directories in its name.
fn write_executable(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<PathBuf> {
    let name = Path::new(name).file_name().unwrap_or(OsStr::new("program"));
    let path = directory.join(name);
    std::fs::write(&path, bytes)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
    Ok(path)
}

fn spawn_in(directory: TempDir, mut command: Command) -> io::Result<SpawnedProcess> {
    // In a new process group, one signal also reaches the program's own children.
    command.current_dir(directory.path()).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    hide_worker_variables(&mut command);

    let mut child = spawn_with_retries(&mut command)?;
    let stdin = child.stdin.take();
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();

    // The group is created first, so that it ends the process if a pipe cannot be set up.
    let group =
        ProcessGroup { id: child.id(), child: RefCell::new(Some(child)), _directory: directory };
    Ok(SpawnedProcess {
        group,
        stdin: Sender::from_owned_fd(pipe_of(stdin)?)?,
        stdout: Receiver::from_owned_fd(pipe_of(stdout)?)?,
        stderr: Receiver::from_owned_fd(pipe_of(stderr)?)?,
    })
}

/// Removes inherited `HYPERSCALE_` variables, which can contain the worker's tokens and keys.
fn hide_worker_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let is_explicit = command.get_envs().any(|(explicit, _)| explicit == name);
        if name.as_encoded_bytes().starts_with(b"HYPERSCALE_") && !is_explicit {
            command.env_remove(name);
        }
    }
}

/// Retries while the executable is busy. If another thread forked while the file was being
/// written, its child holds the file open for a moment.
fn spawn_with_retries(command: &mut Command) -> io::Result<Child> {
    const RETRIES_MAX: u32 = 50;
    const RETRY_DELAY: Duration = Duration::from_millis(2);

    for _ in 0..RETRIES_MAX {
        match command.spawn() {
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {
                std::thread::park_timeout(RETRY_DELAY);
            }
            result => return result,
        }
    }
    command.spawn()
}

fn pipe_of<T: Into<OwnedFd>>(end: Option<T>) -> io::Result<OwnedFd> {
    end.map(Into::into).ok_or_else(|| io::Error::other("a pipe is missing"))
}

/// A process group and its working directory. Both are removed on drop.
pub(super) struct ProcessGroup {
    pub(super) id: u32,
    child: RefCell<Option<Child>>,
    _directory: TempDir,
}

impl ProcessGroup {
    pub(super) fn exit_status(&self) -> Option<ExitStatus> {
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
            let deadline = clock::now() + KILL_AFTER;
            while clock::now() < deadline && matches!(child.try_wait(), Ok(None)) {
                std::thread::park_timeout(Duration::from_millis(10));
            }

            // Even if the program has exited, its children may still be running.
            let _gone = kill_process_group(group, Signal::KILL);
            if let Err(error) = child.wait() {
                tracing::warn!(%error, "lost a plug-in's process");
            }
        });
    }
}
