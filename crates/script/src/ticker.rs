//! Tells QuickJS when to call its interrupt handler: whenever a counter has changed.
//!
//! A second thread advances the counter, because a script that computes cannot watch the clock.
//! That thread waits for an alarm, which new time slices keep postponing. So it stays asleep while
//! scripts run often and briefly.
#![expect(unsafe_code, reason = "declares a variable of C")]

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::{Duration, Instant};

use hyperscale_system::ThreadAlarm;
use hyperscale_system::clock::wake_thread_promptly;

use crate::clock::now;

/// Compute time after which a VU yields to others.
pub(crate) const TIME_SLICE: Duration = Duration::from_millis(5);

// SAFETY: build/patches/interrupts.rs defines it as an `int`, and only reads it atomically.
unsafe extern "C" {
    #[link_name = "hyperscale_quickjs_tick"]
    safe static TICK: AtomicI32;
}

thread_local! {
    static OF_THREAD: RefCell<Weak<Ticker>> = const { RefCell::new(Weak::new()) };
}

/// A handle to the thread that watches this thread's scripts. It runs while a realm has a handle.
pub(crate) struct Ticker {
    signals: Arc<TickerSignals>,
    /// A time slice that starts before this time ends before the alarm.
    covered_until: Cell<Instant>,
}

/// What the thread of the scripts tells the thread of the ticker.
struct TickerSignals {
    alarm: ThreadAlarm,
    is_script_running: AtomicBool,
    is_closed: AtomicBool,
}

impl Ticker {
    /// Returns the ticker for the calling thread, and starts it if necessary.
    pub(crate) fn of_this_thread() -> io::Result<Rc<Self>> {
        if let Some(ticker) = OF_THREAD.with_borrow(Weak::upgrade) {
            return Ok(ticker);
        }

        let signals = Arc::new(TickerSignals {
            alarm: ThreadAlarm::new()?,
            is_script_running: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        });
        let watched = Arc::clone(&signals);
        std::thread::Builder::new()
            .name("script-ticker".to_owned())
            .spawn(move || tick_until_closed(&watched))?;

        let ticker = Rc::new(Self { signals, covered_until: Cell::new(now()) });
        OF_THREAD.set(Rc::downgrade(&ticker));
        Ok(ticker)
    }

    /// Notes that a script runs in a new time slice, and returns the start of that slice. Unless
    /// the script pauses, it gets a tick after one to two times [`TIME_SLICE`].
    pub(crate) fn start_slice(&self) -> Instant {
        self.signals.is_script_running.store(true, Ordering::Release);

        let started_at = now();
        if started_at >= self.covered_until.get() {
            self.covered_until.set(started_at + TIME_SLICE);
            self.signals.alarm.set(2 * TIME_SLICE);
        }
        started_at
    }

    /// Notes that a script goes on with its time slice. Another script may have taken the tick for
    /// that slice, or postponed it.
    pub(crate) fn continue_slice(&self, started_at: Instant) {
        self.signals.is_script_running.store(true, Ordering::SeqCst);
        if started_at.elapsed() >= TIME_SLICE {
            // The alarm brings further ticks if the script cannot yield at this one.
            self.start_slice();
            tick();
        }
    }

    /// Notes that the script has paused or finished.
    pub(crate) fn pause_slice(&self) {
        self.signals.is_script_running.store(false, Ordering::Release);
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.pause_slice();
        self.signals.is_closed.store(true, Ordering::SeqCst);
        self.signals.alarm.set(Duration::from_nanos(1));
    }
}

fn tick() {
    TICK.fetch_add(1, Ordering::Relaxed);
}

#[expect(clippy::disallowed_methods, reason = "this thread is a clock")]
fn tick_until_closed(signals: &TickerSignals) {
    wake_thread_promptly();
    while !signals.is_closed.load(Ordering::SeqCst) {
        // One tick may not be enough: a script cannot yield while it creates shared objects, and a
        // regular expression misses the ticks before its start.
        let was_woken = !signals.is_script_running.load(Ordering::SeqCst) && signals.alarm.wait();
        if !was_woken {
            std::thread::sleep(TIME_SLICE);
        }
        tick();
    }
}
