//! Serves the target's model over HTTP/1.1.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Connection, Ending, Request, RunningTarget, chat};
use crate::case::paths;
use crate::log::Outcome;

/// The bytes of a body that a truncated response still has.
const TRUNCATED_BYTES: usize = 3;

/// An HTTP request.
struct Message {
    head: String,
    body: String,
}

impl Message {
    fn url(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }
}

/// Serves a connection until it ends. A client may leave at any time, which is not an error.
pub(crate) async fn serve(
    target: Arc<RunningTarget>,
    mut stream: TcpStream,
    connection: Connection,
) {
    let _has_client_left = serve_requests(&target, &mut stream, connection).await.is_err();
}

async fn serve_requests(
    target: &Arc<RunningTarget>,
    stream: &mut TcpStream,
    connection: Connection,
) -> io::Result<()> {
    loop {
        let message = read_message(stream).await?;
        let request = Request::parse(message.url(), &message.body);
        if let Some(key) = message.header("sec-websocket-key") {
            return chat::serve(target, stream, connection, &request, key).await;
        }

        let (id, reply) = target.receive(&request, connection);
        let has_client_left = tokio::select! {
            biased;
            () = departure(stream) => true,
            () = wait_before_response(target, &request, reply.delay) => false,
        };
        if has_client_left {
            target.update(id, None, Outcome::Unanswered);
            return Ok(());
        }

        let body = target.state().behavior.body(&request.path, id, &reply);
        let location = if reply.status == 302 {
            format!("location: /{}\r\n", paths::SIGN_IN)
        } else {
            String::new()
        };
        let head = format!(
            "HTTP/1.1 {} Status\r\n{location}content-type: application/json\r\ncontent-length: {}\r\n\r\n",
            reply.status,
            body.len()
        );
        let status = Some(reply.status);
        match reply.ending {
            Ending::Complete => {
                target.update(id, status, Outcome::Answered);
                stream.write_all((head + &body).as_bytes()).await?;
            }
            Ending::OnlyHead => {
                target.update(id, status, Outcome::Unanswered);
                stream.write_all(head.as_bytes()).await?;
                departure(stream).await;
                target.update(id, None, Outcome::Unanswered);
                return Ok(());
            }
            Ending::Truncated => {
                target.update(id, status, Outcome::Truncated);
                return stream.write_all((head + &body[..TRUNCATED_BYTES]).as_bytes()).await;
            }
            Ending::Reset => {
                target.update(id, None, Outcome::Reset);
                return stream.set_zero_linger();
            }
        }
    }
}

async fn wait_before_response(target: &RunningTarget, request: &Request, delay: f64) {
    if target.case.held_path() == Some(&request.path) {
        let mut is_released = target.is_released.subscribe();
        // The target owns the sender, so the channel cannot close.
        drop(is_released.wait_for(|is_released| *is_released).await);
    }
    sleep(delay).await;
}

/// Waits for a time, which can be infinite.
pub(super) async fn sleep(seconds: f64) {
    match Duration::try_from_secs_f64(seconds) {
        Ok(Duration::ZERO) => {}
        Ok(delay) => tokio::time::sleep(delay).await,
        Err(_infinite) => std::future::pending().await,
    }
}

/// Waits until the client closes or resets the connection. It sends nothing before a response.
async fn departure(stream: &mut TcpStream) {
    while stream.read_u8().await.is_ok() {}
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Message> {
    let mut bytes = Vec::with_capacity(1_024);
    loop {
        if stream.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let text = String::from_utf8_lossy(&bytes);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let message = Message { head: head.to_owned(), body: body.to_owned() };
        let length = message.header("content-length").map_or(Ok(0), str::parse);
        if body.len() >= length.map_err(io::Error::other)? {
            return Ok(message);
        }
    }
}
