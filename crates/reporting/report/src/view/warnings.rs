//! The reasons why the statistics of a run may mislead.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, Side};
use hyperscale_model::Outcome;
use hyperscale_results::{
    AccountView, GapView, GeneratorView, JobResult, PeriodStats, StepSummary, Summary, duration,
    moment, plain, pluralize, share,
};

use crate::failures::loops_at_max;

/// A warning is repeated for at most this number of steps.
const STEPS_MAX: usize = 10;
/// A smaller difference between two latencies does not deserve a warning.
const NOTICEABLE_LATENCY: Duration = Duration::from_millis(10);

/// All warnings of a run, each on one line.
#[must_use]
pub fn summary_warnings(result: &JobResult) -> Vec<String> {
    beside_headline(result, "")
}

/// The warnings for a view that also shows `headline`, whose statements they do not repeat.
pub(super) fn beside_headline(result: &JobResult, headline: &str) -> Vec<String> {
    let summary = &result.summary;

    // Load that was not sent as planned.
    // An account compares a workflow's planned and actual load. A gap is a period in which some of
    // the planned load was not sent.
    let mut warnings: Vec<String> =
        summary.account.iter().flat_map(|account| load_texts(account, headline)).collect();
    warnings.extend(summary.gaps.iter().map(|gap| gap_text(gap, summary.load_started_ms)));
    // `apart` says that a datacenter ran later than the others, which the verdict may already say.
    if summary.apart != summary.inconclusive {
        warnings.extend(summary.apart.clone());
    }
    warnings.extend(idle_text(summary));
    // These loops of the test were ended by their `max` setting.
    warnings.extend(limited(loops_at_max(result)));

    // Problems of the load generator.
    warnings.extend(generator_text(&summary.generator));
    warnings.extend(summary.placement_warnings.iter().cloned());
    // These name the workers whose results differ clearly from the others.
    warnings.extend(summary.worker_warnings.iter().cloned());
    warnings.extend(limited(summary.steps.iter().filter_map(|step| unsent_text(result, step))));

    // Measurements that mislead, or are missing.
    warnings
        .extend(summary.connections.iter().flat_map(|connections| connections.warnings.clone()));
    warnings.extend(limited(fast_failure_texts(result).into_iter()));
    warnings.extend(unfinished_texts(result));
    if summary.late_requests > 0 {
        let requests = pluralize(summary.late_requests, "request");
        warnings.push(format!("workers reported {requests} too late to be counted"));
    }
    // Scrape problems say why metrics that the target itself publishes are missing.
    // Script warnings say what did not work as the script may expect.
    warnings.extend(summary.scrape_problems.iter().chain(&summary.script_warnings).cloned());

    // `plain` makes a text safe to print: the result has no control characters.
    warnings.iter().map(|warning| plain(warning)).collect()
}

/// Warnings about the load of a workflow. If the headline has one, its advice is usually enough.
fn load_texts(account: &AccountView, headline: &str) -> Vec<String> {
    let mut texts = Vec::new();
    for remark in account.remarks().into_iter().filter(|remark| remark.is_warning) {
        let problem = format!("{}: {}", remark.what, remark.why);
        // The headline does not name a test's only workflow.
        let unnamed = problem.replace(&format!("load of {} is", account.workflow), "load is");
        let is_in_headline = headline.contains(&problem) || headline.contains(&unnamed);

        // Advice about the cluster makes no sense after just the name of a workflow.
        let needs_cause = account
            .causes
            .iter()
            .any(|missing| missing.side == Side::Cluster && missing.text == remark.why);
        if !is_in_headline || needs_cause {
            texts.push(remark.to_string());
        } else if !remark.advice.is_empty() {
            texts.push(format!("{}: {}", account.workflow, remark.advice));
        }
    }
    texts
}

/// Keeps the first of several similar sentences about steps, and counts the others.
pub(super) fn limited(sentences: impl Iterator<Item = String>) -> Vec<String> {
    let mut sentences: Vec<String> = sentences.collect();
    // Replacing a single sentence with a count would save nothing.
    if sentences.len() > STEPS_MAX + 1 {
        let others = sentences.drain(STEPS_MAX..).count();
        sentences.push(format!("the same applies to {others} more steps"));
    }
    sentences
}

