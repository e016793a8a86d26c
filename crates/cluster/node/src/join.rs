//! The connection on which a machine exchanges a join token for a certificate, or renews one.
//!
//! It uses the port of links, but its own TLS settings, which the caller selects with ALPN. It
//! carries one request and one response, and can never become a link. The rules for tokens are in
//! [`hyperscale_certs::join`].

pub(crate) mod client;
pub(crate) mod pinning;
pub(crate) mod renewal;
pub(crate) mod server;

use std::io;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};

/// Time limit for a request and its response.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    stream.flush().await
}

async fn read_line(stream: &mut (impl AsyncRead + Unpin), bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    BufReader::new(stream.take(bytes_max)).read_until(b'\n', &mut line).await?;
    if !line.ends_with(b"\n") {
        return Err(io::Error::other("the message is incomplete or too long"));
    }
    Ok(line)
}

#[cfg(test)]
mod tests;
