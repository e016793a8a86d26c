//! Finds what the statements of a query do to the state of their session.
//!
//! Statements are recognized by their words: the keywords and unquoted names, in lower case. What
//! happens inside of a function or a procedure is therefore not detected.

use std::rc::Rc;

use hyperscale_protocol::contract::{Mark, Marks, Status};

use crate::sql::lexer::{StatementText, split_statements};

/// Words after `SET` or `RESET` that concern the server or one transaction.
const NON_SESSION_SCOPES: [&str; 12] = [
    "binary",
    "constraints",
    "global",
    "local",
    "master",
    "password",
    "persist",
    "query",
    "replica",
    "slave",
    "statement",
    "transaction",
];
/// Functions that take a lock for the session, and those that release one.
const LOCK_FUNCTIONS: [&str; 3] = ["pg_advisory_lock", "pg_try_advisory_lock", "get_lock"];
const UNLOCK_FUNCTIONS: [&str; 3] = ["pg_advisory_unlock", "release_lock", "release_all_locks"];
/// The first words of MySQL's statements that can have any number of results.
const MULTI_RESULT_VERBS: [&str; 8] =
    ["call", "case", "execute", "for", "if", "loop", "repeat", "while"];

/// State that no new connection can restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resource {
    Lock,
    TemporaryTable,
}

/// The combined effects of all statements in a query.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Statements {
    /// How the query begins and ends transactions.
    pub(super) marks: Marks,
    /// The statements that only change a setting of the session.
    pub(super) settings: Vec<Rc<str>>,
    /// Whether the query is one such statement.
    pub(super) is_setting: bool,
    /// The last resource that the query acquires, unless it releases that resource again.
    pub(super) acquires: Option<Resource>,
    /// The last resource that the query releases.
    pub(super) releases: Option<Resource>,
    /// Whether the query runs a routine, which can commit, and can fail after a part of its work.
    pub(super) calls_routine: bool,
    /// Whether MySQL commits an open transaction before the query, even if the query then fails.
    pub(super) commits_implicitly: bool,
    /// Whether the query reads an ID that an earlier query of the connection has generated.
    pub(super) reads_last_id: bool,
    /// The statements that decide which settings last, in the order in which they run.
    pub(super) events: Vec<SessionEvent>,
}

#[derive(Debug, PartialEq)]
pub(super) enum SessionEvent {
    Setting {
        /// The position in [`Statements::settings`].
        index: usize,
        survives_rollback: bool,
    },
    Commit,
    Rollback,
    Savepoint(String),
    RollBackTo(String),
}

impl Statements {
    pub(super) fn of(query: &str, is_postgres: bool) -> Self {
        let statements = split_statements(query, is_postgres);
        let mut effects = Self::default();
        let mut marks = Vec::new();

        for StatementText { text, words } in &statements {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let statement_marks = transaction_marks(&words);
            marks.extend(statement_marks);

            // Only PostgreSQL undoes a `SET` on rollback. The session follows these events to
            // decide which settings a new connection must replay.
            if is_postgres {
                effects.events.extend(transaction_event(&words, statement_marks));
            }
            if is_setting(text, &words, is_postgres) {
                effects.events.push(SessionEvent::Setting {
                    index: effects.settings.len(),
                    survives_rollback: matches!(words[..], ["prepare" | "deallocate", ..]),
                });
                effects.settings.push(text.trim().into());
            }
            effects.track_resources(&words, is_postgres);
            effects.track_transaction_effects(&words, is_postgres);
        }

        effects.marks = marks.into_iter().collect();
        effects.is_setting = statements.len() == 1 && effects.settings.len() == 1;
        // The session refuses the query if the ID was lost with a connection. Only the first
        // statement counts, because a later one may read an ID that this query has generated.
        effects.reads_last_id = statements
            .first()
            .is_some_and(|first| first.words.iter().any(|word| word == "last_insert_id"));
        effects
    }

    /// Whether the query begins with the `COMMIT` of a failed transaction, to which PostgreSQL
    /// responds with a silent rollback.
    pub(super) fn commits_failed_transaction(&self, status_before: Status) -> bool {
        self.marks.first == Some(Mark::Commit) && status_before == Status::Failed
    }

