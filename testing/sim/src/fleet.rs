//! The differences between the workers of a world: capabilities and preparation times.

use std::time::Duration;

use hyperscale_model::{NodeId, SplitMix};
use hyperscale_plan::{Capabilities, Plan};

use crate::random::{between, one_of};

/// The capabilities that only some workers have.
pub(crate) const OPTIONAL: [&str; 4] =
    [Capabilities::PYTHON, Capabilities::BROWSER, "step.kafka", Capabilities::SQL];

/// The distribution of a world's workers. By default, they are all alike.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Fleet {
    seed: u64,
    /// Probability that a worker has any one capability.
    capable: f64,
    preparation_max_ms: u64,
}

/// What one worker can do.
#[derive(Debug, Clone)]
pub(crate) struct WorkerProfile {
    pub(crate) capabilities: Capabilities,
    /// Extra time to prepare an attempt, such as that for starting Python.
    pub(crate) preparation: Duration,
}

impl Fleet {
    pub(crate) fn draw(random: &mut SplitMix) -> Self {
        let seed = random.next_u64();
        let capable = one_of(random, &[0.6, 0.8, 1.0]);
        skip_draw(random);
        let preparation_max_ms = one_of(random, &[0, 2_000, 6_000]);

        Self { seed, capable, preparation_max_ms }
    }

    /// The profile of a worker. It depends only on its ID, so workers that join later have one too.
    pub(crate) fn profile_of(&self, worker: NodeId) -> WorkerProfile {
        let mut random = SplitMix::new(self.seed ^ worker.0);
        skip_draw(&mut random);

        let capabilities = OPTIONAL.into_iter().filter(|_| random.chance(self.capable)).collect();
        let preparation_ms =
            between(&mut random, self.preparation_max_ms / 3, self.preparation_max_ms);

        WorkerProfile { capabilities, preparation: Duration::from_millis(preparation_ms) }
    }

    /// Draws up to two capabilities for a test to need.
    pub(crate) fn draw_needs(random: &mut SplitMix) -> Capabilities {
        let count = one_of(random, &[0, 1, 1, 1, 2]);
        (0..count).map(|_| one_of(random, &OPTIONAL)).collect()
    }
}

impl WorkerProfile {
    pub(crate) fn can_run(&self, plan: &Plan) -> bool {
        plan.needs.names().all(|name| self.capabilities.contains(name))
    }
}

/// Discards a random number. Tests replay seeds, whose cases would change if later draws shifted.
const fn skip_draw(random: &mut SplitMix) {
    let _unused = random.next_u64();
}
