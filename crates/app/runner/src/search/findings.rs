//! What a search has found so far, which is reported however the search ends.

use hyperscale_analysis::{abandon_search, end_search};
use hyperscale_plan::{Search, SearchEnd};
use hyperscale_results::JobResult;

use crate::exit::{Exit, Failure};

/// The trials that the report of a search needs. They are kept outside the running search, which
/// may fail or be dropped at any point.
#[derive(Default)]
pub(crate) struct SearchFindings {
    latest: Option<Box<LatestTrial>>,
    /// An earlier trial that has failed just above the capacity.
    failing_trial: Option<Box<JobResult>>,
}

struct LatestTrial {
    result: JobResult,
    /// The search including this trial, or `None` if the trial's job has failed.
    search: Option<Search>,
}

/// The result of a search, and the error or interrupt that has cut the search short, if any.
pub(crate) struct SearchReport {
    pub(crate) result: JobResult,
    pub(crate) failure: Option<Failure>,
}

impl SearchFindings {
    /// Records an evaluated trial. `search` already includes it.
    pub(super) fn add_trial(&mut self, result: JobResult, search: Search) {
        let failing_job = result.summary.capacity.as_ref().and_then(|found| found.failing_job);
        let previous = self.latest.replace(Box::new(LatestTrial { result, search: Some(search) }));

        // If the latest trial is the failing one, the report has its metrics anyway.
        let earlier = [previous.map(|trial| Box::new(trial.result)), self.failing_trial.take()];
        self.failing_trial =
            earlier.into_iter().flatten().find(|trial| Some(trial.summary.job) == failing_job);
    }

    /// Records a job that has failed. It is reported only for lack of an evaluated trial.
    pub(super) fn add_failed_job(&mut self, result: JobResult) {
        if self.latest.as_ref().is_none_or(|trial| trial.search.is_none()) {
            self.latest = Some(Box::new(LatestTrial { result, search: None }));
        }
    }

    /// Gives the latest trial's result the verdict of the whole search. Fails only if no trial has
    /// a result.
    pub(crate) fn report(self, end: Result<SearchEnd, Failure>) -> Result<SearchReport, Failure> {
        let Some(latest) = self.latest else {
            let no_trial = || Failure::new(Exit::Internal, "the search ended without a trial");
            return Err(end.err().unwrap_or_else(no_trial));
        };
        let LatestTrial { mut result, search } = *latest;

        if let Some(search) = &search {
            match &end {
                Ok(end) => end_search(&mut result, search, *end),
                Err(failure) => match failure.exit() {
                    Exit::Interrupted => end_search(&mut result, search, SearchEnd::Stopped),
                    Exit::Inconclusive => end_search(&mut result, search, SearchEnd::TimeLimit),
                    _ => abandon_search(&mut result, search, &failure.to_string()),
                },
            }
        }
        result.failing_trial = self.failing_trial;
        Ok(SearchReport { result, failure: end.err() })
    }
}

/// The user has stopped the search while no trial could deliver a result.
pub(super) fn interrupted() -> Failure {
    Failure::new(Exit::Interrupted, "the search was interrupted")
}

/// The search has run out of time while no trial could deliver a result.
pub(super) fn out_of_time() -> Failure {
    let message = "the search reached its --time-limit while it waited for the cluster";
    Failure::new(Exit::Inconclusive, message)
}
