//! Copies of runs, notes, and baselines: from one gate to another, and into and out of backups.
//!
//! A history takes only the runs that its own retention would keep. So a run that one gate has
//! removed does not come back from another that still has it.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{Format, JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent};
use rusqlite::{Connection, TransactionBehavior};
use serde::{Deserialize, Serialize};

use crate::{
    History, HistoryError, NOTES, Result, Retention, as_count, end_of, insert, job_at, note_of,
    read, test_of,
};

/// The format of the file of `cluster backup`, whose lines are each an [`Archive`].
pub const BACKUP_FORMAT: Format = Format { name: "the backup", version: 1 };

/// Size at which an archive takes no further run.
const ARCHIVE_BYTES: usize = 4 << 20;

/// Index of a history: its runs and annotations, without the results.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Catalog {
    runs: BTreeMap<JobId, Listed>,
    /// Notes and baselines.
    marks: Vec<Annotation>,
}

/// The properties of a run that retention depends on.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Listed {
    ended: WallTime,
    bytes: u64,
    is_imported: bool,
}

/// Some runs, with their notes and the baselines among them.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Archive {
    runs: Vec<Archived>,
    marks: Vec<Annotation>,
    /// Runs that are left out because their stored results are damaged.
    #[serde(default)]
    pub damaged: Vec<JobId>,
    /// The last included run, if more were requested than fit.
    #[serde(default)]
    pub next: Option<JobId>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Archived {
    job: JobId,
    /// The result as it is stored, in any format.
    json: String,
    sha256: String,
    /// Imported runs have no age limit.
    is_imported: bool,
}

/// Outcome of merging an archive, as numbers of runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Merged {
    /// Runs that were added.
    pub added: u64,
    /// Runs that the history had already.
    pub known: u64,
    /// Runs that its retention does not keep.
    pub expired: u64,
}

impl Archive {
    /// Number of runs.
    #[must_use]
    pub const fn runs(&self) -> usize {
        self.runs.len()
    }

    /// Verifies the checksum of each result.
    ///
    /// # Errors
    ///
    /// [`HistoryError::Damaged`] for the first mismatch.
    pub fn check(&self) -> Result<()> {
        let is_damaged = |run: &&Archived| {
            hyperscale_model::BlobHash::of(run.json.as_bytes()).to_string() != run.sha256
        };
        self.runs.iter().find(is_damaged).map_or(Ok(()), |run| Err(HistoryError::Damaged(run.job)))
    }
}

impl Catalog {
    pub(crate) fn read(db: &Connection) -> Result<Self> {
        let mut runs = db.prepare("SELECT job, ended, bytes, job IN imported FROM runs")?;
        let runs = runs.query_map([], |row| {
            let (ended, bytes) = (WallTime(as_count(row.get(1)?)), as_count(row.get(2)?));
            Ok((job_at(row, 0)?, Listed { ended, bytes, is_imported: row.get(3)? }))
        })?;
        let mut baselines = db.prepare("SELECT name, job, client, written FROM baselines")?;
        let baselines = baselines.query_map([], |row| {
            let by = row.get::<_, String>(2)?.as_str().into();
            let what = AnnotationContent::Baseline { name: row.get(0)? };
            Ok(Annotation { job: job_at(row, 1)?, by, at: WallTime(as_count(row.get(3)?)), what })
        })?;
        let mut notes = db.prepare(NOTES)?;
        let marks = baselines.chain(notes.query_map([], note_of)?);
        Ok(Self {
            runs: runs.collect::<rusqlite::Result<_>>()?,
            marks: marks.collect::<rusqlite::Result<_>>()?,
        })
    }

    /// The runs that are too old, and the oldest of the rest that do not fit. The latest baseline
    /// of each test stays, and imported runs have no age limit.
    pub(crate) fn expired(&self, now: WallTime, retention: Retention) -> BTreeSet<JobId> {
        let age = u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX);
        let oldest = WallTime(now.as_millis().saturating_sub(age));
        let mut latest: BTreeMap<&str, (WallTime, JobId)> = BTreeMap::new();
        for Annotation { job, at, what, .. } in &self.marks {
            if let AnnotationContent::Baseline { name } = what {
                let known = latest.entry(name).or_insert((*at, *job));
                *known = (*at, *job).max(*known);
            }
        }
        let baselines: BTreeSet<JobId> = latest.into_values().map(|(_, job)| job).collect();
        let (mut bytes, mut expired) = (0_u64, BTreeSet::new());
        for (job, run) in self.runs.iter().rev().filter(|(job, _)| !baselines.contains(job)) {
            bytes = bytes.saturating_add(run.bytes);
            if (run.ended < oldest && !run.is_imported) || bytes > retention.bytes {
                expired.insert(*job);
            }
        }
        expired
    }
}

