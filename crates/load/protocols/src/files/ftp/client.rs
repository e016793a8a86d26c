//! The control connection of a VU, and its transfers.

use std::io::ErrorKind;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};

use futures_util::FutureExt as _;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::dialog::{Client, TaskError, one_line};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{broken, lost, refused};
use hyperscale_protocol::{
    Answer, Counts, Files, Keys, PrepareError, Pump, Shared, Trace, VuContext,
};
use serde_json::Value;
use suppaftp::tokio::{AsyncRustlsFtpStream, AsyncRustlsStream, TransferStream};
use suppaftp::types::FileType;
use suppaftp::{FtpError, FtpResult, Mode, Status};
use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};
use url::Url;

use crate::files::ftp::dialing;
use crate::files::ftp::dialing::{DialHandle, DialState};
use crate::files::transfer::task;
use crate::files::transfer::task::{Listing, Task, Verb, download};

const SCHEMES: [Scheme; 3] = [("ftp", 21, false), ("ftpes", 21, false), ("ftps", 990, true)];
/// The server closes the connection after this reply.
const CLOSING: u16 = 421;

type Transfer = TransferStream<AsyncRustlsStream>;

pub(crate) struct Ftp {
    control: AsyncRustlsFtpStream,
    shared: Shared,
    dial_state: Rc<DialState>,
    /// Whether to try `EPSV`; false once the server has refused it.
    is_extended: bool,
    is_closing: bool,
    _dialing: Pump,
}

fn task_error(error: FtpError, dial_state: &DialState) -> TaskError {
    let failure = match (dial_state.failure.take(), error) {
        (Some(failure), _) => failure,
        (_, FtpError::UnexpectedResponse(reply)) => {
            let text = String::from_utf8_lossy(&reply.body).lines().collect::<Vec<_>>().join(" ");
            // The library knows only some codes.
            match text.get(..3).and_then(|code| code.parse().ok()) {
                Some(code @ 400..600) => return TaskError::Refused(code, text),
                _ => broken(format!("unexpected reply: {text}")),
            }
        }
        (_, FtpError::ConnectionError(error)) if error.kind() != ErrorKind::InvalidData => {
            lost(error)
        }
        (_, FtpError::BadResponse) => broken("the server does not speak FTP"),
        (_, error) => broken(error),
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
            return Err("`url` cannot have a query".into());
        }
        url.user = url.user.map(|user| one_line("user", user)).transpose()?;
        url.password = url.password.map(|password| one_line("password", password)).transpose()?;
        let task = Task::read(keys, &url, files)?;
        Ok((url, task))
    }

    fn ping(url: &Url) -> Value {
        task::ping(url)
    }

    fn counts(keys: &Value) -> Counts {
        task::counts(keys)
    }

    async fn open(
        shared: &Shared,
        url: &ServerUrl,
        _: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        let origin = Origin { is_tls: false, ..url.origin.clone() };
        let (stream, opened) = shared.dialer.dial(&origin, &[]).await?;
        trace.opened(opened);
        let stream = dialing::clear_text(stream)?;
        let (handle, dial_state, pump) =
            dialing::start(Rc::clone(&shared.dialer), origin, &stream)?;
        let control = log_in(stream, url, handle).await;
        trace.tls.set(dial_state.handshake.take());
        let control = control.map_err(|error| match task_error(error, &dial_state) {
            TaskError::Refused(_, why) => refused(why),
            TaskError::Failed(failure) => failure,
        })?;
        let greeting = control.get_welcome_msg().unwrap_or_default().to_owned();
        let shared = shared.clone();
        Ok((
            Self {
                control,
                shared,
                dial_state,
                is_extended: true,
                is_closing: false,
                _dialing: pump,
            },
            greeting,
        ))
    }

    async fn is_open(&self) -> bool {
        !self.is_closing && self.control.get_ref().await.peek(&mut [0]).now_or_never().is_none()
    }

    async fn execute(&mut self, task: &Task, answer: &mut Answer<'_>) -> Result<u16, TaskError> {
        answer.trace.sent(task.path.len());
        self.dial_state.has_dialed.set(false);
        let mut done = self.try_to(task, answer).await;
        let is_unknown = matches!(done, Err(TaskError::Refused(500..=504 | 522, _)));
        let is_transfer = !matches!(task.verb, Verb::Delete);
        // Nothing was dialed, so it is `EPSV` that was refused.
        if is_unknown && is_transfer && self.is_extended && !self.dial_state.has_dialed.get() {
            self.is_extended = false;
            self.control.set_mode(Mode::Passive);
            done = self.try_to(task, answer).await;
        }
        self.is_closing = matches!(done, Err(TaskError::Refused(CLOSING, _)));
        done
    }

    async fn quit(mut self) -> Result<(), Failure> {
        self.control.quit().await.map_err(broken)
    }
}

async fn log_in(
    stream: tokio::net::TcpStream,
    url: &ServerUrl,
    handle: DialHandle,
) -> FtpResult<AsyncRustlsFtpStream> {
    let host = &url.origin.host;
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
    let [user, password] =
        [&url.user, &url.password].map(|it| it.as_deref().unwrap_or("anonymous"));
    control.login(user, password).await?;
    if url.scheme == "ftps" {
        for command in ["PBSZ 0", "PROT P"] {
            control.custom_command(command, &[Status::CommandOk]).await?;
        }
    }
    control.transfer_type(FileType::Binary).await?;
    control.set_mode(Mode::ExtendedPassive);
    Ok(control.passive_stream_builder(move |address| Box::pin(handle.clone().dial(address.port()))))
}

impl Ftp {
    async fn try_to(
        &mut self,
        Task { path, verb }: &Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError> {
        let dial_state = Rc::clone(&self.dial_state);
        let task_error = |error| task_error(error, &dial_state);
        let (transfer, moved) = match verb {
            Verb::Delete => return self.control.rm(path).await.map(|()| 250).map_err(task_error),
            Verb::Put(content) => {
                let mut transfer = self.control.put_with_stream(path).await.map_err(task_error)?;
                let mut moved = Ok(());
                for chunk in content.chunks() {
                    moved = transfer.write_all(&chunk).await.map_err(lost);
                    if moved.is_err() {
                        break;
                    }
                    answer.trace.sent(chunk.len());
                }
                (transfer, moved)
            }
            Verb::Get => {
                let mut transfer = self.control.retr_as_stream(path).await.map_err(task_error)?;
                let moved = self.receive(&mut transfer, |bytes| {
                    download(answer, bytes);
                    Ok(())
                });
                let moved = moved.await;
                (transfer, moved)
            }
            Verb::List => {
                let opening = [Status::AboutToSend, Status::AlreadyOpen];
                let asked = self.control.custom_data_command(format!("NLST {path}"), &opening);
                let (mut transfer, mut listing) =
                    (asked.await.map_err(task_error)?.1, Listing::default());
                let moved = self.receive(&mut transfer, |bytes| listing.add(bytes, answer)).await;
                listing.keep(answer);
                (transfer, moved)
            }
        };
        // If the server has aborted the transfer, its reply says why.
        transfer.finish().await.map_err(task_error)?;
        moved?;
        answer.trace.received(0);
        Ok(226)
    }

    async fn receive(
        &self,
        transfer: &mut Transfer,
        mut take: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        std::future::poll_fn(|cx| {
            let mut scratch = self.shared.scratch.borrow_mut();
            loop {
                let mut buffer = ReadBuf::new(&mut scratch);
                match ready!(Pin::new(&mut *transfer).poll_read(cx, &mut buffer)) {
                    Ok(()) if !buffer.filled().is_empty() => take(buffer.filled())?,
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
