//! Transfers over the subsystem `sftp`.

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyperscale_net::Failure;
use hyperscale_protocol::dialog::{Client, TaskError};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{broken, closed};
use hyperscale_protocol::{Answer, Counts, Files, Keys, PrepareError, Shared, Trace, VuContext};
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error;
use russh_sftp::protocol::{FileAttributes, OpenFlags, StatusCode};
use serde_json::Value;
use url::Url;

use crate::files::ssh::connection;
use crate::files::ssh::connection::{Connection, Server};
use crate::files::transfer::task;
use crate::files::transfer::task::{CHUNK_BYTES, Content, Listing, Task, Verb, download};

/// Maximum number of reads or writes in flight, as in OpenSSH.
const IN_FLIGHT_MAX: usize = 64;

pub(crate) struct Sftp {
    connection: Connection,
    /// There is none without a login.
    session: Option<RawSftpSession>,
}

fn task_error(error: Error) -> TaskError {
    match error {
        Error::Status(status) if status.status_code != StatusCode::Ok => {
            let message = Some(status.error_message).filter(|message| !message.is_empty());
            TaskError::Refused(
                status.status_code as u16,
                message.unwrap_or_else(|| status.status_code.to_string()),
            )
        }
        // The library returns these when its input ends or cannot be parsed.
        Error::UnexpectedBehavior(_) | Error::IO(_) => TaskError::Failed(Failure {
            message: format!("the SFTP session has ended: {error}"),
            ..closed()
        }),
        error => TaskError::Failed(broken(error)),
    }
}

/// `None` at the end of a file or directory.
fn unless_end<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Status(status)) if status.status_code == StatusCode::Eof => Ok(None),
        result => result.map(Some),
    }
}

impl Client for Sftp {
    const SPEC: Spec = crate::files::ssh::sftp::spec::SPEC;
    type Server = Server;
    type Task = Task;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(Server, Option<Task>), PrepareError> {
        Ok(Server::read("sftp", keys, files)?)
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
        if !server.has_user() {
            return Ok((Self { connection, session: None }, greeting));
        }
        let channel =
            connection.start("SFTP", async |channel| channel.request_subsystem(true, "sftp").await);
        let session = RawSftpSession::new(channel.await?.into_stream());
        // The step's timeout applies instead.
        session.set_timeout(u64::MAX);
        session.init().await.map_err(|error| broken(format!("SFTP does not start: {error}")))?;
        Ok((Self { connection, session: Some(session) }, greeting))
    }

    async fn is_open(&self) -> bool {
        self.connection.is_open()
    }

    async fn execute(
        &mut self,
        Task { path, verb }: &Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError> {
        let session = self.session.as_ref().ok_or_else(closed)?;
        answer.trace.sent(path.len());
        let open = |flags| session.open(path, flags, FileAttributes::empty());
        let (done, handle) = match verb {
            Verb::Delete => return session.remove(path).await.map(|_| 0).map_err(task_error),
            Verb::Get => {
                let handle = open(OpenFlags::READ).await.map_err(task_error)?.handle;
                (get(session, &handle, answer).await, handle)
            }
            Verb::Put(content) => {
                let handle = open(OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::TRUNCATE)
                    .await
                    .map_err(task_error)?
                    .handle;
                (put(session, &handle, content, answer.trace).await, handle)
            }
            Verb::List => {
                let handle = session.opendir(path).await.map_err(task_error)?.handle;
                (list(session, &handle, answer).await, handle)
            }
        };
        if let Err(TaskError::Failed(failure)) = done {
            return Err(failure.into());
        }
        // Some servers store a file only when it is closed.
        let closed = session.close(handle).await;
        done?;
        closed.map_err(task_error)?;
        answer.trace.received(0);
        Ok(0)
    }

    async fn quit(self) -> Result<(), Failure> {
        self.connection.quit().await
    }
}

/// Doubles the number of parallel reads in each round, so that a small file costs few requests.
async fn get(
    session: &RawSftpSession,
    handle: &str,
    answer: &mut Answer<'_>,
) -> Result<(), TaskError> {
    let (mut offset, mut at_once) = (0, 1);
    let mut length = u32::try_from(CHUNK_BYTES).map_err(broken)?;
    loop {
        let places = (0..at_once as u64).map(|at| offset + at * u64::from(length));
        let reads: Vec<_> = places.map(|place| session.read(handle, place, length)).collect();
        at_once = IN_FLIGHT_MAX.min(2 * at_once);
        for read in join_all(reads).await {
            let Some(read) = unless_end(read).map_err(task_error)? else { return Ok(()) };
            let got = u32::try_from(read.data.len()).map_err(broken)?;
            if !(1..=length).contains(&got) {
                return Err(
                    broken(format!("the server sent {got} bytes for a read of {length}")).into()
                );
            }
            download(answer, &read.data);
            offset += u64::from(got);
            // After a short read (the end is near, or the server has a lower limit), the other
            // reads have wrong offsets.
            if got < length {
                (at_once, length) = (1, got.max(1 << 10));
                break;
            }
        }
    }
}

async fn put(
    session: &RawSftpSession,
    handle: &str,
    content: &Content,
    trace: &Trace,
) -> Result<(), TaskError> {
    let mut end = 0;
    let writes = content.chunks().map(|chunk| {
        let offset = end;
        end += chunk.len() as u64;
        trace.sent(chunk.len());
        session.write(handle, offset, chunk.to_vec())
    });
    stream::iter(writes)
        .buffered(IN_FLIGHT_MAX)
        .map_ok(drop)
        .map_err(task_error)
        .try_collect()
        .await
}

async fn list(
    session: &RawSftpSession,
    handle: &str,
    answer: &mut Answer<'_>,
) -> Result<(), TaskError> {
    let mut listing = Listing::default();
    while let Some(names) = unless_end(session.readdir(handle).await).map_err(task_error)? {
        for file in names.files {
            listing.add((file.filename + "\n").as_bytes(), answer)?;
        }
    }
    listing.keep(answer);
    Ok(())
}