impl History {
    pub(crate) fn catalog(&self) -> Result<Catalog> {
        Catalog::read(&self.db())
    }

    /// Takes the notes and baselines of another history. Returns the runs that this one lacks and
    /// would keep, oldest first.
    ///
    /// # Errors
    ///
    /// If the history cannot be read or written.
    pub fn adopt(
        &self,
        other: &Catalog,
        now: WallTime,
        retention: Retention,
    ) -> Result<Vec<JobId>> {
        let own = self.catalog()?;
        let mut both = other.clone();
        both.runs.extend(&own.runs);
        both.marks.extend_from_slice(&own.marks);
        let expired = both.expired(now, retention);
        let mut known: BTreeMap<(JobId, WallTime), Vec<&Annotation>> = BTreeMap::new();
        for mark in &own.marks {
            known.entry((mark.job, mark.at)).or_default().push(mark);
        }
        for mark in other.marks.iter().filter(|mark| !expired.contains(&mark.job)) {
            if !known.get(&(mark.job, mark.at)).is_some_and(|known| known.contains(&mark)) {
                self.mark(mark)?;
            }
        }
        let is_lacking = |job: &&JobId| !own.runs.contains_key(job) && !expired.contains(job);
        Ok(other.runs.keys().filter(is_lacking).copied().collect())
    }

    /// As many of the chosen runs as fit into one archive, oldest first.
    pub(crate) fn archive(&self, is_chosen: impl Fn(JobId) -> bool) -> Result<Archive> {
        let Catalog { runs, marks } = self.catalog()?;
        let (mut archive, mut bytes) = (Archive::default(), 0);
        for (job, Listed { is_imported, .. }) in runs.into_iter().filter(|(job, _)| is_chosen(*job))
        {
            if bytes >= ARCHIVE_BYTES {
                archive.next = archive.runs.last().map(|run| run.job);
                break;
            }
            match self.json(job) {
                Ok(Some(json)) => {
                    bytes += json.len();
                    let sha256 = hyperscale_model::BlobHash::of(json.as_bytes()).to_string();
                    archive.runs.push(Archived { job, json, sha256, is_imported });
                }
                Ok(None) => {} // Its retention has just ended.
                Err(HistoryError::Damaged(job)) => archive.damaged.push(job),
                Err(error) => return Err(error),
            }
        }
        let jobs: BTreeSet<JobId> = archive.runs.iter().map(|run| run.job).collect();
        archive.marks = marks.into_iter().filter(|mark| jobs.contains(&mark.job)).collect();
        Ok(archive)
    }

    /// Adds what an archive has and this history lacks. A baseline replaces only an earlier one.
    ///
    /// # Errors
    ///
    /// If a result is damaged, which changes nothing, or the history cannot be written.
    pub fn merge(&self, archive: &Archive, now: WallTime, retention: Retention) -> Result<Merged> {
        archive.check()?;
        let mut catalog = Catalog { runs: BTreeMap::new(), marks: archive.marks.clone() };
        let mut results = BTreeMap::new();
        for run @ Archived { job, json, is_imported, .. } in &archive.runs {
            let result = read(*job, json)?;
            if result.summary.job != *job {
                return Err(HistoryError::Damaged(*job));
            }
            let (ended, bytes) = (end_of(&result), json.len() as u64);
            catalog.runs.insert(*job, Listed { ended, bytes, is_imported: *is_imported });
            results.insert(*job, (run, result));
        }
        let lacking = self.adopt(&catalog, now, retention)?;
        let mut merged = Merged::default();
        for (job, (run, result)) in results {
            if !lacking.contains(&job) {
                let is_known = self.run(job)?.is_some();
                *(if is_known { &mut merged.known } else { &mut merged.expired }) += 1;
                continue;
            }
            // One at a time: the gate waits for the same lock when a job ends.
            let mut db = self.db();
            let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
            insert(&change, &result, &test_of(&result)?, &run.json)?;
            if run.is_imported {
                change.execute("INSERT OR IGNORE INTO imported VALUES (?1)", [job.to_string()])?;
            }
            change.commit()?;
            drop(db);
            self.apply_noted_verdicts(job)?;
            merged.added += 1;
        }
        Ok(merged)
    }
}
