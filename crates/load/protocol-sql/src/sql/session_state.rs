//! Follows the state that queries create in a session, and that a lost connection takes with it.
//!
//! A new connection can replay settings. It cannot restore a lock, a temporary table, or a
//! generated ID, so queries that may depend on those are refused instead of running without them.

use std::rc::Rc;

use hyperscale_protocol::contract::{Mark, Status};

use crate::sql::query::Query;
use crate::sql::settings::{LostVariable, Settings};
use crate::sql::statements::{Resource, SessionEvent, Statements};

#[derive(Default)]
pub(super) struct SessionState {
    is_postgres: bool,
    /// The settings that no rollback can undo.
    pub(super) settings: Settings,
    /// The settings of the open transaction, which PostgreSQL would roll back with it.
    uncommitted_settings: Vec<Query>,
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

    /// Records what a query has done to the session. `status` is the transaction status after it.
    /// A setting is a statement that changes only the session, such as `SET`.
    pub(super) fn record_query(
        &mut self,
        query: &Query,
        statements: &Statements,
        has_succeeded: bool,
        status: Status,
    ) {
        let is_in_transaction = status != Status::None;
        if has_succeeded {
            self.record_success(query, statements);
            // In MySQL, a setting is final at once. In PostgreSQL, it waits for the commit.
            if !self.is_postgres || !is_in_transaction {
                self.commit_settings();
            }
        } else {
            // `COMMIT AND CHAIN` rolls a failed transaction back, and leaves a new one open.
            let has_chained =
                statements.marks.first == Some(Mark::Commit) && status != Status::Failed;
            if !is_in_transaction || has_chained {
                self.discard_uncommitted_settings();
            }
        }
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
            // A query that is a single setting may have parameters, which must be replayed with it.
            SessionEvent::Setting(_) if statements.is_setting => {
                self.uncommitted_settings.push(query.clone());
            }
            SessionEvent::Setting(index) => {
                let text = Rc::clone(&statements.settings[*index]);
                self.uncommitted_settings.push(Query::plain(text));
            }
            SessionEvent::Commit => self.commit_settings(),
            SessionEvent::Rollback => self.discard_uncommitted_settings(),
            SessionEvent::Savepoint(name) => {
                let settings_before = self.uncommitted_settings.len();
                self.savepoints.push(Savepoint { name: name.clone(), settings_before });
            }
            SessionEvent::RollBackTo(name) => {
                // If several savepoints have the same name, the latest one counts.
                if let Some(savepoint) = self.savepoints.iter().rfind(|known| known.name == *name) {
                    self.uncommitted_settings.truncate(savepoint.settings_before);
                }
            }
        }
    }

    /// Makes the transaction's settings final, so that a new connection replays them.
    fn commit_settings(&mut self) {
        self.savepoints.clear();
        for setting in self.uncommitted_settings.drain(..) {
            self.settings.add(&setting);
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
        self.discard_uncommitted_settings();
    }

    pub(super) fn discard_uncommitted_settings(&mut self) {
        self.savepoints.clear();
        self.uncommitted_settings.clear();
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

    fn record(state: &mut SessionState, text: &str, has_succeeded: bool, status: Status) {
        let statements = Statements::of(text, state.is_postgres);
        state.record_query(&Query::plain(text), &statements, has_succeeded, status);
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

            record(&mut state, "BEGIN; SET a = 1", true, Status::Open);
            record(&mut state, middle, true, Status::Open);
            record(&mut state, end, true, Status::None);

            assert_eq!(replayed(&mut state), [expected], "{middle}; {end}");
        }
    }

    #[test]
    fn a_failed_chained_commit_discards_settings() {
        let mut state = SessionState::new(true);

        record(&mut state, "BEGIN; SET a = 1", true, Status::Open);
        record(&mut state, "SELECT 1 / 0", false, Status::Failed);
        record(&mut state, "COMMIT AND CHAIN", false, Status::Open);
        record(&mut state, "COMMIT", true, Status::None);

        assert!(replayed(&mut state).is_empty());
    }

    #[test]
    fn mysql_keeps_settings_after_a_rollback() {
        let mut state = SessionState::new(false);

        record(&mut state, "BEGIN; SET a = 1; ROLLBACK", true, Status::None);

        assert_eq!(replayed(&mut state), ["SET a = 1"]);
    }
}
