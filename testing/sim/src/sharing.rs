//! The random settings of worlds in which cores are allocated on demand, and the unusual behavior
//! of attempts that makes a leader move them or give them more time.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use hyperscale_manager::Sizing;
use hyperscale_model::{AttemptId, OverloadState, SplitMix, Time};
use hyperscale_plan::Load;

use crate::random::{between_u32, pick};
use crate::scenario::jobs::{SteerRequest, Test};

/// The core-sharing settings of a world.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sharing {
    pub(crate) sizing: Sizing,
    /// The client's core limit.
    pub(crate) cores_max: Option<u32>,
    /// The start, end, and level of an overload of all managers.
    pub(crate) overload: Option<(Time, Time, OverloadState)>,
}

/// The probability of each quirk per attempt.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Quirks {
    pub(crate) seed: u64,
    pub(crate) strained: f64,
    pub(crate) stalls: f64,
    pub(crate) slow: f64,
    pub(crate) silent: f64,
}

/// Unusual behavior of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quirk {
    /// Its cores are near their limit.
    Strained,
    /// After some time, it does nothing until it is stopped, or for a minute.
    Stalls { after: Duration },
    /// Its preparation takes long.
    Slow { takes: Duration, shows_progress: bool },
}

impl Quirks {
    /// The quirk of an attempt. It depends only on the seed and the attempt's ID, so that the
    /// engine and the oracle get the same result.
    pub(crate) fn of(&self, attempt: AttemptId) -> Option<Quirk> {
        let mut hasher = DefaultHasher::new();
        (self.seed, attempt).hash(&mut hasher);
        let mut random = SplitMix::new(hasher.finish());

        let seconds = Duration::from_secs(random.below(10));
        let slow = |shows_progress| Quirk::Slow {
            takes: Duration::from_secs(7) + seconds,
            shows_progress,
        };
        let all = [
            (self.stalls, Quirk::Stalls { after: seconds / 2 }),
            (self.slow, slow(true)),
            (self.silent, slow(false)),
            (self.strained, Quirk::Strained),
        ];
        all.into_iter().find(|(chance, _)| random.chance(*chance)).map(|(_, quirk)| quirk)
    }
}

impl Sharing {
    /// Each job takes all free cores, and nothing is overloaded.
    pub(crate) const NONE: Self = Self { sizing: Sizing::All, cores_max: None, overload: None };

    /// Enables sharing in half of all worlds. Uses a separate stream, so that it does not change
    /// what a seed draws elsewhere.
    ///
    /// With sharing, jobs get only the cores that they need, and `tests` are changed in place to
    /// vary their demand.
    pub(crate) fn draw(seed: u64, with_faults: bool, tests: &mut [Test]) -> (Self, Quirks) {
        // The XOR separates this stream from the operator's, which uses the same rotation.
        let mut random = SplitMix::new(seed.rotate_left(56) ^ 0x5a);
        if random.chance(0.5) {
            return (Self::NONE, Quirks::default());
        }

        let cores_max = random.chance(0.3).then(|| between_u32(&mut random, 1, 4));
        let from = Time::from_secs(random.below(120));
        // The first state is the healthy one.
        let state = OverloadState::ALL[1 + pick(&mut random, 3)];
        let overload = (with_faults && random.chance(0.3))
            .then(|| (from, from + Duration::from_secs(10 + random.below(40)), state));

        // Tests that are submitted close together compete for cores.
        let is_crowd = random.chance(0.5);
        for test in tests {
            if is_crowd {
                test.submit_at = Time::from_millis(1_500 + random.below(30_000));
            }
            vary_demand(&mut random, test, cores_max.unwrap_or(u32::MAX));
        }

        // Each quirk occurs in a fraction of the worlds, and there in a fraction of the attempts.
        let mut probability = |of_worlds, of_attempts| {
            if with_faults && random.chance(of_worlds) { of_attempts } else { 0.0 }
        };
        let quirks = Quirks {
            seed,
            strained: probability(0.7, 0.6),
            stalls: probability(0.3, 0.15),
            slow: probability(0.3, 0.2),
            silent: probability(0.2, 0.1),
        };
        (Self { sizing: Sizing::Need, cores_max, overload }, quirks)
    }

    pub(crate) fn overload_at(&self, now: Time) -> OverloadState {
        let current = self.overload.filter(|(from, until, _)| (*from..*until).contains(&now));
        current.map_or(OverloadState::Healthy, |(.., state)| state)
    }
}

/// Makes a test request cores, workers, or neither, and scales some of its loads up.
fn vary_demand(random: &mut SplitMix, test: &mut Test, cores_max: u32) {
    let plan = &mut test.plan;

    // Of six tests, one requests cores and one workers. These two and a third keep the cores that
    // their workflows request. The other three request nothing.
    let choice = random.below(6);
    // `cores_max` is the client's limit, and gates refuse a test that requests more cores.
    plan.run.cores = (choice == 0).then(|| between_u32(random, 1, 5).min(cores_max));
    plan.run.workers = (choice == 1).then(|| between_u32(random, 1, 3).min(cores_max));

    for workflow in &mut plan.workflows {
        workflow.cores = workflow.cores.filter(|_| choice < 3).map(|cores| cores.min(cores_max));
        if let Load::ConstantVus { duration, .. } | Load::ConstantArrivalRate { duration, .. } =
            &mut workflow.load
        {
            *duration *= between_u32(random, 1, 3);
            if random.chance(0.3) {
                // The ceiling allows scaling up to 300 % of the planned load.
                workflow.ceiling = Some(300);
                // Steers are the client's requests to pause or scale the job. They are sent in
                // order, and `after` counts from the submission.
                let after = test.steers.last().map_or(Duration::ZERO, |last| last.after);
                test.steers.push(SteerRequest {
                    after: after + Duration::from_millis(random.below(9_000)),
                    pause: None,
                    scale: vec![(workflow.name.clone(), format!("{}%", 100 + random.below(201)))],
                });
            }
        }
    }
}
