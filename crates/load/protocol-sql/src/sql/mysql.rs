//! The client protocol of MySQL and MariaDB.

use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, broken, foreign, refused};
use hyperscale_protocol::{KEPT_BYTES_MAX, Trace};
use mysql_common::auth::plugins::{AuthProc, ChallengeResponsePlugin as _, Context};
use mysql_common::constants::{CapabilityFlags as Can, ColumnType, Command, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{
    AuthPlugin, AuthSwitchRequest, Column, ComStmtClose, ComStmtExecuteRequestBuilder,
    CommonOkPacket, HandshakePacket, HandshakeResponse, OkPacketDeserializer, OldEofPacket,
    SslRequest, StmtPacket,
};
use mysql_common::proto::codec::PacketCodec;
use mysql_common::proto::{Binary, MyDeserialize, MySerialize, Text};
use mysql_common::row::RowDeserializer;
use mysql_common::value::{ServerSide, Value};

use crate::sql::query::{PREPARED_MAX, Param, Prepare, Query, Server, SqlError};
use crate::sql::rows::{Rows, Shape};
use crate::sql::statements::Statements;

const ALWAYS: Can = Can::CLIENT_PROTOCOL_41
    .union(Can::CLIENT_SECURE_CONNECTION)
    .union(Can::CLIENT_LONG_PASSWORD)
    .union(Can::CLIENT_TRANSACTIONS)
    .union(Can::CLIENT_PLUGIN_AUTH)
    .union(Can::CLIENT_MULTI_STATEMENTS)
    .union(Can::CLIENT_MULTI_RESULTS)
    .union(Can::CLIENT_PS_MULTI_RESULTS);
const UTF8MB4: u8 = 45;
const PACKET_BYTES: u32 = 1 << 24;
// The first bytes of packets.
const OK: u8 = 0;
const MORE: u8 = 1;
const END: u8 = 0xfe;
const ERROR: u8 = 0xff;
/// The beginning of each definition of a column.
const CATALOG: &[u8] = b"\x03def";
/// Errors with which a server or a proxy ends the connection, whatever became of the query.
const FATAL: [u16; 5] = [1_053, 1_927, 2_006, 2_013, 4_031];
/// An interrupted query, and an error during a commit.
const UNCERTAIN: [u16; 2] = [1_317, 1_180];

pub(super) struct Connection {
    pub(super) wire: Wire,
    codec: PacketCodec,
    packet: Vec<u8>,
    out: BytesMut,
    prepared: Vec<(Rc<str>, StmtPacket)>,
    /// The number by which `KILL` knows it.
    pub(super) id: u32,
    is_in_transaction: bool,
    /// Whether the open transaction has changed rows.
    has_changes: bool,
    /// Whether `autocommit` is off.
    pub(super) is_manual: bool,
}

#[derive(Clone, Copy)]
struct Login<'a> {
    password: &'a [u8],
    nonce: &'a [u8],
    is_tls: bool,
}

impl Context for Login<'_> {
    fn pass(&self) -> &[u8] {
        self.password
    }

    fn is_ipc_transport(&self) -> bool {
        false
    }

    fn is_tls_transport(&self) -> bool {
        self.is_tls
    }

    fn scramble(&self) -> &[u8] {
        self.nonce
    }

    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}

fn error_of(packet: &[u8]) -> Option<SqlError> {
    let [ERROR, low, high, rest @ ..] = packet else { return None };
    let (state, message) = match rest {
        [b'#', rest @ ..] => rest.split_at_checked(5).unwrap_or_default(),
        _ => (&[][..], rest),
    };
    let number = u16::from_le_bytes([*low, *high]);
    let message = format!("{} (error {number})", String::from_utf8_lossy(message));
    let state = String::from_utf8_lossy(state).into_owned();
    Some(SqlError { number, state, message, is_partial: UNCERTAIN.contains(&number) })
}

fn plugin(plugin: &AuthPlugin<'_>, is_tls: bool) -> Result<AuthProc, Failure> {
    if *plugin == AuthPlugin::MysqlClearPassword && !is_tls {
        return Err(refused("the server asks for the password in clear text; use TLS"));
    }
    plugin.init().map_err(refused)
}

fn bound(param: &Param) -> Value {
    match param {
        Param::Null => Value::NULL,
        Param::Bool(is_true) => Value::Int((*is_true).into()),
        Param::Number(text) if text.contains(['e', 'E']) => {
            text.parse().map_or_else(|_| text.into(), Value::Double)
        }
        // A decimal travels as its digits.
        Param::Number(text) => {
            (text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::UInt)))
                .unwrap_or_else(|_| Value::Bytes(text.clone().into_bytes()))
        }
        Param::Text(text) | Param::List(text) => Value::Bytes(text.clone().into_bytes()),
    }
}

