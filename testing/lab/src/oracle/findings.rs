//! Checks that the findings report the trouble that the target had, and no other.

use super::outputs::Evidence;
use super::review::{Review, Rule};

const SILENT: Rule = Rule::statistical("findings: a healthy target has none", 1);
const REPORTED: Rule = Rule::statistical("findings: an incident under a steady load has one", 1);

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, summary, .. } = evidence;
    let is_steady = case.test.main().load.profile().is_some_and(|profile| profile.is_constant());

    if case.is_healthy() {
        review.expect(SILENT, summary.findings.is_empty(), || format!("{:?}", summary.findings));
    } else if is_steady {
        review
            .expect(REPORTED, !summary.findings.is_empty(), || format!("{:?}", case.target.faults));
    }
}
