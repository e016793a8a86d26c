//! The token that a node creates for an address if its operator has defined none.
//!
//! Each start has a new token. A file that a killed node leaves behind is therefore worthless to
//! the program that listens on the address next.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use hyperscale_client::local_token_path;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::local::random_secret;
use hyperscale_system::files::{OutputFile, Readers, create_private_directory};

use crate::console::print::say;

/// A token in a private file, which is removed when this value is dropped.
pub(super) struct LocalToken {
    pub(super) secret: String,
    pub(super) path: PathBuf,
}

impl LocalToken {
    /// Creates the token for an address that this process has bound. A service may have no home
    /// directory to write to, and then uses its `data_dir`.
    pub(super) fn create(address: SocketAddr, data_dir: Option<&Path>) -> Result<Self, Failure> {
        let secret = random_secret()?;
        let usual = local_token_path(address).ok_or_else(|| io::Error::other("HOME is not set"));
        let error = match usual.and_then(|path| write(&path, &secret).map(|()| path)) {
            Ok(path) => return Ok(Self { secret, path }),
            Err(error) => error,
        };

        let problem =
            format!("cannot write the token for {address} to the home directory: {error}");
        let Some(data_dir) = data_dir else {
            let advice = "set XDG_STATE_HOME to a writable directory, or define HYPERSCALE_TOKENS";
            return Err(Failure::new(Exit::Io, format!("{problem}; {advice}")));
        };
        let path = data_dir.join(format!("token-{}", address.port()));
        write(&path, &secret).map_err(|error| Failure::cannot_write(&path, &error))?;
        say(&format!(
            "warning: {problem}; for your commands, set HYPERSCALE_TOKEN to the content of {}",
            path.display()
        ));
        Ok(Self { secret, path })
    }
}

impl Drop for LocalToken {
    fn drop(&mut self) {
        // The next node at this address may have written its own token already.
        if std::fs::read_to_string(&self.path).is_ok_and(|text| text.trim() == self.secret) {
            remove(&self.path);
        }
    }
}

/// Removes the token that an earlier node has left for an address, so that commands do not send it.
pub(super) fn remove_stale(address: SocketAddr) {
    if let Some(path) = local_token_path(address).filter(|path| path.exists()) {
        remove(&path);
    }
}

fn write(path: &Path, secret: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_private_directory)?;
    let line = format!("{secret}\n");
    OutputFile::claim(path, "the token")?.replace(line.as_bytes(), Readers::OnlyOwner)
}

fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove the local token");
    }
}