fn gap_text(gap: &GapView, load_started_ms: u64) -> String {
    let mut text = format!("gap at {}", moment(gap.from_ms, load_started_ms));
    // A handover has no length: VUs end one by one while the next worker starts them.
    if gap.from_ms < gap.to_ms {
        text += &format!(" for {}", duration(Duration::from_millis(gap.to_ms - gap.from_ms)));
    }

    let effect = match (gap.starts, gap.vu_seconds) {
        (0, 0.0) => "iterations delayed".to_owned(),
        (0, seconds) => format!("{seconds:.1} VU-seconds missing"),
        (starts, _) => format!("{} missing", pluralize(starts, "iteration")),
    };
    let cause = gap.cause.description().sentence;
    text += &format!(" in {} shard {}, {effect}: {cause}", gap.workflow, gap.shard);

    if !gap.worker.is_empty() {
        let is_about_datacenter =
            matches!(gap.cause, LoadCause::DatacenterLost | LoadCause::BestEffort);
        let role = if is_about_datacenter { "its worker " } else { "" };
        text += &format!(" ({role}{})", gap.worker);
    }
    if let Some(unreported_ms) = gap.unreported_ms {
        let time = duration(Duration::from_millis(unreported_ms));
        text += &format!("; the amount includes {time} before the gap whose metrics were lost");
    }
    text
}

fn idle_text(summary: &Summary) -> Option<String> {
    let idle = summary.totals.iterations_idle;
    (idle > 0).then(|| {
        let percentage = share(idle, summary.totals.iterations);
        format!("{percentage} of the iterations sent no request: conditions skipped all of them")
    })
}

fn generator_text(generator: &GeneratorView) -> Option<String> {
    match (&generator.reason, &generator.own_delays) {
        // Missing load has its own warning.
        (Some(_), _) if generator.reason == generator.missed => None,
        (Some(reason), _) => Some(format!("the load generator was a bottleneck: {reason}")),
        (None, Some(cause)) => {
            Some(format!("latencies include delays of the load generator: {cause}"))
        }
        (None, None) => None,
    }
}

fn unsent_text(result: &JobResult, step: &StepSummary) -> Option<String> {
    if step.totals.unsent == 0 {
        return None;
    }
    let requests = pluralize(step.totals.unsent, "request");
    let text = format!("{}: the generator could not send {requests}", step.name);

    let example = result.exchanges.iter().find(|example| {
        let planned = result.plan.steps.get(example.step.get());
        // A request that the target has refused has a cause.
        matches!(example.outcome, Outcome::Connect | Outcome::Protocol)
            && example.cause.is_empty()
            && planned.is_some_and(|planned| planned.name == step.name)
    });
    Some(match example {
        Some(example) => format!("{text}: {}", example.error),
        None => text,
    })
}

/// Latencies include failed requests, so quick errors can make a step look fast.
fn fast_failure_texts(result: &JobResult) -> Vec<String> {
    let mut texts = Vec::new();
    if result.summary.totals.failed == 0 {
        return texts;
    }

    let (_, from_ms) = result.summary.after_warmup.as_ref().map_or((0, 0), |after| after.during_ms);
    let measured = PeriodStats::of(PeriodStats::between(&result.series, from_ms, u64::MAX));
    for (index, part, step) in measured.stats.steps_and_parts() {
        let median = step.success_latency().percentile(50.0);
        if median > step.latency.percentile(50.0) * 2 + NOTICEABLE_LATENCY {
            let name = result.plan.names().step_or_part(index, part);
            let median = duration(median);
            texts.push(format!(
                "{name}: quick failures lower its latency; successful requests had a p50 of \
                 {median}"
            ));
        }
    }
    texts
}

/// Warnings about work that was still running when the load ended, and those of thresholds.
fn unfinished_texts(JobResult { summary, .. }: &JobResult) -> Vec<String> {
    let totals = &summary.totals;
    let mut texts = Vec::new();
    if totals.iterations == 0 && totals.iterations_cut > 0 {
        texts.push("no iteration finished: the end of the test interrupted all of them".to_owned());
    }

    texts.extend(limited(summary.steps.iter().filter_map(unanswered_text)));
    for threshold in &summary.thresholds {
        if let Some(warning) = &threshold.warning {
            texts.push(format!("`{}`: {warning}", threshold.label()));
        }
    }
    texts
}

fn unanswered_text(StepSummary { name, totals, .. }: &StepSummary) -> Option<String> {
    if totals.unanswered > 0 {
        let requests = pluralize(totals.unanswered, "request");
        let percentage = share(totals.unanswered, totals.requests);
        return Some(format!("{name}: {requests} ({percentage}) unanswered when the load ended"));
    }
    (totals.requests > 0 && totals.ended() == 0)
        .then(|| format!("no request of {name} ended in time"))
}
