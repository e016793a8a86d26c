//! The SFTP client, which uses one SSH channel for all transfers of a connection.

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyperscale_net::Failure;
use hyperscale_protocol::dialog::{Client, TaskError};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{closed, protocol_violation};
use hyperscale_protocol::{Answer, CountedAs, Files, Keys, PrepareError, Shared, Trace, VuContext};
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error;
use russh_sftp::protocol::{FileAttributes, OpenFlags, SftpHandle, StatusCode};
use serde_json::Value;
use url::Url;

use crate::files::ssh::connection::Connection;
use crate::files::ssh::server::{self, Server};
use crate::files::transfer::task;
use crate::files::transfer::task::{CHUNK_BYTES, Content, Listing, Task, Verb, record_download};

/// Maximum number of reads or writes in flight, as in OpenSSH.
const IN_FLIGHT_MAX: usize = 64;
/// Reads never shrink below this size, so that one short response cannot stall a download.
const READ_BYTES_MIN: u32 = 1 << 10;
const STATUS_OK: u16 = StatusCode::Ok as u16;

pub(crate) struct Sftp {
    connection: Connection,
    /// `None` if the step has no user, and only exchanges keys with the server.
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
        error => TaskError::Failed(protocol_violation(error)),
    }
}

/// `None` at the end of a file or directory.
fn none_at_eof<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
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
        Server::read("sftp", keys, files)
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
        if !server.has_user() {
            return Ok((Self { connection, session: None }, greeting));
        }

        let channel =
            connection.start("SFTP", async |channel| channel.request_subsystem(true, "sftp").await);
        let session = RawSftpSession::new(channel.await?.into_stream());
        // The step's timeout applies instead.
        session.set_timeout(u64::MAX);
        session
            .init()
            .await
            .map_err(|error| protocol_violation(format!("SFTP does not start: {error}")))?;
        Ok((Self { connection, session: Some(session) }, greeting))
    }

    async fn is_open(&self) -> bool {
        self.connection.is_open()
    }

    /// Opens the file or directory, transfers its content, and closes it.
    async fn execute(
        &mut self,
        Task { path, verb }: &Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError> {
        // `Server::read` requires a user for every task, so the session exists.
        let session = self.session.as_ref().ok_or_else(closed)?;
        // Only the path and the content count as traffic, not the overhead of SSH and SFTP.
        answer.trace.sent(path.len());

        let open = |flags| session.open(path, flags, FileAttributes::empty());
        let (result, handle) = match verb {
            Verb::Delete => {
                return session.remove(path).await.map(|_| STATUS_OK).map_err(task_error);
            }
            Verb::Get => {
                let handle = open(OpenFlags::READ).await.map_err(task_error)?.handle;
                (get(session, &handle, answer).await, handle)
            }
            Verb::Put(content) => {
                let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::TRUNCATE;
                let handle = open(flags).await.map_err(task_error)?.handle;
                (put(session, &handle, content, answer.trace).await, handle)
            }
            Verb::List => {
                let handle = session.opendir(path).await.map_err(task_error)?.handle;
                (list(session, &handle, answer).await, handle)
            }
        };

        // A failure ends the connection. After a refusal it is reused, so the handle is closed.
        if let Err(TaskError::Failed(failure)) = result {
            return Err(failure.into());
        }

        // Some servers store a file only when it is closed, so an error here fails the task.
        let closed = session.close(handle).await;
        result?;
        closed.map_err(task_error)?;

        // If no data was received, the confirmation counts as the first byte of the response.
        answer.trace.received(0);
        Ok(STATUS_OK)
    }

    async fn quit(self) -> Result<(), Failure> {
        self.connection.quit().await
    }
}

/// Downloads a file of unknown size. The number of parallel reads doubles in each round, so that a
/// small file costs few requests, and a large file few round trips.
async fn get(
    session: &RawSftpSession,
    handle: &SftpHandle,
    answer: &mut Answer<'_>,
) -> Result<(), TaskError> {
    let mut offset = 0;
    let mut parallel_reads = 1;
    let mut length = u32::try_from(CHUNK_BYTES).map_err(protocol_violation)?;

    loop {
        let starts = (0..parallel_reads as u64).map(|index| offset + index * u64::from(length));
        let reads: Vec<_> = starts.map(|start| session.read(handle, start, length)).collect();
        parallel_reads = IN_FLIGHT_MAX.min(2 * parallel_reads);

        for read in join_all(reads).await {
            let Some(read) = none_at_eof(read).map_err(task_error)? else { return Ok(()) };
            let received = u32::try_from(read.data.len()).map_err(protocol_violation)?;
            if !(1..=length).contains(&received) {
                return Err(protocol_violation(format!(
                    "the server sent {received} bytes for a read of {length}"
                ))
                .into());
            }
            // No file is written. The bytes are counted, and stored if the response is kept.
            record_download(answer, &read.data);
            offset += u64::from(received);

            // After a short read (the end is near, or the server has a lower limit), the other
            // reads have wrong offsets.
            if received < length {
                parallel_reads = 1;
                length = received.max(READ_BYTES_MIN);
                break;
            }
        }
    }
}

/// Uploads the content with several writes in flight.
async fn put(
    session: &RawSftpSession,
    handle: &SftpHandle,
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
    handle: &SftpHandle,
    answer: &mut Answer<'_>,
) -> Result<(), TaskError> {
    let mut listing = Listing::default();
    while let Some(names) = none_at_eof(session.readdir(handle).await).map_err(task_error)? {
        for file in names.files {
            listing.add((file.filename + "\n").as_bytes(), answer)?;
        }
    }
    listing.keep(answer);
    Ok(())
}
