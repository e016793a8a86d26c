//! Tunnels through proxies. Nothing is read beyond the proxy's response: the rest is the server's.

use std::io;
use std::net::IpAddr;

use hyperscale_plan::ProxyKind;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::proxy::ProxyServer;
use crate::stream::Origin;

/// The largest head of a proxy's response.
const HEAD_BYTES_MAX: usize = 64 << 10;

const SOCKS_VERSION: u8 = 5;
const RESERVED: u8 = 0;
const SUCCEEDED: u8 = 0;
const CONNECT: u8 = 1;

// The authentication methods of SOCKS5, and the version of the exchange for passwords.
const NO_AUTHENTICATION: u8 = 0;
const PASSWORD: u8 = 2;
const PASSWORD_VERSION: u8 = 1;

// The address types of SOCKS5.
const IPV4: u8 = 1;
const DOMAIN_NAME: u8 = 3;
const IPV6: u8 = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TunnelError {
    #[error("lost the connection to the proxy: {0}")]
    Lost(#[from] io::Error),
    #[error("the proxy does not speak {0}")]
    Invalid(&'static str),
    #[error("the proxy refused the tunnel with status {0}")]
    Status(u16),
    #[error("the proxy refused the tunnel: {}", socks_reply(*.0))]
    Reply(u8),
    #[error("the proxy requires a user and a password")]
    NoCredentials,
    #[error("the proxy refused the user and the password")]
    WrongCredentials,
    #[error("SOCKS5 limits host names, users, and passwords to 255 bytes")]
    TooLong,
}

/// Asks a proxy for a connection to an origin, whose name the proxy resolves.
pub(crate) async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    proxy: &ProxyServer,
    origin: &Origin,
) -> Result<(), TunnelError> {
    match proxy.kind {
        ProxyKind::Connect => http_connect(stream, proxy, origin).await,
        ProxyKind::Socks5 => {
            socks_greeting(stream, proxy).await?;
            socks_connect(stream, origin).await
        }
    }
}

/// Opens a tunnel with the `CONNECT` method (RFC 9110, section 9.3.6).
async fn http_connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    proxy: &ProxyServer,
    Origin { host, port, .. }: &Origin,
) -> Result<(), TunnelError> {
    let to = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    // Hosts of TCP and Redis steps are not parsed as URLs, and may come from data.
    if !to.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "invalid host name").into());
    }

    let credentials = proxy.authorization_line();
    let request = format!("CONNECT {to} HTTP/1.1\r\nhost: {to}\r\n{credentials}\r\n");
    stream.write_all(request.as_bytes()).await?;

    loop {
        match read_status(stream).await? {
            100..200 => {}
            200..300 => return Ok(()),
            407 if proxy.credentials.is_some() => return Err(TunnelError::WrongCredentials),
            407 => return Err(TunnelError::NoCredentials),
            status => return Err(TunnelError::Status(status)),
        }
    }
}

/// Reads the head of a response, of which only the status matters.
async fn read_status(stream: &mut (impl AsyncRead + Unpin)) -> Result<u16, TunnelError> {
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() > HEAD_BYTES_MAX {
            return Err(TunnelError::Invalid("HTTP"));
        }
        head.push(stream.read_u8().await?);
    }

    let line = head.split_inclusive(|&byte| byte == b'\n').next().unwrap_or_default();
    let mut response = httparse::Response::new(&mut []);
    match (response.parse(line), response.code) {
        (Ok(_), Some(status)) => Ok(status),
        _ => Err(TunnelError::Invalid("HTTP")),
    }
}

/// Agrees on an authentication method (RFC 1928, section 3), and logs in if needed (RFC 1929).
async fn socks_greeting(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    proxy: &ProxyServer,
) -> Result<(), TunnelError> {
    let credentials = proxy.credentials.as_ref().and_then(|pair| pair.split_once(':'));

    // The second byte is the number of methods that follow.
    let offer: &[u8] = match credentials {
        Some(_) => &[SOCKS_VERSION, 2, NO_AUTHENTICATION, PASSWORD],
        None => &[SOCKS_VERSION, 1, NO_AUTHENTICATION],
    };
    stream.write_all(offer).await?;

    match (stream.read_u16().await?.to_be_bytes(), credentials) {
        ([SOCKS_VERSION, NO_AUTHENTICATION], _) => Ok(()),
        ([SOCKS_VERSION, PASSWORD], Some((user, password))) => {
            let login =
                [vec![PASSWORD_VERSION], length_prefixed(user)?, length_prefixed(password)?];
            stream.write_all(&login.concat()).await?;
            match stream.read_u16().await?.to_be_bytes() {
                [_, SUCCEEDED] => Ok(()),
                _ => Err(TunnelError::WrongCredentials),
            }
        }
        // The proxy accepts none of the offered methods.
        ([SOCKS_VERSION, _], Some(_)) => Err(TunnelError::WrongCredentials),
        ([SOCKS_VERSION, _], None) => Err(TunnelError::NoCredentials),
        _ => Err(TunnelError::Invalid("SOCKS5")),
    }
}

