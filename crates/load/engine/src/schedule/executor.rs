//! Runs a load with the executor of its kind. The one for fixed iterations is here, and the others
//! are in `looping` and `arrivals`.
//!
//! The arithmetic (VUs at an instant, start times, shares of cores) is pure code in
//! `hyperscale-plan`; this module applies it to tasks. All loads end the same way: nothing new
//! starts, running iterations get the workflow's `graceful_stop`, and then they are interrupted.
//!
//! The *tally* counts the load that was due, and the part of it that is missing. A *work pool*
//! hands out shared iterations to all attempts of a workflow on demand. If the iterations come from
//! one, `rows.has_iterations()` is true, and the attempt has no fixed share of them.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{Leftover, LoadCause};
use hyperscale_net::clock;
use hyperscale_plan::{Load, LoadKind};

use crate::error::ExecutionError;
use crate::record::tally::Tally;
use crate::run::Run;
use crate::runtime::Program;
use crate::schedule::pool::{StartPoint, VuPool};
use crate::schedule::wake_ups::RunningLoad;
use crate::vu::behavior::SavedVu;
use crate::vu::lifecycle::Quota;

/// Runs a load to its end.
///
/// # Errors
///
/// If the task of a VU panicked, or the schedule of an arrival rate cannot be set up.
pub(crate) async fn execute(
    run: &Rc<Run>,
    program: &Rc<dyn Program>,
    prepared: BTreeMap<u64, SavedVu>,
    mut begin: StartPoint,
) -> Result<(), ExecutionError> {
    let mut pool = VuPool::new(Rc::clone(run), Rc::clone(program), prepared);
    let running = run.running_cores().enter();
    let _running_load = RunningLoad::new(&run.patience);
    let work = &run.work;
    let earlier = run.earlier_load();
    let kind = pool.load.kind();
    if kind == LoadKind::Arrivals {
        // Skip the starts that an earlier attempt may have made, for example because it learned of
        // a pause late. `until` and `position` are both times within the load.
        begin.position = begin.position.max(earlier.until);
    }

    // The tally begins after the load that precedes this attempt.
    let begins_at = match pool.load.iterations_of(&work.slice) {
        // From a work pool, earlier attempts may have taken more than their nominal share.
        Some(_) if run.rows.has_iterations() => earlier.iterations,
        Some(all) => earlier.iterations.min(all),
        None => pool.load.due_before(&work.slice, begin.position),
    };
    run.tally.borrow_mut().begin(begins_at, begin.position, run.lease.lapsed(clock::now()));
    pool.follow_pauses();
    pool.continue_numbering(begins_at, begin.position);

    let mut quota = None;
    match kind {
        LoadKind::Looping => pool.run_looping_vus(begin).await,
        LoadKind::Iterations => quota = pool.run_fixed_iterations().await,
        LoadKind::Arrivals => {
            if let Err(error) = pool.run_arrivals(begin).await {
                pool.failure = Some(error);
            }
        }
    }

    pool.drain().await;
    run.protocols.close_shared_connections();
    running.leave_and_keep(pool.take_kept_connections());
    pool.drop_assigned_starts();
    if let Some(quota) = quota {
        pool.count_unstarted(quota);
    }
    pool.report_final_counts().await;
    pool.failure.map_or(Ok(()), Err)
}

impl VuPool {
    /// Runs a fixed number of iterations. Returns the quota that VUs had, unless the load was
    /// stopped.
    async fn run_fixed_iterations(&mut self) -> Option<Quota> {
        while self.run.clock.is_paused.get() && !self.is_stopped() {
            self.wait(None).await;
        }

        // An attempt that replaces a lost one does not know how many iterations each VU has run.
        // Its VUs therefore share the remaining iterations.
        let knows_counts = self.earlier_counts.is_some() || self.run.earlier_load().iterations == 0;
        let quota = match self.load {
            Load::PerVuIterations { iterations, .. } if knows_counts => Quota::Each(iterations),
            _ => Quota::Shared,
        };
        let vus = self.vus_for_iterations(quota);

        let mut yielded_at = clock::now();
        for number in 0..vus {
            if quota == Quota::Each(self.earlier_count(number)) {
                continue; // The VU has finished in an earlier attempt.
            }
            self.spawn_vu(number, quota);
            // The result is false if the load has ended or was stopped meanwhile.
            if !self.yield_while_spawning(number, &mut yielded_at).await {
                break;
            }
        }

        while !self.tasks.is_empty() && !self.is_stopped() && !self.is_over() {
            self.wait(self.end()).await;
        }
        (!self.is_stopped()).then_some(quota)
    }

