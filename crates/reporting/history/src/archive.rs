//! Copies of runs, notes, and baselines: from one gate to another, and into and out of backups.
//!
//! A history takes only the runs that its own retention would keep. So a run that one gate has
//! removed does not come back from another that still has it.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{Format, JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent, JobResult};
use serde::{Deserialize, Serialize};

use crate::History;
use crate::catalog::{Catalog, CatalogEntry, Retention};
use crate::error::{HistoryError, Result};
use crate::run_tables::{checksum, end_time, insert_run, parse_result, record_import, test_hash};
use crate::sql::begin_write;

/// The format of the file of `cluster backup`, whose lines are each an [`Archive`].
pub const BACKUP_FORMAT: Format = Format { name: "the backup", version: 1 };

/// Size at which an archive takes no further run.
const ARCHIVE_BYTES: usize = 4 << 20;

/// Some runs, with their notes and the baselines among them.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Archive {
    runs: Vec<ArchivedRun>,
    /// Notes and baselines.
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
struct ArchivedRun {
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
    /// Runs that its retention does not keep, or that a user has deleted.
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
        for run in &self.runs {
            if checksum(&run.json) != run.sha256 {
                return Err(HistoryError::Damaged(run.job));
            }
        }
        Ok(())
    }
}

impl ArchivedRun {
    /// Parses the result, and verifies that it belongs to this run.
    fn result(&self) -> Result<JobResult> {
        let result = parse_result(self.job, &self.json)?;
        if result.summary.job != self.job {
            return Err(HistoryError::Damaged(self.job));
        }
        Ok(result)
    }

    fn catalog_entry(&self, result: &JobResult) -> CatalogEntry {
        CatalogEntry {
            ended: end_time(result),
            bytes: self.json.len() as u64,
            is_imported: self.is_imported,
        }
    }
}

impl History {
    pub(crate) fn catalog(&self) -> Result<Catalog> {
        Catalog::read(&self.db())
    }

    /// Takes the notes and baselines of another history. Returns the runs that this one lacks and
    /// would keep, oldest first. It copies no runs and removes none: the caller fetches the
    /// returned runs.
    ///
    /// # Errors
    ///
    /// If the history cannot be read or written.
    pub fn reconcile(
        &self,
        other: &Catalog,
        now: WallTime,
        retention: Retention,
    ) -> Result<Vec<JobId>> {
        // A catalog lists runs without their results. Its `marks` are the notes and baselines.
        let own = self.catalog()?;

        // A run is worth copying only if it would survive among the runs of both histories.
        // The marks matter because the latest baseline of each test never expires.
        let mut both = other.clone();
        both.runs.extend(&own.runs);
        both.marks.extend_from_slice(&own.marks);
        let expired = both.expired(now, retention);

        // Each write is a transaction, so annotations that are already stored are skipped.
        let mut stored: BTreeMap<(JobId, WallTime), Vec<&Annotation>> = BTreeMap::new();
        for annotation in &own.marks {
            stored.entry((annotation.job, annotation.at)).or_default().push(annotation);
        }
        for annotation in &other.marks {
            let candidates = stored.get(&(annotation.job, annotation.at));
            let is_stored = candidates.is_some_and(|candidates| candidates.contains(&annotation));
            if !is_stored && !expired.contains(&annotation.job) {
                self.annotate(annotation)?;
            }
        }

        let deletions = both.marks.iter().filter(|mark| mark.what == AnnotationContent::Deletion);
        let deleted: BTreeSet<JobId> = deletions.map(|mark| mark.job).collect();

        // Job IDs sort by time, so the oldest run comes first.
        let offered = other.runs.keys().copied().filter(|job| !deleted.contains(job));
        Ok(offered.filter(|job| !own.runs.contains_key(job) && !expired.contains(job)).collect())
    }

    /// As many of the chosen runs as fit into one archive, oldest first, with their annotations.
    /// If some do not fit, [`Archive::next`] tells the caller where to continue. It serves backups,
    /// and other gates that ask for the runs that they lack.
    pub(crate) fn archive(&self, is_chosen: impl Fn(JobId) -> bool) -> Result<Archive> {
        let Catalog { runs, marks } = self.catalog()?;
        let chosen = runs.into_iter().filter(|(job, _)| is_chosen(*job));

        let mut archive = Archive::default();
        let mut bytes = 0;
        for (job, CatalogEntry { is_imported, .. }) in chosen {
            if bytes >= ARCHIVE_BYTES {
                archive.next = archive.runs.last().map(|run| run.job);
                break;
            }
            match self.stored_json(job) {
                Ok(Some(json)) => {
                    bytes += json.len();
                    let sha256 = checksum(&json);
                    archive.runs.push(ArchivedRun { job, json, sha256, is_imported });
                }
                Ok(None) => {} // The run has expired since the catalog was read.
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
        // All results are verified and parsed before anything is written.
        archive.check()?;
        let mut catalog = Catalog { runs: BTreeMap::new(), marks: archive.marks.clone() };
        let mut parsed_runs = BTreeMap::new();
        for run in &archive.runs {
            let result = run.result()?;
            catalog.runs.insert(run.job, run.catalog_entry(&result));
            parsed_runs.insert(run.job, (run, result));
        }

        // This also stores the archive's notes and baselines.
        let wanted = self.reconcile(&catalog, now, retention)?;

        let mut merged = Merged::default();
        for (job, (run, result)) in parsed_runs {
            if wanted.contains(&job) {
                self.store_archived(run, &result)?;
                // The client reports some verdicts, such as a regression against a baseline, in a
                // note. The notes are stored by now, so this writes their verdicts into the run.
                self.apply_noted_verdicts(job)?;
                merged.added += 1;
            } else if self.run(job)?.is_some() {
                merged.known += 1;
            } else {
                merged.expired += 1;
            }
        }
        Ok(merged)
    }

    /// Each run gets its own transaction, because the gate waits for the same lock when a job ends.
    fn store_archived(&self, run: &ArchivedRun, result: &JobResult) -> Result<()> {
        let mut db = self.db();
        let transaction = begin_write(&mut db)?;
        insert_run(&transaction, result, &test_hash(result)?, &run.json)?;
        if run.is_imported {
            record_import(&transaction, &run.job.to_string())?;
        }
        Ok(transaction.commit()?)
    }
}
