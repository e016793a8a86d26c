//! Runs the trials of a capacity search, one job after another.
//!
//! A trial runs the test at a fixed rate. From the trials so far, [`Search`] chooses the rate and
//! the duration of the next one (an [`Order`]), or ends the search.

mod findings;
mod locations;
mod trial;

use std::time::Duration;

use hyperscale_analysis::conclude_trial;
use hyperscale_client::Api;
use hyperscale_locust::Locustfile;
use hyperscale_model::{FailureKind, JobId};
use hyperscale_plan::{Order, Search, SearchEnd, SearchState, TrialKind, TrialTemplate};
use hyperscale_results::{JobResult, job_time, plain};
use hyperscale_wording::{exact_rate, trial_text};
use hyperscale_yaml::Compiled;
use tokio::time::{Instant, sleep_until};

use self::findings::{SearchFindings, interrupted, out_of_time};
use self::trial::{CancelReason, fetch_result, watch_trial};
use crate::exit::Failure;
use crate::exit_rules::{ExitRules, exit_of};
use crate::frontend::say;
use crate::gate;
use crate::local::LocalCluster;
use crate::locust::Attendant;
use crate::series::JobSeries;
use crate::signals::Signals;

/// How many times in a row a trial is repeated because the cluster has lost its job.
const LOST_TRIALS_MAX: u32 = 2;

/// A trial that is still running this long after the time limit is cancelled.
const GRACE: Duration = Duration::from_secs(10);

/// A search that is about to begin.
pub struct Searcher {
    /// Imports the test again, if it is a locustfile. Each trial needs a new Python process.
    pub import_locustfile: Box<dyn Fn() -> Result<Option<Locustfile>, Failure>>,
    /// The test whose load is searched.
    pub test: Compiled,
    /// Turns the order of a trial into its plan.
    pub template: TrialTemplate,
    /// The search, still without trials.
    pub search: Search,
    /// Its first trial.
    pub order: Order,
    /// Set without `--time-limit`. The limit then grows if the trials need more time.
    pub has_default_limit: bool,
    /// Whether its progress is hidden.
    pub is_quiet: bool,
}

impl Searcher {
    /// The test of the first trial.
    pub fn first(&self) -> Compiled {
        self.trial(&self.search, self.order)
    }

    fn trial(&self, search: &Search, order: Order) -> Compiled {
        Compiled { plan: self.template.plan(search, order), ..self.test.clone() }
    }

    /// Runs trials until the search ends, and records them in `findings`.
    async fn run(
        &self,
        mut nodes: TrialNodes<'_>,
        findings: &mut SearchFindings,
    ) -> Result<SearchEnd, Failure> {
        // All trials have the same files.
        if matches!(nodes, TrialNodes::Cluster(_)) {
            gate::announce_uploads(&self.test)?;
        }

        let mut search = self.search.clone();
        let mut order = self.order;
        let began = Instant::now();
        // `left_s` is the search's remaining time budget. It orders only trials that fit into it.
        let mut deadline = began + Duration::from_secs_f64(search.left_s);
        let mut signals = Signals::new()?;
        let mut lost_trials = 0;

        loop {
            // An attendant supervises a locustfile's Python process, and its relay carries the
            // messages between that process and the workers.
            let attendant = (self.import_locustfile)()?.map(Attendant::begin).transpose()?;
            let trial = self.trial(&search, order);
            let announcement = trial.plan.run.searching.as_deref().map(announcement);
            let job = nodes.submit(trial, deadline, &mut signals).await?;
            let api = nodes.api();
            if let Some(attendant) = &attendant {
                attendant.relay().connect(api, job);
            }
            self.print_progress(began, &announcement.unwrap_or_default());

            let cancelled = watch_trial(api, job, order, deadline + GRACE, &mut signals).await?;
            let mut result = fetch_result(api, job).await?;
            if let Some(attendant) = attendant {
                // Locust's exit code is ignored, because only thresholds decide a trial.
                attendant.finish().await?;
            }

            // This adds the trial to the search, unless its job has failed.
            let Some(updated) = conclude_trial(&mut result) else {
                let failure = job_failure(&result);
                let is_lost = result.summary.cause_kind == Some(FailureKind::Lost);
                findings.add_failed_job(result);
                if !is_lost || cancelled.is_some() || lost_trials == LOST_TRIALS_MAX {
                    return Err(failure);
                }

                say(&format!("warning: {failure}; trying that rate again"));
                lost_trials += 1;
                search.left_s = seconds_until(deadline);
                continue;
            };
            lost_trials = 0;

            // The trial's plan carries the search so far, so `updated` has the earlier trials too.
            search = updated;
            if let Some(trial) = search.trials.last() {
                self.print_progress(began, &format!("  {}", trial_text(trial)));
            }

            let limit_s = search.estimated_time().default_limit_s();
            let extended = began + Duration::from_secs_f64(limit_s);
            if self.has_default_limit
                && cancelled != Some(CancelReason::TimeLimit)
                && extended > deadline
            {
                deadline = extended;
                search.left_s = seconds_until(deadline);
                let limit = minutes(limit_s);
                self.print_progress(
                    began,
                    &format!("  longer trials raise the time limit to {limit}"),
                );
            }

            let next = next_trial(&search, &result, cancelled);
            findings.add_trial(result, search.clone());
            order = match next {
                Ok(order) => order,
                Err(end) => return Ok(end),
            };
            search.left_s = seconds_until(deadline);
        }
    }

