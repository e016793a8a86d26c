//! The text of a capacity search and of its trials.

use hyperscale_plan::{
    Bounds, ExperimentResult, Search, SearchEnd, Trial, TrialKind, TrialOutcome,
};
use hyperscale_results::{Capacity, decimal, share, us};

/// The result mentions failures if more than one in this many requests failed at the passing rate.
const FAILING_NAMED: u64 = 20;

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

/// States the capacity in concurrent users, once the search has ended.
#[must_use]
pub fn users_text(capacity: &Capacity) -> Option<String> {
    capacity.ended?;
    let rate = capacity.holds?;
    let users = capacity.users?;

    let amount = match users {
        ..1.0 => "less than one concurrent user".to_owned(),
        1.0..2.0 => "1 concurrent user".to_owned(),
        _ => format!("{} concurrent users", decimal(users.floor())),
    };
    let iteration = us(users / rate * 1e6);
    Some(format!("{} corresponds to {amount}, at {iteration} per iteration.", exact_rate(rate)))
}

/// A sentence with the rate that passed, what happened above it, and why the search ended.
///
/// `bounds.above` is the trial at the lowest rate that failed, or that the generator could not
/// send. `ended` is `None` while the search goes on.
#[must_use]
pub fn search_text(search: &Search, ended: Option<SearchEnd>) -> String {
    let bounds = search.bounds();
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
    if passed.trial.requests_per_iteration().is_some_and(|requests| requests > 1.2) {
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

/// What the experiments of a search have shown. `result` is `None` if the time ran out.
#[must_use]
pub fn bottleneck_text(
    result: Option<&ExperimentResult<'_>>,
    never_left_out: &[impl AsRef<str>],
) -> String {
    let mut text = result.map_or_else(
        || "The limiting step is unknown: --time-limit left too little time to find it.".into(),
        describe_experiments,
    );
    if !never_left_out.is_empty() {
        text += &format!(" Steps with captures were never left out: {}.", listed(never_left_out));
    }
    text
}

fn describe_experiments(result: &ExperimentResult<'_>) -> String {
    match result {
        ExperimentResult::Limiting { steps, rate } if let [step] = steps[..] => format!(
            "Fix `{step}` first: without it, the other steps pass at {}, and leaving out another step helps less.",
            exact_rate(*rate)
        ),
        ExperimentResult::Limiting { steps, rate } => format!(
            "Several steps share the limit: the test passes at {} without any one of {}.",
            exact_rate(*rate),
            listed(steps)
        ),
        ExperimentResult::NoSingleStep(rate) => format!(
            "No single step is the limit: at {}, the test fails whichever step is left out.",
            exact_rate(*rate)
        ),
        ExperimentResult::NotRepeated(rate) => format!(
            "The limiting step is unknown: a later trial passed at {} with all steps, so the limit varies.",
            exact_rate(*rate)
        ),
        ExperimentResult::NeedsRate(rate) => {
            format!("To find the limiting step, raise --max-rate to {}.", exact_rate(*rate))
        }
        ExperimentResult::Undecided(trial) => format!(
            "The limiting step is unknown: the trials at {} do not count, because {}.",
            exact_rate(trial.order.rate),
            trial.reason
        ),
    }
}

/// Lists the first few names.
fn listed(steps: &[impl AsRef<str>]) -> String {
    const SHOWN_MAX: usize = 4;

    let names = steps.iter().take(SHOWN_MAX).map(|step| format!("`{}`", step.as_ref()));
    let names = names.collect::<Vec<_>>().join(", ");
    match steps.len().saturating_sub(SHOWN_MAX) {
        0 => names,
        others => format!("{names}, and {others} more"),
    }
}
