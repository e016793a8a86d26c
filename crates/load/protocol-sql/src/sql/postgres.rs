//! The client protocol of PostgreSQL. Values are sent as text, so the server infers their types.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::rc::Rc;

use bytes::{Buf as _, BytesMut};
use fallible_iterator::FallibleIterator as _;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream};
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{Wire, broken, foreign, refused, too_large};
use hyperscale_protocol::{KEPT_BYTES_MAX, Trace};
use postgres_protocol::IsNull;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{ErrorResponseBody, Field, Message};
use postgres_protocol::message::frontend;

use crate::sql::query::{PREPARED_MAX, Param, Prepare, Query, Server, SqlError, TlsMode};
use crate::sql::rows::{Rows, Shape};
use crate::sql::{arrays, channel_binding};

/// Linux has no higher process ID. A pool makes one up, from all 32 bits.
const PROCESS_ID_MAX: i32 = 1 << 22;
/// The states with which a server says that it does not know whether it has committed.
const UNCERTAIN: [&str; 2] = ["08007", "40003"];

type Columns = Vec<(String, Shape)>;

pub(super) struct Connection {
    pub(super) wire: Wire,
    out: BytesMut,
    prepared: Vec<Statement>,
    /// For queries with lists: which of their parameters are arrays.
    arrays: Vec<(Rc<str>, Vec<bool>)>,
    /// The types of the parameters of the statement that was described last.
    described: Vec<u32>,
    pub(super) status: Status,
    /// The process ID and the secret, for a request to cancel.
    key: Option<(i32, i32)>,
    /// Whether statements must stay unnamed, because each may reach another server connection.
    forgets_statements: bool,
    pub(super) is_standby: bool,
    pub(super) is_read_only: bool,
}

struct Statement {
    query: Rc<str>,
    name: String,
    columns: Columns,
}

fn column(field: &Field<'_>) -> (String, Shape) {
    // The IDs of `pg_type`.
    let shape = match field.type_oid() {
        16 => Shape::Bool,
        20 | 21 | 23 | 26 | 700 | 701 | 1_700 => Shape::Number,
        114 | 3_802 => Shape::Json,
        _ => Shape::Text,
    };
    (field.name().to_owned(), shape)
}

/// The error, and whether it ends the connection.
fn error_of(body: &ErrorResponseBody) -> Result<(SqlError, bool), Failure> {
    let field = |kind: u8| {
        let found = body.fields().find(|field| Ok(field.type_() == kind)).map_err(broken)?;
        Ok::<_, Failure>(
            found
                .map(|it| String::from_utf8_lossy(it.value_bytes()).into_owned())
                .unwrap_or_default(),
        )
    };
    let state = field(b'C')?;
    let message = format!("{} (SQLSTATE {state})", field(b'M')?);
    // PgBouncer sends only the severity that can be translated.
    let is_fatal = [field(b'V')?, field(b'S')?].iter().any(|it| matches!(&**it, "FATAL" | "PANIC"));
    let is_partial = UNCERTAIN.contains(&&*state);
    Ok((SqlError { number: 1, state, message, is_partial }, is_fatal))
}

/// Asks for TLS, unless the URL turns it off.
async fn secure(mut wire: Wire, server: &Server, trace: &Trace) -> Result<Wire, Failure> {
    if server.tls == TlsMode::Disable {
        return Ok(wire);
    }
    let mut out = BytesMut::new();
    frontend::ssl_request(&mut out);
    wire.send(&out, trace).await?;
    wire.fill(trace).await?;
    if !matches!(&wire.input[..], b"S" | b"N") {
        return Err(foreign("PostgreSQL", &wire.input));
    }
    match server.tls.begins(wire.input.get_u8() == b'S')? {
        true => wire.start_tls(&server.url.origin.host, server.tls.verify(), trace).await,
        false => Ok(wire),
    }
}

fn end_point(stream: &Stream) -> Result<ChannelBinding, Failure> {
    let session = stream.session().ok_or_else(|| refused("`channel_binding=require` needs TLS"))?;
    let hash = session.chain.first().and_then(|own| channel_binding::end_point(own));
    hash.map(ChannelBinding::tls_server_end_point).ok_or_else(|| broken("invalid certificate"))
}

