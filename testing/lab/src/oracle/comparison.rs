//! Checks the comparison of two runs, whose targets are equal or differ by far more than chance.

use super::outputs::Evidence;
use super::review::{Review, Rule};

const REGRESSION: Rule = Rule::strict("comparison: a regression does not pass");
const EQUAL: Rule = Rule::statistical("comparison: an equal build passes", 5);

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, summary, .. } = evidence;
    let comparison = summary.comparison.as_ref();
    let passes = comparison.map(|outcome| !outcome.is_worse && outcome.inconclusive.is_none());

    let is_equal = case.baseline.as_ref() == Some(&case.target);
    let rule = if is_equal { EQUAL } else { REGRESSION };
    review.expect(rule, passes == Some(is_equal), || format!("{comparison:?}"));
}
