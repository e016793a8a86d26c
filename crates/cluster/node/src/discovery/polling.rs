//! The intervals at which a node polls for changes.

use std::time::Duration;

use crate::random::random;

/// Interval between resolutions, without jitter.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(30);

/// The interval while an address, a link, or the leader is missing.
pub(crate) const POLL_SOON: Duration = Duration::from_secs(2);

/// Sleeps with up to one second of jitter, so that nodes do not all poll at once.
pub(crate) async fn pause(until_next: Duration) {
    let jitter = Duration::from_millis(random().unwrap_or(0) % 1_000);
    tokio::time::sleep(until_next + jitter).await;
}
