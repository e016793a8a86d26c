//! The tokens that the nodes of a test have written for its commands.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The directories with tokens, of all worlds so far.
static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(super) fn register_state_directory(state: &Path) {
    DIRECTORIES.lock().unwrap().push(state.join("hyperscale/tokens"));
}

/// The token of the node at `address`, if it has created one. A killed node of another test may
/// have had the same address, so the newest file counts.
pub fn local_token(address: &str) -> Option<String> {
    let (ip, port) = address.rsplit_once(':')?;
    let name = format!("{}-{port}", ip.trim_matches(['[', ']']).replace(':', "_"));

    let directories = DIRECTORIES.lock().unwrap();
    let files = directories.iter().map(|directory| directory.join(&name));
    let dated = files.filter_map(|file| Some((file.metadata().ok()?.modified().ok()?, file)));
    let (_, newest) = dated.max()?;
    Some(std::fs::read_to_string(newest).ok()?.trim().to_owned())
}

/// The line of a raw HTTP request that carries the [`local_token`]; empty if there is none.
pub fn authorization_line(address: &str) -> String {
    local_token(address).map_or(String::new(), |token| format!("authorization: Bearer {token}\r\n"))
}
