//! Reads HTTP/1.1 requests. The parser is lenient, because tests inspect malformed requests too.

use std::io::{self, Read};
use std::time::Instant;

/// An HTTP/1.1 request as the client sent it.
#[derive(Debug, Clone)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The request target, which is usually a path with its query.
    pub target: String,
    /// The headers in their original order, with lowercase names.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The exact bytes of the request line, the headers, and the empty line after them.
    pub head: Vec<u8>,
    /// The body, without any decoding.
    pub body: Vec<u8>,
    /// When the head had been read.
    pub arrived: Instant,
    /// The number of requests that the server recorded earlier. It is 0 on raw connections.
    pub index: usize,
    /// Whether the server recorded an earlier request on the same connection.
    pub reuses_connection: bool,
}

impl Request {
    /// Reads the head of a request, and no byte beyond it. Returns `None` if the client closes the
    /// connection instead of starting a request.
    ///
    /// # Errors
    ///
    /// If the connection breaks, the head is truncated, or the client uses a binary protocol.
    pub fn read_head(reader: &mut impl Read) -> io::Result<Option<Self>> {
        let mut byte = [0];
        if reader.read(&mut byte)? == 0 {
            return Ok(None);
        }
        if !byte[0].is_ascii_graphic() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "not an HTTP/1.1 request"));
        }

        let mut head = byte.to_vec();
        while !head.ends_with(b"\r\n\r\n") {
            reader.read_exact(&mut byte)?;
            head.push(byte[0]);
        }

        let mut lines = head.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        let request_line = String::from_utf8_lossy(lines.next().unwrap_or_default());
        let mut words = request_line.split(' ');
        Ok(Some(Self {
            method: words.next().unwrap_or_default().to_owned(),
            target: words.next().unwrap_or_default().to_owned(),
            headers: lines.filter_map(parse_header).collect(),
            head,
            body: Vec::new(),
            arrived: Instant::now(),
            index: 0,
            reuses_connection: false,
        }))
    }

    /// Reads as many bytes as `content-length` announces. Chunked uploads need a raw connection.
    ///
    /// # Errors
    ///
    /// If the length is not a number, or the connection ends before the body does.
    pub fn read_body(&mut self, reader: &mut impl Read) -> io::Result<()> {
        let length = self.header("content-length").unwrap_or("0");
        self.body = vec![0; length.parse().map_err(io::Error::other)?];
        reader.read_exact(&mut self.body)
    }

    /// The value of the first header with this lowercase name. Panics if it is not UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        let (_, value) = self.headers.iter().find(|(known, _)| known == name)?;
        Some(str::from_utf8(value).expect("the header is not UTF-8"))
    }

    /// All headers as strings, in which invalid UTF-8 is replaced.
    pub fn text_headers(&self) -> impl Iterator<Item = (String, String)> {
        self.headers
            .iter()
            .map(|(name, value)| (name.clone(), String::from_utf8_lossy(value).into_owned()))
    }

    /// The head as a string. Panics if it is not UTF-8.
    pub fn head_text(&self) -> &str {
        str::from_utf8(&self.head).expect("the head is not UTF-8")
    }

    /// The body as a string. Panics if it is not UTF-8.
    pub fn body_text(&self) -> &str {
        str::from_utf8(&self.body).expect("the body is not UTF-8")
    }
}

fn parse_header(line: &[u8]) -> Option<(String, Vec<u8>)> {
    let colon = line.iter().position(|&byte| byte == b':')?;
    let name = String::from_utf8_lossy(&line[..colon]).to_lowercase();
    Some((name, line[colon + 1..].trim_ascii().to_vec()))
}
