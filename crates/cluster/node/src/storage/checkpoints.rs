//! Metrics of running jobs on disk: for each job a full state, and the changes since then.
//!
//! The full state grows with the number of steps and the duration of a job, the changes of one
//! second do not. Therefore, only changes are written each second, and sometimes the gate writes
//! the full state again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use hyperscale_certs::Seal;
use hyperscale_gate::StoredMetrics;
use hyperscale_model::{Fence, Format, JobId, NewerFormat, RELEASE};
use hyperscale_system::files::{rename, sync_directory};
use hyperscale_wire::ReplicaPosition;
use redb::{Database, DatabaseError, ReadableDatabase, ReadableTable, TableDefinition};

use crate::error::{NodeError, disk};

/// The last full state of each job, by job ID.
const FULL_STATES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("whole");
/// The changes since the full state, by job ID, fencing token, and position.
const CHANGES: TableDefinition<'_, (&str, u64, u64), &[u8]> = TableDefinition::new("changes");
/// The file's format and the release that wrote it, under an empty key. Commit `1349494` wrote
/// format 2 without this table. Format 3 has other contents, but the gate reads those of both.
const FORMAT: TableDefinition<'_, (), (u32, &str)> = TableDefinition::new("format");
const CHECKPOINTS_FORMAT: Format = Format { name: "the file of checkpoints", version: 3 };
/// The file is read only at the start, so the default cache of 1 GiB would be wasted.
const CACHE_BYTES: usize = 8 << 20;

/// A gate's store of checkpoints. Without a data directory, it stores nothing.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    file: Option<CheckpointFile>,
}

#[derive(Debug)]
struct CheckpointFile {
    path: PathBuf,
    database: Database,
    /// Encrypts the metrics. Job IDs and positions are not encrypted.
    seal: Seal,
}

impl Checkpoints {
    pub(crate) const fn ephemeral() -> Self {
        Self { file: None }
    }

    /// Opens or creates the file. A file of a later release is refused, and stays unchanged.
    pub(crate) fn open(path: &Path, seal: Seal) -> Result<Self, NodeError> {
        if !path.exists() {
            create(path).map_err(|error| storage_error(path, error))?;
        }

        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create(path);
        let database = database.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => {
                let error = std::io::Error::from(std::io::ErrorKind::ResourceBusy);
                disk(path, "it is in use by another process")(error)
            }
            error => storage_error(path, error),
        })?;

        let format_check = prepare_tables(&database).map_err(|error| storage_error(path, error))?;
        format_check.map_err(|source| NodeError::Newer { path: path.to_owned(), source })?;
        Ok(Self { file: Some(CheckpointFile { path: path.to_owned(), database, seal }) })
    }

    /// Durably replaces the full state of a job, and drops its changes.
    pub(crate) fn put(&self, job: JobId, full_state: &[u8]) -> Result<(), NodeError> {
        self.write_job(job, |name, transaction, seal| {
            forget_changes(name, transaction)?;
            let full_state = seal.seal(full_state)?;
            transaction.open_table(FULL_STATES)?.insert(name, full_state.as_slice())?;
            Ok(())
        })
    }

    /// Durably appends a change to the metrics of a job.
    pub(crate) fn add(
        &self,
        job: JobId,
        mark: ReplicaPosition,
        change: &[u8],
    ) -> Result<(), NodeError> {
        self.write_job(job, |name, transaction, seal| {
            let key = (name, mark.fence.0, mark.position);
            transaction.open_table(CHANGES)?.insert(key, seal.seal(change)?.as_slice())?;
            Ok(())
        })
    }

    pub(crate) fn forget(&self, job: JobId) -> Result<(), NodeError> {
        self.write_job(job, |name, transaction, _| {
            forget_changes(name, transaction)?;
            transaction.open_table(FULL_STATES)?.remove(name)?;
            Ok(())
        })
    }

    /// Reads the full state and the later changes of every job.
    pub(crate) fn all(&self) -> Result<BTreeMap<JobId, StoredMetrics>, NodeError> {
        let Some(CheckpointFile { path, database, seal }) = &self.file else {
            return Ok(BTreeMap::new());
        };
        read_all(database, seal).map_err(|error| storage_error(path, error))
    }

    /// Runs `change` with the job's key in a transaction, and commits it.
    fn write_job(
        &self,
        job: JobId,
        change: impl FnOnce(&str, &redb::WriteTransaction, &Seal) -> Result<(), redb::Error>,
    ) -> Result<(), NodeError> {
        let Some(CheckpointFile { path, database, seal }) = &self.file else { return Ok(()) };

        let commit = || -> Result<(), redb::Error> {
            let transaction = database.begin_write()?;
            change(&job.to_string(), &transaction, seal)?;
            Ok(transaction.commit()?)
        };
        commit().map_err(|error| storage_error(path, error))
    }
}

/// Stamps the file with the current format and creates missing tables. The inner error means that
/// the format is too new; nothing is committed then.
fn prepare_tables(database: &Database) -> Result<Result<(), NewerFormat>, redb::Error> {
    let transaction = database.begin_write()?;

    let mut format = transaction.open_table(FORMAT)?;
    if let Some(stamp) = format.get(())?
        && let (version, written_by) = stamp.value()
        && let Err(newer) = CHECKPOINTS_FORMAT.check(version, Some(written_by))
    {
        return Ok(Err(newer));
    }
    format.insert((), (CHECKPOINTS_FORMAT.version, RELEASE))?;
    drop(format);

    transaction.open_table(FULL_STATES)?;
    transaction.open_table(CHANGES)?;
    transaction.commit()?;
    Ok(Ok(()))
}

