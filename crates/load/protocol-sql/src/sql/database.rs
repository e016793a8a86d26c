//! The session of a virtual user (VU) at one database, which can span several connections.
//!
//! For each query, the session records two facts in the [`Trace`], from which the engine decides
//! about retries: the `effect` says whether the query may have changed data, and the `binding`
//! says whether it depended on state that is now lost. A call can be dropped at any `await`, so
//! both facts assume the worst until the response has arrived.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::{Failure, clock};
use hyperscale_protocol::contract::{
    Effect, Mark, Marks, StateDependency, Status, TransactionState, Transactional,
};
use hyperscale_protocol::wire::{closed, refused};
use hyperscale_protocol::{Shared, Trace, VuContext};

use crate::sql::cancel::{CancelOnDrop, Canceller};
use crate::sql::connect::{DeferredHosts, OpenConnection, connect};
use crate::sql::query::{Query, SqlError};
use crate::sql::rows::Rows;
use crate::sql::server::{Role, Server};
use crate::sql::session_state::{QueryEnd, SessionState};
use crate::sql::statements::Statements;

/// A connection that was used more recently is assumed to be open, which saves a system call.
const IDLE_MIN: Duration = Duration::from_millis(900);
/// The SQLSTATE for a transaction that was rolled back.
const TRANSACTION_ROLLBACK: &str = "40000";

/// The state that all VUs of a core (one thread of the engine) share.
pub(crate) struct Core {
    pub(super) shared: Shared,
    pub(super) canceller: Canceller,
    pub(super) deferred_hosts: DeferredHosts,
}

pub(super) struct Database {
    pub(super) server: Rc<Server>,
    /// `None` before the first query, during a query, and after the connection was lost.
    open: Option<Box<OpenConnection>>,
    pub(super) last_reply: Instant,
    /// Whether the server has refused a write, so that the connection is replaced once it is idle.
    has_refused_write: bool,
    /// Whether the response to a `ROLLBACK` is still to be read.
    is_rolling_back: bool,
    /// Whether the test expects an open transaction. The caller maintains this state.
    transaction: TransactionState,
    /// Whether any statement begins a transaction, which is an option in MySQL.
    is_autocommit_off: bool,
    /// The settings, variables, locks, and temporary tables that queries have created.
    state: SessionState,
}

impl Database {
    pub(super) fn new(server: &Rc<Server>) -> Self {
        Self {
            server: Rc::clone(server),
            open: None,
            last_reply: clock::now(),
            has_refused_write: false,
            is_rolling_back: false,
            transaction: TransactionState::default(),
            is_autocommit_off: false,
            state: SessionState::new(server.is_postgres()),
        }
    }

