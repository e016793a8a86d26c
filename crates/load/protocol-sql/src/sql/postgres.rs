//! The client protocol of PostgreSQL.
//!
//! A query without parameters is a single message. A query with parameters is parsed into a
//! prepared statement, which is then bound to the values and executed, all in one round trip. The
//! server keeps a statement that has a name, so that later calls can skip the parsing. The unnamed
//! statement (`""`) lasts only until the next query.
//!
//! Values are sent as text, so the server infers their types.

mod login;
mod messages;
mod plain_response;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::rc::Rc;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::sql::arrays;
use crate::sql::postgres::login::{Backend, Login, negotiate_tls};
use crate::sql::postgres::messages::{Column, ServerError};
use crate::sql::postgres::plain_response::PlainResponse;
use crate::sql::query::{PREPARED_MAX, Param, Prepare, Query, SqlError};
use crate::sql::rows::Rows;
use crate::sql::server::Server;

const UNNAMED: &str = "";
/// Makes a `Describe` or `Close` message refer to a prepared statement.
const STATEMENT: u8 = b'S';
/// The SQLSTATE for a prepared statement that does not exist.
const UNKNOWN_STATEMENT: &str = "26000";
/// The SQLSTATEs with which a prepared statement fails after a change of the schema. The statement
/// keeps the types that its result columns and parameters had when it was prepared.
const OUTDATED_STATEMENT: [&str; 3] = [
    "0A000", // The result columns have changed.
    "42804", // A parameter does not have the type of its column.
    "42883", // No operator or function takes the type of a parameter.
];

pub(super) struct Connection {
    pub(super) wire: Wire,
    /// Messages that have not been sent yet.
    out: BytesMut,
    /// The named statements that the server should have.
    prepared: Vec<PreparedStatement>,
    /// The parameters of each query that was used with a list.
    array_parameters: Vec<ArrayParameters>,
    /// The parameter types that the last response has described, until they are taken.
    described_types: Vec<u32>,
    /// The transaction status after the last query.
    pub(super) status: Status,
    /// Whether statements must stay unnamed, because a pooler such as PgBouncer may pass each
    /// transaction to a different server connection.
    loses_statements: bool,
    pub(super) backend: Backend,
}

struct PreparedStatement {
    query: Rc<str>,
    name: String,
    /// The server describes the columns only once, when the statement is prepared.
    columns: Vec<Column>,
}

/// Which parameters of a query are arrays.
struct ArrayParameters {
    query: Rc<str>,
    /// The IDs of the parameters' types. `is_array` is valid until the server infers others.
    types: Vec<u32>,
    is_array: Vec<bool>,
}

/// A named statement that was sent, but that the server has not accepted yet.
pub(super) struct PendingStatement<'a> {
    query: &'a Rc<str>,
    name: String,
}

impl Connection {
    /// Starts TLS if appropriate, and responds to the server's challenges until it is ready.
    pub(super) async fn log_in(
        wire: Wire,
        server: &Server,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let mut connection = Self {
            wire: negotiate_tls(wire, server, trace).await?,
            out: BytesMut::new(),
            prepared: Vec::new(),
            array_parameters: Vec::new(),
            described_types: Vec::new(),
            status: Status::None,
            loses_statements: server.options.loses_statements,
            backend: Backend::default(),
        };
        // This queues the startup message, with the user, the database, and the URL's settings.
        let mut login = Login::start(server, &connection.wire.stream.get(), &mut connection.out)?;

        loop {
            connection.flush(trace).await?;
            match connection.next_message(trace).await? {
                Message::ReadyForQuery(_) => {
                    // If the URL requires channel binding, which ties the login to the TLS
                    // certificate, the server must not skip it.
                    login.check_binding()?;
                    return Ok(connection);
                }
                Message::ErrorResponse(body) => {
                    return Err(refused(ServerError::parse(&body)?.error.message));
                }
                // The key is needed to cancel a query, and reveals a pooler. The parameters say
                // whether the server is a standby or read-only, for the choice among several hosts.
                Message::BackendKeyData(body) => connection.backend.record_key(&body),
                Message::ParameterStatus(body) => connection.backend.record_parameter(&body)?,
                Message::NoticeResponse(_) => {}
                challenge => login.respond(challenge, &mut connection.out)?,
            }
        }
    }

    async fn flush(&mut self, trace: &Trace) -> Result<(), Failure> {
        if !self.out.is_empty() {
            self.wire.send(&self.out, trace).await?;
            self.out.clear();
        }
        Ok(())
    }

    async fn next_message(&mut self, trace: &Trace) -> Result<Message, Failure> {
        loop {
            if let Some(header) = self.wire.input.first_chunk() {
                messages::check_length(*header, &self.wire.input)?;
                if let Some(message) =
                    Message::parse(&mut self.wire.input).map_err(protocol_violation)?
                {
                    return Ok(message);
                }
            }
            self.wire.fill(trace).await?;
        }
    }