    fn track_resources(&mut self, words: &[&str], is_postgres: bool) {
        match words {
            // A table with `ON COMMIT DROP` does not outlive its transaction.
            ["create", "temp" | "temporary", ..] if !words.contains(&"drop") => {
                self.acquires = Some(Resource::TemporaryTable);
            }
            ["drop", "temporary" | "table", ..] => self.release(Resource::TemporaryTable),
            // In PostgreSQL, a table lock also ends with its transaction.
            ["lock", ..] if !is_postgres => self.acquires = Some(Resource::Lock),
            ["unlock", ..] => self.release(Resource::Lock),
            _ if calls_any(words, &UNLOCK_FUNCTIONS) => self.release(Resource::Lock),
            _ if calls_any(words, &LOCK_FUNCTIONS) => self.acquires = Some(Resource::Lock),
            _ => {}
        }
    }

    fn release(&mut self, resource: Resource) {
        self.acquires.take_if(|acquired| *acquired == resource);
        self.releases = Some(resource);
    }

    /// Detects routines and implicit commits.
    fn track_transaction_effects(&mut self, words: &[&str], is_postgres: bool) {
        match *words {
            ["call", ..] | ["begin", "not", "atomic", ..] => self.calls_routine = true,
            // MySQL's `DO` only evaluates an expression.
            ["do", ..] if is_postgres => self.calls_routine = true,
            // Temporary tables are exempt from MySQL's implicit commit.
            ["create" | "drop", "temporary", ..] => {}
            ["create" | "alter" | "drop" | "rename" | "truncate" | "grant" | "lock", ..] => {
                self.commits_implicitly |= !is_postgres;
            }
            _ => {}
        }
    }
}

/// Returns the statements of a query that have certainly run, given that the server completed
/// `result_count` results before it reported an error.
pub(super) fn completed_part(query: &str, is_postgres: bool, result_count: usize) -> String {
    // MySQL runs the content of these comments, so the lexer may have missed statements.
    if !is_postgres && (query.contains("/*!") || query.contains("/*M!")) {
        return String::new();
    }

    let mut completed = Vec::new();
    for statement in split_statements(query, is_postgres).iter().take(result_count) {
        // From here on, the results cannot be matched with their statements.
        if !is_postgres && MULTI_RESULT_VERBS.contains(&statement.words[0].as_str()) {
            break;
        }
        completed.push(statement.text);
    }
    completed.join(";")
}

/// Recognizes a statement that ends a transaction or concerns a savepoint.
fn transaction_event(words: &[&str], marks: &[Option<Mark>]) -> Option<SessionEvent> {
    match *words {
        ["savepoint", name] => Some(SessionEvent::Savepoint(name.to_owned())),
        ["rollback", "to", .., name] | ["rollback", _, "to", .., name] => {
            Some(SessionEvent::RollBackTo(name.to_owned()))
        }
        _ if marks.contains(&Some(Mark::Commit)) => Some(SessionEvent::Commit),
        _ if marks.contains(&Some(Mark::Rollback)) => Some(SessionEvent::Rollback),
        _ => None,
    }
}

/// Returns how a statement begins or ends a transaction. `None` stands for an ordinary statement,
/// and `AND CHAIN` acts like two statements.
fn transaction_marks(words: &[&str]) -> &'static [Option<Mark>] {
    let is_chained = words.ends_with(&["and", "chain"]);
    match words {
        // These statements neither begin nor end the session's transaction, despite their verbs.
        ["commit" | "rollback", "prepared", ..]
        | ["rollback", "to", ..]
        | ["rollback", _, "to", ..]
        | ["begin", "not", "atomic", ..] => &[None],
        ["begin", ..] | ["start", "transaction", ..] => &[Some(Mark::Begin)],
        ["commit" | "end", ..] if is_chained => &[Some(Mark::Commit), Some(Mark::Begin)],
        ["commit" | "end", ..] | ["prepare", "transaction", ..] => &[Some(Mark::Commit)],
        ["rollback" | "abort", ..] if is_chained => &[Some(Mark::Rollback), Some(Mark::Begin)],
        ["rollback" | "abort", ..] => &[Some(Mark::Rollback)],
        _ => &[None],
    }
}