/// The library has no value for a decimal. As text, 10.5 would be less than 9.5.
fn mark_decimals(execute: &mut [u8], params: &[Param]) {
    // Two bytes for each type follow the head, the bitmap of nulls, and a flag.
    let types = execute.iter_mut().skip(11 + params.len().div_ceil(8)).step_by(2);
    for (kind, param) in types.zip(params) {
        if matches!(param, Param::Number(_)) && *kind == ColumnType::MYSQL_TYPE_VAR_STRING as u8 {
            *kind = ColumnType::MYSQL_TYPE_NEWDECIMAL as u8;
        }
    }
}

/// Adds a value in the form that the text protocol has.
fn add(rows: &mut Rows<'_>, column: &Column, value: Value) {
    let kind = column.column_type();
    let fraction = |micros: u32| {
        format!(".{micros:06}")[..[0, 2, 3, 4, 5, 6, 7][usize::from(column.decimals().min(6))]]
            .to_owned()
    };
    let text = match value {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(bytes),
        Value::Int(number) => Some(number.to_string().into()),
        Value::UInt(number) => Some(number.to_string().into()),
        Value::Float(number) => Some(number.to_string().into()),
        Value::Double(number) => Some(number.to_string().into()),
        Value::Date(year, month, day, ..) if kind == ColumnType::MYSQL_TYPE_DATE => {
            Some(format!("{year:04}-{month:02}-{day:02}").into())
        }
        Value::Date(year, month, day, hour, minute, second, micros) => Some(
            format!(
                "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{}",
                fraction(micros)
            )
            .into(),
        ),
        Value::Time(is_negative, days, hours, minute, second, micros) => {
            let (sign, hours) =
                (if is_negative { "-" } else { "" }, u64::from(days) * 24 + u64::from(hours));
            Some(format!("{sign}{hours:02}:{minute:02}:{second:02}{}", fraction(micros)).into())
        }
    };
    let shape = match kind {
        ColumnType::MYSQL_TYPE_JSON => Shape::Json,
        _ if kind.is_numeric_type() => Shape::Number,
        _ => Shape::Text,
    };
    rows.value(&column.name_str(), shape, text.as_deref());
}

impl Connection {
    pub(super) async fn log_in(
        mut wire: Wire,
        Server { url, tls, .. }: &Server,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        while wire.input.len() < 4 {
            wire.fill(trace).await?;
        }
        // A greeting is short, and has the sequence number 0.
        if wire.input[2..4] != [0, 0] {
            return Err(foreign("MySQL", &wire.input));
        }
        let mut codec = PacketCodec::default();
        codec.max_allowed_packet = KEPT_BYTES_MAX;
        let mut own = Self {
            wire,
            codec,
            packet: Vec::new(),
            out: BytesMut::new(),
            prepared: Vec::new(),
            id: 0,
            is_in_transaction: false,
            has_changes: false,
            is_manual: false,
        };
        own.next(trace).await?.map_err(|error| refused(error.message))?;
        let greeting = own.parse::<HandshakePacket<'_>>(())?.into_owned();
        own.id = greeting.connection_id();
        let is_tls = tls.begins(greeting.capabilities().contains(Can::CLIENT_SSL))?;
        let database = Some(url.path.as_bytes()).filter(|name| !name.is_empty());
        let mut can = ALWAYS;
        can.set(Can::CLIENT_SSL, is_tls);
        can.set(Can::CLIENT_CONNECT_WITH_DB, database.is_some());
        can.set(
            Can::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA,
            greeting.capabilities().contains(Can::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA),
        );
        if is_tls {
            own.queue(&SslRequest::new(can, PACKET_BYTES, UTF8MB4))?;
            own.flush(trace).await?;
            own.wire = own.wire.start_tls(&url.origin.host, tls.verify(), trace).await?;
        }
        let (password, mut nonce) =
            (url.password.as_deref().unwrap_or_default().as_bytes(), greeting.nonce());
        let first = greeting.auth_plugin().filter(|it| *it == AuthPlugin::CachingSha2Password);
        let first = first.unwrap_or(AuthPlugin::MysqlNativePassword);
        let mut method = plugin(&first, is_tls)?;
        let response =
            method.run(Login { password, nonce: &nonce, is_tls }, &nonce).map_err(refused)?;
        let (user, version) = (
            url.user.as_deref().map(str::as_bytes),
            greeting.server_version_parsed().unwrap_or((5, 5, 3)),
        );
        own.queue(&HandshakeResponse::new(
            response.data(),
            version,
            user,
            database,
            Some(first),
            can,
            None,
            PACKET_BYTES,
        ))?;
        loop {
            own.flush(trace).await?;
            let challenge = match own.next(trace).await?.map_err(|error| refused(error.message))? {
                OK => return Ok(own),
                END => {
                    let switch = own.parse::<AuthSwitchRequest<'_>>(())?;
                    (method, nonce) =
                        (plugin(&switch.auth_plugin(), is_tls)?, switch.plugin_data().to_vec());
                    &nonce[..]
                }
                MORE => &own.packet[1..],
                _ => &own.packet[..],
            };
            let response = method
                .run(Login { password, nonce: &nonce, is_tls }, challenge)
                .map_err(refused)?;
            if let Some(mut data) = response.data() {
                own.codec.encode(&mut data, &mut own.out).map_err(broken)?;
            }
        }
    }

