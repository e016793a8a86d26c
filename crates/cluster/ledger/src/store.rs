//! Storage of a ledger's log: the [`Store`] trait, with implementations in memory and on disk.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use hyperscale_model::{NewerFormat, NodeId, RELEASE};
use hyperscale_system::files::{rename, sync_directory};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableError};

use crate::LEDGER_FORMAT;

/// The durable state of a ledger node, as records that only the ledger decodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recovered {
    /// The node's current term and vote.
    pub vote: Option<Vec<u8>>,
    /// ID of the last entry that is known to be committed.
    pub committed: Option<Vec<u8>>,
    /// ID of the last entry that a snapshot has replaced.
    pub purged: Option<Vec<u8>>,
    /// The newest snapshot.
    pub snapshot: Option<Vec<u8>>,
    /// The log's entries by index, ascending.
    pub entries: Vec<(u64, Vec<u8>)>,
}

/// One change of the durable state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    /// Replace the term and vote.
    Vote(Vec<u8>),
    /// Replace the ID of the last committed entry. It is only a hint, and may be lost.
    Committed(Vec<u8>),
    /// Append an entry at this index.
    Append(u64, Vec<u8>),
    /// Delete all entries from this index on.
    TruncateFrom(u64),
    /// Delete all entries up to this index, which a snapshot covers, and store the last one's ID.
    PurgeThrough(u64, Vec<u8>),
    /// Replace the snapshot.
    Snapshot(Vec<u8>),
}

/// Durable storage for a ledger's log.
///
/// `write` returns when the whole batch would survive a crash. A crash before that leaves a prefix
/// of the batch, possibly empty, but never a partial change.
pub trait Store {
    /// Reads everything that this node has written, including before restarts.
    ///
    /// # Errors
    ///
    /// If the storage cannot be read, or holds something else.
    fn recover(&mut self) -> io::Result<Recovered>;

    /// Writes a batch durably.
    ///
    /// # Errors
    ///
    /// If the storage is full, read-only, or broken. The node must stop.
    fn write(&mut self, batch: &[Write]) -> io::Result<()>;
}

/// A log in memory, for jobs that need not survive a restart, and for simulated disks.
#[derive(Debug, Clone, Default)]
pub struct MemoryStore(Recovered);

impl Store for MemoryStore {
    fn recover(&mut self) -> io::Result<Recovered> {
        Ok(self.0.clone())
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        let Recovered { vote, committed, purged, snapshot, entries } = &mut self.0;
        for change in batch {
            match change {
                Write::Vote(bytes) => *vote = Some(bytes.clone()),
                Write::Committed(bytes) => *committed = Some(bytes.clone()),
                Write::Append(index, bytes) => entries.push((*index, bytes.clone())),
                Write::TruncateFrom(from) => entries.retain(|(index, _)| index < from),
                Write::PurgeThrough(through, bytes) => {
                    entries.retain(|(index, _)| index > through);
                    *purged = Some(bytes.clone());
                }
                Write::Snapshot(bytes) => *snapshot = Some(bytes.clone()),
            }
        }
        Ok(())
    }
}

/// The log's entries, by index.
const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
/// The other fields of [`Recovered`], by name.
const STATE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("state");
/// The node that writes this log, under an empty key.
const OWNER: TableDefinition<'_, (), u64> = TableDefinition::new("owner");
/// The file's format and the release that wrote it, under an empty key. Formats 1 and 2 lack this
/// table, and format 1 also lacks the owner.
const FORMAT: TableDefinition<'_, (), (u32, &str)> = TableDefinition::new("format");

/// Reason why a log on disk cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The log of this node is missing. With an empty one, the node could vote twice in a term.
    #[error("the file is missing")]
    Missing,
    /// The file holds nothing that a node has written.
    #[error("the file is empty")]
    Empty,
    /// The file is the log of another node.
    #[error("it belongs to another node, {owner}")]
    Foreign {
        /// The node that wrote it.
        owner: NodeId,
    },
    /// The file is from another backup than the rest of the directory, or from another directory.
    #[error("it has another format than the rest of the directory")]
    Outdated,
    /// A later release wrote it.
    #[error(transparent)]
    Newer(NewerFormat),
    /// Another process has it open.
    #[error("it is in use by another process")]
    InUse,
    /// An I/O operation failed, or the file is damaged.
    #[error("cannot read or write the ledger")]
    Disk(#[source] Box<redb::Error>),
}

impl<E: Into<redb::Error>> From<E> for StoreError {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::DatabaseAlreadyOpen => Self::InUse,
            error => Self::Disk(Box::new(error)),
        }
    }
}

/// A log on disk: each batch is one transaction of redb.
#[derive(Debug)]
pub struct DiskStore {
    path: PathBuf,
    database: Database,
    format: u32,
}

impl DiskStore {
    /// Writes a log in the current format, which replaces the one in `path`, if there is one. A
    /// crash leaves `path` as it was, or the whole new log.
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn create(path: &Path, owner: NodeId, content: &[Write]) -> Result<Self, StoreError> {
        // The log is built in a temporary file, which an interrupted start may have left behind.
        let temporary = path.with_extension("redb.new");
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }

