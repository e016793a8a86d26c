//! Computes the number of cores for a load: at its start, and once its cores are near their limit.

use std::time::Duration;

use hyperscale_plan::{LoadKind, Need, Plan, Slice, Workflow};
use hyperscale_wire::Saturation;

/// A job that needs at most these thousandths of a core may share one with other jobs.
const SMALL_MAX: u32 = 125;
/// Minimum thousandths that a load counts for on a shared core, which limits the loads per core.
const PORTION_MIN: u32 = 25;

/// Cores must be near their limit for this long before their load moves.
const SATURATED_FOR: Duration = Duration::from_secs(2);
/// A load that ends within this time stays where it is.
const LEFT_MIN: Duration = Duration::from_secs(5);
/// Duration of a move, excluding the wait for running iterations.
const MOVE_TAKES: Duration = Duration::from_millis(500);
/// Target utilization after a move, in percent.
const BUSY_AFTER: u64 = 60;
const GROWTH_MAX: u32 = 8;

/// Core allocation for a job that does not request a number of cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Sizing {
    /// As many cores as its load needs, and more once they are near their limit.
    #[default]
    Need,
    /// All cores that are free when it starts.
    All,
}

fn useful(workflow: &Workflow, slice: &Slice) -> u32 {
    u32::try_from(workflow.load.cores_max(slice)).unwrap_or(u32::MAX)
}

/// The minimum cores for a slice of a workflow, and the number that it takes if `free` are free. An
/// uncertain estimate takes at most half of the free cores.
pub(crate) fn cores_at_start(workflow: &Workflow, slice: &Slice, free: u32) -> (u32, u32) {
    let (needed, wanted) = match (workflow.cores, Need::of(workflow, slice)) {
        (Some(cores), _) => (cores, cores),
        (None, Need { most, is_known: true, .. }) => (most.div_ceil(1_000), most.div_ceil(1_000)),
        (None, Need { least, most, .. }) => {
            let least = least.div_ceil(1_000);
            (least, most.div_ceil(1_000).min(free / 2).max(least))
        }
    };
    let within = |cores: u32| cores.max(1).min(useful(workflow, slice));
    (within(needed), within(wanted))
}

/// Thousandths of a shared core that a workflow of a small job counts for.
pub(crate) fn portion(workflow: &Workflow, slice: &Slice) -> u32 {
    Need::of(workflow, slice).least.max(PORTION_MIN)
}

/// Whether a part may share a core with other jobs. One that requests cores or workers never does.
pub(crate) fn is_small(plan: &Plan, slice: &Slice) -> bool {
    let all = plan.workflows.iter();
    let need = all.clone().map(|it| Need::of(it, slice).least).fold(0, u32::saturating_add);
    let asks = plan.run.cores.or(plan.run.workers).or(all.clone().find_map(|it| it.cores));
    need <= SMALL_MAX && asks.is_none()
}

/// A running attempt whose cores are near their limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SaturatedAttempt {
    pub(crate) strain: Saturation,
    pub(crate) kind: LoadKind,
    pub(crate) cores: u32,
    /// More cores than this would have no VU.
    pub(crate) useful: u32,
    /// Whether other attempts run on the same cores.
    pub(crate) shares_cores: bool,
    /// Remaining duration of the load.
    pub(crate) left: Duration,
    pub(crate) graceful_stop: Duration,
}

/// The number of dedicated cores to move the load to; `None` if moving costs more than it gains.
pub(crate) fn cores_after_move(facts: &SaturatedAttempt) -> Option<u32> {
    let millis = |ms: u32| Duration::from_millis(ms.into());
    let iteration = millis(facts.strain.iteration_ms?);
    let is_cheap = match facts.kind {
        LoadKind::Arrivals => iteration <= facts.graceful_stop,
        // Its VUs wait for the last iteration to end. Allow at most 5 % of the remaining time.
        LoadKind::Looping => {
            iteration * 3 <= facts.graceful_stop && (iteration + MOVE_TAKES) * 20 <= facts.left
        }
        LoadKind::Iterations => false,
    };
    let is_lasting = millis(facts.strain.for_ms) >= SATURATED_FOR && facts.left >= LEFT_MIN;
    let demand = u64::from(facts.cores) * u64::from(facts.strain.demand.max(100));
    // On shared cores, this attempt's share of the strain is unknown.
    let wanted = demand.div_ceil(if facts.shares_cores { 100 } else { BUSY_AFTER });
    let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
    let wanted = wanted.min(facts.cores.saturating_mul(GROWTH_MAX)).min(facts.useful);
    (is_cheap && is_lasting && (facts.shares_cores || wanted > facts.cores)).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_moves_only_if_that_is_cheap_and_helps() {
        let strain = Saturation { for_ms: 2_000, demand: 100, iteration_ms: Some(100) };
        let secs = Duration::from_secs;
        let rate = SaturatedAttempt {
            strain,
            kind: LoadKind::Arrivals,
            cores: 2,
            useful: 100,
            shares_cores: false,
            left: secs(60),
            graceful_stop: secs(30),
        };
        let vus = SaturatedAttempt { kind: LoadKind::Looping, ..rate };
        let with = |strain| SaturatedAttempt { strain, ..rate };
        let slow = Saturation { iteration_ms: Some(5_000), ..strain };
        let table = [
            (rate, Some(4)),
            (vus, Some(4)),
            (with(Saturation { demand: 250, ..strain }), Some(9)),
            (with(Saturation { demand: 9_000, ..strain }), Some(16)),
            (with(slow), Some(4)),
            (SaturatedAttempt { useful: 3, ..rate }, Some(3)),
            (SaturatedAttempt { shares_cores: true, ..rate }, Some(2)),
            (SaturatedAttempt { useful: 2, ..rate }, None),
            (SaturatedAttempt { strain: slow, ..vus }, None),
            (SaturatedAttempt { strain: slow, graceful_stop: secs(4), ..rate }, None),
            (SaturatedAttempt { left: secs(4), ..rate }, None),
            (SaturatedAttempt { kind: LoadKind::Iterations, ..rate }, None),
            (with(Saturation { for_ms: 1_999, ..strain }), None),
            (with(Saturation { iteration_ms: None, ..strain }), None),
        ];

        for (facts, cores) in table {
            assert_eq!(cores_after_move(&facts), cores, "{facts:?}");
        }
    }
}