    /// Whether a connection is open, but has no transaction, lock, or temporary table.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_some() && self.status() == Status::None && !self.state.holds_resource()
    }

    /// Whether a new session could replace this one without any loss.
    pub(super) fn is_blank(&self) -> bool {
        self.open.is_none() && self.transaction.is_settled() && self.state.is_empty()
    }

    /// Returns how a query would begin or end a transaction in this session.
    pub(super) fn marks(&self, statements: &Statements) -> Marks {
        if statements.marks.last.is_none() && self.is_autocommit_off && !statements.is_setting {
            return [Some(Mark::Implicit)].into_iter().collect();
        }
        statements.marks
    }

    /// Runs a query, and returns its SQL error if it has one. `statements` describes its text.
    pub(super) async fn run(
        &mut self,
        query: &Query,
        statements: &Statements,
        core: &Core,
        vu: VuContext<'_>,
        rows: &mut Rows<'_>,
        trace: &Trace,
    ) -> Result<Option<SqlError>, Failure> {
        // This is the transaction status, so `Status::None` means that no transaction is open.
        let status_before = self.status();
        // `contract::before_call` has already noted here whether the query needs a transaction.
        let binding_before = trace.binding.get();
        self.open = Some(self.take_connection(core, vu, trace).await?);

        // The query is refused if it may need state that ended with an earlier connection, such as
        // a lock, a variable, or a generated ID.
        if let Err(lost) = self.state.check_query(query, statements) {
            // The rest of a transaction must not commit without this query.
            if status_before != Status::None {
                self.roll_back();
            }
            prevent_retry(trace);
            return Err(refused(lost));
        }

        // If the connection ends during the query, a lock or a temporary table ends with it.
        if self.state.holds_resource() {
            prevent_retry(trace);
        }
        trace.effect.set(Some(Effect::Unknown));

        // If this future is dropped, `running` cancels the query on the server.
        let mut running = CancelOnDrop { open: self.open.take(), canceller: &core.canceller };
        let Some(open) = &mut running.open else { return Err(closed()) };
        let result = open.connection.run(query, rows, trace).await;
        self.is_autocommit_off = open.connection.is_autocommit_off();
        let open = running.open.take();

        // A failure drops the connection. After an SQL error, the connection and its state remain.
        let mut error = result?;
        self.open = open;
        self.last_reply = clock::now();
        trace.binding.set(binding_before);
        if let Some(error) = &error {
            self.note_read_only_server(error, core);
        }

        // The session remembers the settings to replay after a reconnect, and the state that would
        // be lost, such as the ID for MySQL's `LAST_INSERT_ID()`.
        if rows.last_id.is_some() {
            self.state.record_generated_id();
        }
        let failed_after = error.is_some().then_some(rows.completed_results);
        let end = QueryEnd { status_before, status: self.status(), failed_after };
        self.state.record_query(query, statements, end);

        if statements.commits_failed_transaction(status_before) {
            error.get_or_insert_with(rolled_back_error);
        }

        trace.effect.set(Some(match &error {
            None => Effect::Done,
            // A part of the query may have been committed despite the error.
            Some(error) if error.is_partial => Effect::Unknown,
            Some(_) if self.may_have_changed_data(statements, status_before, rows) => {
                Effect::Unknown
            }
            Some(_) => Effect::Refused,
        }));
        Ok(error)
    }

    /// A demoted primary can keep its connections open, so writes would fail for the rest of the
    /// test. A new connection finds its successor, at another host or behind the same address.
    fn note_read_only_server(&mut self, error: &SqlError, core: &Core) {
        let role = self.server.options.role;
        if let Some(open) = &self.open
            && open.connection.is_read_only_error(error, role)
        {
            self.has_refused_write = true;
            // With a role, the login itself skips the hosts that are read-only.
            if role == Role::Any {
                core.deferred_hosts.defer(&self.server, &open.server.url.origin);
            }
        }
    }

    /// Whether a failed query may have left a part of its work, or have committed earlier work.
    fn may_have_changed_data(
        &self,
        statements: &Statements,
        status_before: Status,
        rows: &Rows<'_>,
    ) -> bool {
        match self.status() {
            // PostgreSQL will roll back the whole transaction.
            Status::Failed => false,
            // MySQL has undone only the statement that failed, and not those before it.
            Status::Open | Status::Empty => {
                statements.calls_routine || (rows.count > 0 && statements.marks.last.is_none())
            }
            Status::None => {
                statements.calls_routine
                    || (statements.commits_implicitly && status_before == Status::Open)
            }
        }
    }

    /// Takes the connection, after any pending rollback has finished, or opens a new one.
    async fn take_connection(
        &mut self,
        core: &Core,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Box<OpenConnection>, Failure> {
        if self.has_refused_write && self.is_idle() {
            Box::pin(self.close()).await;
        }
        let mut open = self.open.take();

        // A failed rollback does not fail this call, which has sent nothing yet. Dropping the
        // connection rolls the transaction back just as well.
        if std::mem::take(&mut self.is_rolling_back)
            && let Some(old) = &mut open
            && (Box::pin(old.connection.finish_rollback()).await.is_err() || self.is_closed(old))
        {
            open = None;
        }

        match open {
            Some(open) => Ok(open),
            None => Box::pin(self.connect_and_restore(core, vu, trace)).await,
        }
    }

    /// Opens a connection and replays the session's settings, which all counts as connect time.
    async fn connect_and_restore(
        &mut self,
        core: &Core,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Box<OpenConnection>, Failure> {
        let start = clock::now();
        self.state.record_disconnect();
        self.has_refused_write = false;
        let mut open =
            Box::new(connect(&core.shared, &core.deferred_hosts, &self.server, vu, trace).await?);

        for setting in self.state.settings.start_replay().map_err(refused)? {
            if let Some(error) =
                open.connection.run(setting, &mut Rows::count_only(), trace).await?
            {
                return Err(refused(format!(
                    "a new connection cannot repeat `{}`: {}",
                    setting.text, error.message
                )));
            }
        }

        trace.logged_in(start);
        Ok(open)
    }

    fn is_closed(&self, open: &mut OpenConnection) -> bool {
        self.last_reply.elapsed() > IDLE_MIN && open.connection.wire().stream.get().is_closed()
    }

    pub(super) fn end_iteration(&mut self) {
        self.state.end_iteration(self.open.is_some());
    }

    pub(super) async fn close(&mut self) {
        if let Some(mut open) = self.open.take() {
            let quit = open.connection.quit_message();
            // The server may be gone already.
            let _gone = open.connection.wire().stream.write(quit).await;
        }
    }
}

impl Transactional for Database {
    fn guard(&mut self) -> &mut TransactionState {
        &mut self.transaction
    }

    fn drop_closed(&mut self) {
        // The unread response to a rollback would be mistaken for the announcement of a close.
        if let Some(mut open) = self.open.take()
            && (self.is_rolling_back || !self.is_closed(&mut open))
        {
            self.open = Some(open);
        }
    }

    fn status(&self) -> Status {
        match &self.open {
            Some(open) if !self.is_rolling_back => open.connection.status(),
            _ => Status::None,
        }
    }

    fn roll_back(&mut self) {
        // If the `ROLLBACK` cannot be sent at once, dropping the connection has the same effect.
        self.open.take_if(|open| !open.connection.start_rollback());
        self.is_rolling_back = true;

        // Without a connection, the next query records a disconnect instead.
        if self.open.is_some() {
            self.state.record_rollback();
        }
    }

    fn end_setup(&mut self) {
        self.state.end_setup();
    }
}

/// Marks the call as depending on lost state, unless its transaction has already done so.
fn prevent_retry(trace: &Trace) {
    if trace.binding.get() == StateDependency::Free {
        trace.binding.set(StateDependency::State);
    }
}

fn rolled_back_error() -> SqlError {
    let message = "the transaction was rolled back, because one of its statements had failed";
    SqlError { state: TRANSACTION_ROLLBACK.to_owned(), ..SqlError::client_side(message) }
}
