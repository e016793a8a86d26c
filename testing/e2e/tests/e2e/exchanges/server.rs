//! A server that records each request and responds with bytes that the test chooses. It also acts
//! as the proxy: it records how a request arrived, and responds itself.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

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
}

impl Server {
    /// Serves until the test is over.
    pub(super) fn start(
        respond: impl Fn(&RecordedRequest, u16) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let log = Arc::<Mutex<Vec<RecordedRequest>>>::default();
        let written = Arc::clone(&log);
        let handler = Arc::new(move |request: RecordedRequest| {
            let reply = respond(&request, port);
            written.lock().unwrap().push(request);
            reply
        });
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, handler) = (stream.unwrap(), Arc::clone(&handler));
                // Clients may break their connections.
                std::thread::spawn(move || drop(serve(&stream, &*handler)));
            }
        });
        Self { port, log }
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

fn serve(mut stream: &TcpStream, handler: &dyn Fn(RecordedRequest) -> Reply) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let is_socks = reader.fill_buf()?.first() == Some(&5);
    let via = if is_socks { socks(&mut reader, stream)? } else { String::new() };
    loop {
        let mut lines = reader.by_ref().split(b'\n');
        let Some(first) = lines.next().transpose()? else { return Ok(()) };
        let first = first.trim_ascii().iter().map(|&byte| match byte.is_ascii() {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        });
        let first: String = first.collect();
        let mut words = first.split(' ').map(str::to_owned);
        let (method, target) = (words.next().unwrap(), words.next().unwrap_or_default());
        let mut request =
            RecordedRequest { via: via.clone(), method, target, ..RecordedRequest::default() };
        while let Some(line) = lines.next().transpose()?.filter(|line| line.len() > 1) {
            let (name, value) = line.split_at(line.iter().position(|&b| b == b':').unwrap());
            let name = String::from_utf8_lossy(name).to_lowercase();
            request.headers.push((name, value[1..].trim_ascii().to_vec()));
        }
        if !request.target.contains(EARLY) {
            let length = request.header("content-length").map_or(0, |text| text.parse().unwrap());
            request.body = bytes(&mut reader, length)?;
        }
        let (bytes, closes) = handler(request);
        stream.write_all(&bytes)?;
        if closes {
            // As nginx does: a reset could destroy the response before the client has read it.
            stream.shutdown(Shutdown::Write)?;
            return io::copy(&mut reader, &mut io::sink()).map(drop);
        }
    }
}
