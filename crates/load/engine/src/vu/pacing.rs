//! Keeps a looping VU from speeding up when its iterations fail.
//!
//! A failed iteration ends early, so the next one would start sooner, and a target in trouble would
//! receive more load than a healthy one. The VU therefore waits between the two iterations:
//!
//! - for the think time that the failure has skipped, and
//! - after a failed connection, for a backoff that grows to the duration of a healthy iteration.
//!
//! The backoff grows no further. VUs that slept through an outage would record only a few failures,
//! and a threshold on the error rate could pass.

use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::LoadKind;

use crate::vu::Vu;

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// A shorter wait would take this long anyway.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// The failures of a VU. It is allocated at the first one, because a worker may have millions of VUs.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    skipped_think_time: Duration,
    /// Set if a connection has failed in the current iteration. The value is the backoff to use if
    /// the VU has had no healthy iteration yet.
    failed_connection: Option<Duration>,
    /// The number of iterations up to the last failed connection.
    iterations_before: u64,
    healthy_duration: Option<Duration>,
    backoff: Duration,
}

impl Pacing {
    /// Returns the minimum duration of an iteration whose connection has failed. It is the VU's
    /// iteration number `begun`, and those since the previous failure took `healthy_time`.
    fn next_backoff(&mut self, begun: u64, healthy_time: Duration) -> Option<Duration> {
        let healthy_iterations = begun.saturating_sub(self.iterations_before + 1);
        self.iterations_before = begun;

        if healthy_iterations > 0 {
            let mean = healthy_time / u32::try_from(healthy_iterations).unwrap_or(u32::MAX);
            // A target often slows down before it fails, so the shortest mean is the healthy one.
            self.healthy_duration =
                Some(self.healthy_duration.map_or(mean, |known| known.min(mean)));
            self.backoff = Duration::ZERO;
        }

        self.backoff =
            self.backoff.saturating_mul(2).max(FIRST_BACKOFF).min(self.healthy_duration?);
        Some(self.backoff)
    }
}

impl Vu {
    /// Records think time that a failure has skipped. The VU waits for it before its next iteration.
    pub fn skip_think_time(&self, time: Duration) {
        if self.position.is_in_iteration && !time.is_zero() {
            let mut pacing = self.control.pacing.borrow_mut();
            let skipped = &mut pacing.get_or_insert_default().skipped_think_time;
            *skipped = skipped.saturating_add(time);
        }
    }

    /// Records that a connection has failed, so that the VU backs off before its next iteration.
    /// `initial_backoff` applies until the VU has had a healthy iteration.
    pub fn note_failed_connection(&self, initial_backoff: Duration) {
        if self.position.is_in_iteration {
            self.control.pacing.borrow_mut().get_or_insert_default().failed_connection =
                Some(initial_backoff);
        }
    }

    /// Returns the start of the next iteration, if the last one has failed in a way that delays it.
    #[inline]
    pub(super) fn take_delayed_start(&self) -> Option<Instant> {
        let has_never_failed =
            self.control.healthy_since.get().is_some() && self.control.pacing.borrow().is_none();
        if has_never_failed { None } else { self.update_pacing() }
    }

    /// Implements [`Self::take_delayed_start`] for a VU that is new or has had a failure.
    #[cold]
    fn update_pacing(&self) -> Option<Instant> {
        // `healthy_since` is the start of the VU's first iteration, or of the one after its last
        // failed connection. If it is not set, the first iteration is about to begin.
        let Some(healthy_since) = self.control.healthy_since.get() else {
            self.control.healthy_since.set(Some(clock::now()));
            return None;
        };
        let mut pacing = self.control.pacing.borrow_mut();
        let pacing = pacing.as_mut()?;

        let now = clock::now();
        let mut delay = std::mem::take(&mut pacing.skipped_think_time);
        if let Some(initial_backoff) = pacing.failed_connection.take() {
            // The backoff counts from the start of the failed iteration. That start is known exactly
            // if no healthy iteration preceded it, and is otherwise taken from its first request.
            let follows_failure = self.begun == pacing.iterations_before + 1;
            let started = if follows_failure {
                healthy_since
            } else {
                self.iteration.first_due.unwrap_or(now)
            };
            let backoff =
                pacing.next_backoff(self.begun, started.saturating_duration_since(healthy_since));

            let elapsed = now.saturating_duration_since(started);
            delay = delay.max(backoff.unwrap_or(initial_backoff).saturating_sub(elapsed));
            self.control.healthy_since.set(now.checked_add(delay));
        }

        if delay >= TIMER_RESOLUTION { now.checked_add(delay) } else { None }
    }

    /// Waits for a delayed start. The wait belongs to the last iteration, so it is missing load if
    /// the generator could not send that iteration's requests.
    pub(super) async fn delay_iteration(&self, start: Instant) {
        let since = clock::now();
        self.idle_until(start).await;

        if let Some(cause) = self.iteration.unsent
            && self.run.workflow().load.kind() == LoadKind::Looping
        {
            self.run.count_as_missing(cause, since);
        }
    }

    /// Waits until `end`, or until the VU may start no further iteration.
    pub(super) async fn idle_until(&self, end: Instant) {
        tokio::select! {
            () = clock::sleep_until(end) => {}
            () = self.until_leaving() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_the_duration_of_a_healthy_iteration() {
        let mut pacing = Pacing::default();

        let after_ten_healthy = pacing.next_backoff(11, Duration::from_secs(5));
        let later = [12, 13, 14, 15].map(|begun| pacing.next_backoff(begun, Duration::ZERO));
        let after_one_slow = pacing.next_backoff(17, Duration::from_secs(30));

        assert_eq!(after_ten_healthy, Some(FIRST_BACKOFF));
        assert_eq!(later.map(|backoff| backoff.unwrap().as_millis()), [200, 400, 500, 500]);
        assert_eq!(after_one_slow, Some(FIRST_BACKOFF));
        assert_eq!(pacing.healthy_duration, Some(Duration::from_millis(500)));
    }
}
