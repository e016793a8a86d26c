//! Seeded random choices.

use std::ops::RangeInclusive;

use hyperscale_model::SplitMix;

/// A source of random choices, which are the same for the same seed on every machine.
#[derive(Debug, Clone)]
pub(crate) struct Dice(SplitMix);

impl Dice {
    /// Dice with another `purpose` are independent of these.
    pub(crate) fn new(purpose: &str, seed: u64) -> Self {
        let mix = |state: u64, byte| SplitMix::new(state ^ u64::from(byte)).next_u64();
        Self(SplitMix::new(purpose.bytes().fold(seed, mix)))
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.0.chance(probability)
    }

    pub(crate) fn integer(&mut self, range: RangeInclusive<u32>) -> u32 {
        range.start() + self.0.below(u64::from(range.end() - range.start() + 1)) as u32
    }

    pub(crate) fn index(&mut self, count: usize) -> usize {
        self.0.below(count as u64) as usize
    }

    /// A number with three decimals, so that a time is a whole number of milliseconds.
    pub(crate) fn uniform(&mut self, low: f64, high: f64) -> f64 {
        thousandths(low + (high - low) * self.0.unit())
    }

    /// The same, but its logarithm is uniform.
    pub(crate) fn logarithmic(&mut self, low: f64, high: f64) -> f64 {
        thousandths(low * (high / low).powf(self.0.unit()))
    }

    /// A number from the standard normal distribution (Box-Muller).
    pub(crate) fn normal(&mut self) -> f64 {
        let radius = (-2.0 * (1.0 - self.0.unit()).ln()).sqrt();
        radius * (std::f64::consts::TAU * self.0.unit()).cos()
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())].clone()
    }

    /// Picks one of the choices, each of which comes with its weight.
    pub(crate) fn weighted<T: Clone>(&mut self, choices: &[(T, usize)]) -> T {
        let repeated = choices.iter().flat_map(|(choice, weight)| vec![choice; *weight]);
        self.pick(&repeated.collect::<Vec<_>>()).clone()
    }

    /// The first one to all of the choices.
    pub(crate) fn prefix<'a, T>(&mut self, choices: &'a [T]) -> &'a [T] {
        &choices[..=self.index(choices.len())]
    }
}

pub(crate) fn thousandths(number: f64) -> f64 {
    (number * 1_000.0).round() / 1_000.0
}
