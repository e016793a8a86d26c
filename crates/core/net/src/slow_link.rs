//! The schedule of a VU's limited bandwidth, which all of its connections share.
//!
//! Each direction works like a wire that carries one slice of bytes at a time. A connection
//! reserves the next free period for its slice, and passes the bytes on when that period ends.
//! Connections therefore take turns. Unlike a token bucket, an idle wire saves nothing up, so a
//! small response after a think time takes as long as it would on a slow network.

use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyperscale_plan::Bandwidth;

use crate::clock;

/// More slices would make a transfer smoother, but each one costs a timer and a system call.
const SLICES_PER_SECOND: u64 = 40;
const SLICE_BYTES_MIN: usize = 64;
pub(crate) const SLICE_BYTES_MAX: usize = 64 << 10;

/// A slice that follows the previous one within this time continues the same transfer.
const TRANSFER_GAP_MAX: Duration = Duration::from_millis(1);
/// A transfer makes up for timers that have fired late, by at most this time.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);
/// A link that is busy for this long without a pause is saturated.
const SATURATION_MIN: Duration = Duration::from_millis(20);

const RECEIVE_BUFFER_MIN: u32 = 16 << 10;
/// By default, Linux grants little more than this, but its own tuning can go far beyond it.
const RECEIVE_BUFFER_MAX: u32 = 200 << 10;

/// The limited network link of one VU. Clones share its bandwidth.
#[derive(Debug, Clone)]
pub struct SlowLink(Arc<Directions>);

#[derive(Debug)]
struct Directions {
    download: Option<Direction>,
    upload: Option<Direction>,
}

impl SlowLink {
    /// Creates an idle link.
    #[must_use]
    pub fn new(bandwidth: Bandwidth) -> Self {
        Self(Arc::new(Directions {
            download: bandwidth.download.map(Direction::new),
            upload: bandwidth.upload.map(Direction::new),
        }))
    }

    /// Returns the end of the latest period in which the link, and not the target, was the
    /// bottleneck. During such a period, the result is in the future.
    #[must_use]
    pub fn saturated_until(&self) -> Option<Instant> {
        let directions = self.download().into_iter().chain(self.upload());
        directions.filter_map(|direction| direction.schedule().saturated_until).max()
    }

    /// Returns the instant from which a wait that began at `start` is no longer due to the link.
    #[must_use]
    pub fn unsaturated_since(&self, start: Instant) -> Instant {
        self.saturated_until().map_or(start, |until| until.max(start))
    }

    pub(crate) fn download(&self) -> Option<&Direction> {
        self.0.download.as_ref()
    }

    pub(crate) fn upload(&self) -> Option<&Direction> {
        self.0.upload.as_ref()
    }

    /// Returns the size for a socket's receive buffer, or `None` to leave it to the system.
    ///
    /// The kernel acknowledges whatever fits into the buffer, so a large one would hide the slow
    /// client from the server. A quarter of a second of data still covers a long round trip.
    pub(crate) fn receive_buffer_bytes(&self) -> Option<u32> {
        let bytes = u32::try_from(self.download()?.bytes_per_second.get() / 4).ok()?;
        (bytes <= RECEIVE_BUFFER_MAX).then_some(bytes.max(RECEIVE_BUFFER_MIN))
    }
}

/// One direction of a link.
#[derive(Debug)]
pub(crate) struct Direction {
    bytes_per_second: NonZeroU64,
    /// A VU stays on one thread, but some libraries require their streams to be `Send`.
    schedule: Mutex<Schedule>,
}

#[derive(Debug)]
struct Schedule {
    /// The end of the last reserved period.
    free_at: Instant,
    /// The end of the last pause between two periods.
    busy_since: Instant,
    /// The time at which a connection last passed a slice on.
    last_release: Option<Instant>,
    /// The end of the last period in which the link is saturated.
    saturated_until: Option<Instant>,
}

impl Direction {
    fn new(bytes_per_second: NonZeroU64) -> Self {
        let now = clock::now();
        let schedule =
            Schedule { free_at: now, busy_since: now, last_release: None, saturated_until: None };
        Self { bytes_per_second, schedule: Mutex::new(schedule) }
    }

    /// Returns the size of a full slice.
    pub(crate) fn slice_bytes(&self) -> usize {
        let bytes = usize::try_from(self.bytes_per_second.get() / SLICES_PER_SECOND);
        bytes.unwrap_or(usize::MAX).clamp(SLICE_BYTES_MIN, SLICE_BYTES_MAX)
    }

    /// Reserves the next free period for a slice, and returns the end of that period.
    pub(crate) fn reserve(&self, bytes: usize, now: Instant) -> Instant {
        let mut schedule = self.schedule();
        let continues_transfer = schedule
            .last_release
            .is_some_and(|release| now.saturating_duration_since(release) <= TRANSFER_GAP_MAX);
        let earliest =
            if continues_transfer { now.checked_sub(CATCH_UP_MAX).unwrap_or(now) } else { now };
        if earliest > schedule.free_at {
            schedule.busy_since = earliest;
        }

        let nanos = (bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_second;
        let end = schedule.free_at.max(earliest) + Duration::from_nanos(nanos);
        schedule.free_at = end;
        if end - schedule.busy_since >= SATURATION_MIN {
            schedule.saturated_until = Some(end);
        }
        end
    }

    /// Notes that a connection passes a slice on.
    pub(crate) fn note_release(&self, now: Instant) {
        self.schedule().last_release = Some(now);
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
