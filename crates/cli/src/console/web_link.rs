//! The link to the web UI of a gate on this machine.

use std::io::IsTerminal as _;
use std::net::SocketAddr;

use hyperscale_client::local_token;

/// Returns the link for standard output. On a terminal, it signs the user in with the gate's local
/// token. Any other output may be a log that others read, so it gets no token.
pub(crate) fn web_link(scheme: &str, address: SocketAddr) -> String {
    match local_token(address).filter(|_| std::io::stdout().is_terminal()) {
        // A browser sends no fragment to any server.
        Some(token) => format!("{scheme}://{address}/#token={token}"),
        None => format!("{scheme}://{address}/"),
    }
}
