//! Supervises the Python process that has imported a locustfile, while its job runs.
//!
//! That process either runs all users itself, or is the coordinator, which corresponds to Locust's
//! master. A coordinator exchanges messages with the workers. [`Relay`] carries them between the
//! gate's API and the coordinator's socket, on which each batch is a line of JSON.

use std::cell::RefCell;
use std::time::Duration;

use hyperscale_api::Letters;
use hyperscale_client::Api;
use hyperscale_locust::{EXIT_CODE_OF_FAILURES, Locustfile, StatisticsGap};
use hyperscale_model::JobId;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::system::signals::Signals;

const RETRY_AFTER: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks whether the process has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Owns the Python process of a locustfile from the start of the test until the process exits.
pub(crate) struct Attendant {
    file: Locustfile,
    control: std::os::unix::net::UnixStream,
    relay: Relay,
}

/// How the process of an [`Attendant`] has ended.
pub(crate) struct MasterEnd {
    /// Locust's exit code, or `None` if the coordinator was lost.
    pub(crate) code: Option<u8>,
    pub(crate) gap: Option<StatisticsGap>,
}

/// Connects a coordinator to its job.
#[derive(Default)]
pub(crate) struct Relay {
    /// `None` if the process is not a coordinator, or once `task` has taken the socket.
    socket: RefCell<Option<UnixStream>>,
    task: RefCell<Option<JoinHandle<()>>>,
}

impl Attendant {
    /// Takes over the process. Call this before the job is submitted.
    pub(crate) fn begin(file: Locustfile) -> Result<Self, Failure> {
        Self::open(file).map_err(|error| Failure::caused(Exit::Io, "cannot talk to Python", &error))
    }

    fn open(mut file: Locustfile) -> std::io::Result<Self> {
        let control = file.begin()?;
        let relay = Relay::default();
        if !file.runs_users() {
            control.set_nonblocking(true)?;
            relay.socket.replace(Some(UnixStream::from_std(control.try_clone()?)?));
        }
        Ok(Self { file, control, relay })
    }

    pub(crate) const fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Lets Locust run its last listeners and write its results.
    pub(crate) async fn finish(self) -> Result<MasterEnd, Failure> {
        let Self { file, control, relay } = self;

        // The relay ends by itself only if the coordinator has ended before the job.
        let is_lost = relay.task.borrow().as_ref().is_some_and(JoinHandle::is_finished);
        drop(relay);

        // Closing its input tells the process to finish. This fails only if it has already exited.
        let _ended = control.shutdown(std::net::Shutdown::Write);

        // The locustfile's listeners have no time limit, but the user can end them with Ctrl-C.
        let mut signals = Signals::new()?;
        let status = loop {
            if let Some(status) = file.process().status() {
                break status;
            }
            if timeout(EXIT_POLL_INTERVAL, signals.next()).await.is_ok() {
                file.process().kill();
            }
        };

        if is_lost {
            // This is ` at FILE:LINE` if Python has dumped a stack with the test's code, and
            // otherwise empty.
            let place = file.process().take_stack_location();
            say(&format!("inconclusive: the locustfile's coordinator ended{place} ({status})"));
            return Ok(MasterEnd { code: None, gap: None });
        }

        // A process that a signal has killed has no exit code, and counts as failed.
        let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
        let gap = StatisticsGap::of(file.process())
            .map_err(|error| Failure::caused(Exit::Io, "cannot read Python's report", &error))?;
        Ok(MasterEnd { code: Some(code), gap })
    }

    /// Combines the job's exit code with that of the locustfile, for `run` and `submit`.
    /// `EXIT_CODE_OF_FAILURES` only reports failed requests, which the job's verdict covers.
    pub(crate) fn exit(job_exit: Exit, locust_code: Option<u8>) -> Exit {
        match (job_exit, locust_code) {
            (Exit::Passed | Exit::Interrupted, None) => Exit::Inconclusive,
            (Exit::Passed | Exit::Inconclusive, Some(code @ 1..))
                if code != EXIT_CODE_OF_FAILURES =>
            {
                say(&format!("failed: the locustfile ended with exit code {code}"));
                Exit::MarkedFailed
            }
            _ => job_exit,
        }
    }
}

impl Relay {
    pub(crate) fn connect(&self, api: &Api, job: JobId) {
        let task = self.socket.take().map(|socket| tokio::spawn(relay(socket, api.clone(), job)));
        self.task.replace(task);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

/// Carries messages in both directions until the coordinator ends, and then cancels the job.
async fn relay(mut socket: UnixStream, api: Api, job: JobId) {
    let (reader, mut writer) = socket.split();
    let to_coordinator = async {
        loop {
            // An empty batch polls for the messages of the workers.
            let messages = exchange(&api, job, &Letters::default()).await;
            if writer.write_all(format!("{}\n", json!(messages)).as_bytes()).await.is_err() {
                break;
            }
        }
    };
    let to_workers = async {
        let mut lines = BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await
            && let Ok(messages) = serde_json::from_str(&line)
        {
            exchange(&api, job, &messages).await;
        }
    };
    tokio::select! { () = to_coordinator => {}, () = to_workers => {} }

    if let Err(error) = api.post::<Value>(&format!("/jobs/{job}/cancel"), &json!({})).await {
        say(&format!("warning: cannot cancel the job, which has lost its coordinator: {error}"));
    }
}

/// Posts a batch, and returns the response, which is empty after an error. Messages may be lost,
/// because Python repeats them, and reports a connection that stays down.
async fn exchange(api: &Api, job: JobId, messages: &Letters) -> Letters {
    match timeout(REQUEST_TIMEOUT, api.post(&format!("/jobs/{job}/letters"), messages)).await {
        Ok(Ok(messages)) => return messages,
        Ok(Err(error)) => tracing::debug!(%error, "messages not exchanged"),
        Err(_late) => tracing::debug!("messages not exchanged in time"),
    }
    sleep(RETRY_AFTER).await;
    Letters::default()
}
