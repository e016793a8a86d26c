//! One connection, plaintext or TLS.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_system::socket::stamps::enable_stamps;
use hyperscale_system::socket::{
    client_socket, connect_unix, describe_error, destination, next_write, take_stream_error,
};
use rustix::io::Errno;
use rustix::net::{RecvFlags, Shutdown, recv, shutdown, sockopt};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, Interest, ReadBuf};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::backend_choice::{BackendChoice, HAS_OPENSSL};
use crate::close_notify::CloseNotify;
use crate::failure::{Failure, FailureKind};
use crate::layered_stream::{LayeredStream, Layers};
use crate::negotiated::Negotiated;
use crate::rustls_stream::RustlsStream;
use crate::slow_link::SlowLink;
use crate::throttle::Throttled;
use crate::timed_socket::TimedSocket;
use crate::unsent::Unsent;
use crate::{clock, happy_eyeballs, tls};

/// Size of the read buffer that the VUs of a core share.
pub const SCRATCH_BYTES: usize = 64 << 10;

/// Until a process has opened this number of connections, it leaves the choice of local ports to the
/// system. Linux keeps half of them for servers, so a connection to a local one that is down does
/// not get that server's port.
const MANY_CONNECTIONS: usize = 4_096;
static CONNECTIONS_OPENED: AtomicUsize = AtomicUsize::new(0);
/// No system gives a lower port to a client.
const EPHEMERAL_PORT_MIN: u16 = 1_024;
/// The size of an error page with which a server may close an idle connection.
const FAREWELL_BYTES_MAX: usize = 4 << 10;
/// The time without traffic after which TCP sends a probe, as in k6.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// The destination of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// Whether the connection uses TLS.
    pub is_tls: bool,
    /// Host name or IP address, without brackets.
    pub host: String,
    /// TCP or UDP port.
    pub port: u16,
}

/// The negotiated parameters of a TLS session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The version, such as `TLS 1.3`.
    pub version: String,
    /// The name of the cipher suite.
    pub cipher: String,
    /// The protocol negotiated by ALPN, if any.
    pub alpn: Option<String>,
    /// The peer's certificate chain (DER), leaf first.
    pub chain: Vec<Vec<u8>>,
}

/// The remote end of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Peer {
    /// Its address, or that of the proxy.
    pub address: Option<SocketAddr>,
    /// The version and the cipher suite of TLS, as rustls names them.
    pub tls: Option<(&'static str, &'static str)>,
}

/// How long it took to open a connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectTimings {
    /// Time to resolve the name.
    pub lookup: Duration,
    /// Time for the TCP connection, including any proxy tunnel.
    pub connect: Duration,
    /// The TLS handshake, if there was one.
    pub tls: Option<Duration>,
    /// The time after these phases in which the connection waited for the generator.
    pub own_time: Duration,
}

/// Opens a TCP connection, from a local address if one is given.
pub(crate) async fn connect(
    address: SocketAddr,
    source: Option<IpAddr>,
) -> Result<TimedSocket, Failure> {
    connect_with_buffer(address, source, None).await
}

/// As [`connect`], with a size for the receive buffer instead of the system's choice.
pub(crate) async fn connect_with_buffer(
    address: SocketAddr,
    source: Option<IpAddr>,
    receive_buffer_bytes: Option<u32>,
) -> Result<TimedSocket, Failure> {
    let address = destination(address);
    let socket = configured_socket(address, receive_buffer_bytes)
        .map_err(|error| Failure::of_opening(&error))?;

    // With many connections to one address, Linux's default search for a free port becomes slow.
    // Some systems lack the option that avoids it, so an error is not fatal.
    let has_many_connections = CONNECTIONS_OPENED.load(Ordering::Relaxed) >= MANY_CONNECTIONS;
    if has_many_connections && let Err(error) = hyperscale_system::take_next_free_port(&socket) {
        tracing::trace!(%error, "the system chooses local ports in its own way");
    }
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0)).map_err(|error| {
            let message = format!("cannot connect from {source}: {}", describe_error(&error));
            Failure::unconnected(Unsent::of_binding(&error, source), message)
        })?;
    }

    let start = clock::now();
    let stream = connect_unless_self(socket, address).await.map_err(|error| {
        let kind = match error.kind() {
            io::ErrorKind::ConnectionRefused => FailureKind::Refused,
            // `Unsent` blames the generator, which lacks a route, a port, or a file descriptor.
            _ => Unsent::of_connecting(&error, address)
                .map_or(FailureKind::Other, FailureKind::Unsent),
        };
        let message = format!("{address}: {}", describe_error(&error));
        Failure { kind, ..Failure::new(Outcome::Connect, message) }
    })?;

    if !has_many_connections {
        CONNECTIONS_OPENED.fetch_add(1, Ordering::Relaxed);
    }
    Ok(TimedSocket::connected(stream, start))
}

