//! Follows the events of a job without gaps or duplicates, across reconnects and gates.

use std::time::Duration;

use hyperscale_model::JobId;
use hyperscale_results::{EventRecord, LiveView};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::{Api, ApiError, PROPAGATION_TIMEOUT, StreamItem};

/// Interval of retries while no gate serves the job.
const RETRY_EVERY: Duration = Duration::from_millis(500);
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
    Trouble(ApiError),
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
            let last = follow(&api, job, grace, &sender).await;
            emit(&sender, last).await;
        });
        Self { progress, task }
    }

    /// Waits for the next update. Cancel-safe.
    pub async fn next(&mut self) -> Progress {
        let ended = || Progress::Refused(ApiError::Unreadable("its news have ended".to_owned()));
        self.progress.recv().await.unwrap_or_else(ended)
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn emit(sender: &mpsc::Sender<Progress>, progress: Progress) {
    // The receiver goes only with the follower, which aborts this task.
    drop(sender.send(progress).await);
}

/// Returns the final update.
async fn follow(
    api: &Api,
    job: JobId,
    grace: Duration,
    sender: &mpsc::Sender<Progress>,
) -> Progress {
    let mut grace_until = Instant::now() + grace;
    let (mut last_event, mut outage, mut was_connected) = (0, None, false);
    loop {
        let mut events = match api.events(job, last_event).await {
            Ok(events) => events,
            // No connection has worked yet, so the address is probably wrong.
            Err(error @ ApiError::Unreachable { .. }) if !was_connected && grace.is_zero() => {
                return Progress::Refused(error);
            }
            Err(error) if error.is_transient() => {
                if let Err(error) = endure(api, &mut outage, error, sender).await {
                    return Progress::Lost(error);
                }
                // A gate that is back may not have read its ledger yet.
                grace_until = Instant::now() + PROPAGATION_TIMEOUT;
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) if error.is_unknown_job() && Instant::now() < grace_until => {
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) => return Progress::Refused(error),
        };
        was_connected = true;
        loop {
            match events.next().await {
                Ok(Some(StreamItem::Event(event))) => {
                    (outage, last_event) = (None, event.id);
                    emit(sender, Progress::Event(event)).await;
                }
                Ok(Some(StreamItem::View(view))) => {
                    outage = None;
                    emit(sender, Progress::View(view)).await;
                }
                Ok(Some(StreamItem::Plan(_) | StreamItem::Window(_))) => {} // Not asked for.
                Ok(Some(StreamItem::End)) => return Progress::End,
                // The gate closed the stream; the next one resumes after the last event.
                Ok(None) => break,
                Err(error) if error.is_transient() => {
                    match endure(api, &mut outage, error, sender).await {
                        Ok(()) => break,
                        Err(error) => return Progress::Lost(error),
                    }
                }
                Err(error) => return Progress::Refused(error),
            }
        }
        // The next gate may have just started.
        grace_until = Instant::now() + PROPAGATION_TIMEOUT;
        sleep(RETRY_EVERY / 5).await;
    }
}

/// A time in which no gate serves the job.
struct Outage {
    since: Instant,
    is_announced: bool,
}

/// Reports a transient error, or returns it once the client has reconnected for long enough.
async fn endure(
    api: &Api,
    outage: &mut Option<Outage>,
    error: ApiError,
    sender: &mpsc::Sender<Progress>,
) -> Result<(), ApiError> {
    let outage =
        outage.get_or_insert_with(|| Outage { since: Instant::now(), is_announced: false });
    let waited = outage.since.elapsed();
    if waited >= api.reconnect_for() {
        return Err(error);
    }
    emit(sender, Progress::Trouble(error)).await;
    if waited >= USUAL_OUTAGE && !std::mem::replace(&mut outage.is_announced, true) {
        emit(sender, Progress::Waiting(api.reconnect_for().saturating_sub(USUAL_OUTAGE))).await;
    }
    Ok(())
}
