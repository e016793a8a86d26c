//! The executor for looping VUs, whose number is constant, ramps, or is scaled by the user.
//!
//! It wakes at each step of a ramp and whenever a VU exits, and responses wait meanwhile. So it
//! visits only the VUs whose state changes: a core can have 100,000.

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

/// More iterations than a load of looping VUs ever runs.
const ITERATIONS_PER_ATTEMPT: u64 = 1 << 40;

type Vus = BTreeMap<u64, PooledVu>;

/// What the executor has done so far.
#[derive(Default)]
struct Ramp {
    /// The load wants the VUs below this number.
    wanted: u64,
    /// Those below this number have been added. It lags during a pause.
    added: u64,
    /// Added VUs that have exited since. Those that had been cut before their return start again.
    exited: Vec<u64>,
    /// Deadlines of removed VUs, earliest first. One is void if its VU has returned.
    cuts: VecDeque<(Instant, u64)>,
    /// Wanted VUs that have ended early, by cause.
    ended: Vec<(LoadCause, u64)>,
}

impl Ramp {
    /// Removes the VUs from this number on, and gives their iterations `grace` to finish.
    fn want(&mut self, wanted: u64, vus: &mut Vus, now: Instant, grace: Duration) {
        let before = std::mem::replace(&mut self.wanted, wanted);
        self.added = self.added.min(wanted);
        vus.range(before..wanted.max(before)).for_each(|(_, vu)| self.count_end(vu));
        for (&number, vu) in vus.range_mut(wanted.min(before)..before) {
            match vu.interrupt_at {
                _ if vu.exit.is_some() => self.forget_end(vu),
                None => {
                    vu.control.leave();
                    self.cuts.push_back((*vu.interrupt_at.insert(now + grace), number));
                }
                // It was wanted again only during a pause.
                Some(at) if at <= now => vu.control.interrupt(),
                Some(_) => {}
            }
        }
        while let Some((at, number)) = self.cuts.pop_front_if(|(at, _)| *at <= now) {
            if let Some(vu) =
                vus.get(&number).filter(|vu| number >= wanted && vu.interrupt_at == Some(at))
            {
                vu.control.interrupt();
            }
        }
    }

    /// The next VU that needs a task. Removed VUs that still run simply stay.
    fn next_to_spawn(&mut self, vus: &mut Vus) -> Option<u64> {
        loop {
            let number = match self.exited.pop() {
                Some(number) if number < self.added => number,
                Some(_) => continue,
                None if self.added == self.wanted => return None,
                None => {
                    self.added += 1;
                    self.added - 1
                }
            };
            match vus.get_mut(&number) {
                None => return Some(number),
                Some(vu) if vu.interrupt_at.is_none() => {}
                Some(vu) if vu.exit.is_none() => {
                    if vu.control.cancel_leave() {
                        vu.interrupt_at = None;
                    }
                }
                Some(vu) => {
                    self.forget_end(vu);
                    return Some(number);
                }
            }
        }
    }

    fn on_exit(&mut self, number: u64, vus: &Vus) {
        if let Some(vu) = vus.get(&number).filter(|_| number < self.wanted) {
            self.count_end(vu);
            self.exited.push(number);
        }
    }

    fn count_end(&mut self, vu: &PooledVu) {
        vu.end_cause().into_iter().for_each(|cause| count_one(&mut self.ended, cause));
    }

    fn forget_end(&mut self, vu: &PooledVu) {
        self.ended.retain_mut(|(cause, count)| {
            *count -= u64::from(vu.end_cause() == Some(*cause));
            *count > 0
        });
    }
}

impl VuPool {
    pub(crate) async fn run_looping_vus(&mut self, begin: StartPoint) {
        let run = Rc::clone(&self.run);
        let skip = |to, cause| run.tally.borrow_mut().skip_until(run.share(), to, cause);
        if let Some(received_at) = begin.received_at {
            skip(run.clock.load_time(received_at), LoadCause::LateStart);
            skip(run.clock.load_time(clock::now()), LoadCause::GeneratorLate);
        }
        // A lost attempt may have used any number of iteration numbers, so each attempt has its own
        // range.
        let lost = u64::from(run.work.attempt.number.0 + run.work.forerunners).saturating_sub(1);
        run.iterations.skip_to(lost * ITERATIONS_PER_ATTEMPT);
        let (is_ramp, grace) = match &self.load {
            Load::RampingVus { graceful_ramp_down, .. } => (true, *graceful_ramp_down),
            _ => (false, run.workflow().graceful_stop),
        };
        let mut ramp = Ramp::default();
        while !self.is_over() && !self.is_stopped() {
            if run.rows.are_used_up() && self.tasks.is_empty() {
                // No VU could run another iteration.
                run.count_load_until_now();
                return skip(self.load.duration(), LoadCause::RowsUsedUp);
            }
            let (now, is_paused) = (clock::now(), run.clock.is_paused.get());
            ramp.want(self.wanted_vus(now), &mut self.vus, now, grace);
            let mut since = now;
            // Spawn no VUs during a pause: they would run their setup.
            while !is_paused && let Some(number) = ramp.next_to_spawn(&mut self.vus) {
                self.spawn_vu(number, Quota::Unlimited);
                if !self.yield_while_spawning(number, &mut since).await {
                    return;
                }
            }
            if run.tally.borrow().ended != ramp.ended {
                run.update_tally(|tally| tally.ended.clone_from(&ramp.ended));
            }
            let step = (is_ramp && !is_paused).then(|| now + RAMP_STEP);
            let cut = ramp.cuts.front().map(|(at, _)| *at);
            let next = [self.end(), cut, step].into_iter().flatten().min();
            if let Some(number) = self.wait_for_exit(next).await {
                ramp.on_exit(number, &self.vus);
            }
        }
    }

    fn wanted_vus(&self, now: Instant) -> u64 {
        let planned =
            self.load.scaled_vus_at(self.run.clock.load_time(now), self.run.clock.amount());
        self.run.slice.count(u64::from(planned.unwrap_or(0)))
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
            assert!(at <= now || ramp.cuts[0].0 <= at, "nothing wakes the executor for a cut");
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

                ramp.want(wanted, &mut vus, now, grace);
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
                    vu.exit = Some(VuExit { number, begun: 0, cause, saved: None });
                    ramp.on_exit(number, &vus);
                }
            }
        }
    }
}
