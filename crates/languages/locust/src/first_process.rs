//! The first Python process, which imports the locustfile on the client.
//!
//! The client talks to it in lines of JSON. The process sends the options that Locust has parsed,
//! gets the settings of the run, and responds with a description of each run that it wants.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use hyperscale_model::BlobHash;
use hyperscale_plan::{ArgumentRecorder, Plan, Secrets};
use hyperscale_system::TerminalModes;
use hyperscale_system::files::{OutputFile, note_input};
use hyperscale_system::local_socket::LocalStream;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::description::RunSettings;
use crate::fork_server::ForkServer;
use crate::process::{Process, Spawn, SpawnError};

/// How often, and at what interval, the client checks that the last output has been logged.
const LOGGER_POLLS_MAX: u32 = 100;
const LOGGER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A command line of Locust.
#[derive(Debug, Clone, Default)]
pub struct Invocation {
    /// Without the name of the program.
    pub arguments: Vec<String>,
    /// Flags of Hyperscale that may be among them, each with whether it takes a value.
    pub own_flags: BTreeMap<String, bool>,
    /// Variables in addition to those of this process.
    pub variables: BTreeMap<String, String>,
    /// Receives each line that the file prints. Without it, Locust has the terminal, and its own
    /// tables, defaults, and exit codes apply.
    pub log: Option<fn(&str)>,
}

/// What Locust has read from its flags, variables, and configuration files.
#[derive(Debug, Deserialize)]
pub struct Options {
    /// The flags of Hyperscale with their values, unless the file defines them itself.
    #[serde(rename = "own")]
    pub hyperscale_flags: Vec<String>,
    /// The value of `--processes`; -1 for all cores.
    pub processes: Option<i32>,
    /// What starts the test.
    pub mode: Mode,
    /// The files that the test reads, as far as they are known after its import.
    inputs: Vec<PathBuf>,
    /// The files that Locust itself writes, each after its flag.
    outputs: Vec<(String, PathBuf)>,
}

/// The ways to run Locust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// One job starts at once, and the process ends with it.
    Headless,
    /// Each start in Locust's web UI is a job.
    WebUi,
    /// `--master`, which has no job.
    Master,
    /// `--worker`. Each test that its master starts is a job.
    Worker,
}

/// Why a locustfile gives no test. Python sends the first three variants, with its own messages.
#[derive(Debug, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum LoadError {
    /// A flag, the environment, or a part of the file is not supported.
    #[error("{0}")]
    Refused(String),
    /// The file raised an exception.
    #[error("{0}")]
    Code(String),
    /// Locust has exited by itself with this code, as after `--help`.
    #[error("Locust ended with exit code {0} before the test began")]
    Ended(u8),
    /// Python cannot be started.
    #[error(transparent)]
    #[serde(skip)]
    Spawn(SpawnError),
    /// The connection to Python failed, or a message was malformed.
    #[error("cannot talk to Python: {0}")]
    #[serde(skip)]
    Io(io::Error),
    /// Python ended without a response.
    #[error("Python ended{location} while it loaded the file ({status})")]
    #[serde(skip)]
    Crashed {
        /// ` at FILE:LINE`, or empty if the line is unknown.
        location: String,
        /// The exit status of the process.
        status: ExitStatus,
    },
}

