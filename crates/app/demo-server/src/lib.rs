//! A fast target server for load tests that counts its traffic and misbehaves on request.
//!
//! | path | response |
//! |---|---|
//! | `/` | `200`, two bytes |
//! | `/bytes/N` | `200`, N bytes (at most 64 MiB) |
//! | `/delay/MS` | `200` after MS milliseconds |
//! | `/status/CODE` | that status |
//! | `/json` | `200`, a small JSON document |
//! | `/v1/chat/completions` | `200`, a stream of two tokens in OpenAI's format |
//! | `/echo` | `200`, the request's body |
//! | `/headers` | `200`, the request's head |
//! | `/cookie/VALUE` | `200`, and sets the cookie `target` |
//! | `/redirect/N` | `302` to `/redirect/N-1`, or to `/` |
//! | `POST /shop/login` | `200`, a `token` for `{"user": NAME, "password": "demo"}`, else `401` |
//! | `/shop/products`, `/shop/products/ID` | `200`, all or one; `401` without the login's token |
//! | `POST /shop/orders` | `201`, the order `{"product": ID, "quantity": N}`; needs the token |
//! | `/stall` | none, ever |
//! | `/reset` | none; the connection is reset |
//! | `/_target/stats` | the counts since the start or the last reset; not counted |
//! | `POST /_target/reset` | counts from zero |
//!
//! Other protocols are echoed: request bodies over HTTP/2 without TLS, including gRPC; WebSocket
//! messages, on any path that does not simulate a failure; TCP lines that are not HTTP; and UDP
//! datagrams.

mod clock;
mod count;
mod echo;
mod response;
mod shop;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio_rustls::TlsAcceptor;

pub use crate::count::Stats;
pub use crate::tls::{TlsError, acceptor};

use crate::count::Counters;
use crate::echo::Protocol;
use crate::response::{Delivery, respond};

/// Maximum size of a request's head, and of its body.
const REQUEST_BYTES_MAX: usize = 64 << 20;
const HEADERS_MAX: usize = 64;
/// Listen backlog: thousands of VUs connect at once, and one that finds the queue full retries only
/// after a second. The system may allow fewer.
const BACKLOG: u32 = 16 << 10;
const READ_BYTES: usize = 16 << 10;

/// A bound target.
pub struct Target {
    listener: TcpListener,
    /// At the same port, unless another program has it.
    datagrams: Option<UdpSocket>,
    counters: Arc<Counters>,
    tls: Option<TlsAcceptor>,
    /// Whether unknown paths, and those of the shop, get the response of `/json`.
    pub any_path: bool,
}

/// Reads what a target has counted.
#[derive(Debug, Clone)]
pub struct Handle(Arc<Counters>);

impl Handle {
    /// The current counts.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }
}

impl Target {
    /// Binds an address; with an acceptor, the target uses TLS.
    ///
    /// # Errors
    ///
    /// If the address cannot be bound.
    pub async fn bind(address: SocketAddr, tls: Option<TlsAcceptor>) -> io::Result<Self> {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let listener = socket.listen(BACKLOG)?;
        let datagrams = UdpSocket::bind(listener.local_addr()?).await.ok();
        Ok(Self { listener, datagrams, counters: Arc::new(Counters::new()), tls, any_path: false })
    }

    /// The address that was bound.
    ///
    /// # Errors
    ///
    /// If the system does not know it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// A handle for reading the counters while the target serves.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle(Arc::clone(&self.counters))
    }

    /// Serves until it is dropped.
    ///
    /// The future is boxed so that it is compiled in this crate, which is optimized for speed. The
    /// body of an `async fn` is compiled in the crate that awaits it.
    pub fn serve(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            tokio::join!(self.accept(), echo::datagrams(self.datagrams.as_ref(), &self.counters));
        })
    }

    async fn accept(&self) {
        loop {
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(_) => {
                    // Out of descriptors, most likely: connections must end before others begin.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                }
            };
            let (counters, tls) = (Arc::clone(&self.counters), self.tls.clone());
            let any_path = self.any_path;
            tokio::spawn(async move {
                counters.connection();
                // A client that disconnects is not the target's failure, so errors are ignored.
                drop(serve(stream, tls, &counters, any_path).await);
            });
        }
    }
}

async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    counters: &Counters,
    any_path: bool,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    match tls {
        None => {
            let ends = exchange_all(stream, counters, any_path).await?;
            match ends {
                End::Closed => {}
                End::Reset(stream) => stream.set_zero_linger()?,
                End::Other(stream, protocol) => echo::serve(stream, protocol, counters).await?,
            }
        }
        Some(tls) => {
            let ends = exchange_all(tls.accept(stream).await?, counters, any_path).await?;
            match ends {
                End::Closed => {}
                End::Reset(stream) => stream.get_ref().0.set_zero_linger()?,
                End::Other(stream, protocol) => echo::serve(stream, protocol, counters).await?,
            }
        }
    }
    Ok(())
}

