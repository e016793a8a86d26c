//! How many cores a load gets at its start, and how many it asks for once they are near their limit.

use std::time::Duration;

use hyperscale_plan::{LoadKind, Need, Plan, Slice, Workflow};
use hyperscale_wire::Strained;

/// A job that needs at most these thousandths of a core may share one with other jobs.
const SMALL_MAX: u32 = 125;
/// What any load counts for on a shared core, which limits their number.
const PORTION_MIN: u32 = 25;

/// Cores must be near their limit for this long before their load moves.
const STRAINED_FOR: Duration = Duration::from_secs(2);
/// A load that ends within this time stays where it is.
const LEFT_MIN: Duration = Duration::from_secs(5);
/// What a move takes besides the end of running iterations.
const MOVE_TAKES: Duration = Duration::from_millis(500);
/// How busy cores are meant to be after a move, in percent.
const BUSY_AFTER: u64 = 60;
const GROWTH_MAX: u32 = 8;

/// How many cores a job gets that does not ask for a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Sizing {
    /// As many as its load needs, and more once they are near their limit.
    #[default]
    Need,
    /// All that are free when it starts, which it keeps.
    All,
}

fn useful(workflow: &Workflow, slice: &Slice) -> u32 {
    u32::try_from(workflow.load.cores_max(slice)).unwrap_or(u32::MAX)
}

/// The cores that a slice of a workflow needs to start, and those that it takes if `free` are free. A
/// guess takes at most half of them.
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

/// What a workflow of a small job counts for on a shared core.
pub(crate) fn portion(workflow: &Workflow, slice: &Slice) -> u32 {
    Need::of(workflow, slice).least.max(PORTION_MIN)
}

/// Whether a part may share a core with other jobs. One that asks for cores or workers has its own.
pub(crate) fn is_small(plan: &Plan, slice: &Slice) -> bool {
    let all = plan.workflows.iter();
    let need = all.clone().map(|it| Need::of(it, slice).least).fold(0, u32::saturating_add);
    let asks = plan.run.cores.or(plan.run.workers).or(all.clone().find_map(|it| it.cores));
    need <= SMALL_MAX && asks.is_none()
}

/// A running attempt whose cores are near their limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StrainFacts {
    pub(crate) strain: Strained,
    pub(crate) kind: LoadKind,
    pub(crate) cores: u32,
    /// More cores than this would have no VU.
    pub(crate) useful: u32,
    /// Whether other attempts run on the same cores.
    pub(crate) is_crowded: bool,
    /// The rest of its load's time.
    pub(crate) left: Duration,
    pub(crate) graceful_stop: Duration,
}

/// The cores of its own that its load shall move to; `None` if moving costs more than it gains.
pub(crate) fn cores_after_move(facts: &StrainFacts) -> Option<u32> {
    let millis = |ms: u32| Duration::from_millis(ms.into());
    let iteration = millis(facts.strain.iteration_ms?);
    let is_cheap = match facts.kind {
        LoadKind::Arrivals => iteration <= facts.graceful_stop,
        // Its VUs stand still until the last has ended its iteration: at most 5 % of the rest.
        LoadKind::Looping => {
            iteration * 3 <= facts.graceful_stop && (iteration + MOVE_TAKES) * 20 <= facts.left
        }
        LoadKind::Iterations => false,
    };
    let is_lasting = millis(facts.strain.for_ms) >= STRAINED_FOR && facts.left >= LEFT_MIN;
    let demand = u64::from(facts.cores) * u64::from(facts.strain.demand.max(100));
    // Beside others, nobody knows how much of the strain is its own.
    let wanted = demand.div_ceil(if facts.is_crowded { 100 } else { BUSY_AFTER });
    let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
    let wanted = wanted.min(facts.cores.saturating_mul(GROWTH_MAX)).min(facts.useful);
    (is_cheap && is_lasting && (facts.is_crowded || wanted > facts.cores)).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_moves_only_if_that_is_cheap_and_helps() {
        let strain = Strained { for_ms: 2_000, demand: 100, iteration_ms: Some(100) };
        let secs = Duration::from_secs;
        let rate = StrainFacts {
            strain,
            kind: LoadKind::Arrivals,
            cores: 2,
            useful: 100,
            is_crowded: false,
            left: secs(60),
            graceful_stop: secs(30),
        };
        let vus = StrainFacts { kind: LoadKind::Looping, ..rate };
        let with = |strain| StrainFacts { strain, ..rate };
        let slow = Strained { iteration_ms: Some(5_000), ..strain };
        let table = [
            (rate, Some(4)),
            (vus, Some(4)),
            (with(Strained { demand: 250, ..strain }), Some(9)),
            (with(Strained { demand: 9_000, ..strain }), Some(16)),
            (with(slow), Some(4)),
            (StrainFacts { useful: 3, ..rate }, Some(3)),
            (StrainFacts { is_crowded: true, ..rate }, Some(2)),
            (StrainFacts { useful: 2, ..rate }, None),
            (StrainFacts { strain: slow, ..vus }, None),
            (StrainFacts { strain: slow, graceful_stop: secs(4), ..rate }, None),
            (StrainFacts { left: secs(4), ..rate }, None),
            (StrainFacts { kind: LoadKind::Iterations, ..rate }, None),
            (with(Strained { for_ms: 1_999, ..strain }), None),
            (with(Strained { iteration_ms: None, ..strain }), None),
        ];

        for (facts, cores) in table {
            assert_eq!(cores_after_move(&facts), cores, "{facts:?}");
        }
    }
}