    fn queue(&mut self, packet: &impl MySerialize) -> Result<(), Failure> {
        self.packet.clear();
        packet.serialize(&mut self.packet);
        self.codec.encode(&mut &self.packet[..], &mut self.out).map_err(broken)
    }

    async fn flush(&mut self, trace: &Trace) -> Result<(), Failure> {
        self.wire.send(&self.out, trace).await?;
        self.out.clear();
        Ok(())
    }

    async fn command(
        &mut self,
        command: Command,
        text: &str,
        trace: &Trace,
    ) -> Result<(), Failure> {
        self.codec.reset_seq_id();
        let packet = [&[command as u8], text.as_bytes()].concat();
        self.codec.encode(&mut &packet[..], &mut self.out).map_err(broken)?;
        self.flush(trace).await
    }

    /// Reads a packet. Returns its first byte, or the content of an error packet.
    async fn next(&mut self, trace: &Trace) -> Result<Result<u8, SqlError>, Failure> {
        self.packet.clear();
        while !self.codec.decode(&mut self.wire.input, &mut self.packet).map_err(broken)? {
            self.wire.fill(trace).await?;
        }
        let first =
            *self.packet.first().ok_or_else(|| broken("the server sent an empty packet"))?;
        Ok(error_of(&self.packet).map_or(Ok(first), Err))
    }

    fn parse<'a, T: MyDeserialize<'a>>(&'a self, context: T::Ctx) -> Result<T, Failure> {
        ParseBuf(&self.packet).parse(context).map_err(broken)
    }

    /// Reads definitions of columns, with the packet that ends them. Returns them if they are wanted.
    async fn columns(
        &mut self,
        (count, are_wanted): (u64, bool),
        trace: &Trace,
    ) -> Result<Option<Arc<[Column]>>, Failure> {
        let count = u16::try_from(count).map_err(broken)?;
        let mut columns = Vec::new();
        for left in (0..=count).rev().filter(|_| count > 0) {
            self.next(trace).await?.map_err(|error| refused(error.message))?;
            match left {
                0 => {}
                _ if are_wanted => columns.push(self.parse(())?),
                _ if self.packet.starts_with(CATALOG) => {}
                _ => return Err(foreign("MySQL", &self.packet)),
            }
        }
        Ok(are_wanted.then(|| columns.into()))
    }

    pub(super) async fn run(
        &mut self,
        query: &Query,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let error = match &query.params {
            Some(params) => self.execute(query, params, rows, trace).await?,
            None => {
                self.command(Command::COM_QUERY, &query.text, trace).await?;
                self.results(false, rows, trace).await?
            }
        };
        if let Some(error) = error.as_ref().filter(|error| FATAL.contains(&error.number)) {
            return Err(Failure::new(Outcome::Reset, &error.message));
        }
        // An error does not say whether the server has rolled the transaction back, as after a
        // deadlock, or whether a procedure has begun one.
        if error.is_some()
            && (self.is_in_transaction || Statements::of(&query.text, false).calls_routine)
        {
            self.command(Command::COM_PING, "", trace).await?;
            self.results(false, &mut Rows::new(None), trace).await?;
        }
        Ok(error)
    }

    pub(super) const fn status(&self) -> Status {
        match self.is_in_transaction {
            false => Status::None,
            true if self.is_manual && !self.has_changes => Status::Empty,
            true => Status::Open,
        }
    }

    pub(super) fn start_rollback(&mut self) -> bool {
        self.codec.reset_seq_id();
        let packet = [&[Command::COM_QUERY as u8][..], b"ROLLBACK"].concat();
        self.codec.encode(&mut &packet[..], &mut self.out).is_ok()
            && self.wire.try_send(&self.out.split())
    }

