//! The index of a history, and the rule that decides which runs it keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{Annotation, AnnotationContent};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use crate::annotations::all_annotations;
use crate::error::Result;
use crate::sql::{as_count, job_at};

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

/// Index of a history: its runs and annotations, without the results.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// Job IDs sort by their time of creation, so the oldest run comes first.
    pub(crate) runs: BTreeMap<JobId, CatalogEntry>,
    /// Notes and baselines.
    pub(crate) marks: Vec<Annotation>,
}

/// The properties of a run that retention depends on.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct CatalogEntry {
    pub(crate) ended: WallTime,
    pub(crate) bytes: u64,
    /// The run came from a file of data format 1, which had no age limit.
    pub(crate) is_imported: bool,
}

impl Catalog {
    pub(crate) fn read(db: &Connection) -> Result<Self> {
        let mut query = db.prepare("SELECT job, ended, bytes, job IN imported FROM runs")?;
        let runs = query.query_map([], |row| {
            let ended = WallTime(as_count(row.get(1)?));
            let bytes = as_count(row.get(2)?);
            Ok((job_at(row, 0)?, CatalogEntry { ended, bytes, is_imported: row.get(3)? }))
        })?;

        Ok(Self { runs: runs.collect::<rusqlite::Result<_>>()?, marks: all_annotations(db)? })
    }

    /// The runs that are too old, and the oldest of the rest that do not fit. The latest baseline
    /// of each test stays, and does not count against the size limit.
    pub(crate) fn expired(&self, now: WallTime, retention: Retention) -> BTreeSet<JobId> {
        let age_max_ms = u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX);
        let cutoff = WallTime(now.as_millis().saturating_sub(age_max_ms));
        let baselines = self.current_baselines();

        let mut expired = BTreeSet::new();
        let mut total_bytes = 0_u64;
        for (job, run) in self.runs.iter().rev() {
            if baselines.contains(job) {
                continue;
            }

            total_bytes = total_bytes.saturating_add(run.bytes);
            let is_too_old = run.ended < cutoff && !run.is_imported;
            if is_too_old || total_bytes > retention.bytes {
                expired.insert(*job);
            }
        }
        expired
    }

    /// The baseline that was set last for each test. The union of two catalogs can have several.
    fn current_baselines(&self) -> BTreeSet<JobId> {
        let mut latest_by_test: BTreeMap<&str, (WallTime, JobId)> = BTreeMap::new();
        for annotation in &self.marks {
            if let AnnotationContent::Baseline { name } = &annotation.what {
                let candidate = (annotation.at, annotation.job);
                let latest = latest_by_test.entry(name).or_insert(candidate);
                *latest = candidate.max(*latest);
            }
        }
        latest_by_test.into_values().map(|(_, job)| job).collect()
    }
}
