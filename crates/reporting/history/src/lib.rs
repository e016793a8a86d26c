//! Finished runs in a SQLite file, which people can query, too:
//!
//! ```sql
//! SELECT date(ended / 1000, 'unixepoch'), p95 FROM runs WHERE name = 'shop' ORDER BY ended;
//! ```
//!
//! `schema.sql` and `schema-2.sql` explain its tables. Several processes may use the file at once.
//!
//! [`History`] is the handle to the file. It stores results, lists them, chooses the baseline for a
//! comparison, and removes the runs that exceed a [`Retention`]. A local run uses it directly.
//!
//! In a cluster, each gate has a history of its own. A gate catches up by sending another gate a
//! [`HistoryRequest`] for its [`Catalog`], and then for an [`Archive`] of the missing runs. Backups
//! consist of the same archives. This crate has no network code and reads no clock, and all its
//! operations block.

mod annotations;
mod archive;
mod baseline;
mod catalog;
mod deletion;
mod error;
mod format;
mod list;
mod request;
mod run_tables;
mod sql;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyperscale_model::{JobId, WallTime};
use hyperscale_results::JobResult;
use hyperscale_system::files::create_private;
use rusqlite::{Connection, OpenFlags, OptionalExtension as _};

pub use crate::annotations::ClientVerdicts;
pub use crate::archive::{Archive, BACKUP_FORMAT, Merged};
pub use crate::catalog::{Catalog, Retention};
pub use crate::error::HistoryError;
use crate::error::Result;
pub use crate::format::{HISTORY_FORMAT, NotImported};
pub use crate::request::HistoryRequest;
use crate::run_tables::{
    checksum, insert_run, parse_result, remove_run, remove_unused_tests, test_hash,
};
use crate::sql::begin_write;

/// Maximum wait for another process to release its lock on the file.
const BUSY_MAX: Duration = Duration::from_secs(10);

/// The database of finished runs. Clones share one connection.
#[derive(Debug, Clone)]
pub struct History(Arc<Mutex<Connection>>);

impl History {
    /// Opens the history in a file, which is created if it is missing, and migrated if it is older.
    ///
    /// # Errors
    ///
    /// If the file is not a history, or cannot be written.
    pub fn open(path: &Path) -> Result<Self> {
        // Tests may be confidential. If the file cannot be created, SQLite reports why.
        drop(create_private(path));
        let db = Connection::open(path)?;
        db.busy_timeout(BUSY_MAX)?;
        db.execute_batch("PRAGMA journal_size_limit = 1048576")?;

        // A current file needs no setup. The setup syncs the disk three times, which would delay
        // the start of each test.
        if format::version(&db)? == HISTORY_FORMAT.version {
            return Ok(Self(Arc::new(Mutex::new(db))));
        }

        Self::set_modes(&db)?;
        Self::migrated(db)
    }

