//! The CA and the certificate that the first node of a cluster creates in its data directory.

use std::fs;
use std::path::{Path, PathBuf};

use hyperscale_model::Role;
use hyperscale_system::files::{open_lock_file, sync_directory, sync_file};

use super::CERTIFICATE_VALIDITY;
use crate::authority::{make_authority, make_node};
use crate::error::{CertError, disk};
use crate::files::{create_private_directory, list_directory, rename_durably};

/// The directories of a cluster's first node.
#[derive(Debug)]
pub struct FirstNode {
    data_directory: PathBuf,
    /// The directory of the CA.
    pub ca: PathBuf,
    /// The directory of the node's own certificate, which is valid for all roles.
    pub certs: PathBuf,
}

impl FirstNode {
    /// Names the directories without creating them.
    #[must_use]
    pub fn new(data_directory: &Path) -> Self {
        Self {
            data_directory: data_directory.to_owned(),
            ca: data_directory.join("ca"),
            certs: data_directory.join("certs"),
        }
    }

    /// Creates what an earlier start has not created.
    ///
    /// # Errors
    ///
    /// If a name is invalid, the directory cannot be written, or its CA has been lost.
    pub fn create_missing(&self, cluster: &str, datacenter: &str) -> Result<(), CertError> {
        create_private_directory(&self.data_directory)?;
        let lock_path = self.data_directory.join("init.lock");
        let lock =
            open_lock_file(&lock_path).map_err(disk(&lock_path, "cannot create the file"))?;
        lock.lock().map_err(disk(&lock_path, "cannot lock the file"))?;

        // A new CA would lock out all nodes of the existing cluster.
        if self.certs.exists() && !self.ca.exists() {
            return Err(CertError::Invalid(format!(
                "the CA in {} is missing; restore it, or replace --init with --listen ADDRESS \
                 --certs {}",
                self.ca.display(),
                self.certs.display()
            )));
        }

        let roles = [Role::Gate, Role::Manager, Role::Worker];
        create_atomically(&self.ca, |staged| make_authority(staged, cluster))?;
        create_atomically(&self.certs, |staged| {
            make_node(&self.ca, staged, cluster, datacenter, &roles, CERTIFICATE_VALIDITY)
        })
    }
}

/// Creates a directory unless it exists. After a crash, it is either complete or absent.
fn create_atomically(
    directory: &Path,
    fill: impl FnOnce(&Path) -> Result<(), CertError>,
) -> Result<(), CertError> {
    if directory.exists() {
        return Ok(());
    }

    let staged = directory.with_extension("part");
    if staged.exists() {
        fs::remove_dir_all(&staged).map_err(disk(&staged, "cannot remove the directory"))?;
    }
    create_private_directory(&staged)?;
    fill(&staged)?;

    for path in list_directory(&staged)? {
        sync_file(&path).map_err(disk(&path, "cannot write the file"))?;
    }
    sync_directory(&staged).map_err(disk(&staged, "cannot write to the directory"))?;
    rename_durably(&staged, directory).map_err(disk(directory, "cannot create the directory"))
}
