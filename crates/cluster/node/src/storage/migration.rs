//! Migration of a role's files from earlier data formats.
//!
//! The ledger is rewritten to a temporary file, and renaming it is the only step that changes the
//! role's data. After a crash before that step, the earlier release still runs on the directory.
//! After a later crash, the next start repeats the rest. `ROLE.json` gets the new format last.
//!
//! Entries keep their indexes, terms, and bytes, so the voters of a ledger migrate one by one and
//! still agree. Blobs keep their bytes too; `hyperscale-migrate` converts them when they are read.

use std::io;
use std::path::Path;

use hyperscale_certs::Seal;
use hyperscale_ledger::{DiskStore, LEDGER_FORMAT, Store as _, StoreError, Write};
use hyperscale_model::{Format, NodeId};

use crate::error::{NodeError, disk, ledger_error};
use crate::storage::files::remove;
use crate::storage::seal::{open_log, seal_batch};

/// The format of a role's files in a data directory.
pub(crate) const DATA_FORMAT: Format = Format { name: "the data directory", version: 3 };

/// Migrates the files of a role with a ledger from format `from`, except for `ROLE.json`.
///
/// `seal` encrypts and decrypts the records with the node's key.
pub(crate) fn migrate(
    root: &Path,
    role: &str,
    node: NodeId,
    from: u32,
    seal: &Seal,
) -> Result<(), NodeError> {
    let path = root.join(format!("{role}.redb"));
    // While the ledger is open, no process of the earlier release can use it.
    let mut old = DiskStore::open(&path, node).map_err(ledger_error(&path, node))?;

    // The ledger is up to date if an earlier migration was interrupted after the rename.
    if old.format() < LEDGER_FORMAT.version {
        // Earlier releases gave the ledger and the directory the same format number. If they
        // differ, the ledger is from another backup or directory, which `Outdated` reports.
        if old.format() != from {
            return Err(ledger_error(&path, node)(StoreError::Outdated));
        }
        let records = converted_records(&mut old, from, seal)
            .map_err(disk(&path, "cannot migrate the ledger"))?;
        // `create` writes the temporary file, and renames it over the old ledger.
        DiskStore::create(&path, node, &records)
            .map_err(|error| disk(&path, "cannot migrate the ledger")(io::Error::other(error)))?;
    }

    if from == 1 && role == "gate" {
        // Only running jobs have checkpoints, and those of format 1 cannot continue.
        remove(&root.join("checkpoints.redb"))?;
    }
    Ok(())
}

/// Reads a ledger of format `from`, and returns its encrypted records in the current format.
fn converted_records(old: &mut DiskStore, from: u32, seal: &Seal) -> io::Result<Vec<Write>> {
    let log = old.recover()?;
    // Format 1 is not encrypted.
    let log = if from == 1 { log } else { open_log(seal, log)? };
    seal_batch(seal, &hyperscale_ledger::migration_writes(&log)?)
}