    /// Lets removed runs free their space, and keeps readers from waiting for writers.
    #[expect(clippy::disallowed_methods, reason = "it waits for a lock, as SQLite does")]
    fn set_modes(db: &Connection) -> rusqlite::Result<()> {
        const RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

        // If two processes change the journal mode at once, waiting could deadlock them. SQLite
        // then ignores the busy timeout, and fails one of them immediately.
        let deadline = std::time::Instant::now() + BUSY_MAX;
        loop {
            let outcome =
                db.execute_batch("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL;");
            let code = outcome.as_ref().err().and_then(rusqlite::Error::sqlite_error_code);
            let is_busy = code == Some(rusqlite::ErrorCode::DatabaseBusy);
            if !is_busy || std::time::Instant::now() >= deadline {
                return outcome;
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Opens a file that may only be read, such as one of another user or in an archive.
    ///
    /// # Errors
    ///
    /// If it can't be read, or a newer version wrote it.
    pub fn open_read_only(path: &Path) -> Result<Self> {
        // The path becomes part of a URI, in which these three characters have a meaning.
        let path = path.display().to_string();
        let path = path.replace('%', "%25").replace('?', "%3f").replace('#', "%23");

        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
        let open = |options: &str| -> Result<Self> {
            let db = Connection::open_with_flags(format!("file:{path}?{options}"), flags)?;
            db.busy_timeout(BUSY_MAX)?;
            // Reading needs only the tables of version 1.
            format::version(&db)?;
            Ok(Self(Arc::new(Mutex::new(db))))
        };

        // While a process has the file open, its lock file exists, and readers can follow its
        // changes. Otherwise, SQLite would have to create that file, which needs write access.
        match open("mode=ro") {
            Err(HistoryError::Database(_)) => open("immutable=1"),
            opened => opened,
        }
    }

    /// A history that ends with the process.
    ///
    /// # Errors
    ///
    /// If SQLite cannot allocate the database.
    pub fn in_memory() -> Result<Self> {
        Self::migrated(Connection::open_in_memory()?)
    }

    fn migrated(mut db: Connection) -> Result<Self> {
        format::migrate(&mut db)?;
        Ok(Self(Arc::new(Mutex::new(db))))
    }

    fn db(&self) -> MutexGuard<'_, Connection> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a run, or replaces it. Its notes are kept.
    ///
    /// # Errors
    ///
    /// If the disk is full or broken.
    pub fn put(&self, result: &JobResult) -> Result<()> {
        self.store(result)?;
        self.apply_noted_verdicts(result.summary.job)
    }

    fn store(&self, result: &JobResult) -> Result<()> {
        let json = hyperscale_api::result_to_json(result)?;
        let test = test_hash(result)?;
        let mut db = self.db();
        let transaction = begin_write(&mut db)?;
        insert_run(&transaction, result, &test, &json)?;
        Ok(transaction.commit()?)
    }

    /// The result of a run.
    ///
    /// # Errors
    ///
    /// If it is damaged.
    pub fn result(&self, job: JobId) -> Result<Option<JobResult>> {
        self.stored_json(job)?.map(|json| parse_result(job, &json)).transpose()
    }

    /// The result of a run as it is stored, after its checksum is verified.
    fn stored_json(&self, job: JobId) -> Result<Option<String>> {
        let query = "SELECT sha256, json FROM results WHERE job = ?1";
        let found = self.db().query_row(query, [job.to_string()], |row| {
            Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?))
        });
        let Some((sha256, json)) = found.optional()? else { return Ok(None) };
        if checksum(&json) != sha256 {
            return Err(HistoryError::Damaged(job));
        }
        Ok(Some(json))
    }

    /// Name, source text, and last run of the most recently run tests, at most `limit`.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn recent_test_sources(&self, limit: usize) -> Result<Vec<(String, String, JobId)>> {
        let db = self.db();
        let mut query = db.prepare(
            "SELECT name, file, max(job) AS last FROM runs JOIN tests USING (test) \
             WHERE file IS NOT NULL GROUP BY name ORDER BY last DESC LIMIT ?1",
        )?;
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let files =
            query.query_map([limit], |row| Ok((row.get(0)?, row.get(1)?, sql::job_at(row, 2)?)))?;
        Ok(files.collect::<rusqlite::Result<_>>()?)
    }

    /// Removes runs that are older than allowed, and then the oldest until the rest fits. Baselines
    /// stay, and imported runs have no age limit. Returns the number of removed runs.
    ///
    /// # Errors
    ///
    /// If the history cannot be written.
    pub fn remove_expired(&self, now: WallTime, retention: Retention) -> Result<usize> {
        let mut db = self.db();
        let transaction = begin_write(&mut db)?;
        let expired = Catalog::read(&transaction)?.expired(now, retention);
        for job in &expired {
            remove_run(&transaction, &job.to_string())?;
        }
        remove_unused_tests(&transaction)?;
        transaction.commit()?;

        // Deleting rows does not shrink the file. This pragma frees one page for each row that is
        // read from it, so it must run as a query.
        if !expired.is_empty() {
            db.pragma_query(None, "incremental_vacuum", |_| Ok(()))?;
        }
        Ok(expired.len())
    }
}

#[cfg(test)]
mod tests;
