//! Starts a program in its own process group and temporary directory, and cleans up after it.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::io;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use hyperscale_net::clock;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use tokio::net::unix::pipe::{Receiver, Sender};

/// Grace period between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(2);

/// A process whose greeting has not been read yet.
pub struct SpawnedProcess(
    pub(super) ProcessGroup,
    pub(super) Sender,
    pub(super) Receiver,
    pub(super) Receiver,
);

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

/// A process group and its working directory.
pub(super) struct ProcessGroup {
    pub(super) id: u32,
    child: RefCell<Option<Child>>,
    _directory: TempDir,
}

impl ProcessGroup {
    pub(super) fn exited(&self) -> Option<ExitStatus> {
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