/// Options are set before connecting, because macOS refuses them with `EINVAL` after a reset.
#[inline]
fn configured_socket(to: SocketAddr, receive_buffer_bytes: Option<u32>) -> io::Result<TcpSocket> {
    let socket = client_socket(to)?;
    socket.set_nodelay(true)?;
    // Some systems cannot set the times, and the connection works without them.
    if let Err(error) = keep_alive(&socket) {
        tracing::trace!(%error, "TCP keep-alive has the times of the system");
    }
    if let Err(error) = enable_stamps(&socket) {
        tracing::trace!(%error, "responses are timed when they are read");
    }
    if let Some(bytes) = receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    Ok(socket)
}

/// Browsers, curl, and k6 all probe a quiet connection. Without that, a NAT or a load balancer would
/// forget it during a long pause, and only the test would lose requests.
fn keep_alive(socket: &TcpSocket) -> Result<(), Errno> {
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(socket, KEEP_ALIVE_INTERVAL)
}

/// If a local port is closed and the socket happens to get the same one, TCP connects it to itself.
/// It would then take what it sends for the response.
async fn connect_unless_self(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpStream> {
    let stream = socket.connect(address).await?;
    // After a reset, a socket may have no address. The first read or write then reports the reset.
    if address.port() >= EPHEMERAL_PORT_MIN && stream.local_addr().is_ok_and(|own| own == address) {
        // A reset frees the port at once, for a server that is about to start.
        stream.set_zero_linger()?;
        return Err(Errno::CONNREFUSED.into());
    }
    Ok(stream)
}

/// The backend for a handshake, with its settings.
pub(crate) enum Connector {
    Rustls(TlsConnector, BackendChoice),
    #[cfg(feature = "openssl")]
    OpenSsl(tls::OpenSslConnector),
}

/// Performs a TLS handshake with the server of this name.
pub(crate) async fn rustls_handshake<Socket: AsyncRead + AsyncWrite + Unpin>(
    socket: Socket,
    connector: &TlsConnector,
    name: &str,
) -> Result<TlsStream<Socket>, Failure> {
    let failed = |message: String| Failure::new(Outcome::Tls, message);
    let name = ServerName::try_from(name.to_owned()).map_err(|error| failed(error.to_string()))?;

    let secured = connector.connect(name, socket).await;
    secured.map_err(|error| Failure { kind: tls::kind_of(&error), ..failed(tls::explain(&error)) })
}

pub(crate) async fn within_tls_timeout<T>(
    timeout: Duration,
    handshake: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, handshake).await.map_err(|_elapsed| {
        Failure::new(Outcome::Tls, format!("no TLS session within {timeout:?}"))
    })?
}

/// A TCP connection, with or without TLS.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Stream {
    Tcp(TimedSocket),
    Tls(CloseNotify<RustlsStream<TimedSocket>>),
    Layered(LayeredStream),
}

impl Stream {
    /// Wraps a new socket, and limits its bandwidth if a link is given.
    pub(crate) fn plaintext(socket: TimedSocket, link: Option<&SlowLink>) -> Self {
        let Some(link) = link else { return Self::Tcp(socket) };
        let throttled = Box::new(Throttled::new(socket, link.clone()));
        Self::Layered(LayeredStream(Layers::Limited(throttled)))
    }

    /// Connects, and performs the TLS handshake if a connector is given.
    ///
    /// # Errors
    ///
    /// With the outcome `connect` or `tls`.
    pub async fn open(
        origin: &Origin,
        address: SocketAddr,
        connector: Option<&TlsConnector>,
        (connect_timeout, tls_timeout): (Duration, Duration),
    ) -> Result<(Self, ConnectTimings), Failure> {
        let start = clock::now();
        let stream =
            happy_eyeballs::first_connection(&[address], connect_timeout, |to| connect(to, None))
                .await?;
        Self::Tcp(stream).secure(start, connector, &origin.host, tls_timeout).await
    }

    /// Connects to a Unix socket. The stream has no addresses.
    ///
    /// # Errors
    ///
    /// If nothing listens there, and always on Windows.
    pub async fn open_unix(path: &std::path::Path) -> io::Result<Self> {
        Ok(Self::Tcp(connect_unix(path).await?.into()))
    }

