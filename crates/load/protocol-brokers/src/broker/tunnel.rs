//! A stream of bytes within the binary messages of a WebSocket, as MQTT uses it.

use bytes::BytesMut;
use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::websocket::{self, Kind, Message, Reader, Violation};
use hyperscale_protocol::wire::{Wire, broken, closed, foreign, refused};
use url::{Position, Url};

const HEADERS_MAX: usize = 200;

#[derive(Default)]
pub(crate) struct Tunnel {
    reader: Reader,
    /// The content of the messages that have arrived.
    pub(crate) input: BytesMut,
    /// Frames to send.
    pub(crate) out: Vec<u8>,
    /// The number of bytes of the stream that they hold.
    pub(super) holds: usize,
    is_closed: bool,
}

impl Tunnel {
    /// Upgrades a new connection.
    pub(crate) async fn open(
        wire: &mut Wire,
        url: &ServerUrl,
        subprotocol: &str,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let (host, key) = (&url.origin.host, websocket::new_key());
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        let mut target =
            Url::parse(&format!("{}://{host}:{}", url.scheme, url.origin.port)).map_err(broken)?;
        target.set_path(if url.path.is_empty() { subprotocol } else { &url.path });
        if !url.query.is_empty() {
            target.query_pairs_mut().extend_pairs(&url.query);
        }
        let request = format!(
            "GET {} HTTP/1.1\r\nhost: {}\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: {key}\r\nsec-websocket-protocol: {subprotocol}\r\n\r\n",
            &target[Position::BeforePath..],
            &target[Position::BeforeHost..Position::AfterPort],
        );
        wire.send(request.as_bytes(), trace).await?;
        let status = wire.line(trace).await?;
        match status.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1)) {
            Some("101") => {}
            Some(status) => {
                return Err(refused(format!(
                    "the server refused the WebSocket with status {status}"
                )));
            }
            None => return Err(foreign("WebSocket", status.as_bytes())),
        }
        let (accept, mut is_accepted) = (websocket::accept_of(&key), false);
        for _ in 0..HEADERS_MAX {
            match wire.line(trace).await?.split_once(':') {
                Some((name, value)) => {
                    is_accepted |=
                        name.eq_ignore_ascii_case("sec-websocket-accept") && value.trim() == accept
                }
                None if is_accepted => return Ok(Self::default()),
                None => break,
            }
        }
        Err(broken("the response belongs to another request (`sec-websocket-accept`)"))
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        websocket::write(&mut self.out, Kind::Binary, bytes, None);
    }

    /// Moves the content of frames to `input`. Fails once the server has closed the WebSocket, and
    /// the caller has had what came before that.
    pub(crate) fn read(&mut self, frames: &mut BytesMut) -> Result<(), Failure> {
        if self.is_closed {
            return Err(closed());
        }
        let taken =
            self.reader.take_with(&frames.split(), None, |Message { kind, data }| match kind {
                Kind::Binary | Kind::Text => self.input.extend_from_slice(&data),
                Kind::Ping => websocket::write(&mut self.out, Kind::Pong, &data, None),
                Kind::Close => self.is_closed = true,
                Kind::Pong => {}
            });
        taken.map_err(|Violation(_, why)| broken(why))
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }
}
