//! Decides whether a connection that a step has opened is reopened after it breaks.
//!
//! A step in an iteration runs again, and so repairs its own connection. The setup of a VU does not,
//! so without reopening, one restart of the server would fail the rest of the test.

use std::rc::Rc;

use hyperscale_protocol::{StreamToken, Trace};

/// The statuses with which HTTP and gRPC reject a token.
const UNAUTHORIZED: u16 = 401;
const UNAUTHENTICATED: u16 = 16;

/// The step that opened a connection.
pub(crate) struct Opening<S> {
    pub(crate) step: Rc<S>,
    pub(crate) token: Option<Rc<StreamToken>>,
}

impl<S> Opening<S> {
    /// The OAuth header for the next connection.
    pub(crate) fn authorization(&self) -> Option<Rc<str>> {
        self.token.as_ref().map(|token| Rc::clone(&token.current.borrow()))
    }

    /// Notes whether the server has rejected the token, so that the next step gets a new one.
    pub(crate) fn note_status(&self, trace: &Trace) {
        if let Some(token) = &self.token {
            token
                .is_refused
                .set(matches!(trace.status.get(), Some(UNAUTHORIZED | UNAUTHENTICATED)));
        }
    }
}

/// Remembers how a connection was opened, for as long as repeating that would restore its state.
pub(crate) struct Reconnect<S> {
    opening: Option<Opening<S>>,
    is_from_setup: bool,
}

impl<S> Reconnect<S> {
    pub(crate) const fn never() -> Self {
        Self { opening: None, is_from_setup: false }
    }

    pub(crate) fn new(step: &Rc<S>, token: Option<&str>) -> Self {
        let opening =
            Opening { step: Rc::clone(step), token: token.map(StreamToken::new).map(Rc::new) };
        Self { opening: Some(opening), is_from_setup: false }
    }

    /// Notes that a step sends a message. In the setup, that may be a login or a subscription, which
    /// a new connection would lack.
    pub(crate) fn note_message(&mut self) {
        if !self.is_from_setup {
            self.opening = None;
        }
    }

    pub(crate) const fn end_setup(&mut self) {
        self.is_from_setup = true;
    }

    /// Returns the step to repeat, or `None` if the connection must stay closed.
    pub(crate) fn opening(&self) -> Option<&Opening<S>> {
        self.opening.as_ref().filter(|_| self.is_from_setup)
    }
}