    /// Returns the number of VUs that this core needs for a fixed number of iterations.
    fn vus_for_iterations(&self, quota: Quota) -> u64 {
        let run = &self.run;
        let iterations = match self.load.iterations() {
            Some(total) if run.rows.has_iterations() => run.slice.count(total),
            Some(_) if quota != Quota::Shared => self.load.total_due(&run.slice),
            Some(_) | None => {
                self.load.total_due(&run.slice).saturating_sub(run.earlier_iterations_of_core())
            }
        };
        let vus = run.slice.count(u64::from(self.load.vus_max())).min(iterations);

        // If the policy shares iterations among cores, any core may find some left.
        if quota == Quota::Shared && run.iterations.has_more() { vus.max(1) } else { vus }
    }

    /// Counts the iterations that an arrival rate had assigned to VUs that exited before them.
    fn drop_assigned_starts(&self) {
        for vu in self.vus.values() {
            let cause = vu.end_cause().unwrap_or(LoadCause::NoFreeVu);
            while vu.control.take_start().is_some() {
                self.drop_start(cause, Duration::ZERO);
            }
        }
    }

    /// Counts those of a fixed number of iterations that never began, after all VUs have exited.
    /// This does not apply after a stop: the gate accounts for the iterations that it prevented.
    fn count_unstarted(&self, quota: Quota) {
        let run = &self.run;
        let mut unstarted = match quota {
            Quota::Each(_) => {
                let begun = run.vus.completed() + run.vus.interrupted() + run.vus.active();
                let vus = 0..self.vus_for_iterations(quota);
                let earlier: u64 = vus.map(|number| self.earlier_count(number)).sum();
                self.load.total_due(&run.slice).saturating_sub(earlier + begun)
            }
            // Other attempts may still draw the iterations of a work pool.
            _ if run.rows.has_iterations() => 0,
            // This empties the counter, so cores that share it count each iteration only once.
            _ => run.iterations.take_rest(),
        };
        // This updates only the metrics of dropped iterations. `skip` counts the missing load.
        self.drop_iterations(unstarted);

        // A VU that has ended early explains the rest of its own quota.
        let mut tally = run.tally.borrow_mut();
        if let Quota::Each(per_vu) = quota {
            for exit in self.vus.values().filter_map(|vu| vu.exit.as_ref()) {
                let Some(cause) = exit.cause else { continue };
                let begun = self.earlier_count(exit.number) + exit.begun;
                let missed = per_vu.saturating_sub(begun).min(unstarted);
                tally.skip(cause, missed);
                unstarted -= missed;
            }
        }

        let cause = self.cause_of_unstarted(&tally);
        tally.skip(cause, unstarted);

        // Only the gate knows how many iterations remain in a work pool, so it gets the cause.
        // `Unexplained` means that nothing kept this core from running more of them. `counters`
        // names the runtime's metrics of dropped iterations.
        if run.rows.has_iterations() && cause != LoadCause::Unexplained {
            let counters = self.program.dropped_counters(run);
            tally.counts.leftover = Some(Box::new(Leftover { cause, counters }));
        }
    }

    /// Returns the most likely reason why iterations are left.
    fn cause_of_unstarted(&self, tally: &Tally) -> LoadCause {
        let most_common_exit = self.ended.iter().max_by_key(|(_, vus)| *vus);
        if let Some((cause, _)) = most_common_exit
            && !self.is_over()
        {
            return *cause;
        }
        if tally.has_lacked_lease {
            return LoadCause::NoLeader;
        }
        if !self.is_over() {
            return LoadCause::Unexplained;
        }

        match self.run.rows.starved(clock::now()) {
            Some((LoadCause::RowsLate, _)) => LoadCause::RowsLate,
            Some(_) | None => LoadCause::MaxDuration,
        }
    }
}
