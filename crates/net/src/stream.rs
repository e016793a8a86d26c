//! One connection, in clear text or with TLS.

use std::cell::RefCell;
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyperscale_model::Outcome;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::{clock, tls};

/// Bytes that a core reads at once.
pub const SCRATCH_BYTES: usize = 64 << 10;
/// The largest head of a proxy's response, and its most headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 128;

/// Why an exchange failed, in the words of an outcome.
#[derive(Debug)]
pub struct Failure {
    /// The outcome.
    pub outcome: Outcome,
    /// What happened.
    pub message: String,
    /// Whether the connection had been used before and not one byte of a response came: the server
    /// closed it while it was idle.
    pub is_stale: bool,
    /// The cause, where the outcome does not tell it.
    pub kind: FailureKind,
}

/// Causes of failures that callers tell apart within an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The outcome says all that is known.
    Other,
    /// The URL cannot be parsed.
    InvalidUrl,
    /// The test blocks the host or the address.
    Blocked,
    /// Nothing listens on the port.
    Refused,
    /// The body cannot be decompressed.
    Undecodable,
}

impl Failure {
    /// A failure with an outcome, in words.
    pub fn new(outcome: Outcome, message: impl Into<String>) -> Self {
        Self { outcome, message: message.into(), is_stale: false, kind: FailureKind::Other }
    }
}

/// Where a connection leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// Whether it speaks TLS.
    pub is_tls: bool,
    /// The host, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// What a TLS handshake agreed on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The version, such as `TLS 1.3`.
    pub version: String,
    /// The cipher suite, by its name in the registry.
    pub cipher: String,
    /// The protocol that was agreed on, if the other side said one.
    pub alpn: Option<String>,
    /// The certificates that the other side showed (DER), its own first.
    pub chain: Vec<Vec<u8>>,
}

/// Who is at the other end of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Peer {
    /// Its address, or that of the proxy.
    pub address: Option<SocketAddr>,
    /// The version and the cipher suite of TLS, as rustls names them.
    pub tls: Option<(&'static str, &'static str)>,
}

/// How long it took to open a connection.
#[derive(Debug, Clone, Copy)]
pub struct Opened {
    /// Opening of the TCP connection.
    pub connect: Duration,
    /// The TLS handshake, if there was one.
    pub tls: Option<Duration>,
}

/// How an origin is reached.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectOptions<'a> {
    /// The name that its certificate must have, if not its host.
    pub server_name: Option<&'a str>,
    /// The local address to connect from.
    pub source: Option<IpAddr>,
    /// Whether what is connected to is a proxy.
    pub is_proxied: bool,
}

/// Asks a proxy for a tunnel (RFC 9110, section 9.3.6).
async fn tunnel(stream: &mut TcpStream, origin: &Origin) -> Result<(), String> {
    let host = if origin.host.contains(':') {
        format!("[{}]:{}", origin.host, origin.port)
    } else {
        format!("{}:{}", origin.host, origin.port)
    };
    let request = format!("CONNECT {host} HTTP/1.1\r\nhost: {host}\r\n\r\n");
    let lost = |error: io::Error| format!("lost the connection to the proxy: {error}");
    stream.write_all(request.as_bytes()).await.map_err(lost)?;
    let mut head = Vec::new();
    // One byte at a time: what follows the head is the tunnel's.
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() > HEAD_BYTES_MAX {
            return Err("the response of the proxy is incomplete".to_owned());
        }
        head.push(stream.read_u8().await.map_err(lost)?);
    }
    let mut response = httparse::Response::new(&mut []);
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let parser = httparse::ParserConfig::default();
    match parser.parse_response_with_uninit_headers(&mut response, &head, &mut headers) {
        Ok(_) => match response.code.unwrap_or(0) {
            200..300 => Ok(()),
            status => Err(format!("the proxy refused the tunnel with status {status}")),
        },
        Err(error) => Err(format!("invalid response of the proxy: {error}")),
    }
}