    /// Cancels the running query over `wire`, which is a new connection to the same server.
    pub(super) async fn cancel(&self, wire: Wire, server: &Server) -> Result<(), Failure> {
        let Some(key) = &self.backend.cancel_key else { return Ok(()) };
        let trace = &Trace::default();
        let mut wire = negotiate_tls(wire, server, trace).await?;

        let mut out = BytesMut::new();
        frontend::cancel_request(key.process_id, key.secret, &mut out);
        wire.send(&out, trace).await?;

        // The server responds by closing the connection. A pooler gives up if we close it first.
        let _closed = wire.fill(trace).await;
        Ok(())
    }

    pub(super) fn start_rollback(&mut self) -> bool {
        frontend::query("ROLLBACK", &mut self.out).is_ok() && self.wire.try_send(&self.out.split())
    }

    /// Runs a query, and returns its SQL error if it has one. The connection stays usable after an
    /// SQL error, but not after a `Failure`. `rows` receives the result.
    pub(super) async fn run(
        &mut self,
        query: &Query,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let Some(mut params) = query.params.as_deref() else {
            return self.run_text(&query.text, rows, trace).await;
        };

        let converted;
        if params.iter().any(|param| matches!(param, Param::List(_))) {
            converted = match Box::pin(self.convert_lists(&query.text, params, trace)).await? {
                Ok(params) => params,
                Err(error) => return Ok(Some(error)),
            };
            params = &converted;
        }

        // The loop repeats at most once, if the server has lost a cached statement.
        let was_in_transaction = self.status != Status::None;
        loop {
            let uses_cache = self.uses_cache(query.prepare, was_in_transaction);
            let cached = if uses_cache { self.find_prepared(&query.text) } else { None };
            let pending = self
                .write_query(&query.text, params, cached, uses_cache)
                .map_err(protocol_violation)?;
            self.flush(trace).await?;

            let error = self.read_response(cached, pending, rows, trace).await?;
            self.forget_changed_parameters(&query.text);

            let is_statement_lost = cached.is_some()
                && error.as_ref().is_some_and(|error| error.state == UNKNOWN_STATEMENT);
            if !is_statement_lost {
                return Ok(error);
            }

            // Nothing has run, so the query can be sent again, unless the error has aborted a
            // transaction. A pooler that has lost one statement will lose more.
            self.prepared.clear();
            // `is_pooler` guesses from the process ID that the server sent during the login.
            self.loses_statements = self.backend.is_pooler();
            if was_in_transaction {
                return Ok(error);
            }
        }
    }

    /// Forgets which parameters of a query are arrays, if the server has just described other types
    /// for them, as after `ALTER TABLE`.
    fn forget_changed_parameters(&mut self, text: &Rc<str>) {
        let types = std::mem::take(&mut self.described_types);
        if !types.is_empty() {
            self.array_parameters.retain(|known| known.query != *text || known.types == types);
        }
    }

    /// Whether a query should use a named statement.
    fn uses_cache(&self, prepare: Prepare, is_in_transaction: bool) -> bool {
        if self.loses_statements {
            return false;
        }
        match prepare {
            Prepare::Never => false,
            // A lost statement costs only a round trip, except that it aborts a transaction.
            Prepare::IfSafe => !is_in_transaction || !self.backend.is_pooler(),
            Prepare::Always => true,
        }
    }

    fn find_prepared(&self, text: &Rc<str>) -> Option<usize> {
        self.prepared.iter().position(|statement| statement.query == *text)
    }

