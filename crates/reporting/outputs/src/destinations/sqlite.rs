//! An SQLite file, with the same tables as the other SQL databases.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_net::Dialer;
use rusqlite::{Connection, ErrorCode, TransactionBehavior};
use serde_json::Value;

use crate::delivery::failure::Failure;
use crate::delivery::transport::{Client, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::rows::{self, Details};

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "sqlite", open: |destination| Ok(open(destination)?) };

/// How long one attempt waits for another writer.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum SqlitePathError {
    #[error("expected the path of a file, such as sqlite=metrics.db")]
    NotAFile,
    #[error("`{path}`: {source}")]
    Unresolvable { path: String, source: std::io::Error },
}

fn open(path: &str) -> Result<OutputParts, SqlitePathError> {
    if path.is_empty() || path == "-" || path.contains("://") {
        return Err(SqlitePathError::NotAFile);
    }

    // SQLite gives some relative names, such as `:memory:`, a meaning of their own.
    let path = std::path::absolute(path)
        .map_err(|source| SqlitePathError::Unresolvable { path: path.to_owned(), source })?;
    let transport = Transport::Custom(Box::new(Sqlite { path }));
    Ok(OutputParts { format: Box::new(JsonLines), transport })
}

struct Sqlite {
    path: PathBuf,
}

impl Client for Sqlite {
    fn is_file(&self) -> bool {
        true
    }

    fn send<'a>(&'a mut self, lines: &'a [u8], _: &'a Dialer) -> SendFuture<'a> {
        Box::pin(async {
            let path = self.path.clone();
            let rows = rows::parse(lines)?;

            // SQLite blocks, and the other outputs of the job share this thread.
            let stored = tokio::task::spawn_blocking(move || store(&path, &rows)).await;
            stored.map_err(Failure::permanent)?.map_err(classify_error)
        })
    }
}

/// Writes the rows to their tables, in one transaction.
fn store(path: &Path, rows: &[Value]) -> rusqlite::Result<()> {
    let mut connection = Connection::open(path)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;

    let rows_with = |field: &'static str| rows.iter().filter(move |row| row.get(field).is_some());
    STEPS.upsert(&transaction, rows_with("step"))?;
    LOAD.upsert(&transaction, rows_with("vus"))?;

    let Details { tags, checks, metrics } = Details::from_rows(rows);
    TAGS.upsert(&transaction, tags.values())?;
    CHECKS.upsert(&transaction, checks.values())?;
    METRICS.upsert(&transaction, metrics.values())?;

    transaction.commit()
}

fn classify_error(error: rusqlite::Error) -> Failure {
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked | ErrorCode::DiskFull) => {
            Failure::transient(error)
        }
        _ => Failure::permanent(error),
    }
}

struct Table {
    name: &'static str,
    /// Column definitions; each name is also a field of the rows.
    columns: &'static str,
    key: &'static str,
}

const STEPS: Table = Table {
    name: "hyperscale_steps",
    columns: "at text, run text, test text, step text, datacenter text, requests integer, \
              failed integer, failures text, p50_ms real, p95_ms real, p99_ms real, max_ms real, \
              labels text",
    key: "run, at, step, datacenter",
};
const LOAD: Table = Table {
    name: "hyperscale_load",
    columns: "at text, run text, test text, datacenter text, vus integer, busy_share real, \
              lag_ms real, labels text",
    key: "run, at, datacenter",
};
const TAGS: Table = Table {
    name: "hyperscale_tags",
    columns: "run text, step text, name text, value text",
    key: "run, step, name",
};
const CHECKS: Table = Table {
    name: "hyperscale_checks",
    columns: "at text, run text, test text, step text, datacenter text, name text, \
              passed integer, failed integer",
    key: "run, at, step, datacenter, name",
};
const METRICS: Table = Table {
    name: "hyperscale_metrics",
    columns: "at text, run text, test text, metric text, series text, tags text, kind text, \
              unit text, count real, sum real, last real, min real, p50 real, p95 real, p99 real, \
              max real, labels text",
    key: "run, at, series",
};

impl Table {
    /// Inserts or updates rows in order. The table is created only once there is a row for it.
    fn upsert<'a>(
        &self,
        connection: &Connection,
        rows: impl Iterator<Item = &'a Value>,
    ) -> rusqlite::Result<()> {
        let mut rows = rows.peekable();
        if rows.peek().is_none() {
            return Ok(());
        }

        let Self { name, columns, key } = self;
        let create = format!("CREATE TABLE IF NOT EXISTS {name} ({columns}, PRIMARY KEY ({key}))");
        connection.execute(&create, [])?;

        let mut statement = connection.prepare(&self.upsert_sql())?;
        for row in rows {
            statement.execute([row.to_string()])?;
        }
        Ok(())
    }

    /// Returns a statement that takes one row as JSON. Unlike `INSERT OR REPLACE`, it preserves the
    /// columns that a user has added.
    fn upsert_sql(&self) -> String {
        let Self { name, key, .. } = self;
        let columns = self.join_columns(str::to_owned);
        let values = self.join_columns(value_expression);
        let updates = self.join_columns(|column| format!("{column} = excluded.{column}"));

        format!(
            "INSERT INTO {name} ({columns}) VALUES ({values}) \
             ON CONFLICT ({key}) DO UPDATE SET {updates}"
        )
    }

    /// Returns a comma-separated list with one item for each column name.
    fn join_columns(&self, to_sql: fn(&str) -> String) -> String {
        let names = self.columns.split(", ").filter_map(|column| column.split(' ').next());
        names.map(to_sql).collect::<Vec<_>>().join(", ")
    }
}

/// Returns the SQL that computes a column from the JSON row in parameter 1.
fn value_expression(column: &str) -> String {
    match column {
        "at" => "strftime('%Y-%m-%d %H:%M:%f', (?1 ->> 'at') / 1000.0, 'unixepoch')".to_owned(),
        "series" => "(?1 ->> 'metric') || (?1 ->> 'tags')".to_owned(),
        name => format!("?1 ->> '{name}'"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_late_second_replaces_its_row_and_keeps_the_columns_of_a_user() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.db");
        let row =
            |n| json!({ "at": 1_500, "run": "r", "step": "s", "datacenter": "d", "requests": n });
        store(&path, &[row(1)]).unwrap();
        let connection = Connection::open(&path).unwrap();
        let change =
            "ALTER TABLE hyperscale_steps ADD note; UPDATE hyperscale_steps SET note = 'mine'";
        connection.execute_batch(change).unwrap();

        store(&path, &[row(2), row(3)]).unwrap();

        let query = "SELECT group_concat(concat_ws(' ', at, requests, note)) FROM hyperscale_steps";
        let found: String = connection.query_row(query, [], |row| row.get(0)).unwrap();
        assert_eq!(found, "1970-01-01 00:00:01.500 3 mine");
    }
}
