//! A TCP socket that knows when its data has arrived, however late the thread reads it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyperscale_system::socket::stamps::{WallNanos, history, poll_read_stamped};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::clock;
use crate::wall_clock::{self, Arrival};

/// A handshake that seems shorter than this is not worth a system call for its true duration.
const HANDSHAKE_CHECKED_FROM: Duration = Duration::from_micros(200);
/// Data that seems older than this may have waited for a lost packet, and not for the thread. Finding
/// out takes a system call, which the usual waits of a thread should not need.
const ORDER_CHECKED_FROM_NANOS: u64 = 3_000_000;

/// A TCP connection, below any TLS.
#[derive(Debug)]
pub struct TimedSocket {
    pub(crate) tcp: TcpStream,
    /// When the data of the last read was complete, or else the handshake. This is never too early.
    /// It is too late if the read has also taken later packets.
    arrived_at: Option<Instant>,
    /// The number of reordered packets at the last check.
    reordered: u32,
    /// Whether the last read has filled its buffer, so that more data is probably waiting.
    has_backlog: bool,
}

impl From<TcpStream> for TimedSocket {
    fn from(tcp: TcpStream) -> Self {
        Self { tcp, arrived_at: None, reordered: 0, has_backlog: false }
    }
}

impl AsRef<TcpStream> for TimedSocket {
    fn as_ref(&self) -> &TcpStream {
        &self.tcp
    }
}

impl TimedSocket {
    /// Takes over a connection whose handshake began at `start`, and has just been seen to end.
    pub(crate) fn connected(tcp: TcpStream, start: Instant) -> Self {
        wall_clock::watch();

        let seen_after = clock::now() - start;
        let history = (seen_after >= HANDSHAKE_CHECKED_FROM).then(|| history(&tcp)).flatten();
        let took = history
            .filter(|history| history.resent == 0 && !history.round_trip.is_zero())
            .map_or(seen_after, |history| history.round_trip.min(seen_after));
        Self { arrived_at: Some(start + took), ..tcp.into() }
    }

    /// Unwraps the socket, for a library that accepts no other type.
    #[must_use]
    pub fn into_inner(self) -> TcpStream {
        self.tcp
    }

    #[inline]
    pub(crate) const fn arrived_at(&self) -> Option<Instant> {
        self.arrived_at
    }

    #[inline]
    fn arrival_of(&mut self, stamp: WallNanos) -> Instant {
        match wall_clock::arrival_of(stamp) {
            Some(Arrival { at, age_nanos })
                if age_nanos < ORDER_CHECKED_FROM_NANOS || !self.may_have_waited_for_packet() =>
            {
                self.arrived_at.map_or(at, |previous| previous.max(at))
            }
            Some(_) | None => clock::now(),
        }
    }

    /// A packet that overtakes a lost one keeps its stamp, although nothing can read it until the
    /// lost one has been sent again.
    #[inline(never)]
    fn may_have_waited_for_packet(&mut self) -> bool {
        let Some(history) = history(&self.tcp) else { return true };
        std::mem::replace(&mut self.reordered, history.reordered) != history.reordered
    }
}

impl AsyncRead for TimedSocket {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.has_backlog {
            // This yields now and then, so that an endless response cannot block the core.
            ready!(this.tcp.poll_read_ready(cx))?;
        }
        let read = ready!(poll_read_stamped(&mut this.tcp, cx, buffer));
        this.has_backlog = buffer.remaining() == 0;

        // Neither the end of a connection nor an error has a stamp.
        this.arrived_at = match read {
            Ok(Some(stamp)) => Some(this.arrival_of(stamp)),
            Ok(None) | Err(_) => None,
        };
        Poll::Ready(read.map(drop))
    }
}

impl AsyncWrite for TimedSocket {
    #[inline]
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    #[inline]
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::TcpListener;

    use tokio::io::AsyncReadExt as _;

    use super::*;
    #[cfg(target_os = "linux")]
    use crate::stream::connect;

    const BUSY: Duration = Duration::from_millis(20);

    /// Reads a byte late. Returns its arrival, and a time at which it was about to be written.
    async fn read_late(
        client: &mut TimedSocket,
        server: &mut std::net::TcpStream,
    ) -> (Option<Instant>, Instant) {
        let before = clock::now();
        server.set_nodelay(true).unwrap();
        server.write_all(b"a").unwrap();
        tokio::time::sleep(BUSY).await;
        client.read_exact(&mut [0]).await.unwrap();
        (client.arrived_at(), before)
    }

    /// The kernel begins to stamp packets a moment after the first socket has asked for it.
    #[cfg(target_os = "linux")]
    async fn until_stamped(client: &mut TimedSocket, server: &mut std::net::TcpStream) {
        for _ in 0..1_000 {
            if read_late(client, server).await.0.is_some() {
                return;
            }
        }
        panic!("no read had a stamp");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_late_read_knows_when_its_data_arrived() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = connect(listener.local_addr().unwrap(), None).await.unwrap();
        let (mut server, _) = listener.accept().unwrap();
        until_stamped(&mut client, &mut server).await;

        let (arrived_at, before) = read_late(&mut client, &mut server).await;
        drop(server);
        let at_end = client.read(&mut [0]).await.unwrap();

        assert!((before..clock::now() - BUSY / 2).contains(&arrived_at.unwrap()));
        assert_eq!((at_end, client.arrived_at()), (0, None), "the end has no stamp");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn data_that_overtakes_a_lost_packet_arrives_with_that_packet() {
        use socket2::{SockFilter, SockRef};

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = connect(listener.local_addr().unwrap(), None).await.unwrap();
        let (mut server, _) = listener.accept().unwrap();
        until_stamped(&mut client, &mut server).await;
        // This BPF program loads the length of a packet, and drops it if that is above 500.
        let drop_long_packets = [
            SockFilter::new(0x80, 0, 0, 0),
            SockFilter::new(0x25, 0, 1, 500),
            SockFilter::new(0x06, 0, 0, 0),
            SockFilter::new(0x06, 0, 0, u32::MAX),
        ];

        SockRef::from(&client.tcp).attach_filter(&drop_long_packets).unwrap();
        server.write_all(&[0; 1_000]).unwrap();
        server.write_all(&[0; 10]).unwrap();
        tokio::time::sleep(BUSY).await;
        let still_lost_at = clock::now();
        SockRef::from(&client.tcp).detach_filter().unwrap();
        client.read_exact(&mut [0; 1_010]).await.unwrap();

        assert!(history(&client.tcp).unwrap().reordered > 0, "no packet was overtaken");
        assert!(client.arrived_at().unwrap() >= still_lost_at);
    }

    #[tokio::test]
    async fn a_socket_without_stamps_claims_no_arrival() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut client = TimedSocket::connected(tcp, clock::now());
        let (mut server, _) = listener.accept().unwrap();

        let (arrived_at, _) = read_late(&mut client, &mut server).await;

        assert_eq!(arrived_at, None);
    }
}
