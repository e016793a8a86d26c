//! Lets the runtime renew the OAuth token with which a protocol reopens a stream.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

/// The `authorization` header of a stream. The VU's current token may belong to another user.
pub struct StreamToken {
    /// The value with which the stream was first opened, which identifies its grant.
    pub original: Rc<str>,
    /// The value for the next connection.
    pub current: RefCell<Rc<str>>,
    /// Whether the server has rejected the current value.
    pub is_refused: Cell<bool>,
}

impl StreamToken {
    /// Remembers the header with which a stream was opened.
    #[must_use]
    pub fn new(authorization: &str) -> Self {
        let original: Rc<str> = authorization.into();
        Self { current: RefCell::new(Rc::clone(&original)), original, is_refused: Cell::new(false) }
    }
}

impl fmt::Debug for StreamToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamToken").finish_non_exhaustive()
    }
}
