//! Deleted runs. A history remembers their IDs, because other gates and backups may have copies.

use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent};
use rusqlite::{Connection, params};

use crate::History;
use crate::error::Result;
use crate::run_tables::{remove_run, remove_unused_tests};
use crate::sql::{as_count, as_int, begin_write, job_at};

impl History {
    /// Removes a run with its annotations, and leaves none of its bytes in the file.
    pub(crate) fn delete(&self, Annotation { job, by, at, .. }: &Annotation) -> Result<()> {
        let job = job.to_string();
        let mut db = self.db();
        db.pragma_update(None, "secure_delete", true)?;

        let transaction = begin_write(&mut db)?;
        let is_new = transaction.execute(
            "INSERT OR IGNORE INTO deletions VALUES (?1, ?2, ?3)",
            params![job, by.as_str(), as_int(at.as_millis())],
        )? > 0;
        remove_run(&transaction, &job)?;
        remove_unused_tests(&transaction)?;
        transaction.execute("DELETE FROM baselines WHERE job = ?1", [&job])?;
        transaction.commit()?;

        // Free pages and the write-ahead log can have earlier copies of the run's rows.
        if is_new {
            db.pragma_query(None, "incremental_vacuum", |_| Ok(()))?;
            db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?;
        }
        Ok(())
    }
}

pub(crate) fn is_deleted(db: &Connection, job: JobId) -> rusqlite::Result<bool> {
    Ok(has_deletions(db)?
        && db.prepare("SELECT 1 FROM deletions WHERE job = ?1")?.exists([job.to_string()])?)
}

pub(crate) fn all_deletions(db: &Connection) -> rusqlite::Result<Vec<Annotation>> {
    if !has_deletions(db)? {
        return Ok(Vec::new());
    }

    let mut query = db.prepare("SELECT job, client, written FROM deletions")?;
    let deletions = query.query_map([], |row| {
        Ok(Annotation {
            job: job_at(row, 0)?,
            by: row.get::<_, String>(1)?.as_str().into(),
            at: WallTime(as_count(row.get(2)?)),
            what: AnnotationContent::Deletion,
        })
    })?;
    deletions.collect()
}

/// A file that is opened read-only keeps its version, which may lack the table.
fn has_deletions(db: &Connection) -> rusqlite::Result<bool> {
    db.table_exists(None, "deletions")
}
