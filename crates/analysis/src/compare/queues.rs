//! Recognizes an old build that could not keep up with the load.
//!
//! Such a build queues its requests. The length of a queue depends on each small advantage that the
//! build has had so far, so two equal builds can differ by any factor, and for a long time.
//!
//! A busy machine delays many requests, but some still get through at once. Behind a queue, even the
//! fastest requests of a slice are late.

use hyperscale_metrics::Unit;
use hyperscale_results::amount;

/// A slice has a queue if its best-case latency is this multiple of the lowest typical latency.
const QUEUE_FACTOR: f64 = 5.0;
/// A queue in fewer slices may be a single stall. The comparison drops that many extreme slices.
const QUEUED_SLICES_MIN: usize = 4;
/// With fewer requests, the latencies of a slice can differ this much by chance.
const SLICE_REQUESTS_MIN: u64 = 10;
/// With a smaller standard error of the change, the delay was the same for both builds.
const STANDARD_ERROR_MIN: f64 = 0.03;

/// The old build's latencies for one step in one slice.
pub(super) struct OldSlice {
    pub(super) requests: u64,
    pub(super) typical: f64,
    pub(super) best_case: f64,
}

/// The queue of one step.
pub(super) struct Queue {
    pub(super) description: String,
    /// Both builds have waited in it, which hides any difference between them.
    pub(super) is_shared: bool,
}

/// The queue of a step, if it had one. `standard_error` is that of its paired change.
pub(super) fn find_queue(step: &str, slices: &[OldSlice], standard_error: f64) -> Option<Queue> {
    let slices = || slices.iter().filter(|slice| slice.requests >= SLICE_REQUESTS_MIN);
    let calm = slices().map(|slice| slice.typical).reduce(f64::min)?;
    let longest = slices().map(|slice| slice.best_case).reduce(f64::max)?;
    let queued = slices().filter(|slice| slice.best_case > QUEUE_FACTOR * calm).count();

    (queued >= QUEUED_SLICES_MIN).then(|| {
        let [calm, longest] = [calm, longest].map(|seconds| amount(seconds, &Unit::SECONDS));
        Queue {
            description: format!("{step} took about {calm} in the best part of the run, and at least {longest} in the worst"),
            is_shared: standard_error < STANDARD_ERROR_MIN,
        }
    })
}
