//! The certificates and keys of one run. The CA's key is deleted before any node starts.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyperscale_certs::{CURRENT_GOSSIP_KEY, make_authority, make_node};
use hyperscale_model::Role;
use hyperscale_system::files::private_temp_directory;
use tempfile::TempDir;

use crate::{Error, NodeKind};

/// The default of `--cluster`. Each run has its own CA, which isolates it from other runs.
const CLUSTER: &str = "hyperscale";
/// How long the certificates are valid: longer than any test runs.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(2 * 365 * 24 * 3_600);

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
        Self::generate(datacenters).map_err(|error| Error::Keys(error.to_string()))
    }

    fn generate(datacenters: &[String]) -> Result<Self, Box<dyn std::error::Error>> {
        // `make_authority` and `make_node` write files: certificates, and the cluster's shared
        // keys. Only the nodes' files are read back, so the CA's key is deleted with `root`.
        let root = tempfile::tempdir()?;
        let authority = root.path().join("ca");
        make_authority(&authority, CLUSTER)?;

        let mut directories = BTreeMap::new();
        for (index, datacenter) in datacenters.iter().enumerate() {
            // Each datacenter has one control node, which is its manager and, in the first
            // datacenter, also the gate. The workers of a datacenter share one certificate.
            for kind in [NodeKind::control(index), NodeKind::Worker] {
                let roles: &[Role] = match kind {
                    NodeKind::Gate => &[Role::Gate, Role::Manager],
                    NodeKind::Manager => &[Role::Manager],
                    NodeKind::Worker => &[Role::Worker],
                };
                let directory = root.path().join(format!("{index}-{kind:?}"));
                make_node(
                    &authority,
                    &directory,
                    CLUSTER,
                    datacenter,
                    roles,
                    CERTIFICATE_LIFETIME,
                )?;
                directories.insert((index, kind), read_files(&directory)?);
            }
        }

        let mut token = [0; 24];
        getrandom::fill(&mut token)?;
        // Workers pass the result of `setup()` to the client on their standard output, which
        // platforms store. That result often has credentials, so they encrypt it with this key.
        let mut transcript = [0; 32];
        getrandom::fill(&mut transcript)?;
        // Forty random bits make ten hexadecimal digits.
        let run = format!("{:010x}", getrandom::u64()? >> 24);

        Ok(Self { run, token: URL_SAFE_NO_PAD.encode(token), transcript, directories })
    }

    /// The files of a node's `--certs`, by name.
    pub(crate) fn files(&self, index: usize, kind: NodeKind) -> BTreeMap<String, String> {
        self.directories.get(&(index, kind)).cloned().unwrap_or_default()
    }

    /// The same files for a node whose links are tunneled. Datagrams cannot pass the tunnel, and a
    /// node without the gossip key sends and expects none.
    pub(crate) fn files_without_gossip(
        &self,
        index: usize,
        kind: NodeKind,
    ) -> BTreeMap<String, String> {
        let mut files = self.files(index, kind);
        files.remove(CURRENT_GOSSIP_KEY);
        files
    }

    /// Writes the `--certs` directory for the control node of a datacenter of SSH hosts.
    pub fn write_control_certificates(&self, index: usize) -> Result<TempDir, Error> {
        let files = self.files_without_gossip(index, NodeKind::control(index));
        write_private_files(&files).map_err(|error| Error::Keys(error.to_string()))
    }
}

fn write_private_files(files: &BTreeMap<String, String>) -> io::Result<TempDir> {
    let directory = private_temp_directory(".tmp")?;
    for (name, content) in files {
        std::fs::write(directory.path().join(name), content)?;
    }
    Ok(directory)
}

/// Returns the contents of the files in a directory, by file name.
fn read_files(directory: &Path) -> io::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.insert(name, std::fs::read_to_string(entry.path())?);
    }
    Ok(files)
}
