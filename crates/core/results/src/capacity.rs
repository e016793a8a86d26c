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
use hyperscale_plan::{Bounds, Search, SearchEnd, Trial, TrialKind, TrialOutcome, TrialTemplate};

use crate::format::{decimal, share, us};
use crate::load_limit::{Bottleneck, Capacity};
use crate::period::PeriodStats;
use crate::result::JobResult;
use crate::status::RunStatus;
use crate::summary::Summary;
use crate::threshold::ThresholdView;

/// The result mentions failures if more than one in this many requests failed at the passing rate.
const FAILING_NAMED: u64 = 20;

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
        let (trial, thresholds) = trial::evaluate(result, searching);
        set_verdict(&mut result.summary, &trial, thresholds);
        // `broke` describes what gave way in the target. It is empty unless the trial failed.
        if !trial.broke.is_empty() {
            result.summary.findings.clone_from(&trial.broke);
            result.summary.key_findings.clear();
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
    result.summary.capacity = Some(Capacity::of(&search, None));
    // `next` only computes the next trial. Its error is the reason why the search is over.
    if let Err(end) = search.next() {
        end_search(result, &search, end);
    }
    Some(search)
}

/// Turns the result of a trial into the result of the whole search.
pub fn end_search(result: &mut JobResult, search: &Search, end: SearchEnd) {
    let bottleneck = Bottleneck::of(search, &result.plan, end);
    let capacity = Capacity { bottleneck, ..Capacity::of(search, Some(end)) };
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
    summary.findings.clear();
    summary.key_findings.clear();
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

    // Generator delays during the warm-up do not count.
    if matches!(trial.outcome, TrialOutcome::Holds | TrialOutcome::Fails) {
        (summary.generator.limited, summary.generator.reason) = (false, None);
    }
}

/// Formats a rate without rounding it to three digits: `88/s`, `1,250/s`.
#[must_use]
pub fn exact_rate(rate: f64) -> String {
    if rate < 0.1 {
        // Three decimals would drop a significant digit.
        return format!("{}/s", (rate * 1e4).round() / 1e4);
    }
    format!("{}/s", decimal(rate))
}

/// A one-line description of a trial's outcome.
#[must_use]
pub fn trial_text(trial: &Trial) -> String {
    let (sign, text) = match (trial.outcome, trial.order.kind) {
        (TrialOutcome::Holds, TrialKind::Recovery) => ("✓", "recovered".to_owned()),
        (TrialOutcome::Holds, _) => ("✓", "passed".to_owned()),
        (TrialOutcome::Fails, _) => ("✗", trial.reason.clone()),
        _ => ("!", format!("does not count: {}", trial.reason)),
    };
    if trial.requests == 0 {
        return format!("{sign} {text}");
    }

    let p95 = us(trial.p95_us);
    let failed = share(trial.failed, trial.requests);
    format!("{sign} {text} (p95 {p95}, failed {failed})")
}

impl Capacity {
    /// States the capacity in concurrent users, once the search has ended.
    #[must_use]
    pub fn users_text(&self) -> Option<String> {
        self.ended?;
        let rate = self.holds?;
        let users = self.users?;

        let amount = match users {
            ..1.0 => "less than one concurrent user".to_owned(),
            1.0..2.0 => "1 concurrent user".to_owned(),
            _ => format!("{} concurrent users", decimal(users.floor())),
        };
        let iteration = us(users / rate * 1e6);
        Some(format!("{} corresponds to {amount}, at {iteration} per iteration.", exact_rate(rate)))
    }

