//! The certificates and keys of one run. The authority's key is deleted before any node starts.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::Role;

use crate::{Error, NodeKind};

/// The default of `--cluster`. Separate authorities isolate runs from each other.
const CLUSTER: &str = "hyperscale";
/// Longer than any test.
const VALID: Duration = Duration::from_secs(2 * 365 * 24 * 3_600);

/// The credentials with which the nodes and the client of a run authenticate.
pub struct Keys {
    /// Random ID that distinguishes the objects of this run.
    pub(crate) run: String,
    /// Admin token for the gate's API.
    pub token: String,
    /// Encryption key for [`crate::transcript`].
    pub(crate) transcript: [u8; 32],
    /// The certificate directories, by datacenter index and kind of node.
    directories: BTreeMap<(usize, NodeKind), BTreeMap<String, String>>,
}

impl Keys {
    /// Generates the keys for these datacenters. The gate is in the first one.
    pub fn new(datacenters: &[String]) -> Result<Self, Error> {
        Self::make(datacenters).map_err(|error| Error::Keys(error.to_string()))
    }

    fn make(datacenters: &[String]) -> Result<Self, Box<dyn std::error::Error>> {
        let root = tempfile::tempdir()?;
        let authority = root.path().join("ca");
        make_authority(&authority, CLUSTER)?;
        let mut directories = BTreeMap::new();
        for (index, datacenter) in datacenters.iter().enumerate() {
            for kind in [NodeKind::control(index), NodeKind::Worker] {
                let roles: &[Role] = match kind {
                    NodeKind::Gate => &[Role::Gate, Role::Manager],
                    NodeKind::Manager => &[Role::Manager],
                    NodeKind::Worker => &[Role::Worker],
                };
                let directory = root.path().join(format!("{index}-{kind:?}"));
                make_node(&authority, &directory, CLUSTER, datacenter, roles, VALID)?;
                let mut files = BTreeMap::new();
                for entry in std::fs::read_dir(directory)? {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    files.insert(name, std::fs::read_to_string(entry.path())?);
                }
                directories.insert((index, kind), files);
            }
        }
        let (mut token, mut transcript) = ([0; 24], [0; 32]);
        getrandom::fill(&mut token)?;
        getrandom::fill(&mut transcript)?;
        let run = format!("{:010x}", getrandom::u64()? >> 24);
        Ok(Self { run, token: URL_SAFE_NO_PAD.encode(token), transcript, directories })
    }

    /// The files of a node's `--certs`, by name.
    pub(crate) fn files(&self, index: usize, kind: NodeKind) -> BTreeMap<String, String> {
        self.directories.get(&(index, kind)).cloned().unwrap_or_default()
    }
}
