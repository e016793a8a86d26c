//! What the server does after it has read a request.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::ops::ControlFlow;
use std::time::Duration;

use crate::discard_input;

/// A scripted response. By default, it is sent at once and the connection stays open.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Response {
    /// The status line and the headers, except `content-length`. A raw response has none.
    head: Option<String>,
    body: Vec<u8>,
    delay: Duration,
    ending: Ending,
}

#[derive(Debug, Clone, Copy, Default)]
enum Ending {
    #[default]
    KeepAlive,
    Close,
    Hang,
}

impl Response {
    /// A response with a status such as `404 Not Found`. The server adds `content-length`.
    pub fn status(status: &str) -> Self {
        Self { head: Some(format!("HTTP/1.1 {status}\r\n")), ..Self::default() }
    }

    /// A response with the status `200 OK`.
    pub fn ok() -> Self {
        Self::status("200 OK")
    }

    /// Exactly these bytes, which may be incomplete or invalid HTTP.
    pub fn raw(bytes: impl Into<Vec<u8>>) -> Self {
        Self::default().body(bytes)
    }

    /// Closes the connection without a response.
    pub fn close() -> Self {
        Self::default().then_close()
    }

    /// Adds a header. Panics if the response is raw.
    pub fn header(mut self, name: &str, value: impl Display) -> Self {
        let head = self.head.as_mut().expect("a raw response includes its own headers");
        head.push_str(&format!("{name}: {value}\r\n"));
        self
    }

    /// Sets the body.
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Waits before sending the first byte.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Closes the connection after the response, without announcing that in a header.
    pub fn then_close(self) -> Self {
        Self { ending: Ending::Close, ..self }
    }

    /// Keeps the connection open after the response, but never sends on it again.
    pub fn then_hang(self) -> Self {
        Self { ending: Ending::Hang, ..self }
    }

    /// Sends the response in one write, and returns whether to read another request.
    pub(crate) fn send(self, mut stream: &TcpStream) -> io::Result<ControlFlow<()>> {
        let bytes = match self.head {
            Some(head) => {
                let head = format!("{head}content-length: {}\r\n\r\n", self.body.len());
                [head.into_bytes(), self.body].concat()
            }
            None => self.body,
        };

        std::thread::sleep(self.delay);
        stream.write_all(&bytes)?;

        match self.ending {
            Ending::KeepAlive => Ok(ControlFlow::Continue(())),
            Ending::Close => Ok(ControlFlow::Break(())),
            Ending::Hang => discard_input(stream).map(ControlFlow::Break),
        }
    }
}
