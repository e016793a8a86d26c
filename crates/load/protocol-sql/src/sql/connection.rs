//! A connection to either kind of server.

use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, refused};

use crate::sql::query::{Query, SqlError};
use crate::sql::rows::Rows;
use crate::sql::server::{Role, Server};
use crate::sql::{mysql, postgres};

/// PostgreSQL's SQLSTATE for a write in a read-only transaction.
const READ_ONLY_TRANSACTION: &str = "25006";
/// MySQL's error for a statement that a server option forbids. The message names the option.
const OPTION_PREVENTS_STATEMENT: u16 = 1290;
/// MySQL's error for a write to a server in read-only mode.
const READ_ONLY_MODE: u16 = 1836;

pub(super) enum Connection {
    Postgres(postgres::Connection),
    MySql(mysql::Connection),
}

impl Connection {
    pub(super) async fn log_in(
        wire: Wire,
        server: &Server,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        Ok(if server.is_postgres() {
            Self::Postgres(postgres::Connection::log_in(wire, server, trace).await?)
        } else {
            Self::MySql(mysql::Connection::log_in(wire, server, trace).await?)
        })
    }

    /// Runs a query, and returns its SQL error if it has one. After a `Failure`, the connection is
    /// unusable.
    pub(super) async fn run(
        &mut self,
        query: &Query,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        match self {
            Self::Postgres(connection) => connection.run(query, rows, trace).await,
            Self::MySql(connection) => connection.run(query, rows, trace).await,
        }
    }

    pub(super) const fn status(&self) -> Status {
        match self {
            Self::Postgres(connection) => connection.status,
            Self::MySql(connection) => connection.status(),
        }
    }

    /// Sends a `ROLLBACK` without waiting. If that returns false, the connection is unusable.
    pub(super) fn start_rollback(&mut self) -> bool {
        match self {
            Self::Postgres(connection) => connection.start_rollback(),
            Self::MySql(connection) => connection.start_rollback(),
        }
    }

    /// Reads the response to [`Self::start_rollback`].
    pub(super) async fn finish_rollback(&mut self) -> Result<(), Failure> {
        let rows = &mut Rows::count_only();
        let trace = &Trace::default();
        let error = match self {
            Self::Postgres(connection) => connection.read_response(None, None, rows, trace).await?,
            Self::MySql(connection) => {
                connection.read_results(mysql::RowFormat::Text, rows, trace).await?
            }
        };
        error.map_or(Ok(()), |error| Err(refused(error.message)))
    }

    /// Only a PostgreSQL URL can ask for a role.
    pub(super) const fn has_role(&self, role: Role) -> bool {
        match self {
            Self::Postgres(connection) => {
                role.accepts(connection.backend.is_standby, connection.backend.is_read_only)
            }
            Self::MySql(_) => true,
        }
    }

    /// Whether an error suggests that writes belong on another server, as after a failover.
    pub(super) fn is_read_only_error(&self, error: &SqlError, role: Role) -> bool {
        match self {
            Self::Postgres(connection) => {
                // A primary gives the same error after the test's own `BEGIN READ ONLY`.
                let expects_other_server =
                    role == Role::ReadWrite || (role == Role::Any && connection.backend.is_standby);
                expects_other_server && error.state == READ_ONLY_TRANSACTION
            }
            Self::MySql(_) => {
                // Other options share the second number, and only the message names the option.
                error.number == READ_ONLY_MODE
                    || (error.number == OPTION_PREVENTS_STATEMENT
                        && error.message.contains("read-only"))
            }
        }
    }

    pub(super) const fn is_autocommit_off(&self) -> bool {
        matches!(self, Self::MySql(connection) if connection.is_autocommit_off)
    }

    pub(super) const fn wire(&mut self) -> &mut Wire {
        match self {
            Self::Postgres(connection) => &mut connection.wire,
            Self::MySql(connection) => &mut connection.wire,
        }
    }

    /// The message that ends a session gracefully: `Terminate` or `COM_QUIT`.
    pub(super) const fn quit_message(&self) -> &'static [u8] {
        match self {
            Self::Postgres(_) => b"X\0\0\0\x04",
            Self::MySql(_) => b"\x01\0\0\0\x01",
        }
    }
}
