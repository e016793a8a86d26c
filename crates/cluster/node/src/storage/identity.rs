//! The file `ROLE.json`, which lets a role keep its node ID across restarts.

use std::fs;
use std::io;
use std::path::Path;

use hyperscale_model::{Incarnation, NodeId, RELEASE};
use serde::{Deserialize, Serialize};

use crate::error::{NodeError, disk};
use crate::random::random;
use crate::storage::files::put;
use crate::storage::migration::DATA_FORMAT;

/// Identifies one run of one node. Each role of a process is a node of its own.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl Identity {
    pub(super) fn random(incarnation: Incarnation) -> Result<Self, NodeError> {
        // Zero is reserved for "no node".
        Ok(Self { node: NodeId(random()?.max(1)), incarnation })
    }
}

/// The content of `ROLE.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct IdentityFile {
    #[serde(flatten)]
    pub(super) version: Version,
    #[serde(flatten)]
    pub(super) identity: Identity,
    /// Describes the role's cluster. Formats 1 and 2 store it as `home`. Their releases fail on a
    /// file without that key, and so stop before they change anything.
    #[serde(rename = "belongs_to", alias = "home")]
    pub(super) home: String,
    /// Set once the ledger exists, before the node uses it. From then on, the node never starts
    /// without it: it would vote again on what it has voted on already.
    #[serde(default)]
    pub(super) has_ledger: bool,
    /// The lock that a worker held while it used this ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock: Option<String>,
}

impl IdentityFile {
    /// The file of a new node with a random ID.
    pub(super) fn new_node(home: &str, incarnation: Incarnation) -> Result<Self, NodeError> {
        Ok(Self {
            version: Version::current(),
            identity: Identity::random(incarnation)?,
            home: home.to_owned(),
            has_ledger: false,
            lock: None,
        })
    }
}

/// The part of `ROLE.json` that every release keeps. Formats 1 and 2 lack it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) format: Option<u32>,
    written_by: Option<String>,
}

impl Version {
    pub(super) fn current() -> Self {
        Self { format: Some(DATA_FORMAT.version), written_by: Some(RELEASE.to_owned()) }
    }
}

/// Reads a file of the current format or an earlier one; `None` if the file does not exist.
pub(super) fn read_identity(path: &Path) -> Result<Option<IdentityFile>, NodeError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes.map_err(disk(path, "cannot read the file"))?,
    };
    let invalid = |error: serde_json::Error| {
        disk(path, "the file does not contain a valid node identity")(error.into())
    };
    let json: serde_json::Value = serde_json::from_slice(&bytes).map_err(invalid)?;

    // The format is checked first, because a later release may have changed the other fields.
    // Formats 1 and 2 have no number, and differ in the field `has_ledger`.
    let Version { format, written_by } = Version::deserialize(&json).map_err(invalid)?;
    let format = format.unwrap_or(if json.get("has_ledger").is_some() { 2 } else { 1 });
    let checked = DATA_FORMAT.check(format, written_by.as_deref());
    checked.map_err(|source| NodeError::Newer { path: path.to_owned(), source })?;

    let mut stored = IdentityFile::deserialize(&json).map_err(invalid)?;
    stored.version.format = Some(format);
    // In format 1, gates and managers had a ledger from their first start.
    stored.has_ledger |= format == 1 && !path.ends_with("worker.json");
    Ok(Some(stored))
}

pub(super) fn write_identity(path: &Path, stored: &IdentityFile) -> Result<(), NodeError> {
    let bytes = serde_json::to_vec(stored)
        .map_err(|error| disk(path, "cannot write the node's identity")(error.into()))?;
    put(path, &bytes)
}
