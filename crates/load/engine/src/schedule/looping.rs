//! The executor for looping VUs, whose number is constant, ramps, or is scaled by the user.
//!
//! It wakes at each step of a ramp and whenever a VU exits, and responses wait meanwhile. So it
//! visits only the VUs whose state changes: a core can have 100,000.
//!
//! | State of a VU | Event | Next state |
//! |---|---|---|
//! | running | The load no longer wants it. | leaving, with a deadline in `interrupt_at` |
//! | leaving | The load wants it again. | running |
//! | leaving | Its deadline passes. | interrupted |
//! | leaving or interrupted | Its task ends. | removed |
//! | removed | The load wants it again. | running, in a new task |
//! | running | It fails or stops itself. | ended: it is missing load, and does not start again |

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_plan::Load;

use crate::schedule::pool::{PooledVu, StartPoint, VuPool, count_one};
use crate::vu::lifecycle::Quota;

/// Interval at which a ramp adjusts the number of VUs.
const RAMP_STEP: Duration = Duration::from_millis(20);

type Vus = BTreeMap<u64, PooledVu>;

/// What the executor has done so far.
#[derive(Default)]
struct Ramp {
    /// The load wants the VUs below this number.
    wanted: u64,
    /// The VUs below this number have been added. It lags behind `wanted` during a pause.
    added: u64,
    /// Added VUs that have exited since. Those that had been interrupted before their return start
    /// again.
    exited: Vec<u64>,
    /// Deadlines of removed VUs, earliest first. One is void if its VU has returned.
    deadlines: VecDeque<(Instant, u64)>,
    /// Wanted VUs that have ended early, by cause.
    ended: Vec<(LoadCause, u64)>,
}

impl Ramp {
    /// Sets the number of VUs. Those that this removes get `grace` to finish their iterations.
    fn scale_to(&mut self, wanted: u64, vus: &mut Vus, now: Instant, grace: Duration) {
        let before = std::mem::replace(&mut self.wanted, wanted);
        self.added = self.added.min(wanted);

        // A VU that has ended early counts as missing only while the load wants it.
        let newly_wanted = before..wanted.max(before);
        for (_, vu) in vus.range(newly_wanted) {
            self.count_end(vu);
        }

        let removed = wanted.min(before)..before;
        for (&number, vu) in vus.range_mut(removed) {
            match vu.interrupt_at {
                _ if vu.exit.is_some() => self.forget_end(vu),
                None => {
                    vu.control.leave();
                    let deadline = now + grace;
                    vu.interrupt_at = Some(deadline);
                    self.deadlines.push_back((deadline, number));
                }
                // The VU was wanted again only during a pause, so its earlier deadline applies.
                Some(at) if at <= now => vu.control.interrupt(),
                Some(_) => {}
            }
        }

        self.interrupt_overdue(vus, now);
    }

    /// Interrupts the removed VUs whose deadlines have passed.
    fn interrupt_overdue(&mut self, vus: &Vus, now: Instant) {
        while let Some((deadline, number)) = self.deadlines.pop_front_if(|(at, _)| *at <= now) {
            if let Some(vu) = vus.get(&number)
                && number >= self.wanted
                && vu.interrupt_at == Some(deadline)
            {
                vu.control.interrupt();
            }
        }
    }

    /// The next VU that needs a task. Removed VUs that still run simply stay.
    fn next_to_spawn(&mut self, vus: &mut Vus) -> Option<u64> {
        loop {
            let number = self.next_candidate()?;
            let Some(vu) = vus.get_mut(&number) else { return Some(number) };
            if vu.interrupt_at.is_none() {
                continue; // The VU was not removed, so it either runs or has ended by itself.
            }

            if vu.exit.is_some() {
                self.forget_end(vu);
                return Some(number);
            }

            // An interrupted VU cannot stay. It becomes a candidate again when it has exited.
            if vu.control.cancel_leave() {
                vu.interrupt_at = None;
            }
        }
    }

    /// Returns the next wanted VU that may lack a task: one that has exited, or else a new one.
    fn next_candidate(&mut self) -> Option<u64> {
        while let Some(number) = self.exited.pop() {
            if number < self.added {
                return Some(number);
            }
        }

        if self.added == self.wanted {
            return None;
        }
        self.added += 1;
        Some(self.added - 1)
    }

    fn on_exit(&mut self, number: u64, vus: &Vus) {
        if let Some(vu) = vus.get(&number)
            && number < self.wanted
        {
            self.count_end(vu);
            self.exited.push(number);
        }
    }

    fn count_end(&mut self, vu: &PooledVu) {
        if let Some(cause) = vu.end_cause() {
            count_one(&mut self.ended, cause);
        }
    }

    fn forget_end(&mut self, vu: &PooledVu) {
        self.ended.retain_mut(|(cause, count)| {
            *count -= u64::from(vu.end_cause() == Some(*cause));
            *count > 0
        });
    }
}

