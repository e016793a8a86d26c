//! The one oracle. It states guarantees of the manual, and may be loosened only together with them.
//!
//! It reads the case, the target's log, and the outputs of the run. It uses no type of the product,
//! and parses no sentence. A log differs from what a client sees by delays of scheduling, so most
//! values in it are a [`Span`](span::Span), and most facts are either sure or only possible.

mod account;
mod answers;
mod comparison;
mod defaults;
mod errors;
mod failover;
mod findings;
mod gaps;
mod holes;
mod latencies;
mod limit;
mod outputs;
mod probe;
mod requests;
mod review;
mod samples;
mod span;
mod stages;
mod thresholds;
mod timeline;
mod totals;
mod true_limit;
mod verdict;
mod waits;

use self::outputs::Evidence;
pub use self::review::{Check, Review, Rule};
use crate::case::{Case, Subject};
use crate::observation::Observation;

const OUTPUTS: Rule = Rule::strict("run: the outputs have the documented form");
const COMPLETED: Rule = Rule::strict("run: the job completes, and reaches the target");
const ACTIONS: Rule = Rule::strict("run: all commands and faults have happened");

/// Compares the outputs of a run with the target's log.
#[must_use]
pub fn review(case: &Case, observation: &Observation) -> Review {
    let mut review = Review::default();
    let evidence = match Evidence::read(case, observation) {
        Ok(evidence) => evidence,
        Err(error) => {
            review.expect(OUTPUTS, false, || error.to_string());
            return review;
        }
    };

    let Evidence { log, summary, .. } = &evidence;
    let has_run = summary.status == "completed" && log.load().next().is_some();
    review.expect(COMPLETED, has_run, || format!("it is {}: {:?}", summary.status, summary.cause));
    review.expect_equal(ACTIONS, "actions", log.performed.len(), case.actions.len());
    if review.violations().next().is_some() {
        return review;
    }

    verdict::check_outputs_agree(&evidence, &mut review);
    account::check_sums(&evidence, &mut review);
    for subject in &case.subjects {
        let check = match subject {
            Subject::Verdict => verdict::check,
            Subject::Defaults => defaults::check,
            Subject::Waits => verdict::check_stall,
            Subject::Probe => probe::check,
            Subject::Errors => errors::check,
            Subject::Latencies => latencies::check,
            Subject::Timeline => timeline::check,
            Subject::Failover => failover::check,
            Subject::Stages => stages::check,
            Subject::Limit => limit::check,
            Subject::Findings => findings::check,
            Subject::Answers => answers::check,
            Subject::Comparison => comparison::check,
        };
        check(&evidence, &mut review);
    }
    review
}
