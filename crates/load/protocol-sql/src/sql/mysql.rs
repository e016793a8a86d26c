//! The client protocol of MySQL and MariaDB.
//!
//! A query without parameters is sent as text, and its rows arrive as text. A query with parameters
//! is first prepared, in a round trip of its own, and its rows arrive in a binary format. Packets
//! have sequence numbers, which restart with each command.

mod execution;
mod login;
mod values;

use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{KEPT_BYTES_MAX, Trace};
use mysql_common::constants::{CapabilityFlags, Command, MAX_PAYLOAD_LEN, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{
    Column, ComStmtClose, CommonOkPacket, HandshakePacket, OkPacketDeserializer, StmtPacket,
};
use mysql_common::proto::codec::PacketCodec;
use mysql_common::proto::{Binary, MyDeserialize, MySerialize, Text};
use mysql_common::row::RowDeserializer;
use mysql_common::value::ServerSide;

use crate::sql::mysql::login::{BASE_CAPABILITIES, Login, PACKET_BYTES_MAX};
use crate::sql::query::{PREPARED_MAX, Param, Prepare, Query, SqlError};
use crate::sql::rows::Rows;
use crate::sql::server::Server;
use crate::sql::statements::Statements;

/// The header of a packet has a 24-bit little-endian length, and a sequence number.
const HEADER_BYTES: usize = 4;

// The first bytes of packets.
const OK: u8 = 0;
const MORE_AUTH_DATA: u8 = 1;
const AUTH_SWITCH: u8 = 0xfe;
const END: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// A row can also begin with the byte [`END`], but then an 8-byte length follows it.
const END_PACKET_BYTES_MAX: usize = 8;
const SQLSTATE_BYTES: usize = 5;
/// The beginning of every column definition.
const CATALOG: &[u8] = b"\x03def";
/// Errors with which a server or a proxy ends the connection: a shutdown, a killed connection, two
/// kinds of lost backend, and an idle timeout. The outcome of the query is then unknown.
const FATAL_ERRORS: [u16; 5] = [1_053, 1_927, 2_006, 2_013, 4_031];
/// Errors after which data may have changed: an interrupted query, and an error during a commit.
const UNCERTAIN_ERRORS: [u16; 2] = [1_317, 1_180];

pub(super) struct Connection {
    pub(super) wire: Wire,
    codec: PacketCodec,
    /// The payload of the last packet that was read. It also serves as a buffer for encoding.
    packet: Vec<u8>,
    /// Packets that have not been sent yet.
    out: BytesMut,
    /// The statements that the server keeps for this connection, by their text.
    prepared: Vec<(Rc<str>, StmtPacket)>,
    /// The ID by which `KILL` refers to this connection.
    pub(super) id: u32,
    is_in_transaction: bool,
    /// Whether the open transaction has changed rows.
    has_changes: bool,
    pub(super) is_autocommit_off: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum RowFormat {
    Text,
    Binary,
}

impl Connection {
    fn new(wire: Wire) -> Self {
        let mut codec = PacketCodec::default();
        codec.max_allowed_packet = KEPT_BYTES_MAX;
        Self {
            wire,
            codec,
            packet: Vec::new(),
            out: BytesMut::new(),
            prepared: Vec::new(),
            id: 0,
            is_in_transaction: false,
            has_changes: false,
            is_autocommit_off: false,
        }
    }

    /// Reads the server's greeting, starts TLS if appropriate, and authenticates.
    pub(super) async fn log_in(
        mut wire: Wire,
        Server { url, tls, .. }: &Server,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        // A greeting is shorter than 64 KiB, and has the sequence number 0. Checking that first
        // avoids waiting for a huge packet from a server of another protocol.
        while wire.input.len() < HEADER_BYTES {
            wire.fill(trace).await?;
        }
        if !matches!(wire.input[..], [_, _, 0, 0, ..]) {
            return Err(wrong_protocol("MySQL", &wire.input));
        }

        let mut connection = Self::new(wire);
        connection.read_packet(trace).await?.map_err(refusal)?;
        let greeting = connection.parse::<HandshakePacket<'_>>(())?.into_owned();
        connection.id = greeting.connection_id();

        // This fails if the URL requires TLS and the server does not offer it.
        let is_tls =
            tls.should_start(greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL))?;
        if is_tls {
            connection.queue(&login::tls_request(&greeting, url))?;
            connection.flush(trace).await?;
            connection.wire =
                connection.wire.start_tls(&url.origin.host, tls.verify(), trace).await?;
        }

        // This writes the user, the database, and a first proof of the password to `packet`.
        let mut login = Login::start(&greeting, url, is_tls, &mut connection.packet)?;
        connection.queue_payload()?;

        // The server sends further challenges, possibly for another method, until it is satisfied.
        loop {
            connection.flush(trace).await?;
            let response = match connection.read_packet(trace).await?.map_err(refusal)? {
                OK => return Ok(connection),
                AUTH_SWITCH => login.switch_method(&connection.parse(())?)?,
                // The server may escape a challenge with this byte, which the library must not see.
                MORE_AUTH_DATA => login.respond(&connection.packet[1..])?,
                _ => login.respond(&connection.packet)?,
            };
            if let Some(mut data) = response.data() {
                connection
                    .codec
                    .encode(&mut data, &mut connection.out)
                    .map_err(protocol_violation)?;
            }
        }
    }

    fn queue(&mut self, packet: &impl MySerialize) -> Result<(), Failure> {
        self.packet.clear();
        packet.serialize(&mut self.packet);
        self.queue_payload()
    }

    /// Queues the content of `self.packet`, with a header.
    fn queue_payload(&mut self) -> Result<(), Failure> {
        self.codec.encode(&mut &self.packet[..], &mut self.out).map_err(protocol_violation)
    }

    async fn flush(&mut self, trace: &Trace) -> Result<(), Failure> {
        self.wire.send(&self.out, trace).await?;
        self.out.clear();
        Ok(())
    }

    async fn send_command(
        &mut self,
        command: Command,
        text: &str,
        trace: &Trace,
    ) -> Result<(), Failure> {
        self.codec.reset_seq_id();
        let command = [command as u8];
        let mut packet = command.as_slice().chain(text.as_bytes());
        self.codec.encode(&mut packet, &mut self.out).map_err(protocol_violation)?;
        self.flush(trace).await
    }

    /// Reads a packet into `self.packet`. Returns its first byte, or the error that it reports.
    async fn read_packet(&mut self, trace: &Trace) -> Result<Result<u8, SqlError>, Failure> {
        self.packet.clear();
        while !self
            .codec
            .decode(&mut self.wire.input, &mut self.packet)
            .map_err(protocol_violation)?
        {
            self.wire.fill(trace).await?;
        }
        let first = *self
            .packet
            .first()
            .ok_or_else(|| protocol_violation("the server sent an empty packet"))?;
        Ok(parse_error(&self.packet).map_or(Ok(first), Err))
    }

    /// Parses the last packet that was read.
    fn parse<'a, T: MyDeserialize<'a>>(&'a self, context: T::Ctx) -> Result<T, Failure> {
        ParseBuf(&self.packet).parse(context).map_err(protocol_violation)
    }

    /// Reads `count` column definitions and the packet that ends them, which is absent if there are
    /// no columns. The definitions are parsed and returned only if they are needed.
    async fn read_columns(
        &mut self,
        count: u64,
        are_needed: bool,
        trace: &Trace,
    ) -> Result<Option<Arc<[Column]>>, Failure> {
        let count = u16::try_from(count).map_err(protocol_violation)?;
        let mut columns = Vec::new();
        for _ in 0..count {
            self.read_packet(trace).await?.map_err(refusal)?;
            if are_needed {
                columns.push(self.parse(())?);
            } else if !self.packet.starts_with(CATALOG) {
                return Err(wrong_protocol("MySQL", &self.packet));
            }
        }

        if count > 0 {
            self.read_packet(trace).await?.map_err(refusal)?;
        }
        Ok(are_needed.then(|| columns.into()))
    }

    /// Runs a query, and returns its SQL error if it has one. The connection stays usable after an
    /// SQL error, but not after a `Failure`. `rows` receives the result.
    pub(super) async fn run(
        &mut self,
        query: &Query,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let error = match &query.params {
            Some(params) => self.execute(query, params, rows, trace).await?,
            None => {
                self.send_command(Command::COM_QUERY, &query.text, trace).await?;
                self.read_results(RowFormat::Text, rows, trace).await?
            }
        };
        if let Some(error) = error.as_ref().filter(|error| FATAL_ERRORS.contains(&error.number)) {
            return Err(Failure::new(Outcome::Reset, &error.message));
        }

        // An error does not say whether the server has rolled the transaction back, as after a
        // deadlock, or whether a procedure has begun one. The response to a ping has that status.
        // The argument `false` parses the query as MySQL instead of PostgreSQL.
        if error.is_some()
            && (self.is_in_transaction || Statements::of(&query.text, false).calls_routine)
        {
            self.send_command(Command::COM_PING, "", trace).await?;
            self.read_results(RowFormat::Text, &mut Rows::count_only(), trace).await?;
        }
        Ok(error)
    }

    pub(super) const fn status(&self) -> Status {
        if !self.is_in_transaction {
            Status::None
        } else if self.is_autocommit_off && !self.has_changes {
            // Without autocommit, even a `SELECT` opens a transaction, which a test need not end.
            Status::Empty
        } else {
            Status::Open
        }
    }

    pub(super) fn start_rollback(&mut self) -> bool {
        self.codec.reset_seq_id();
        let packet = [&[Command::COM_QUERY as u8][..], b"ROLLBACK"].concat();
        self.codec.encode(&mut &packet[..], &mut self.out).is_ok()
            && self.wire.try_send(&self.out.split())
    }

    /// Runs a query with parameters, and prepares it first unless its statement is cached.
    async fn execute(
        &mut self,
        query: &Query,
        params: &[Param],
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let cached = self.find_prepared(&query.text);
        // `IfSafe` acts like `Always` here, because only the PostgreSQL client detects poolers.
        let keeps_statement = cached.is_some()
            || (query.prepare != Prepare::Never && self.prepared.len() < PREPARED_MAX);

        let statement = match cached {
            Some(statement) => statement,
            None => {
                self.send_command(Command::COM_STMT_PREPARE, &query.text, trace).await?;
                if let Err(error) = self.read_packet(trace).await? {
                    return Ok(Some(error));
                }
                let statement: StmtPacket = self.parse(())?;

                // These definitions are skipped, because each result describes its columns again.
                self.read_columns(statement.num_params().into(), false, trace).await?;
                self.read_columns(statement.num_columns().into(), false, trace).await?;
                if keeps_statement {
                    self.prepared.push((Rc::clone(&query.text), statement.clone()));
                }
                statement
            }
        };

        let mut error = self.queue_execution(&statement, params)?;
        if error.is_none() {
            self.flush(trace).await?;
            error = self.read_results(RowFormat::Binary, rows, trace).await?;
        }

        if !keeps_statement {
            // This command has no response, so it can wait and be sent with the next command.
            self.codec.reset_seq_id();
            self.queue(&ComStmtClose::new(statement.statement_id()))?;
        }
        Ok(error)
    }

    fn find_prepared(&self, text: &Rc<str>) -> Option<StmtPacket> {
        let (_, statement) = self.prepared.iter().find(|(known, _)| known == text)?;
        Some(statement.clone())
    }

    /// Queues the command that runs a statement, or returns an SQL error if the values do not fit.
    fn queue_execution(
        &mut self,
        statement: &StmtPacket,
        params: &[Param],
    ) -> Result<Option<SqlError>, Failure> {
        let expected = usize::from(statement.num_params());
        if params.len() != expected {
            let message =
                format!("the query takes {expected} values, and `params` has {}", params.len());
            return Ok(Some(SqlError::client_side(message)));
        }

        execution::write_command(statement.statement_id(), params, &mut self.packet);
        // Such values would need separate "long data" packets, which this client does not send.
        if self.packet.len() > MAX_PAYLOAD_LEN {
            self.packet = Vec::new();
            let message = format!("`params` has more than {PACKET_BYTES_MAX} bytes");
            return Ok(Some(SqlError::client_side(message)));
        }

        self.codec.reset_seq_id();
        self.queue_payload()?;
        Ok(None)
    }

    /// Reads the result of each statement in a query. An SQL error ends the response.
    pub(super) async fn read_results(
        &mut self,
        format: RowFormat,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let mut has_committed = false;
        let mut error = 'results: loop {
            let status = match self.read_packet(trace).await? {
                Err(error) => break error,
                // The statement returns no rows.
                Ok(OK) => self.record_changes(rows)?,
                // A result set has a column count, the columns, the rows, and an end packet.
                Ok(_) => {
                    let count = self.parse_column_count()?;
                    let columns = self.read_columns(count, rows.needs_values(), trace).await?;
                    loop {
                        match self.read_packet(trace).await? {
                            Err(error) => break 'results error,
                            Ok(END) if self.packet.len() <= END_PACKET_BYTES_MAX => break,
                            Ok(_) => self.add_row(columns.as_ref(), format, rows)?,
                        }
                    }
                    self.parse_end_status()?
                }
            };
            rows.completed_results += 1;

            self.is_autocommit_off = !status.contains(StatusFlags::SERVER_STATUS_AUTOCOMMIT);
            self.is_in_transaction = status.contains(StatusFlags::SERVER_STATUS_IN_TRANS);
            if !self.is_in_transaction {
                // The flags do not distinguish a commit from a rollback, so a commit is assumed.
                has_committed |= std::mem::take(&mut self.has_changes);
            }
            if !status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
                return Ok(None);
            }
        };

        // The error does not undo what earlier statements of the query have committed. With this
        // flag, the session reports the effect as unknown instead of refused.
        error.is_partial |= has_committed;
        Ok(Some(error))
    }

    /// Takes the number of changed rows and the generated ID from an OK packet.
    fn record_changes(&mut self, rows: &mut Rows<'_>) -> Result<StatusFlags, Failure> {
        let packet =
            self.parse::<OkPacketDeserializer<'_, CommonOkPacket>>(BASE_CAPABILITIES)?.into_inner();
        let changed_rows = packet.affected_rows();
        let status = packet.status_flags();

        rows.count = rows.count.saturating_add(changed_rows);
        rows.last_id = packet.last_insert_id().or(rows.last_id);
        self.has_changes |= changed_rows > 0;
        Ok(status)
    }

    /// The packet that ends the rows has a count of warnings, and the status. That is the old
    /// format, as the login does not set `CLIENT_DEPRECATE_EOF`.
    fn parse_end_status(&self) -> Result<StatusFlags, Failure> {
        let [END, _, _, low, high, ..] = self.packet[..] else {
            return Err(protocol_violation("a result ended without a status"));
        };
        StatusFlags::from_bits(u16::from_le_bytes([low, high]))
            .ok_or_else(|| protocol_violation("a result ended with unknown status flags"))
    }

    fn parse_column_count(&self) -> Result<u64, Failure> {
        match ParseBuf(&self.packet).checked_eat_lenenc_int() {
            Some(count @ 1..) => Ok(count),
            _ => Err(wrong_protocol("MySQL", &self.packet)),
        }
    }

    /// Counts the row in the last packet. Its values are decoded only if there are `columns`. They
    /// are then appended to the JSON body that checks and captures read.
    fn add_row(
        &self,
        columns: Option<&Arc<[Column]>>,
        format: RowFormat,
        rows: &mut Rows<'_>,
    ) -> Result<(), Failure> {
        rows.count = rows.count.saturating_add(1);
        let Some(columns) = columns else { return Ok(()) };
        // The library would panic on a binary value of a type that is internal to the server.
        if format == RowFormat::Binary && columns.iter().any(values::has_internal_type) {
            return Err(protocol_violation("a column has an unsupported type"));
        }

        let context = Arc::clone(columns);
        let row = match format {
            RowFormat::Binary => {
                self.parse::<RowDeserializer<ServerSide, Binary>>(context)?.into_inner()
            }
            RowFormat::Text => self.parse::<RowDeserializer<(), Text>>(context)?.into_inner(),
        };
        // `Row::unwrap` returns the values of the row.
        for (column, value) in columns.iter().zip(row.unwrap()) {
            values::add_value(rows, column, value);
        }
        rows.end_row();
        Ok(())
    }
}

/// Parses an error packet, which has a number, optionally `#` and an SQLSTATE, and a message.
fn parse_error(packet: &[u8]) -> Option<SqlError> {
    let [ERROR, low, high, rest @ ..] = packet else { return None };
    let (state, message) = match rest {
        [b'#', rest @ ..] => rest.split_at_checked(SQLSTATE_BYTES).unwrap_or_default(),
        _ => (&[][..], rest),
    };

    let number = u16::from_le_bytes([*low, *high]);
    let message = format!("{} (error {number})", String::from_utf8_lossy(message));
    let state = String::from_utf8_lossy(state).into_owned();
    Some(SqlError { number, state, message, is_partial: UNCERTAIN_ERRORS.contains(&number) })
}

/// The failure for an SQL error at a point where the connection cannot continue.
fn refusal(error: SqlError) -> Failure {
    refused(error.message)
}
