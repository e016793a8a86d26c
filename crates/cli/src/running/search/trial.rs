//! Follows the job of one trial to its result.

use std::time::Duration;

use hyperscale_client::{Api, ApiError, Follower, PROPAGATION_TIMEOUT, Progress};
use hyperscale_model::JobId;
use hyperscale_plan::Order;
use hyperscale_results::{
    EventRecord, JobResult, LiveView, OverloadMonitor, TrialProgress, duration, plain,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::findings::{interrupted, out_of_time};
use crate::console::print::say;
use crate::exit::Failure;
use crate::gate::api_failure;
use crate::running::series::{STOP_TIMEOUT, cancel_job};
use crate::system::signals::{Signals, announce_stop};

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
    let mut monitor = OverloadMonitor::of(order);
    let mut cancelled = None;
    let mut has_started = false;
    let mut give_up_at = None;

    loop {
        // If the search is already ending, a further signal stops the trial without a graceful
        // stop.
        let is_ending = cancelled.is_some_and(|reason| reason != CancelReason::Overloaded);
        let reason = tokio::select! {
            progress = follower.next() => match progress {
                Progress::View(view) if cancelled.is_none() && is_overloaded(&mut monitor, &view) => {
                    CancelReason::Overloaded
                }
                Progress::Event(event) => {
                    has_started |= event.kind == "workflow_started";
                    explain_wait(&event);
                    continue;
                }
                Progress::Waiting(time_left) => {
                    say(&format!("no gate responds; trying for {} more", duration(time_left)));
                    continue;
                }
                Progress::View(_) | Progress::Reconnecting(_) => continue,
                Progress::End => return Ok(cancelled),
                Progress::Lost(error) | Progress::Refused(error) => return Err(api_failure(&error)),
            },
            () = signals.next() => {
                announce_stop(is_ending);
                CancelReason::Signal
            }
            () = sleep_until(deadline), if !is_ending => CancelReason::TimeLimit,
            () = sleep_until(give_up_at.unwrap_or(deadline)), if give_up_at.is_some() => break,
        };
        cancelled = Some(reason);

        // An overloaded trial also ends by itself, so the search can continue either way.
        let is_confirmed = cancel_job(api, job, is_ending).await;
        if reason == CancelReason::Overloaded {
            continue;
        }
        if !is_confirmed {
            break;
        }
        // Only the graceful stop of running load has a reason to take long.
        if is_ending || !has_started {
            give_up_at.get_or_insert_with(|| Instant::now() + STOP_TIMEOUT);
        }
    }

    Err(if cancelled == Some(CancelReason::TimeLimit) { out_of_time() } else { interrupted() })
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
    let is_queued = event.kind == "workflow_queued" && !event.text.ends_with("is ready to start");
    if is_queued || event.kind == "datacenter" {
        say(&plain(&event.text));
    }
}

fn is_overloaded(monitor: &mut OverloadMonitor, view: &LiveView) -> bool {
    TrialProgress::of(view).is_some_and(|progress| monitor.should_stop(progress))
}
