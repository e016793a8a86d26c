//! The messages on the control stream of a tunnel, as lines of JSON. The client first sends
//! [`WorkerSettings`], and then [`Request`]s. The supervisor sends [`Event`]s.

use std::collections::BTreeMap;
use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::lines::Lines;

/// The version of these messages and of the tunnel. With `--binary`, a host can run another release
/// than the client, which then refuses another version.
pub(super) const VERSION: &str = "1";
/// Before the tunnel begins, this prefix tells our lines from those that startup files print.
pub(super) const MARKER: &str = "hyperscale-ssh: ";

/// Describes the worker of a host. It has keys, so it does not implement `Debug`.
#[derive(Serialize, Deserialize)]
pub(super) struct WorkerSettings {
    pub(super) name: String,
    pub(super) datacenter: String,
    pub(super) cores: Option<u32>,
    pub(super) needs_python: bool,
    pub(super) python: Option<String>,
    /// The files of `--certs`, by name.
    pub(super) certificates: BTreeMap<String, String>,
    pub(super) transcript_key: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Runs a `hyperscale` command. The input is in Base64.
    Execute { command: String, input: String },
    /// Lets the worker flush its outputs and exit.
    Stop,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Event {
    /// The first worker of the session is dialing its manager.
    Started,
    /// The worker has exited, and another one starts.
    Restarting { status: String },
    /// The response to [`Request::Execute`].
    Executed { code: i32, output: String },
    /// The response to [`Request::Stop`].
    Stopped,
}

pub(super) async fn send(
    writer: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let line = serde_json::to_string(message)? + "\n";
    writer.write_all(line.as_bytes()).await
}

/// Reads the next message. Cancelling the call loses no data.
pub(super) async fn receive<T: DeserializeOwned>(
    lines: &mut Lines<impl AsyncRead + Unpin>,
) -> io::Result<T> {
    let line = lines.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(serde_json::from_str(&line)?)
}
