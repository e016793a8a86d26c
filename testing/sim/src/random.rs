//! Helpers for random choices. Each one takes its choice from one call of `SplitMix::below`.

use hyperscale_model::SplitMix;

/// An index into a list of this length.
pub(crate) fn pick(random: &mut SplitMix, length: usize) -> usize {
    usize::try_from(random.below(length as u64)).unwrap_or(0)
}

/// One of the choices, which must not be empty. Repeat a choice to make it more likely.
pub(crate) fn one_of<T: Clone>(random: &mut SplitMix, choices: &[T]) -> T {
    choices[pick(random, choices.len())].clone()
}

/// A number from `low` to `high`, both included.
pub(crate) fn between(random: &mut SplitMix, low: u64, high: u64) -> u64 {
    low + random.below(high - low + 1)
}

/// Like [`between`], for counts such as VUs and cores.
pub(crate) fn between_u32(random: &mut SplitMix, low: u64, high: u64) -> u32 {
    u32::try_from(between(random, low, high)).unwrap_or(1)
}
