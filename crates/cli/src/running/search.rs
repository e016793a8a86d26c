//! Runs the trials of a capacity search, one job after another.

use std::time::Duration;

use hyperscale_api::{Cancellation, JobView};
use hyperscale_client::{Api, Follower, PROPAGATION_TIMEOUT, Progress};
use hyperscale_model::JobId;
use hyperscale_plan::{Order, Search, SearchEnd, TrialKind, TrialTemplate};
use hyperscale_results::{
    JobResult, OverloadMonitor, TrialProgress, conclude_trial, end_search, exact_rate, job_time,
    plain, trial_text,
};
use hyperscale_yaml::Compiled;
use tokio::time::{Instant, sleep_until};

use crate::console::print::say;
use crate::exit::Failure;
use crate::flags::load::LoadArgs;
use crate::gate::refused;
use crate::input::source;
use crate::locust::Attendant;
use crate::system::signals::Signals;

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
        let (mut search, mut order) = (self.search.clone(), self.order);
        let (began, mut signals) = (Instant::now(), Signals::new()?);
        let limit = began + Duration::from_secs_f64(search.left_s);
        let mut failing: Option<Box<JobResult>> = None;
        loop {
            let test =
                self.locustfile.as_ref().map(|(path, load)| source::of(path, load)).transpose()?;
            let attendant = test.and_then(|it| it.locustfile).map(Attendant::begin).transpose()?;
            let job = submit(self.trial(&search, order)).await?;
            attendant.iter().for_each(|attendant| attendant.relay().connect(api, job));
            self.print_progress(began, &announcement(order));
            let cancelled = watch(api, (job, order), limit + GRACE, &mut signals).await?;
            let mut result = api.results_of_ended(job).await.map_err(|error| refused(&error))?;
            if let Some(attendant) = attendant {
                attendant.finish().await?; // Only thresholds judge a trial.
            }
            let Some(updated) = conclude_trial(&mut result) else { return Ok(result) };
            search = updated;
            if let Some(trial) = search.trials.last() {
                self.print_progress(began, &format!("  {}", trial_text(trial)));
            }
            let is_stopped = result.events.iter().any(|event| event.kind == "stopping");
            let next = match cancelled {
                Some(CancelReason::Ends(end)) => Err(end),
                // Someone else has cancelled the job.
                None if is_stopped => Err(SearchEnd::Stopped),
                Some(CancelReason::Overloaded) | None => search.next(),
            };
            let failing_job = result.summary.capacity.as_ref().and_then(|it| it.failing_job);
            match next {
                Ok(next) if failing_job == Some(job) => {
                    (order, failing) = (next, Some(result.into()))
                }
                Ok(next) => order = next,
                Err(end) => {
                    end_search(&mut result, &search, end);
                    result.failing_trial = failing.filter(|it| Some(it.summary.job) == failing_job);
                    return Ok(result);
                }
            }
            search.left_s = limit.saturating_duration_since(Instant::now()).as_secs_f64();
        }
    }

    fn print_progress(&self, began: Instant, text: &str) {
        if !self.is_quiet {
            let at = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            say(&format!("{} {}", job_time(at), plain(text)));
        }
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
    Overloaded,
    Ends(SearchEnd),
}

/// Follows a trial to its end.
async fn watch(
    api: &Api,
    (job, order): (JobId, Order),
    limit: Instant,
    signals: &mut Signals,
) -> Result<Option<CancelReason>, Failure> {
    let mut follower = Follower::start(api.clone(), job, PROPAGATION_TIMEOUT);
    let (mut overload, mut cancelled) = (OverloadMonitor::of(order), None);
    loop {
        let is_ending = matches!(cancelled, Some(CancelReason::Ends(_)));
        let why = tokio::select! {
            progress = follower.next() => match progress {
                Progress::View(view) if cancelled.is_none() && TrialProgress::of(&view).is_some_and(|it| overload.should_stop(it)) => CancelReason::Overloaded,
                Progress::View(_) | Progress::Event(_) | Progress::Trouble(_) | Progress::Waiting(_) => continue,
                Progress::End => return Ok(cancelled),
                Progress::Lost(error) | Progress::Refused(error) => return Err(refused(&error)),
            },
            () = signals.next() => {
                say(if is_ending { "stopping at once" } else { "stopping; interrupt again to stop at once" });
                CancelReason::Ends(SearchEnd::Stopped)
            }
            () = sleep_until(limit), if !is_ending => CancelReason::Ends(SearchEnd::TimeLimit),
        };
        cancelled = Some(why);
        let cancellation = Cancellation { workflow: None, now: is_ending };
        // The trial then ends by itself.
        if let Err(error) = api.post::<JobView>(&format!("/jobs/{job}/cancel"), &cancellation).await
        {
            say(&format!("cannot stop the trial: {error}"));
        }
    }
}
