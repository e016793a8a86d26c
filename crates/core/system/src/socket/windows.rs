//! Sockets on Windows.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::windows::io::AsRawSocket as _;
use std::path::Path;
use std::ptr;

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use windows_sys::Win32::Networking::WinSock::{
    SIO_TCP_INITIAL_RTO, SOCKET, TCP_INITIAL_RTO_PARAMETERS, WSAIoctl,
};

use super::describe_error;
use crate::UnixOnly;

pub(super) const NO_DESCRIPTORS: &[Errno] = &[Errno::MFILE];
/// Despite its name, `WSAENOBUFS` is the usual error when the dynamic ports are used up.
pub(super) const NO_PORTS: &[Errno] = &[Errno::ADDRINUSE, Errno::NOBUFS];

/// A UDP socket that is connected to one address.
///
/// After an event, the runtime watches a socket again only once a call has returned `WouldBlock`
/// within `try_io` or `async_io`. Every wait therefore goes through these.
#[derive(Debug)]
pub struct ConnectedUdpSocket(UdpSocket);

impl ConnectedUdpSocket {
    /// Registers a socket with the runtime.
    ///
    /// # Errors
    ///
    /// If the runtime cannot watch another socket.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket).map(Self)
    }

    /// Sends a datagram at once.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if the kernel has no room for it.
    pub fn try_send(&self, bytes: &[u8]) -> io::Result<()> {
        // Tokio's `try_send` fails on a new socket, until the runtime has seen that it has room.
        send(&self.0, bytes, SendFlags::empty())
            .map(drop)
            .map_err(|errno| datagram_error(errno.into()))
    }

    /// Waits for room, and sends a datagram.
    ///
    /// # Errors
    ///
    /// If the system rejects it.
    pub async fn send_later(&self, bytes: &[u8]) -> io::Result<()> {
        self.0.async_io(Interest::WRITABLE, || self.try_send(bytes)).await
    }

    /// Reads a datagram that the runtime has seen arrive, and discards what does not fit.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if there is none.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_io(Interest::READABLE, || read_datagram(&self.0, buffer))
    }

    /// Reads the next datagram. The buffer is not borrowed during the wait.
    ///
    /// # Errors
    ///
    /// With `ConnectionRefused` if the port is closed.
    pub fn read(&self, buffer: &RefCell<Box<[u8]>>) -> impl Future<Output = io::Result<usize>> {
        let arrival = Interest::READABLE | Interest::ERROR;
        self.0.async_io(arrival, move || read_datagram(&self.0, &mut buffer.borrow_mut()))
    }
}

fn read_datagram(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<usize> {
    let capacity = buffer.len();
    let error = match recv(socket, buffer, RecvFlags::empty()) {
        Ok((length, _)) => return Ok(length),
        // Like Unix, Winsock has filled the buffer and discarded the rest.
        Err(Errno::MSGSIZE) => return Ok(capacity),
        // An error that no read returns would keep the socket ready, and its reader spinning.
        Err(Errno::WOULDBLOCK) => {
            socket.take_error()?.unwrap_or_else(|| ErrorKind::WouldBlock.into())
        }
        Err(errno) => errno.into(),
    };
    Err(datagram_error(error))
}

/// Winsock reports a closed UDP port as a reset.
fn datagram_error(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::WouldBlock => error,
        ErrorKind::ConnectionReset => {
            io::Error::new(ErrorKind::ConnectionRefused, "Connection refused")
        }
        kind => io::Error::new(kind, describe_error(&error)),
    }
}

/// The socket works without this option too, so a failure to set it is not an error.
#[expect(unsafe_code, reason = "no safe wrapper has this option")]
#[expect(clippy::cast_possible_truncation, reason = "a socket has the size of a pointer")]
pub(super) fn disable_connect_retries(socket: &TcpSocket) {
    // From `mstcpip.h`. `windows-sys` lacks the first value, and has the wrong type for the second.
    const UNSPECIFIED_RTT: u16 = u16::MAX;
    const NO_SYN_RETRANSMISSIONS: u8 = 254;

    let parameters = TCP_INITIAL_RTO_PARAMETERS {
        Rtt: UNSPECIFIED_RTT,
        MaxSynRetransmissions: NO_SYN_RETRANSMISSIONS,
    };
    let mut returned_bytes = 0;
    // SAFETY: the socket is open, and the input has the stated size. The call is not overlapped, so
    // it uses no pointer after it returns.
    unsafe {
        WSAIoctl(
            socket.as_raw_socket() as SOCKET,
            SIO_TCP_INITIAL_RTO,
            (&raw const parameters).cast(),
            size_of_val(&parameters) as u32,
            ptr::null_mut(),
            0,
            &raw mut returned_bytes,
            ptr::null_mut(),
            None,
        );
    }
}

pub(super) async fn connect_unix(_path: &Path) -> io::Result<TcpStream> {
    Err(UnixOnly::new("Unix sockets").into())
}

/// Closed connections do not block a port on Windows. `SO_REUSEADDR` must stay off, because it would
/// allow two listeners on one port.
pub(super) fn listen(
    socket: TcpSocket,
    address: SocketAddr,
    backlog: u16,
) -> io::Result<TcpListener> {
    // As on Unix, `[::]` includes IPv4.
    if address.is_ipv6() && address.ip().is_unspecified() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(address)?;

    // Windows may shorten the queue to 200, and refuses the connections that do not fit. A negative
    // length (`SOMAXCONN_HINT`) lifts that limit. Tokio cannot pass one, but the first call counts.
    rustix::net::listen(&socket, -i32::from(backlog))?;
    socket.listen(backlog.into())
}

/// `SO_ERROR` does not reliably show a reset, but every read does.
pub(super) fn take_stream_error(stream: &TcpStream) -> io::Result<Option<io::Error>> {
    match recv(stream, &mut [0; 1], RecvFlags::PEEK) {
        Ok(_) | Err(Errno::WOULDBLOCK) => stream.take_error(),
        Err(errno) => Ok(Some(errno.into())),
    }
}

pub(super) fn take_datagram_error(socket: &UdpSocket) -> io::Result<Option<io::Error>> {
    let error = read_datagram(socket, &mut [0]).err();
    Ok(error.filter(|error| error.kind() != ErrorKind::WouldBlock))
}

pub(super) fn short_text(errno: Errno) -> Option<&'static str> {
    Some(match errno {
        Errno::ADDRINUSE => "Address already in use",
        Errno::ADDRNOTAVAIL => "Cannot assign requested address",
        Errno::CONNABORTED => "Connection aborted",
        Errno::CONNREFUSED => "Connection refused",
        Errno::CONNRESET => "Connection reset by peer",
        Errno::HOSTUNREACH => "No route to host",
        Errno::MFILE => "Too many open sockets",
        Errno::MSGSIZE => "Message too long",
        Errno::NETUNREACH => "Network is unreachable",
        Errno::NOBUFS => "No local port or buffer space available",
        Errno::TIMEDOUT => "Connection timed out",
        _ => return None,
    })
}
