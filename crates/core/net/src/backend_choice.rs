//! Remembers which TLS backend reaches each server.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Whether this build can fall back to OpenSSL.
pub const HAS_OPENSSL: bool = cfg!(feature = "openssl");

/// Limits the memory of a test that generates host names.
const SERVERS_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Backend {
    /// Nothing is known about the server, so rustls goes first.
    #[default]
    Undecided,
    Rustls,
    OpenSsl,
}

/// The backend for one server. Open connections share it, because a server can ask for something
/// that rustls lacks long after the handshake.
#[derive(Debug, Clone, Default)]
pub(crate) struct BackendChoice(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    backend: Backend,
    unlogged_reason: Option<String>,
}

impl BackendChoice {
    pub(crate) fn backend(&self) -> Backend {
        self.state().backend
    }

    /// Chooses rustls, unless another connection has needed OpenSSL.
    pub(crate) fn confirm_rustls(&self) {
        let mut state = self.state();
        if state.backend == Backend::Undecided {
            state.backend = Backend::Rustls;
        }
    }

    /// Chooses OpenSSL for all later connections, if this build has it.
    pub(crate) fn fall_back(&self, reason: &str) {
        let mut state = self.state();
        if HAS_OPENSSL && state.backend != Backend::OpenSsl {
            *state = State { backend: Backend::OpenSsl, unlogged_reason: Some(reason.to_owned()) };
        }
    }

    /// Returns the reason for the fallback to the first caller only.
    pub(crate) fn take_reason(&self) -> Option<String> {
        self.state().unlogged_reason.take()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Each change is one assignment, so a panic cannot leave the state inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The choices by host and port.
#[derive(Debug, Default)]
pub(crate) struct BackendChoices(RefCell<HashMap<(String, u16), BackendChoice>>);

impl BackendChoices {
    pub(crate) fn for_server(&self, host: &str, port: u16) -> BackendChoice {
        let mut choices = self.0.borrow_mut();
        if choices.len() >= SERVERS_MAX {
            // Only a forgotten fallback costs an extra handshake, so those are dropped last.
            choices.retain(|_, choice| choice.backend() == Backend::OpenSsl);
            if choices.len() >= SERVERS_MAX / 2 {
                choices.clear();
            }
        }
        choices.entry((host.to_owned(), port)).or_default().clone()
    }
}

/// Returns true once per process and server, although each workflow on each core makes its own
/// choice. Servers beyond [`SERVERS_MAX`] are not logged.
pub(crate) fn should_log_fallback(host: &str, port: u16) -> bool {
    static LOGGED: Mutex<BTreeSet<(String, u16)>> = Mutex::new(BTreeSet::new());

    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    logged.len() < SERVERS_MAX && logged.insert((host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::should_log_fallback;

    #[test]
    fn only_one_thread_logs_the_fallback_for_a_server() {
        let servers = [("a.test", 1), ("a.test", 1), ("a.test", 2), ("b.test", 1)];

        let logged = servers.map(|(host, port)| {
            std::thread::spawn(move || should_log_fallback(host, port)).join().unwrap()
        });

        assert_eq!(logged, [true, false, true, true]);
    }
}
