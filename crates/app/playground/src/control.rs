//! The control socket in a playground's directory: one line of JSON as the request, and one as the
//! response.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

use crate::state::{PlaygroundState, state_file};
use crate::{Error, Kind, cannot};

/// Clients send their request immediately; killing or starting a node takes a moment.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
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

/// A description of the action with the new state, or an error message.
type ControlResponse = Result<(String, PlaygroundState), String>;

fn socket(directory: &Path) -> PathBuf {
    directory.join("control")
}

/// The server end of the control socket.
#[derive(Debug)]
pub struct Control(mpsc::Receiver<(ControlRequest, Responder)>);

impl Control {
    /// Listens in the directory of a playground.
    pub fn listen(directory: &Path) -> Result<Self, Error> {
        let path = socket(directory);
        let listener = UnixListener::bind(&path).map_err(|error| cannot(&path, error))?;
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        tokio::spawn(accept(listener, sender));
        Ok(Self(requests))
    }

    /// The next request. Cancel-safe.
    pub async fn next(&mut self) -> Option<(ControlRequest, Responder)> {
        self.0.recv().await
    }
}

async fn accept(listener: UnixListener, requests: mpsc::Sender<(ControlRequest, Responder)>) {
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
pub struct Responder(BufReader<UnixStream>);

impl Responder {
    /// Sends the response, and closes the connection.
    pub async fn send(mut self, response: ControlResponse) {
        let sent = match serde_json::to_string(&response) {
            Ok(text) => self.0.write_all(format!("{text}\n").as_bytes()).await,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = sent {
            tracing::debug!(%error, "client disconnected before the response");
        }
    }
}

/// Sends a request to the playground in a directory.
pub async fn ask(
    directory: &Path,
    request: &ControlRequest,
) -> Result<(String, PlaygroundState), Error> {
    let not_running = |error: std::io::Error| {
        let what = format!(
            "no playground runs in {}; `hyperscale playground` starts one, --dir chooses its directory",
            directory.display()
        );
        Error::caused(Kind::Unreachable, &what, error)
    };
    let stream = UnixStream::connect(socket(directory)).await.map_err(not_running)?;
    let mut stream = BufReader::new(stream);
    let exchange = async {
        let text = serde_json::to_string(request)?;
        stream.write_all(format!("{text}\n").as_bytes()).await?;
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        Ok::<ControlResponse, std::io::Error>(serde_json::from_str(&line)?)
    };
    match tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await {
        Ok(Ok(Ok(response))) => Ok(response),
        Ok(Ok(Err(why))) => Err(Error::new(Kind::Invalid, why)),
        Ok(Err(error)) => Err(Error::caused(Kind::Unreachable, "the playground has ended", error)),
        Err(_late) => Err(Error::new(Kind::Unreachable, "the playground does not respond")),
    }
}

/// Whether a playground runs in a directory.
pub(super) async fn is_running(directory: &Path) -> bool {
    UnixStream::connect(socket(directory)).await.is_ok()
}

/// Removes the control socket and the state file.
pub fn forget(directory: &Path) {
    for path in [socket(directory), state_file(directory)] {
        if let Err(error) = std::fs::remove_file(&path) {
            tracing::warn!(%error, path = %path.display(), "a file is left behind");
        }
    }
}
