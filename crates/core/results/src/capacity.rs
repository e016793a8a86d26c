//! The result of a capacity search.

mod diagnosis;
pub(crate) mod overload;
#[cfg(test)]
mod tests;
mod trend;
mod trial;

use hyperscale_model::Verdict;
use hyperscale_plan::{Bounds, Search, SearchEnd, Template, Trial, TrialKind, TrialOutcome};

use crate::format::{decimal, share, us};
use crate::live::ThresholdView;
use crate::load_limit::Capacity;
use crate::period::Stretch;
use crate::result::JobResult;
use crate::summary::Summary;

/// The result mentions failures if more than one in this many requests failed at the passing rate.
const FAILING_NAMED: u64 = 20;

/// Evaluates a job as a trial, and adds the search to its summary. Returns the search including
/// this trial; `None` if the job is not a trial, or failed.
pub fn conclude_trial(result: &mut JobResult) -> Option<Search> {
    let searching = result.plan.run.searching.as_deref()?;
    let name = result.plan.name.trim_end_matches(Template::SUFFIX);
    result.summary.name = format!("{name} (trial)");
    let mut search = searching.search.clone();
    search.left_s -= std::time::Duration::from_millis(result.summary.duration_ms).as_secs_f64();
    // A gate of this release has already evaluated the trial and updated the summary.
    if let Some(known) = &result.summary.capacity {
        search.trials.clone_from(&known.trials);
    } else if matches!(result.summary.status.as_str(), "completed" | "cancelled") {
        let (trial, thresholds) = trial::judge(result, searching);
        set_verdict(&mut result.summary, &trial, thresholds);
        if !trial.broke.is_empty() {
            result.summary.findings.clone_from(&trial.broke);
        }
        search.trials.push(trial);
    } else {
        return None;
    }
    if let Some(normal) = search.normal().filter(|it| it.job == result.summary.job) {
        let (from, to) = trial::measured_time(result, &normal.order);
        let measured = Stretch::of(Stretch::between(&result.series, from, to));
        search.usual = Some(diagnosis::usual(result, &measured));
    }
    result.summary.capacity = Some(Capacity::of(&search, None));
    if let Err(end) = search.next() {
        end_search(result, &search, end);
    }
    Some(search)
}

/// Turns the result of a trial into the result of the whole search.
pub fn end_search(result: &mut JobResult, search: &Search, end: SearchEnd) {
    let (summary, capacity) = (&mut result.summary, Capacity::of(search, Some(end)));
    summary.name.clone_from(&result.plan.name);
    (summary.verdict, summary.inconclusive) = match end {
        SearchEnd::Found | SearchEnd::MaxRate => (Verdict::Passed, None),
        SearchEnd::NeverHolds => (Verdict::Broken, None),
        SearchEnd::Generator
        | SearchEnd::NotRecovered
        | SearchEnd::Disturbed
        | SearchEnd::TimeLimit
        | SearchEnd::Stopped => (Verdict::Inconclusive, Some(capacity.text.clone())),
    };
    (summary.status, summary.cause) = match end {
        SearchEnd::Stopped => ("cancelled".to_owned(), Some(capacity.text.clone())),
        _ => ("completed".to_owned(), None),
    };
    // They are about the last trial, which says nothing about the limit.
    summary.findings.clear();
    summary.capacity = Some(capacity);
}

fn set_verdict(summary: &mut Summary, trial: &Trial, mut thresholds: Vec<ThresholdView>) {
    if trial.outcome == TrialOutcome::Fails && thresholds.iter().all(|it| it.passed) {
        thresholds.push(ThresholdView::of_load(trial.reason.clone()));
    }
    (summary.verdict, summary.inconclusive) = match trial.outcome {
        TrialOutcome::Holds => (Verdict::Passed, None),
        TrialOutcome::Fails => (Verdict::Broken, None),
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
    format!("{}/s", decimal(rate))
}

/// A one-line description of a trial's outcome.
#[must_use]
pub fn trial_text(trial: &Trial) -> String {
    let (sign, text) = match (trial.outcome, trial.order.kind) {
        (TrialOutcome::Holds, TrialKind::Recovery) => ("✓", "recovered".to_owned()),
        (TrialOutcome::Holds, _) => ("✓", "holds".to_owned()),
        (TrialOutcome::Fails, _) => ("✗", trial.reason.clone()),
        _ => ("!", format!("does not count: {}", trial.reason)),
    };
    let (p95, failed) = (us(trial.p95_us), share(trial.failed, trial.requests));
    if trial.requests == 0 {
        format!("{sign} {text}")
    } else {
        format!("{sign} {text} (p95 {p95}, failed {failed})")
    }
}

impl Capacity {
    fn of(search: &Search, ended: Option<SearchEnd>) -> Self {
        let Bounds { holds, above } = search.bounds();
        let fails = above.filter(|above| above.outcome == TrialOutcome::Fails);
        let held = holds.map(|holds| {
            let Trial { requests, failed, .. } = *holds.trial;
            let rate = exact_rate(holds.trial.order.rate);
            match () {
                () if failed > requests / FAILING_NAMED => {
                    format!("{rate} (with {} failed requests)", share(failed, requests))
                }
                () if !holds.is_confirmed => format!("{rate} (not confirmed)"),
                () => rate,
            }
        });
        let at = above.map(|it| format!("at {} {}", exact_rate(it.order.rate), it.reason));
        let last = search.trials.last().map_or("", |trial| &trial.reason);
        let so_far = match (&held, &at) {
            (Some(held), Some(at)) => format!("it held at {held}; {at}"),
            (Some(held), None) => format!("it held at {held}"),
            (None, Some(at)) => at.clone(),
            (None, None) => "no trial has counted".to_owned(),
        };
        let (at, rate) = (at.unwrap_or_default(), held.as_deref().unwrap_or_default());
        let text = match ended {
            None => format!("So far, {so_far}"),
            Some(SearchEnd::Found) => format!("Holds at {rate}; {at}"),
            Some(SearchEnd::MaxRate) => format!("Holds at {rate}, which is --max-rate"),
            Some(SearchEnd::NeverHolds) => format!("Holds at no rate; even {at}"),
            Some(SearchEnd::Generator) if held.is_none() => format!("No answer; even {at}"),
            Some(SearchEnd::Generator) => format!("Holds at least {rate}; {at}"),
            Some(SearchEnd::NotRecovered) if let Some((held, Some(_))) = search.contradicted() => {
                format!(
                    "The target did not recover: {} held at first, but now {at}",
                    exact_rate(held.order.rate)
                )
            }
            Some(SearchEnd::NotRecovered) => {
                format!("The target did not recover: {last}; before, {so_far}")
            }
            Some(SearchEnd::Disturbed) => format!("Trials do not count: {last}; before, {so_far}"),
            Some(SearchEnd::TimeLimit) => format!("The time limit ended the search; {so_far}"),
            Some(SearchEnd::Stopped) => format!("The search was stopped; {so_far}"),
        };
        Self {
            holds: holds.map(|it| it.rate),
            fails: fails.map(|it| it.order.rate),
            ended,
            text,
            broke: fails.map(|it| it.broke.clone()).unwrap_or_default(),
            failing_job: fails.map(|it| it.job),
            trials: search.trials.clone(),
        }
    }
}