fn read_all(
    database: &Database,
    seal: &Seal,
) -> Result<BTreeMap<JobId, StoredMetrics>, redb::Error> {
    let transaction = database.begin_read()?;

    let mut all = BTreeMap::new();
    for entry in transaction.open_table(FULL_STATES)?.iter()? {
        let (name, full_state) = entry?;
        all.insert(job_of(name.value())?, (seal.open(full_state.value())?, Vec::new()));
    }

    // The order of the keys puts the changes of each job in the order in which they apply.
    for entry in transaction.open_table(CHANGES)?.iter()? {
        let (key, change) = entry?;
        let (name, fence, position) = key.value();
        // Changes are deleted in the same transaction as their full state.
        if let Some((_, changes)) = all.get_mut(&job_of(name)?) {
            let mark = ReplicaPosition { fence: Fence(fence), position };
            changes.push((mark, seal.open(change.value())?));
        }
    }
    Ok(all)
}

/// Creates the file under a temporary name, because redb cannot open a partly created file.
fn create(path: &Path) -> Result<(), redb::Error> {
    let temporary = path.with_extension("redb.new");
    // Truncates any file left by an earlier start.
    std::fs::File::create(&temporary)?;
    drop(Database::create(&temporary)?);
    rename(&temporary, path)?;
    match path.parent() {
        Some(directory) => Ok(sync_directory(directory)?),
        None => Ok(()),
    }
}

fn job_of(name: &str) -> Result<JobId, redb::Error> {
    name.parse().map_err(|error| redb::Error::Io(std::io::Error::other(error)))
}

fn forget_changes(name: &str, transaction: &redb::WriteTransaction) -> Result<(), redb::Error> {
    let all = (name, 0, 0)..=(name, u64::MAX, u64::MAX);
    transaction.open_table(CHANGES)?.retain_in(all, |_, _| false)?;
    Ok(())
}

fn storage_error(path: &Path, error: impl std::error::Error + Send + Sync + 'static) -> NodeError {
    disk(path, "cannot read or write checkpoints")(std::io::Error::other(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(fence: u64, position: u64) -> ReplicaPosition {
        ReplicaPosition { fence: Fence(fence), position }
    }

    #[test]
    fn sta_05_changes_are_read_in_order_and_replaced_by_a_full_state() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoints.redb");
        let [one, other] = [1, 2].map(|number| JobId::from_parts(number, number.into()));
        let checkpoints = Checkpoints::open(&path, Seal::new(&[1; 32])).unwrap();
        checkpoints.put(one, b"whole").unwrap();
        checkpoints.put(other, b"other").unwrap();
        for position in [2, 10, 9_u64] {
            checkpoints.add(one, mark(7, position), &position.to_be_bytes()).unwrap();
        }
        checkpoints.add(other, mark(1, 1), b"x").unwrap();
        drop(checkpoints);

        let checkpoints = Checkpoints::open(&path, Seal::new(&[1; 32])).unwrap();
        let changes: Vec<_> =
            [2, 9, 10_u64].map(|at| (mark(7, at), at.to_be_bytes().to_vec())).into();
        let others = (b"other".to_vec(), vec![(mark(1, 1), b"x".to_vec())]);
        assert_eq!(
            checkpoints.all().unwrap(),
            [(one, (b"whole".to_vec(), changes)), (other, others.clone())].into()
        );

        checkpoints.put(one, b"anew").unwrap();
        assert_eq!(checkpoints.all().unwrap()[&one], (b"anew".to_vec(), Vec::new()));
        checkpoints.forget(one).unwrap();
        assert_eq!(checkpoints.all().unwrap(), [(other, others)].into());
    }

    #[test]
    fn a_file_that_holds_no_checkpoints_is_refused_by_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoints.redb");
        std::fs::write(&path, "this is no database".repeat(500)).unwrap();

        let error =
            crate::error::chain(&Checkpoints::open(&path, Seal::new(&[1; 32])).unwrap_err());

        assert!(error.contains("checkpoints.redb"), "{error}");
    }

    #[test]
    fn checkpoints_of_a_later_release_are_refused_and_stay() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoints.redb");
        let database = Database::create(&path).unwrap();
        let transaction = database.begin_write().unwrap();
        transaction.open_table(FORMAT).unwrap().insert((), (9, "9.1.0")).unwrap();
        transaction.commit().unwrap();
        drop(database);

        for _ in 0..2 {
            let error = Checkpoints::open(&path, Seal::new(&[1; 32])).unwrap_err();
            let error = crate::error::chain(&error);
            assert!(error.contains("format 9") && error.contains("9.1.0 or later"), "{error}");
        }
    }

    #[test]
    fn nothing_is_stored_without_a_file() {
        let checkpoints = Checkpoints::ephemeral();
        checkpoints.put(JobId::from_parts(1, 1), b"whole").unwrap();

        assert_eq!(checkpoints.all().unwrap(), BTreeMap::new());
    }
}
