//! Computes the number of cores for a load: at its start, and once its cores are near their limit.

use std::time::Duration;

use hyperscale_plan::{CoreEstimate, Load, LoadKind, Plan, ScaleLevel, Slice, Workflow};
use hyperscale_wire::Saturation;

/// Estimates and portions of shared cores count in thousandths of a core.
pub(crate) const WHOLE_CORE: u32 = 1_000;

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
/// One move multiplies the cores of a load by at most this factor.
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

/// The number of cores with which a slice of a workflow starts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InitialCores {
    /// The lower estimate, which does not depend on the free cores.
    pub(crate) needed: u32,
    /// The number to take, including headroom.
    pub(crate) wanted: u32,
}

/// The most cores that a slice of a load can use. Any further core would have no VU.
pub(crate) fn useful_cores(workflow: &Workflow, slice: &Slice) -> u32 {
    u32::try_from(workflow.cores_max(slice)).unwrap_or(u32::MAX)
}

/// The most cores on which a slice has VUs, unless a director sends another command.
pub(crate) fn cores_with_vus(load: &Load, slice: &Slice, level: Option<ScaleLevel>) -> u32 {
    let cores = match level.and_then(ScaleLevel::directed_vus) {
        Some(vus) => slice.count(vus.into()),
        None => load.cores_max(slice),
    };
    u32::try_from(cores).unwrap_or(u32::MAX)
}

/// Limits the initial cores of a directed job that may never get a command, so that it keeps no
/// idle cores from other jobs. `None` for other jobs, and if the test sets its cores.
pub(crate) fn limit_before_commands(plan: &Plan, slice: &Slice) -> Option<u32> {
    if !plan.is_directed() || plan.policies.needs_director || plan.run.cores.is_some() {
        return None;
    }

    let loads = plan.workflows.iter().map(|workflow| &workflow.load);
    let planned = loads
        .filter(|load| !matches!(load, Load::ExternallyControlled { vus: 0, .. }))
        .map(|load| cores_with_vus(load, slice, None))
        .reduce(u32::saturating_add)?;
    Some(planned.max(plan.run.workers.unwrap_or(1)))
}

/// Sizes a slice of a workflow in a datacenter that has `free` free cores.
pub(crate) fn cores_at_start(
    plan: &Plan,
    workflow: &Workflow,
    slice: &Slice,
    free: u32,
) -> InitialCores {
    let estimate = CoreEstimate::of(workflow, slice);
    let least = estimate.least.saturating_mul(plan.build_count()).div_ceil(WHOLE_CORE);
    let most = estimate.most.saturating_mul(plan.build_count()).div_ceil(WHOLE_CORE);

    let cores = match workflow.cores {
        Some(requested) => InitialCores { needed: requested, wanted: requested },
        None if estimate.is_known => InitialCores { needed: most, wanted: most },
        // The headroom for an uncertain estimate takes at most half of the free cores.
        None => InitialCores { needed: least, wanted: most.min(free / 2).max(least) },
    };

    let useful = useful_cores(workflow, slice);
    InitialCores {
        needed: cores.needed.max(1).min(useful),
        wanted: cores.wanted.max(1).min(useful),
    }
}

/// Thousandths of a shared core that a workflow of a small job counts for.
pub(crate) fn portion(workflow: &Workflow, slice: &Slice) -> u32 {
    CoreEstimate::of(workflow, slice).least.max(PORTION_MIN)
}

/// Whether the plan states the pace and all requests of each load.
pub(crate) fn is_predictable(plan: &Plan) -> bool {
    let mut loads =
        plan.workflows.iter().filter(|workflow| !matches!(workflow.load, Load::Once { .. }));
    loads.all(|workflow| CoreEstimate::of(workflow, &Slice::whole()).is_known)
}

/// Whether a part may share a core with other jobs. One that requests cores or workers never does,
/// and neither does one that compares two builds.
pub(crate) fn is_small(plan: &Plan, slice: &Slice) -> bool {
    let estimate = plan
        .workflows
        .iter()
        .map(|workflow| CoreEstimate::of(workflow, slice).least)
        .fold(0, u32::saturating_add);
    let has_explicit_size = plan.run.cores.is_some()
        || plan.run.workers.is_some()
        || plan.workflows.iter().any(|workflow| workflow.cores.is_some());

    // The plan of a job that needs a director says little about its peak.
    estimate <= SMALL_MAX
        && !has_explicit_size
        && !plan.policies.needs_director
        && plan.pairing().is_none()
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
pub(crate) fn cores_after_move(attempt: &SaturatedAttempt) -> Option<u32> {
    let saturated_for = Duration::from_millis(attempt.strain.for_ms.into());
    let is_lasting = saturated_for >= SATURATED_FOR && attempt.left >= LEFT_MIN;
    if !is_lasting || !is_cheap_to_move(attempt) {
        return None;
    }

    // `demand` is the iterations that were due, in percent of those that started. On shared cores,
    // this attempt's part in the saturation is unknown, so it gets no headroom.
    let demand_percent = u64::from(attempt.cores) * u64::from(attempt.strain.demand.max(100));
    let target_percent = if attempt.shares_cores { 100 } else { BUSY_AFTER };
    let wanted = u32::try_from(demand_percent.div_ceil(target_percent)).unwrap_or(u32::MAX);
    let wanted = wanted.min(attempt.cores.saturating_mul(GROWTH_MAX)).min(attempt.useful);

    let move_helps = attempt.shares_cores || wanted > attempt.cores;
    move_helps.then_some(wanted)
}

/// Whether the running iterations can finish within the graceful stop, and little load is missed.
fn is_cheap_to_move(attempt: &SaturatedAttempt) -> bool {
    let Some(iteration_ms) = attempt.strain.iteration_ms else { return false };
    let mean_iteration = Duration::from_millis(iteration_ms.into());

    match attempt.kind {
        LoadKind::Arrivals => mean_iteration <= attempt.graceful_stop,
        LoadKind::Looping => {
            // All VUs wait for the last iteration to end. Allow at most 5 % of the remaining time.
            let interruption = mean_iteration + MOVE_TAKES;
            let slow_iteration = mean_iteration * 3;
            slow_iteration <= attempt.graceful_stop && interruption * 20 <= attempt.left
        }
        LoadKind::Iterations => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cores_with_vus_follow_the_plan_and_then_the_last_command() {
        let load = Load::ConstantVus { vus: 2, duration: Duration::from_secs(60) };
        let half = &Slice::whole().split_evenly(2)[0];
        let levels = [None, Some(ScaleLevel::Directed(10)), Some(ScaleLevel::Directed(0))];

        let cores = levels.map(|level| cores_with_vus(&load, half, level));

        assert_eq!(cores, [1, 5, 0]);
    }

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
