//! Runs a load with the executor of its kind. The one for fixed iterations is here, and the others
//! are in `looping` and `arrivals`.
//!
//! The arithmetic (VUs at an instant, start times, shares of cores) is pure code in
//! `hyperscale-plan`; this module applies it to tasks. All loads end the same way: nothing new
//! starts, running iterations get the workflow's `graceful_stop`, and then they are cut.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{Leftover, LoadCause};
use hyperscale_net::clock;
use hyperscale_plan::{Load, LoadKind};

use crate::run::Run;
use crate::runtime::Program;
use crate::schedule::pool::{StartPoint, VuPool};
use crate::vu::behavior::SavedVu;
use crate::vu::lifecycle::Quota;

/// Runs a load to its end.
///
/// # Errors
///
/// If the task of a VU panicked, or a timer cannot be created.
pub(crate) async fn execute(
    run: &Rc<Run>,
    program: &Rc<dyn Program>,
    prepared: BTreeMap<u64, SavedVu>,
    mut begin: StartPoint,
) -> Result<(), String> {
    let mut pool = VuPool::new(Rc::clone(run), Rc::clone(program), prepared);
    let (work, kind) = (&run.work, pool.load.kind());
    if kind == LoadKind::Arrivals {
        // Skip the load that an earlier attempt may have sent.
        begin.position = begin.position.max(work.load_sent);
    }
    let begins_at = match pool.load.iterations_of(&work.slice) {
        Some(_) if run.rows.has_iterations() => work.iterations_done,
        Some(all) => work.iterations_done.min(all),
        None => pool.load.due_before(&work.slice, begin.position),
    };
    run.tally.borrow_mut().begin(begins_at, begin.position, run.lease.lapsed(clock::now()));
    pool.follow_pauses();
    let mut quota = None;
    match kind {
        LoadKind::Looping => pool.run_looping_vus(begin).await,
        LoadKind::Iterations => quota = pool.iterate().await,
        LoadKind::Arrivals => pool.arrive(begin).await,
    }
    pool.drain().await;
    pool.count_unstarted(quota);
    pool.failure.map_or(Ok(()), Err)
}

impl VuPool {
    /// Runs a fixed number of iterations. Returns the quota that VUs had, unless the load was
    /// stopped.
    async fn iterate(&mut self) -> Option<Quota> {
        while self.run.clock.is_paused.get() && !self.is_stopped() {
            self.wait(None).await;
        }
        let run = Rc::clone(&self.run);
        let all = self.load.due_in_all(&run.slice);
        let left = match self.load.iterations().filter(|_| run.rows.has_iterations()) {
            Some(total) => run.slice.count(total),
            None => all.saturating_sub(run.iterations_done),
        };
        let vus = run.slice.count(u64::from(self.load.vus_max())).min(left);
        // An attempt that replaces a lost one does not know how many iterations each VU has run.
        let quota = match self.load {
            Load::PerVuIterations { iterations, .. } if run.work.iterations_done == 0 => {
                Quota::Each(iterations)
            }
            _ => Quota::Shared,
        };
        // If the policy shares iterations among cores, any core may find some left.
        let vus = vus.max(u64::from(quota == Quota::Shared && run.iterations.has_more()));
        let mut since = clock::now();
        for number in 0..vus {
            self.spawn_vu(number, quota);
            if !self.yield_while_spawning(number, &mut since).await {
                break;
            }
        }
        while !self.tasks.is_empty() && !self.is_stopped() && !self.is_over() {
            self.wait(self.end()).await;
        }
        (!self.is_stopped()).then_some(quota)
    }

    /// Counts the iterations that never began, after all VUs have exited. The gate accounts for
    /// those that a stop prevented.
    fn count_unstarted(&self, quota: Option<Quota>) {
        let run = &self.run;
        let vus = || self.vus.values();
        for vu in vus() {
            let cause = vu.end_cause();
            while vu.control.take_start().is_some() {
                self.drop_start(cause.unwrap_or(LoadCause::NoFreeVu), Duration::ZERO);
            }
        }
        let mut left = match quota {
            None => return,
            Some(Quota::Each(_)) => {
                let begun = run.vus.completed() + run.vus.cut() + run.vus.active();
                self.load.due_in_all(&run.slice).saturating_sub(begun)
            }
            Some(_) if run.rows.has_iterations() => 0,
            Some(_) => run.iterations.take_rest(),
        };
        self.drop_iterations(left);
        let mut tally = run.tally.borrow_mut();
        if let Some(Quota::Each(each)) = quota {
            for exit in vus().filter_map(|vu| vu.exit.as_ref()) {
                let Some(cause) = exit.cause else { continue };
                let own = each.saturating_sub(exit.begun).min(left);
                tally.skip(cause, own);
                left -= own;
            }
        }
        let cause = match self.ended.iter().max_by_key(|(_, vus)| *vus) {
            Some((cause, _)) if !self.is_over() => *cause,
            _ if tally.has_lacked_lease => LoadCause::NoLeader,
            _ if self.is_over() => match run.rows.starved(clock::now()) {
                Some((cause @ LoadCause::RowsLate, _)) => cause,
                Some(_) | None => LoadCause::MaxDuration,
            },
            _ => LoadCause::Unexplained,
        };
        tally.skip(cause, left);
        if run.rows.has_iterations() && cause != LoadCause::Unexplained {
            let counters = self.program.dropped_counters(run);
            tally.counts.leftover = Some(Box::new(Leftover { cause, counters }));
        }
    }
}
