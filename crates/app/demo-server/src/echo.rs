//! Echo servers for protocols other than HTTP/1.

use std::io;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{SinkExt as _, StreamExt as _};
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyperscale_system::socket::is_undelivered_datagram;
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

/// Echoes what the client sends, until it closes the connection. `Lines` is plain text that is not
/// HTTP. The `counters` are served at `/_target/stats`.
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
            counters.count_messages(count_line_messages(&bytes));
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

            // `rest` was read after the handshake request. `None` selects the default limits.
            let mut socket =
                WebSocketStream::from_partially_read(stream, rest, Role::Server, None).await;
            while let Some(Ok(message)) = socket.next().await {
                // The library responds to control frames itself.
                if message.is_text() || message.is_binary() {
                    counters.count_messages(1);
                    socket.send(message).await.map_err(io::Error::other)?;
                }
            }
            Ok(())
        }
    }
}

/// Counts the complete lines in `bytes`. A Redis command has several lines, and only its first one,
/// which begins with `*`, is counted.
fn count_line_messages(bytes: &[u8]) -> usize {
    // A Redis client sends this when it connects, so it is not a part of the load.
    if bytes == b"*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n" {
        return 0;
    }

    let is_redis = bytes.starts_with(b"*");
    let lines = bytes.split_inclusive(|&byte| byte == b'\n');
    lines.filter(|line| line.ends_with(b"\n") && (!is_redis || line.starts_with(b"*"))).count()
}

/// Serves an HTTP/2 connection, whose first `bytes` were read to detect the protocol.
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
                Some(request) => exchanges.push(echo_request(request?, counters)),
                None => return Poll::Ready(Ok(())),
            }
        }
        // A stream that was reset must not end the others.
        while let Poll::Ready(Some(_ended)) = exchanges.poll_next_unpin(cx) {}
        Poll::Pending
    })
    .await
}

/// Responds with the request's own body and content type. A gRPC call also gets the status OK, in
/// trailers, which then end the stream instead of the body.
async fn echo_request(
    (request, mut respond): (http::Request<h2::RecvStream>, h2::server::SendResponse<Bytes>),
    counters: &Counters,
) -> Result<(), h2::Error> {
    let content_type = request.headers().get(CONTENT_TYPE).cloned();
    let is_grpc = content_type
        .as_ref()
        .is_some_and(|content_type| content_type.as_bytes().starts_with(b"application/grpc"));

    let mut stream = request.into_body();
    let mut body = Vec::new();
    while let Some(chunk) = stream.data().await {
        let chunk = chunk?;
        stream.flow_control().release_capacity(chunk.len())?;
        body.extend_from_slice(&chunk);
    }
    counters.count_request(body.len());
    if is_grpc {
        counters.count_messages(1);
    }

    let mut response = http::Response::new(());
    response.headers_mut().extend(content_type.map(|content_type| (CONTENT_TYPE, content_type)));
    counters.count_response(body.len());
    // The last argument of both calls says whether the frame ends the stream.
    let mut response_body = respond.send_response(response, false)?;
    response_body.send_data(body.into(), !is_grpc)?;
    if is_grpc {
        let status = HeaderName::from_static("grpc-status");
        response_body
            .send_trailers([(status, HeaderValue::from_static("0"))].into_iter().collect())?;
    }
    Ok(())
}

/// Sends each datagram back to its sender.
pub(crate) async fn datagrams(socket: Option<&UdpSocket>, counters: &Counters) {
    let Some(socket) = socket else { return };
    let mut buffer = vec![0; 64 << 10];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((read, from)) => {
                counters.count_messages(1);
                // Like any datagram, the echo may get lost.
                drop(socket.send_to(&buffer[..read], from).await);
            }
            // A client that has left must not delay the others.
            Err(error) if is_undelivered_datagram(&error) => {}
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}
