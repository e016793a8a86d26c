//! Sockets on Linux and macOS.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::io::Errno;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket, UnixStream};

pub(super) const NO_DESCRIPTORS: &[Errno] = &[Errno::MFILE, Errno::NFILE];
pub(super) const NO_PORTS: &[Errno] = &[Errno::ADDRINUSE];

/// A closed port shows up as an error, without anything to read.
const ARRIVAL: Interest = Interest::READABLE.add(Interest::ERROR);

/// A UDP socket that is connected to one address.
///
/// Unlike Tokio's socket, it asks for room to write only when there is none. Linux reports room
/// after each datagram that has left, which would wake the thread once more for each request.
#[derive(Debug)]
pub struct ConnectedUdpSocket(AsyncFd<std::net::UdpSocket>);

impl ConnectedUdpSocket {
    /// Registers a socket with the runtime.
    ///
    /// # Errors
    ///
    /// If the runtime cannot watch another socket.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        register(socket, ARRIVAL).map(Self)
    }

    /// Sends a datagram at once.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if the kernel has no room for it.
    #[inline]
    pub fn try_send(&self, bytes: &[u8]) -> io::Result<()> {
        self.0.get_ref().send(bytes).map(drop)
    }

    /// Waits for room, and sends a datagram.
    ///
    /// # Errors
    ///
    /// If the system rejects it.
    pub async fn send_later(&self, bytes: &[u8]) -> io::Result<()> {
        // A descriptor can be registered only once.
        let writer = register(self.0.get_ref().try_clone()?, Interest::WRITABLE)?;
        writer.async_io(Interest::WRITABLE, |_| self.try_send(bytes)).await
    }

    /// Reads a datagram that the runtime has seen arrive, and discards what does not fit.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if there is none.
    #[inline]
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_io(Interest::READABLE, |socket| socket.recv(buffer))
    }

    /// Reads the next datagram. The buffer is not borrowed during the wait.
    ///
    /// # Errors
    ///
    /// With `ConnectionRefused` if the port is closed.
    #[inline]
    pub fn read(&self, buffer: &RefCell<Box<[u8]>>) -> impl Future<Output = io::Result<usize>> {
        self.0.async_io(ARRIVAL, move |socket| socket.recv(&mut buffer.borrow_mut()))
    }
}

#[expect(unsafe_code, reason = "registers a raw descriptor with Tokio")]
fn register(
    socket: std::net::UdpSocket,
    interest: Interest,
) -> io::Result<AsyncFd<std::net::UdpSocket>> {
    // SAFETY: the socket owns its descriptor, and this module never takes it out or replaces it.
    Ok(unsafe { AsyncFd::register_with_interest(socket, interest) }?)
}

pub(super) async fn connect_unix(path: &Path) -> io::Result<TcpStream> {
    let socket = OwnedFd::from(UnixStream::connect(path).await?.into_std()?);
    TcpStream::from_std(socket.into())
}

pub(super) fn listen(
    socket: TcpSocket,
    address: SocketAddr,
    backlog: u16,
) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(backlog.into())
}

#[inline]
pub(super) fn take_stream_error(stream: &TcpStream) -> io::Result<Option<io::Error>> {
    stream.take_error()
}

pub(super) fn take_datagram_error(socket: &UdpSocket) -> io::Result<Option<io::Error>> {
    socket.take_error()
}
