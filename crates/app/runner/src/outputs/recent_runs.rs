//! `--baseline-runs`: a baseline of the last good runs in a history.
//!
//! The client reads the runs and compares them itself, so this works with gates of any release.

use hyperscale_analysis::compare::{
    ComparedRun, Comparison, Flaw, Tolerance, compare_with_runs, may_have_regressed,
};
use hyperscale_api::{Query, Run};
use hyperscale_client::Api;
use hyperscale_history::History;
use hyperscale_model::JobId;
use hyperscale_results::{JobResult, RunOutcome, plain};

use crate::exit::Failure;
use crate::frontend::say;
use crate::gate::api_failure;
use crate::outputs::history;

/// Maximum number of earlier runs that are searched.
const CANDIDATES_MAX: usize = 50;

/// The history that has the earlier runs.
#[derive(Clone, Copy)]
pub enum RunSource<'a> {
    /// The history of this machine.
    Local(&'a History),
    /// The history of a gate's cluster.
    Gate(&'a Api),
}

impl RunSource<'_> {
    /// Compares a run with up to `count` good runs before it. Returns `None` if there is none.
    pub async fn compare(
        self,
        count: u8,
        after: ComparedRun<'_>,
        tolerance: Option<Tolerance>,
    ) -> Result<Option<Comparison>, Failure> {
        let query = Query {
            test: Some(after.summary().name.clone()),
            before: Some(after.summary().job),
            limit: Some(CANDIDATES_MAX),
            ..Query::default()
        };
        let page = match self {
            Self::Local(local) => {
                local.list(&query).map_err(|error| history::unreadable(&error))?
            }
            Self::Gate(api) => api.history(&query).await.map_err(|error| api_failure(&error))?,
        };

        let mut results = Vec::new();
        let mut skipped = Vec::new();
        for run in &page.runs {
            if results.len() == usize::from(count) {
                break;
            }
            // A run can expire after it was listed.
            let Some(result) = Box::pin(self.result(run.job)).await? else { continue };
            match unfit_reason(run, &result) {
                Some(reason) => skipped.push(format!("skipped {}: {reason}", run.job)),
                None => results.push(result),
            }
        }

        let baseline: Vec<_> = results.iter().map(ComparedRun::Result).collect();
        let Some(mut comparison) = compare_with_runs(&baseline, after, tolerance) else {
            for line in &skipped {
                say(&plain(line));
            }
            return Ok(None);
        };
        if results.len() < usize::from(count) {
            let found = results.len();
            comparison
                .conditions
                .push(format!("the history has only {found} of {count} good runs"));
        }
        comparison.conditions.extend(skipped);
        Ok(Some(comparison))
    }

    async fn result(self, job: JobId) -> Result<Option<JobResult>, Failure> {
        match self {
            Self::Local(local) => local.result(job).map_err(|error| history::unreadable(&error)),
            Self::Gate(api) => {
                api.results(job).await.map(Some).map_err(|error| api_failure(&error))
            }
        }
    }
}

/// The reason, if a run must not become the norm for later runs.
fn unfit_reason(run: &Run, result: &JobResult) -> Option<String> {
    if let Some(flaw) = Flaw::of(&result.summary) {
        return Some(flaw.in_words("that run"));
    }

    let reason = if run.outcome == RunOutcome::Failed {
        "it failed a threshold, or was worse than its baseline"
    } else if may_have_regressed(&result.summary) {
        "its own comparison could not rule out a regression"
    } else if result.events.iter().any(|event| event.kind == "scaled") {
        "its load was scaled manually"
    } else {
        return None;
    };
    Some(reason.to_owned())
}
