//! A UDP socket that is connected to one address.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::UdpSocket;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::coop::consume_budget;

/// A closed port shows up as an error, without anything to read.
const ARRIVAL: Interest = Interest::READABLE.add(Interest::ERROR);

/// Unlike Tokio's socket, it asks for room to write only when there is none. Linux reports room
/// after each datagram that has left, which would wake the core once more for each request.
#[derive(Debug)]
pub struct DatagramSocket(AsyncFd<UdpSocket>);

impl DatagramSocket {
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        register(socket, ARRIVAL).map(Self)
    }

    /// Sends a datagram, unless the kernel has no room for it.
    pub(crate) fn try_send(&self, bytes: &[u8]) -> io::Result<()> {
        self.0.get_ref().send(bytes).map(drop)
    }

    /// Sends a datagram.
    ///
    /// # Errors
    ///
    /// If an earlier one has found the port closed.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<()> {
        consume_budget().await;
        match self.try_send(bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Box::pin(self.send_later(bytes)).await
            }
            sent => sent,
        }
    }

    async fn send_later(&self, bytes: &[u8]) -> io::Result<()> {
        // A descriptor can be registered only once.
        let writer = register(self.0.get_ref().try_clone()?, Interest::WRITABLE)?;
        writer.async_io(Interest::WRITABLE, |_| self.try_send(bytes)).await
    }

    /// Reads a datagram that the runtime has seen arrive.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if there is none.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_io(Interest::READABLE, |socket| socket.recv(buffer))
    }

    /// Reads the next datagram into the buffer that the VUs of a core share.
    ///
    /// # Errors
    ///
    /// If the port is closed.
    pub async fn read(&self, scratch: &RefCell<Box<[u8]>>) -> io::Result<usize> {
        self.0.async_io(ARRIVAL, |socket| socket.recv(&mut scratch.borrow_mut())).await
    }
}

#[expect(unsafe_code, reason = "registers a raw descriptor with Tokio")]
fn register(socket: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    // SAFETY: the socket owns its descriptor, and this module never takes it out or replaces it.
    Ok(unsafe { AsyncFd::register_with_interest(socket, interest) }?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_port_ends_the_wait_for_a_reply() {
        let [socket, other] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        // It keeps the port, but takes datagrams only from itself.
        other.connect(other.local_addr().unwrap()).unwrap();
        socket.connect(other.local_addr().unwrap()).unwrap();
        let socket = DatagramSocket::new(socket).unwrap();

        socket.send(b"ping").await.unwrap();
        let error = socket.read(&RefCell::new([0; 8].into())).await.unwrap_err();

        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }

    // UDP over loopback never lacks room. A Unix socket does, with the same system calls.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_full_socket_waits_for_room_and_loses_nothing() {
        let pair: [_; 2] = std::os::unix::net::UnixDatagram::pair().unwrap().into();
        let [from, to] =
            pair.map(|it| DatagramSocket::new(std::os::fd::OwnedFd::from(it).into()).unwrap());
        let queued = (0..).take_while(|_| from.try_send(b"a").is_ok()).count();
        let scratch = RefCell::new([0; 8].into());
        let read_all = async {
            let mut lengths = Vec::new();
            while lengths.len() <= queued {
                lengths.push(to.read(&scratch).await?);
            }
            Ok(lengths)
        };

        let ((), lengths) = tokio::try_join!(from.send(b"last"), read_all).unwrap();

        assert_eq!(lengths, [vec![1; queued], vec![4]].concat());
    }
}
