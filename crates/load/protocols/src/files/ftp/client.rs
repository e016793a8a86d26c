//! The FTP client of a virtual user (VU). Commands go over a control connection, which stays open,
//! and each transfer opens a data connection.

use std::io::ErrorKind;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};

use futures_util::FutureExt as _;
use hyperscale_net::{Failure, Origin, SweptStream};
use hyperscale_protocol::dialog::{Client, TaskError, one_line};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{closed, lost, protocol_violation, refused};
use hyperscale_protocol::{
    Answer, BackgroundTask, CountedAs, Files, Keys, PrepareError, Shared, Trace, VuContext,
};
use serde_json::Value;
use suppaftp::ProtocolError::{InvalidResponse, InvalidStatusCode};
use suppaftp::tokio::{AsyncRustlsFtpStream, AsyncRustlsStream, TransferStream};
use suppaftp::types::FileType;
use suppaftp::{FtpError, FtpResult, Mode, Status};
use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};
use url::Url;

use crate::files::ftp::dialing;
use crate::files::ftp::dialing::{DialHandle, DialState};
use crate::files::transfer::task;
use crate::files::transfer::task::{Listing, Task, Verb, record_download};

/// `ftpes` starts TLS with a command (explicit TLS), and `ftps` as soon as it connects (implicit).
const SCHEMES: [Scheme; 3] = [("ftp", 21, false), ("ftpes", 21, false), ("ftps", 990, true)];
/// The server closes the connection after this reply.
const CLOSING: u16 = 421;
/// The login has expired, so the next step needs a new connection.
const NOT_LOGGED_IN: u16 = 530;
/// The statuses of successful tasks. The library does not return the actual reply codes.
const TRANSFERRED: u16 = 226;
const DELETED: u16 = 250;

type Transfer = TransferStream<AsyncRustlsStream>;

pub(crate) struct Ftp {
    control: AsyncRustlsFtpStream,
    shared: Shared,
    /// Results of the background task that opens and secures connections for the library.
    dial_state: Rc<DialState>,
    /// Whether to try `EPSV`; false once the server has refused it.
    uses_epsv: bool,
    /// Whether the connection must not be reused.
    is_closing: bool,
    _dialing: BackgroundTask,
    /// Answers the server's close between steps.
    _swept_control: SweptStream,
}

#[derive(Debug, thiserror::Error)]
#[error("`url` cannot have a query")]
struct QueryInUrl;

/// Classifies an error of the library. If dialing has failed, that failure is the real cause.
fn task_error(error: FtpError, dial_state: &DialState) -> TaskError {
    let failure = match (dial_state.failure.take(), error) {
        (Some(failure), _) => failure,
        (_, FtpError::UnexpectedResponse(reply)) => {
            let text = String::from_utf8_lossy(&reply.body).lines().collect::<Vec<_>>().join(" ");
            // The library knows only some codes, so the code is read from the text.
            match text.get(..3).and_then(|code| code.parse().ok()) {
                Some(code @ 400..600) => return TaskError::Refused(code, text),
                _ => protocol_violation(format!("unexpected reply: {text}")),
            }
        }
        (_, FtpError::Io(error)) if error.kind() != ErrorKind::InvalidData => lost(error),
        // The control connection has ended during a transfer.
        (_, FtpError::SessionUnusable) => closed(),
        (_, FtpError::Protocol(InvalidResponse | InvalidStatusCode)) => {
            protocol_violation("the server does not speak FTP")
        }
        (_, error) => protocol_violation(error),
    };
    TaskError::Failed(failure)
}

impl Client for Ftp {
    const SPEC: Spec = crate::files::ftp::spec::SPEC;
    type Server = ServerUrl;
    type Task = Task;

