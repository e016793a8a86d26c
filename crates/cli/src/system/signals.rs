//! Signals that ask this process to stop.
//!
//! A signal that was ignored at startup, as under `nohup`, gets no handler. It therefore stays
//! ignored, also in child processes. All handlers are installed here, so that no command forgets.

use std::task::Poll;

use hyperscale_system::is_signal_ignored;
use rustix::process;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::console::print::say;
use crate::exit::Failure;

/// Waits for Ctrl-C while a page is being served.
pub(crate) async fn until_stopped() -> Result<(), Failure> {
    let mut signals = Signals::new()?;
    say("the page stays until Ctrl-C");
    signals.next().await;
    Ok(())
}

/// Waits for Ctrl-C. Never returns if that signal is ignored.
pub(crate) async fn until_interrupted() {
    match Signals::of(&[SignalKind::interrupt()]) {
        Ok(mut signals) => signals.next().await,
        // Without a handler, Ctrl-C ends the process, which also ends the wait.
        Err(_unhandled) => std::future::pending().await,
    }
}

/// Tells the user that an interrupt stops the job, either gracefully or `now`.
pub(crate) fn announce_stop(now: bool) {
    say(if now { "stopping at once" } else { "stopping; interrupt again to stop at once" });
}

/// Listens for signals. One that arrives while nothing waits is kept for the next wait.
pub(crate) struct Signals(Vec<Signal>);

impl Signals {
    /// Listens for all signals that ask to stop.
    pub(crate) fn new() -> Result<Self, Failure> {
        Self::of(&[SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()])
    }

    /// Listens for those of `kinds` that are not ignored.
    pub(crate) fn of(kinds: &[SignalKind]) -> Result<Self, Failure> {
        let wanted = kinds.iter().filter(|kind| !is_signal_ignored(kind.as_raw_value()));
        let listeners: Result<_, _> = wanted.copied().map(signal).collect();
        listeners.map(Self).map_err(|error| Failure::internal("cannot handle signals", &error))
    }

    /// Takes a pending signal without waiting, and returns whether there was one.
    pub(crate) fn has_arrived(&mut self) -> bool {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        std::pin::pin!(self.next()).poll(&mut context).is_ready()
    }

    /// Waits for a signal that asks to stop.
    pub(crate) async fn next(&mut self) {
        std::future::poll_fn(|context| {
            let has_arrived = self.0.iter_mut().any(|signal| signal.poll_recv(context).is_ready());
            if has_arrived { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Listens for the signals that ask to stop, in order to pass them on to a child process.
pub(crate) struct ForwardedSignals {
    interrupts: Signals,
    terminations: Signals,
}

impl ForwardedSignals {
    pub(crate) fn new() -> Result<Self, Failure> {
        Ok(Self {
            interrupts: Signals::of(&[SignalKind::interrupt()])?,
            terminations: Signals::of(&[SignalKind::terminate(), SignalKind::hangup()])?,
        })
    }

    /// Waits for a signal, and returns the one for the child.
    pub(crate) async fn next(&mut self) -> process::Signal {
        tokio::select! {
            () = self.interrupts.next() => process::Signal::INT,
            () = self.terminations.next() => process::Signal::TERM,
        }
    }
}