        let database = Database::create(&temporary)?;
        let transaction = database.begin_write()?;
        // Opening a table for writing creates it, so that reads also work on an empty log.
        transaction.open_table(ENTRIES)?;
        transaction.open_table(STATE)?;
        transaction.open_table(OWNER)?.insert((), owner.0)?;
        transaction.open_table(FORMAT)?.insert((), (LEDGER_FORMAT.version, RELEASE))?;
        transaction.commit()?;

        let store = Self { path: path.to_owned(), database, format: LEDGER_FORMAT.version };
        if !content.is_empty() {
            store.commit(content)?;
        }

        // The rename is atomic, but only durable once the directory is synced.
        rename(&temporary, path)?;
        if let Some(directory) = path.parent() {
            sync_directory(directory)?;
        }
        Ok(store)
    }

    /// Opens the log that a node has written, in this format or an earlier one.
    ///
    /// # Errors
    ///
    /// If it is missing, empty, newer, or another node's, in use by another process, or cannot be
    /// read.
    pub fn open(path: &Path, node: NodeId) -> Result<Self, StoreError> {
        match fs::metadata(path) {
            Ok(file) if file.len() == 0 => return Err(StoreError::Empty),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(StoreError::Missing);
            }
            Err(error) => return Err(error.into()),
        }

        // By default, redb checks nothing after a clean shutdown, and damage would pass as
        // committed data. Each page has a checksum.
        let database = Database::builder().set_check_integrity_on_open(true).open(path)?;
        let format = check_format_and_owner(&database, node)?;
        Ok(Self { path: path.to_owned(), database, format })
    }

    /// The format of the file. One of format 1 does not name its owner, so it can be any node's.
    #[must_use]
    pub const fn format(&self) -> u32 {
        self.format
    }

    fn read(&self) -> Result<Recovered, redb::Error> {
        let transaction = self.database.begin_read()?;
        let state = transaction.open_table(STATE)?;
        let value = |key| -> Result<Option<Vec<u8>>, redb::Error> {
            Ok(state.get(key)?.map(|bytes| bytes.value().to_vec()))
        };

        let mut entries = Vec::new();
        for entry in transaction.open_table(ENTRIES)?.iter()? {
            let (index, bytes) = entry?;
            entries.push((index.value(), bytes.value().to_vec()));
        }

        Ok(Recovered {
            vote: value("vote")?,
            committed: value("committed")?,
            purged: value("purged")?,
            snapshot: value("snapshot")?,
            entries,
        })
    }

    fn commit(&self, batch: &[Write]) -> Result<(), redb::Error> {
        let transaction = self.database.begin_write()?;
        // The tables borrow the transaction, and must be closed before the commit.
        {
            let mut entries = transaction.open_table(ENTRIES)?;
            let mut state = transaction.open_table(STATE)?;
            for change in batch {
                match change {
                    Write::Vote(bytes) => drop(state.insert("vote", bytes.as_slice())?),
                    Write::Committed(bytes) => drop(state.insert("committed", bytes.as_slice())?),
                    Write::Append(index, bytes) => drop(entries.insert(index, bytes.as_slice())?),
                    Write::TruncateFrom(from) => entries.retain_in(*from.., |_, _| false)?,
                    Write::PurgeThrough(through, bytes) => {
                        entries.retain_in(..=*through, |_, _| false)?;
                        drop(state.insert("purged", bytes.as_slice())?);
                    }
                    Write::Snapshot(bytes) => drop(state.insert("snapshot", bytes.as_slice())?),
                }
            }
        }
        Ok(transaction.commit()?)
    }
}

impl Store for DiskStore {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.read().map_err(|error| error_with_path(&self.path, error))
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.commit(batch).map_err(|error| error_with_path(&self.path, error))
    }
}

/// Checks that `node` may use a log, and returns its format. Formats 1 and 2 are not recorded in
/// the file, and are recognized by their tables.
fn check_format_and_owner(database: &Database, node: NodeId) -> Result<u32, StoreError> {
    let transaction = database.begin_read()?;

    let mut recorded_format = None;
    if let Some(table) = optional_table(transaction.open_table(FORMAT))?
        && let Some(stamp) = table.get(())?
    {
        let (version, written_by) = stamp.value();
        LEDGER_FORMAT.check(version, Some(written_by)).map_err(StoreError::Newer)?;
        recorded_format = Some(version);
    }

    let owner = match optional_table(transaction.open_table(OWNER))? {
        Some(table) => table.get(())?.map(|owner| NodeId(owner.value())),
        None => None,
    };
    match owner {
        Some(owner) if owner != node => Err(StoreError::Foreign { owner }),
        Some(_) => Ok(recorded_format.unwrap_or(2)),
        None if optional_table(transaction.open_table(ENTRIES))?.is_some() => Ok(1),
        None => Err(StoreError::Empty),
    }
}

/// Turns the error for a missing table into `None`.
fn optional_table<T>(table: Result<T, TableError>) -> Result<Option<T>, TableError> {
    match table {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        table => table.map(Some),
    }
}

fn error_with_path(path: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot use the ledger {}: {error}", path.display()))
}
