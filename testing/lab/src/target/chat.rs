//! A chat room for WebSocket and Socket.IO clients. It acknowledges every message, even one that
//! it never delivers.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Connection, Request, RunningTarget};
use crate::case::paths;
use crate::log::Outcome;

/// RFC 6455 defines this suffix for the key of a handshake, and the opcodes.
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const TEXT: u8 = 1;
const CLOSE: u8 = 8;
/// The longest frame that has its length in its second byte.
const SHORT_FRAME_MAX: u8 = 125;

/// The prefixes of Socket.IO packets within Engine.IO.
const OPEN: &str = "0";
const CONNECT: &str = "40";
const EVENT: &str = "42";
const ACKNOWLEDGMENT: &str = "43";

/// Completes the handshake with `key`, and serves a member until it leaves.
pub(super) async fn serve(
    target: &Arc<RunningTarget>,
    stream: &mut TcpStream,
    connection: Connection,
    request: &Request,
    key: &str,
) -> io::Result<()> {
    let is_socket_io = request.path == "socket.io";
    let mut member = Member { target, stream, connection, vu: &request.vu, is_socket_io };

    member.log(paths::CONNECT);
    let served = member.serve(key).await;
    member.log(paths::CLOSE);

    served?;
    member.send(CLOSE, "").await
}

struct Member<'a> {
    target: &'a Arc<RunningTarget>,
    stream: &'a mut TcpStream,
    connection: Connection,
    vu: &'a str,
    is_socket_io: bool,
}

impl Member<'_> {
    async fn serve(&mut self, key: &str) -> io::Result<()> {
        self.greet(key).await?;
        let mut broadcasts = self.target.chat.subscribe();

        loop {
            let mut first_byte = [0];
            tokio::select! {
                peeked = self.stream.peek(&mut first_byte) => {
                    peeked?;
                    let Some(text) = self.receive().await? else { return Ok(()) };
                    self.accept_message(&text).await?;
                }
                broadcast = broadcasts.recv() => {
                    let (sender, text) = broadcast.map_err(io::Error::other)?;
                    if sender != self.connection {
                        self.send(TEXT, &text).await?;
                    }
                }
            }
        }
    }

    async fn greet(&mut self, key: &str) -> io::Result<()> {
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{KEY_SUFFIX}").as_bytes());
        let head = format!(
            "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
             sec-websocket-accept: {}\r\n\r\n",
            STANDARD.encode(hash)
        );
        self.stream.write_all(head.as_bytes()).await?;

        if self.is_socket_io {
            let session = r#"{"sid":"s","upgrades":[],"pingInterval":60000,"pingTimeout":60000}"#;
            self.send(TEXT, &format!("{OPEN}{session}")).await?;
            self.receive().await?;
            self.send(TEXT, &format!(r#"{CONNECT}{{"sid":"s"}}"#)).await?;
        }
        Ok(())
    }

    async fn accept_message(&mut self, text: &str) -> io::Result<()> {
        let (message, acknowledgment) = if self.is_socket_io {
            let event = text.strip_prefix(EVENT).and_then(|event| event.split_once('['));
            let Some((number, arguments)) = event else { return Ok(()) };
            (format!("{EVENT}[{arguments}"), format!("{ACKNOWLEDGMENT}{number}[true]"))
        } else {
            (text.to_owned(), "accepted".to_owned())
        };
        self.log(paths::SAY);
        self.send(TEXT, &acknowledgment).await?;

        let (id, reply) = self.target.receive(&self.request(paths::DELIVERY), self.connection);
        let target = Arc::clone(self.target);
        let sender = self.connection;
        tokio::task::spawn_local(async move {
            super::server::sleep(reply.delay).await;
            // The sender is a member too.
            if target.chat.send((sender, message)).is_ok_and(|members| members > 1) {
                target.update(id, Some(200), Outcome::Answered);
            }
        });
        Ok(())
    }

    fn request(&self, path: &str) -> Request {
        Request { path: path.to_owned(), vu: self.vu.to_owned(), ..Request::default() }
    }

    /// Logs something that succeeds at once.
    fn log(&self, path: &str) {
        let (id, _) = self.target.receive(&self.request(path), self.connection);
        self.target.update(id, Some(200), Outcome::Answered);
    }

    /// Returns `None` when the client closes the WebSocket.
    async fn receive(&mut self) -> io::Result<Option<String>> {
        let mut head = [0; 6];
        self.stream.read_exact(&mut head).await?;
        let [first, second, mask @ ..] = head;
        let length = second & 0x7f;
        assert!(length <= SHORT_FRAME_MAX, "the lab's tests send only short messages");

        let mut payload = vec![0; length.into()];
        self.stream.read_exact(&mut payload).await?;
        payload.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
        Ok((first & 0x0f != CLOSE).then(|| String::from_utf8_lossy(&payload).into_owned()))
    }

    async fn send(&mut self, opcode: u8, text: &str) -> io::Result<()> {
        let frame = [&[0x80 | opcode, text.len() as u8], text.as_bytes()].concat();
        self.stream.write_all(&frame).await
    }
}
