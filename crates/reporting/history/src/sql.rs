//! Transactions, and conversions between SQLite's types and ours.

use hyperscale_model::JobId;
use rusqlite::{Connection, Transaction, TransactionBehavior};

/// Begins a transaction that waits for the write lock first. A transaction that reads before it
/// takes that lock would fail at once if another process wrote in between.
pub(crate) fn begin_write(db: &mut Connection) -> rusqlite::Result<Transaction<'_>> {
    db.transaction_with_behavior(TransactionBehavior::Immediate)
}

pub(crate) fn job_at(row: &rusqlite::Row<'_>, column: usize) -> rusqlite::Result<JobId> {
    let text: String = row.get(column)?;
    text.parse().map_err(|error| {
        rusqlite::Error::FromSqlConversionFailure(
            column,
            rusqlite::types::Type::Text,
            Box::new(error),
        )
    })
}

/// SQLite's integers are signed.
pub(crate) fn as_int(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

pub(crate) fn as_count(int: i64) -> u64 {
    u64::try_from(int).unwrap_or(0)
}
