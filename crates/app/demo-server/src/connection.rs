//! Serves one TCP connection. It starts as HTTP/1, and goes to an echo server if the client turns
//! out to use another protocol.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::READ_BYTES;
use crate::count::Counters;
use crate::echo::{self, Protocol};
use crate::request::{has_request_line, parse};
use crate::response::{self, Delivery, respond};

/// After a large response, the output buffer shrinks back to this capacity.
const OUTPUT_BYTES_KEPT: usize = 1 << 20;

/// Serves a connection until it ends. With `any_path`, unknown paths get a 200 instead of a 404.
pub(crate) async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    counters: &Counters,
    any_path: bool,
) -> io::Result<()> {
    stream.set_nodelay(true)?;

    // Closing a socket with a linger time of zero resets the connection.
    match tls {
        None => {
            let end = serve_http1(stream, counters, any_path).await?;
            match end {
                End::Closed => {}
                End::Reset(stream) => stream.set_zero_linger()?,
                End::Other(stream, protocol) => echo::serve(stream, protocol, counters).await?,
            }
        }
        Some(tls) => {
            let end = serve_http1(tls.accept(stream).await?, counters, any_path).await?;
            match end {
                End::Closed => {}
                End::Reset(stream) => stream.get_ref().0.set_zero_linger()?,
                End::Other(stream, protocol) => echo::serve(stream, protocol, counters).await?,
            }
        }
    }
    Ok(())
}

/// How the HTTP/1 phase of a connection ended.
enum End<S> {
    Closed,
    /// The client has asked for a connection reset.
    Reset(S),
    /// The client continues with another protocol.
    Other(S, Protocol),
}

/// Responds to HTTP/1 requests. The responses to all requests of one read are sent in one write.
async fn serve_http1<S>(mut stream: S, counters: &Counters, any_path: bool) -> io::Result<End<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut input = Vec::with_capacity(READ_BYTES);
    let mut output = Vec::with_capacity(1 << 10);
    let mut has_request = false;

    loop {
        input.reserve(READ_BYTES);
        if stream.read_buf(&mut input).await? == 0 {
            return Ok(End::Closed);
        }

        if !has_request && is_other_protocol(&input) {
            let is_http2 = input.starts_with(b"PRI * HTTP/2");
            let protocol = if is_http2 { Protocol::Http2(input) } else { Protocol::Lines(input) };
            return Ok(End::Other(stream, protocol));
        }

        let mut consumed = 0;
        // `parse` returns `None` until a request has arrived with its whole body.
        while let Some(request) = parse(&input[consumed..])? {
            has_request = true;
            if let Some(key) = &request.websocket_key
                && !simulates_failure(&request.path)
            {
                let key = key.clone();
                let rest = input.split_off(consumed + request.len);
                return Ok(End::Other(stream, Protocol::WebSocket { key, rest }));
            }

            let (head, body) = input[consumed..consumed + request.len].split_at(request.head_len);
            // `respond` appends the response to `output` only if it is due now. The paths
            // `/delay/MS`, `/stall`, and `/reset` request the other deliveries.
            let delivery = respond(counters, &request, head, body, any_path, &mut output);
            consumed += request.len;
            match delivery {
                Delivery::Now => {}
                Delivery::After(delay) => {
                    // The responses to earlier requests must not wait for this one.
                    flush(&mut stream, &mut output).await?;
                    tokio::time::sleep(delay).await;
                    response::write_delayed(counters, &request, &mut output);
                }
                Delivery::Never => std::future::pending().await,
                Delivery::Reset => return Ok(End::Reset(stream)),
            }

            if !request.is_keep_alive {
                flush(&mut stream, &mut output).await?;
                return Ok(End::Closed);
            }
        }

        input.drain(..consumed);
        flush(&mut stream, &mut output).await?;
        output.shrink_to(OUTPUT_BYTES_KEPT);
    }
}

/// Whether the first bytes of a connection are text that is not HTTP/1. A TLS handshake does not
/// begin with a printable character, and must not be echoed.
fn is_other_protocol(input: &[u8]) -> bool {
    let is_text = input.first().is_some_and(u8::is_ascii_graphic);
    is_text && parse(input).is_err() && !has_request_line(input)
}

/// Whether a path makes a WebSocket handshake fail, by handling it as a plain request.
fn simulates_failure(path: &str) -> bool {
    ["/status/", "/delay/", "/stall", "/reset"].iter().any(|prefix| path.starts_with(prefix))
}

async fn flush<S>(stream: &mut S, output: &mut Vec<u8>) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
{
    stream.write_all(output).await?;
    stream.flush().await?;
    output.clear();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_http_request_is_rejected_instead_of_echoed() {
        for header in ["transfer-encoding: chunked", "content-length: 999999999", "no colon"] {
            let request = format!("POST / HTTP/1.1\r\n{header}\r\n\r\n");

            assert!(!is_other_protocol(request.as_bytes()), "{header}");
            assert!(parse(request.as_bytes()).is_err(), "{header}");
        }
    }

    #[test]
    fn plain_lines_and_http2_are_other_protocols() {
        assert!(is_other_protocol(b"hello\n"));
        assert!(is_other_protocol(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    }
}
