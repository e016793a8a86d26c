//! The news of a job, without a gap or a repeat, whichever gate serves them.

use std::time::Duration;

use hyperscale_model::JobId;
use hyperscale_results::{EventRecord, LiveView};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::{Api, ApiError, HEARD_WITHIN, News};

/// How often gates are tried again when none serves the job, and for how long: another gate takes a
/// job over within seconds.
const RETRY_EVERY: Duration = Duration::from_millis(500);
const RETRIES: u32 = 60;

/// What a [`Follower`] tells. After `End`, `Lost` or `Refused`, nothing follows.
#[derive(Debug)]
pub enum Progress {
    /// Something happened to the job.
    Event(EventRecord),
    /// Its figures so far.
    View(Box<LiveView>),
    /// A connection failed, and another is tried.
    Trouble(ApiError),
    /// The job has ended.
    End,
    /// No gate can be reached any more, which says nothing about the job.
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
    /// Starts to follow a job, which for `unheard` may be one that the gate has not heard of yet.
    pub fn start(api: Api, job: JobId, unheard: Duration) -> Self {
        let (sender, progress) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let last = follow(&api, job, unheard, &sender).await;
            tell(&sender, last).await;
        });
        Self { progress, task }
    }

    /// The next progress. Nothing is lost if this is not awaited to its end.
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

async fn tell(sender: &mpsc::Sender<Progress>, progress: Progress) {
    // The receiver goes only with the follower, which aborts this task.
    drop(sender.send(progress).await);
}

/// Returns the last progress.
async fn follow(
    api: &Api,
    job: JobId,
    unheard: Duration,
    sender: &mpsc::Sender<Progress>,
) -> Progress {
    let mut heard_by = Instant::now() + unheard;
    let (mut last_event, mut failures, mut was_connected) = (0, 0, false);
    loop {
        let mut events = match api.events(job, last_event).await {
            Ok(events) => events,
            // Nothing was lost yet: most probably the address is wrong.
            Err(error @ ApiError::Unreachable { .. }) if !was_connected && unheard.is_zero() => {
                return Progress::Refused(error);
            }
            Err(error) if error.is_transient() && failures < RETRIES => {
                failures += 1;
                tell(sender, Progress::Trouble(error)).await;
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) if error.is_unheard() && Instant::now() < heard_by => {
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) => return given_up(error),
        };
        was_connected = true;
        loop {
            match events.next().await {
                Ok(Some(News::Event(event))) => {
                    (failures, last_event) = (0, event.id);
                    tell(sender, Progress::Event(event)).await;
                }
                Ok(Some(News::View(view))) => {
                    failures = 0;
                    tell(sender, Progress::View(view)).await;
                }
                Ok(Some(News::Plan(_) | News::Window(_))) => {} // Not asked for.
                Ok(Some(News::End)) => return Progress::End,
                // The gate went away: another stream goes on after the last event.
                Ok(None) => break,
                Err(error) if error.is_transient() && failures < RETRIES => {
                    failures += 1;
                    tell(sender, Progress::Trouble(error)).await;
                    break;
                }
                Err(error) => return given_up(error),
            }
        }
        // The next gate may have just started.
        heard_by = Instant::now() + HEARD_WITHIN;
        sleep(RETRY_EVERY / 5).await;
    }
}

fn given_up(error: ApiError) -> Progress {
    if error.is_transient() { Progress::Lost(error) } else { Progress::Refused(error) }
}
