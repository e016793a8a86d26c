//! The choices that a runtime makes for the engine.

use hyperscale_plan::{Load, LoadKind, Slice, Workflow};

use crate::work::Work;

/// Engine options that depend on the language of a workflow. The default suits test files.
#[derive(Debug, Clone, Copy, Default)]
pub struct Policy {
    /// An arrival rate uses fewer cores rather than have fewer VUs than this on each: a core cannot
    /// use the VUs that are idle on another.
    pub arrival_vus_per_core_min: Option<u64>,
    /// All cores take iteration numbers from one counter, so that the numbers have no gaps.
    pub shares_iterations: bool,
    /// A VU that a ramp removes keeps its state and its sessions until it comes back.
    pub keeps_removed_vus: bool,
    /// The proxy variables in the environment of the worker apply.
    pub uses_proxy_variables: bool,
    /// The engine adds no samples of iterations, or of requests without a response.
    pub records_own_samples: bool,
    /// Each workflow begins on the core after the last VU of the one before, so that the cores
    /// that they share have equal numbers of VUs.
    pub deals_vus_in_turn: bool,
    /// What the test prints to the user's terminal has only declared secrets masked. Programs read
    /// that output, for example to collect the tokens that a run has created.
    pub prints_undeclared_credentials: bool,
}

impl Policy {
    /// The cores of an attempt, in the order in which they get VUs.
    pub(crate) fn cores_in_order(&self, work: &Work) -> Vec<u32> {
        let mut cores = work.cores.clone();
        if self.deals_vus_in_turn {
            let earlier = work.plan.workflows.iter().take(work.workflow().0.into());
            let dealt: u64 = earlier.map(|it| work.slice.count(it.load.vus_max().into())).sum();
            cores.rotate_left(usize::try_from(dealt).unwrap_or(0) % work.cores.len().max(1));
        }
        cores
    }

    /// The number of cores, out of `cores`, that would have VUs to run.
    pub(crate) fn useful_cores(&self, slice: &Slice, load: &Load, cores: usize) -> usize {
        let mut most = load.cores_max(slice);
        if let (Some(least), LoadKind::Arrivals) = (self.arrival_vus_per_core_min, load.kind()) {
            most = most.min(slice.count(u64::from(load.vus_max())) / least);
        }
        usize::try_from(most).unwrap_or(cores).clamp(1, cores.max(1))
    }

    /// A core's share of the iterations that earlier attempts have done, such that the cores'
    /// shares sum to it and none has more than its load.
    pub(crate) fn done_before(&self, work: &Work, slice: &Slice, workflow: &Workflow) -> u64 {
        let Some(all) = workflow.load.iterations_of(&work.slice) else { return 0 };
        let cores = self.useful_cores(&work.slice, &workflow.load, work.cores.len());
        let mut before = 0;
        for share in work.slice.split_evenly(cores) {
            let mine = workflow.load.due_in_all(&share);
            if share == *slice {
                let done = u128::from(work.iterations_done.min(all));
                let until = |units: u64| done * u128::from(units) / u128::from(all.max(1));
                return u64::try_from(until(before + mine) - until(before)).unwrap_or(mine);
            }
            before += mine;
        }
        0
    }
}

/// The optional phases that the VUs of a program have. The engine skips the others.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lifecycle {
    /// VUs implement [`Behavior::start`](crate::Behavior::start).
    pub has_start: bool,
    /// VUs implement [`Behavior::clean_up`](crate::Behavior::clean_up), so a stop must leave time
    /// for it.
    pub has_clean_up: bool,
    /// Code of the test runs while its outpost closes, so a stop must leave time for that.
    pub has_close: bool,
    /// VUs implement [`Behavior::stop`](crate::Behavior::stop).
    pub has_stop: bool,
    /// Iterations are meant to send requests, so one that sends none counts as idle.
    pub has_requests: bool,
}
