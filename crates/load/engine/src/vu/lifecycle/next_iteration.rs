//! Decides when a VU starts its next iteration, and which number and rows that iteration gets.
//!
//! A *draw* claims the unique data rows of one iteration, or one of a fixed number of iterations.
//! Draws are leased to the attempt in portions, so a VU may have to wait for the next portion.
//! *Lag* is a delay that the generator has caused, and is recorded separately from latency.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::clock;

use super::Quota;
use crate::run::Run;
use crate::schedule::draws::NoRows;
use crate::vu::Vu;

/// The permission for a VU to start an iteration.
struct Turn {
    /// The iteration's draw of unique rows, if it needs one.
    draw: Option<u64>,
}

impl Vu {
    /// Waits for the next iteration, and returns false if there is none. The iteration's number
    /// determines its rows and random choices, and its draw determines its unique rows.
    pub(super) async fn next_iteration(&mut self, quota: Quota) -> bool {
        let run = Rc::clone(&self.run);
        let (row, draw) = match quota {
            Quota::Assigned => {
                // An arrival rate assigns the start, and has already made its draw.
                let Some(start) = self.control.next_start().await else { return false };
                // A queued start has waited for the previous iteration of its recorded session.
                // That wait is latency, and the executor has recorded the lag before it.
                self.iteration.intended = start.queued_at;
                if start.queued_at.is_none() {
                    let lag = clock::now().saturating_duration_since(start.due);
                    run.recorder.borrow_mut().lag(lag);
                }
                self.position.continues_session = start.continues_session;
                self.begin_turn();
                (start.number, start.draw)
            }
            Quota::Unlimited | Quota::Each(_) | Quota::Shared => {
                let Some(Turn { draw }) = self.next_turn(&run, quota).await else { return false };
                let Some(number) = self.take_number(&run, quota, draw) else { return false };
                (number, draw)
            }
        };

        self.prepare_iteration(row, draw);
        true
    }

    /// Returns false if the VU must leave, or has used up its quota.
    #[inline]
    pub(super) fn may_iterate_again(&self, quota: Quota) -> bool {
        let run = &self.run;
        let has_more = match quota {
            Quota::Each(times) => self.control.next_iteration.get() < times,
            // With `has_iterations`, iterations come from a pool that all attempts share, and
            // only a draw can tell whether any are left.
            Quota::Shared => run.rows.has_iterations() || run.iterations.has_more(),
            Quota::Unlimited | Quota::Assigned => true,
        };
        has_more && !self.control.is_leaving()
    }

    /// Waits until the load is not paused and rows are available. Returns `None` if the VU has no
    /// further iteration.
    async fn next_turn(&self, run: &Run, quota: Quota) -> Option<Turn> {
        let mut waits_since = None;
        loop {
            self.control.wait_while(|| run.clock.is_paused.get()).await;
            if !self.may_iterate_again(quota) {
                return None;
            }

            // A failed iteration may delay the next one. The load can pause or end meanwhile.
            if let Some(start) = self.take_delayed_start() {
                Box::pin(self.delay_iteration(start)).await;
                continue;
            }

            match run.draw() {
                Ok(draw) => {
                    // A draw may also claim only an iteration, without data rows.
                    if run.rows.are_needed() {
                        // The iteration was due when the wait for rows began.
                        let waited =
                            waits_since.map_or(Duration::ZERO, |since| clock::now() - since);
                        run.recorder.borrow_mut().lag(waited);
                    }
                    return Some(Turn { draw });
                }
                Err(NoRows::UsedUp) => return None,
                Err(NoRows::NotLeased) => {
                    waits_since.get_or_insert_with(clock::now);
                    run.rows.waiting.borrow_mut().add_vu(clock::now());
                    self.control.wait_while(|| run.rows.are_awaited()).await;
                    run.rows.waiting.borrow_mut().remove_vu(clock::now());
                }
            }
        }
    }

    /// The number, within the whole load, of the iteration that begins; `None` if another core took
    /// the last one.
    #[inline]
    fn take_number(&self, run: &Run, quota: Quota, draw: Option<u64>) -> Option<u64> {
        match quota {
            Quota::Shared if run.rows.has_iterations() => run.rows.iteration(draw?),
            Quota::Shared => run.iterations.take(),
            Quota::Each(_) | Quota::Unlimited | Quota::Assigned => {
                // VUs interleave their numbers, so that each number belongs to one iteration of one
                // VU.
                let vus = u64::from(run.workflow().vus_at_ceiling().max(1));
                let iteration = self.control.next_iteration.get();
                Some(iteration.saturating_mul(vus).saturating_add(self.position.vu))
            }
        }
    }
}
