//! An SQLite file, with the same tables as the other SQL databases.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_net::Dialer;
use rusqlite::{Connection, ErrorCode, TransactionBehavior};
use serde_json::Value;

use crate::delivery::failure::Failure;
use crate::delivery::send::{Receiver, Sending, Transport};
use crate::destinations::json::Json;
use crate::live::rows;
use crate::live::rows::Details;
use crate::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind = OutputKind { name: "sqlite", open };

/// How long one try waits for another writer.
const LOCKED_MAX: Duration = Duration::from_secs(2);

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
    /// Upserts rows in order, preserving columns that a user has added.
    fn store<'a>(
        &self,
        connection: &Connection,
        rows: impl Iterator<Item = &'a Value>,
    ) -> rusqlite::Result<()> {
        let Self { name, columns, key } = self;
        let mut rows = rows.peekable();
        if rows.peek().is_none() {
            return Ok(());
        }
        connection.execute(
            &format!("CREATE TABLE IF NOT EXISTS {name} ({columns}, PRIMARY KEY ({key}))"),
            [],
        )?;
        let list = |part: fn(&str) -> String| {
            let names = columns.split(", ").filter_map(|column| column.split(' ').next());
            names.map(part).collect::<Vec<_>>().join(", ")
        };
        let values = list(|name| match name {
            "at" => "strftime('%Y-%m-%d %H:%M:%f', (?1 ->> 'at') / 1000.0, 'unixepoch')".to_owned(),
            "series" => "(?1 ->> 'metric') || (?1 ->> 'tags')".to_owned(),
            name => format!("?1 ->> '{name}'"),
        });
        let (names, updates) =
            (list(str::to_owned), list(|name| format!("{name} = excluded.{name}")));
        let mut insert = connection.prepare(&format!(
            "INSERT INTO {name} ({names}) VALUES ({values}) ON CONFLICT ({key}) DO UPDATE SET {updates}"
        ))?;
        rows.try_for_each(|row| insert.execute([row.to_string()]).map(drop))
    }
}

struct Sqlite(PathBuf);

fn open(destination: &str) -> Result<OutputParts, String> {
    if destination.is_empty() || destination == "-" || destination.contains("://") {
        return Err("expected the path of a file, such as sqlite=metrics.db".to_owned());
    }
    // SQLite gives some relative names, such as `:memory:`, a meaning of their own.
    let path =
        std::path::absolute(destination).map_err(|error| format!("`{destination}`: {error}"))?;
    Ok((Box::new(Json), Transport::Custom(Box::new(Sqlite(path)))))
}

impl Receiver for Sqlite {
    fn is_file(&self) -> bool {
        true
    }

    fn send<'a>(&'a mut self, lines: &'a [u8], _: &'a Dialer) -> Sending<'a> {
        Box::pin(async {
            let (path, rows) = (self.0.clone(), rows::parse(lines)?);
            let stored = tokio::task::spawn_blocking(move || store(&path, &rows)).await;
            stored.map_err(|error| Failure::Permanent(error.to_string()))?.map_err(failure)
        })
    }
}

fn store(path: &Path, rows: &[Value]) -> rusqlite::Result<()> {
    let mut connection = Connection::open(path)?;
    connection.busy_timeout(LOCKED_MAX)?;
    let whole = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let with = |field: &'static str| rows.iter().filter(move |row| row.get(field).is_some());
    let Details { tags, checks, metrics } = Details::of(rows);
    STEPS.store(&whole, with("step"))?;
    LOAD.store(&whole, with("vus"))?;
    TAGS.store(&whole, tags.values())?;
    CHECKS.store(&whole, checks.values())?;
    METRICS.store(&whole, metrics.values())?;
    whole.commit()
}

fn failure(error: rusqlite::Error) -> Failure {
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked | ErrorCode::DiskFull) => {
            Failure::Transient(error.to_string())
        }
        _ => Failure::Permanent(error.to_string()),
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
