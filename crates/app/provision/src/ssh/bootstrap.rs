//! The client's side of `bootstrap.sh`, which turns a remote shell into a supervisor.
//!
//! | The host prints | The client sends |
//! |---|---|
//! | | the script |
//! | `system Linux x86_64` | the checksum and the size of the binary for that system |
//! | `upload`, unless the binary is cached | the binary |
//! | `ready VERSION`, from the supervisor | the frames of the tunnel |

use std::io::Read as _;
use std::time::Duration;

use hyperscale_system::pipe::{Receiver, Sender};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::failure::SessionError;
use super::lines::{Lines, TEXT_BYTES_MAX};
use super::protocol::{MARKER, VERSION};
use crate::{Binary, System, Upload};

const SCRIPT: &str = include_str!("bootstrap.sh");
/// Maximum time for one step, such as the login, or the checksum on a slow disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;

/// A shell on a host, until it becomes the supervisor.
pub(super) struct Bootstrap {
    input: Sender,
    output: Lines<Receiver>,
}

impl Bootstrap {
    pub(super) fn new(input: Sender, output: Receiver) -> Self {
        Self { input, output: Lines::new(output, TEXT_BYTES_MAX) }
    }

    /// Starts the script, and returns the host's system.
    pub(super) async fn read_system(&mut self) -> Result<System, SessionError> {
        self.send(SCRIPT.as_bytes()).await?;
        let message = self.next_message().await?;
        let system = message.strip_prefix("system ").and_then(System::from_uname);
        system.ok_or(SessionError::Unexpected(message))
    }

    /// Starts the supervisor. `begin_upload` is called if the host needs a copy of the binary.
    pub(super) async fn start_supervisor(
        &mut self,
        binary: &Binary,
        begin_upload: impl FnOnce() -> Upload,
    ) -> Result<(), SessionError> {
        let description = format!("{} {}\n", binary.sha256(), binary.size());
        self.send(description.as_bytes()).await?;

        let mut message = self.next_message().await?;
        if message == "upload" {
            let mut upload = begin_upload();
            self.send_binary(binary, &mut upload).await?;
            message = self.next_message().await?;
            upload.finish();
        }

        match message.strip_prefix("ready ") {
            Some(VERSION) => Ok(()),
            Some(_) => Err(SessionError::OtherRelease),
            None => Err(SessionError::Unexpected(message)),
        }
    }

    /// Returns the supervisor's output and input.
    pub(super) fn into_pipes(self) -> (BufReader<Receiver>, Sender) {
        (self.output.into_reader(), self.input)
    }

    async fn send_binary(
        &mut self,
        binary: &Binary,
        upload: &mut Upload,
    ) -> Result<(), SessionError> {
        let mut file = binary.reader().take(binary.size());
        let mut buffer = vec![0; UPLOAD_CHUNK_BYTES];
        loop {
            let length = file.read(&mut buffer).map_err(SessionError::ReadBinary)?;
            if length == 0 {
                return Ok(());
            }
            self.send(&buffer[..length]).await?;
            upload.advance(length as u64);
        }
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), SessionError> {
        let written = timeout(STEP_TIMEOUT, self.input.write_all(bytes)).await;
        Ok(written.map_err(|_late| SessionError::Timeout(STEP_TIMEOUT))??)
    }

    async fn next_message(&mut self) -> Result<String, SessionError> {
        let message = timeout(STEP_TIMEOUT, self.skip_to_message()).await;
        message.map_err(|_late| SessionError::Timeout(STEP_TIMEOUT))?
    }

    /// Skips what the login shell prints. If the session ends, its last line may have the reason,
    /// as in "Please login as the user ubuntu".
    async fn skip_to_message(&mut self) -> Result<String, SessionError> {
        let mut last_output = String::new();
        while let Some(line) = self.output.next_line().await? {
            if let Some(message) = line.strip_prefix(MARKER) {
                return Ok(message.to_owned());
            }
            if !line.is_empty() {
                last_output = line;
            }
        }
        Err(SessionError::Closed { last_output })
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests;
