//! Runs the trials of a capacity search, one job after another.
//!
//! A trial runs the test at a fixed rate. From the trials so far, [`Search`] chooses the rate and
//! the duration of the next one (an [`Order`]), or ends the search.

use std::time::Duration;

use hyperscale_api::{Cancellation, JobView};
use hyperscale_client::{Api, Follower, PROPAGATION_TIMEOUT, Progress};
use hyperscale_model::JobId;
use hyperscale_plan::{Order, Search, SearchEnd, TrialKind, TrialTemplate};
use hyperscale_results::{
    JobResult, LiveView, OverloadMonitor, TrialProgress, conclude_trial, end_search, exact_rate,
    job_time, plain, trial_text,
};
use hyperscale_yaml::Compiled;
use tokio::time::{Instant, sleep_until};

use crate::console::print::say;
use crate::exit::Failure;
use crate::flags::load::LoadArgs;
use crate::gate::api_failure;
use crate::input::source;
use crate::locust::Attendant;
use crate::system::signals::{Signals, announce_stop};

/// A trial that is still running this long after the time limit is cancelled.
const GRACE: Duration = Duration::from_secs(10);

/// A search that is about to begin.
pub(crate) struct Searcher {
    /// The path and the flags of a locustfile, which each trial imports again.
    pub(crate) locustfile: Option<(String, LoadArgs)>,
    pub(crate) test: Compiled,
    pub(crate) template: TrialTemplate,
    pub(crate) search: Search,
    /// Its first trial.
    pub(crate) order: Order,
    pub(crate) is_quiet: bool,
}

impl Searcher {
    /// The test of the first trial.
    pub(crate) fn first(&self) -> Compiled {
        self.trial(&self.search, self.order)
    }

    fn trial(&self, search: &Search, order: Order) -> Compiled {
        Compiled { plan: self.template.plan(search, order), ..self.test.clone() }
    }

    /// Returns the result of the last trial, which includes the search's conclusion unless its job
    /// failed.
    pub(crate) async fn run(
        &self,
        api: &Api,
        submit: impl AsyncFn(Compiled) -> Result<JobId, Failure>,
    ) -> Result<JobResult, Failure> {
        let mut search = self.search.clone();
        let mut order = self.order;
        let began = Instant::now();
        // `left_s` is the search's remaining time budget. It orders only trials that fit into it.
        let deadline = began + Duration::from_secs_f64(search.left_s);
        let mut signals = Signals::new()?;

        // The report also shows the trial that has failed just above the capacity.
        let mut failing_trial: Option<Box<JobResult>> = None;

        loop {
            // An attendant supervises a locustfile's Python process, and its relay carries the
            // messages between that process and the workers.
            let attendant = self.start_locust_process()?;
            let job = submit(self.trial(&search, order)).await?;
            if let Some(attendant) = &attendant {
                attendant.relay().connect(api, job);
            }
            self.print_progress(began, &announcement(order));

            let cancelled = watch_trial(api, job, order, deadline + GRACE, &mut signals).await?;
            let mut result =
                api.results_of_ended(job).await.map_err(|error| api_failure(&error))?;
            if let Some(attendant) = attendant {
                // Locust's exit code is ignored, because only thresholds decide a trial.
                attendant.finish().await?;
            }

            // This adds the trial to the search, unless its job has failed.
            let Some(updated) = conclude_trial(&mut result) else { return Ok(result) };
            // The trial's plan carries the search so far, so `updated` has the earlier trials too.
            search = updated;
            if let Some(trial) = search.trials.last() {
                self.print_progress(began, &format!("  {}", trial_text(trial)));
            }

            let failing_job =
                result.summary.capacity.as_ref().and_then(|capacity| capacity.failing_job);
            order = match next_trial(&search, &result, cancelled) {
                Ok(next) => next,
                Err(end) => {
                    // This gives the last trial's result the verdict of the whole search.
                    end_search(&mut result, &search, end);
                    // If the last trial is the failing one, `result` already has its metrics.
                    result.failing_trial =
                        failing_trial.filter(|trial| Some(trial.summary.job) == failing_job);
                    return Ok(result);
                }
            };
            if failing_job == Some(job) {
                failing_trial = Some(result.into());
            }
            search.left_s = deadline.saturating_duration_since(Instant::now()).as_secs_f64();
        }
    }

