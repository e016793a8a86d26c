//! The cluster that this machine has connected to, as `hyperscale cluster connect` stores it.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use hyperscale_client::{Api, ConnectedCluster};
use hyperscale_model::Format;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::{files, paths};
use serde::{Deserialize, Serialize};

const FORMAT: Format = Format { name: "the connection", version: 1 };

/// Everything that a client needs to reach a cluster's gates.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Connection {
    format: u32,
    /// Addresses that the user has given and the gates do not know of, as behind NAT.
    aliases: Vec<String>,
    /// The addresses that a gate has last reported.
    gates: Vec<String>,
    /// The certificate of the cluster's CA, in PEM.
    ca: String,
    token: String,
}

/// The file of the connection; `None` if the user has no home directory.
pub(crate) fn default_path() -> Option<PathBuf> {
    Some(paths::state_directory()?.join("hyperscale").join("connection.json"))
}

impl Connection {
    pub(crate) const fn new(
        aliases: Vec<String>,
        gates: Vec<String>,
        ca: String,
        token: String,
    ) -> Self {
        Self { format: FORMAT.version, aliases, gates, ca, token }
    }

    /// Returns `None` if this machine has not connected to a cluster.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, Failure> {
        let unusable = |why: String| {
            Failure::invalid(format!(
                "cannot use {}: {why}; run `hyperscale cluster connect` again, or `hyperscale cluster \
                 disconnect`",
                path.display()
            ))
        };

        let text = match files::open_input(path).and_then(hyperscale_charset::read_from) {
            Ok(text) => text,
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                return Ok(None);
            }
            Err(error) => return Err(unusable(error.to_string())),
        };
        // The decoder's message could quote the token.
        let connection: Self = serde_json::from_str(&text)
            .map_err(|error| unusable(format!("line {} is invalid", error.line())))?;
        FORMAT.check(connection.format, None).map_err(|error| unusable(error.to_string()))?;
        Ok(Some(connection))
    }

    /// Replaces the file, which only its owner can read.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let write = || -> io::Result<()> {
            std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
            let temporary = path.with_extension(format!("{}.part", std::process::id()));
            let mut file = files::create_private(&temporary)?;
            file.write_all(&serde_json::to_vec_pretty(self)?)?;
            file.sync_all()?;
            files::rename(&temporary, path)
        };
        write().map_err(|error| {
            Failure::caused(Exit::Io, &format!("cannot write {}", path.display()), &error)
        })
    }

    /// A client for the gates. It keeps the addresses in the file at `path` current. A `token`
    /// replaces the stored one.
    pub(crate) fn api(self, path: Option<PathBuf>, token: Option<String>) -> Api {
        let addresses =
            self.aliases.iter().chain(&self.gates).map(|gate| format!("https://{gate}"));
        let api = Api::new(addresses.collect(), Some(token.unwrap_or_else(|| self.token.clone())));
        api.connected_to(Arc::new(OpenConnection {
            path,
            ca: self.ca,
            gates: Mutex::new(self.gates),
        }))
    }
}

#[derive(Debug)]
struct OpenConnection {
    path: Option<PathBuf>,
    ca: String,
    gates: Mutex<Vec<String>>,
}

impl OpenConnection {
    /// The user may have connected to another cluster since this command has started.
    fn store_gates(&self, path: &Path, gates: Vec<String>) -> Result<(), Failure> {
        match Connection::read(path)?.filter(|stored| stored.ca == self.ca) {
            Some(stored) => Connection { gates, ..stored }.write(path),
            None => Ok(()),
        }
    }
}

impl ConnectedCluster for OpenConnection {
    fn ca(&self) -> &str {
        &self.ca
    }

    fn on_gates(&self, addresses: &[&str]) {
        let mut gates = self.gates.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(path) = self.path.as_deref().filter(|_| *gates != addresses) else { return };

        *gates = addresses.iter().map(ToString::to_string).collect();
        if let Err(error) = self.store_gates(path, gates.clone()) {
            tracing::warn!(%error, "new addresses of the gates not stored");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_of_format_1_opens() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/connection-1.json");

        let connection = Connection::read(&path).unwrap().unwrap();

        let (aliases, gates) = (vec!["gate.example:7700".into()], vec!["10.0.0.5:7700".into()]);
        assert!(connection == Connection::new(aliases, gates, "the CA".into(), "the token".into()));
    }
}
