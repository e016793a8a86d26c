//! Signals that ask this process to stop. On Windows, these are console events.
//!
//! A signal that was ignored at startup, as under `nohup`, gets no handler. It therefore stays
//! ignored, also in child processes. All handlers are installed here, so that no command forgets.

use hyperscale_system::process::Signal;
use hyperscale_system::signals::SignalListener;

use crate::exit::Failure;
use crate::frontend::say;

/// Waits for Ctrl-C while a page is being served.
pub async fn until_stopped() -> Result<(), Failure> {
    let mut signals = Signals::new()?;
    say("the page stays until Ctrl-C");
    signals.next().await;
    Ok(())
}

/// Waits for Ctrl-C. Never returns if that signal is ignored.
pub(crate) async fn until_interrupted() {
    match Signals::of(&[Signal::Interrupt]) {
        Ok(mut signals) => signals.next().await,
        // Without a handler, Ctrl-C ends the process, which also ends the wait.
        Err(_unhandled) => std::future::pending().await,
    }
}

/// Tells the user that an interrupt stops the job, either gracefully or `now`.
pub fn announce_stop(now: bool) {
    say(if now { "stopping at once" } else { "stopping; interrupt again to stop at once" });
}

/// Listens for signals. One that arrives while nothing waits is kept for the next wait.
pub struct Signals(SignalListener);

impl Signals {
    /// Listens for all signals that ask to stop.
    pub fn new() -> Result<Self, Failure> {
        Self::of(&[Signal::Interrupt, Signal::Terminate, Signal::Hangup])
    }

    /// Listens for those of `kinds` that are not ignored.
    pub fn of(kinds: &[Signal]) -> Result<Self, Failure> {
        SignalListener::new(kinds)
            .map(Self)
            .map_err(|error| Failure::internal("cannot handle signals", &error))
    }

    /// Takes a pending signal without waiting, and returns whether there was one.
    pub(crate) fn has_arrived(&mut self) -> bool {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        std::pin::pin!(self.next()).poll(&mut context).is_ready()
    }

    /// Waits for a signal that asks to stop.
    pub async fn next(&mut self) {
        self.0.receive().await;
    }
}

/// Listens for the signals that ask to stop, in order to pass them on to a child process.
pub struct ForwardedSignals {
    interrupts: Signals,
    terminations: Signals,
}

impl ForwardedSignals {
    /// Starts to listen.
    pub fn new() -> Result<Self, Failure> {
        Ok(Self {
            interrupts: Signals::of(&[Signal::Interrupt])?,
            terminations: Signals::of(&[Signal::Terminate, Signal::Hangup])?,
        })
    }

    /// Waits for a signal, and returns the one for the child.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            () = self.interrupts.next() => Signal::Interrupt,
            () = self.terminations.next() => Signal::Terminate,
        }
    }
}
