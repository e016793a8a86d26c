//! The planned and the actual load add up, in every run.

use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::span::Span;

const SUM: Rule = Rule::strict("account: the planned load is done, interrupted, or missing");
const CAUSES: Rule = Rule::strict("account: all missing load has a cause");

/// Amounts have three decimals.
pub(super) const ROUNDING: f64 = 2e-3;

pub(super) fn check_sums(evidence: &Evidence<'_>, review: &mut Review) {
    for account in &evidence.summary.account {
        let name = &account.workflow;
        let sum = account.done + account.cut + account.missing;
        review.expect_within(SUM, name, sum, Span::at(account.planned).widened(ROUNDING));

        let all: f64 = account.causes.iter().map(|loss| loss.amount).sum();
        let explained = all - account.missing_by("unexplained");
        review.expect_within(CAUSES, name, explained, Span::at(account.missing).widened(ROUNDING));
    }
}
