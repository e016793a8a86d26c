//! The rules that give a script the load and the metrics that k6 would give it.

use hyperscale_plan::{Policies, TimeBase};
use hyperscale_script::Dialect;

pub(crate) fn script_policies(dialect: Dialect) -> Policies {
    Policies {
        fails_only_by_thresholds: dialect == Dialect::K6,
        tolerates_generator_pauses: dialect == Dialect::K6,
        time_base: TimeBase::WholeTest,
        records_own_metrics: true,
        once_is_lifecycle: true,
        ..Policies::default()
    }
}
