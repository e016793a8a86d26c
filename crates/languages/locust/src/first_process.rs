//! The first Python process, which imports the locustfile on the client.
//!
//! The client talks to it in lines of JSON. The process sends the options that Locust has parsed,
//! gets the settings of the run, and responds with a description of the test.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::process::ExitStatus;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::description::{Description, RunSettings};
use crate::fork_server::ForkServer;
use crate::launch::{Place, offer, offer_fork_server};
use crate::process::{ARCHIVE_FILE, Process, Spawn, SpawnError};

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
pub struct Locustfile {
    process: Arc<Process>,
    /// The socket for the engine, until it is handed to the local worker.
    link: Option<UnixStream>,
    /// The socket for the lines of JSON.
    control: BufReader<UnixStream>,
    /// The thread that forwards what the process prints.
    logger: Option<JoinHandle<()>>,
    /// Where the users run, once the test is described.
    place: Option<Place>,
    /// Python starts the server only if the test has forked workers.
    fork_server: Arc<ForkServer>,
    has_own_verdict: bool,
    may_prompt: bool,
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Locustfile {
    /// Starts Locust, which imports the file and reads its options.
    ///
    /// # Errors
    ///
    /// If Python or Locust is missing, or the file or an option is invalid.
    pub fn open(invocation: &Invocation) -> Result<(Self, Options), LoadError> {
        let Invocation { arguments, own_flags, variables, log } = invocation.clone();
        let (output, logger) = log.map(start_logger).transpose()?.unzip();
        let settings = json!({
            "is_first": true,
            "client": std::process::id(),
            "is_like_locust": log.is_none(),
            "arguments": arguments,
            "own_flags": own_flags,
            "variables": variables,
        });

        let spawn = Spawn { settings, variables, output, has_input: true, ..Spawn::default() };
        let (process, [link, control, fork_requests]) =
            Process::spawn(spawn).map_err(LoadError::Spawn)?;
        let mut file = Self {
            process: Arc::new(process),
            link: Some(link),
            control: BufReader::new(control),
            logger,
            place: None,
            fork_server: Arc::new(ForkServer::new(fork_requests)),
            has_own_verdict: false,
            may_prompt: false,
        };
        let options = file.read()?;
        Ok((file, options))
    }

    /// Fires the event `init`, and reads the classes and their load.
    ///
    /// # Errors
    ///
    /// If the file fails, or cannot run with these settings.
    pub fn describe(&mut self, order: &RunSettings) -> Result<Description, LoadError> {
        self.control.get_mut().write_all(format!("{}\n", json!(order)).as_bytes())?;
        let mut test: Description = self.read()?;
        if test.launch.place == Place::Cluster {
            test.archive = Some(std::fs::read(self.process.file(ARCHIVE_FILE))?);
        }
        self.place = Some(test.launch.place);
        self.has_own_verdict = test.has_own_verdict;
        self.may_prompt = test.may_prompt;
        Ok(test)
    }

    /// Reads the next line, which is a serialized `Result<T, LoadError>`.
    fn read<T: DeserializeOwned>(&mut self) -> Result<T, LoadError> {
        let mut line = String::new();
        if self.control.read_line(&mut line)? > 0 {
            return serde_json::from_str(&line).map_err(io::Error::from)?;
        }

        let status = self.process.wait()?;
        Err(LoadError::Crashed { location: self.process.take_stack_location(), status })
    }

    /// Whether it runs the users itself.
    #[must_use]
    pub fn runs_users(&self) -> bool {
        self.place == Some(Place::FirstProcess)
    }

    /// Whether the file has code that can fail the test, such as a listener that sets the exit code.
    #[must_use]
    pub const fn has_own_verdict(&self) -> bool {
        self.has_own_verdict
    }

    /// Whether the file may read from the terminal while its job runs.
    #[must_use]
    pub const fn may_prompt(&self) -> bool {
        self.may_prompt
    }

    /// Call this before the job is submitted. Returns the socket for the rest of the dialog.
    ///
    /// # Errors
    ///
    /// If there is no descriptor left.
    pub fn begin(&mut self) -> io::Result<UnixStream> {
        if self.runs_users() {
            offer(self.link.take().map(|link| (Arc::clone(&self.process), link)));
        }
        offer_fork_server(&self.fork_server);
        self.control.get_ref().try_clone()
    }

    /// Returns the process, for example to read its exit status.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }
}

impl Drop for Locustfile {
    fn drop(&mut self) {
        self.process.end();
        if self.link.is_none() {
            // The worker may never have taken the process.
            offer(None);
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

/// Starts a thread that passes each line of the returned pipe to `log`.
fn start_logger(log: fn(&str)) -> io::Result<(io::PipeWriter, JoinHandle<()>)> {
    let (reader, writer) = io::pipe()?;
    let lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
    let show = move || lines.for_each(|line| log(&String::from_utf8_lossy(&line)));
    Ok((writer, std::thread::Builder::new().spawn(show)?))
}