/// Whether a statement only changes its session, so that a new connection can safely repeat it.
fn is_setting(text: &str, words: &[&str], is_postgres: bool) -> bool {
    match words {
        // The words omit the `@`, so a variable such as `@query` would look like a scope.
        ["set", ..] if begins_with_user_variable(text) => true,
        ["set" | "reset" | "discard" | "use", rest @ ..] => {
            rest.first().is_none_or(|word| !NON_SESSION_SCOPES.contains(word))
        }
        ["listen" | "unlisten", ..] => true,
        // With `true` as its last argument, `set_config` affects only the transaction.
        ["select", "set_config", "false"] => true,
        // MySQL can take the text from a variable, which may differ when the statement is repeated.
        ["prepare", name, ..] => *name != "transaction" && (is_postgres || !text.contains('@')),
        ["deallocate", ..] => true,
        _ => false,
    }
}

/// Whether the first target of a `SET` is written as `@name`, and not as `@@name` or `name`.
fn begins_with_user_variable(text: &str) -> bool {
    let Some((before, after)) = text.split_once('@') else { return false };
    before.trim().eq_ignore_ascii_case("set") && !after.starts_with('@')
}

/// Matches by prefix, to include variants such as `pg_advisory_lock_shared`.
fn calls_any(words: &[&str], functions: &[&str]) -> bool {
    words.iter().any(|word| functions.iter().any(|function| word.starts_with(function)))
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::contract::Mark::{Begin, Commit, Rollback};

    use super::*;

    #[test]
    fn statements_that_begin_and_end_transactions_are_known() {
        for (query, is_postgres, first, last) in [
            (" begin;", true, Some(Begin), Some(Begin)),
            ("/* a */ -- b\nSTART TRANSACTION READ ONLY", false, Some(Begin), Some(Begin)),
            ("end", true, Some(Commit), Some(Commit)),
            ("COMMIT AND CHAIN", true, Some(Commit), Some(Begin)),
            ("ROLLBACK WORK", true, Some(Rollback), Some(Rollback)),
            (
                "BEGIN; INSERT INTO t VALUES ('a\\'; b'); COMMIT; # c",
                false,
                Some(Begin),
                Some(Commit),
            ),
            ("SELECT 'a\\'; COMMIT", true, None, Some(Commit)),
            ("SELECT $1; COMMIT; SELECT $2", true, None, Some(Commit)),
            ("SELECT E'a\\'; COMMIT'", true, None, None),
            ("DO $é$ ; COMMIT; $é$", true, None, None),
            ("CREATE PROCEDURE p() BEGIN SELECT 1; END", false, None, None),
            ("BEGIN NOT ATOMIC SELECT 1; END", false, None, None),
            ("ROLLBACK TO a; rollback work to a; COMMIT PREPARED 'a'", true, None, None),
            ("SELECT 'begin' /*", true, None, None),
        ] {
            let marks = Statements::of(query, is_postgres).marks;
            assert_eq!((marks.first, marks.last), (first, last), "{query}");
        }
    }

    #[test]
    fn a_user_variable_may_have_the_name_of_a_scope() {
        for (query, is_setting) in [
            ("SET @query = 'SELECT 1'", true),
            (" set @password = 'a'", true),
            ("SET @@global.a = 1", false),
            ("SET GLOBAL a = @b", false),
        ] {
            assert_eq!(Statements::of(query, false).is_setting, is_setting, "{query}");
        }
    }

    #[test]
    fn settings_and_locks_are_known() {
        for (query, settings) in [
            ("SET search_path TO a;", &["SET search_path TO a"][..]),
            ("use shop; DELETE FROM t; SET a = ';'", &["use shop", "SET a = ';'"]),
            ("SELECT set_config('a', $1, false)", &["SELECT set_config('a', $1, false)"]),
            ("SET @@global.a = 1; SET LOCAL a = 1; SELECT set_config('a', 'b', true)", &[]),
        ] {
            let found = Statements::of(query, true).settings;
            assert_eq!(found.iter().map(|text| &**text).collect::<Vec<_>>(), settings);
        }
        for (query, acquires) in [
            ("SELECT pg_advisory_lock(1)", Some(Resource::Lock)),
            ("SELECT pg_advisory_xact_lock(1)", None),
            ("SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock(1)", None),
            ("CREATE TEMP TABLE a (b int)", Some(Resource::TemporaryTable)),
            ("CREATE TEMP TABLE a (b int) ON COMMIT DROP", None),
        ] {
            assert_eq!(Statements::of(query, true).acquires, acquires, "{query}");
        }
    }
}
