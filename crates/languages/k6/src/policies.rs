//! The rules that give a script the verdict and the metrics that k6 would give it.

use hyperscale_plan::{Policies, TimeBase};
use hyperscale_script::Dialect;

pub(crate) fn script_policies(dialect: Dialect) -> Policies {
    Policies {
        passes_without_data: true,
        ignores_unanswered: true,
        fails_only_by_thresholds: true,
        // k6 leaves these limits to thresholds on `dropped_iterations` and `http_req_failed`.
        excuses_generator_limits: true,
        tolerates_generator_pauses: dialect == Dialect::K6,
        time_base: TimeBase::WholeTest,
        records_own_metrics: true,
        prints_own_summary: true,
        once_is_lifecycle: true,
        ..Policies::default()
    }
}
