//! The result of a capacity search.
//!
//! A search runs one job, called a trial, for each rate that it tries. [`Search`] chooses the
//! rates, and this module evaluates the trials:
//!
//! - `overload` watches a running trial, so that the client can stop one that clearly fails.
//! - `trial` decides the outcome of a finished trial. It looks for `symptoms` of overload, which
//!   include a growing `backlog` and a climbing latency (`trend`).
//! - `diagnosis` describes what gave way in a trial that failed.
//! - `bottleneck` states which step the experiments have found to be the limit.

mod backlog;
mod bottleneck;
mod diagnosis;
pub(crate) mod overload;
mod symptoms;
#[cfg(test)]
mod tests;
mod trend;
mod trial;

use hyperscale_model::Verdict;
use hyperscale_plan::{Search, SearchEnd, Trial, TrialOutcome, TrialTemplate};
use hyperscale_results::{Capacity, JobResult, PeriodStats, RunStatus, Summary, ThresholdView};
use hyperscale_wording::search_text;

use self::trial::EvaluatedTrial;
use crate::incidents::set_claims;

/// Evaluates a job as a trial, and adds the search to its summary. Returns the search including
/// this trial; `None` if the job is not a trial, or failed.
pub fn conclude_trial(result: &mut JobResult) -> Option<Search> {
    // The plan of a trial carries the search as it was before that trial. `left_s` is the remaining
    // time budget of the search.
    let searching = result.plan.run.searching.as_deref()?;
    let name = result.plan.name.trim_end_matches(TrialTemplate::SUFFIX);
    result.summary.name = format!("{name} (trial)");

    let mut search = searching.search.clone();
    search.left_s -= std::time::Duration::from_millis(result.summary.run_ms()).as_secs_f64();
    // The gate calls this function first, and the client calls it again on the gate's result. The
    // trial is then already evaluated.
    if let Some(known) = &result.summary.capacity {
        search.trials.clone_from(&known.trials);
    } else if matches!(result.summary.status, RunStatus::Completed | RunStatus::Cancelled) {
        let (EvaluatedTrial { mut trial, claims }, thresholds) = trial::evaluate(result, searching);
        set_verdict(&mut result.summary, &trial, thresholds);
        if !claims.is_empty() {
            set_claims(&mut result.summary, claims);
            // All of them describe one event.
            result.summary.key_findings.clear();
            trial.broke.clone_from(&result.summary.findings);
        }
        search.trials.push(trial);
    } else {
        return None;
    }

    // Among the trials that passed, the one with the lowest median latency shows the healthy
    // target. `usual` keeps its metrics, with which later trials are compared.
    if let Some(normal) = search.healthiest_trial()
        && normal.job == result.summary.job
    {
        let time = trial::measured_time(result, &normal.order);
        let measured = PeriodStats::in_range(&result.series, time.start, time.end);
        search.usual = Some(diagnosis::usual_state(result, &measured));
    }

    // The search has no end yet (`None`). If this trial was its last, `end_search` sets the end.
    result.summary.capacity = Some(capacity_of(&search, None));
    // `next` only computes the next trial. Its error is the reason why the search is over.
    if let Err(end) = search.next() {
        end_search(result, &search, end);
    }
    Some(search)
}

/// Turns the result of a trial into the result of the whole search.
pub fn end_search(result: &mut JobResult, search: &Search, end: SearchEnd) {
    let bottleneck = bottleneck::find_bottleneck(search, &result.plan, end);
    let capacity = Capacity { bottleneck, ..capacity_of(search, Some(end)) };
    let summary = &mut result.summary;
    summary.name.clone_from(&result.plan.name);

    (summary.verdict, summary.inconclusive) = match end {
        SearchEnd::Found | SearchEnd::MaxRate => (Verdict::Passed, None),
        SearchEnd::NeverHolds => (Verdict::Failed, None),
        SearchEnd::Generator
        | SearchEnd::NotRecovered
        | SearchEnd::Disturbed
        | SearchEnd::TimeLimit
        | SearchEnd::Stopped
        | SearchEnd::Error => (Verdict::Inconclusive, Some(capacity.text.clone())),
    };
    (summary.status, summary.cause) = match end {
        SearchEnd::Stopped => (RunStatus::Cancelled, Some(capacity.text.clone())),
        _ => (RunStatus::Completed, None),
    };

    // The findings are about the last trial, which says nothing about the limit.
    set_claims(summary, Vec::new());
    summary.capacity = Some(capacity);
}

/// Like [`end_search`], for a search that cannot continue because of an error.
pub fn abandon_search(result: &mut JobResult, search: &Search, error: &str) {
    end_search(result, search, SearchEnd::Error);

    let summary = &mut result.summary;
    if let Some(capacity) = &mut summary.capacity {
        capacity.text = format!("{}. The error: {error}", capacity.text);
        summary.inconclusive = Some(capacity.text.clone());
    }
}

/// Replaces the verdict and the thresholds of a job with those of its evaluation as a trial.
fn set_verdict(summary: &mut Summary, trial: &Trial, mut thresholds: Vec<ThresholdView>) {
    // A trial can fail although its thresholds pass. A pseudo-threshold then shows the reason.
    if trial.outcome == TrialOutcome::Fails && thresholds.iter().all(|view| view.passed) {
        thresholds.push(ThresholdView::of_load(trial.reason.clone()));
    }

    (summary.verdict, summary.inconclusive) = match trial.outcome {
        TrialOutcome::Holds => (Verdict::Passed, None),
        TrialOutcome::Fails => (Verdict::Failed, None),
        TrialOutcome::Generator | TrialOutcome::Disturbed | TrialOutcome::Unsettled => {
            (Verdict::Inconclusive, Some(trial.reason.clone()))
        }
    };
    summary.thresholds = thresholds;
    if trial.outcome == TrialOutcome::Holds {
        summary.objections.clear();
    }

    // Generator delays during the warm-up do not count.
    if matches!(trial.outcome, TrialOutcome::Holds | TrialOutcome::Fails) {
        (summary.generator.limited, summary.generator.reason) = (false, None);
    }
}

/// The result of the trials so far. `ended` is `None` while the search goes on.
fn capacity_of(search: &Search, ended: Option<SearchEnd>) -> Capacity {
    let bounds = search.bounds();
    // The upper bound can also be a rate that the generator could not send.
    let failed = bounds.above.filter(|trial| trial.outcome == TrialOutcome::Fails);

    Capacity {
        holds: bounds.passing.map(|bound| bound.rate),
        // By Little's law, the iterations in progress are their rate times their duration.
        users: bounds.passing.and_then(|bound| Some(bound.rate * bound.trial.iteration_s?)),
        requests_per_second: bounds
            .passing
            .and_then(|bound| Some(bound.rate * bound.trial.requests_per_iteration()?)),
        fails: failed.map(|trial| trial.order.rate),
        ended,
        text: search_text(search, ended),
        broke: failed.map(|trial| trial.broke.clone()).unwrap_or_default(),
        failing_job: failed.map(|trial| trial.job),
        bottleneck: None,
        trials: search.trials.clone(),
    }
}
