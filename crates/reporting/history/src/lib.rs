//! Finished runs in a SQLite file, which people can query, too:
//!
//! ```sql
//! SELECT date(ended / 1000, 'unixepoch'), p95 FROM runs WHERE name = 'shop' ORDER BY ended;
//! ```
//!
//! `schema.sql` and `schema-2.sql` explain its tables. Several processes may use the file at once.

mod archive;
mod baseline;
mod format;
mod list;
mod request;

use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyperscale_migrate::ReadError;
use hyperscale_model::{JobId, NewerFormat, WallTime};
use hyperscale_results::{
    Annotation, AnnotationContent, ClientVerdict, JobResult, RunOutcome, Summary,
};
use rusqlite::{
    Connection, ErrorCode, OpenFlags, OptionalExtension as _, Transaction, TransactionBehavior,
    params,
};

pub use crate::archive::{Archive, BACKUP_FORMAT, Catalog, Merged};
pub use crate::format::{HISTORY_FORMAT, NotImported};
pub use crate::request::HistoryRequest;

/// Maximum wait for another process to release its lock on the file.
const BUSY_MAX: Duration = Duration::from_secs(10);
/// Tables with rows of a run.
const TABLES: [&str; 7] = ["runs", "labels", "steps", "thresholds", "series", "results", "notes"];

/// The query whose rows `note_of` reads.
const NOTES: &str = "SELECT at, text, client, written, job FROM notes";

/// Error of an operation on the history.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// SQLite reported an error other than corruption.
    #[error("cannot use the history")]
    Database(#[source] rusqlite::Error),
    /// The file is corrupt, or not a database.
    #[error("the file is damaged; move it away, and the next run will create a new one")]
    Broken(#[source] rusqlite::Error),
    /// A later release wrote the file, or a result in it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// The directory with results of data format 1 cannot be listed.
    #[error("cannot read the directory {}", .0.display())]
    Unlisted(PathBuf, #[source] std::io::Error),
    /// A stored result fails its checksum, or cannot be parsed.
    #[error("the stored results of {0} are damaged")]
    Damaged(JobId),
    /// A result cannot be serialized.
    #[error("cannot write the results")]
    Unwritable(#[from] serde_json::Error),
}

impl From<rusqlite::Error> for HistoryError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => Self::Broken(error),
            _ => Self::Database(error),
        }
    }
}

type Result<T> = std::result::Result<T, HistoryError>;

/// Limits for finished runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Runs that ended earlier are removed.
    pub age: Duration,
    /// Disk space for all runs. The oldest are removed first.
    pub bytes: u64,
}

impl Retention {
    /// 30 days and 10 GiB.
    pub const DEFAULT: Self = Self { age: Duration::from_secs(30 * 24 * 3_600), bytes: 10 << 30 };
    /// For a history that lives in memory.
    pub const IN_MEMORY: Self = Self { bytes: 64 << 20, ..Self::DEFAULT };
}

/// Finished runs.
#[derive(Debug, Clone)]
pub struct History(Arc<Mutex<Connection>>);

impl History {
    /// Opens the history in a file, which is created if it is missing, and migrated if it is older.
    ///
    /// # Errors
    ///
    /// If the file is not a history, or cannot be written.
    pub fn open(path: &Path) -> Result<Self> {
        // Tests may be confidential, hence the mode. If the file cannot be created, SQLite reports
        // why.
        drop(std::fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(path));
        let db = Connection::open(path)?;
        db.busy_timeout(BUSY_MAX)?;
        db.execute_batch("PRAGMA journal_size_limit = 1048576")?;
        // The rest syncs the disk three times, which would delay the start of each test.
        if format::version(&db)? == HISTORY_FORMAT.version {
            return Ok(Self(Arc::new(Mutex::new(db))));
        }
        // Removed runs free their space, and readers do not wait for writers.
        db.execute_batch("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL;")?;
        Self::prepare(db)
    }

    /// Opens a file that may only be read, such as one of another user or in an archive.
    ///
    /// # Errors
    ///
    /// If it can't be read, or a newer version wrote it.
    pub fn open_read_only(path: &Path) -> Result<Self> {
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
        Self::prepare(Connection::open_in_memory()?)
    }

