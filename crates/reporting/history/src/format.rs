//! Versions of the history's tables, and the import of results that data format 1 kept in files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use hyperscale_model::{Format, JobId, RELEASE};
use hyperscale_results::JobResult;
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior};

use crate::{History, HistoryError, Result, insert, test_of};

/// `MIGRATIONS[n]` takes the tables from version `n` to `n + 1`. Released ones never change.
const MIGRATIONS: [&str; 2] = [include_str!("schema.sql"), include_str!("schema-2.sql")];

/// The format of the tables, which the file has in `PRAGMA user_version`.
pub const HISTORY_FORMAT: Format = Format { name: "the history", version: 2 };

const _: () = assert!(HISTORY_FORMAT.version as usize == MIGRATIONS.len());

/// The version of a file; 0 for a new one. A version of a later release is an error.
pub(crate) fn version(db: &Connection) -> Result<u32> {
    let version: u32 = db.query_row("PRAGMA user_version", [], |row| row.get(0))?;
    if version > HISTORY_FORMAT.version {
        // The error is returned even if the file does not name its release.
        let written_by = db.query_row("SELECT written_by FROM format", [], |row| row.get(0));
        let written_by: Option<String> = written_by.ok();
        HISTORY_FORMAT.check(version, written_by.as_deref())?;
    }
    Ok(version)
}

/// Brings the tables to the current version, in one transaction.
pub(crate) fn migrate(db: &mut Connection) -> Result<()> {
    // Another process may do the same at this moment.
    let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let from = version(&change)?;
    if from < HISTORY_FORMAT.version {
        for migration in MIGRATIONS.iter().skip(from as usize) {
            change.execute_batch(migration)?;
        }
        change.execute("UPDATE format SET written_by = ?1", [RELEASE])?;
        change.pragma_update(None, "user_version", HISTORY_FORMAT.version)?;
    }
    Ok(change.commit()?)
}

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A file that was not imported.
#[derive(Debug, thiserror::Error)]
#[error("cannot import the result in {}; repair the file or move it away", path.display())]
pub struct NotImported {
    path: PathBuf,
    source: Cause,
}

impl History {
    /// The directory in which data format 1 kept results, for a history in this file.
    #[must_use]
    pub fn results_beside(file: &Path) -> PathBuf {
        file.with_file_name("results")
    }

    /// Adds the results `JOB.json` in a directory that no earlier call has added, all in one
    /// transaction. The files stay. Returns those that cannot be read.
    ///
    /// # Errors
    ///
    /// If the directory cannot be listed, or the history cannot be written.
    pub fn import(&self, directory: &Path) -> Result<Vec<NotImported>> {
        let mut db = self.db();
        let mut new = Vec::new();
        let listed = result_files(directory);
        for (job, path) in
            listed.map_err(|error| HistoryError::Unlisted(directory.into(), error))?
        {
            let known = db.query_row("SELECT 1 FROM imported WHERE job = ?1", [&job], |_| Ok(()));
            if known.optional()?.is_none() {
                new.push((job, path));
            }
        }
        let mut skipped = Vec::new();
        if new.is_empty() {
            return Ok(skipped);
        }
        let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
        for (job, path) in new {
            match read(&path) {
                Ok(result) => {
                    insert(&change, &result, &test_of(&result)?, &serde_json::to_string(&result)?)?;
                    change.execute("INSERT OR IGNORE INTO imported VALUES (?1)", [job])?;
                }
                Err(source) => skipped.push(NotImported { path, source }),
            }
        }
        change.commit()?;
        Ok(skipped)
    }
}

fn read(path: &Path) -> std::result::Result<JobResult, Cause> {
    Ok(hyperscale_migrate::result_from_json(&fs::read(path)?)?)
}

/// The jobs that have a file in a directory, with their files.
fn result_files(directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let entries = match fs::read_dir(directory) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let job = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".json"));
        if let Some(job) = job.filter(|job| job.parse::<JobId>().is_ok()) {
            files.push((job.to_owned(), path.clone()));
        }
    }
    files.sort();
    Ok(files)
}
