//! A stream of bytes within the binary messages of a WebSocket, as MQTT uses it.

use bytes::BytesMut;
use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::websocket::{self, Kind, Message, Reader, Violation};
use hyperscale_protocol::wire::{Wire, closed, protocol_violation, refused, wrong_protocol};
use url::{Position, Url};

/// Maximum number of header lines in the response to the upgrade request.
const HEADERS_MAX: usize = 200;

/// Wraps and unwraps the stream. After the upgrade, the caller does the I/O.
#[derive(Default)]
pub(crate) struct Tunnel {
    reader: Reader,
    /// The content of the messages that have arrived.
    pub(crate) input: BytesMut,
    /// WebSocket frames to send.
    pub(crate) outgoing_frames: Vec<u8>,
    /// The number of bytes of the inner stream that `outgoing_frames` carries.
    pub(super) wrapped_bytes: usize,
    is_closed: bool,
}

impl Tunnel {
    /// Upgrades a new connection to a WebSocket.
    pub(crate) async fn open(
        wire: &mut Wire,
        url: &ServerUrl,
        subprotocol: &str,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let key = websocket::new_key();
        let request = upgrade_request(url, subprotocol, &key)?;
        wire.send(request.as_bytes(), trace).await?;
        check_status_line(&wire.line(trace).await?)?;

        // The server proves that it has read this request with a hash of its key (RFC 6455). Any
        // bytes after the headers stay in `wire.input`, for the caller to pass to `read`.
        let expected_accept = websocket::accept_of(&key);
        let mut is_accepted = false;
        for _ in 0..HEADERS_MAX {
            match wire.line(trace).await?.split_once(':') {
                Some((name, value)) => {
                    is_accepted |= name.eq_ignore_ascii_case("sec-websocket-accept")
                        && value.trim() == expected_accept;
                }
                // The empty line after the headers has no colon.
                None if is_accepted => return Ok(Self::default()),
                None => break,
            }
        }
        Err(protocol_violation("the response belongs to another request (`sec-websocket-accept`)"))
    }

    /// Queues bytes of the stream as one binary message.
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        websocket::write(&mut self.outgoing_frames, Kind::Binary, bytes, None);
    }

    /// Moves the content of frames to `input`, and responds to pings. A close frame fails only the
    /// next call, so that the caller can still process what came before it.
    pub(crate) fn read(&mut self, frames: &mut BytesMut) -> Result<(), Failure> {
        if self.is_closed {
            return Err(closed());
        }

        let result =
            self.reader.take_with(&frames.split(), None, |Message { kind, data }| match kind {
                Kind::Binary | Kind::Text => self.input.extend_from_slice(&data),
                Kind::Ping => websocket::write(&mut self.outgoing_frames, Kind::Pong, &data, None),
                Kind::Close => self.is_closed = true,
                Kind::Pong => {}
            });
        result.map_err(|Violation(_, reason)| protocol_violation(reason))
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }
}

/// Builds the HTTP request. The name of the subprotocol is also the default path.
fn upgrade_request(url: &ServerUrl, subprotocol: &str, key: &str) -> Result<String, Failure> {
    let host = &url.origin.host;
    let is_ipv6 = host.contains(':');
    let host = if is_ipv6 { format!("[{host}]") } else { host.clone() };

    // `ServerUrl` has decoded the path and the query, and `Url` encodes them again.
    let mut target = Url::parse(&format!("{}://{host}:{}", url.scheme, url.origin.port))
        .map_err(protocol_violation)?;
    target.set_path(if url.path.is_empty() { subprotocol } else { &url.path });
    if !url.query.is_empty() {
        target.query_pairs_mut().extend_pairs(&url.query);
    }

    Ok(format!(
        "GET {} HTTP/1.1\r\n\
         host: {}\r\n\
         upgrade: websocket\r\n\
         connection: Upgrade\r\n\
         sec-websocket-version: 13\r\n\
         sec-websocket-key: {key}\r\n\
         sec-websocket-protocol: {subprotocol}\r\n\r\n",
        &target[Position::BeforePath..],
        &target[Position::BeforeHost..Position::AfterPort],
    ))
}

fn check_status_line(line: &str) -> Result<(), Failure> {
    match line.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1)) {
        Some("101") => Ok(()),
        Some(status) => {
            Err(refused(format!("the server refused the WebSocket with status {status}")))
        }
        None => Err(wrong_protocol("WebSocket", line.as_bytes())),
    }
}