    /// Imports the locustfile, if the test is one, in a new Python process. Each serves only one
    /// job.
    fn start_locust_process(&self) -> Result<Option<Attendant>, Failure> {
        let Some((path, args)) = &self.locustfile else { return Ok(None) };
        let locustfile = source::load_test(path, args)?.locustfile;
        locustfile.map(Attendant::begin).transpose()
    }

    fn print_progress(&self, began: Instant, text: &str) {
        if !self.is_quiet {
            let at = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            say(&format!("{} {}", job_time(at), plain(text)));
        }
    }
}

/// Returns the trial that follows the one with this `result`, or the reason why the search ends.
fn next_trial(
    search: &Search,
    result: &JobResult,
    cancelled: Option<CancelReason>,
) -> Result<Order, SearchEnd> {
    let was_stopped = result.events.iter().any(|event| event.kind == "stopping");
    match cancelled {
        Some(CancelReason::Ends(end)) => Err(end),
        // Someone else has cancelled the job.
        None if was_stopped => Err(SearchEnd::Stopped),
        Some(CancelReason::Overloaded) | None => search.next(),
    }
}

fn announcement(Order { kind, rate, warm_up_s, measured_s }: Order) -> String {
    let verb = match kind {
        TrialKind::Short => "trying",
        TrialKind::Long => "confirming",
        TrialKind::Recovery => "resting at",
    };
    format!("{verb} {} for {:.0} s", exact_rate(rate), warm_up_s + measured_s)
}

/// Why this process has cancelled a trial.
#[derive(Clone, Copy)]
enum CancelReason {
    /// The rate is clearly too high. The search continues with another trial.
    Overloaded,
    /// The whole search ends.
    Ends(SearchEnd),
}

/// Follows a trial to its end. Cancels it on overload, on a signal, or at the `deadline`, and then
/// returns that reason.
async fn watch_trial(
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

    loop {
        // If the search is already ending, a further signal stops the trial without a graceful
        // stop.
        let is_ending = matches!(cancelled, Some(CancelReason::Ends(_)));
        let reason = tokio::select! {
            progress = follower.next() => match progress {
                Progress::View(view) if cancelled.is_none() && is_overloaded(&mut monitor, &view) => {
                    CancelReason::Overloaded
                }
                Progress::View(_)
                | Progress::Event(_)
                | Progress::Reconnecting(_)
                | Progress::Waiting(_) => continue,
                Progress::End => return Ok(cancelled),
                Progress::Lost(error) | Progress::Refused(error) => return Err(api_failure(&error)),
            },
            () = signals.next() => {
                announce_stop(is_ending);
                CancelReason::Ends(SearchEnd::Stopped)
            }
            () = sleep_until(deadline), if !is_ending => CancelReason::Ends(SearchEnd::TimeLimit),
        };
        cancelled = Some(reason);

        // An error is not fatal, because the trial also ends by itself. Without a workflow, the
        // whole job is cancelled. The loop then waits for its end.
        let cancellation = Cancellation { workflow: None, now: is_ending };
        let response = api.post::<JobView>(&format!("/jobs/{job}/cancel"), &cancellation).await;
        if let Err(error) = response {
            say(&format!("cannot stop the trial: {error}"));
        }
    }
}

fn is_overloaded(monitor: &mut OverloadMonitor, view: &LiveView) -> bool {
    TrialProgress::of(view).is_some_and(|progress| monitor.should_stop(progress))
}
