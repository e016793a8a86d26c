//! Follows the state that queries create in a session, and that a lost connection takes with it.
//!
//! A new connection can replay settings. It cannot restore a lock, a temporary table, or a
//! generated ID, so queries that may depend on those are refused instead of running without them.

use std::rc::Rc;

use hyperscale_protocol::contract::Status;

use crate::sql::query::Query;
use crate::sql::settings::{LostVariable, Settings};
use crate::sql::statements::{Resource, SessionEvent, Statements, completed_part};

#[derive(Default)]
pub(super) struct SessionState {
    is_postgres: bool,
    /// The settings that no rollback can undo.
    pub(super) settings: Settings,
    /// The settings of the open transaction, most of which PostgreSQL would roll back with it.
    uncommitted_settings: Vec<UncommittedSetting>,
    savepoints: Vec<Savepoint>,
    /// The resource that the connection acquired last, unless it has been released.
    held: Option<Resource>,
    /// A resource that was lost with an earlier connection.
    lost: Option<Resource>,
    /// The resource that the virtual user (VU) acquired in its setup, and that all of its
    /// iterations may need.
    held_since_setup: Option<Resource>,
    last_id: LastInsertId,
}

/// What the server has reported about a query.
#[derive(Clone, Copy)]
pub(super) struct QueryEnd {
    /// The transaction status before the query.
    pub(super) status_before: Status,
    /// The transaction status after the query.
    pub(super) status: Status,
    /// If the query failed, the number of results that were complete by then.
    pub(super) failed_after: Option<usize>,
}

struct UncommittedSetting {
    query: Query,
    /// True for `PREPARE` and `DEALLOCATE`. They still wait for the end of the transaction, to keep
    /// their place after settings that they may need, such as `search_path`.
    survives_rollback: bool,
}

struct Savepoint {
    name: String,
    /// The number of uncommitted settings that survive a rollback to this savepoint.
    settings_before: usize,
}

/// The state of MySQL's `LAST_INSERT_ID()`.
#[derive(Default, PartialEq)]
enum LastInsertId {
    #[default]
    NeverGenerated,
    Available,
    Lost,
}

/// A query may depend on state that was lost with a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum LostState {
    #[error("not sent: `LAST_INSERT_ID()` was lost with its connection")]
    LastInsertId,
    #[error("not sent: a lock of this session was lost with its connection")]
    Lock,
    #[error("not sent: a temporary table was lost with its connection")]
    TemporaryTable,
    #[error(transparent)]
    Variable(#[from] LostVariable),
}

impl SessionState {
    pub(super) fn new(is_postgres: bool) -> Self {
        Self { is_postgres, ..Self::default() }
    }

