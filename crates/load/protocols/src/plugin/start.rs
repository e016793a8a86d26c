//! Starts the program of a plug-in, and reads its greeting.

use std::io;
use std::process::Command;
use std::rc::Rc;

use bytes::Bytes;
use hyperscale_model::BlobHash;
use hyperscale_protocol::process::{HandshakeError, Process, line_excerpt, spawn};
use serde::Deserialize;
use serde_json::Value;

/// The version of the plug-in protocol. A later version only adds features, and only for programs
/// that ask for it.
const VERSION: u64 = 1;

/// The name, the hash, and the content of a file.
pub(super) type PluginFile = (String, BlobHash, Bytes);

/// Starts the first file as a program, with the other files beside it. All calls that wait for the
/// program share the error.
pub(super) async fn start(files: Vec<PluginFile>) -> Result<Process<Greeting>, Rc<StartError>> {
    let name = files.first().map_or("", |(name, ..)| name);
    let contents = files.iter().map(|(name, _, bytes)| (&**name, &**bytes));
    let spawned = spawn(contents, |program| {
        let mut command = Command::new(program);
        command.env("HYPERSCALE_PLUGIN_PROTOCOL", VERSION.to_string());
        command
    });
    let spawned = spawned.map_err(|cause| match cause.kind() {
        io::ErrorKind::Unsupported => StartError::Unsupported(cause),
        _ => StartError::Spawn { name: name.to_owned(), cause },
    })?;

    let process = Process::handshake(name, spawned, |line, _| Greeting::read(name, line)).await;
    process.map_err(|error| Rc::new(StartError::Handshake(error)))
}

/// The first line that a program writes.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Greeting {
    /// The keys that calls may have. `None` allows any key.
    pub(super) keys: Option<Vec<String>>,
}

impl Greeting {
    fn read(name: &str, line: &[u8]) -> Result<Self, GreetingError> {
        let malformed =
            |_syntax| GreetingError::Malformed { name: name.to_owned(), line: line_excerpt(line) };
        let greeting: Value = serde_json::from_slice(line).map_err(malformed)?;

        // The version is checked first, because a later version may give the rest another shape.
        match greeting.get("needs_protocol").map_or(Some(1), Value::as_u64) {
            Some(1..=VERSION) => serde_json::from_value(greeting).map_err(malformed),
            Some(0) | None => Err(GreetingError::InvalidVersion {
                name: name.to_owned(),
                line: line_excerpt(line),
            }),
            Some(needed) => Err(GreetingError::NewerVersion { name: name.to_owned(), needed }),
        }
    }
}

/// A program did not become ready for calls.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error(
        "`{name}` cannot be started: {cause}; a script begins with a line such as \
         `#!/usr/bin/env python3`"
    )]
    Spawn { name: String, cause: io::Error },
    /// This system runs no plug-ins, so advice about the program would mislead.
    #[error(transparent)]
    Unsupported(io::Error),
    #[error(transparent)]
    Handshake(HandshakeError<GreetingError>),
}

/// The first line of a program is not acceptable.
#[derive(Debug, thiserror::Error)]
pub(super) enum GreetingError {
    #[error(
        "`{name}` must first write a line such as `{{\"keys\":[\"say\"]}}`, and wrote `{line}`"
    )]
    Malformed { name: String, line: String },
    #[error(
        "`{name}` wrote an invalid `needs_protocol`: expected a positive integer, as in \
         `{{\"needs_protocol\":1}}`, and got `{line}`"
    )]
    InvalidVersion { name: String, line: String },
    #[error(
        "`{name}` needs version {needed} of the plug-in protocol, but this Hyperscale has \
         version {VERSION}; upgrade Hyperscale where the test runs"
    )]
    NewerVersion { name: String, needed: u64 },
}