    async fn execute(
        &mut self,
        query: &Query,
        params: &[Param],
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let known =
            self.prepared.iter().find(|(text, _)| *text == query.text).map(|(_, it)| it.clone());
        let is_kept = known.is_some()
            || (query.prepare != Prepare::Never && self.prepared.len() < PREPARED_MAX);
        let statement = match known {
            Some(statement) => statement,
            None => {
                self.command(Command::COM_STMT_PREPARE, &query.text, trace).await?;
                if let Err(error) = self.next(trace).await? {
                    return Ok(Some(error));
                }
                let statement: StmtPacket = self.parse(())?;
                self.columns((statement.num_params().into(), false), trace).await?;
                self.columns((statement.num_columns().into(), false), trace).await?;
                self.prepared.extend(is_kept.then(|| (query.text.clone(), statement.clone())));
                statement
            }
        };
        let values: Vec<Value> = params.iter().map(bound).collect();
        let (request, is_too_long) =
            ComStmtExecuteRequestBuilder::new(statement.statement_id()).build(&values);
        let error = if usize::from(statement.num_params()) != values.len() {
            Some(SqlError::own(format!(
                "the query takes {} values, and `params` has {}",
                statement.num_params(),
                values.len()
            )))
        } else if is_too_long {
            Some(SqlError::own(format!("`params` has more than {PACKET_BYTES} bytes")))
        } else {
            self.codec.reset_seq_id();
            self.packet.clear();
            request.serialize(&mut self.packet);
            mark_decimals(&mut self.packet, params);
            self.codec.encode(&mut &self.packet[..], &mut self.out).map_err(broken)?;
            self.flush(trace).await?;
            self.results(true, rows, trace).await?
        };
        if !is_kept {
            // It has no response, and is sent with the next command.
            self.codec.reset_seq_id();
            self.queue(&ComStmtClose::new(statement.statement_id()))?;
        }
        Ok(error)
    }

    /// Reads the results of all statements, up to an error.
    pub(super) async fn results(
        &mut self,
        is_binary: bool,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let mut has_committed = false;
        let failed = |error: SqlError, has_committed: bool| {
            Ok(Some(SqlError { is_partial: error.is_partial || has_committed, ..error }))
        };
        loop {
            let status = match self.next(trace).await? {
                Err(error) => return failed(error, has_committed),
                Ok(OK) => {
                    let done = self
                        .parse::<OkPacketDeserializer<'_, CommonOkPacket>>(ALWAYS)?
                        .into_inner();
                    rows.count = rows.count.saturating_add(done.affected_rows());
                    rows.last_id = done.last_insert_id().or(rows.last_id);
                    let (changed, status) = (done.affected_rows(), done.status_flags());
                    self.has_changes |= changed > 0;
                    status
                }
                Ok(_) => {
                    let count =
                        ParseBuf(&self.packet).checked_eat_lenenc_int().filter(|count| *count > 0);
                    let count = count.ok_or_else(|| foreign("MySQL", &self.packet))?;
                    let columns = self.columns((count, rows.are_read()), trace).await?;
                    loop {
                        match self.next(trace).await? {
                            Err(error) => return failed(error, has_committed),
                            Ok(END) if self.packet.len() < 9 => break,
                            Ok(_) => self.row(columns.as_ref(), is_binary, rows)?,
                        }
                    }
                    self.parse::<OkPacketDeserializer<'_, OldEofPacket>>(ALWAYS)?
                        .into_inner()
                        .status_flags()
                }
            };
            self.is_in_transaction = status.contains(StatusFlags::SERVER_STATUS_IN_TRANS);
            has_committed |= self.has_changes && !self.is_in_transaction;
            self.has_changes &= self.is_in_transaction;
            self.is_manual = !status.contains(StatusFlags::SERVER_STATUS_AUTOCOMMIT);
            if !status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
                return Ok(None);
            }
        }
    }

    fn row(
        &self,
        columns: Option<&Arc<[Column]>>,
        is_binary: bool,
        rows: &mut Rows<'_>,
    ) -> Result<(), Failure> {
        rows.count = rows.count.saturating_add(1);
        if let Some(columns) = columns {
            if is_binary && columns.iter().any(is_internal) {
                return Err(broken("a column has an unsupported type"));
            }
            let row = match is_binary {
                true => self
                    .parse::<RowDeserializer<ServerSide, Binary>>(Arc::clone(columns))?
                    .into_inner(),
                false => self.parse::<RowDeserializer<(), Text>>(Arc::clone(columns))?.into_inner(),
            };
            columns.iter().zip(row.unwrap()).for_each(|(column, value)| add(rows, column, value));
            rows.end_row();
        }
        Ok(())
    }
}

/// These types are server-internal, and the library panics on their binary values.
fn is_internal(column: &Column) -> bool {
    matches!(
        column.column_type(),
        ColumnType::MYSQL_TYPE_TIMESTAMP2
            | ColumnType::MYSQL_TYPE_DATETIME2
            | ColumnType::MYSQL_TYPE_TIME2
            | ColumnType::MYSQL_TYPE_TYPED_ARRAY
            | ColumnType::MYSQL_TYPE_UNKNOWN
    )
}