/// A connection.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Stream {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Connects, and shakes hands if there is a connector for TLS.
    ///
    /// # Errors
    ///
    /// With the outcome `connect` or `tls`.
    pub async fn open(
        origin: &Origin,
        address: SocketAddr,
        connector: Option<&TlsConnector>,
        options: ConnectOptions<'_>,
        (connect_timeout, tls_timeout): (Duration, Duration),
    ) -> Result<(Self, Opened), Failure> {
        let start = clock::now();
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let socket = socket.map_err(|error| Failure::new(Outcome::Connect, error.to_string()))?;
        if let Some(source) = options.source
            && let Err(error) = socket.bind(SocketAddr::new(source, 0))
        {
            let message = format!("cannot connect from {source}: {error}");
            return Err(Failure::new(Outcome::Connect, message));
        }
        let stream = tokio::time::timeout(connect_timeout, socket.connect(address)).await;
        let mut stream = match stream {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                let kind = match error.kind() {
                    std::io::ErrorKind::ConnectionRefused => FailureKind::Refused,
                    _ => FailureKind::Other,
                };
                let message = format!("{address}: {error}");
                return Err(Failure { kind, ..Failure::new(Outcome::Connect, message) });
            }
            Err(_) => {
                let message = format!("{address}: no connection within {connect_timeout:?}");
                return Err(Failure::new(Outcome::Connect, message));
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            return Err(Failure::new(Outcome::Connect, error.to_string()));
        }
        if options.is_proxied && connector.is_some() {
            let opened = tokio::time::timeout(connect_timeout, tunnel(&mut stream, origin)).await;
            let opened =
                opened.unwrap_or_else(|_| Err(format!("no tunnel within {connect_timeout:?}")));
            opened.map_err(|why| Failure::new(Outcome::Connect, format!("{address}: {why}")))?;
        }
        let connect = clock::now() - start;
        let (stream, tls) = if let Some(connector) = connector {
            let name = options.server_name.unwrap_or(&origin.host).to_owned();
            let name = ServerName::try_from(name)
                .map_err(|error| Failure::new(Outcome::Tls, error.to_string()))?;
            // It is large, and thousands of VUs may connect at once.
            let handshake = Box::pin(connector.connect(name, stream));
            let stream = match tokio::time::timeout(tls_timeout, handshake).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(error)) => return Err(Failure::new(Outcome::Tls, tls::in_words(&error))),
                Err(_) => {
                    let message = format!("no TLS session within {tls_timeout:?}");
                    return Err(Failure::new(Outcome::Tls, message));
                }
            };
            let tls = clock::now() - start - connect;
            (Self::Tls(Box::new(stream)), Some(tls))
        } else {
            (Self::Tcp(stream), None)
        };
        Ok((stream, Opened { connect, tls }))
    }

    /// The protocol that the server chose in the TLS handshake.
    #[must_use]
    pub fn alpn(&self) -> Option<&[u8]> {
        let Self::Tls(stream) = self else { return None };
        stream.get_ref().1.alpn_protocol()
    }

    /// Who is at the other end.
    #[must_use]
    pub fn peer(&self) -> Peer {
        let (stream, tls) = match self {
            Self::Tcp(stream) => (stream, None),
            Self::Tls(stream) => {
                let (stream, tls) = stream.get_ref();
                let version = tls.protocol_version().and_then(|version| version.as_str());
                let cipher = tls.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str());
                (stream, version.zip(cipher))
            }
        };
        // A connection that is lost already has none.
        Peer { address: stream.peer_addr().ok(), tls }
    }

    /// What the TLS handshake agreed on, if there was one.
    #[must_use]
    pub fn session(&self) -> Option<Session> {
        let Self::Tls(stream) = self else { return None };
        let tls = stream.get_ref().1;
        let shown = |protocol: &[u8]| String::from_utf8_lossy(protocol).into_owned();
        let chain = tls.peer_certificates().unwrap_or_default();
        Some(Session {
            version: tls.protocol_version()?.as_str()?.replace("TLSv1_", "TLS 1."),
            cipher: tls.negotiated_cipher_suite()?.suite().as_str()?.to_owned(),
            alpn: tls.alpn_protocol().map(shown),
            chain: chain.iter().map(|certificate| certificate.to_vec()).collect(),
        })
    }

    /// Whether a connection that waits for no answer can carry no other request: a server that then says
    /// anything says that it closes it, as TLS does, and HTTP with the status 408.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.peek() != Err(Errno::AGAIN)
    }

    /// Whether the other side has closed it, and nothing is left to read.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        !matches!(self.peek(), Ok(1..) | Err(Errno::AGAIN))
    }

    fn peek(&self) -> Result<usize, Errno> {
        let stream = match self {
            Self::Tcp(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        };
        // The runtime of a busy core learns of it late, so the kernel is asked.
        recv(stream, &mut [0; 1], RecvFlags::PEEK).map(|(read, _)| read)
    }

    /// Sends bytes.
    ///
    /// # Errors
    ///
    /// If the connection is lost.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => {
                // The socket is nearly always ready: trying first saves a round through the poller.
                match stream.try_write(bytes) {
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
        }
    }

    /// Reads what there is into a buffer that the users of a core share; 0 at the end.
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
        // Unlike `try_read`, this concludes from a short read that the socket is empty, which saves one of
        // three system calls per request.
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
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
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
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