    fn prepare(mut db: Connection) -> Result<Self> {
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

    /// Gives a run the verdicts of its comparisons with a baseline, which its client has noted. A
    /// note and its run can arrive in any order.
    fn apply_noted_verdicts(&self, job: JobId) -> Result<()> {
        let notes = self.notes(job)?;
        let is_verdict = |it: &Annotation| matches!(&it.what, AnnotationContent::Note { text, .. } if ClientVerdict::of_note(text).is_some());
        if !notes.iter().any(is_verdict) {
            return Ok(());
        }
        let mut result = match self.result(job) {
            Ok(Some(result)) => result,
            // Reading a damaged run reports the error.
            Ok(None) | Err(HistoryError::Damaged(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        let mut has_changed = false;
        for verdict in Vec::from_iter(ClientVerdict::noted(&result, &notes)) {
            has_changed |= verdict.apply(&mut result.summary);
        }
        if has_changed { self.store(&result) } else { Ok(()) }
    }

    fn store(&self, result: &JobResult) -> Result<()> {
        let json = serde_json::to_string(result)?;
        let test = test_of(result)?;
        let mut db = self.db();
        let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
        insert(&change, result, &test, &json)?;
        Ok(change.commit()?)
    }

    /// The result of a run.
    ///
    /// # Errors
    ///
    /// If it is damaged.
    pub fn result(&self, job: JobId) -> Result<Option<JobResult>> {
        self.json(job)?.map(|json| read(job, &json)).transpose()
    }

    /// The result of a run as it is stored.
    fn json(&self, job: JobId) -> Result<Option<String>> {
        let query = "SELECT sha256, json FROM results WHERE job = ?1";
        let found = self.db().query_row(query, [job.to_string()], |row| {
            Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?))
        });
        let Some((sha256, json)) = found.optional()? else { return Ok(None) };
        if hyperscale_model::BlobHash::of(json.as_bytes()).to_string() != sha256 {
            return Err(HistoryError::Damaged(job));
        }
        Ok(Some(json))
    }

    /// Name and source text of the most recently run tests, at most `most`.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn files(&self, most: usize) -> Result<Vec<(String, String)>> {
        let db = self.db();
        let mut query = db.prepare(
            "SELECT name, file, max(job) AS last FROM runs JOIN tests USING (test) WHERE file IS NOT NULL \
             GROUP BY name ORDER BY last DESC LIMIT ?1",
        )?;
        let most = i64::try_from(most).unwrap_or(i64::MAX);
        let files = query.query_map([most], |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(files.collect::<std::result::Result<_, _>>()?)
    }

    /// Stores a note or a baseline. Idempotent; a baseline does not replace a later one.
    ///
    /// # Errors
    ///
    /// If the disk is full or broken.
    pub fn mark(&self, Annotation { job, by, at, what }: &Annotation) -> Result<()> {
        let (id, job, written) = (*job, job.to_string(), as_int(at.as_millis()));
        match what {
            AnnotationContent::Baseline { name } => self.db().execute(
                "INSERT INTO baselines VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET job = excluded.job, \
                 client = excluded.client, written = excluded.written WHERE excluded.written >= written",
                params![name, job, by.as_str(), written],
            )?,
            AnnotationContent::Note { at_ms, text } => self.db().execute(
                "INSERT OR IGNORE INTO notes VALUES (?1, ?2, ?3, ?4, ?5)",
                params![job, as_int(*at_ms), text, by.as_str(), written],
            )?,
        };
        self.apply_noted_verdicts(id)
    }

    /// The baseline of the tests with this name.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn baseline(&self, name: &str) -> Result<Option<JobId>> {
        let query = "SELECT job FROM baselines WHERE name = ?1";
        Ok(self.db().query_row(query, [name], |row| job_at(row, 0)).optional()?)
    }

    /// The notes of a run, ordered by job time.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn notes(&self, job: JobId) -> Result<Vec<Annotation>> {
        let db = self.db();
        let mut query =
            db.prepare(&format!("{NOTES} WHERE job = ?1 ORDER BY at, written, text"))?;
        let notes = query.query_map([job.to_string()], note_of)?;
        Ok(notes.collect::<std::result::Result<_, _>>()?)
    }

    /// Removes runs that are older than allowed, and then the oldest until the rest fits. Baselines
    /// stay, and imported runs have no age limit. Returns the number of removed runs.
    ///
    /// # Errors
    ///
    /// If the history cannot be written.
    pub fn forget(&self, now: WallTime, retention: Retention) -> Result<usize> {
        let mut db = self.db();
        // A transaction that reads first would fail at once if another process wrote in between.
        let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let gone = Catalog::read(&change)?.expired(now, retention);
        for job in &gone {
            remove(&change, &job.to_string())?;
        }
        change.execute("DELETE FROM tests WHERE test NOT IN (SELECT test FROM runs)", [])?;
        change.commit()?;
        if !gone.is_empty() {
            db.execute_batch("PRAGMA incremental_vacuum")?;
        }
        Ok(gone.len())
    }
}

fn read(job: JobId, json: &str) -> Result<JobResult> {
    match hyperscale_migrate::result_from_json(json.as_bytes()) {
        Ok(result) => Ok(result),
        Err(ReadError::Newer(newer)) => Err(newer.into()),
        Err(_) => Err(HistoryError::Damaged(job)),
    }
}

/// A hash that is equal for runs of the same test.
fn test_of(result: &JobResult) -> Result<String> {
    let (plan, name) = (&result.plan, &result.summary.name);
    let whole = serde_json::to_vec(&(name, &plan.workflows, &plan.net, &plan.protocols))?;
    Ok(hyperscale_model::BlobHash::of(&whole).to_string())
}

