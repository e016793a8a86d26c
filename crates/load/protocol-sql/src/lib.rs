//! Clients for PostgreSQL and MySQL, which the `sql` step and the SQL outputs use.
//!
//! [`SQL`] is the protocol of the step. A query passes through these modules:
//!
//! - `client` reads the keys of the step and reports its result. `parameters` interprets the URL,
//!   and `statements` finds what the SQL text does to its session.
//! - `database` is the session of a virtual user (VU). It reconnects when necessary, replays the
//!   session's settings, and refuses queries that depend on state that it cannot restore.
//! - `postgres` and `mysql` implement the wire protocols. Libraries only encode and decode the
//!   messages, so that connections use the test's dialer and every byte is counted.
//! - `rows` writes the result as JSON, if a check or a capture reads it.
//!
//! Outputs use `SqlClient`, which is a single connection without session tracking. Only their
//! `SqlAddress` reads local files and environment variables. A step must not do so, because it has
//! to behave in the same way on every worker.

mod sql;

pub use crate::sql::PROTOCOL as SQL;
pub use crate::sql::normalize::normalized_statement;
#[cfg(feature = "sql")]
pub use crate::sql::{SqlAddress, SqlAddressError, SqlClient, SqlError};
