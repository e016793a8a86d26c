//! The SCP client. For each transfer, it runs the program `scp` on the server.
//!
//! The sender writes a line `CMODE SIZE NAME`, and then the content followed by a zero byte. The
//! receiver writes a zero byte at the start, and after each of these two parts. To report an error,
//! either side writes the byte 1 or 2 and a line of text instead.

use bytes::{Buf as _, Bytes};
use hyperscale_model::posix_shell;
use hyperscale_net::Failure;
use hyperscale_protocol::dialog::{Client, TaskError};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{closed, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{Answer, CountedAs, Files, Keys, PrepareError, Shared, Trace, VuContext};
use russh::client::Msg;
use russh::{Channel, ChannelMsg};
use serde_json::Value;
use url::Url;

use crate::files::ssh::connection::{Connection, failure};
use crate::files::ssh::server::{self, Server, SshStepError};
use crate::files::transfer::task;
use crate::files::transfer::task::{Content, Task, Verb, record_download};

const LINE_BYTES_MAX: usize = 8 << 10;
const ACK: u8 = 0;
const ACK_MESSAGE: &[u8] = &[ACK];
const WARNING: u8 = 1;
const FATAL_ERROR: u8 = 2;

// SCP has no status codes, so a step reports these.
const STATUS_OK: u16 = 0;
const STATUS_REFUSED: u16 = 1;

pub(crate) struct Scp(Connection);

impl Client for Scp {
    const SPEC: Spec = crate::files::ssh::scp::spec::SPEC;
    type Server = Server;
    type Task = Task;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(Server, Option<Task>), PrepareError> {
        match Server::read("scp", keys, files)? {
            (_, Some(Task { verb: Verb::List | Verb::Delete, .. })) => {
                Err(SshStepError::UnsupportedByScp.into())
            }
            (_, Some(Task { path, .. })) if path.ends_with('/') => {
                Err(SshStepError::DirectoryPath.into())
            }
            read => Ok(read),
        }
    }

    fn ping(url: &Url) -> Value {
        server::ping(url)
    }

    fn counts(keys: &Value) -> CountedAs {
        task::counts(keys)
    }

    async fn open(
        shared: &Shared,
        server: &Server,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        let (connection, greeting) = Connection::open(shared, server, vu.network, trace).await?;
        Ok((Self(connection), greeting))
    }

    async fn is_open(&self) -> bool {
        self.0.is_open()
    }

    async fn execute(
        &mut self,
        Task { path, verb }: &Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError> {
        let command = remote_command(path, verb);
        // `true` asks the server to confirm the command, which `start` waits for. `"scp"` only
        // names the program in the error message.
        let channel =
            self.0.start("scp", async |channel| channel.exec(true, command).await).await?;
        // Only the path and the content count as traffic, not the overhead of SSH and SCP.
        answer.trace.sent(path.len());

        let mut remote = RemoteScp {
            channel,
            input: Bytes::new(),
            stderr: Vec::new(),
            exit_status: None,
            has_ended: false,
        };
        let result = match verb {
            Verb::Put(content) => remote.put(path, content, answer.trace).await,
            // `read` has rejected all other verbs.
            _ => remote.get(answer).await,
        };

        // A failure ends the connection. After a refusal it is reused, so it needs the cleanup.
        if let Err(TaskError::Failed(failure)) = result {
            return Err(failure.into());
        }

        // A server allows only a few channels at once, so wait until this one is closed.
        remote.channel.eof().await.map_err(failure)?;
        while remote.fill().await {
            remote.input.clear();
        }

        result?;
        // The transfer was confirmed, so a missing exit status counts as a success.
        match remote.exit_status {
            Some(1..) => Err(remote.exit_failure().into()),
            _ => Ok(STATUS_OK),
        }
    }

    async fn quit(self) -> Result<(), Failure> {
        self.0.quit().await
    }
}

/// The shell command that makes the server receive (`-t`) or send (`-f`) a file.
fn remote_command(path: &str, verb: &Verb) -> String {
    let mode = if matches!(verb, Verb::Put(_)) { "-t" } else { "-f" };
    // The path must not look like an option, and restricted servers do not accept `--`.
    let directory = if path.starts_with('-') { "./" } else { "" };
    format!("scp {mode} {directory}{}", posix_shell::quote(path))
}

/// The running program on the server.
struct RemoteScp {
    channel: Channel<Msg>,
    /// Its output that has been received, but not yet parsed.
    input: Bytes,
    /// The beginning of its standard error.
    stderr: Vec<u8>,
    exit_status: Option<u32>,
    has_ended: bool,
}

impl RemoteScp {
    async fn put(&mut self, path: &str, content: &Content, trace: &Trace) -> Result<(), TaskError> {
        self.expect(ACK).await?;
        let name = path.rsplit('/').next().unwrap_or(path);
        self.send(format!("C0644 {} {name}\n", content.size)).await?;
        self.expect(ACK).await?;

        for chunk in content.chunks() {
            trace.sent(chunk.len());
            self.send(chunk).await?;
        }
        self.send(ACK_MESSAGE).await?;
        self.expect(ACK).await?;

        // The confirmation counts as the first byte of the response.
        trace.received(0);
        Ok(())
    }

    async fn get(&mut self, answer: &mut Answer<'_>) -> Result<(), TaskError> {
        self.send(ACK_MESSAGE).await?;
        self.expect(b'C').await?;
        // The rest of the line has the mode, the size, and the name.
        let line = self.line().await?;
        let size = line.split(' ').nth(1).and_then(|size| size.parse::<u64>().ok());
        let mut remaining = size.ok_or_else(|| wrong_protocol("SCP", line.as_bytes()))?;
        self.send(ACK_MESSAGE).await?;

        while remaining > 0 {
            let bytes = self.take(usize::try_from(remaining).unwrap_or(usize::MAX)).await?;
            record_download(answer, &bytes);
            remaining -= bytes.len() as u64;
        }
        self.expect(ACK).await?;
        Ok(self.send(ACK_MESSAGE).await?)
    }

    async fn send(&self, bytes: impl Into<Bytes>) -> Result<(), Failure> {
        self.channel.data_bytes(bytes).await.map_err(failure)
    }

    async fn expect(&mut self, wanted: u8) -> Result<(), TaskError> {
        match self.take(1).await?.get_u8() {
            found if found == wanted => Ok(()),
            WARNING | FATAL_ERROR => Err(TaskError::Refused(STATUS_REFUSED, self.line().await?)),
            other => Err(wrong_protocol("SCP", &[&[other], &self.input[..]].concat()).into()),
        }
    }

    async fn line(&mut self) -> Result<String, Failure> {
        let mut line = Vec::new();
        while line.len() < LINE_BYTES_MAX {
            match self.take(1).await?.get_u8() {
                b'\n' => return Ok(String::from_utf8_lossy(&line).into_owned()),
                byte => line.push(byte),
            }
        }
        Err(protocol_violation(format!("a line has more than {LINE_BYTES_MAX} bytes")))
    }

    /// Reads between 1 and `bytes_max` bytes.
    async fn take(&mut self, bytes_max: usize) -> Result<Bytes, Failure> {
        if !self.fill().await {
            return Err(self.exit_failure());
        }
        Ok(self.input.split_to(bytes_max.min(self.input.len())))
    }

    /// Waits for input; false if the program has ended.
    async fn fill(&mut self) -> bool {
        while self.input.is_empty() && !self.has_ended {
            match self.channel.wait().await {
                Some(ChannelMsg::Data { data }) => self.input = data,
                Some(ChannelMsg::ExtendedData { data, .. }) => {
                    self.stderr.extend(data.iter().take(LINE_BYTES_MAX - self.stderr.len()));
                }
                Some(ChannelMsg::ExitStatus { exit_status }) => {
                    self.exit_status = Some(exit_status)
                }
                Some(ChannelMsg::Close) | None => self.has_ended = true,
                Some(_) => {}
            }
        }
        !self.input.is_empty()
    }

    fn exit_failure(&self) -> Failure {
        let message = String::from_utf8_lossy(self.stderr.trim_ascii());
        self.exit_status.map_or_else(closed, |status| {
            refused(format!("scp ended with the status {status}: {message}"))
        })
    }
}
