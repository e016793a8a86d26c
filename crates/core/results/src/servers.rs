//! What a summary says about the target's servers: their metrics, their SQL statements, and the causes.

use hyperscale_metrics::{Measure, Unit};
use serde::{Deserialize, Serialize};

use crate::format::shortened;

/// In sentences, a longer statement is shortened.
const STATEMENT_CHARS_MAX: usize = 110;
/// A list of columns of this length is not worth leaving out.
const COLUMNS_BYTES_KEPT: usize = 12;

/// A server whose metrics were read. Its statistics cover the load, without any warm-up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerSummary {
    /// The name that the test gives it, or its address.
    pub name: String,
    /// What its metrics reveal it to be, such as `Node.js` or `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<String>,
    /// Its measures, and the series that the test has asked for.
    pub metrics: Vec<ServerMetric>,
    /// The statements of a database, those with the most time first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<StatementSummary>,
}

/// The statistics of one series of a server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerMetric {
    /// Its name with its labels, such as `server_cpu` or `rate(sent_total{path="/"})`.
    pub name: String,
    /// Its name in plain words, if it is a measure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Unit of its values; empty for plain numbers.
    pub unit: Unit,
    /// The lowest value.
    pub min: f64,
    /// The mean over time.
    pub avg: f64,
    /// The highest value.
    pub max: f64,
    /// The value at the end of the load.
    pub last: f64,
    /// The increase from the start of the load to its end, along the trend of the values.
    pub growth: f64,
}

/// What an SQL statement has cost its database during the load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StatementSummary {
    /// Its text, without comments, and with `?` for each literal or list of literals.
    pub text: String,
    /// The executions that have finished, from any client of the database.
    pub calls: f64,
    /// The same, divided by the iterations of the test; absent if none has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls_per_iteration: Option<f64>,
    /// The total duration of the executions, including their waits.
    pub total_seconds: f64,
    /// The time for which executions have waited for locks, estimated from samples.
    pub waiting_seconds: f64,
    /// The rows that the executions have returned or changed.
    pub rows: f64,
    /// The rows that MySQL has examined. It is 0 for PostgreSQL.
    pub rows_read: f64,
    /// The pages that PostgreSQL has read from its cache or its disk. It is 0 for MySQL.
    pub pages_read: f64,
}

/// A resource or a statement that limits the target, or that will do so.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Cause {
    /// What was found.
    pub kind: CauseKind,
    /// The name of the server.
    pub server: String,
    /// The name of the series or the text of the statement that shows it.
    pub subject: String,
    /// The finding, with its evidence.
    pub text: String,
}

/// The kinds of causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// A resource, such as the CPU or a pool, filled up.
    Resource,
    /// Sessions of a database waited for locks.
    Lock,
    /// A statement became slower.
    SlowStatement,
    /// A statement reads much more than it returns.
    Scan,
    /// A statement runs many times in each iteration.
    RepeatedStatement,
    /// The application's calls to another service became slower.
    Dependency,
    /// Requests waited before the application took them.
    Queue,
    /// Memory kept growing under a steady load.
    Leak,
}

/// A part of a system in which a cause can lie.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Layer {
    /// The CPU, memory, disks, and network of the machines.
    Hosts,
    /// The CPU time of the application's processes or containers.
    Processes,
    /// The application's workers or threads.
    Workers,
    /// Its connection pools.
    Pools,
    /// The statements and locks of its database.
    Database,
    /// The other services that it calls.
    Dependencies,
}

impl Cause {
    /// A cause on one of the observed servers.
    #[must_use]
    pub fn new(
        kind: CauseKind,
        server: &hyperscale_metrics::ObservedServer,
        subject: &str,
        text: String,
    ) -> Self {
        Self { kind, server: server.name.clone(), subject: subject.to_owned(), text }
    }

    /// Whether it explains a rise, as opposed to warning of one that may come.
    #[must_use]
    pub const fn is_bottleneck(&self) -> bool {
        !matches!(self.kind, CauseKind::Leak | CauseKind::RepeatedStatement)
    }
}

impl ServerSummary {
    /// Its name in a sentence, as in "`app` (Node.js)".
    #[must_use]
    pub fn in_words(&self) -> String {
        server_in_words(&self.name, self.software.as_deref())
    }
}

/// The name of a server, with its software if that says more.
pub fn server_in_words(name: &str, software: Option<&str>) -> String {
    let software = software.filter(|software| !software.eq_ignore_ascii_case(name));
    software.map_or_else(|| format!("`{name}`"), |software| format!("`{name}` ({software})"))
}

impl ServerMetric {
    /// The measure, unless the server has published this series itself.
    #[must_use]
    pub fn measure(&self) -> Option<Measure> {
        self.title.as_ref().and_then(|_| Measure::named(self.name.split('{').next()?))
    }
}

impl StatementSummary {
    /// The mean duration of an execution.
    #[must_use]
    pub fn mean_seconds(&self) -> f64 {
        self.total_seconds / self.calls.max(1.0)
    }

    /// What one execution reads on average, and the name of that unit: `row` or `page`.
    #[must_use]
    pub fn read_per_call(&self) -> (f64, &'static str) {
        let (read, unit) =
            if self.pages_read > 0.0 { (self.pages_read, "page") } else { (self.rows_read, "row") };
        (read / self.calls.max(1.0), unit)
    }
}

/// A statement's text, short enough for a sentence.
pub fn statement_in_words(text: &str) -> String {
    format!("`{}`", shortened_statement(text, STATEMENT_CHARS_MAX))
}

/// Shortens a statement to `width` characters. Its lists of columns go first, and then its end, so
/// that the names of its tables stay.
#[must_use]
pub fn shortened_statement(text: &str, width: usize) -> String {
    const SELECT: &str = "select ";
    if text.chars().count() <= width {
        return text.to_owned();
    }

    let lowercase = text.to_ascii_lowercase();
    let mut short = String::new();
    let mut copied = 0;
    for (start, _) in lowercase.match_indices(SELECT) {
        let columns_start = start + SELECT.len();
        let length = columns_length(&lowercase[columns_start..]).unwrap_or(0);
        if start >= copied && length > COLUMNS_BYTES_KEPT {
            short.push_str(&text[copied..columns_start]);
            short.push('…');
            copied = columns_start + length;
        }
    }
    shortened(&(short + &text[copied..]), width)
}

/// The length of the list of columns with which `text` begins, if a table follows it.
fn columns_length(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (at, character) in text.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.checked_sub(1)?,
            ' ' if depth == 0 && text[at..].starts_with(" from ") => return Some(at),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_statement_keeps_its_table() {
        let columns = "id, extract(epoch FROM changed) AS changed, größe, ".repeat(3);
        let conditions = " AND tag = ?".repeat(9);

        for (text, expected) in [
            (
                format!("SELECT {columns}x FROM objects WHERE a = ?"),
                "SELECT … FROM objects WHERE a = ?",
            ),
            (
                format!(
                    "with hits AS (select {columns}x from objects) select * from hits{conditions}"
                ),
                "with hits AS (select … from objects) select * fro…",
            ),
            (
                format!("UPDATE objects SET a = ? WHERE b = ?{conditions}"),
                "UPDATE objects SET a = ? WHERE b = ? AND tag = ? …",
            ),
        ] {
            assert_eq!(shortened_statement(&text, 50), expected);
        }
    }
}
