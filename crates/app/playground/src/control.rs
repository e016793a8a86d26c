//! The control socket in a playground's directory: one line of JSON as the request, and one as the
//! response.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_system::local_socket::{AsyncLocalListener, AsyncLocalStream};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc;

use crate::state::{PlaygroundState, state_file};
use crate::{Error, ErrorKind, path_error};

/// Clients send their request as soon as they have connected.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A response takes longer if the playground must kill or start a node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of queued requests.
const REQUESTS_MAX: usize = 16;

/// A request to a playground.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "wish", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the subcommands of the same names say it")]
pub enum ControlRequest {
    List,
    Kill { name: String },
    Freeze { name: String },
    Thaw { name: String },
    Restart { name: String },
    Cut { names: Vec<String> },
    Slow { name: String, delay: Duration },
    Lose { name: String, loss: u8 },
    Heal,
}

/// The reason why a playground cannot execute a request.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ControlError {
    #[error("unknown node `{name}`; expected one of {}", known.join(", "))]
    UnknownNode { name: String, known: Vec<String> },
    #[error("{name} is not running; `playground restart {name}` starts it")]
    NotRunning { name: String },
    #[error("{} have no connection to each other", names.join(" and "))]
    NotConnected { names: Vec<String> },
    /// A node cannot be suspended or resumed.
    #[error(transparent)]
    Signal(std::io::Error),
    /// A node cannot be started, or the state file cannot be written.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// A response, as it is sent over the socket.
#[derive(Serialize, Deserialize)]
enum ControlResponse {
    /// A description of the action, and the state after it.
    #[serde(rename = "Ok")]
    Executed(String, PlaygroundState),
    /// The message of a [`ControlError`].
    #[serde(rename = "Err")]
    Rejected(String),
}

fn socket_path(directory: &Path) -> PathBuf {
    directory.join("control")
}

/// The server end of the control socket.
#[derive(Debug)]
pub struct ControlServer(mpsc::Receiver<(ControlRequest, Responder)>);

impl ControlServer {
    /// Listens in the directory of a playground.
    pub fn listen(directory: &Path) -> Result<Self, Error> {
        let path = socket_path(directory);
        let listener = AsyncLocalListener::bind(&path).map_err(|error| path_error(&path, error))?;
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        tokio::spawn(accept(listener, sender));
        Ok(Self(requests))
    }

    /// The next request. Cancel-safe.
    pub async fn next(&mut self) -> Option<(ControlRequest, Responder)> {
        self.0.recv().await
    }
}

/// Reads one request from each connection, and queues it.
async fn accept(listener: AsyncLocalListener, requests: mpsc::Sender<(ControlRequest, Responder)>) {
    loop {
        let (stream, _) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "accepting a connection failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };

        let requests = requests.clone();
        tokio::spawn(async move {
            let mut stream = BufReader::new(stream);
            let mut line = String::new();
            let read = tokio::time::timeout(REQUEST_TIMEOUT, stream.read_line(&mut line)).await;
            // An invalid or missing request gets no response.
            if let (Ok(Ok(_)), Ok(request)) = (read, serde_json::from_str(&line)) {
                let sent = requests.send((request, Responder(stream))).await;
                debug_assert!(sent.is_ok() || requests.is_closed(), "the playground is ending");
            }
        });
    }
}

/// The connection of a client that waits for a response.
#[derive(Debug)]
pub struct Responder(BufReader<AsyncLocalStream>);

impl Responder {
    /// Sends the response, and closes the connection.
    pub async fn send(mut self, outcome: Result<(String, PlaygroundState), ControlError>) {
        let response = match outcome {
            Ok((description, state)) => ControlResponse::Executed(description, state),
            Err(error) => ControlResponse::Rejected(message_with_causes(&error)),
        };

        let sent = match serde_json::to_string(&response) {
            Ok(text) => self.0.write_all(format!("{text}\n").as_bytes()).await,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = sent {
            tracing::debug!(%error, "client disconnected before the response");
        }
    }
}

/// The client gets only a string, so that string must include the causes of the error.
fn message_with_causes(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", message_with_causes(cause)),
        None => error.to_string(),
    }
}

/// Sends a request to the playground in a directory. Returns a description of the action, and the
/// state after it.
pub async fn send_request(
    directory: &Path,
    request: &ControlRequest,
) -> Result<(String, PlaygroundState), Error> {
    let not_running = |error: std::io::Error| {
        let message = format!(
            "no playground runs in {}; `hyperscale playground` starts one, --dir chooses its directory",
            directory.display()
        );
        Error::caused(ErrorKind::Unreachable, &message, error)
    };
    let stream = AsyncLocalStream::connect(socket_path(directory)).await.map_err(not_running)?;

    match tokio::time::timeout(RESPONSE_TIMEOUT, exchange(stream, request)).await {
        Ok(Ok(ControlResponse::Executed(description, state))) => Ok((description, state)),
        Ok(Ok(ControlResponse::Rejected(message))) => Err(Error::new(ErrorKind::Invalid, message)),
        Ok(Err(error)) => {
            Err(Error::caused(ErrorKind::Unreachable, "the playground has ended", error))
        }
        Err(_late) => Err(Error::new(ErrorKind::Unreachable, "the playground does not respond")),
    }
}

async fn exchange(
    mut stream: AsyncLocalStream,
    request: &ControlRequest,
) -> std::io::Result<ControlResponse> {
    let text = serde_json::to_string(request)?;
    stream.write_all(format!("{text}\n").as_bytes()).await?;

    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

/// Whether a playground runs in a directory.
pub(super) async fn is_running(directory: &Path) -> bool {
    AsyncLocalStream::connect(socket_path(directory)).await.is_ok()
}

/// Removes the control socket and the state file.
pub fn remove_runtime_files(directory: &Path) {
    for path in [socket_path(directory), state_file(directory)] {
        if let Err(error) = std::fs::remove_file(&path) {
            tracing::warn!(%error, path = %path.display(), "a file is left behind");
        }
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_rejection_includes_its_cause() {
        let (server, client) = AsyncLocalStream::pair().unwrap();
        let error =
            Error::caused(ErrorKind::Io, "cannot start gate", std::io::Error::other("no file"));

        Responder(BufReader::new(server)).send(Err(error.into())).await;

        let mut response = String::new();
        BufReader::new(client).read_line(&mut response).await.unwrap();
        assert_eq!(response.trim_end(), r#"{"Err":"cannot start gate: no file"}"#);
    }
}
