//! Annotations of runs: notes, and the baseline that a user has set for a test.

use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent, ClientVerdict};
use rusqlite::{Connection, OptionalExtension as _, Row, params};

use crate::History;
use crate::error::{HistoryError, Result};
use crate::sql::{as_count, as_int, job_at};

/// The query whose rows [`note_from_row`] reads.
const SELECT_NOTES: &str = "SELECT at, text, client, written, job FROM notes";
/// The query whose rows [`baseline_from_row`] reads.
const SELECT_BASELINES: &str = "SELECT name, job, client, written FROM baselines";

impl History {
    /// Stores a note or a baseline. Idempotent; a baseline does not replace a later one.
    ///
    /// # Errors
    ///
    /// If the disk is full or broken.
    pub fn annotate(&self, Annotation { job, by, at, what }: &Annotation) -> Result<()> {
        let written = as_int(at.as_millis());
        match what {
            AnnotationContent::Baseline { name } => self.db().execute(
                "INSERT INTO baselines VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE \
                 SET job = excluded.job, client = excluded.client, written = excluded.written \
                 WHERE excluded.written >= written",
                params![name, job.to_string(), by.as_str(), written],
            )?,
            AnnotationContent::Note { at_ms, text } => self.db().execute(
                "INSERT OR IGNORE INTO notes VALUES (?1, ?2, ?3, ?4, ?5)",
                params![job.to_string(), as_int(*at_ms), text, by.as_str(), written],
            )?,
        };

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

    /// The notes of a run, ordered by job time.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn notes(&self, job: JobId) -> Result<Vec<Annotation>> {
        let db = self.db();
        let mut query =
            db.prepare(&format!("{SELECT_NOTES} WHERE job = ?1 ORDER BY at, written, text"))?;
        let notes = query.query_map([job.to_string()], note_from_row)?;
        Ok(notes.collect::<rusqlite::Result<_>>()?)
    }

    /// Updates a stored run with the verdicts in its notes.
    ///
    /// Some verdicts, such as a regression against a baseline, are reached by the client, which
    /// reports them in a note. The note and the run can arrive in any order, so both call this.
    pub(crate) fn apply_noted_verdicts(&self, job: JobId) -> Result<()> {
        let notes = self.notes(job)?;
        if !notes.iter().any(is_verdict) {
            return Ok(());
        }

        let mut result = match self.result(job) {
            Ok(Some(result)) => result,
            // A missing run gets its verdicts when it arrives. Damage is reported to those who read
            // the run.
            Ok(None) | Err(HistoryError::Damaged(_)) => return Ok(()),
            Err(error) => return Err(error),
        };

        let verdicts: Vec<_> = ClientVerdict::noted(&result, &notes).collect();
        let mut has_changed = false;
        for verdict in verdicts {
            has_changed |= verdict.apply(&mut result.summary);
        }
        if has_changed { self.store(&result) } else { Ok(()) }
    }
}

fn is_verdict(annotation: &Annotation) -> bool {
    match &annotation.what {
        AnnotationContent::Note { text, .. } => ClientVerdict::of_note(text).is_some(),
        AnnotationContent::Baseline { .. } => false,
    }
}

/// Reads all baselines, followed by all notes.
pub(crate) fn all_annotations(db: &Connection) -> rusqlite::Result<Vec<Annotation>> {
    let mut baseline_query = db.prepare(SELECT_BASELINES)?;
    let mut note_query = db.prepare(SELECT_NOTES)?;

    let baselines = baseline_query.query_map([], baseline_from_row)?;
    let notes = note_query.query_map([], note_from_row)?;
    baselines.chain(notes).collect()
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
