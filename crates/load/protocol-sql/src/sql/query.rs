//! Queries and their errors, which are the same for PostgreSQL and MySQL.

use std::rc::Rc;

/// Maximum number of prepared statements that a connection keeps.
pub(crate) const PREPARED_MAX: usize = 256;

/// A value to bind.
#[derive(Debug, Clone)]
pub(crate) enum Param {
    Null,
    Bool(bool),
    /// A number as it was written, so that it loses no precision.
    Number(String),
    Text(String),
    /// A list, as JSON.
    List(String),
    /// Binary data, which only scripts can bind.
    Bytes(Vec<u8>),
}

#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) text: Rc<str>,
    /// With `None`, the text is sent without being prepared, and can have several statements.
    pub(crate) params: Option<Vec<Param>>,
    pub(crate) prepare: Prepare,
}

impl Query {
    pub(crate) fn plain(text: impl Into<Rc<str>>) -> Self {
        Self { text: text.into(), params: None, prepare: Prepare::Never }
    }
}

/// Whether a connection keeps the prepared statement of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prepare {
    Never,
    /// Keep it, except within a transaction behind a connection pooler, which could lose it.
    IfSafe,
    Always,
}

/// An error with which a statement ended. The connection is still usable.
#[derive(Debug, Clone)]
pub struct SqlError {
    /// MySQL's error number. It is 1 for all other errors.
    pub(crate) number: u16,
    /// The SQLSTATE, such as `42P01`; empty if the server sent none.
    pub state: String,
    /// The server's message, with its code.
    pub message: String,
    /// Whether earlier statements of its query, or the statement itself, may have been committed.
    pub(crate) is_partial: bool,
}

impl SqlError {
    /// An error that the client found.
    pub(crate) fn client_side(message: impl Into<String>) -> Self {
        Self { number: 1, state: String::new(), message: message.into(), is_partial: false }
    }
}