/// The process that has imported a locustfile.
#[derive(Debug)]
pub struct FirstProcess {
    pub(crate) process: Arc<Process>,
    /// Carries the sockets of each job to the process.
    pub(crate) job_sockets: LocalStream,
    /// Python starts the server only if the test has forked workers.
    pub(crate) fork_server: Arc<ForkServer>,
    pub(crate) mode: Mode,
    /// The socket for the lines of JSON.
    control: Mutex<BufReader<LocalStream>>,
    /// The thread that forwards what the process prints.
    logger: Option<JoinHandle<()>>,
    /// The values that the logger hides.
    pub(crate) secrets: Arc<Mutex<Secrets>>,
    /// Python cannot restore these if it is killed while it reads keys or a password.
    terminal_modes: Option<TerminalModes>,
    /// Keeps other outputs away from the files that Locust writes.
    claims: Vec<OutputFile>,
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl FirstProcess {
    /// Starts Locust, which imports the file and reads its options.
    ///
    /// # Errors
    ///
    /// If Python or Locust is missing, or the file or an option is invalid.
    pub fn open(invocation: &Invocation) -> Result<(Arc<Self>, Options), LoadError> {
        let Invocation { arguments, own_flags, mut variables, log } = invocation.clone();
        let secrets = Arc::new(Mutex::new(possible_secrets(&variables)));
        let logger = log.map(|log| start_logger(log, Arc::clone(&secrets)));
        let (output, logger) = logger.transpose()?.unzip();
        let settings = json!({
            "is_first": true,
            "client": std::process::id(),
            "is_like_locust": log.is_none(),
            "arguments": arguments,
            "own_flags": own_flags,
            "variables": variables,
        });

        // A test must not read the client's token, but `uploads.py` must recognize a file with it.
        if let Ok(token) = std::env::var("HYPERSCALE_TOKEN") {
            let hash = BlobHash::of(token.as_bytes()).to_string();
            variables.insert("HYPERSCALE_TOKEN_SHA256".to_owned(), hash);
        }

        let terminal_modes = TerminalModes::save();
        let spawn = Spawn { settings, variables, output, has_input: true, ..Spawn::default() };
        let (process, [job_sockets, control, fork_requests]) =
            Process::spawn(spawn).map_err(LoadError::Spawn)?;
        let mut first = Self {
            process: Arc::new(process),
            job_sockets,
            fork_server: Arc::new(ForkServer::new(fork_requests)),
            mode: Mode::Headless,
            control: Mutex::new(BufReader::new(control)),
            logger,
            secrets,
            terminal_modes,
            claims: Vec::new(),
        };

        let options: Options = first.read()?;
        first.mode = options.mode;

        options.inputs.iter().for_each(note_input);
        for (flag, path) in &options.outputs {
            let claim = OutputFile::claim(path, &format!("Locust's {flag}"));
            first.claims.push(claim.map_err(|error| LoadError::Refused(error.to_string()))?);
        }
        Ok((Arc::new(first), options))
    }

    /// Lets Locust create its runner, and fire the event `init`.
    ///
    /// # Errors
    ///
    /// If the process has ended.
    pub fn configure(&self, settings: &RunSettings) -> Result<(), LoadError> {
        Ok(self.control().get_mut().write_all(format!("{}\n", json!(settings)).as_bytes())?)
    }

    fn control(&self) -> MutexGuard<'_, BufReader<LocalStream>> {
        self.control.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the next line, which is a serialized `Result<T, LoadError>`.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, LoadError> {
        let mut line = String::new();
        if self.control().read_line(&mut line)? > 0 {
            return serde_json::from_str(&line).map_err(io::Error::from)?;
        }

        let status = self.process.wait()?;
        Err(LoadError::Crashed { location: self.process.take_stack_location(), status })
    }

    /// Returns the process, for example to read its exit status.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }
}

impl Drop for FirstProcess {
    fn drop(&mut self) {
        self.process.end();
        if let Some(modes) = &self.terminal_modes
            && let Err(error) = modes.restore()
        {
            tracing::debug!(%error, "terminal modes not restored");
        }

        // The last lines of the process belong before ours. The wait is limited, because a daemon
        // that the file has started may keep the pipe open.
        let Some(logger) = &self.logger else { return };
        for _ in 0..LOGGER_POLLS_MAX {
            if logger.is_finished() {
                break;
            }
            std::thread::park_timeout(LOGGER_POLL_INTERVAL);
        }
    }
}

/// Returns the values to hide while the file is imported, when it is not yet known which it reads.
fn possible_secrets(given: &BTreeMap<String, String>) -> Secrets {
    let inherited = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));

    let mut recorder = ArgumentRecorder::new(&Plan::lost("", 0), &Secrets::default());
    for (name, value) in inherited.chain(given.clone()) {
        if !Path::new(&value).exists() {
            recorder.unnamed_variable(&name, &value);
        }
    }
    recorder.into_secrets()
}

/// Starts a thread that passes each line of the returned pipe to `log`, without `secrets`.
fn start_logger(
    log: fn(&str),
    secrets: Arc<Mutex<Secrets>>,
) -> io::Result<(io::PipeWriter, JoinHandle<()>)> {
    let (reader, writer) = io::pipe()?;
    let lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
    let show = move || {
        for line in lines {
            let secrets = secrets.lock().unwrap_or_else(PoisonError::into_inner);
            log(&secrets.mask(&String::from_utf8_lossy(&line)));
        }
    };
    Ok((writer, std::thread::Builder::new().spawn(show)?))
}
