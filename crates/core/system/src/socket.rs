//! TCP and UDP sockets that behave alike on all systems.
//!
//! Winsock has the calls of Unix, but other defaults and errors. These functions give it the
//! behavior of Unix.

pub mod stamps;
#[cfg(test)]
mod tests;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

pub use self::platform::ConnectedUdpSocket;
#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;

/// The most that [`next_write`] returns on Windows.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// A local listener accepts a connection at once, but Windows takes seconds to report a refusal.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Creates a socket that can connect to this address.
///
/// Windows retries a refused connection for two seconds. The socket skips these retries on
/// loopback, where `localhost` leads to `::1` first, and many servers listen only on `127.0.0.1`.
///
/// # Errors
///
/// If the system has no socket left, or lacks the IP family.
#[inline]
pub fn client_socket(to: SocketAddr) -> io::Result<TcpSocket> {
    let socket = new_socket(to)?;
    #[cfg(windows)]
    if to.ip().is_loopback() {
        windows::disable_connect_retries(&socket);
    }
    Ok(socket)
}

#[inline]
fn new_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

/// Returns the address to connect to in order to reach `address`.
///
/// Many servers announce a URL with `0.0.0.0`, which Unix takes for loopback. Windows rejects it,
/// and also IPv4 addresses in the notation of IPv6.
#[inline]
#[must_use]
pub fn destination(mut address: SocketAddr) -> SocketAddr {
    if cfg!(windows) {
        address.set_ip(match address.ip().to_canonical() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        });
    }
    address
}

/// Connects to the first address of `HOST:PORT` that accepts a connection.
///
/// # Errors
///
/// If the name cannot be resolved, or with the error of its last address.
pub async fn connect(host_and_port: &str) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the host has no address");
    for address in tokio::net::lookup_host(host_and_port).await?.map(destination) {
        let connecting = async { client_socket(address)?.connect(address).await };
        match connecting.await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = io::Error::new(error.kind(), describe_error(&error)),
        }
    }
    Err(last_error)
}

/// Connects to a Unix socket. Its reads and writes are the same system calls as for TCP, so callers
/// need no second type. The stream has no addresses.
///
/// # Errors
///
/// If nothing listens there, and always on Windows.
pub async fn connect_unix(path: &Path) -> io::Result<TcpStream> {
    platform::connect_unix(path).await
}

/// Listens with a queue for `backlog` connections, or as many as the system allows. The port may
/// still have closed connections of an earlier listener.
///
/// # Errors
///
/// If the address cannot be bound, as when it has another listener.
pub fn listen(address: SocketAddr, backlog: u16) -> io::Result<TcpListener> {
    check_port_is_free(address)?;
    platform::listen(new_socket(address)?, address, backlog)
}

/// Makes up for what `bind` does not check on macOS and Windows. There, one program can listen on
/// `127.0.0.1:8080` while another listens on `0.0.0.0:8080`, and silently takes its local traffic.
///
/// # Errors
///
/// If a connection to the address would reach another listener. Linux leaves that to `bind`.
pub fn check_port_is_free(address: SocketAddr) -> io::Result<()> {
    if cfg!(not(target_os = "linux")) && has_listener(address) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

fn has_listener(mut address: SocketAddr) -> bool {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address.port() != 0 && std::net::TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok()
}

/// Returns the beginning of `bytes` that one write should get.
///
/// Unix takes only what fits into the send buffer. Windows copies a write of any size, so an upload
/// would count as sent at once, and each VU would keep a copy of it in the kernel.
#[inline]
#[must_use]
pub fn next_write(bytes: &[u8]) -> &[u8] {
    if cfg!(windows) { &bytes[..bytes.len().min(WRITE_BYTES_MAX)] } else { bytes }
}

/// Returns the error with which a connection was lost. The system may report it only once.
///
/// # Errors
///
/// If the socket cannot be queried.
#[inline]
pub fn take_stream_error(stream: &TcpStream) -> io::Result<Option<io::Error>> {
    platform::take_stream_error(stream)
}

/// Returns the error that an earlier datagram has caused: `ConnectionRefused` for a closed port.
/// This is for connected sockets that only send, because it may discard a reply.
///
/// # Errors
///
/// If the socket cannot be queried.
pub fn take_datagram_error(socket: &UdpSocket) -> io::Result<Option<io::Error>> {
    platform::take_datagram_error(socket)
}

/// Whether a UDP read has failed only because an earlier datagram did not arrive. Windows reports
/// that even on the unconnected socket of a server, which should read on.
#[must_use]
pub fn is_undelivered_datagram(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::CONNRESET | Errno::NETRESET))
}

/// Whether the process or the system cannot open another socket.
#[must_use]
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| platform::NO_DESCRIPTORS.contains(&errno))
}

/// Whether connecting, or binding to port 0, has failed because no local port is free.
#[must_use]
pub fn is_out_of_ports(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| platform::NO_PORTS.contains(&errno))
}

/// Whether an error means either that no local port is free, or that an address is unusable. On
/// Windows, the same error has only the second meaning.
#[must_use]
pub fn may_be_out_of_ports(error: &io::Error) -> bool {
    cfg!(unix) && Errno::from_io_error(error) == Some(Errno::ADDRNOTAVAIL)
}

/// Describes the error of a socket in the usual words, such as "Connection refused". The texts of
/// Windows are in the user's language, and too long for a table of errors.
#[must_use]
pub fn describe_error(error: &io::Error) -> String {
    #[cfg(windows)]
    if let Some(errno) = Errno::from_io_error(error)
        && let Some(text) = windows::short_text(errno)
    {
        return format!("{text} (os error {})", errno.raw_os_error());
    }
    error.to_string()
}