enum End<S> {
    Closed,
    Reset(S),
    /// The client continues with another protocol.
    Other(S, Protocol),
}

async fn exchange_all<S>(mut stream: S, counters: &Counters, any_path: bool) -> io::Result<End<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut input = Vec::with_capacity(READ_BYTES);
    let mut output = Vec::with_capacity(1 << 10);
    let mut has_request = false;
    loop {
        input.reserve(READ_BYTES);
        if stream.read_buf(&mut input).await? == 0 {
            return Ok(End::Closed);
        }
        // A TLS handshake does not begin with a printable character, and must not be echoed.
        let is_text = input.first().is_some_and(u8::is_ascii_graphic);
        if !has_request && is_text && parse(&input).is_err() {
            let is_http2 = input.starts_with(b"PRI * HTTP/2");
            let protocol = if is_http2 { Protocol::Http2(input) } else { Protocol::Lines(input) };
            return Ok(End::Other(stream, protocol));
        }
        let mut begin = 0;
        while let Some(request) = parse(&input[begin..])? {
            has_request = true;
            let refuses = ["/status/", "/delay/", "/stall", "/reset"];
            let is_refused = refuses.iter().any(|path| request.path.starts_with(path));
            if let Some(key) = request.websocket_key.clone().filter(|_| !is_refused) {
                let rest = input.split_off(begin + request.len);
                return Ok(End::Other(stream, Protocol::WebSocket { key, rest }));
            }
            let (head, body) = input[begin..begin + request.len].split_at(request.head_len);
            let is_keep_alive = request.is_keep_alive;
            let delivery = respond(counters, &request, (head, body), any_path, &mut output);
            begin += request.len;
            match delivery {
                Delivery::Now => {}
                Delivery::After(delay) => {
                    flush(&mut stream, &mut output, 0).await?;
                    tokio::time::sleep(delay).await;
                    response::empty(counters, &mut output);
                }
                Delivery::Never => std::future::pending().await,
                Delivery::Reset => return Ok(End::Reset(stream)),
            }
            if !is_keep_alive {
                flush(&mut stream, &mut output, 0).await?;
                return Ok(End::Closed);
            }
        }
        input.drain(..begin);
        flush(&mut stream, &mut output, 1 << 20).await?;
    }
}

async fn flush<S>(stream: &mut S, output: &mut Vec<u8>, keep: usize) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
{
    stream.write_all(output).await?;
    stream.flush().await?;
    output.clear();
    if keep > 0 {
        output.shrink_to(keep);
    }
    Ok(())
}

/// A whole request at the start of a buffer.
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    head_len: usize,
    len: usize,
    is_keep_alive: bool,
    /// Whether the response must include `connection: keep-alive`; HTTP/1.0 closes otherwise.
    pub(crate) promises_keep_alive: bool,
    /// Set if it asks for a WebSocket.
    websocket_key: Option<String>,
}

fn parse(bytes: &[u8]) -> io::Result<Option<Request>> {
    let bad = |message: &str| io::Error::new(io::ErrorKind::InvalidData, message.to_owned());
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let head_len = match request.parse(bytes) {
        Ok(httparse::Status::Complete(len)) => len,
        Ok(httparse::Status::Partial) if bytes.len() > REQUEST_BYTES_MAX => {
            return Err(bad("the request is too large"));
        }
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
    };
    let (mut body_len, mut websocket_key) = (0, None);
    let mut is_keep_alive = request.version == Some(1);
    for header in request.headers.iter() {
        if header.name.eq_ignore_ascii_case("content-length") {
            let text = std::str::from_utf8(header.value).unwrap_or_default().trim();
            body_len = text.parse().map_err(|error| bad(&format!("`{text}`: {error}")))?;
        } else if header.name.eq_ignore_ascii_case("connection") {
            is_keep_alive = !header.value.eq_ignore_ascii_case(b"close")
                && (is_keep_alive || header.value.eq_ignore_ascii_case(b"keep-alive"));
        } else if header.name.eq_ignore_ascii_case("sec-websocket-key") {
            websocket_key = std::str::from_utf8(header.value).ok().map(str::to_owned);
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return Err(bad("request bodies need a content length here"));
        }
    }
    if body_len > REQUEST_BYTES_MAX {
        return Err(bad("the request is too large"));
    }
    let len = head_len + body_len;
    if bytes.len() < len {
        return Ok(None);
    }
    let method = request.method.unwrap_or_default().to_owned();
    let path = match request.path.unwrap_or_default() {
        // A request to a proxy has an absolute URL (RFC 9112, section 3.2.2).
        url if url.starts_with("http://") => {
            let path = url["http://".len()..].find('/').map(|at| &url["http://".len() + at..]);
            path.unwrap_or("/").to_owned()
        }
        path => path.to_owned(),
    };
    let promises_keep_alive = is_keep_alive && request.version != Some(1);
    Ok(Some(Request {
        method,
        path,
        head_len,
        len,
        is_keep_alive,
        promises_keep_alive,
        websocket_key,
    }))
}