    /// The result of the trials so far. `ended` is `None` while the search goes on.
    fn of(search: &Search, ended: Option<SearchEnd>) -> Self {
        let bounds = search.bounds();
        // The upper bound can also be a rate that the generator could not send.
        let failed = bounds.above.filter(|trial| trial.outcome == TrialOutcome::Fails);

        Self {
            holds: bounds.passing.map(|bound| bound.rate),
            // By Little's law, the iterations in progress are their rate times their duration.
            users: bounds.passing.and_then(|bound| Some(bound.rate * bound.trial.iteration_s?)),
            requests_per_second: bounds
                .passing
                .and_then(|bound| Some(bound.rate * requests_per_iteration(bound.trial)?)),
            fails: failed.map(|trial| trial.order.rate),
            ended,
            text: describe_search(search, bounds, ended),
            broke: failed.map(|trial| trial.broke.clone()).unwrap_or_default(),
            failing_job: failed.map(|trial| trial.job),
            bottleneck: None,
            trials: search.trials.clone(),
        }
    }
}

/// A sentence with the rate that passed, what happened above it, and why the search ended.
///
/// `bounds.above` is the trial at the lowest rate that failed, or that the generator could not
/// send. `ended` is `None` while the search goes on.
fn describe_search(search: &Search, bounds: Bounds<'_>, ended: Option<SearchEnd>) -> String {
    let passed = describe_passed_rate(bounds);
    let limit =
        bounds.above.map(|trial| format!("at {} {}", exact_rate(trial.order.rate), trial.reason));
    let so_far = match (&passed, &limit) {
        (Some(rate), Some(limit)) => format!("the target sustained {rate}; {limit}"),
        (Some(rate), None) => format!("the target sustained {rate}"),
        (None, Some(limit)) => limit.clone(),
        (None, None) => "no trial was valid".to_owned(),
    };
    let Some(end) = ended else { return format!("So far, {so_far}") };

    let rate = passed.as_deref().unwrap_or_default();
    let limit = limit.unwrap_or_default();
    let last_reason = search.trials.last().map_or("", |trial| &trial.reason);
    match end {
        SearchEnd::Found => format!("Passes at {rate}; {limit}"),
        SearchEnd::MaxRate => format!("Passes at {rate}, which is --max-rate"),
        SearchEnd::NeverHolds => format!("No rate passes; even {limit}"),
        SearchEnd::Generator if passed.is_none() => format!("No result; even {limit}"),
        SearchEnd::Generator => format!("The capacity is at least {rate}; {limit}"),
        // `contradicted` returns a trial that passed far above a rate that now fails, and the
        // repetition of that trial if there was one.
        SearchEnd::NotRecovered if let Some((earlier, Some(_))) = search.contradicted() => {
            let earlier_rate = exact_rate(earlier.order.rate);
            format!("The target did not recover: {earlier_rate} passed at first, but now {limit}")
        }
        SearchEnd::NotRecovered => {
            format!("The target did not recover: {last_reason}; before, {so_far}")
        }
        SearchEnd::Disturbed => format!("Trials do not count: {last_reason}; before, {so_far}"),
        SearchEnd::TimeLimit => format!("The time limit ended the search; {so_far}"),
        SearchEnd::Stopped => format!("The search was stopped; {so_far}"),
        SearchEnd::Error => format!("An error ended the search; {so_far}"),
    }
}

/// The rate that passed, with a caveat if it had many failures or lacks a confirmation run.
fn describe_passed_rate(bounds: Bounds<'_>) -> Option<String> {
    let passed = bounds.passing?;
    let Trial { requests, failed, .. } = *passed.trial;
    let mut rate = exact_rate(passed.trial.order.rate);
    // A bare rate could be mistaken for a rate of requests.
    if requests_per_iteration(passed.trial).is_some_and(|requests| requests > 1.2) {
        rate = rate.replace("/s", " iterations/s");
    }

    Some(if failed > requests / FAILING_NAMED {
        format!("{rate} (with {} failed requests)", share(failed, requests))
    } else if passed.is_confirmed {
        rate
    } else {
        format!("{rate} (not confirmed)")
    })
}

/// The mean number of successful requests in an iteration of a trial, if it has measured any.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn requests_per_iteration(trial: &Trial) -> Option<f64> {
    let iterations = trial.order.rate * trial.order.measured_s;
    let successes = trial.requests.saturating_sub(trial.failed) as f64;
    (iterations > 0.0 && successes > 0.0).then(|| successes / iterations)
}
