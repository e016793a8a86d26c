//! A VU's session at one database: its connection, and the state that outlives that.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, TlsOverride, clock};
use hyperscale_protocol::contract::{Binding, Effect, Guard, Mark, Marks, Status, Transactional};
use hyperscale_protocol::wire::{Wire, refused};
use hyperscale_protocol::{Shared, Trace, VuContext};

use crate::sql::cancel::{Canceller, Open, Running};
use crate::sql::connection::Connection;
use crate::sql::query::{ConnectOptions, Query, Role, Server, SqlError, TlsMode};
use crate::sql::rows::Rows;
use crate::sql::settings::Settings;
use crate::sql::statements::{Held, Statements};

/// No server closes a connection that was idle for less.
const IDLE_MIN: Duration = Duration::from_millis(900);

/// What the VUs of a core share.
pub(crate) struct Core {
    pub(super) shared: Shared,
    pub(super) canceller: Canceller,
}

pub(super) struct Database {
    pub(super) server: Rc<Server>,
    open: Option<Box<Open>>,
    /// Whether the response to a `ROLLBACK` is still to be read.
    is_rolling_back: bool,
    guard: Guard,
    last_reply: Instant,
    settings: Settings,
    /// Settings of the open transaction, which PostgreSQL would roll back with it.
    tentative: Vec<Query>,
    /// Its savepoints, each with the number of settings before it.
    savepoints: Vec<(String, usize)>,
    /// Whether any statement begins a transaction, as in MySQL without `autocommit`.
    is_manual: bool,
    /// What the connection holds, and what was lost with an earlier one.
    held: Option<Held>,
    lost: Option<Held>,
    /// What the VU's setup has taken. No iteration can be expected to take it again.
    of_setup: Option<Held>,
    /// Present once a query has generated an ID: whether that was on an earlier connection.
    is_last_id_lost: Option<bool>,
}

/// The dialer of the test, with the certificates that a URL asks for.
fn with_certificates(shared: &Shared, server: &Server) -> Result<Shared, Failure> {
    let (ConnectOptions { authorities, needs_authorities, needs_identity, .. }, of_test) =
        (&server.options, shared.dialer.tls_settings());
    let missing = |why: &str| {
        Err(Failure::new(Outcome::Tls, format!("workers read no file that a URL names: {why}")))
    };
    match server.tls {
        TlsMode::Disable => {}
        _ if *needs_authorities
            && authorities.is_none()
            && of_test.ca.is_none()
            && !of_test.insecure =>
        {
            return missing("name the authorities in `defaults.tls.ca`");
        }
        _ if *needs_identity && of_test.cert.is_none() => {
            return missing(
                "name the client's certificate in `defaults.tls`, with `cert` and `key`",
            );
        }
        _ => {}
    }
    let own = authorities.clone().map(|ca| TlsOverride { ca: Some(ca), identity: None });
    Ok(Shared { dialer: shared.dialer.with_tls(own.as_ref()), ..shared.clone() })
}

