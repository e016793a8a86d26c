//! Starts a program in its own process group and temporary directory, and cleans up after it.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::io;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use hyperscale_net::clock;
use hyperscale_system::pipe::ChildPipes;
use hyperscale_system::process::{Signal, make_executable, signal_group, start_own_group};
use hyperscale_system::require_unix;
use tempfile::TempDir;

/// Grace period between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(2);

/// A process whose greeting has not been read yet.
pub struct SpawnedProcess {
    pub(super) group: ProcessGroup,
    pub(super) pipes: ChildPipes,
}

/// Starts a process in a new directory with these files. `command` gets the path of the first.
///
/// # Errors
/// If there are no files, they cannot be written, or the process cannot be started, and on Windows.
pub fn spawn<'a>(
    files: impl Iterator<Item = (&'a str, &'a [u8])>,
    command: impl FnOnce(&Path) -> Command,
) -> io::Result<SpawnedProcess> {
    // Windows can neither start a program by its `#!` line, nor ask it to terminate.
    require_unix("plug-ins")?;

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
    make_executable(&path)?;
    Ok(path)
}

fn spawn_in(directory: TempDir, mut command: Command) -> io::Result<SpawnedProcess> {
    // In a new process group, one signal also reaches the program's own children.
    start_own_group(&mut command);
    command.current_dir(directory.path());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    hide_worker_variables(&mut command);

    let mut child = spawn_with_retries(&mut command)?;
    let pipes = ChildPipes::take_from(&mut child);

    // The group is created in any case, so that it ends the process if a pipe cannot be set up.
    let group =
        ProcessGroup { id: child.id(), child: RefCell::new(Some(child)), _directory: directory };
    Ok(SpawnedProcess { group, pipes: pipes? })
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
        let group = self.id;

        // The group may be gone already. A separate thread waits out the grace period, so that no
        // core blocks.
        let _gone = signal_group(group, Signal::Terminate);
        std::thread::spawn(move || {
            let deadline = clock::now() + KILL_AFTER;
            while clock::now() < deadline && matches!(child.try_wait(), Ok(None)) {
                std::thread::park_timeout(Duration::from_millis(10));
            }

            // Even if the program has exited, its children may still be running.
            let _gone = signal_group(group, Signal::Kill);
            if let Err(error) = child.wait() {
                tracing::warn!(%error, "lost a plug-in's process");
            }
        });
    }
}
