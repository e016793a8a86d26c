//! The lines of a summary that say what failed.

use crate::terminal::Screen;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use hyperscale_metrics::{Exchange, FlowMetric, Values};
use hyperscale_model::Outcome;

use hyperscale_results::{JobResult, count, plain, pluralize, share, shortened};

/// Maximum number of lines about failures.
const FAILURES_SHOWN: usize = 10;

/// Failures by step and outcome, the most frequent first, with an example each.
pub(crate) fn write_failures(text: &mut Screen, result: &JobResult) -> std::fmt::Result {
    let mut failures = Vec::new();
    for step in &result.summary.steps {
        for outcome in Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure()) {
            let failed = step.totals.outcomes.get(outcome.as_str()).copied().unwrap_or(0);
            if failed > 0 {
                failures.push((failed, step, outcome));
            }
        }
    }
    failures.sort_by_key(|(failed, ..)| std::cmp::Reverse(*failed));
    let example = |step: &hyperscale_results::StepSummary, outcome| {
        let is_example = |exchange: &&Exchange| {
            let known = result.plan.steps.get(exchange.step.get());
            exchange.outcome == outcome && known.is_some_and(|known| known.name == step.name)
        };
        result.exchanges.iter().find(is_example).map_or_else(String::new, |exchange| {
            // Without an error, the response's status line explains the failure.
            let error = match exchange.error.as_str() {
                "" => exchange.answer.lines().next().unwrap_or_default(),
                error => error,
            };
            format!(": {}", plain(error))
        })
    };
    for &(failed, step, outcome) in failures.iter().take(FAILURES_SHOWN) {
        let example = example(step, outcome);
        let (name, part) = (plain(&step.name), share(failed, step.totals.ended()));
        let line = format!("{name}: {} {} ({part}){example}", outcome.as_str(), count(failed));
        writeln!(text, " ✗ {}", shortened(&line, 157))?;
    }
    if failures.len() > FAILURES_SHOWN {
        let kinds = if failures.len() == FAILURES_SHOWN + 1 { "kind" } else { "kinds" };
        writeln!(text, " ✗ {} other {kinds} of failure", failures.len() - FAILURES_SHOWN)?;
    }
    for step in result.summary.steps.iter().filter(|it| it.totals.unsent > 0).take(FAILURES_SHOWN) {
        let (unsent, why) =
            (pluralize(step.totals.unsent, "request"), example(step, Outcome::Connect));
        let line = format!("{}: the generator could not send {unsent}{why}", plain(&step.name));
        text.warn(shortened(&line, 157))?;
    }
    for (sign, line) in flow_lines(result) {
        match shortened(&line, 157) {
            line if sign == '!' => text.warn(line)?,
            line => writeln!(text, " {sign} {line}")?,
        }
    }
    Ok(())
}

/// Failed iterations by reason, and loops that reached their maximum: a sign and a sentence for
/// each.
#[must_use]
pub fn flow_lines(result: &JobResult) -> Vec<(char, String)> {
    let mut lines = Vec::new();
    for (metric, sign) in [(FlowMetric::IterationFailures, '✗'), (FlowMetric::LoopsAtMax, '!')] {
        let counts = counts_of(result, metric);
        for ((workflow, name), times) in counts.iter().take(FAILURES_SHOWN) {
            let line = match metric {
                FlowMetric::LoopsAtMax => {
                    format!(
                        "{workflow}: `{name}` stopped at its `max`, {}",
                        pluralize(*times, "time")
                    )
                }
                _ => format!("{workflow}: {} failed: {name}", pluralize(*times, "iteration")),
            };
            lines.push((sign, plain(&line)));
        }
        if let Some(more @ 1..) = counts.len().checked_sub(FAILURES_SHOWN) {
            lines.push((sign, format!("{more} more in the metric `{}`", metric.name())));
        }
    }
    lines
}

/// The sums of a counter by workflow and by its own tag, the largest first.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "they are counts")]
fn counts_of(result: &JobResult, metric: FlowMetric) -> Vec<((&str, &str), u64)> {
    if !result.plan.records(metric) {
        return Vec::new();
    }
    let mut counts = BTreeMap::new();
    for (key, values) in result.series.iter().flat_map(|point| &point.stats.series) {
        if let (true, Values::Counter(sum)) = (key.metric == metric.name(), values) {
            let tag =
                |name: Option<&str>| name.and_then(|name| key.tags.get(name)).unwrap_or("others");
            *counts.entry((tag(Some("workflow")), tag(metric.tag()))).or_default() +=
                sum.get() as u64;
        }
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, times)| std::cmp::Reverse(*times));
    counts
}