async fn log_in(
    shared: &Shared,
    server: &Server,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<Connection, Failure> {
    let Server { url, options, .. } = server;
    let logging_in = async {
        let host = options.address.as_ref().unwrap_or(&url.origin.host).clone();
        let wire = Wire::open(shared, &Origin { host, ..url.origin }, Some(vu), trace).await?;
        Connection::log_in(wire, server, trace).await
    };
    let Some(limit) = options.timeout else { return logging_in.await };
    let late = |_late| {
        Failure::new(Outcome::Connect, format!("no login within the URL's timeout of {limit:?}"))
    };
    tokio::time::timeout(limit, logging_in).await.map_err(late)?
}

/// Logs in at the first host that responds, and has the role that the URL asks for.
async fn open(
    shared: &Shared,
    named: &Server,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<Open, Failure> {
    let (shared, role) = (with_certificates(shared, named)?, named.options.role);
    let (mut fallback, mut failure) = (None, None::<Failure>);
    for origin in [&named.url.origin].into_iter().chain(&named.options.other_hosts) {
        let mut server = named.clone();
        server.url.origin = origin.clone();
        let this = match log_in(&shared, &server, vu, trace).await {
            Ok(connection) => {
                let fits = !matches!(&connection, Connection::Postgres(it) if !role.fits(it.is_standby, it.is_read_only));
                let open = Open { connection, server, shared: shared.clone() };
                if fits {
                    return Ok(open);
                }
                fallback = fallback.or((role == Role::PreferStandby).then_some(open));
                Failure::new(
                    Outcome::Connect,
                    "no host has the role that `target_session_attrs` names",
                )
            }
            Err(this) => this,
        };
        failure = Some(this.or_earlier(failure));
    }
    fallback.ok_or_else(|| failure.unwrap_or_else(hyperscale_protocol::wire::closed))
}

impl Database {
    pub(super) fn new(server: &Rc<Server>) -> Self {
        Self {
            server: Rc::clone(server),
            open: None,
            is_rolling_back: false,
            guard: Guard::default(),
            last_reply: clock::now(),
            settings: Settings::default(),
            tentative: Vec::new(),
            is_manual: false,
            held: None,
            lost: None,
            of_setup: None,
            is_last_id_lost: None,
            savepoints: Vec::new(),
        }
    }

    pub(super) fn marks(&self, statements: &Statements) -> Marks {
        match statements.marks.last {
            None if self.is_manual && !statements.is_setting => {
                [Some(Mark::Implicit)].into_iter().collect()
            }
            _ => statements.marks,
        }
    }

    async fn connect(
        &mut self,
        shared: &Shared,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Box<Open>, Failure> {
        let start = clock::now();
        self.lost = self.held.take().or(self.lost);
        self.is_last_id_lost = self.is_last_id_lost.map(|_| true);
        self.tentative.clear();
        let mut open = Box::new(open(shared, &self.server, vu, trace).await?);
        for setting in self.settings.renew().map_err(refused)? {
            if let Some(error) = open.connection.run(setting, &mut Rows::new(None), trace).await? {
                return Err(refused(format!(
                    "a new connection cannot repeat `{}`: {}",
                    setting.text, error.message
                )));
            }
        }
        trace.logged_in(start);
        Ok(open)
    }

    /// The connection without a transaction that was abandoned, or else a new one.
    async fn take_connection(
        &mut self,
        shared: &Shared,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Box<Open>, Failure> {
        let (mut open, is_rolling_back) =
            (self.open.take(), std::mem::take(&mut self.is_rolling_back));
        if let Some(old) = open.as_mut().filter(|_| is_rolling_back)
            // Its end rolls the transaction back just as well, and this call has sent nothing yet.
            && (Box::pin(old.connection.finish_rollback()).await.is_err() || self.is_closed(old))
        {
            open = None;
        }
        match open {
            Some(open) => Ok(open),
            None => Box::pin(self.connect(shared, vu, trace)).await,
        }
    }

    fn is_closed(&self, open: &mut Open) -> bool {
        self.last_reply.elapsed() > IDLE_MIN && open.connection.wire().0.stream.is_closed()
    }

    /// Refuses a query that may need what was lost with a connection.
    fn admit(&mut self, query: &Query, statements: &Statements) -> Result<(), String> {
        if statements.reads_last_id && self.is_last_id_lost == Some(true) {
            return Err("not sent: `LAST_INSERT_ID()` was lost with its connection".to_owned());
        }
        self.lost.take_if(|lost| statements.takes == Some(*lost));
        let Some(lost) = self.lost else {
            return self.settings.admit(&query.text, statements.is_setting);
        };
        self.lost.take_if(|lost| statements.releases == Some(*lost));
        Err(match lost {
            Held::Lock => {
                "not sent: a lock of this session was lost with its connection".to_owned()
            }
            Held::TemporaryTable => {
                "not sent: a temporary table was lost with its connection".to_owned()
            }
        })
    }

    pub(super) async fn run(
        &mut self,
        (query, statements): (&Query, &Statements),
        (core, vu): (&Core, VuContext<'_>),
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        let (before, binding) = (self.status(), trace.binding.get());
        let bind =
            || trace.binding.set(if binding == Binding::Free { Binding::State } else { binding });
        self.open = Some(self.take_connection(&core.shared, vu, trace).await?);
        if let Err(why) = self.admit(query, statements) {
            // The rest of a transaction must not commit without it.
            if before != Status::None {
                self.roll_back();
            }
            bind();
            return Err(refused(why));
        }
        if self.held.is_some() {
            bind();
        }
        trace.effect.set(Some(Effect::Unknown));
        let mut running = Running(self.open.take(), &core.canceller);
        let Some(open) = &mut running.0 else { return Err(hyperscale_protocol::wire::closed()) };
        let result = open.connection.run(query, rows, trace).await;
        self.is_manual = matches!(&open.connection, Connection::MySql(it) if it.is_manual);
        let open = running.0.take();
        let mut error = result?;
        (self.open, self.last_reply) = (open, clock::now());
        trace.binding.set(binding);
        if statements.marks.first == Some(Mark::Commit) && before == Status::Failed {
            let why = "the transaction was rolled back, because one of its statements had failed";
            error.get_or_insert_with(|| SqlError {
                state: "40000".to_owned(),
                ..SqlError::own(why)
            });
        }
        trace.effect.set(Some(match &error {
            None => Effect::Done,
            Some(error) if error.is_partial || self.keeps_part(statements, before, rows) => {
                Effect::Unknown
            }
            Some(_) => Effect::Refused,
        }));
        if rows.last_id.is_some() {
            self.is_last_id_lost = Some(false);
        }
        self.note_state(query, statements, error.is_none());
        Ok(error)
    }

    /// Whether a query that has failed may have left a part of its work, or have committed earlier work.
    fn keeps_part(&self, statements: &Statements, before: Status, rows: &Rows<'_>) -> bool {
        match self.status() {
            Status::Failed => false,
            // MySQL has undone only the statement that has failed.
            Status::Open | Status::Empty => {
                statements.calls_routine || rows.count > 0 && statements.marks.last.is_none()
            }
            Status::None => {
                statements.calls_routine || statements.defines && before == Status::Open
            }
        }
    }

    /// Notes what a query has done to the session.
    fn note_state(&mut self, query: &Query, statements: &Statements, is_done: bool) {
        if self.status() == Status::None {
            self.savepoints.clear();
        }
        if is_done {
            match &statements.savepoint {
                _ if !self.server.is_postgres() => {
                    self.settings.note_assignments(&query.text, statements.is_setting)
                }
                Some((name, false)) => self.savepoints.push((name.clone(), self.tentative.len())),
                Some((name, true)) => {
                    let known = self.savepoints.iter().rfind(|it| it.0 == *name);
                    known.iter().for_each(|it| self.tentative.truncate(it.1));
                }
                None => {}
            }
            self.held =
                statements.takes.or(self.held.filter(|held| Some(*held) != statements.releases));
            match statements.is_setting {
                true => self.tentative.push(query.clone()),
                false => {
                    self.tentative.extend(statements.settings.iter().cloned().map(Query::plain))
                }
            }
        }
        if self.tentative.is_empty() {
            return;
        }
        let (is_postgres, is_over) = (self.server.is_postgres(), self.status() == Status::None);
        if is_postgres && is_over && (!is_done || statements.marks.last == Some(Mark::Rollback)) {
            self.tentative.clear();
        } else if is_over || !is_postgres {
            self.tentative.drain(..).for_each(|setting| self.settings.add(&setting));
        }
    }

    /// The failure of an iteration is not held against the next.
    pub(super) fn end_iteration(&mut self) {
        self.lost.take_if(|lost| Some(*lost) != self.of_setup);
        self.held.take_if(|held| self.open.is_none() && Some(*held) != self.of_setup);
    }

    pub(super) async fn close(&mut self) {
        if let Some(mut open) = self.open.take() {
            let (wire, goodbye) = open.connection.wire();
            // The server may be gone already.
            let _gone = wire.stream.write(goodbye).await;
        }
    }
}

impl Transactional for Database {
    fn guard(&mut self) -> &mut Guard {
        &mut self.guard
    }

    fn drop_closed(&mut self) {
        if let Some(mut open) = self.open.take() {
            self.open = (self.is_rolling_back || !self.is_closed(&mut open)).then_some(open);
        }
    }

    fn status(&self) -> Status {
        let open = self.open.as_ref().filter(|_| !self.is_rolling_back);
        open.map_or(Status::None, |open| open.connection.status())
    }

    fn roll_back(&mut self) {
        self.tentative.clear();
        // Without its connection, the server rolls a transaction back too.
        self.open.take_if(|open| !open.connection.start_rollback());
        self.is_rolling_back = true;
    }

    fn end_setup(&mut self) {
        self.of_setup = self.held;
    }
}
