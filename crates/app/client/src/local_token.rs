//! Finds the token that a gate of this machine and user has written for its address.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;

use hyperscale_system::paths::state_directory;

/// The file with the token of the server at `address`. `None` for an address beyond the loopback,
/// which has no such token, and for a user without a home directory.
#[must_use]
pub fn local_token_path(address: SocketAddr) -> Option<PathBuf> {
    let ip = Some(address.ip().to_canonical()).filter(|ip| ip.is_loopback())?;
    // Windows allows no colons in a name.
    let name = format!("{}-{}", ip.to_string().replace(':', "_"), address.port());
    Some(state_directory()?.join("hyperscale").join("tokens").join(name))
}

/// The current token of the server at `address`, if it has written one.
#[must_use]
pub fn local_token(address: SocketAddr) -> Option<String> {
    let path = local_token_path(address)?;
    match std::fs::read_to_string(&path) {
        Ok(token) => Some(token.trim().to_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            None
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the local token");
            None
        }
    }
}
