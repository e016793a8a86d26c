//! Finds the policies of a plan, even if its release did not state them.
//!
//! *Policies* are the rules for running, evaluating, and reporting a test that differ between test
//! languages. They make a k6 script or a locustfile behave as it does in its own tool. The defaults
//! apply to YAML tests.

use crate::ir::Plan;
use crate::policies::{CoreSpread, Policies, TimeBase};
use crate::runtime_name::RuntimeName;

impl Plan {
    /// Returns the policies that the compiler has stated, or those that an earlier release implied.
    #[must_use]
    pub fn policies(&self) -> Policies {
        self.stated_policies.unwrap_or_else(|| implied_policies(self))
    }
}

/// Releases up to 0.2.0 stated no policies, and their gates drop the field from the plans that they
/// accept. These values describe what those releases did, so they must not follow the compilers.
fn implied_policies(plan: &Plan) -> Policies {
    if plan.uses_runtime(RuntimeName::K6) {
        Policies {
            passes_without_data: true,
            ignores_unanswered: true,
            fails_only_by_thresholds: true,
            excuses_generator_limits: true,
            time_base: TimeBase::WholeTest,
            records_own_metrics: true,
            prints_own_summary: true,
            once_is_lifecycle: true,
            ..Policies::default()
        }
    } else if plan.uses_runtime(RuntimeName::Locust) {
        Policies {
            time_base: TimeBase::UntilLastVu,
            core_spread: CoreSpread::SameMixOnEachCore,
            names_requests_at_run_time: true,
            has_external_requests: true,
            iterations_are_tasks: true,
            ..Policies::default()
        }
    } else {
        Policies::default()
    }
}