    /// Queues the messages that run a query with parameters. `cached` is its index in `prepared`.
    /// Returns the new named statement, if the messages create one.
    fn write_query<'a>(
        &mut self,
        text: &'a Rc<str>,
        params: &[Param],
        cached: Option<usize>,
        uses_cache: bool,
    ) -> io::Result<Option<PendingStatement<'a>>> {
        let out = &mut self.out;
        if let Some(index) = cached {
            // This queues `Bind`, `Execute`, and `Sync`.
            messages::write_execution(&self.prepared[index].name, params, out)?;
            return Ok(None);
        }

        let mut pending = None;
        if uses_cache && self.prepared.len() < PREPARED_MAX {
            // Behind a pooler, another client may have prepared the name already. Closing a
            // statement that does not exist is harmless.
            let name = statement_name(text);
            frontend::close(STATEMENT, &name, out)?;
            pending = Some(PendingStatement { query: text, name });
        }

        let name = pending.as_ref().map_or(UNNAMED, |statement| &statement.name);
        // The empty list lets the server infer the types of the parameters.
        frontend::parse(name, text, [], out)?;
        frontend::describe(STATEMENT, name, out)?;
        messages::write_execution(name, params, out)?;
        Ok(pending)
    }

    async fn run_text(
        &mut self,
        text: &str,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        frontend::query(text, &mut self.out).map_err(protocol_violation)?;
        self.flush(trace).await?;
        self.read_response(None, None, rows, trace).await
    }

    /// Converts lists to array literals where the query expects an array. Other lists stay JSON.
    /// The first use of a query costs extra round trips, to learn the types of its parameters.
    /// The inner error comes from those round trips, or from a list that cannot be decoded.
    async fn convert_lists(
        &mut self,
        text: &Rc<str>,
        params: &[Param],
        trace: &Trace,
    ) -> Result<Result<Vec<Param>, SqlError>, Failure> {
        if let Some(known) = self.array_parameters.iter().find(|known| known.query == *text) {
            return Ok(arrays::convert_params(params, &known.is_array));
        }

        // The query is described without being run. The response fills `described_types`.
        frontend::parse(UNNAMED, text, [], &mut self.out).map_err(protocol_violation)?;
        frontend::describe(STATEMENT, UNNAMED, &mut self.out).map_err(protocol_violation)?;
        frontend::sync(&mut self.out);
        self.flush(trace).await?;
        if let Some(error) = self.read_response(None, None, &mut Rows::count_only(), trace).await? {
            return Ok(Err(error));
        }

        let types = std::mem::take(&mut self.described_types);
        let mut is_array = Vec::new();
        for &id in &types {
            if let Some(known) = arrays::is_array(id) {
                is_array.push(known);
                continue;
            }

            // The type is not a common one. In the server's catalog, arrays have the category `A`.
            let lookup =
                format!("SELECT 1 FROM pg_catalog.pg_type WHERE oid = {id} AND typcategory = 'A'");
            let matches = &mut Rows::count_only();
            if let Some(error) = self.run_text(&lookup, matches, trace).await? {
                return Ok(Err(error));
            }
            is_array.push(matches.count > 0);
        }

        let converted = arrays::convert_params(params, &is_array);
        // When the cache is full, this entry replaces the newest one.
        self.array_parameters.truncate(PREPARED_MAX - 1);
        self.array_parameters.push(ArrayParameters { query: Rc::clone(text), types, is_array });
        Ok(converted)
    }

    /// Reads messages until the server is ready for the next query, even after an SQL error.
    ///
    /// `cached` is the index in `prepared` of the statement that is running. A `pending` statement
    /// is added there once the server has parsed it. Both are `None` for an unnamed statement.
    pub(super) async fn read_response(
        &mut self,
        mut cached: Option<usize>,
        mut pending: Option<PendingStatement<'_>>,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        if self.wire.input.is_empty() {
            self.wire.fill(trace).await?;
        }
        if !rows.needs_values()
            && let Some(response) = PlainResponse::parse(&self.wire.input)
        {
            self.wire.input.clear();
            rows.count = rows.count.saturating_add(response.row_count);
            rows.completed_results += 1;
            self.status = response.status;
            return Ok(None);
        }

        let mut uncached_columns = Vec::new();
        let mut statement_rows = 0;
        let mut has_committed = false;
        let mut sql_error = None;

        loop {
            let message = self.next_message(trace).await?;
            let columns =
                cached.map_or(&mut uncached_columns, |index| &mut self.prepared[index].columns);
            match message {
                Message::ParseComplete => {
                    if let Some(PendingStatement { query, name }) = pending.take() {
                        cached = Some(self.prepared.len());
                        let query = Rc::clone(query);
                        self.prepared.push(PreparedStatement { query, name, columns: Vec::new() });
                    }
                }
                Message::ParameterDescription(body) => {
                    self.described_types =
                        body.parameters().collect().map_err(protocol_violation)?;
                }
                Message::RowDescription(body) => *columns = messages::parse_columns(&body)?,

                Message::DataRow(body) => {
                    statement_rows += 1;
                    // Rows are converted to JSON only if something reads the body, such as a check.
                    if rows.needs_values() {
                        messages::add_row(&body, columns, rows)?;
                    }
                }
                // One statement has ended.
                Message::CommandComplete(body) => {
                    let tag = body.tag().map_err(protocol_violation)?;
                    let tag_count = messages::row_count(tag.as_bytes());
                    rows.count = rows.count.saturating_add(tag_count.unwrap_or(statement_rows));
                    rows.completed_results += 1;
                    statement_rows = 0;
                    has_committed |= tag == "COMMIT";
                }

                Message::CopyInResponse(_) => {
                    return Err(protocol_violation("`COPY … FROM STDIN` is not supported"));
                }
                Message::ErrorResponse(body) => {
                    let ServerError { mut error, ends_connection } = ServerError::parse(&body)?;
                    // The server closes the connection after the severities `FATAL` and `PANIC`.
                    if ends_connection {
                        return Err(Failure::new(Outcome::Reset, error.message));
                    }
                    // The next call will prepare the statement again.
                    if OUTDATED_STATEMENT.contains(&error.state.as_str())
                        && let Some(index) = cached.take()
                    {
                        let outdated = self.prepared.swap_remove(index);
                        self.array_parameters.retain(|known| known.query != outdated.query);
                    }
                    // The error does not undo what earlier statements of the query have committed.
                    // With this flag, the session reports the effect as unknown instead of refused.
                    error.is_partial |= has_committed;
                    sql_error = Some(error);
                }

                Message::ReadyForQuery(body) => {
                    self.status = messages::transaction_status(body.status());
                    return Ok(sql_error);
                }
                _ => {}
            }
        }
    }
}

/// Derives the name of a statement from its text. Behind a pooler, clients share the statements of
/// a server connection, so a name must mean the same to all of them.
fn statement_name(text: &str) -> String {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    format!("h{:016x}", hasher.finish())
}
