//! Finds what the statements of a query do to the state of their session.

use std::rc::Rc;

use hyperscale_protocol::contract::{Mark, Marks};

/// Words after `SET` or `RESET` that concern the server or one transaction.
const NOT_OF_SESSION: [&str; 12] = [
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
const LOCKS: [&str; 3] = ["pg_advisory_lock", "pg_try_advisory_lock", "get_lock"];
const UNLOCKS: [&str; 3] = ["pg_advisory_unlock", "release_lock", "release_all_locks"];

/// State that no new connection can restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Held {
    Lock,
    TemporaryTable,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Statements {
    pub(super) marks: Marks,
    /// Those that only change a setting of the session.
    pub(super) settings: Vec<Rc<str>>,
    /// Whether the query is one such statement.
    pub(super) is_setting: bool,
    pub(super) takes: Option<Held>,
    pub(super) releases: Option<Held>,
    /// Whether it runs a routine, which can commit, and can fail after a part of its work.
    pub(super) calls_routine: bool,
    /// Whether MySQL commits an open transaction before it, even if it then fails.
    pub(super) defines: bool,
    /// Whether it reads an ID that an earlier query of the connection has generated.
    pub(super) reads_last_id: bool,
    /// The last one that it sets, or rolls back to if the flag is set.
    pub(super) savepoint: Option<(String, bool)>,
}

/// The length of the comment, literal, or quoted name with which a text begins.
fn opaque(text: &str, is_postgres: bool, has_escapes: bool) -> Option<usize> {
    let until = |from: usize, end: &str| {
        text[from..].find(end).map_or(text.len(), |at| from + at + end.len())
    };
    match *text.as_bytes() {
        [b'-', b'-', next, ..] if is_postgres || next.is_ascii_whitespace() => Some(until(2, "\n")),
        [b'#', ..] if !is_postgres => Some(until(1, "\n")),
        [b'/', b'*', ..] => Some(until(2, "*/")),
        [b'$', ..] if is_postgres => {
            let end = 1 + text[1..].find(|c: char| !c.is_alphanumeric() && c != '_')?;
            let is_tag = text[end..].starts_with('$') && !text.as_bytes()[1].is_ascii_digit();
            is_tag.then(|| until(end + 1, &text[..=end]))
        }
        [quote @ (b'\'' | b'"' | b'`'), ref rest @ ..] => {
            let mut is_escaped = false;
            let end = rest.iter().position(|&byte| {
                let is_end = byte == quote && !is_escaped;
                is_escaped = has_escapes && byte == b'\\' && !is_escaped;
                is_end
            });
            Some(end.map_or(text.len(), |end| end + 2))
        }
        _ => None,
    }
}

/// Each statement, with its words in lower case.
fn split(query: &str, is_postgres: bool) -> Vec<(&str, Vec<String>)> {
    let (mut all, mut words, mut start, mut at) = (Vec::new(), Vec::<String>::new(), 0, 0);
    while let Some(first) = query[at..].chars().next() {
        let rest = &query[at..];
        let has_escapes = !is_postgres || query[..at].ends_with(['e', 'E']);
        at += if first.is_alphabetic() || first == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && !"_$".contains(c));
            let word = &rest[..end.unwrap_or(rest.len())];
            words.push(word.to_ascii_lowercase());
            word.len()
        } else {
            // The statements in the body of a routine are not those of the query.
            let has_body = || words.iter().skip(1).any(|it| it == "begin" || it == "atomic");
            if first == ';' && !has_body() {
                all.push((&query[start..at], std::mem::take(&mut words)));
                start = at + 1;
            }
            opaque(rest, is_postgres, has_escapes).unwrap_or(first.len_utf8())
        };
    }
    all.push((&query[start..], words));
    all.retain(|(_, words)| !words.is_empty());
    all
}

fn marks(words: &[&str]) -> &'static [Option<Mark>] {
    let is_chained = words.ends_with(&["and", "chain"]);
    match words {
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

fn is_setting(text: &str, words: &[&str]) -> bool {
    match words {
        ["set" | "reset" | "discard" | "use", rest @ ..] => {
            rest.first().is_none_or(|word| !NOT_OF_SESSION.contains(word))
        }
        ["listen" | "unlisten", ..] | ["select", "set_config", "false"] => true,
        // One from a variable of MySQL may have another text by then.
        ["prepare", name, ..] => *name != "transaction" && !text.contains('@'),
        ["deallocate", ..] => true,
        _ => false,
    }
}

impl Statements {
    pub(super) fn of(query: &str, is_postgres: bool) -> Self {
        let (mut found, mut all_marks) = (Self::default(), Vec::new());
        let all = split(query, is_postgres);
        for (text, words) in &all {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            all_marks.extend(marks(&words));
            found.settings.extend(is_setting(text, &words).then(|| text.trim().into()));
            let calls = |names: [&str; 3]| {
                words.iter().any(|it| names.iter().any(|name| it.starts_with(name)))
            };
            let (takes, releases) = match words[..] {
                ["create", "temp" | "temporary", ..] if !words.contains(&"drop") => {
                    (Some(Held::TemporaryTable), None)
                }
                ["drop", "temporary" | "table", ..] => (None, Some(Held::TemporaryTable)),
                ["lock", ..] if !is_postgres => (Some(Held::Lock), None),
                _ if words[0] == "unlock" || calls(UNLOCKS) => (None, Some(Held::Lock)),
                _ => (calls(LOCKS).then_some(Held::Lock), None),
            };
            match words[..] {
                ["call", ..] | ["begin", "not", "atomic", ..] => found.calls_routine = true,
                ["do", ..] if is_postgres => found.calls_routine = true,
                ["create" | "drop", "temporary", ..] => {}
                ["create" | "alter" | "drop" | "rename" | "truncate" | "grant" | "lock", ..] => {
                    found.defines |= !is_postgres;
                }
                ["savepoint", name] => found.savepoint = Some((name.to_owned(), false)),
                ["rollback", "to", .., name] | ["rollback", _, "to", .., name] => {
                    found.savepoint = Some((name.to_owned(), true));
                }
                _ => {}
            }
            found.takes = takes.or(found.takes.filter(|held| Some(*held) != releases));
            found.releases = releases.or(found.releases);
        }
        found.reads_last_id =
            all.first().is_some_and(|(_, words)| words.iter().any(|it| it == "last_insert_id"));
        found.is_setting = all.len() == 1 && found.settings.len() == 1;
        Self { marks: all_marks.into_iter().collect(), ..found }
    }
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
    fn settings_and_locks_are_known() {
        for (query, settings) in [
            ("SET search_path TO a;", &["SET search_path TO a"][..]),
            ("use shop; DELETE FROM t; SET a = ';'", &["use shop", "SET a = ';'"]),
            ("SELECT set_config('a', $1, false)", &["SELECT set_config('a', $1, false)"]),
            ("SET @@global.a = 1; SET LOCAL a = 1; SELECT set_config('a', 'b', true)", &[]),
        ] {
            let found = Statements::of(query, true).settings;
            assert_eq!(found.iter().map(|it| &**it).collect::<Vec<_>>(), settings);
        }
        for (query, takes) in [
            ("SELECT pg_advisory_lock(1)", Some(Held::Lock)),
            ("SELECT pg_advisory_xact_lock(1)", None),
            ("SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock(1)", None),
            ("CREATE TEMP TABLE a (b int)", Some(Held::TemporaryTable)),
            ("CREATE TEMP TABLE a (b int) ON COMMIT DROP", None),
        ] {
            assert_eq!(Statements::of(query, true).takes, takes, "{query}");
        }
    }
}
