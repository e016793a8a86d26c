//! Follows the job of one trial to its result.

use std::time::Duration;

use hyperscale_analysis::{OverloadMonitor, TrialProgress};
use hyperscale_client::{Api, ApiError, Follower, PROPAGATION_TIMEOUT, Progress};
use hyperscale_model::JobId;
use hyperscale_plan::Order;
use hyperscale_results::{EventRecord, JobResult, LiveView, duration, plain};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::findings::{interrupted, out_of_time};
use crate::exit::Failure;
use crate::frontend::say;
use crate::gate::api_failure;
use crate::series::{STOP_TIMEOUT, cancel_job};
use crate::signals::{Signals, announce_stop};

/// The time for downloading a result, in addition to the wait for a gate.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Why this process has cancelled a trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CancelReason {
    /// The rate is clearly too high. Only after this reason does the search continue.
    Overloaded,
    Signal,
    TimeLimit,
}

/// Follows a trial to its end. Cancels it on overload, on a signal, or at the `deadline`, and then
/// returns that reason. Fails if the search has to end, but the cluster does not end the trial.
pub(super) async fn watch_trial(
    api: &Api,
    job: JobId,
    order: Order,
    deadline: Instant,
    signals: &mut Signals,
) -> Result<Option<CancelReason>, Failure> {
    // A new job takes a moment to reach all gates, so it may be unknown for `PROPAGATION_TIMEOUT`.
    let mut follower = Follower::start(api.clone(), job, PROPAGATION_TIMEOUT);
    let mut trial = WatchedTrial::new(order);

    loop {
        let give_up_at = trial.give_up_at;
        let reason = tokio::select! {
            progress = follower.next() => match progress {
                Progress::End => return Ok(trial.cancelled),
                progress => trial.on_progress(progress)?,
            },
            () = signals.next() => {
                announce_stop(trial.ends_search());
                Some(CancelReason::Signal)
            }
            () = sleep_until(deadline), if !trial.ends_search() => Some(CancelReason::TimeLimit),
            () = sleep_until(give_up_at.unwrap_or(deadline)), if give_up_at.is_some() => {
                return Err(trial.stop_failure());
            }
        };

        if let Some(reason) = reason {
            trial.cancel(api, job, reason).await?;
        }
    }
}

/// What this process knows about a trial that has not ended yet.
struct WatchedTrial {
    monitor: OverloadMonitor,
    has_started: bool,
    cancelled: Option<CancelReason>,
    /// The end of the wait for a cancelled trial that should stop promptly.
    give_up_at: Option<Instant>,
}

impl WatchedTrial {
    fn new(order: Order) -> Self {
        Self {
            monitor: OverloadMonitor::of(order),
            has_started: false,
            cancelled: None,
            give_up_at: None,
        }
    }

    /// Whether the trial was cancelled for a reason that ends the whole search.
    const fn ends_search(&self) -> bool {
        matches!(self.cancelled, Some(CancelReason::Signal | CancelReason::TimeLimit))
    }

    /// Explains waits, and returns a reason if the trial should be cancelled.
    fn on_progress(&mut self, progress: Progress) -> Result<Option<CancelReason>, Failure> {
        match progress {
            Progress::View(view) if self.cancelled.is_none() && self.is_overloaded(&view) => {
                return Ok(Some(CancelReason::Overloaded));
            }
            Progress::Event(event) => {
                self.has_started |= event.kind == "workflow_started";
                explain_wait(&event);
            }
            Progress::Waiting(time_left) => {
                say(&format!("no gate responds; trying for {} more", duration(time_left)));
            }
            Progress::Lost(error) | Progress::Refused(error) => return Err(api_failure(&error)),
            Progress::View(_) | Progress::Reconnecting(_) | Progress::End => {}
        }
        Ok(None)
    }

    fn is_overloaded(&mut self, view: &LiveView) -> bool {
        TrialProgress::of(view).is_some_and(|progress| self.monitor.should_stop(progress))
    }

    /// Asks the cluster to stop the trial. Fails if the search has to end, but no gate confirms.
    async fn cancel(&mut self, api: &Api, job: JobId, reason: CancelReason) -> Result<(), Failure> {
        // If the search is already ending, a further signal skips the graceful stop.
        let stops_at_once = self.ends_search();
        self.cancelled = Some(reason);
        let is_confirmed = cancel_job(api, job, stops_at_once).await;

        // An overloaded trial also ends by itself, so the search can continue either way.
        if reason == CancelReason::Overloaded {
            return Ok(());
        }
        if !is_confirmed {
            return Err(self.stop_failure());
        }

        // Only the graceful stop of running load has a reason to take long.
        if stops_at_once || !self.has_started {
            self.give_up_at.get_or_insert_with(|| Instant::now() + STOP_TIMEOUT);
        }
        Ok(())
    }

    /// The failure of a search that ends without the result of this trial.
    fn stop_failure(&self) -> Failure {
        if self.cancelled == Some(CancelReason::TimeLimit) { out_of_time() } else { interrupted() }
    }
}

/// Fetches the result of a trial that has ended. A signal shortens the wait for a gate.
pub(super) async fn fetch_result(api: &Api, job: JobId) -> Result<JobResult, Failure> {
    let mut signals = Signals::new()?;
    let stopped = async {
        signals.next().await;
        sleep(STOP_TIMEOUT).await;
    };

    let limit = api.reconnect_for().saturating_add(DOWNLOAD_TIMEOUT);
    tokio::select! {
        response = timeout(limit, api.results_of_ended(job)) => {
            response.unwrap_or(Err(ApiError::Silent)).map_err(|error| api_failure(&error))
        }
        () = stopped => Err(interrupted()),
    }
}

/// Prints an event that says what the trial waits for. It does so even with --quiet, because the
/// wait would look like a hang.
fn explain_wait(event: &EventRecord) {
    // Every workflow passes through the queue, also if it does not have to wait.
    let is_queued = event.kind == "workflow_queued" && !event.is_routine;
    if is_queued || event.kind == "datacenter" {
        say(&plain(&event.text));
    }
}
