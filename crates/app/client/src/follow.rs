//! Follows the events of a job without gaps or duplicates, across reconnects and gates.

use std::time::Duration;

use hyperscale_model::JobId;
use hyperscale_results::{EventRecord, LiveView};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::{Api, ApiError, Events, PROPAGATION_TIMEOUT, StreamItem};

/// Interval of retries while no gate serves the job.
const RETRY_EVERY: Duration = Duration::from_millis(500);
/// Pause between the end of a stream and the request for the next one.
const RESUME_AFTER: Duration = Duration::from_millis(100);
/// Another gate takes a job over well within this time.
const USUAL_OUTAGE: Duration = Duration::from_secs(15);

/// An update from a [`Follower`]. `End`, `Lost`, and `Refused` are final.
#[derive(Debug)]
pub enum Progress {
    /// An entry in the job's event log.
    Event(EventRecord),
    /// The job's metrics so far.
    View(Box<LiveView>),
    /// A connection failed; the follower reconnects.
    Reconnecting(ApiError),
    /// No gate has served the job for unusually long. The follower keeps trying for this time.
    Waiting(Duration),
    /// The job has ended.
    End,
    /// No gate is reachable any more. The job may still be running.
    Lost(ApiError),
    /// The gate refuses, or was never reached.
    Refused(ApiError),
}

/// Follows a job until this is dropped.
#[derive(Debug)]
pub struct Follower {
    progress: mpsc::Receiver<Progress>,
    task: JoinHandle<()>,
}

impl Follower {
    /// Starts to follow a job. For the duration of `grace`, a gate may not know the job yet.
    pub fn start(api: Api, job: JobId, grace: Duration) -> Self {
        let (sender, progress) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let mut task = FollowTask { api, job, sender, last_event: 0, outage: None };
            let last = task.follow(grace).await;
            task.emit(last).await;
        });
        Self { progress, task }
    }

    /// Waits for the next update. Cancel-safe.
    pub async fn next(&mut self) -> Progress {
        let ended =
            || Progress::Refused(ApiError::Unreadable("the event stream has ended".to_owned()));
        self.progress.recv().await.unwrap_or_else(ended)
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The background task of a [`Follower`].
struct FollowTask {
    api: Api,
    job: JobId,
    sender: mpsc::Sender<Progress>,
    /// ID of the last event received, or 0. A new stream resumes after this event.
    last_event: u64,
    /// Set from a transient error until the next event or view arrives.
    outage: Option<Outage>,
}

/// A time in which no gate serves the job.
struct Outage {
    since: Instant,
    /// Whether [`Progress::Waiting`] was sent.
    is_announced: bool,
}

impl FollowTask {
    /// Opens one event stream after another, and returns the final update.
    ///
    /// A job takes a moment to reach all gates. So "unknown job" is retried during the initial
    /// `grace`, and for [`PROPAGATION_TIMEOUT`] after each lost connection.
    async fn follow(&mut self, grace: Duration) -> Progress {
        let mut grace_until = Instant::now() + grace;
        let mut was_connected = false;

        loop {
            match self.api.events(self.job, self.last_event).await {
                Ok(mut events) => {
                    was_connected = true;
                    if let Some(last) = self.forward_stream(&mut events).await {
                        return last;
                    }

                    // The next gate may have just started.
                    grace_until = Instant::now() + PROPAGATION_TIMEOUT;
                    sleep(RESUME_AFTER).await;
                }
                // No connection has worked yet, so the address is probably wrong. A caller that
                // grants a grace period has just submitted the job, and thus reached a gate.
                Err(error @ ApiError::Unreachable { .. }) if !was_connected && grace.is_zero() => {
                    return Progress::Refused(error);
                }
                Err(error) if error.is_transient() => {
                    if let Err(error) = self.report_outage(error).await {
                        return Progress::Lost(error);
                    }

                    // A gate that has restarted may not have loaded its jobs yet.
                    grace_until = Instant::now() + PROPAGATION_TIMEOUT;
                    sleep(RETRY_EVERY).await;
                }
                Err(error) if error.is_unknown_job() && Instant::now() < grace_until => {
                    sleep(RETRY_EVERY).await;
                }
                Err(error) => return Progress::Refused(error),
            }
        }
    }

    /// Forwards the items of one stream. Returns the final update, or `None` to reconnect.
    async fn forward_stream(&mut self, events: &mut Events) -> Option<Progress> {
        loop {
            let item = match events.next().await {
                Ok(Some(item)) => item,
                // The gate closed the stream before the job ended.
                Ok(None) => return None,
                // The connection has broken or gone silent, or the gate cannot serve the job now.
                Err(error) if error.is_transient() => {
                    return self.report_outage(error).await.err().map(Progress::Lost);
                }
                Err(error) => return Some(Progress::Refused(error)),
            };

            match item {
                StreamItem::Event(event) => {
                    self.outage = None;
                    self.last_event = event.id;
                    self.emit(Progress::Event(event)).await;
                }
                StreamItem::View(view) => {
                    self.outage = None;
                    self.emit(Progress::View(view)).await;
                }
                // A follower does not request the data for charts.
                StreamItem::Plan(_) | StreamItem::Window(_) => {}
                StreamItem::End => return Some(Progress::End),
            }
        }
    }

    /// Reports a transient error, or returns it if the outage has lasted too long to keep trying.
    async fn report_outage(&mut self, error: ApiError) -> Result<(), ApiError> {
        let outage = self
            .outage
            .get_or_insert_with(|| Outage { since: Instant::now(), is_announced: false });
        let waited = outage.since.elapsed();
        if waited >= self.api.reconnect_for() {
            return Err(error);
        }

        let should_announce = waited >= USUAL_OUTAGE && !outage.is_announced;
        outage.is_announced |= should_announce;
        self.emit(Progress::Reconnecting(error)).await;
        if should_announce {
            let time_left = self.api.reconnect_for().saturating_sub(USUAL_OUTAGE);
            self.emit(Progress::Waiting(time_left)).await;
        }
        Ok(())
    }

    async fn emit(&self, progress: Progress) {
        // The receiver is dropped only with the follower, which aborts this task.
        drop(self.sender.send(progress).await);
    }
}