impl Connection {
    pub(super) async fn log_in(
        wire: Wire,
        server: &Server,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let Server { url, options, .. } = server;
        let (wire, mut out) = (secure(wire, server, trace).await?, BytesMut::new());
        let mut binding = options.binds_channel.then(|| end_point(&wire.stream)).transpose()?;
        let user = url.user.as_deref().unwrap_or_default();
        let database = if url.path.is_empty() { user } else { &url.path };
        let own = [
            ("user", user),
            ("database", database),
            ("client_encoding", "UTF8"),
            ("application_name", "hyperscale"),
        ];
        let given = url.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        frontend::startup_message(own.into_iter().chain(given), &mut out).map_err(broken)?;
        let mut connection = Self {
            wire,
            out,
            prepared: Vec::new(),
            arrays: Vec::new(),
            described: Vec::new(),
            status: Status::None,
            key: None,
            forgets_statements: options.forgets_statements,
            is_standby: false,
            is_read_only: false,
        };
        let password = || {
            url.password
                .as_deref()
                .map(str::as_bytes)
                .ok_or_else(|| refused("the server asks for a password"))
        };
        let (mut scram, mut is_bound) = (None, false);
        let unbound = || refused("`channel_binding=require`, but the server does not offer that");
        loop {
            connection.flush(trace).await?;
            let (message, out) = (connection.next(trace).await?, &mut connection.out);
            let written = match (message, &mut scram) {
                (Message::ReadyForQuery(_), _) => return Ok(connection),
                (Message::ErrorResponse(body), _) => {
                    return Err(refused(error_of(&body)?.0.message));
                }
                (
                    Message::AuthenticationCleartextPassword
                    | Message::AuthenticationMd5Password(_)
                    | Message::AuthenticationOk,
                    _,
                ) if options.binds_channel && !is_bound => return Err(unbound()),
                (Message::AuthenticationCleartextPassword, _) => {
                    frontend::password_message(password()?, out)
                }
                (Message::AuthenticationMd5Password(body), _) => frontend::password_message(
                    md5_hash(user.as_bytes(), password()?, body.salt()).as_bytes(),
                    out,
                ),
                (Message::AuthenticationSasl(body), scram) => {
                    let name =
                        if options.binds_channel { SCRAM_SHA_256_PLUS } else { SCRAM_SHA_256 };
                    if options.binds_channel
                        && !body.mechanisms().any(|it| Ok(it == name)).map_err(broken)?
                    {
                        return Err(unbound());
                    }
                    let binding = binding.take().unwrap_or_else(ChannelBinding::unsupported);
                    let scram = scram.insert(ScramSha256::new(password()?, binding));
                    frontend::sasl_initial_response(name, scram.message(), out)
                }
                (Message::AuthenticationSaslContinue(body), Some(scram)) => scram
                    .update(body.data())
                    .and_then(|()| frontend::sasl_response(scram.message(), out)),
                (Message::AuthenticationSaslFinal(body), Some(scram)) => {
                    is_bound = true;
                    scram.finish(body.data())
                }
                (Message::BackendKeyData(body), _) => {
                    connection.key = Some((body.process_id(), body.secret_key()));
                    Ok(())
                }
                (Message::ParameterStatus(body), _) => {
                    let is_on = body.value().is_ok_and(|value| value == "on");
                    match body.name().map_err(broken)? {
                        "in_hot_standby" => connection.is_standby = is_on,
                        "default_transaction_read_only" => connection.is_read_only = is_on,
                        _ => {}
                    }
                    Ok(())
                }
                (Message::AuthenticationOk | Message::NoticeResponse(_), _) => Ok(()),
                _ => return Err(refused("the server asks for a login other than by password")),
            };
            written.map_err(broken)?;
        }
    }

    async fn flush(&mut self, trace: &Trace) -> Result<(), Failure> {
        if !self.out.is_empty() {
            self.wire.send(&self.out, trace).await?;
            self.out.clear();
        }
        Ok(())
    }

    async fn next(&mut self, trace: &Trace) -> Result<Message, Failure> {
        loop {
            // The library would reserve any length that a message claims.
            if let Some(&[_, a, b, c, d]) = self.wire.input.first_chunk() {
                if u32::from_be_bytes([a, b, c, d]) as usize > KEPT_BYTES_MAX {
                    return Err(if a.is_ascii_graphic() {
                        foreign("PostgreSQL", &self.wire.input)
                    } else {
                        too_large()
                    });
                }
                if let Some(message) = Message::parse(&mut self.wire.input).map_err(broken)? {
                    return Ok(message);
                }
            }
            self.wire.fill(trace).await?;
        }
    }

