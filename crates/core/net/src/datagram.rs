//! A UDP socket that is connected to one address.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::UdpSocket;

use hyperscale_system::socket::ConnectedUdpSocket;
use tokio::task::coop::consume_budget;

/// Exchanges datagrams with one target.
#[derive(Debug)]
pub struct DatagramSocket(ConnectedUdpSocket);

impl DatagramSocket {
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        ConnectedUdpSocket::new(socket).map(Self)
    }

    /// Sends a datagram, unless the kernel has no room for it.
    pub(crate) fn try_send(&self, bytes: &[u8]) -> io::Result<()> {
        self.0.try_send(bytes)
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
                Box::pin(self.0.send_later(bytes)).await
            }
            sent => sent,
        }
    }

    /// Reads a datagram that the runtime has seen arrive.
    ///
    /// # Errors
    ///
    /// With `WouldBlock` if there is none.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }

    /// Reads the next datagram into the buffer that the VUs of a core share.
    ///
    /// # Errors
    ///
    /// If the port is closed.
    pub async fn read(&self, scratch: &RefCell<Box<[u8]>>) -> io::Result<usize> {
        self.0.read(scratch).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_closed_port_ends_the_wait_for_a_reply() {
        let [socket, other] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        // It keeps the port, but takes datagrams only from itself.
        other.connect(other.local_addr().unwrap()).unwrap();
        let mut closed = other.local_addr().unwrap();
        // Windows may drop other datagrams silently, but the port is closed at the next address.
        if cfg!(windows) {
            closed.set_ip([127, 0, 0, 2].into());
        }
        socket.connect(closed).unwrap();
        let socket = DatagramSocket::new(socket).unwrap();
        let scratch = RefCell::new([0; 8].into());

        socket.send(b"ping").await.unwrap();
        let reply = tokio::time::timeout(Duration::from_secs(60), socket.read(&scratch));
        let error = reply.await.unwrap().unwrap_err();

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
