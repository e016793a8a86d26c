//! Measures how well the seeds of a world detect a deliberate bug.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::{Mutation, Options, on_every_core, run};

/// How many seeds have detected a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DetectionRate {
    /// The number of seeds that detect it.
    pub detecting: u64,
    /// The number of seeds that were tried.
    pub tried: u64,
}

impl Mutation {
    /// Whether a seed of the mutation's world detects it.
    #[must_use]
    pub fn is_detected_by(self, seed: u64) -> bool {
        let options = Options {
            kind: self.kind(),
            faults: true,
            falls: self.needs_takeovers(),
            mutation: Some(self),
            ..Options::default()
        };

        run(seed, &options).violation.is_some_and(|violation| {
            self.invariant().is_none_or(|expected| violation.invariant() == Some(expected))
        })
    }

    /// Tries each of these seeds. They must have no violation without the mutation.
    #[must_use]
    pub fn detection_rate(self, seeds: Range<u64>) -> DetectionRate {
        let tried = seeds.end.saturating_sub(seeds.start);
        let detecting = AtomicU64::new(0);
        on_every_core(seeds, |seed| {
            detecting.fetch_add(self.is_detected_by(seed).into(), Ordering::Relaxed);
        });
        DetectionRate { detecting: detecting.into_inner(), tried }
    }
}

impl fmt::Display for DetectionRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { detecting, tried } = *self;
        let percent = (detecting * 100 + tried / 2) / tried.max(1);
        write!(f, "{percent} % ({detecting} of {tried})")
    }
}
