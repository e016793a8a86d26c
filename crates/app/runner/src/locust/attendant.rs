//! Supervises the Python process that has imported a locustfile, while its job runs.
//!
//! That process either runs all users itself, or is the coordinator, which corresponds to Locust's
//! master. In both cases, a [`Relay`] connects it to the job.

use std::process::ExitStatus;
use std::time::Duration;

use hyperscale_locust::{Locustfile, ShapeEnd, StatisticsGap};
use hyperscale_system::local_socket::{AsyncLocalStream, LocalStream};
use hyperscale_system::memory::CountedChild;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::relay::{FromRunner, Relay};
use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::signals::Signals;

/// Interval between checks whether the process has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Attends to the Python process of a locustfile until it has concluded a run.
pub struct Attendant {
    file: Locustfile,
    dialog: LocalStream,
    relay: Relay,
    /// A coordinator and its fork server use the local worker's memory, but belong to no core.
    _memory: Option<CountedChild>,
}

/// How the process of an [`Attendant`] has ended its run.
pub struct MasterEnd {
    /// Locust's exit code, or `None` if the coordinator was lost.
    pub code: Option<u8>,
    /// Set if its statistics lack a part of the test.
    pub gap: Option<StatisticsGap>,
    /// How far its shape has got.
    pub shape: ShapeEnd,
}

impl Attendant {
    /// Takes over the process. Call this before the job is submitted.
    pub fn begin(file: Locustfile) -> Result<Self, Failure> {
        Self::open(file).map_err(|error| Failure::caused(Exit::Io, "cannot talk to Python", &error))
    }

    fn open(mut file: Locustfile) -> std::io::Result<Self> {
        let dialog = file.begin()?;
        dialog.set_nonblocking(true)?;
        let socket = AsyncLocalStream::from_std(dialog.try_clone()?)?;
        let relay = Relay::new(socket, &file);
        let memory = (!file.runs_users()).then(|| CountedChild::new(file.process().id()));
        Ok(Self { file, dialog, relay, _memory: memory })
    }

    pub(crate) const fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Lets Locust run its last listeners and write its results.
    pub async fn finish(self) -> Result<MasterEnd, Failure> {
        let Self { file, dialog, relay, .. } = self;
        let is_lost = relay.close().await && !file.runs_users();

        // Closing its input tells the process to finish. This fails only if it has already exited.
        let _ended = dialog.shutdown(std::net::Shutdown::Write);

        if is_lost {
            let status = until_exit(&file).await?;
            // This is ` at FILE:LINE` if Python has dumped a stack with the test's code, and
            // otherwise empty.
            let place = file.process().take_stack_location();
            say(&format!("inconclusive: the locustfile's coordinator ended{place} ({status})"));
            return Ok(MasterEnd { code: None, gap: None, shape: ShapeEnd::default() });
        }

        let reported =
            if file.outlives_job() { until_run_ends(&file, dialog).await? } else { None };
        let code = match reported {
            Some(code) => code,
            None => exit_code_of(until_exit(&file).await?),
        };
        let gap = StatisticsGap::of(file.process())
            .map_err(|error| Failure::caused(Exit::Io, "cannot read Python's report", &error))?;
        let shape = ShapeEnd::of(file.process())
            .map_err(|error| Failure::caused(Exit::Io, "cannot read the shape's end", &error))?;
        Ok(MasterEnd { code: Some(code), gap, shape })
    }
}

/// A process that a signal has killed has no exit code, and counts as failed.
pub fn exit_code_of(status: ExitStatus) -> u8 {
    status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

/// The locustfile's listeners have no time limit, but the user can end them with Ctrl-C.
async fn until_exit(file: &Locustfile) -> Result<ExitStatus, Failure> {
    let mut signals = Signals::new()?;
    loop {
        if let Some(status) = file.process().status() {
            return Ok(status);
        }
        if timeout(EXIT_POLL_INTERVAL, signals.next()).await.is_ok() {
            file.process().kill();
        }
    }
}

/// Waits for the listeners of `test_stop`. One Ctrl-C only asks Locust to quit after them.
async fn until_run_ends(file: &Locustfile, dialog: LocalStream) -> Result<Option<u8>, Failure> {
    let mut signals = Signals::new()?;
    let two_signals = async {
        signals.next().await;
        signals.next().await;
    };
    tokio::select! {
        code = read_code_of_run(dialog) => Ok(code),
        () = two_signals => {
            file.process().kill();
            Ok(None)
        }
    }
}

/// Returns the exit code that the file has set so far, or `None` if its process has ended.
async fn read_code_of_run(dialog: LocalStream) -> Option<u8> {
    let mut lines = BufReader::new(AsyncLocalStream::from_std(dialog).ok()?).lines();
    loop {
        // Late messages come first, and the relay may have read a part of one.
        let line = lines.next_line().await.ok()??;
        if let Ok(FromRunner::ExitCode(code)) = serde_json::from_str(&line) {
            return Some(code);
        }
    }
}
