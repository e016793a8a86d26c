//! The certificates with which a node authenticates itself to other nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use hyperscale_certs::join::{ClusterNames, Registry};
use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::Role;
use hyperscale_node::{Certificates, NodeError};
use hyperscale_runner::exit::{Exit, Failure, start_failure};
use tempfile::TempDir;

use super::ALL_ROLES;
use super::flags::NodeArgs;
use super::joining::Enrolled;
use crate::console::print::say;

/// Validity of development certificates.
const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A node's certificates. Temporary ones are deleted when this is dropped.
pub(super) struct Identity {
    /// `None` if the node never talks to another process.
    pub(super) certificates: Option<Certificates>,
    /// The settings that the node has learned by joining with a token.
    pub(super) names: Option<ClusterNames>,
    _directory: Option<TempDir>,
}

impl Identity {
    pub(super) fn new(certificates: Certificates) -> Self {
        Self { certificates: Some(certificates), names: None, _directory: None }
    }

    /// A gate that has joined has the CA in its own directory.
    pub(super) fn joined(enrolled: Enrolled, roles: &BTreeSet<Role>) -> Result<Self, Failure> {
        let Enrolled { directory, names, temporary } = enrolled;
        let certificates = if roles.contains(&Role::Gate) {
            Registry::open(&directory)
                .map_err(NodeError::from)
                .and_then(|registry| Certificates::with_ca(&directory, registry))
        } else {
            Certificates::read(&directory)
        };

        let certificates = certificates.map_err(|error| start_failure(&error))?.managed();
        Ok(Self { certificates: Some(certificates), names: Some(names), _directory: temporary })
    }
}

/// Reads the certificates of `--certs`. Without that flag, a manager uses development certificates.
pub(super) fn load_identity(args: &NodeArgs, roles: &BTreeSet<Role>) -> Result<Identity, Failure> {
    let is_whole_cluster = roles.len() > 1
        && args.listen.is_none()
        && [&args.join, &args.peers, &args.gates].into_iter().all(Vec::is_empty);
    if is_whole_cluster {
        return Ok(Identity { certificates: None, names: None, _directory: None });
    }

    if let Some(directory) = &args.certs {
        let certificates = Certificates::read(directory).map_err(|error| start_failure(&error))?;
        return Ok(Identity::new(certificates));
    }

    if !roles.contains(&Role::Manager) {
        let message = "a node that joins others needs --certs DIR, or a --join-token from \
                       `hyperscale cluster token create`";
        return Err(Failure::new(Exit::Invalid, message));
    }
    development_identity(args)
}

/// Keeps development certificates in the data directory, or else in a temporary directory.
fn development_identity(args: &NodeArgs) -> Result<Identity, Failure> {
    let (root, temporary) = match &args.data_dir {
        Some(data_dir) => (data_dir.join("development-certificates"), None),
        None => {
            // Its contents are trusted, so another user must not be able to create it first.
            let directory =
                tempfile::Builder::new().prefix("hyperscale-").tempdir().map_err(|error| {
                    Failure::caused(Exit::Io, "cannot make a directory for certificates", &error)
                })?;
            (directory.path().to_owned(), Some(directory))
        }
    };

    let certificates = read_or_create(&root, args).map_err(|error| start_failure(&error))?;
    Ok(Identity { certificates: Some(certificates), names: None, _directory: temporary })
}

/// Creates a CA with one certificate for this node and one for workers, unless an earlier start has
/// done so. Tells the user where the workers' certificate is.
fn read_or_create(root: &Path, args: &NodeArgs) -> Result<Certificates, NodeError> {
    let ca = root.join("ca");
    let node = root.join("node");
    let worker = root.join("worker");

    if !ca.join("ca.pem").exists() {
        make_authority(&ca, &args.cluster)?;
        make_node(&ca, &node, &args.cluster, &args.datacenter, &ALL_ROLES, VALIDITY)?;
        make_node(&ca, &worker, &args.cluster, &args.datacenter, &[Role::Worker], VALIDITY)?;
    }
    let certificates = Certificates::read(&node)?;

    say(&format!(
        "using development certificates: workers join with --certs {}; for production, create \
         your own with `hyperscale cert`",
        worker.display()
    ));
    Ok(certificates)
}
