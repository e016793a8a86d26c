//! The choices that a runtime makes for the engine.

use std::time::Duration;

use hyperscale_plan::{LoadKind, Plan, Slice, Workflow};

use crate::work::Work;

/// A busy host can suspend a process for this long. Catching up on a longer pause would replace
/// much of the planned load with one burst.
const SHORT_PAUSE_MAX: Duration = Duration::from_secs(3);

/// Returns the longest pause of the generator that a test does not count as missing load.
pub(crate) fn tolerated_pause(plan: &Plan) -> Duration {
    if plan.policies.tolerates_generator_pauses { SHORT_PAUSE_MAX } else { Duration::ZERO }
}

/// Engine options that depend on the language of a workflow. The default suits test files.
#[derive(Debug, Clone, Copy, Default)]
pub struct Policy {
    /// An arrival rate uses fewer cores rather than have fewer VUs than this on each: a core cannot
    /// use the VUs that are idle on another.
    pub arrival_vus_per_core_min: Option<u64>,
    /// All cores take iteration numbers from one counter, so that the numbers have no gaps.
    pub shares_iterations: bool,
    /// A VU that a ramp removes keeps its state and its sessions until it comes back. The
    /// idle connections of every VU stay open until the load ends.
    pub keeps_removed_vus: bool,
    /// The VUs run in an external process, and send through a [`DeferredRequest`](crate::DeferredRequest).
    /// That process also decides whether the proxy variables apply.
    pub has_external_vus: bool,
    /// Each VU sends from one of the test's local addresses, instead of using them all in turn.
    pub keeps_local_address: bool,
    /// The engine adds no samples of iterations, or of requests without a response.
    pub records_own_samples: bool,
    /// Each workflow begins on the core after the last VU of the one before, so that the cores
    /// that they share have equal numbers of VUs.
    pub assigns_vus_round_robin: bool,
    /// What the test prints to the user's terminal has only declared secrets masked. Programs read
    /// that output, for example to collect the tokens that a run has created.
    pub prints_undeclared_credentials: bool,
}

impl Policy {
    /// The lanes of an attempt, in the order in which they get VUs.
    pub(crate) fn lanes_in_order(&self, work: &Work) -> Vec<usize> {
        let mut lanes: Vec<usize> = (0..work.lane_count()).collect();
        if self.assigns_vus_round_robin && work.plan.is_directed() {
            lanes.rotate_left(first_directed_lane(work));
        } else if self.assigns_vus_round_robin {
            let earlier = work.plan.workflows.iter().take(work.workflow().0.into());
            let earlier_vus: u64 =
                earlier.map(|workflow| work.slice.count(workflow.load.vus_max().into())).sum();
            lanes.rotate_left(usize::try_from(earlier_vus).unwrap_or(0) % work.lane_count().max(1));
        }
        lanes
    }

    /// The number of cores, out of `cores`, that would have VUs to run.
    pub(crate) fn useful_cores(&self, slice: &Slice, workflow: &Workflow, cores: usize) -> usize {
        let load = &workflow.load;
        let mut cores_max = workflow.cores_max(slice);
        if let (Some(vus_min), LoadKind::Arrivals) = (self.arrival_vus_per_core_min, load.kind()) {
            cores_max = cores_max.min(slice.count(u64::from(load.vus_max())) / vus_min);
        }
        usize::try_from(cores_max).unwrap_or(cores).clamp(1, cores.max(1))
    }

    /// A core's share of the `done` iterations that earlier attempts have run, such that the
    /// cores' shares sum to it and none has more than its load.
    pub(crate) fn done_before(
        &self,
        work: &Work,
        slice: &Slice,
        workflow: &Workflow,
        done: u64,
    ) -> u64 {
        let Some(total) = workflow.load.iterations_of(&work.slice) else { return 0 };
        let cores = self.useful_cores(&work.slice, workflow, work.lane_count());

        // Rounding the running total, instead of each core's part, makes the parts add up exactly.
        let done = u128::from(done.min(total));
        let done_among = |iterations: u64| done * u128::from(iterations) / u128::from(total.max(1));

        let mut on_earlier_cores = 0;
        for core_slice in work.slice.split_evenly(cores) {
            let on_core = workflow.load.total_due(&core_slice);
            if core_slice == *slice {
                let done_on_core =
                    done_among(on_earlier_cores + on_core) - done_among(on_earlier_cores);
                return u64::try_from(done_on_core).unwrap_or(on_core);
            }
            on_earlier_cores += on_core;
        }
        0
    }
}

/// The lane that gets the first VU of a directed attempt. The workers take the job's VUs in turn,
/// so each earlier round has used one lane here. This is exact if they have equally many cores.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a number of cores")]
fn first_directed_lane(work: &Work) -> usize {
    let lanes = u32::try_from(work.lane_count()).unwrap_or(u32::MAX).max(1);
    let job_cores = ((f64::from(lanes) / work.slice.share()).round() as u32).max(1);

    let first_core = work.plan.first_core(work.workflow(), &Slice::whole(), job_cores);
    let turn = u64::from(first_core).saturating_add(work.slice.global(0).unwrap_or(0));
    let position = turn % u64::from(job_cores);
    usize::try_from(position * u64::from(lanes) / u64::from(job_cores)).unwrap_or(0)
}

/// The optional phases that the VUs of a program have. The engine skips the others.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lifecycle {
    /// VUs implement [`Behavior::start`](crate::Behavior::start).
    pub has_start: bool,
    /// VUs implement [`Behavior::clean_up`](crate::Behavior::clean_up), so a stop must leave time
    /// for it.
    pub has_clean_up: bool,
    /// Test code runs while the external process closes, so a stop must leave time for that.
    pub has_close: bool,
    /// VUs implement [`Behavior::stop`](crate::Behavior::stop).
    pub has_stop: bool,
    /// Iterations are meant to send requests, so one that sends none counts as idle.
    pub has_requests: bool,
}

/// What it means for a test that its VUs start again after a move, without their state.
#[derive(Debug, Clone, Default)]
pub struct MoveEffects {
    /// The test treats iteration 0 specially, typically to log in. Its VUs could not work without
    /// that iteration, so they repeat this one number.
    pub needs_iteration_zero: bool,
    /// Further warnings for VUs that count their iterations from 0 again, as after a crash.
    pub warnings_without_counts: Vec<&'static str>,
    /// Each of these clauses becomes a warning about data that may be repeated or skipped.
    pub warnings: Vec<&'static str>,
}
