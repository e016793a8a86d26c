//! Versions of the history's tables, and the import of results that data format 1 kept in files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use hyperscale_model::{Format, JobId, RELEASE};
use hyperscale_results::{Annotation, AnnotationContent, JobResult};
use rusqlite::{Connection, OptionalExtension as _};

use crate::History;
use crate::annotations::{all_annotations, insert_annotation};
use crate::error::{HistoryError, Result};
use crate::run_tables::{insert_run, record_import, test_hash};
use crate::sql::begin_write;

/// `MIGRATIONS[n]` takes the tables from version `n` to `n + 1`. Released ones never change.
const MIGRATIONS: [&str; 3] =
    [include_str!("schema.sql"), include_str!("schema-2.sql"), include_str!("schema-3.sql")];

/// The first version in which a note is only text.
const VERSION_WITH_PLAIN_NOTES: u32 = 3;

/// The format of the tables, which the file has in `PRAGMA user_version`.
pub const HISTORY_FORMAT: Format = Format { name: "the history", version: 3 };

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
    let transaction = begin_write(db)?;
    let from = version(&transaction)?;
    if from < HISTORY_FORMAT.version {
        for migration in MIGRATIONS.iter().skip(from as usize) {
            transaction.execute_batch(migration)?;
        }
        if from < VERSION_WITH_PLAIN_NOTES {
            convert_notes(&transaction)?;
        }
        transaction.execute("UPDATE format SET written_by = ?1", [RELEASE])?;
        transaction.pragma_update(None, "user_version", HISTORY_FORMAT.version)?;
    }
    Ok(transaction.commit()?)
}

/// Replaces the notes that stood for verdicts. Their runs have these verdicts already.
fn convert_notes(db: &Connection) -> Result<()> {
    for note in all_annotations(db)? {
        if let Some(verdict) = hyperscale_migrate::verdict_in_note(&note.what)
            && let AnnotationContent::Note { text, .. } = &note.what
        {
            let removal = "DELETE FROM notes WHERE job = ?1 AND text = ?2";
            db.execute(removal, [&note.job.to_string(), text])?;
            insert_annotation(db, &Annotation { what: verdict, ..note })?;
        }
    }
    Ok(())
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
        let files = files_to_import(&db, directory)?;
        if files.is_empty() {
            return Ok(Vec::new());
        }

        let transaction = begin_write(&mut db)?;
        let mut skipped = Vec::new();
        for ResultFile { job, path } in files {
            match read_result(&path) {
                Ok(result) => {
                    let test = test_hash(&result)?;
                    let json = hyperscale_api::result_to_json(&result)?;
                    insert_run(&transaction, &result, &test, &json)?;
                    record_import(&transaction, &job)?;
                }
                Err(source) => skipped.push(NotImported { path, source }),
            }
        }
        transaction.commit()?;
        Ok(skipped)
    }
}

fn read_result(path: &Path) -> std::result::Result<JobResult, Cause> {
    Ok(hyperscale_migrate::result_from_json(&fs::read(path)?)?)
}

/// A file with the name `JOB.json`.
struct ResultFile {
    job: String,
    path: PathBuf,
}

fn files_to_import(db: &Connection, directory: &Path) -> Result<Vec<ResultFile>> {
    let files =
        result_files(directory).map_err(|error| HistoryError::Unlisted(directory.into(), error))?;

    let mut new_files = Vec::new();
    for file in files {
        let record = db.query_row("SELECT 1 FROM imported WHERE job = ?1", [&file.job], |_| Ok(()));
        if record.optional()?.is_none() {
            new_files.push(file);
        }
    }
    Ok(new_files)
}

/// The result files in a directory, ordered by job. A missing directory has none.
fn result_files(directory: &Path) -> io::Result<Vec<ResultFile>> {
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
            files.push(ResultFile { job: job.to_owned(), path });
        }
    }
    files.sort_by(|a, b| a.job.cmp(&b.job));
    Ok(files)
}
