//! Echo servers for protocols other than HTTP/1.

use std::io;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{SinkExt as _, StreamExt as _};
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UdpSocket;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::READ_BYTES;
use crate::count::Counters;

/// The protocol that a connection continues with, and the bytes already read from it.
pub(crate) enum Protocol {
    Http2(Vec<u8>),
    Lines(Vec<u8>),
    WebSocket { key: String, rest: Vec<u8> },
}

pub(crate) async fn serve<S>(
    mut stream: S,
    protocol: Protocol,
    counters: &Counters,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    match protocol {
        Protocol::Http2(bytes) => http2(stream, bytes, counters).await.map_err(io::Error::other),
        Protocol::Lines(mut bytes) => loop {
            // A Redis command has several lines, the first of which begins with `*`.
            let is_redis = bytes.starts_with(b"*");
            let lines = bytes.split_inclusive(|&byte| byte == b'\n');
            let begins = |line: &&[u8]| !is_redis || line.starts_with(b"*");
            counters.messages(lines.filter(|line| line.ends_with(b"\n") && begins(line)).count());
            stream.write_all(&bytes).await?;
            stream.flush().await?;
            bytes.clear();
            bytes.reserve(READ_BYTES);
            if stream.read_buf(&mut bytes).await? == 0 {
                return Ok(());
            }
        },
        Protocol::WebSocket { key, rest } => {
            let accept = derive_accept_key(key.as_bytes());
            let head = format!(
                "HTTP/1.1 101 -\r\nupgrade: websocket\r\nconnection: upgrade\r\n\
                 sec-websocket-accept: {accept}\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).await?;
            stream.flush().await?;
            let role = Role::Server;
            let mut socket = WebSocketStream::from_partially_read(stream, rest, role, None).await;
            while let Some(Ok(message)) = socket.next().await {
                if (message.is_text() || message.is_binary())
                    && let Err(error) = {
                        counters.messages(1);
                        socket.send(message).await
                    }
                {
                    return Err(io::Error::other(error));
                }
            }
            Ok(())
        }
    }
}

/// Each request gets its body back, as a gRPC call does.
async fn http2<S>(stream: S, bytes: Vec<u8>, counters: &Counters) -> Result<(), h2::Error>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (read, write) = tokio::io::split(stream);
    let stream = tokio::io::join(io::Cursor::new(bytes).chain(read), write);
    let mut connection = h2::server::handshake(stream).await?;
    let mut exchanges = FuturesUnordered::new();
    // All requests that have arrived are answered before the connection is polled again: it then
    // sends the responses in one write.
    std::future::poll_fn(|cx| {
        while let Poll::Ready(request) = connection.poll_accept(cx) {
            match request {
                Some(request) => exchanges.push(exchange(request?, counters)),
                None => return Poll::Ready(Ok(())),
            }
        }
        // A stream that was reset must not end the others.
        while let Poll::Ready(Some(_ended)) = exchanges.poll_next_unpin(cx) {}
        Poll::Pending
    })
    .await
}

async fn exchange(
    (request, mut respond): (http::Request<h2::RecvStream>, h2::server::SendResponse<Bytes>),
    counters: &Counters,
) -> Result<(), h2::Error> {
    let kind = request.headers().get(CONTENT_TYPE).cloned();
    let is_grpc =
        kind.as_ref().is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let mut stream = request.into_body();
    let mut body = Vec::new();
    while let Some(piece) = stream.data().await {
        let piece = piece?;
        stream.flow_control().release_capacity(piece.len())?;
        body.extend_from_slice(&piece);
    }
    counters.request(body.len());
    if is_grpc {
        counters.messages(1);
    }
    let mut response = http::Response::new(());
    response.headers_mut().extend(kind.map(|kind| (CONTENT_TYPE, kind)));
    counters.response(body.len());
    let mut out = respond.send_response(response, false)?;
    out.send_data(body.into(), !is_grpc)?;
    if is_grpc {
        let status = HeaderName::from_static("grpc-status");
        out.send_trailers([(status, HeaderValue::from_static("0"))].into_iter().collect())?;
    }
    Ok(())
}

pub(crate) async fn datagrams(socket: Option<&UdpSocket>, counters: &Counters) {
    let Some(socket) = socket else { return };
    let mut buffer = vec![0; 64 << 10];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((read, from)) => {
                counters.messages(1);
                // Like any datagram, the echo may get lost.
                drop(socket.send_to(&buffer[..read], from).await);
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}
