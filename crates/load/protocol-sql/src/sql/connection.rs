//! A connection to either kind of server.

use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, refused};

use crate::sql::query::{Query, Server, SqlError};
use crate::sql::rows::Rows;
use crate::sql::{mysql, postgres};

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
        Ok(match server.is_postgres() {
            true => Self::Postgres(postgres::Connection::log_in(wire, server, trace).await?),
            false => Self::MySql(mysql::Connection::log_in(wire, server, trace).await?),
        })
    }

    /// Returns the error with which the query has ended, if it has one.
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

    /// Reads its response.
    pub(super) async fn finish_rollback(&mut self) -> Result<(), Failure> {
        let (rows, trace) = (&mut Rows::new(None), &Trace::default());
        let error = match self {
            Self::Postgres(connection) => connection.read(None, None, rows, trace).await?,
            Self::MySql(connection) => connection.results(false, rows, trace).await?,
        };
        error.map_or(Ok(()), |error| Err(refused(error.message)))
    }

    /// The wire, and the message that ends the connection.
    pub(super) const fn wire(&mut self) -> (&mut Wire, &'static [u8]) {
        match self {
            Self::Postgres(connection) => (&mut connection.wire, b"X\0\0\0\x04"),
            Self::MySql(connection) => (&mut connection.wire, b"\x01\0\0\0\x01"),
        }
    }
}