    /// Whether it leads to a pool, such as PgBouncer, and not to one process of PostgreSQL.
    pub(super) fn is_pooled(&self) -> bool {
        self.key.is_some_and(|(id, _)| !(0..=PROCESS_ID_MAX).contains(&id))
    }

    /// Cancels its running query over a new connection.
    pub(super) async fn cancel(&self, wire: Wire, server: &Server) -> Result<(), Failure> {
        let (Some((id, secret)), trace) = (self.key, &Trace::default()) else { return Ok(()) };
        let (mut wire, mut out) = (secure(wire, server, trace).await?, BytesMut::new());
        frontend::cancel_request(id, secret, &mut out);
        wire.send(&out, trace).await?;
        // The server answers by closing the connection. A pool gives up if we are first.
        let _closed = wire.fill(trace).await;
        Ok(())
    }

    pub(super) fn start_rollback(&mut self) -> bool {
        frontend::query("ROLLBACK", &mut self.out).is_ok() && self.wire.try_send(&self.out.split())
    }

    /// Writes the messages of a query. Returns the statement's name if it is newly prepared for
    /// reuse.
    fn write(
        &mut self,
        (text, params): (&str, &[Param]),
        known: Option<usize>,
        is_kept: bool,
    ) -> std::io::Result<Option<String>> {
        let out = &mut self.out;
        let new = (is_kept && known.is_none() && self.prepared.len() < PREPARED_MAX).then(|| {
            // Behind a pool, VUs share the statements of a server connection. So a name must stand
            // for one text only, and may exist already.
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            format!("h{:016x}", hasher.finish())
        });
        new.iter().try_for_each(|name| frontend::close(b'S', name, out))?;
        let name =
            known.map(|at| &self.prepared[at].name).or(new.as_ref()).map_or("", String::as_str);
        if known.is_none() {
            frontend::parse(name, text, [], out)?;
            frontend::describe(b'S', name, out)?;
        }
        let put = |param: &Param, out: &mut BytesMut| {
            out.extend_from_slice(match param {
                Param::Null => return Ok(IsNull::Yes),
                Param::Bool(is_true) => {
                    if *is_true {
                        b"true"
                    } else {
                        b"false"
                    }
                }
                Param::Number(text) | Param::Text(text) | Param::List(text) => text.as_bytes(),
            });
            Ok(IsNull::No)
        };
        frontend::bind("", name, [], params, put, [], out)
            .map_err(|_many| std::io::Error::other("too many `params`"))?;
        frontend::execute("", 0, out)?;
        frontend::sync(out);
        Ok(new)
    }

    pub(super) async fn run(
        &mut self,
        query: &Query,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let Some(mut params) = query.params.as_deref() else {
            return self.run_text(&query.text, rows, trace).await;
        };
        let with_arrays;
        if params.iter().any(|param| matches!(param, Param::List(_))) {
            with_arrays = match Box::pin(self.with_arrays(&query.text, params, trace)).await? {
                Ok(params) => params,
                Err(error) => return Ok(Some(error)),
            };
            params = &with_arrays;
        }
        let is_outside = self.status == Status::None;
        loop {
            let is_kept = !self.forgets_statements
                && match query.prepare {
                    Prepare::Never => false,
                    Prepare::IfSafe => is_outside || !self.is_pooled(),
                    Prepare::Always => true,
                };
            let known = self.prepared.iter().position(|it| is_kept && it.query == query.text);
            let new = self.write((&query.text, params), known, is_kept).map_err(broken)?;
            self.flush(trace).await?;
            let error = self.read(known, new.map(|name| (name, &query.text)), rows, trace).await?;
            if known.is_none() || error.as_ref().is_none_or(|error| error.state != "26000") {
                return Ok(error);
            }
            // The server lacks the statement, and has run nothing.
            self.prepared.clear();
            self.forgets_statements = self.is_pooled();
            if !is_outside {
                return Ok(error);
            }
        }
    }

    async fn run_text(
        &mut self,
        text: &str,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        frontend::query(text, &mut self.out).map_err(broken)?;
        self.flush(trace).await?;
        self.read(None, None, rows, trace).await
    }

