//! Facts that help to read the statistics of a run, and are not problems.

use std::cmp::Reverse;
use std::time::Duration;

use hyperscale_plan::Plan;
use hyperscale_results::{
    Capacity, IDLE_SHOWN_MS, JobResult, RowsView, StepSummary, Summary, Totals, count, length,
    millis, plain, pluralize,
};
use hyperscale_wording::exact_rate;

use crate::view::measured::peak_vus;
use crate::view::warnings::limited;

/// The maximum number of steps that one sentence names.
const STEPS_NAMED: usize = 10;

/// Says what the statistics cover, unless that is simply the whole test.
pub(super) fn scope(JobResult { plan, summary, .. }: &JobResult) -> Option<String> {
    let mut sentences = Vec::new();
    sentences
        .extend(summary.capacity.as_ref().and_then(|capacity| last_trial_text(plan, capacity)));

    if let Some(after) = &summary.after_warmup {
        sentences.push(format!("Statistics exclude the warm-up of {}.", length(after.warmup_ms)));
    } else if !plan.run.warmup.is_zero() {
        sentences.push("Statistics include the warm-up.".to_owned());
    }
    (!sentences.is_empty()).then(|| plain(&sentences.join(" ")))
}

fn last_trial_text(plan: &Plan, capacity: &Capacity) -> Option<String> {
    let last = capacity.trials.last()?;
    let rates: Vec<String> = plan
        .workflows
        .iter()
        .filter_map(|workflow| {
            Some(format!("{} {}", workflow.name, exact_rate(workflow.load.peak_rate()?)))
        })
        .collect();

    let rates = if rates.len() > 1 { rates.join(" + ") } else { exact_rate(last.order.rate) };
    Some(format!("This is trial {}, at {rates}.", capacity.trials.len()))
}

pub(crate) fn notes(result: &JobResult) -> Vec<String> {
    let summary = &result.summary;
    let mut notes = time_texts(result);

    // An account compares a workflow's planned and actual load. Its problems are warnings instead.
    for account in &summary.account {
        notes.extend(account.sum_text());
        let intended = account.remarks().into_iter().filter(|remark| !remark.is_warning);
        notes.extend(intended.map(|remark| remark.to_string()));
    }
    notes.extend(warmup_errors_text(summary));
    notes.extend(step_texts(summary));
    notes.extend(summary.rows.iter().map(rows_text));

    if let Some(unmeasured) = &summary.generator.unmeasured {
        notes.push(format!("not measured on the load generator: {unmeasured}"));
    }
    notes.iter().map(|note| plain(note)).collect()
}

/// Explains how long the run took, where the test does not tell: for a capacity search, for a test
/// without a planned end, and for a job that was idle for a noticeable time.
fn time_texts(result: &JobResult) -> Vec<String> {
    let summary = &result.summary;
    let mut texts = Vec::new();

    // A capacity search runs trials at different rates, to find the highest that the target
    // sustains. `ended` is set once the search is over.
    if let Some(Capacity { ended: Some(_), trials, .. }) = &summary.capacity {
        let mut text = format!("the search took {}", pluralize(trials.len() as u64, "trial"));
        let seconds = trials.iter().map(|trial| trial.took_s).sum();
        if let Ok(time) = Duration::try_from_secs_f64(seconds)
            && !time.is_zero()
        {
            text += &format!(" in {}", length(millis(time)));
        }
        texts.push(text);
    }

    // This is set for a locustfile without a planned end. Locust calls its VUs "users".
    if result.plan.policies.runs_until_stopped {
        // This is the highest number of active VUs from job time 0 on, so in the whole run.
        let users = pluralize(peak_vus(result, 0).into(), "user");
        let time = length(summary.duration_ms);
        texts.push(if result.plan.is_directed() {
            // The number of users may have changed, and the test may have ended by itself.
            format!("up to {users} ran for {time}")
        } else {
            format!("{users} ran for {time}, until the test was stopped")
        });
    }

    if summary.waited_ms >= IDLE_SHOWN_MS {
        let time = length(summary.waited_ms);
        let awaited = if summary.datacenters.len() > 1 { "a datacenter or cores" } else { "cores" };
        texts.push(format!(
            "the job spent {time} preparing or waiting for {awaited}; rates exclude that time"
        ));
    }
    if summary.paused_ms >= IDLE_SHOWN_MS {
        let time = length(summary.paused_ms);
        texts.push(format!("the job was paused for {time}; rates exclude that time"));
    }
    texts
}

/// The errors table leaves these failures out, but a failed login may explain all that follows.
fn warmup_errors_text(summary: &Summary) -> Option<String> {
    let after = summary.after_warmup.as_ref()?;
    let failed = summary.totals.failed.saturating_sub(after.totals.failed);
    if failed == 0 {
        return None;
    }

    let most_frequent = summary.errors.iter().max_by_key(|error| {
        let later = after.errors.iter().find(|later| {
            later.step == error.step && later.cause == error.cause && later.message == error.message
        });
        error.count.saturating_sub(later.map_or(0, |later| later.count))
    });
    let mut text = format!("{} failed before the warm-up ended", pluralize(failed, "request"));
    if let Some(error) = most_frequent {
        text += &format!(", most often {}: {}", error.step, error.cause_with_message());
    }
    Some(text)
}

/// The steps that never ran, that were retried, or whose responses came from another URL.
fn step_texts(summary: &Summary) -> Vec<String> {
    let mut texts = Vec::new();
    let (named, others) = summary.never_ran.split_at(summary.never_ran.len().min(STEPS_NAMED));
    if !others.is_empty() {
        texts.push(format!("never ran: {}, and {} more", named.join(", "), others.len()));
    } else if !named.is_empty() {
        texts.push(format!("never ran: {}", named.join(", ")));
    }

    let retried = steps_with_most(summary, |totals| totals.retries);
    texts.extend(limited(
        retried.map(|step| format!("{}: {}", step.name, step.totals.attempts_text())),
    ));

    let redirected = steps_with_most(summary, |totals| totals.redirected);
    texts.extend(limited(redirected.map(|StepSummary { name, totals, .. }| {
        let requests = pluralize(totals.requests, "request");
        format!("{name}: {} of {requests} redirected", count(totals.redirected))
    })));
    texts
}

/// The steps for which a count is not zero, the highest first. Like the tables, they exclude the
/// warm-up.
fn steps_with_most(
    summary: &Summary,
    count_of: fn(&Totals) -> u64,
) -> impl Iterator<Item = &StepSummary> {
    let steps = summary.after_warmup.as_ref().map_or(&summary.steps, |after| &after.steps);
    let mut steps: Vec<_> = steps.iter().filter(|step| count_of(&step.totals) > 0).collect();
    steps.sort_by_key(|step| Reverse(count_of(&step.totals)));
    steps.into_iter()
}

/// One line on the use of a data source's unique rows.
pub(crate) fn rows_text(rows: &RowsView) -> String {
    let [sent, all, left] = [rows.sent, rows.rows, rows.left].map(count);
    let mut text = format!("rows of {}: {sent} of {all} sent, {left} left", plain(&rows.source));
    if rows.possibly_sent > 0 {
        let uncertain = count(rows.possibly_sent);
        text += &format!(", {uncertain} possibly sent (their worker or datacenter was lost)");
    }
    text
}
