//! The last known addresses of other nodes, in the data directory.
//!
//! After a rolling restart, DNS may return outdated addresses for all other voters, while none of
//! them knows the new address of the last one. That one dials their last known addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use hyperscale_model::{NodeId, Role};
use serde::{Deserialize, Serialize};

use crate::error::{NodeError, disk};
use crate::storage::files::put;

const FORMAT: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    format: u32,
    /// The settings through which the nodes were found. Other settings may mean other nodes.
    given: Vec<String>,
    nodes: Vec<(NodeId, SocketAddr)>,
}

/// The file with the addresses that one role dials.
#[derive(Debug)]
pub(crate) struct AddressFile {
    path: PathBuf,
    given: Vec<String>,
}

impl AddressFile {
    /// The file in which the role `from` keeps the addresses of nodes with the role `to`. `None` if
    /// a configured address is a file (`@PATH`), whose content may have changed to exclude a node.
    pub(crate) fn new(root: &Path, from: Role, to: Role, given: &[String]) -> Option<Self> {
        let path = root.join(format!("{from}-{to}s.json"));
        let has_file = given.iter().any(|address| address.starts_with('@'));
        (!has_file).then(|| Self { path, given: given.to_vec() })
    }

    /// The stored addresses, or none if they were stored in another format or for other settings.
    pub(crate) fn read(&self) -> Result<Vec<(NodeId, SocketAddr)>, NodeError> {
        let stored = std::fs::read(&self.path)
            .and_then(|bytes| Ok(serde_json::from_slice::<Stored>(&bytes)?));
        match stored {
            Ok(stored) if stored.format == FORMAT && stored.given == self.given => Ok(stored.nodes),
            Ok(_) => Ok(Vec::new()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(disk(&self.path, "cannot read the file")(error)),
        }
    }

    pub(crate) fn write(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Result<(), NodeError> {
        let nodes = nodes.iter().map(|(&node, &address)| (node, address)).collect();
        let bytes =
            serde_json::to_vec(&Stored { format: FORMAT, given: self.given.clone(), nodes })
                .map_err(|error| disk(&self.path, "cannot write the file")(error.into()))?;
        put(&self.path, &bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_remembered_for_the_same_settings_only() {
        let root = tempfile::tempdir().unwrap();
        let of = |given: &str| {
            AddressFile::new(root.path(), Role::Gate, Role::Manager, &[given.to_owned()])
        };
        let node = (NodeId(7), SocketAddr::from(([127, 0, 0, 2], 7700)));
        let file = root.path().join("gate-managers.json");
        let first = r#"{"format":1,"given":["eu:7700"],"nodes":[["node_0000000000000007","127.0.0.2:7700"]]}"#;
        assert_eq!(of("eu:7700").unwrap().read().unwrap(), []);

        of("eu:7700").unwrap().write(&[node].into()).unwrap();

        assert_eq!(std::fs::read_to_string(&file).unwrap(), first, "format 1 never changes");
        assert_eq!(of("eu:7700").unwrap().read().unwrap(), [node]);
        assert_eq!(of("us:7700").unwrap().read().unwrap(), []);
        assert!(of("@managers").is_none());
        std::fs::write(&file, "{").unwrap();
        assert!(of("eu:7700").unwrap().read().is_err());
    }
}
