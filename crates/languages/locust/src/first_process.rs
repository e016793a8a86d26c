//! The dialog with the first process, in lines of JSON: its options, our order, its description.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::JoinHandle;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::description::{Description, Order};
use crate::launch::{Place, offer};
use crate::process::{Process, Spawn};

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
    pub own: Vec<String>,
    /// The value of `--processes`; -1 for all cores.
    pub processes: Option<i32>,
}

/// Why a locustfile gives no test.
#[derive(Debug, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum LoadError {
    /// A flag, the environment, or a part of the file is not supported.
    #[error("{0}")]
    Refused(String),
    /// The file raised an exception or crashed.
    #[error("{0}")]
    Code(String),
    /// Locust has said all that there is to say, as after `--help`.
    #[error("Locust ended with exit code {0} before the test began")]
    Ended(u8),
}

/// The process that has imported a locustfile.
#[derive(Debug)]
pub struct Locustfile {
    process: Arc<Process>,
    link: Option<UnixStream>,
    control: BufReader<UnixStream>,
    logger: Option<JoinHandle<()>>,
    place: Option<Place>,
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::Refused(format!("cannot talk to Python: {error}"))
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
            "is_like_locust": log.is_none(),
            "arguments": arguments,
            "own_flags": own_flags,
            "variables": variables,
        });
        let spawn = Spawn { settings, variables, output, ..Spawn::default() };
        let (process, [link, control]) = Process::spawn(spawn).map_err(LoadError::Refused)?;
        let (process, control) = (Arc::new(process), BufReader::new(control));
        let mut file = Self { process, link: Some(link), control, logger, place: None };
        let options = file.read()?;
        Ok((file, options))
    }

    /// Fires the event `init`, and reads the classes and their load.
    ///
    /// # Errors
    ///
    /// If the file fails, or cannot run as ordered.
    pub fn describe(&mut self, order: &Order) -> Result<Description, LoadError> {
        self.control.get_mut().write_all(format!("{}\n", json!(order)).as_bytes())?;
        let mut test: Description = self.read()?;
        if test.launch.place == Place::Cluster {
            test.archive = Some(std::fs::read(self.process.file("files.zip"))?);
        }
        self.place = Some(test.launch.place);
        Ok(test)
    }

    fn read<T: DeserializeOwned>(&mut self) -> Result<T, LoadError> {
        let mut line = String::new();
        if self.control.read_line(&mut line)? > 0 {
            return serde_json::from_str(&line).map_err(io::Error::from)?;
        }
        let status = self.process.wait()?;
        let place = self.process.take_place();
        Err(LoadError::Code(format!("Python ended{place} while it loaded the file ({status})")))
    }

    /// Whether it runs the users itself.
    #[must_use]
    pub fn runs_users(&self) -> bool {
        self.place == Some(Place::FirstProcess)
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
        self.control.get_ref().try_clone()
    }

    /// For its exit status.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }
}

impl Drop for Locustfile {
    fn drop(&mut self) {
        self.process.end();
        if self.link.is_none() {
            offer(None);
        }
        // Its last lines belong before ours, but a daemon that it has started may hold the pipe.
        for _ in (0..100).take_while(|_| self.logger.as_ref().is_some_and(|it| !it.is_finished())) {
            std::thread::park_timeout(std::time::Duration::from_millis(5));
        }
    }
}

fn start_logger(log: fn(&str)) -> io::Result<(io::PipeWriter, JoinHandle<()>)> {
    let (reader, writer) = io::pipe()?;
    let lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
    let show = move || lines.for_each(|line| log(&String::from_utf8_lossy(&line)));
    Ok((writer, std::thread::Builder::new().spawn(show)?))
}
