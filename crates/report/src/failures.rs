//! The lines of a summary that say what failed.

use std::fmt::Write as _;

use hyperscale_metrics::Exchange;
use hyperscale_model::Outcome;

use crate::{JobResult, count, plain, share, shortened};

/// Maximum number of lines about failures.
const FAILURES_SHOWN: usize = 10;

/// Failures by step and outcome, the most frequent first, with an example each.
pub(crate) fn write_failures(text: &mut String, result: &JobResult) -> std::fmt::Result {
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
    for &(failed, step, outcome) in failures.iter().take(FAILURES_SHOWN) {
        let is_example = |exchange: &&Exchange| {
            let known = result.plan.steps.get(exchange.step.get());
            exchange.outcome == outcome && known.is_some_and(|known| known.name == step.name)
        };
        let example =
            result.exchanges.iter().find(is_example).map_or_else(String::new, |exchange| {
                // Without an error, the status line tells.
                let error = match exchange.error.as_str() {
                    "" => exchange.answer.lines().next().unwrap_or_default(),
                    error => error,
                };
                format!(": {}", plain(error))
            });
        let (name, part) = (plain(&step.name), share(failed, step.totals.requests));
        let line = format!("{name}: {} {} ({part}){example}", outcome.as_str(), count(failed));
        writeln!(text, " ✗ {}", shortened(&line, 157))?;
    }
    if failures.len() > FAILURES_SHOWN {
        let kinds = if failures.len() == FAILURES_SHOWN + 1 { "kind" } else { "kinds" };
        writeln!(text, " ✗ {} other {kinds} of failure", failures.len() - FAILURES_SHOWN)?;
    }
    Ok(())
}
