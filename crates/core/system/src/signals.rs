//! Receives signals. On Windows, console events take their place:
//!
//! | Signal | Console event |
//! |---|---|
//! | [`Signal::Interrupt`] | Ctrl-C or Ctrl-Break |
//! | [`Signal::Hangup`] | The console is closed. Windows ends the process about 5 s later. |
//! | [`Signal::Terminate`] | The system shuts down. Only services and containers get this event. |

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::task::Poll;

#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;
use crate::process::Signal;

/// Listens for signals. One that arrives while nothing waits is kept for the next wait.
///
/// A signal that has had a listener does not end the process, even after the listener is dropped.
#[derive(Debug)]
pub struct SignalListener(Vec<platform::Source>);

impl SignalListener {
    /// Listens for those of `signals` that are not ignored. The others stay ignored, also in child
    /// processes. This needs a Tokio runtime.
    ///
    /// # Errors
    ///
    /// If the system lacks one of the signals, or refuses a handler for it.
    pub fn new(signals: &[Signal]) -> io::Result<Self> {
        let mut sources = Vec::new();
        for &signal in signals {
            if !is_signal_ignored(signal.number()) {
                sources.extend(platform::subscribe(signal)?);
            }
        }
        Ok(Self(sources))
    }

    /// Waits for one of the signals. Cancel-safe.
    pub async fn receive(&mut self) {
        std::future::poll_fn(|context| {
            let has_arrived = self.0.iter_mut().any(|source| source.poll_recv(context).is_ready());
            if has_arrived { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Whether the signal is ignored, as `SIGHUP` is under `nohup`, so that a handler would enable it.
/// That never applies on Windows, where an ignored Ctrl-C reaches no handler.
#[must_use]
pub fn is_signal_ignored(signal: i32) -> bool {
    platform::is_signal_ignored(signal)
}

/// Checks that a new Tokio runtime can open its descriptors for signals. Otherwise it would panic.
///
/// # Errors
///
/// If this process may not open enough files.
pub fn check_runtime_descriptors() -> io::Result<()> {
    platform::check_runtime_descriptors()
}
