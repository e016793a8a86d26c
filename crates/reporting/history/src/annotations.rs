//! Annotations of runs: notes, their clients' verdicts, and the baseline that a user has set for a test.

use hyperscale_model::{ClientId, JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent, ClientVerdict, JobResult};
use rusqlite::Error::{FromSqlConversionFailure, ToSqlConversionFailure};
use rusqlite::types::Type;
use rusqlite::{Connection, OptionalExtension as _, Row, params};

use crate::History;
use crate::deletion::{all_deletions, is_deleted};
use crate::error::{HistoryError, Result};
use crate::sql::{as_count, as_int, job_at};

/// The query whose rows [`note_from_row`] reads.
const SELECT_NOTES: &str = "SELECT at, text, client, written, job FROM notes";
/// The query whose rows [`verdict_from_row`] reads.
const SELECT_VERDICTS: &str = "SELECT at, verdict, client, written, job FROM verdicts";
/// The query whose rows [`baseline_from_row`] reads.
const SELECT_BASELINES: &str = "SELECT name, job, client, written FROM baselines";

impl History {
    /// Stores a note, a verdict, or a baseline, or deletes a run. Idempotent; a baseline does not
    /// replace a later one.
    ///
    /// # Errors
    ///
    /// If the disk is full or broken.
    pub fn annotate(&self, annotation: &Annotation) -> Result<()> {
        let Annotation { job, what, .. } = annotation;
        if is_deleted(&self.db(), *job)? {
            return Ok(());
        }
        if *what == AnnotationContent::Deletion {
            return self.delete(annotation);
        }

        insert_annotation(&self.db(), annotation)?;
        self.apply_noted_verdicts(*job)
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

    /// The notes of a run, ordered by job time, followed by its verdicts.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn notes(&self, job: JobId) -> Result<Vec<Annotation>> {
        let db = self.db();
        let mut query =
            db.prepare(&format!("{SELECT_NOTES} WHERE job = ?1 ORDER BY at, written, text"))?;
        let notes = query.query_map([job.to_string()], note_from_row)?;
        let mut notes: Vec<_> = notes.collect::<rusqlite::Result<_>>()?;

        // A file that is opened read-only keeps its version, which may lack the table.
        if db.table_exists(None, "verdicts")? {
            let mut query =
                db.prepare(&format!("{SELECT_VERDICTS} WHERE job = ?1 ORDER BY written, verdict"))?;
            for verdict in query.query_map([job.to_string()], verdict_from_row)? {
                notes.push(verdict?);
            }
        }
        Ok(notes)
    }

    /// The verdicts that clients have given for a run.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn client_verdicts(&self, job: JobId) -> Result<ClientVerdicts> {
        let verdict_of = |Annotation { by, what, .. }| match what {
            AnnotationContent::Verdict { verdict, .. } => Some((by, verdict)),
            _ => None,
        };
        Ok(ClientVerdicts(self.notes(job)?.into_iter().filter_map(verdict_of).collect()))
    }

    /// Updates a stored run with its client's verdicts. A verdict and its run can arrive in any
    /// order, so both call this.
    pub(crate) fn apply_noted_verdicts(&self, job: JobId) -> Result<()> {
        let verdicts = self.client_verdicts(job)?;
        if verdicts.is_empty() {
            return Ok(());
        }

        let mut result = match self.result(job) {
            Ok(Some(result)) => result,
            // A missing run gets its verdicts when it arrives. Damage is reported to those who read
            // the run.
            Ok(None) | Err(HistoryError::Damaged(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        if verdicts.add_to(&mut result) { self.store(&result) } else { Ok(()) }
    }
}

/// The verdicts that clients have given for a run.
#[derive(Debug)]
pub struct ClientVerdicts(Vec<(ClientId, ClientVerdict)>);

impl ClientVerdicts {
    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds those of the client that submitted the run. Returns whether any of them was new.
    pub fn add_to(self, result: &mut JobResult) -> bool {
        let mut has_changed = false;
        for (client, verdict) in self.0 {
            if result.client.as_ref() == Some(&client) {
                has_changed |= result.summary.add_client_verdict(verdict);
            }
        }
        has_changed
    }
}

/// Stores a note, a verdict, or a baseline. A deletion has [`History::delete`].
pub(crate) fn insert_annotation(db: &Connection, annotation: &Annotation) -> Result<()> {
    let Annotation { job, by, at, what } = annotation;
    let written = as_int(at.as_millis());
    match what {
        AnnotationContent::Deletion => return Ok(()),
        AnnotationContent::Baseline { name } => db.execute(
            "INSERT INTO baselines VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE \
                 SET job = excluded.job, client = excluded.client, written = excluded.written \
                 WHERE excluded.written >= written",
            params![name, job.to_string(), by.as_str(), written],
        )?,
        AnnotationContent::Note { at_ms, text } => db.execute(
            "INSERT OR IGNORE INTO notes VALUES (?1, ?2, ?3, ?4, ?5)",
            params![job.to_string(), as_int(*at_ms), text, by.as_str(), written],
        )?,
        AnnotationContent::Verdict { at_ms, verdict } => {
            let json = serde_json::to_string(verdict)
                .map_err(|error| ToSqlConversionFailure(error.into()))?;
            db.execute(
                "INSERT OR IGNORE INTO verdicts VALUES (?1, ?2, ?3, ?4, ?5)",
                params![job.to_string(), as_int(*at_ms), json, by.as_str(), written],
            )?
        }
    };
    Ok(())
}

/// Reads all baselines, followed by all notes, verdicts, and deletions.
pub(crate) fn all_annotations(db: &Connection) -> rusqlite::Result<Vec<Annotation>> {
    let mut baseline_query = db.prepare(SELECT_BASELINES)?;
    let mut note_query = db.prepare(SELECT_NOTES)?;

    let baselines = baseline_query.query_map([], baseline_from_row)?;
    let notes = note_query.query_map([], note_from_row)?;
    let mut annotations: Vec<_> = baselines.chain(notes).collect::<rusqlite::Result<_>>()?;

    if db.table_exists(None, "verdicts")? {
        for verdict in db.prepare(SELECT_VERDICTS)?.query_map([], verdict_from_row)? {
            annotations.push(verdict?);
        }
    }
    annotations.extend(all_deletions(db)?);
    Ok(annotations)
}

fn verdict_from_row(row: &Row<'_>) -> rusqlite::Result<Annotation> {
    let verdict = serde_json::from_slice(row.get::<_, String>(1)?.as_bytes())
        .map_err(|error| FromSqlConversionFailure(1, Type::Text, error.into()))?;
    let what = AnnotationContent::Verdict { at_ms: as_count(row.get(0)?), verdict };
    Ok(Annotation { what, ..note_from_row(row)? })
}

fn note_from_row(row: &Row<'_>) -> rusqlite::Result<Annotation> {
    Ok(Annotation {
        what: AnnotationContent::Note { at_ms: as_count(row.get(0)?), text: row.get(1)? },
        by: row.get::<_, String>(2)?.as_str().into(),
        job: job_at(row, 4)?,
        at: WallTime(as_count(row.get(3)?)),
    })
}

fn baseline_from_row(row: &Row<'_>) -> rusqlite::Result<Annotation> {
    Ok(Annotation {
        by: row.get::<_, String>(2)?.as_str().into(),
        what: AnnotationContent::Baseline { name: row.get(0)? },
        job: job_at(row, 1)?,
        at: WallTime(as_count(row.get(3)?)),
    })
}
