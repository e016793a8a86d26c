//! Stays with the first process of a locustfile while its job runs. If that is a coordinator, its
//! letters go through the gate's API, a line of JSON for each batch.

use std::cell::RefCell;
use std::time::Duration;

use hyperscale_api::Letters;
use hyperscale_client::Api;
use hyperscale_locust::{EXIT_CODE_OF_FAILURES, Locustfile};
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
const REQUEST_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Attendant {
    file: Locustfile,
    control: std::os::unix::net::UnixStream,
    relay: Relay,
}

/// Connects a coordinator to its job.
#[derive(Default)]
pub(crate) struct Relay {
    socket: RefCell<Option<UnixStream>>,
    task: RefCell<Option<JoinHandle<()>>>,
}

impl Attendant {
    /// Call this before the job is submitted.
    pub(crate) fn begin(mut file: Locustfile) -> Result<Self, Failure> {
        let mut open = || {
            let (control, relay) = (file.begin()?, Relay::default());
            if !file.runs_users() {
                control.set_nonblocking(true)?;
                relay.socket.replace(Some(UnixStream::from_std(control.try_clone()?)?));
            }
            Ok((control, relay))
        };
        let (control, relay) = open().map_err(|error: std::io::Error| {
            Failure::caused(Exit::Io, "cannot talk to Python", &error)
        })?;
        Ok(Self { file, control, relay })
    }

    pub(crate) const fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Lets Locust run its last listeners and write its results. Returns its exit code, or `None`
    /// if the coordinator was lost.
    pub(crate) async fn finish(self) -> Result<Option<u8>, Failure> {
        let Self { file, control, relay } = self;
        let is_lost = relay.task.borrow().as_ref().is_some_and(JoinHandle::is_finished);
        drop(relay);
        // The end of its input is the signal. This fails only if it has ended already.
        let _ended = control.shutdown(std::net::Shutdown::Write);
        let mut signals = Signals::new()?;
        let status = loop {
            if let Some(status) = file.process().status() {
                break status;
            }
            if timeout(Duration::from_millis(5), signals.next()).await.is_ok() {
                file.process().kill();
            }
        };
        if is_lost {
            let place = file.process().take_place();
            say(&format!("inconclusive: the locustfile's coordinator ended{place} ({status})"));
            return Ok(None);
        }
        Ok(Some(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
    }

    /// The exit code of `run` and `submit`, given that of Locust.
    pub(crate) fn exit(of_job: Exit, of_locust: Option<u8>) -> Exit {
        match (of_job, of_locust) {
            (Exit::Passed | Exit::Interrupted, None) => Exit::Inconclusive,
            (Exit::Passed | Exit::Inconclusive, Some(code @ 1..))
                if code != EXIT_CODE_OF_FAILURES =>
            {
                say(&format!("failed: the locustfile ended with exit code {code}"));
                Exit::MarkedFailed
            }
            _ => of_job,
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
        self.task.take().iter().for_each(JoinHandle::abort);
    }
}

/// Ends only if the coordinator does, and then cancels the job.
async fn relay(mut socket: UnixStream, api: Api, job: JobId) {
    let (from, mut to) = socket.split();
    let upward = async {
        loop {
            let letters = exchange(&api, job, &Letters::default()).await;
            if to.write_all(format!("{}\n", json!(letters)).as_bytes()).await.is_err() {
                break;
            }
        }
    };
    let downward = async {
        let mut lines = BufReader::new(from).lines();
        while let Ok(Some(line)) = lines.next_line().await
            && let Ok(letters) = serde_json::from_str(&line)
        {
            exchange(&api, job, &letters).await;
        }
    };
    tokio::select! { () = upward => {}, () = downward => {} }
    if let Err(error) = api.post::<Value>(&format!("/jobs/{job}/cancel"), &json!({})).await {
        say(&format!("warning: cannot cancel the job, which has lost its coordinator: {error}"));
    }
}

/// Letters may be lost: Python repeats them, and reports a connection that stays down.
async fn exchange(api: &Api, job: JobId, letters: &Letters) -> Letters {
    match timeout(REQUEST_MAX, api.post(&format!("/jobs/{job}/letters"), letters)).await {
        Ok(Ok(letters)) => return letters,
        Ok(Err(error)) => tracing::debug!(%error, "letters not exchanged"),
        Err(_late) => tracing::debug!("letters not exchanged in time"),
    }
    sleep(RETRY_AFTER).await;
    Letters::default()
}
