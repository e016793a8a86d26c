//! Transfers with the program `scp` of the server.

use bytes::{Buf as _, Bytes};
use hyperscale_net::Failure;
use hyperscale_protocol::dialog::{Client, TaskError};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{broken, closed, foreign, refused};
use hyperscale_protocol::{Answer, Counts, Files, Keys, PrepareError, Shared, Trace, VuContext};
use russh::client::Msg;
use russh::{Channel, ChannelMsg};
use serde_json::Value;
use url::Url;

use crate::files::ssh::connection;
use crate::files::ssh::connection::{Connection, Server, failure};
use crate::files::transfer::task;
use crate::files::transfer::task::{Content, Task, Verb, download};

const LINE_BYTES_MAX: usize = 8 << 10;
const READY: &[u8] = &[0];

pub(crate) struct Scp(Connection);

impl Client for Scp {
    const SPEC: Spec = crate::files::ssh::scp::spec::SPEC;
    type Server = Server;
    type Task = Task;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(Server, Option<Task>), PrepareError> {
        match Server::read("scp", keys, files)? {
            (_, Some(Task { verb: Verb::List | Verb::Delete, .. })) => {
                Err("SCP can neither list nor delete; use `sftp`".into())
            }
            (_, Some(Task { path, .. })) if path.ends_with('/') => {
                Err("the path must name a file".into())
            }
            read => Ok(read),
        }
    }

    fn ping(url: &Url) -> Value {
        connection::ping(url)
    }

    fn counts(keys: &Value) -> Counts {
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
        let mode = if matches!(verb, Verb::Put(_)) { "-t" } else { "-f" };
        // Restricted servers do not accept `--`.
        let directory = if path.starts_with('-') { "./" } else { "" };
        let command = format!("scp {mode} '{directory}{}'", path.replace('\'', r"'\''"));
        let channel =
            self.0.start("scp", async |channel| channel.exec(true, command).await).await?;
        answer.trace.sent(path.len());
        let mut remote = Remote {
            channel,
            input: Bytes::new(),
            errors: Vec::new(),
            status: None,
            has_ended: false,
        };
        let done = match verb {
            Verb::Put(content) => remote.put(path, content, answer.trace).await,
            _ => remote.get(answer).await,
        };
        if let Err(TaskError::Failed(failure)) = done {
            return Err(failure.into());
        }
        // A server allows only a few channels at once, so wait until this one is closed.
        remote.channel.eof().await.map_err(failure)?;
        while remote.fill().await {
            remote.input.clear();
        }
        done?;
        match remote.status {
            Some(1..) => Err(remote.ended().into()),
            _ => Ok(0),
        }
    }

    async fn quit(self) -> Result<(), Failure> {
        self.0.quit().await
    }
}

/// The program on the server.
struct Remote {
    channel: Channel<Msg>,
    input: Bytes,
    /// The beginning of its standard error.
    errors: Vec<u8>,
    status: Option<u32>,
    has_ended: bool,
}

impl Remote {
    async fn put(&mut self, path: &str, content: &Content, trace: &Trace) -> Result<(), TaskError> {
        self.expect(0).await?;
        let name = path.rsplit('/').next().unwrap_or(path);
        self.send(format!("C0644 {} {name}\n", content.size)).await?;
        self.expect(0).await?;
        for chunk in content.chunks() {
            trace.sent(chunk.len());
            self.send(chunk).await?;
        }
        self.send(READY).await?;
        self.expect(0).await?;
        trace.received(0);
        Ok(())
    }

    async fn get(&mut self, answer: &mut Answer<'_>) -> Result<(), TaskError> {
        self.send(READY).await?;
        self.expect(b'C').await?;
        // The mode, the size, and the name.
        let line = self.line().await?;
        let size = line.split(' ').nth(1).and_then(|size| size.parse::<u64>().ok());
        let mut left = size.ok_or_else(|| foreign("SCP", line.as_bytes()))?;
        self.send(READY).await?;
        while left > 0 {
            let bytes = self.take(usize::try_from(left).unwrap_or(usize::MAX)).await?;
            download(answer, &bytes);
            left -= bytes.len() as u64;
        }
        self.expect(0).await?;
        Ok(self.send(READY).await?)
    }

    async fn send(&self, bytes: impl Into<Bytes>) -> Result<(), Failure> {
        self.channel.data_bytes(bytes).await.map_err(failure)
    }

    async fn expect(&mut self, wanted: u8) -> Result<(), TaskError> {
        match self.take(1).await?.get_u8() {
            found if found == wanted => Ok(()),
            1 | 2 => Err(TaskError::Refused(1, self.line().await?)),
            other => Err(foreign("SCP", &[&[other], &self.input[..]].concat()).into()),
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
        Err(broken(format!("a line has more than {LINE_BYTES_MAX} bytes")))
    }

    /// Reads between 1 and `most` bytes.
    async fn take(&mut self, most: usize) -> Result<Bytes, Failure> {
        match self.fill().await {
            true => Ok(self.input.split_to(most.min(self.input.len()))),
            false => Err(self.ended()),
        }
    }

    /// Waits for input; false if the program has ended.
    async fn fill(&mut self) -> bool {
        while self.input.is_empty() && !self.has_ended {
            match self.channel.wait().await {
                Some(ChannelMsg::Data { data }) => self.input = data,
                Some(ChannelMsg::ExtendedData { data, .. }) => {
                    self.errors.extend(data.iter().take(LINE_BYTES_MAX - self.errors.len()));
                }
                Some(ChannelMsg::ExitStatus { exit_status }) => self.status = Some(exit_status),
                Some(ChannelMsg::Close) | None => self.has_ended = true,
                Some(_) => {}
            }
        }
        !self.input.is_empty()
    }

    fn ended(&self) -> Failure {
        let message = String::from_utf8_lossy(self.errors.trim_ascii());
        self.status.map_or_else(closed, |status| {
            refused(format!("scp ended with the status {status}: {message}"))
        })
    }
}
