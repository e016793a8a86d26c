//! Clusters of members in virtual time. Test names start with the ID of their scenario.
//!
//! Short by default. The long forms, 100 seeds of an hour and 1,000 nodes:
//! `HYPERSCALE_TRIAL=long cargo test --release -p hyperscale-membership --test it -- --nocapture`

#![expect(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]
#![expect(clippy::print_stderr, reason = "measurements, shown with --nocapture")]
#![expect(clippy::cast_precision_loss, reason = "the numbers are only printed")]

mod deaths;
mod forming;
mod noise;
mod returning;
mod traffic;
mod world;

/// Whether the trials are as long as before a release.
fn is_long() -> bool {
    std::env::var("HYPERSCALE_TRIAL").is_ok_and(|value| value == "long")
}

/// The first `count` seeds with the feature `slow-tests`, and otherwise a third of them.
fn sweep(count: u64) -> std::ops::Range<u64> {
    0..if cfg!(feature = "slow-tests") { count } else { count.div_ceil(3) }
}