    /// Rewrites the lists that the server takes as arrays. Others stay JSON.
    async fn with_arrays(
        &mut self,
        text: &Rc<str>,
        params: &[Param],
        trace: &Trace,
    ) -> Result<Result<Vec<Param>, SqlError>, Failure> {
        if self.arrays.iter().all(|(known, _)| known != text) {
            frontend::parse("", text, [], &mut self.out).map_err(broken)?;
            frontend::describe(b'S', "", &mut self.out).map_err(broken)?;
            frontend::sync(&mut self.out);
            self.flush(trace).await?;
            if let Some(error) = self.read(None, None, &mut Rows::new(None), trace).await? {
                return Ok(Err(error));
            }
            let mut are_arrays = Vec::new();
            for id in std::mem::take(&mut self.described) {
                let found = &mut Rows::new(None);
                if arrays::is_array(id).is_none() {
                    let ask = format!(
                        "SELECT 1 FROM pg_catalog.pg_type WHERE oid = {id} AND typcategory = 'A'"
                    );
                    if let Some(error) = self.run_text(&ask, found, trace).await? {
                        return Ok(Err(error));
                    }
                }
                are_arrays.push(arrays::is_array(id).unwrap_or(found.count > 0));
            }
            self.arrays.truncate(PREPARED_MAX - 1);
            self.arrays.push((Rc::clone(text), are_arrays));
        }
        let known = self.arrays.iter().find(|(known, _)| known == text);
        let rewritten = params.iter().enumerate().map(|(at, param)| match param {
            Param::List(json) if known.is_some_and(|(_, are)| are.get(at) == Some(&true)) => {
                arrays::literal(json)
                    .map(Param::Text)
                    .map_err(|error| SqlError::own(error.to_string()))
            }
            _ => Ok(param.clone()),
        });
        Ok(rewritten.collect())
    }

    /// Reads the response to a query: of a prepared statement, or of a new one with its name.
    pub(super) async fn read(
        &mut self,
        mut known: Option<usize>,
        mut new: Option<(String, &Rc<str>)>,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let (mut columns, mut error, mut returned) = (Columns::new(), None, 0);
        let mut has_committed = false;
        loop {
            let message = self.next(trace).await?;
            let columns = known.map_or(&mut columns, |at| &mut self.prepared[at].columns);
            match message {
                Message::ParseComplete => {
                    if let Some((name, text)) = new.take() {
                        known = Some(self.prepared.len());
                        self.prepared.push(Statement {
                            query: Rc::clone(text),
                            name,
                            columns: Vec::new(),
                        });
                    }
                }
                Message::ParameterDescription(body) => {
                    self.described = body.parameters().collect().map_err(broken)?;
                }
                Message::RowDescription(body) => {
                    *columns = body.fields().map(|it| Ok(column(&it))).collect().map_err(broken)?
                }
                Message::DataRow(body) => {
                    returned += 1;
                    if rows.are_read() {
                        for ((name, shape), range) in columns.iter().zip(body.ranges().iterator()) {
                            rows.value(
                                name,
                                *shape,
                                range.map_err(broken)?.map(|range| &body.buffer()[range]),
                            );
                        }
                        rows.end_row();
                    }
                }
                Message::CommandComplete(body) => {
                    // Such as `INSERT 0 3`. Other tags have no count.
                    let tag = body.tag().map_err(broken)?;
                    let tag_count = tag.rsplit(' ').next().and_then(|it| it.parse().ok());
                    has_committed |= tag == "COMMIT";
                    rows.count = rows.count.saturating_add(tag_count.unwrap_or(returned));
                    returned = 0;
                }
                Message::CopyInResponse(_) => {
                    return Err(broken("`COPY … FROM STDIN` is not supported"));
                }
                Message::ErrorResponse(body) => {
                    let (why, is_fatal) = error_of(&body)?;
                    if is_fatal {
                        return Err(Failure::new(Outcome::Reset, why.message));
                    }
                    // Its table has changed: the next call prepares it again.
                    if let Some(at) = known.take_if(|_| why.state == "0A000") {
                        self.prepared.swap_remove(at);
                    }
                    error = Some(SqlError { is_partial: why.is_partial || has_committed, ..why });
                }
                Message::ReadyForQuery(body) => {
                    self.status = match body.status() {
                        b'T' => Status::Open,
                        b'E' => Status::Failed,
                        _ => Status::None,
                    };
                    return Ok(error);
                }
                _ => {}
            }
        }
    }
}