fn remove(change: &Transaction<'_>, job: &str) -> Result<()> {
    for table in TABLES {
        change.execute(&format!("DELETE FROM {table} WHERE job = ?1"), [job])?;
    }
    Ok(())
}

fn end_of(result: &JobResult) -> WallTime {
    let started = result.started.unwrap_or(result.summary.job.created());
    let Summary { waited_ms, duration_ms, paused_ms, .. } = result.summary;
    WallTime(
        [waited_ms, duration_ms, paused_ms]
            .into_iter()
            .fold(started.as_millis(), u64::saturating_add),
    )
}

fn insert(change: &Transaction<'_>, result: &JobResult, test: &str, json: &str) -> Result<()> {
    let Summary { name, labels, cause, thresholds, steps, totals, latency_us, .. } =
        &result.summary;
    let id = result.summary.job;
    let job = id.to_string();
    for table in TABLES.iter().filter(|table| **table != "notes") {
        change.execute(&format!("DELETE FROM {table} WHERE job = ?1"), [&job])?;
    }
    let client = result.client.as_ref().map_or("", |client| client.as_str());
    let duration = result.summary.duration_ms;
    let ended = end_of(result).as_millis();
    let datacenters = result.summary.datacenters.iter().map(|datacenter| datacenter.name.as_str());
    let words: Vec<&str> = [name, client, &job]
        .into_iter()
        .chain(labels.values().map(String::as_str))
        .chain(datacenters)
        .collect();
    let [p50, p95, p99] = [latency_us.p50, latency_us.p95, latency_us.p99]
        .map(|us| (latency_us.count > 0).then_some(us / 1e3));
    change.execute(
        "INSERT INTO runs VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17, ?18)",
        params![
            job,
            name,
            RunOutcome::of(&result.summary).as_str(),
            cause,
            client,
            result.started.map(|at| as_int(at.as_millis())),
            as_int(ended),
            as_int(duration),
            as_int(totals.requests),
            as_int(totals.failed),
            p50,
            p95,
            p99,
            result.summary.partial,
            result.summary.generator.limited,
            test,
            words.join(" ").to_lowercase(),
            as_int(json.len() as u64),
        ],
    )?;
    change.execute(
        "INSERT OR IGNORE INTO tests VALUES (?1, ?2)",
        params![test, result.plan.source],
    )?;
    let mut add = change.prepare("INSERT INTO labels VALUES (?1, ?2, ?3)")?;
    for (name, value) in labels {
        add.execute(params![job, name, value])?;
    }
    let mut add =
        change.prepare("INSERT OR REPLACE INTO steps VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    for step in steps {
        let (totals, latency) = (&step.totals, &step.latency_us);
        let [p50, p95, p99, max] = [latency.p50, latency.p95, latency.p99, latency.max]
            .map(|us| (latency.count > 0).then_some(us / 1e3));
        let counts = [totals.requests, totals.failed].map(as_int);
        add.execute(params![job, step.name, counts[0], counts[1], p50, p95, p99, max])?;
    }
    let mut add =
        change.prepare("INSERT OR REPLACE INTO thresholds VALUES (?1, ?2, ?3, ?4, ?5)")?;
    for threshold in thresholds {
        let (expression, scope) = (&threshold.expression, &threshold.scope);
        add.execute(params![job, expression, scope, threshold.value, threshold.passed])?;
    }
    let mut add = change
        .prepare("INSERT OR REPLACE INTO series VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)")?;
    for point in &result.series {
        let outcomes = point.stats.outcomes();
        let latency = point.stats.latency();
        let [p50, p95, p99] = [50.0, 95.0, 99.0].map(|part| {
            (!latency.is_empty()).then(|| latency.percentile(part).as_secs_f64() * 1e3)
        });
        let [at, length, requests, failed] =
            [point.at_ms, point.length_ms, outcomes.total(), outcomes.failed()].map(as_int);
        add.execute(params![job, at, length, point.vus, requests, failed, p50, p95, p99])?;
    }
    let sha256 = hyperscale_model::BlobHash::of(json.as_bytes()).to_string();
    change.execute("INSERT INTO results VALUES (?1, ?2, ?3)", params![job, sha256, json])?;
    Ok(())
}

fn note_of(row: &rusqlite::Row<'_>) -> rusqlite::Result<Annotation> {
    let what = AnnotationContent::Note { at_ms: as_count(row.get(0)?), text: row.get(1)? };
    let by = row.get::<_, String>(2)?.as_str().into();
    Ok(Annotation { job: job_at(row, 4)?, by, at: WallTime(as_count(row.get(3)?)), what })
}

fn job_at(row: &rusqlite::Row<'_>, column: usize) -> rusqlite::Result<JobId> {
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
fn as_int(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn as_count(int: i64) -> u64 {
    u64::try_from(int).unwrap_or(0)
}

#[cfg(test)]
mod tests;