/// Asks the proxy to connect to the origin (RFC 1928, sections 4 to 6).
async fn socks_connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    origin: &Origin,
) -> Result<(), TunnelError> {
    let (kind, address) = match origin.host.parse() {
        Ok(IpAddr::V4(ip)) => (IPV4, ip.octets().to_vec()),
        Ok(IpAddr::V6(ip)) => (IPV6, ip.octets().to_vec()),
        Err(_) => (DOMAIN_NAME, length_prefixed(&origin.host)?),
    };
    let request =
        [&[SOCKS_VERSION, CONNECT, RESERVED, kind][..], &address, &origin.port.to_be_bytes()]
            .concat();
    stream.write_all(&request).await?;

    let address_bytes = match stream.read_u32().await?.to_be_bytes() {
        [SOCKS_VERSION, SUCCEEDED, _, IPV4] => 4,
        [SOCKS_VERSION, SUCCEEDED, _, IPV6] => 16,
        [SOCKS_VERSION, SUCCEEDED, _, DOMAIN_NAME] => usize::from(stream.read_u8().await?),
        [SOCKS_VERSION, reply @ 1..=255, ..] => return Err(TunnelError::Reply(reply)),
        _ => return Err(TunnelError::Invalid("SOCKS5")),
    };

    // The reply ends with the proxy's own address and port, which are not part of the tunnel's data.
    stream.read_exact(&mut vec![0; address_bytes + size_of::<u16>()]).await?;
    Ok(())
}

/// A length-prefixed string.
fn length_prefixed(text: &str) -> Result<Vec<u8>, TunnelError> {
    let length = u8::try_from(text.len()).map_err(|_long| TunnelError::TooLong)?;
    Ok([&[length], text.as_bytes()].concat())
}

const fn socks_reply(code: u8) -> &'static str {
    match code {
        2 => "not allowed by its rules",
        3 => "network unreachable",
        4 => "host unreachable",
        5 => "connection refused",
        6 => "TTL expired",
        7 => "command not supported",
        8 => "address type not supported",
        _ => "general failure",
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Opens a tunnel against canned responses. Returns the bytes sent, and the unread rest or the
    /// error.
    fn run_tunnel(
        proxy: &str,
        host: &str,
        mut responses: &[u8],
    ) -> (Vec<u8>, Result<Vec<u8>, String>) {
        let (proxy, mut sent) = (proxy.parse().unwrap(), Vec::new());
        let origin = Origin { is_tls: false, host: host.to_owned(), port: 258 };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut stream = tokio::io::join(&mut responses, &mut sent);
        let result = runtime.block_on(open(&mut stream, &proxy, &origin));
        (sent, result.map(|()| responses.to_vec()).map_err(|error| error.to_string()))
    }

    #[test]
    fn an_http_tunnel_begins_after_the_final_response() {
        let responses = b"HTTP/1.1 100 Wait\r\n\r\nHTTP/1.0 200 OK\nvia: x\n\nhello";

        let (sent, rest) = run_tunnel("http://me:pw@p", "::1", responses);

        let request = "CONNECT [::1]:258 HTTP/1.1\r\nhost: [::1]:258\r\n\
                       proxy-authorization: Basic bWU6cHc=\r\n\r\n";
        assert_eq!((sent, rest), (request.into(), Ok("hello".into())));
        assert_eq!(run_tunnel("http://p", "a\r\nx: y", responses).0, b"");
    }

    #[test]
    fn a_socks_tunnel_begins_after_the_address_of_the_proxy() {
        let (sent, rest) =
            run_tunnel("socks5://me:pw@p", "a.b", b"\x05\x02\x01\0\x05\0\0\x03\x01p\0\0hello");
        assert_eq!(sent, b"\x05\x02\0\x02\x01\x02me\x02pw\x05\x01\0\x03\x03a.b\x01\x02");
        assert_eq!(rest, Ok("hello".into()));

        let (sent, rest) =
            run_tunnel("socks5://p", "10.0.0.7", b"\x05\0\x05\0\0\x01\0\0\0\0\0\0hi");
        assert_eq!(sent, b"\x05\x01\0\x05\x01\0\x01\x0a\0\0\x07\x01\x02");
        assert_eq!(rest, Ok("hi".into()));
    }

    #[test]
    fn refusals_name_their_cause() {
        let rows: [(&str, &[u8], &str); 8] = [
            ("http://p", b"HTTP/1.1 407 No\r\n\r\n", "requires a user"),
            ("http://me:pw@p", b"HTTP/1.1 407 No\r\n\r\n", "refused the user"),
            ("http://p", b"HTTP/1.1 403 No\r\n\r\n", "status 403"),
            ("http://p", b"SSH-2.0\r\n\r\n", "does not speak HTTP"),
            ("socks5://p", b"\x05\xff", "requires a user"),
            ("socks5://me:pw@p", b"\x05\x02\x01\x01", "refused the user"),
            ("socks5://p", b"\x05\0\x05\x05\0\x01", "connection refused"),
            ("socks5://p", b"HTTP/1.1 400 No\r\n\r\n", "does not speak SOCKS5"),
        ];
        for (proxy, responses, cause) in rows {
            let error = run_tunnel(proxy, "a.b", responses).1.unwrap_err();

            assert!(error.contains(cause), "{cause}: {error}");
        }
    }

    proptest! {
        #[test]
        fn no_response_of_a_proxy_causes_a_panic(
            bytes in proptest::collection::vec(prop_oneof![0u8..6, Just(b'\n'), any::<u8>()], 0..40),
        ) {
            for proxy in ["http://p", "socks5://p", "socks5://me:pw@p"] {
                let _ended = run_tunnel(proxy, "a.b", &bytes);
            }
        }
    }
}
