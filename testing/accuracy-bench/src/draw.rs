//! Random targets.

use hyperscale_model::SplitMix;

use crate::target::{Mechanism, Step, Target, Timing, Trouble};

/// Distributions that the model needs.
pub(crate) trait Draw {
    /// From `low` to `high`, evenly on a logarithmic scale.
    fn between(&mut self, low: f64, high: f64) -> f64;
    fn normal(&mut self) -> f64;
    fn pick<T: Copy>(&mut self, all: &[T]) -> T;
}

impl Draw for SplitMix {
    fn between(&mut self, low: f64, high: f64) -> f64 {
        low * (high / low).powf(self.unit())
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * (1.0 - self.unit()).ln()).sqrt() * (std::f64::consts::TAU * self.unit()).cos()
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }
}

/// A healthy target with up to four steps. In one of three, the last step is in only `rare` of the
/// iterations: behind a condition, or in a workflow of its own.
pub(crate) fn target(random: &mut SplitMix, rare: f64) -> Target {
    let names = ["home", "search", "cart", "pay"];
    let count = random.pick(&[1, 2, 2, 3, 4]);
    let steps = names[names.len() - count..].iter().map(|name| Step {
        name: (*name).to_owned(),
        workflow: 0,
        chance: 1.0,
        time: random.between(0.005, 0.15),
        tail: (random.pick(&[0.0, 0.0, 0.005, 0.02]), random.between(2.0, 5.0)),
        fails: random.pick(&[0.0, 0.0, 0.0, 0.001]),
        is_wrong: random.pick(&[0.0, 0.0, 0.01]),
    });
    let (mut steps, mut workflows) = (steps.collect::<Vec<_>>(), vec![1.0]);
    match random.below(5) {
        0 if count > 1 => steps[count - 1].chance = rare,
        1 if count > 1 => (steps[count - 1].workflow, workflows) = (1, vec![1.0 - rare, rare]),
        _ => {}
    }
    Target {
        workflows,
        steps,
        troubles: Vec::new(),
        spread: random.between(0.02, 0.3),
        timing: random.pick(&[Timing::None, Timing::Flat, Timing::Nested, Timing::Nested]),
        think: 0.0,
        custom: 40.0,
        batch_at: f64::INFINITY,
        now: 0.0,
        random: random.fork(),
        mood: 0.01 * random.normal(),
        served: 0.0,
        connections: 10.0,
    }
}

/// A step, preferably the last, which may be rare.
pub(crate) fn victim(random: &mut SplitMix, target: &Target) -> usize {
    let count = target.steps.len();
    if random.chance(0.4) { count - 1 } else { random.below(count as u64) as usize }
}

/// Something that serves `rate` requests of a step per second, from the time `from` on.
pub(crate) fn bottleneck(random: &mut SplitMix, step: usize, rate: f64, from: f64) -> Trouble {
    let size = (rate * random.between(0.02, 0.25)).ceil().max(2.0) as u64;
    let (mechanism, names) = match random.below(5) {
        0 => (Mechanism::pool(size, rate, f64::INFINITY), ("pool", "pool_waiting")),
        1 => (Mechanism::pool(1, rate, f64::INFINITY), ("lock", "lock_waiters")),
        2 => (Mechanism::pool(size, rate, random.between(1.0, 3.0)), ("upstream", "open_calls")),
        3 => {
            let burst = (rate * random.between(0.2, 2.0)).max(2.0);
            (Mechanism::Limiter { rate, burst, tokens: burst }, ("limiter", "tokens_left"))
        }
        _ => {
            // The backlog of a second costs from 5 to 50 ms.
            let cost = random.between(0.005, 0.05) / rate;
            (Mechanism::Queue { drain: rate, cost, items: 0.0 }, ("write", "queue_depth"))
        }
    };
    Trouble::new(mechanism, names, Some(step), from)
}

/// A cache that makes the first `seconds` of a step slow.
pub(crate) fn cold(random: &mut SplitMix, step: usize, seconds: f64) -> Trouble {
    let mechanism = Mechanism::Cold { extra: random.between(0.1, 0.8), seconds };
    Trouble::new(mechanism, ("cache", "cache_load_seconds"), Some(step), 0.0)
}

/// A stall of the whole target.
pub(crate) const fn pause(from: f64, seconds: f64) -> Trouble {
    Trouble::new(Mechanism::Pause { seconds }, ("stall", "stall_seconds"), None, from)
}
