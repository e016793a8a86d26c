//! Opens and secures connections for the FTP library. Its callbacks must be `Send` and the dialer
//! is not, so they pass requests to a local task.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Dialer, Failure, Origin, Stream, Tickets, clock};
use hyperscale_protocol::BackgroundTask;
use hyperscale_protocol::wire::{closed, protocol_violation};
use suppaftp::tokio::{AsyncRustlsStream, AsyncTlsConnector};
use suppaftp::{FtpError, FtpResult};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

/// If the call is cancelled, the result is dropped, which closes its connection.
#[derive(Debug)]
enum DialRequest {
    /// Open a data connection to this port.
    Dial(u16, oneshot::Sender<TcpStream>),
    /// Start TLS on a control or data connection.
    Secure(TcpStream, oneshot::Sender<AsyncRustlsStream>),
}

/// The `Send` handle that the library's callbacks use.
#[derive(Debug, Clone)]
pub(super) struct DialHandle(mpsc::Sender<DialRequest>);

/// Results that cannot be passed through the library.
#[derive(Default)]
pub(super) struct DialState {
    /// Why the last request failed.
    pub(super) failure: Cell<Option<Failure>>,
    /// The duration of the last TLS handshake.
    pub(super) handshake: Cell<Option<Duration>>,
    /// Whether a data connection was requested since the client last cleared this flag.
    pub(super) has_dialed: Cell<bool>,
}

/// Starts the task that serves the requests of the returned handle, and reports to `state`. The
/// task runs until it is dropped.
///
/// Data connections go to the host of `control`, whatever address the server announces.
pub(super) fn start(
    dialer: Rc<Dialer>,
    origin: Origin,
    control: &TcpStream,
    state: Rc<DialState>,
) -> Result<(DialHandle, BackgroundTask), Failure> {
    let local = control.local_addr().map_err(|_disconnected| closed())?;
    let peer = control.peer_addr().map_err(|_disconnected| closed())?;
    // The library waits for each result, so there is only one request at a time.
    let (sender, mut requests) = mpsc::channel(1);
    let handle = DialHandle(sender);

    let task = BackgroundTask::new(async move {
        // Servers demand that data connections resume the TLS session of the control connection.
        let tickets = Tickets::default();
        while let Some(request) = requests.recv().await {
            let served = match request {
                DialRequest::Dial(port, reply_to) => {
                    // The client uses the flag to tell a refused `EPSV` from a refused transfer.
                    state.has_dialed.set(true);
                    // Both addresses are reused, because a name may resolve to several servers, and
                    // a test may send from several addresses.
                    let dialed = dialer.dial_same_peer(&origin.host, port, local.ip(), peer.ip());
                    dialed.await.and_then(into_tcp).map(|stream| drop(reply_to.send(stream)))
                }
                DialRequest::Secure(stream, reply_to) => {
                    let start = clock::now();
                    dialer.upgrade_socket(stream, &origin, &tickets).await.map(|stream| {
                        // After the login, the client reports this as the step's TLS time.
                        state.handshake.set(Some(clock::now() - start));
                        drop(reply_to.send(stream.into()));
                    })
                }
            };

            // The handle notices the failure, because `reply_to` is dropped.
            if let Err(failure) = served {
                state.failure.set(Some(failure));
            }
        }
    });
    Ok((handle, task))
}

/// Unwraps the plain socket, which is the only kind of stream that the library accepts.
pub(super) fn into_tcp(stream: Stream) -> Result<TcpStream, Failure> {
    match stream {
        Stream::Tcp(socket) => Ok(socket.into_inner()),
        Stream::Tls(_) => Err(protocol_violation("TLS has begun already")),
        Stream::Layered(_) => Err(protocol_violation("FTP does not support a bandwidth limit")),
    }
}

/// A placeholder error; the cause is in [`DialState::failure`].
fn placeholder_error() -> FtpError {
    FtpError::Io(io::ErrorKind::NotConnected.into())
}

impl DialHandle {
    async fn submit<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> DialRequest,
    ) -> FtpResult<T> {
        let (reply_to, reply) = oneshot::channel();
        self.0.try_send(request(reply_to)).map_err(|_stopped| placeholder_error())?;
        reply.await.map_err(|_failed| placeholder_error())
    }

    pub(super) async fn dial(self, port: u16) -> FtpResult<TcpStream> {
        self.submit(|reply_to| DialRequest::Dial(port, reply_to)).await
    }
}

impl AsyncTlsConnector for DialHandle {
    type Stream = AsyncRustlsStream;

    fn connect<'a: 'f, 'b: 'f, 'f>(
        &'a self,
        _host: &'b str,
        stream: TcpStream,
    ) -> Pin<Box<dyn Future<Output = FtpResult<AsyncRustlsStream>> + Send + 'f>> {
        Box::pin(self.submit(|reply_to| DialRequest::Secure(stream, reply_to)))
    }
}