    /// Performs the TLS handshake if a connector is given. `start` is when connecting began.
    pub(crate) async fn secure(
        self,
        start: Instant,
        connector: Option<&TlsConnector>,
        name: &str,
        timeout: Duration,
    ) -> Result<(Self, ConnectTimings), Failure> {
        let Some(connector) = connector else {
            let timings = self.connect_timings(start);
            return Ok((self, timings));
        };
        let connector = Connector::Rustls(connector.clone(), BackendChoice::default());
        self.secure_with(start, &connector, name, timeout).await
    }

    /// As [`Stream::secure`], with either backend.
    pub(crate) async fn secure_with(
        self,
        start: Instant,
        connector: &Connector,
        name: &str,
        timeout: Duration,
    ) -> Result<(Self, ConnectTimings), Failure> {
        let timings = self.connect_timings(start);
        let hello_at = start + timings.connect + timings.own_time;

        // Boxed: the future is large, and thousands of VUs may connect at once.
        let stream = Box::pin(within_tls_timeout(timeout, self.handshake(connector, name))).await?;

        let (tls, waited) = stream.phase_since(hello_at);
        let own_time = timings.own_time + waited;
        Ok((stream, ConnectTimings { tls: Some(tls), own_time, ..timings }))
    }

    /// The timings of a plaintext connection whose opening began at `start`.
    pub(crate) fn connect_timings(&self, start: Instant) -> ConnectTimings {
        let (connect, own_time) = self.phase_since(start);
        ConnectTimings { connect, own_time, ..ConnectTimings::default() }
    }

    /// Divides the time since `start` at the last arrival.
    fn phase_since(&self, start: Instant) -> (Duration, Duration) {
        let now = clock::now();
        let end = self.arrived_at().filter(|at| *at >= start).unwrap_or(now);
        (end - start, now - end)
    }

    /// When the bytes of the last read reached this machine, if the kernel has recorded that.
    #[inline]
    #[must_use]
    pub fn arrived_at(&self) -> Option<Instant> {
        match self {
            Self::Tcp(socket) => socket.arrived_at(),
            Self::Tls(stream) => stream.socket().arrived_at(),
            Self::Layered(stream) => stream.arrived_at(),
        }
    }

    async fn handshake(self, connector: &Connector, name: &str) -> Result<Self, Failure> {
        let layers = match (self, connector) {
            (Self::Tcp(socket), Connector::Rustls(rustls, choice)) => {
                let tls = rustls_handshake(socket, rustls, name).await?;
                return Ok(Self::Tls(RustlsStream::wrap(tls, choice)));
            }
            (
                Self::Layered(LayeredStream(Layers::Limited(socket))),
                Connector::Rustls(rustls, choice),
            ) => {
                let tls = rustls_handshake(*socket, rustls, name).await?;
                Layers::LimitedRustls(RustlsStream::wrap(tls, choice))
            }
            #[cfg(feature = "openssl")]
            (Self::Tcp(socket), Connector::OpenSsl(openssl)) => {
                Layers::OpenSsl(CloseNotify::new(openssl.connect(name, socket).await?))
            }
            #[cfg(feature = "openssl")]
            (
                Self::Layered(LayeredStream(Layers::Limited(socket))),
                Connector::OpenSsl(openssl),
            ) => Layers::LimitedOpenSsl(CloseNotify::new(openssl.connect(name, *socket).await?)),
            _ => return Err(Failure::new(Outcome::Tls, "TLS has begun already")),
        };
        Ok(Self::Layered(LayeredStream(layers)))
    }

    /// Makes later connections to this server offer the post-handshake authentication of TLS 1.3,
    /// which only OpenSSL has. Returns whether they will differ from this connection.
    #[must_use]
    pub fn fall_back_for_post_handshake_auth(&self) -> bool {
        let Some(Negotiated::Rustls(tls, choice)) = self.tls() else { return false };
        if tls.protocol_version() != Some(rustls::ProtocolVersion::TLSv1_3) {
            return false;
        }
        choice.fall_back("the server needs post-handshake authentication");
        HAS_OPENSSL
    }

    /// The protocol that the server chose in the TLS handshake.
    #[must_use]
    pub fn alpn(&self) -> Option<&[u8]> {
        self.tls()?.alpn()
    }

