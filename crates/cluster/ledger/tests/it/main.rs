//! Tests of the ledger's public API. They are outside the crate because it takes minutes to
//! compile, and this way it is compiled only once.

#![expect(clippy::print_stdout, reason = "a test prints its measurements")]
#![expect(clippy::disallowed_methods, reason = "the speed of the simulation is measured")]
#![expect(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test may fail")]
#![expect(clippy::cast_precision_loss, reason = "the numbers are only printed")]

mod cluster;
mod formats;
mod node;
mod store;

/// The first `count` seeds with the feature `slow-tests`, and otherwise a third of them.
fn sweep(count: u64) -> std::ops::Range<u64> {
    0..if cfg!(feature = "slow-tests") { count } else { count.div_ceil(3) }
}