    fn print_progress(&self, began: Instant, text: &str) {
        if !self.is_quiet {
            let at = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            say(&format!("{} {}", job_time(at), plain(text)));
        }
    }
}

/// The nodes that run the trials.
enum TrialNodes<'a> {
    /// Those of this process.
    Local(&'a LocalCluster),
    /// Those of a cluster.
    Cluster(JobSeries),
}

impl TrialNodes<'_> {
    const fn api(&self) -> &Api {
        match self {
            Self::Local(local) => local.api(),
            Self::Cluster(series) => series.api(),
        }
    }

    /// Submits a trial. A signal or the search's `deadline` ends the wait for a cluster.
    async fn submit(
        &mut self,
        trial: Compiled,
        deadline: Instant,
        signals: &mut Signals,
    ) -> Result<JobId, Failure> {
        if signals.has_arrived() {
            return Err(interrupted());
        }

        let stop = async {
            tokio::select! {
                () = signals.next() => interrupted(),
                () = sleep_until(deadline) => out_of_time(),
            }
        };
        match self {
            Self::Local(local) => local.submit(trial).await,
            Self::Cluster(series) => series.submit(trial, stop).await,
        }
    }
}

/// Formats seconds as minutes, rounded up, in the syntax of `--time-limit`.
pub fn minutes(seconds: f64) -> String {
    format!("{}m", (seconds / 60.0).ceil())
}

fn seconds_until(deadline: Instant) -> f64 {
    deadline.saturating_duration_since(Instant::now()).as_secs_f64()
}

/// Describes a job that ended in a way that says nothing about its rate.
fn job_failure(result: &JobResult) -> Failure {
    let summary = &result.summary;
    let cause = plain(summary.cause.as_deref().unwrap_or(summary.status.as_str()));
    let message = format!("the trial {} did not finish: {cause}", summary.job);
    Failure::new(exit_of(result, ExitRules::Own), message)
}

/// Returns the trial that follows the one with this `result`, or the reason why the search ends.
fn next_trial(
    search: &Search,
    result: &JobResult,
    cancelled: Option<CancelReason>,
) -> Result<Order, SearchEnd> {
    let was_stopped = result.events.iter().any(|event| event.kind == "stopping");
    match cancelled {
        Some(CancelReason::Signal) => Err(SearchEnd::Stopped),
        Some(CancelReason::TimeLimit) => Err(SearchEnd::TimeLimit),
        // Someone else has cancelled the job.
        None if was_stopped => Err(SearchEnd::Stopped),
        Some(CancelReason::Overloaded) | None => search.next(),
    }
}

fn announcement(state: &SearchState) -> String {
    let Order { kind, rate, warm_up_s, measured_s } = state.order;
    let rate = exact_rate(rate);
    let purpose = match (kind, state.left_out_step()) {
        (TrialKind::Short, _) => format!("trying {rate}"),
        (TrialKind::Long, _) => format!("confirming {rate}"),
        (TrialKind::Recovery, _) => format!("resting at {rate}"),
        (TrialKind::Experiment, None) => format!("trying {rate} with all steps"),
        (TrialKind::Experiment, Some(step)) => format!("trying {rate} without `{step}`"),
    };
    format!("{purpose} for {:.0} s", warm_up_s + measured_s)
}
