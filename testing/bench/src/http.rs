//! Just enough HTTP to read the target's counters, and the API of a gate.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::Context as _;

/// Returns the response body.
pub(crate) fn get(address: &str, path: &str) -> anyhow::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).with_context(|| address.to_owned())?;
    send_get(&mut stream, path).context("asking the target")?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).context("the target's answer")?;
    let head = response.windows(4).position(|four| four == b"\r\n\r\n");
    let body = head.map(|head| response.split_off(head + 4));
    body.context("the target's answer has no end of its head")
}

/// Sends a request, with the local token if the server is a gate. `connection: close` ends the
/// stream with the response.
pub(crate) fn send_get(stream: &mut TcpStream, path: &str) -> std::io::Result<()> {
    let address = stream.peer_addr()?;
    let mut request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
    if let Some(token) = hyperscale_client::local_token(address) {
        request += &format!("authorization: Bearer {token}\r\n");
    }
    stream.write_all(format!("{request}\r\n").as_bytes())
}
