//! Tells QuickJS when to call its interrupt handler: whenever a counter has changed.
#![expect(unsafe_code, reason = "declares a variable of C")]

use std::io;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(5);

// SAFETY: build/patches/interrupts.rs defines it as an `int`, and only reads it atomically.
unsafe extern "C" {
    #[link_name = "hyperscale_quickjs_tick"]
    safe static TICK: AtomicI32;
}

/// A handle to the one thread that advances the counter. It runs while any realm holds a handle.
pub(crate) struct Ticker;

impl Ticker {
    /// Returns the ticker of the process, and starts its thread if necessary.
    #[expect(clippy::disallowed_methods, reason = "this thread is a clock")]
    pub(crate) fn shared() -> io::Result<Arc<Self>> {
        static RUNNING: Mutex<Weak<Ticker>> = Mutex::new(Weak::new());
        let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(ticker) = running.upgrade() {
            return Ok(ticker);
        }

        let ticker = Arc::new(Self);
        let holders = Arc::downgrade(&ticker);
        std::thread::Builder::new().name("script-ticker".to_owned()).spawn(move || {
            while holders.strong_count() > 0 {
                std::thread::sleep(INTERVAL);
                TICK.fetch_add(1, Ordering::Relaxed);
            }
        })?;
        *running = Arc::downgrade(&ticker);
        Ok(ticker)
    }
}