    /// Whether a new connection would have nothing to restore, and nothing to miss.
    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_empty()
            && self.held.is_none()
            && self.lost.is_none()
            && self.last_id == LastInsertId::NeverGenerated
    }

    pub(super) const fn holds_resource(&self) -> bool {
        self.held.is_some()
    }

    /// Refuses a query that may need lost state. Any query may need a lost resource, until the test
    /// acquires that resource again, or tries to release it.
    pub(super) fn check_query(
        &mut self,
        query: &Query,
        statements: &Statements,
    ) -> Result<(), LostState> {
        if statements.reads_last_id && self.last_id == LastInsertId::Lost {
            return Err(LostState::LastInsertId);
        }

        self.lost.take_if(|lost| statements.acquires == Some(*lost));
        let Some(lost) = self.lost else {
            return Ok(self.settings.check_variables(&query.text, statements.is_setting)?);
        };

        // The release itself still fails, but the queries after it no longer need the resource.
        if statements.releases == Some(lost) {
            self.lost = None;
        }
        Err(match lost {
            Resource::Lock => LostState::Lock,
            Resource::TemporaryTable => LostState::TemporaryTable,
        })
    }

    /// Records what a query has done to the session. A setting is a statement that changes only the
    /// session, such as `SET`.
    pub(super) fn record_query(&mut self, query: &Query, statements: &Statements, end: QueryEnd) {
        // After a syntax error anywhere in the query, not even its `COMMIT` has run.
        if statements.commits_failed_transaction(end.status_before) && end.failed_after != Some(0) {
            self.record_rollback();
        }

        match end.failed_after {
            None => self.record_success(query, statements),
            Some(0) => {}
            Some(result_count) => self.record_partial_success(query, result_count),
        }

        // In MySQL, a setting is final at once. In PostgreSQL, it waits for the transaction's end.
        match (self.is_postgres, end.status, end.failed_after) {
            (false, ..) | (true, Status::None, None) => self.commit_settings(),
            (true, Status::None, Some(_)) => self.record_rollback(),
            (true, ..) => {}
        }
    }

    /// Records the statements that ran before the one that failed.
    fn record_partial_success(&mut self, query: &Query, result_count: usize) {
        let completed = Query::plain(completed_part(&query.text, self.is_postgres, result_count));
        let mut statements = Statements::of(&completed.text, self.is_postgres);

        // In PostgreSQL, the error undoes uncommitted changes to tables, but not to session locks.
        if self.is_postgres && !statements.events.contains(&SessionEvent::Commit) {
            statements.acquires.take_if(|resource| *resource == Resource::TemporaryTable);
            statements.releases.take_if(|resource| *resource == Resource::TemporaryTable);
        }
        self.record_success(&completed, &statements);
    }

    fn record_success(&mut self, query: &Query, statements: &Statements) {
        // Only MySQL has user variables.
        if !self.is_postgres {
            self.settings.record_assignments(&query.text, statements.is_setting);
        }

        let still_held = self.held.filter(|held| Some(*held) != statements.releases);
        self.held = statements.acquires.or(still_held);

        for event in &statements.events {
            self.apply_event(event, query, statements);
        }
    }

    fn apply_event(&mut self, event: &SessionEvent, query: &Query, statements: &Statements) {
        match event {
            &SessionEvent::Setting { index, survives_rollback } => {
                // A query that is a single setting may have parameters, which must be replayed too.
                let query = if statements.is_setting {
                    query.clone()
                } else {
                    Query::plain(Rc::clone(&statements.settings[index]))
                };
                self.uncommitted_settings.push(UncommittedSetting { query, survives_rollback });
            }
            SessionEvent::Commit => self.commit_settings(),
            SessionEvent::Rollback => self.record_rollback(),
            SessionEvent::Savepoint(name) => {
                let settings_before = self.uncommitted_settings.len();
                self.savepoints.push(Savepoint { name: name.clone(), settings_before });
            }
            SessionEvent::RollBackTo(name) => self.roll_back_to_savepoint(name),
        }
    }

    fn roll_back_to_savepoint(&mut self, name: &str) {
        // If several savepoints have the same name, the latest one counts.
        let Some(index) = self.savepoints.iter().rposition(|known| known.name == name) else {
            return;
        };
        self.savepoints.truncate(index + 1);

        let mut later = self.uncommitted_settings.split_off(self.savepoints[index].settings_before);
        later.retain(|setting| setting.survives_rollback);
        self.uncommitted_settings.append(&mut later);
    }

    /// Makes the transaction's settings final, so that a new connection replays them.
    fn commit_settings(&mut self) {
        self.savepoints.clear();
        for setting in self.uncommitted_settings.drain(..) {
            self.settings.add(&setting.query);
        }
    }

    pub(super) const fn record_generated_id(&mut self) {
        self.last_id = LastInsertId::Available;
    }

    /// Marks the state of the previous connection, if there was one, as lost.
    pub(super) fn record_disconnect(&mut self) {
        self.lost = self.held.take().or(self.lost);
        if self.last_id == LastInsertId::Available {
            self.last_id = LastInsertId::Lost;
        }

        // An interrupted transaction runs again from its start. Its `PREPARE` would then fail if
        // the new connection had replayed that statement.
        self.savepoints.clear();
        self.uncommitted_settings.clear();
    }

    /// Records a rollback on a connection that stays open.
    pub(super) fn record_rollback(&mut self) {
        self.uncommitted_settings.retain(|setting| setting.survives_rollback);
        self.commit_settings();
    }

    pub(super) const fn end_setup(&mut self) {
        self.held_since_setup = self.held;
    }

    /// Forgets a resource that this iteration has lost, so that the next iteration does not fail
    /// too. A resource from the setup stays lost, because no iteration would acquire it again.
    pub(super) fn end_iteration(&mut self, is_connected: bool) {
        self.lost.take_if(|lost| Some(*lost) != self.held_since_setup);
        // Without a connection, the next query would find the held resource to be lost.
        self.held.take_if(|held| !is_connected && Some(*held) != self.held_since_setup);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREPARE: &str = "PREPARE p AS SELECT 'ann@a.example'";

    fn record(state: &mut SessionState, text: &str, end: QueryEnd) {
        let statements = Statements::of(text, state.is_postgres);
        state.record_query(&Query::plain(text), &statements, end);
    }

    fn success(status: Status) -> QueryEnd {
        QueryEnd { status_before: Status::None, status, failed_after: None }
    }

    fn failure(result_count: usize, status: Status) -> QueryEnd {
        QueryEnd { failed_after: Some(result_count), ..success(status) }
    }

    fn replayed(state: &mut SessionState) -> Vec<&str> {
        state.settings.start_replay().unwrap().map(|query| &*query.text).collect()
    }

    #[test]
    fn postgresql_replays_only_committed_settings() {
        for (middle, end, expected) in [
            ("ROLLBACK AND CHAIN", "SET b = 2; COMMIT", "SET b = 2"),
            ("ROLLBACK; BEGIN; SET b = 2", "COMMIT", "SET b = 2"),
            ("COMMIT AND CHAIN", "SET b = 2; ROLLBACK", "SET a = 1"),
            ("SELECT 1", "ROLLBACK; SET b = 2", "SET b = 2"),
            ("SAVEPOINT s; SET b = 2; ROLLBACK TO s", "COMMIT", "SET a = 1"),
        ] {
            let mut state = SessionState::new(true);

            record(&mut state, "BEGIN; SET a = 1", success(Status::Open));
            record(&mut state, middle, success(Status::Open));
            record(&mut state, end, success(Status::None));

            assert_eq!(replayed(&mut state), [expected], "{middle}; {end}");
        }
    }

    #[test]
    fn a_failed_chained_commit_discards_settings() {
        let mut state = SessionState::new(true);

        record(&mut state, "BEGIN; SET a = 1", success(Status::Open));
        record(&mut state, "SELECT 1 / 0", failure(0, Status::Failed));
        let silent_rollback = QueryEnd { status_before: Status::Failed, ..success(Status::Open) };
        record(&mut state, "COMMIT AND CHAIN", silent_rollback);
        record(&mut state, "COMMIT", success(Status::None));

        assert!(replayed(&mut state).is_empty());
    }

    #[test]
    fn mysql_keeps_settings_after_a_rollback() {
        let mut state = SessionState::new(false);

        record(&mut state, "BEGIN; SET a = 1; ROLLBACK", success(Status::None));

        assert_eq!(replayed(&mut state), ["SET a = 1"]);
    }

    #[test]
    fn a_rollback_undoes_neither_prepare_nor_deallocate() {
        for (end, expected) in [
            ("ROLLBACK", &[PREPARE][..]),
            ("ROLLBACK TO s; COMMIT", &[PREPARE]),
            ("COMMIT", &["SET a = 1", PREPARE]),
            ("COMMIT; BEGIN; DEALLOCATE p; ROLLBACK", &["SET a = 1"]),
        ] {
            let mut state = SessionState::new(true);

            record(&mut state, "BEGIN; SAVEPOINT s; SET a = 1", success(Status::Open));
            record(&mut state, PREPARE, success(Status::Open));
            record(&mut state, end, success(Status::None));

            assert_eq!(replayed(&mut state), expected, "{end}");
        }
    }

    #[test]
    fn an_interrupted_transaction_can_prepare_its_statement_again() {
        let mut state = SessionState::new(true);
        record(&mut state, PREPARE, success(Status::Open));

        state.record_disconnect();

        assert!(replayed(&mut state).is_empty());
    }

    #[test]
    fn a_failed_query_keeps_the_settings_that_were_final_before_its_error() {
        for (is_postgres, query, result_count, expected) in [
            (true, "BEGIN; SET a = 1; COMMIT; SET b = 2; SELECT 1 / 0", 4, &["SET a = 1"][..]),
            (true, "BEGIN; SET a = 1; COMMIT", 2, &[]),
            (true, "SET a = 1; SELECT 1 / 0; COMMIT", 1, &[]),
            (true, "PREPARE p AS SELECT 1; SELECT 1 / 0", 1, &["PREPARE p AS SELECT 1"]),
            (false, "SET a = 1; SET unknown = 2", 1, &["SET a = 1"]),
            (false, "SET a = 1; CALL p(); SET unknown = 2", 3, &["SET a = 1"]),
            (false, "/*! DO 1 */; SET unknown = 2", 1, &[]),
        ] {
            let mut state = SessionState::new(is_postgres);

            record(&mut state, query, failure(result_count, Status::None));

            assert_eq!(replayed(&mut state), expected, "{query}");
        }
    }

    #[test]
    fn a_failed_query_keeps_its_lock_but_not_its_uncommitted_table() {
        for (query, is_held) in [
            ("SELECT pg_advisory_lock(1); SELECT 1 / 0", true),
            ("CREATE TEMP TABLE a (b int); SELECT 1 / 0", false),
        ] {
            let mut state = SessionState::new(true);

            record(&mut state, query, failure(1, Status::None));

            assert_eq!(state.holds_resource(), is_held, "{query}");
        }
    }
}
