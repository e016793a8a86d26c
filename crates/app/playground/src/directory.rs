//! The directory of a playground, and the certificates in it.

use std::path::Path;
use std::time::Duration;

use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::Role;
use hyperscale_system::files::create_private_directory;

use crate::layout::{CLUSTER, NodeSpec};
use crate::{Error, ErrorKind, control, path_error, state};

/// How long the certificates are valid: longer than any playground runs.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Creates the directory, accessible only to this user.
///
/// The files of a dead playground are removed from the default directory. A directory that the
/// user has chosen may hold other files, so it must be empty.
pub async fn prepare_directory(directory: &Path, is_default: bool) -> Result<(), Error> {
    let has_files = std::fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some());
    if has_files {
        check_is_unused(directory).await?;
        if !is_default {
            let message =
                format!("{} is not empty: choose an empty or a new directory", directory.display());
            return Err(Error::new(ErrorKind::Invalid, message));
        }
        std::fs::remove_dir_all(directory).map_err(|error| path_error(directory, error))?;
    }

    create_private_directory(directory).map_err(|error| path_error(directory, error))
}

/// Fails if a playground, or one of its nodes, still runs in the directory.
async fn check_is_unused(directory: &Path) -> Result<(), Error> {
    let path = directory.display();
    if control::is_running(directory).await {
        let message = format!(
            "a playground runs in {path} already: interrupt it first, or choose another directory \
             with --dir"
        );
        return Err(Error::new(ErrorKind::Invalid, message));
    }

    let orphans = state::orphaned_nodes(directory);
    if !orphans.is_empty() {
        let message = format!(
            "a playground in {path} has died and left nodes behind: end {} and remove {path}",
            orphans.join(", ")
        );
        return Err(Error::new(ErrorKind::Invalid, message));
    }
    Ok(())
}

/// Creates a CA, one set of certificates for each datacenter, and one for the gates.
pub(crate) fn create_certificates(directory: &Path, nodes: &[NodeSpec]) -> Result<(), Error> {
    let failed = |error| Error::caused(ErrorKind::Io, "cannot create the certificates", error);
    let authority = directory.join("authority");
    make_authority(&authority, CLUSTER).map_err(failed)?;

    for node in nodes {
        let name = node.certificate_datacenter();
        let path = directory.join("certificates").join(name);
        if !path.exists() {
            let roles: &[Role] = match node.role {
                Role::Gate => &[Role::Gate],
                Role::Manager | Role::Worker => &[Role::Manager, Role::Worker],
            };
            make_node(&authority, &path, CLUSTER, name, roles, CERTIFICATE_LIFETIME)
                .map_err(failed)?;
        }
    }
    Ok(())
}
