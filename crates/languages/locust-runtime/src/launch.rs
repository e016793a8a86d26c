//! Starts the Python process of a job on a core.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, PipeReader};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use hyperscale_engine::Run;
use hyperscale_locust::{
    Launch, PRIVATE_SETTINGS, Place, Process, Spawn, offered_fork_server, take_offered,
};
use hyperscale_model::{BlobHash, JobId};
use hyperscale_plan::LocustStep;
use hyperscale_system::local_socket::{LocalStream, pipe_receiver};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::task::spawn_local;

use crate::error::LaunchError;
use crate::host::{Phase, PythonHost};
use crate::link::LinkSocket;
use crate::supervisor::supervise;

/// A longer line of Python's output is split.
const LOG_LINE_BYTES_MAX: u64 = 16 << 10;
/// Sets the seed that the processes of two builds share apart from the engine's own seeds.
const SEED_OF_PROCESS: u64 = 3;

/// The user classes of a core share a process if they have the same key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProcessKey {
    job: JobId,
    is_old_build: bool,
    home: Option<String>,
}

thread_local! {
    /// The processes of this core, which is one thread.
    static HOSTS: RefCell<BTreeMap<ProcessKey, Weak<PythonHost>>> =
        const { RefCell::new(BTreeMap::new()) };
}

/// The process for the run's users on this core. The first user class starts it.
pub(crate) fn host_for(run: &Rc<Run>, task: &LocustStep) -> Result<Rc<PythonHost>, LaunchError> {
    HOSTS.with_borrow_mut(|hosts| {
        hosts.retain(|_, host| host.upgrade().is_some_and(|host| host.phase() < Phase::Ending));
        let (job, is_old_build) = (run.work.attempt.shard.job, run.work.is_old_build());
        let key = ProcessKey { job, is_old_build, home: home_name(run) };
        if let Some(host) = hosts.get(&key).and_then(Weak::upgrade) {
            return Ok(host);
        }

        let host = start_host(run, task)?;
        hosts.insert(key, Rc::downgrade(&host));
        Ok(host)
    })
}

/// Names the core on which the run's users began, if the test keeps its processes. The coordinator
/// gives all processes with the same name the same `worker_index`.
fn home_name(run: &Run) -> Option<String> {
    run.work.home.map(|home| format!("{}/{}", home.allocation, run.lane))
}

fn start_host(run: &Rc<Run>, task: &LocustStep) -> Result<Rc<PythonHost>, LaunchError> {
    let launch: Launch = serde_json::from_slice(uploaded_file(run, task.launch)?)
        .map_err(LaunchError::InvalidSettings)?;
    let place = launch.place;
    let (process, socket) = if place == Place::FirstProcess {
        // The users run in the process that the client has started to read the locustfile.
        take_offered().ok_or(LaunchError::NoClientProcess)?
    } else {
        spawn_python(run, task, launch)?
    };

    let socket = LinkSocket::new(socket).map_err(LaunchError::Connect)?;
    let host = Rc::new(PythonHost::new(process, place));
    spawn_local(supervise(Rc::clone(&host), socket));
    Ok(host)
}

/// Starts a new process, and returns it with the socket for its frames.
fn spawn_python(
    run: &Rc<Run>,
    task: &LocustStep,
    launch: Launch,
) -> Result<(Arc<Process>, LocalStream), LaunchError> {
    // The settings that must not be stored with the plan arrive as a secret.
    let private = run.work.secrets.0.get(PRIVATE_SETTINGS).map_or("", String::as_str);
    let private: Value = serde_json::from_str(private).map_err(LaunchError::InvalidSettings)?;
    let mut settings = launch.settings;
    let entries = settings.as_object_mut().ok_or(LaunchError::NoSettings)?;
    let is_replacement = run.work.attempt.number.0 > 1 || run.work.ancestor_attempts > 0;
    entries.insert("is_replacement".to_owned(), is_replacement.into());
    entries.extend(private.as_object().cloned().unwrap_or_default());
    entries.insert("home".to_owned(), home_name(run).into());
    if run.plan().build().is_some() {
        let first_vu = run.slice.global(0).unwrap_or(0);
        entries.insert("seed".to_owned(), run.seed_of(first_vu, SEED_OF_PROCESS).into());
    }

    // Python writes either to the worker's standard output, or through a pipe to the test's log.
    // Only a local test of `hyperscale locust` shares the standard output.
    let pipe =
        if launch.shares_output { None } else { Some(io::pipe().map_err(LaunchError::Connect)?) };
    let (output_reader, output) = pipe.unzip();

    let (process, socket) = if launch.is_forked {
        let server = offered_fork_server().ok_or(LaunchError::NoClientProcess)?;
        Process::fork(&server, settings, output)?
    } else {
        // On the client's machine, the settings name the Python that has read the locustfile. On a
        // cluster, `spawn` searches for one, and the test's files come in an archive.
        let interpreter = private["interpreter"].as_str();
        let archive = task.archive.map(|hash| uploaded_file(run, hash)).transpose()?;
        let (process, [socket]) =
            Process::spawn(Spawn { interpreter, settings, archive, output, ..Spawn::default() })?;
        (process, socket)
    };

    if let Some(reader) = output_reader {
        copy_to_log(Rc::clone(run), reader).map_err(LaunchError::Connect)?;
    }
    Ok((Arc::new(process), socket))
}

fn uploaded_file(run: &Run, hash: BlobHash) -> Result<&[u8], LaunchError> {
    Ok(run.work.blobs.get(&hash).ok_or(LaunchError::MissingFile)?)
}

fn copy_to_log(run: Rc<Run>, output: PipeReader) -> io::Result<()> {
    let mut output = BufReader::new(pipe_receiver(output)?);
    spawn_local(async move {
        let mut line = Vec::new();
        while let Ok(1..) =
            (&mut output).take(LOG_LINE_BYTES_MAX).read_until(b'\n', &mut line).await
        {
            run.log(String::from_utf8_lossy(&line).trim_end());
            line.clear();
        }
    });
    Ok(())
}