    /// The local address; `None` if the connection is lost.
    #[must_use]
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.tcp().local_addr().ok()
    }

    /// The remote address and TLS parameters.
    #[must_use]
    pub fn peer(&self) -> Peer {
        let tls = self.tls().and_then(|tls| tls.version().zip(tls.cipher()));
        // A lost connection has no peer address.
        Peer { address: self.tcp().peer_addr().ok(), tls }
    }

    /// The negotiated TLS parameters, if it uses TLS.
    #[must_use]
    pub fn session(&self) -> Option<Session> {
        let tls = self.tls()?;
        let shown = |protocol: &[u8]| String::from_utf8_lossy(protocol).into_owned();
        Some(Session {
            version: tls.version()?.replace("TLSv1_", "TLS 1."),
            cipher: tls.cipher()?.to_owned(),
            alpn: tls.alpn().map(shown),
            chain: tls.chain().unwrap_or_default(),
        })
    }

    /// Whether an idle connection is unusable for another request. Any data from the server then
    /// announces a close, such as a TLS alert or HTTP status 408.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.peek() != Err(Errno::AGAIN)
    }

    /// As [`Stream::is_closed`], but without a system call unless the runtime has seen bytes
    /// arrive.
    #[must_use]
    pub fn is_known_closed(&self) -> bool {
        let peeked = self.tcp().try_io(Interest::READABLE, || Ok(self.peek()?));
        !peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Is ready once the runtime has seen data or a close arrive. This makes no system call.
    pub(crate) fn poll_input(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tcp().poll_read_ready(cx)
    }

    /// Whether the other side has closed it, and nothing is left to read.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        !matches!(self.peek(), Ok(1..) | Err(Errno::AGAIN))
    }

    /// Whether the runtime has seen the other side close it, even if bytes are left to read. This
    /// makes no system call.
    pub(crate) fn has_seen_close(&self) -> bool {
        // The first question is much cheaper, and the answer is nearly always no.
        if self.tcp().try_io(Interest::READABLE, || Ok(())).is_err() {
            return false;
        }
        let ready = pin!(self.tcp().ready(Interest::READABLE));
        let polled = ready.poll(&mut Context::from_waker(Waker::noop()));
        matches!(polled, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    /// Drops a short message that has arrived, before the connection is closed.
    pub fn discard_input(&self) {
        // Usually there is nothing to read.
        let _discarded = recv(self.tcp(), &mut [0; FAREWELL_BYTES_MAX], RecvFlags::empty());
    }

    /// Closes the client's direction. TLS says nothing, because a server that has closed its socket
    /// would answer any bytes with a reset.
    pub(crate) fn stop_sending(&self) -> Result<(), Errno> {
        shutdown(self.tcp(), Shutdown::Write)
    }

    /// The error with which the connection was lost, as after a reset; it may be returned only once.
    /// There is no system call unless the runtime has seen something arrive.
    #[must_use]
    pub fn take_error(&self) -> Option<io::Error> {
        let taken = self.tcp().try_io(Interest::READABLE, || take_stream_error(self.tcp()));
        taken.unwrap_or_else(|error| (error.kind() != io::ErrorKind::WouldBlock).then_some(error))
    }

    fn peek(&self) -> Result<usize, Errno> {
        if let Self::Layered(stream) = self
            && stream.has_undelivered_bytes()
        {
            return Ok(1);
        }
        // Ask the kernel: on a busy core, the runtime's readiness state lags.
        recv(self.tcp(), &mut [0; 1], RecvFlags::PEEK).map(|(read, _)| read)
    }

    fn tcp(&self) -> &TcpStream {
        match self {
            Self::Tcp(socket) => &socket.tcp,
            Self::Tls(stream) => &stream.socket().tcp,
            Self::Layered(stream) => &stream.socket().tcp,
        }
    }

    fn tls(&self) -> Option<Negotiated<'_>> {
        match self {
            Self::Tcp(_) => None,
            Self::Tls(stream) => Some(Negotiated::Rustls(stream.connection(), &stream.choice)),
            Self::Layered(stream) => stream.tls(),
        }
    }

    /// Lets a short message pass a bandwidth limit at once, for a caller that cannot wait. Later
    /// writes make up for its time.
    pub fn expedite_write(&mut self, bytes: usize) {
        if let Self::Layered(stream) = self {
            stream.expedite_write(bytes);
        }
    }

    /// Sends bytes and advances the slice past them. Ready once the kernel has all of them.
    pub fn poll_send(&mut self, cx: &mut Context<'_>, bytes: &mut &[u8]) -> Poll<io::Result<()>> {
        while !bytes.is_empty() {
            match ready!(Pin::new(&mut *self).poll_write(cx, bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => *bytes = &bytes[written..],
            }
        }
        Pin::new(self).poll_flush(cx)
    }

    /// Sends bytes.
    ///
    /// # Errors
    ///
    /// If the connection is lost.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => {
                // The socket is nearly always ready: trying first saves a trip through the poller.
                match stream.tcp.try_write(bytes) {
                    Ok(written) if written == bytes.len() => Ok(()),
                    Ok(written) => stream.write_all(&bytes[written..]).await,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        stream.write_all(bytes).await
                    }
                    Err(error) => Err(error),
                }
            }
            Self::Tls(stream) => {
                stream.write_all(bytes).await?;
                stream.flush().await
            }
            Self::Layered(_) => {
                self.write_all(bytes).await?;
                self.flush().await
            }
        }
    }

    /// Reads available bytes into the buffer that the VUs of a core share; 0 at end of stream.
    ///
    /// # Errors
    ///
    /// If the connection is lost.
    pub async fn read(&mut self, scratch: &RefCell<Box<[u8]>>) -> io::Result<usize> {
        std::future::poll_fn(|cx| self.poll_read_shared(cx, scratch)).await
    }

    /// As [`Stream::read`].
    pub fn poll_read_shared(
        &mut self,
        cx: &mut Context<'_>,
        scratch: &RefCell<Box<[u8]>>,
    ) -> Poll<io::Result<usize>> {
        let mut scratch = scratch.borrow_mut();
        let mut buffer = ReadBuf::new(&mut scratch);
        // Unlike `try_read`, this concludes from a short read that the socket is empty, which saves
        // one of three system calls per request.
        ready!(Pin::new(self).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().len()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_read(cx, buffer),
            Self::Layered(stream) => stream.reader().poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, next_write(bytes)),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_write(cx, bytes),
            Self::Layered(stream) => stream.writer().poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_flush(cx),
            Self::Layered(stream) => stream.writer().poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(cx),
            Self::Layered(stream) => stream.writer().poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn has_ranges_for_sockets() -> bool {
        // Only Linux has this file.
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let version = release.split(['.', '-']).map_while(|it| it.parse::<u32>().ok());
        version.ge([6, 8])
    }

    #[test]
    fn options_are_set_before_a_reset_can_arrive() {
        let socket = configured_socket(([127, 0, 0, 1], 9).into(), None).unwrap();

        assert!(socket.nodelay().unwrap());
        assert!(socket.keepalive().unwrap());
    }

    #[tokio::test]
    async fn a_reset_right_after_the_handshake_is_reported_as_a_reset() {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scratch = RefCell::new([0; 8].into());
        let exchange = async {
            let mut stream = Stream::Tcp(connect(server.local_addr().unwrap(), None).await?);
            stream.read(&scratch).await.map_err(|error| Failure::of_io(&error))
        };
        let reset = async { server.accept().await.unwrap().0.set_zero_linger().unwrap() };

        let ((), result) = tokio::join!(reset, exchange);

        let message = result.unwrap_err().message;
        assert!(message.contains("Connection reset by peer"), "{message}");
    }

    #[tokio::test]
    async fn data_still_arrives_after_the_checks_of_an_idle_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = Stream::Tcp(connect(listener.local_addr().unwrap(), None).await.unwrap());
        let (mut server, _) = listener.accept().await.unwrap();
        let scratch = RefCell::new([0; 8].into());

        for _ in 0..3 {
            assert!(stream.take_error().is_none());
            assert!(!stream.is_closed() && !stream.is_known_closed() && !stream.has_ended());

            server.write_all(b"a").await.unwrap();
            let read = tokio::time::timeout(Duration::from_secs(60), stream.read(&scratch)).await;

            assert_eq!(read.unwrap().unwrap(), 1);
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_socket_that_reaches_itself_is_refused() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let own = socket.local_addr().unwrap();

        let error = connect_unless_self(socket, own).await.unwrap_err();

        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn many_connections_take_odd_and_even_ports_of_the_systems_range() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut ports = Vec::new();

        for _ in 0..MANY_CONNECTIONS + 60 {
            let stream = connect(server.local_addr().unwrap(), None).await.unwrap().tcp;
            ports.push(stream.local_addr().unwrap().port());
            // A reset leaves no port in TIME_WAIT.
            stream.set_zero_linger().unwrap();
            let _accepted = server.accept().unwrap();
            drop(stream);
        }

        let (first, last) = hyperscale_system::ephemeral_ports();
        assert!(ports.iter().all(|port| (first..=last).contains(port)), "{ports:?}");
        let parities: BTreeSet<u16> = ports.iter().map(|port| port % 2).collect();
        assert!(parities.len() == 2 || !has_ranges_for_sockets(), "{ports:?}");
    }
}
