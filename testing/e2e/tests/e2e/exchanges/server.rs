//! A server that records each request and responds with bytes that the test chooses. It also acts
//! as the proxy: it records how a request arrived, and responds itself.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex};

use hyperscale_mock_server::{MockServer, Request, discard_input};

/// A request for this path gets its response before its body is read.
pub(super) const EARLY: &str = "/early";

#[derive(Debug, Clone, Default)]
pub(super) struct RecordedRequest {
    /// The client's SOCKS handshake, if any.
    pub(super) via: String,
    pub(super) method: String,
    pub(super) target: String,
    /// With lower-case names.
    pub(super) headers: Vec<(String, Vec<u8>)>,
    pub(super) body: Vec<u8>,
}

impl RecordedRequest {
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let (_, value) = self.headers.iter().find(|(known, _)| known == name)?;
        Some(String::from_utf8_lossy(value).into_owned())
    }
}

/// The bytes of a response, and whether to close the connection after them.
pub(super) type Reply = (Vec<u8>, bool);

/// A response with a length.
pub(super) fn reply(status: u16, headers: &[u8], body: &[u8]) -> Reply {
    let line = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n", body.len());
    ([line.as_bytes(), headers, b"\r\n", body].concat(), false)
}

pub(super) struct Server {
    pub(super) port: u16,
    log: Arc<Mutex<Vec<RecordedRequest>>>,
    _server: MockServer,
}

impl Server {
    /// Serves until it is dropped.
    pub(super) fn start(
        respond: impl Fn(&RecordedRequest, u16) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let log = Arc::<Mutex<Vec<RecordedRequest>>>::default();
        let written = Arc::clone(&log);

        let server = MockServer::raw(move |stream| {
            let port = stream.local_addr()?.port();
            serve(&stream, &|request| {
                let reply = respond(&request, port);
                written.lock().unwrap().push(request);
                reply
            })
        });
        Self { port: server.address().port(), log, _server: server }
    }

    /// The requests since the last call.
    pub(super) fn take(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut self.log.lock().unwrap())
    }
}

fn bytes(reader: &mut impl io::Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    reader.read_exact(&mut bytes).map(|()| bytes)
}

/// Reads a length-prefixed string.
fn length_prefixed(reader: &mut impl io::Read) -> io::Result<String> {
    let length = bytes(reader, 1)?[0];
    Ok(bytes(reader, length.into())?.escape_ascii().to_string())
}

/// The handshake of RFC 1928 and 1929, with a password and a host name.
fn socks(reader: &mut BufReader<&TcpStream>, mut writer: &TcpStream) -> io::Result<String> {
    bytes(reader, 1)?;
    length_prefixed(reader)?;
    writer.write_all(&[5, 2])?;
    bytes(reader, 1)?;
    let (user, password) = (length_prefixed(reader)?, length_prefixed(reader)?);
    writer.write_all(&[1, 0])?;
    let command = bytes(reader, 4)?;
    let host =
        if command[3] == 3 { length_prefixed(reader)? } else { format!("{:?}", bytes(reader, 4)?) };
    let port = bytes(reader, 2)?;
    writer.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])?;
    Ok(format!("socks {user}:{password} {command:?} {host} {port:?}"))
}

/// The target of a request, with bytes beyond ASCII percent-encoded.
fn encoded_target(request: &Request) -> String {
    let target = request.head.split(|&byte| byte == b' ').nth(1).unwrap_or_default();
    percent_encoding::percent_encode(target, &percent_encoding::AsciiSet::EMPTY).to_string()
}

fn serve(mut stream: &TcpStream, handler: &dyn Fn(RecordedRequest) -> Reply) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let is_socks = reader.fill_buf()?.first() == Some(&5);
    let via = if is_socks { socks(&mut reader, stream)? } else { String::new() };

    while let Some(mut request) = Request::read_head(&mut reader)? {
        if !request.target.contains(EARLY) {
            request.read_body(&mut reader)?;
        }

        let (bytes, closes) = handler(RecordedRequest {
            via: via.clone(),
            target: encoded_target(&request),
            method: request.method,
            headers: request.headers,
            body: request.body,
        });
        stream.write_all(&bytes)?;
        if closes {
            // As nginx does: a reset could destroy the response before the client has read it.
            stream.shutdown(Shutdown::Write)?;
            return discard_input(stream);
        }
    }
    Ok(())
}
