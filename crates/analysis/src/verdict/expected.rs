//! Failures that a k6 script expects. Its checks do not change the outcome of a request, so only their
//! names can show that.

use std::collections::BTreeMap;

use hyperscale_metrics::{BuiltIn, SparseHistogram, Stats, StepStats, Values};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;

/// The name of a check on a redirect has one of these, apart from spaces and punctuation.
const TO_LOGIN_PAGE: [&str; 4] = ["tologin", "tothelogin", "tosignin", "tothesignin"];

/// The kinds of failures that a check names. That check has always passed, and at least once for each
/// such failure.
#[derive(Debug, Default)]
pub(crate) struct ExpectedFailures {
    statuses: Vec<u16>,
    has_login_pages: bool,
}

impl ExpectedFailures {
    pub(crate) fn of(plan: &Plan, stats: &Stats<SparseHistogram>) -> Self {
        if !plan.policies.records_own_metrics {
            return Self::default();
        }

        let mut responses = BTreeMap::<u16, u64>::new();
        for (status, count) in stats.steps.iter().flat_map(|(_, step)| &step.statuses) {
            *responses.entry(*status).or_default() += count;
        }
        responses.retain(|status, count| {
            let is_named = |name: &str| {
                name.split(|c: char| !c.is_alphanumeric()).any(|word| word == status.to_string())
            };
            *status >= 400 && passes(stats, is_named) >= *count
        });

        let is_about_redirect = |name: &str| {
            let letters = name.to_lowercase().replace(|c: char| !c.is_alphabetic(), "");
            TO_LOGIN_PAGE.iter().any(|words| letters.contains(words))
        };
        Self {
            statuses: responses.into_keys().collect(),
            has_login_pages: passes(stats, is_about_redirect)
                >= stats.outcomes()[Outcome::CheckFailed],
        }
    }

    /// The number of a step's failed requests that are expected.
    pub(super) fn count_in(&self, step: &StepStats<SparseHistogram>) -> u64 {
        let named = step.statuses.iter().filter(|(status, _)| self.statuses.contains(status));
        // Nothing else has this outcome in a script.
        let login_pages =
            if self.has_login_pages { step.outcomes[Outcome::CheckFailed] } else { 0 };
        (named.map(|(_, count)| count).sum::<u64>() + login_pages).min(step.outcomes.failed())
    }
}

/// How often the checks with some names have passed, or 0 if any of them has failed.
fn passes(stats: &Stats<SparseHistogram>, is_selected: impl Fn(&str) -> bool) -> u64 {
    let checks = stats.series.iter().filter(|(key, _)| {
        key.metric == BuiltIn::Checks.definition().name
            && key.tags.get("check").is_some_and(&is_selected)
    });
    let counts = checks.map(|(_, values)| match *values {
        Values::Rate { hits, total } => (hits == total).then_some(hits),
        _ => None,
    });
    counts.sum::<Option<u64>>().unwrap_or(0)
}