impl VuPool {
    /// Keeps the number of VUs at what the load wants, until the load ends or is stopped.
    pub(crate) async fn run_looping_vus(&mut self, begin: StartPoint) {
        let run = Rc::clone(&self.run);
        self.skip_to_start(begin);
        let (is_ramp, grace) = match &self.load {
            Load::RampingVus { graceful_ramp_down, .. } => (true, *graceful_ramp_down),
            _ => (false, run.workflow().graceful_stop),
        };
        let mut ramp = Ramp::default();

        while !self.is_over() && !self.is_stopped() {
            if run.rows.are_used_up() && self.tasks.is_empty() {
                // All unique data rows are used, so no VU could run another iteration.
                run.count_load_until_now();
                self.count_missing_until(self.load.duration(), LoadCause::RowsUsedUp);
                return;
            }

            let now = clock::now();
            let is_paused = run.clock.is_paused.get();
            ramp.scale_to(self.wanted_vus(now), &mut self.vus, now, grace);
            let mut yielded_at = now;
            // Spawn no VUs during a pause: they would run their setup.
            while !is_paused && let Some(number) = ramp.next_to_spawn(&mut self.vus) {
                self.spawn_vu(number, Quota::Unlimited);
                // The result is false if the load has ended or was stopped meanwhile.
                if !self.yield_while_spawning(number, &mut yielded_at).await {
                    return;
                }
            }

            // The tally counts these VUs as missing load from now on. `update_tally` first counts
            // the time so far with the old numbers.
            if run.tally.borrow().ended != ramp.ended {
                run.update_tally(|tally| tally.ended.clone_from(&ramp.ended));
            }

            let next_step = (is_ramp && !is_paused).then(|| now + RAMP_STEP);
            let next_deadline = ramp.deadlines.front().map(|(at, _)| *at);
            let wake_at = [self.end(), next_deadline, next_step].into_iter().flatten().min();
            if let Some(number) = self.wait_for_exit(wake_at).await {
                ramp.on_exit(number, &self.vus);
            }
        }
    }

    /// Skips the load that a late start has missed, and the iteration numbers of earlier attempts.
    fn skip_to_start(&self, begin: StartPoint) {
        let run = &self.run;
        if let Some(received_at) = begin.received_at {
            self.count_missing_until(run.clock.load_time(received_at), LoadCause::LateStart);
            self.count_missing_until(run.clock.load_time(clock::now()), LoadCause::GeneratorLate);
        }

        run.iterations.skip_to(run.numbering.get().load_start);
    }

    fn count_missing_until(&self, load_time: Duration, cause: LoadCause) {
        let mut tally = self.run.tally.borrow_mut();
        self.run.with_planned_load(|planned| tally.skip_until(planned, load_time, cause));
    }

    fn wanted_vus(&self, now: Instant) -> u64 {
        self.run.with_planned_load(|planned| planned.vus_at(self.run.clock.load_time(now)))
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::SplitMix;

    use super::*;
    use crate::vu::lifecycle::VuExit;

    /// A look at every VU must find nothing left to do.
    #[track_caller]
    fn check(ramp: &Ramp, vus: &Vus, now: Instant, is_paused: bool) {
        let is_interrupted = |vu: &PooledVu| format!("{:?}", vu.control).contains("Now");
        for vu in (0..ramp.wanted).filter(|_| !is_paused).map(|number| &vus[&number]) {
            let is_kept = vu.interrupt_at.is_none() && !vu.control.is_leaving();
            assert!(
                is_kept || (is_interrupted(vu) && vu.exit.is_none()),
                "a wanted VU does not run"
            );
        }
        for (_, vu) in vus.range(ramp.wanted..).filter(|(_, vu)| vu.exit.is_none()) {
            let at = vu.interrupt_at.unwrap();
            assert!(vu.control.is_leaving() && is_interrupted(vu) == (at <= now));
            assert!(at <= now || ramp.deadlines[0].0 <= at, "nothing wakes the executor for a cut");
        }
        let (mut ended, mut counted) = (Vec::new(), ramp.ended.clone());
        let causes = vus.range(..ramp.wanted).filter_map(|(_, vu)| vu.end_cause());
        causes.for_each(|cause| count_one(&mut ended, cause));
        ended.sort_unstable();
        counted.sort_unstable();
        assert_eq!(counted, ended);
    }

    #[test]
    fn vus_follow_any_order_of_scaling_pauses_and_exits() {
        for seed in 0..500 {
            let (mut random, mut now) = (SplitMix::new(seed), clock::now());
            let (mut ramp, mut vus) = (Ramp::default(), Vus::new());
            let grace = Duration::from_secs(random.below(4));
            for _ in 0..40 {
                now += Duration::from_secs(random.below(2));
                let wanted = if random.below(2) == 0 { ramp.wanted } else { random.below(9) };
                let is_paused = random.below(3) == 0;

                ramp.scale_to(wanted, &mut vus, now, grace);
                while !is_paused && let Some(number) = ramp.next_to_spawn(&mut vus) {
                    let new = PooledVu { control: Rc::default(), exit: None, interrupt_at: None };
                    let old = vus.insert(number, new);
                    assert!(old.is_none_or(|old| old.exit.is_some() && old.interrupt_at.is_some()));
                }

                check(&ramp, &vus, now, is_paused);
                let number = random.below(12);
                if let Some(vu) = vus.get_mut(&number).filter(|vu| vu.exit.is_none()) {
                    let cause = match random.below(3) {
                        0 => Some(LoadCause::VuFailed),
                        1 => Some(LoadCause::VuStopped),
                        _ => None,
                    };
                    vu.exit =
                        Some(VuExit { number, begun: 0, cause, saved: None, connections: None });
                    ramp.on_exit(number, &vus);
                }
            }
        }
    }
}
