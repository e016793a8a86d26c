//! Measures how busy a load thread is, and what holds it back.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_metrics::Strain;
use hyperscale_net::clock;

thread_local! {
    /// Time that this thread has spent on init code while load was running.
    static INIT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Counts the init code of a VU that was started after the clock.
pub(crate) fn note_init(time: Duration) {
    INIT.set(INIT.get() + time);
}

/// The readings of the calling thread at the start of a window.
pub(crate) struct StrainMeter {
    since: Instant,
    busy: Duration,
    init: Duration,
}

impl StrainMeter {
    pub(crate) fn new() -> Self {
        Self { since: clock::now(), busy: clock::thread_busy(), init: INIT.get() }
    }

    /// The busy share since the last call in thousandths, and the strain.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "thousandths")]
    pub(crate) fn take(&mut self) -> (u16, Strain) {
        let before = std::mem::replace(self, Self::new());
        let wall = self.since.saturating_duration_since(before.since).as_secs_f64().max(1e-9);
        let share = |time: Duration| ((time.as_secs_f64() / wall).min(1.0) * 1_000.0) as u16;
        let strain = Strain { init: share(self.init.saturating_sub(before.init)) };
        (share(self.busy.saturating_sub(before.busy)), strain)
    }
}
