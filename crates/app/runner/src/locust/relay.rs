//! Connects the first Python process to its job, through the gate's API.
//!
//! The decisions of Locust's runner become commands for the job, and a coordinator exchanges
//! messages with its workers. `job.py` has the other end of the socket, which carries lines of JSON.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use hyperscale_api::{Directive, Letter, Letters};
use hyperscale_client::{Api, ApiError, PROPAGATION_TIMEOUT};
use hyperscale_locust::{Direction, Locustfile};
use hyperscale_model::JobId;
use hyperscale_system::local_socket::{AsyncLocalStream, LocalReadHalf, LocalWriteHalf};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::frontend::say;
use crate::signals::until_interrupted;

const RETRY_AFTER: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// A line from Python.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FromRunner {
    /// Messages for the workers.
    Letters(Vec<Letter>),
    /// The number of users by class.
    Users(BTreeMap<String, u32>),
    /// The test has reached its normal end.
    Finish,
    /// The command has got a signal, perhaps before it has submitted the job.
    Cancel,
    /// The last line of a process that outlives the job.
    ExitCode(u8),
}

/// Connects the first process to its job.
pub(crate) struct Relay {
    /// `None` once `task` has taken the socket.
    socket: RefCell<Option<AsyncLocalStream>>,
    task: RefCell<Option<JoinHandle<()>>>,
    direction: Direction,
    is_coordinator: bool,
}

impl Relay {
    pub(super) fn new(socket: AsyncLocalStream, file: &Locustfile) -> Self {
        Self {
            socket: RefCell::new(Some(socket)),
            task: RefCell::default(),
            direction: file.direction().clone(),
            is_coordinator: !file.runs_users(),
        }
    }

    pub(crate) fn connect(&self, api: &Api, job: JobId) {
        let Some(socket) = self.socket.take() else { return };
        let (reader, writer) = socket.into_split();
        let connection = JobConnection {
            api: api.clone(),
            job,
            writer: Mutex::new(writer),
            direction: self.direction.clone(),
            is_coordinator: self.is_coordinator,
        };
        self.task.replace(Some(tokio::spawn(connection.run(reader))));
    }

    /// Stops relaying, and returns whether Python had ended before that.
    pub(super) async fn close(self) -> bool {
        let Some(task) = self.task.take() else { return false };
        task.abort();
        task.await.is_ok()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

struct JobConnection {
    api: Api,
    job: JobId,
    writer: Mutex<LocalWriteHalf>,
    direction: Direction,
    is_coordinator: bool,
}

impl JobConnection {
    /// Runs until Python ends.
    async fn run(self, reader: LocalReadHalf) {
        // While the gate is slow or away, a newer decision replaces the one that is waiting.
        let (decisions, latest_decision) = watch::channel(Directive::default());
        tokio::select! {
            () = self.read_lines(reader, &decisions) => {}
            () = self.send_commands(latest_decision) => {}
            () = self.report_interrupt() => {}
            () = self.poll_messages(), if self.is_coordinator => {}
        }

        // The engine itself notices the end of a process that runs users.
        if self.is_coordinator {
            self.cancel().await;
        }
    }

    async fn cancel(&self) {
        let path = format!("/jobs/{}/cancel", self.job);
        if let Err(error) = self.api.post::<Value>(&path, &json!({})).await {
            say(&format!("warning: cannot cancel the job, although Locust has stopped: {error}"));
        }
    }

    async fn read_lines(&self, reader: LocalReadHalf, decisions: &watch::Sender<Directive>) {
        let mut lines = BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await
            && let Ok(message) = serde_json::from_str(&line)
        {
            match message {
                FromRunner::Letters(letters) => {
                    self.exchange(&Letters { letters }).await;
                }
                FromRunner::Users(users) => {
                    decisions.send_modify(|decision| decision.vus = self.by_workflow(&users));
                }
                FromRunner::Finish => decisions.send_modify(|decision| decision.finish = true),
                FromRunner::Cancel => self.cancel().await,
                FromRunner::ExitCode(_) => return,
            }
        }
    }

    fn by_workflow(&self, users: &BTreeMap<String, u32>) -> BTreeMap<String, u32> {
        let mut vus = BTreeMap::new();
        for (class, workflow) in &self.direction.workflows {
            vus.insert(workflow.clone(), users.get(class).copied().unwrap_or(0));
        }
        vus
    }

    async fn send_commands(&self, mut decisions: watch::Receiver<Directive>) {
        let connected_at = Instant::now();
        for sequence in 1..u64::MAX {
            let decision = match timeout(HEARTBEAT_INTERVAL, decisions.changed()).await {
                Ok(_changed) => decisions.borrow_and_update().clone(),
                Err(_idle) if self.direction.needs_heartbeat => Directive::default(),
                Err(_idle) => continue,
            };
            let is_heartbeat = decision == Directive::default();

            let command = Directive { sequence, ..decision };
            match timeout(REQUEST_TIMEOUT, self.api.direct(self.job, &command)).await {
                Ok(Ok(_)) if command.finish => pending().await,
                Ok(Ok(_)) => {}
                Ok(Err(error)) if is_final(&error, connected_at) => {
                    tracing::debug!(%error, "command refused");
                    if !is_heartbeat {
                        self.write(&json!({ "refused": error.to_string() })).await;
                    }
                }
                Ok(Err(_)) | Err(_) => {
                    tracing::debug!("command not delivered");
                    sleep(RETRY_AFTER).await;
                    decisions.mark_changed();
                }
            }
        }
    }

    /// Lets the runner stop deciding, while the command cancels the job.
    async fn report_interrupt(&self) {
        until_interrupted().await;
        self.write(&json!({ "interrupted": true })).await;
        pending::<()>().await;
    }

    async fn poll_messages(&self) {
        // An empty batch polls for the messages of the workers.
        while self.write(&json!(self.exchange(&Letters::default()).await)).await {}
    }

    /// Returns whether Python is still there.
    async fn write(&self, line: &Value) -> bool {
        self.writer.lock().await.write_all(format!("{line}\n").as_bytes()).await.is_ok()
    }

    /// Posts a batch, and returns the response, which is empty after an error. Messages may be lost,
    /// because Python repeats them, and reports a connection that stays down.
    async fn exchange(&self, messages: &Letters) -> Letters {
        let path = format!("/jobs/{}/letters", self.job);
        match timeout(REQUEST_TIMEOUT, self.api.post(&path, messages)).await {
            Ok(Ok(messages)) => return messages,
            Ok(Err(error)) => tracing::debug!(%error, "messages not exchanged"),
            Err(_late) => tracing::debug!("messages not exchanged in time"),
        }
        sleep(RETRY_AFTER).await;
        Letters::default()
    }
}

/// Whether a retry is pointless. A new job takes a moment to reach all gates.
fn is_final(error: &ApiError, connected_at: Instant) -> bool {
    let is_unknown = matches!(error, ApiError::Refused(problem) if problem.status == 404);
    let may_be_too_early = is_unknown && connected_at.elapsed() < PROPAGATION_TIMEOUT;
    !error.is_transient() && !may_be_too_early
}