    fn read(keys: &Keys<'_>, files: &Files) -> Result<(ServerUrl, Option<Task>), PrepareError> {
        let mut url = ServerUrl::read(keys, &SCHEMES)?;
        if !url.query.is_empty() {
            return Err(PrepareError::protocol(QueryInUrl));
        }

        // A line break in the credentials could inject a command.
        url.user = url.user.map(|user| one_line("user", user)).transpose()?;
        url.password = url.password.map(|password| one_line("password", password)).transpose()?;
        let task = Task::read(keys, &url, files)?;
        Ok((url, task))
    }

    fn ping(url: &Url) -> Value {
        task::ping(url)
    }

    fn counts(keys: &Value) -> CountedAs {
        task::counts(keys)
    }

    async fn open(
        shared: &Shared,
        url: &ServerUrl,
        _: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        // The library needs a plain socket even for `ftps`. It asks for TLS through `handle`.
        let origin = Origin { is_tls: false, ..url.origin.clone() };
        // `&[]` offers no ALPN protocols. `dial` does not apply the VU's bandwidth limit.
        let (stream, opened) = shared.dialer.dial(&origin, &[]).await?;
        trace.opened(opened);
        let stream = dialing::into_tcp(stream)?;
        let swept_control = SweptStream::duplicate(&stream)?;
        let dial_state = Rc::<DialState>::default();
        let (handle, dialing_task) =
            dialing::start(Rc::clone(&shared.dialer), origin, &stream, Rc::clone(&dial_state))?;

        let control = log_in(stream, url, handle).await;
        trace.tls.set(dial_state.handshake.take());
        let control = control.map_err(|error| match task_error(error, &dial_state) {
            // A refused login leaves no usable connection, so it fails with the outcome `rejected`.
            TaskError::Refused(_, message) => refused(message),
            TaskError::Failed(failure) => failure,
        })?;

        // The greeting becomes the response body of a step that only logs in.
        let greeting = control.get_welcome_msg().unwrap_or_default().to_owned();
        let client = Self {
            control,
            shared: shared.clone(),
            dial_state,
            uses_epsv: true,
            is_closing: false,
            _dialing: dialing_task,
            _swept_control: swept_control,
        };
        Ok((client, greeting))
    }

    /// An idle control connection becomes readable only when the server ends it.
    async fn is_open(&self) -> bool {
        !self.is_closing && self.control.get_ref().await.peek(&mut [0]).now_or_never().is_none()
    }

    async fn execute(&mut self, task: &Task, answer: &mut Answer<'_>) -> Result<u16, TaskError> {
        answer.trace.sent(task.path.len());
        self.dial_state.has_dialed.set(false);
        let mut result = self.attempt_task(task, answer).await;

        // A transfer first asks for a data port with `EPSV`. If a command was unsupported before
        // anything was dialed, it was that one, so the client falls back to the older `PASV`.
        let is_unsupported = matches!(result, Err(TaskError::Refused(500..=504 | 522, _)));
        let is_transfer = !matches!(task.verb, Verb::Delete);
        if is_unsupported && is_transfer && self.uses_epsv && !self.dial_state.has_dialed.get() {
            self.uses_epsv = false;
            self.control.set_mode(Mode::Passive);
            result = self.attempt_task(task, answer).await;
        }

        self.is_closing = matches!(result, Err(TaskError::Refused(CLOSING | NOT_LOGGED_IN, _)));
        result
    }

    async fn quit(mut self) -> Result<(), Failure> {
        self.control.quit().await.map_err(protocol_violation)
    }
}

