//! A server that records each request and answers with the bytes that a test chooses. It is also
//! the proxy: it notes how a request came, and answers it itself.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// A request for this path gets its answer before its body is read.
pub(super) const EARLY: &str = "/early";

#[derive(Debug, Clone, Default)]
pub(super) struct Seen {
    /// What the client told a SOCKS proxy.
    pub(super) via: String,
    pub(super) method: String,
    pub(super) target: String,
    /// With lower-case names.
    pub(super) headers: Vec<(String, Vec<u8>)>,
    pub(super) body: Vec<u8>,
}

impl Seen {
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let (_, value) = self.headers.iter().find(|(known, _)| known == name)?;
        Some(String::from_utf8_lossy(value).into_owned())
    }
}

/// The bytes of an answer, and whether the connection is closed after them.
pub(super) type Reply = (Vec<u8>, bool);

/// A response with a length.
pub(super) fn reply(status: u16, headers: &[u8], body: &[u8]) -> Reply {
    let line = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n", body.len());
    ([line.as_bytes(), headers, b"\r\n", body].concat(), false)
}

pub(super) struct Server {
    pub(super) port: u16,
    log: Arc<Mutex<Vec<Seen>>>,
}

impl Server {
    /// Serves until the test is over.
    pub(super) fn start(respond: impl Fn(&Seen, u16) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let log = Arc::<Mutex<Vec<Seen>>>::default();
        let written = Arc::clone(&log);
        let answer = Arc::new(move |seen: Seen| {
            let reply = respond(&seen, port);
            written.lock().unwrap().push(seen);
            reply
        });
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, answer) = (stream.unwrap(), Arc::clone(&answer));
                // Clients may break their connections.
                std::thread::spawn(move || drop(serve(&stream, &*answer)));
            }
        });
        Self { port, log }
    }

    /// The requests since the last call.
    pub(super) fn take(&self) -> Vec<Seen> {
        std::mem::take(&mut self.log.lock().unwrap())
    }
}

fn bytes(reader: &mut impl io::Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    reader.read_exact(&mut bytes).map(|()| bytes)
}

/// Bytes after their length.
fn counted(reader: &mut impl io::Read) -> io::Result<String> {
    let length = bytes(reader, 1)?[0];
    Ok(bytes(reader, length.into())?.escape_ascii().to_string())
}

/// The handshake of RFC 1928 and 1929, with a password and a host name.
fn socks(reader: &mut BufReader<&TcpStream>, mut writer: &TcpStream) -> io::Result<String> {
    bytes(reader, 1)?;
    counted(reader)?;
    writer.write_all(&[5, 2])?;
    bytes(reader, 1)?;
    let (user, password) = (counted(reader)?, counted(reader)?);
    writer.write_all(&[1, 0])?;
    let command = bytes(reader, 4)?;
    let host = if command[3] == 3 { counted(reader)? } else { format!("{:?}", bytes(reader, 4)?) };
    let port = bytes(reader, 2)?;
    writer.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])?;
    Ok(format!("socks {user}:{password} {command:?} {host} {port:?}"))
}

fn serve(mut stream: &TcpStream, answer: &dyn Fn(Seen) -> Reply) -> io::Result<()> {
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
        let mut seen = Seen { via: via.clone(), method, target, ..Seen::default() };
        while let Some(line) = lines.next().transpose()?.filter(|line| line.len() > 1) {
            let (name, value) = line.split_at(line.iter().position(|&b| b == b':').unwrap());
            let name = String::from_utf8_lossy(name).to_lowercase();
            seen.headers.push((name, value[1..].trim_ascii().to_vec()));
        }
        if !seen.target.contains(EARLY) {
            let length = seen.header("content-length").map_or(0, |text| text.parse().unwrap());
            seen.body = bytes(&mut reader, length)?;
        }
        let (bytes, closes) = answer(seen);
        stream.write_all(&bytes)?;
        if closes {
            // As nginx does: a reset could destroy the answer before the client has read it.
            stream.shutdown(Shutdown::Write)?;
            return io::copy(&mut reader, &mut io::sink()).map(drop);
        }
    }
}