/// Starts TLS as the scheme requires, logs in, and selects binary transfers in passive mode.
/// `handle` lets the library use the test's dialer for TLS handshakes and data connections.
async fn log_in(
    stream: tokio::net::TcpStream,
    url: &ServerUrl,
    handle: DialHandle,
) -> FtpResult<AsyncRustlsFtpStream> {
    let host = &url.origin.host;
    // `ftps` uses TLS from the first byte, while `ftpes` upgrades after the greeting.
    let mut control = match url.scheme {
        "ftps" => {
            AsyncRustlsFtpStream::connect_secure_implicit_with_stream(stream, handle.clone(), host)
                .await?
        }
        _ => AsyncRustlsFtpStream::connect_with_stream(stream).await?,
    };
    if url.scheme == "ftpes" {
        control = control.into_secure(handle.clone(), host).await?;
    }

    let user = url.user.as_deref().unwrap_or("anonymous");
    let password = url.password.as_deref().unwrap_or("anonymous");
    control.login(user, password).await?;

    // These commands turn on TLS for data connections. For `ftpes`, `into_secure` has sent them.
    if url.scheme == "ftps" {
        for command in ["PBSZ 0", "PROT P"] {
            control.custom_command(command, &[Status::CommandOk]).await?;
        }
    }
    control.transfer_type(FileType::Binary).await?;
    control.set_mode(Mode::ExtendedPassive);
    // The library calls this closure to open each data connection. Only the announced port is used,
    // and the host is that of the control connection.
    Ok(control.passive_stream_builder(move |address| Box::pin(handle.clone().dial(address.port()))))
}

impl Ftp {
    /// Performs a task once, and returns its status.
    async fn attempt_task(
        &mut self,
        Task { path, verb }: &Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError> {
        let dial_state = Rc::clone(&self.dial_state);
        let task_error = |error| task_error(error, &dial_state);

        // An error on the data connection waits in `copied` until the final reply has been read.
        let (transfer, copied) = match verb {
            Verb::Delete => {
                return self.control.rm(path).await.map(|()| DELETED).map_err(task_error);
            }

            Verb::Put(content) => {
                let mut transfer = self.control.put_with_stream(path).await.map_err(task_error)?;
                let mut copied = Ok(());
                for chunk in content.chunks() {
                    copied = transfer.write_all(&chunk).await.map_err(lost);
                    if copied.is_err() {
                        break;
                    }
                    answer.trace.sent(chunk.len());
                }
                (transfer, copied)
            }

            Verb::Get => {
                let mut transfer = self.control.retr_as_stream(path).await.map_err(task_error)?;
                let copied = self.receive(&mut transfer, |bytes| {
                    // No file is written. The bytes are counted, and stored if the response is
                    // kept.
                    record_download(answer, bytes);
                    Ok(())
                });
                let copied = copied.await;
                (transfer, copied)
            }

            Verb::List => {
                // `NLST` lists only names. Either of these replies means that the transfer begins.
                let opening = [Status::AboutToSend, Status::AlreadyOpen];
                let request = self.control.custom_data_command(format!("NLST {path}"), &opening);
                let (_, mut transfer) = request.await.map_err(task_error)?;

                let mut listing = Listing::default();
                let copied = self.receive(&mut transfer, |bytes| listing.add(bytes, answer)).await;
                // The names become the response body, as a sorted JSON list.
                listing.keep(answer);
                (transfer, copied)
            }
        };

        // `finish` closes the data connection, and reads the final reply on the control connection.
        // If the server has aborted the transfer, its reply explains more than the I/O error.
        transfer.finish().await.map_err(task_error)?;
        copied?;

        // If no data was received, the confirmation counts as the first byte of the response.
        answer.trace.received(0);
        Ok(TRANSFERRED)
    }

    /// Reads a data connection to its end, and passes each chunk to `consume`.
    async fn receive(
        &self,
        transfer: &mut Transfer,
        mut consume: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        std::future::poll_fn(|cx| {
            let mut scratch = self.shared.scratch.borrow_mut();
            loop {
                let mut buffer = ReadBuf::new(&mut scratch);
                match ready!(Pin::new(&mut *transfer).poll_read(cx, &mut buffer)) {
                    Ok(()) if !buffer.filled().is_empty() => consume(buffer.filled())?,
                    // Many servers do not end TLS properly; their reply says whether all was sent.
                    Err(error) if error.kind() != ErrorKind::UnexpectedEof => {
                        return Poll::Ready(Err(lost(error)));
                    }
                    _ => return Poll::Ready(Ok(())),
                }
            }
        })
        .await
    }
}
