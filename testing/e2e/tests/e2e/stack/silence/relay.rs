//! A relay that stops forwarding after some time, without closing its connections.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hyperscale_mock_server::MockServer;
use hyperscale_testkit::WITHIN;

const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Relay {
    pub(super) address: SocketAddr,
    silence: Arc<Silence>,
    _listener: Option<MockServer>,
}

#[derive(Default)]
struct Silence {
    /// The time from the first data until the silence. Without it, the relay keeps forwarding.
    after: Option<Duration>,
    first_data: OnceLock<Instant>,
    has_dropped_data: AtomicBool,
}

impl Relay {
    pub(super) fn tcp(server: SocketAddr, silent_after: Option<Duration>) -> Self {
        let silence = Arc::new(Silence { after: silent_after, ..Silence::default() });
        let shared = Arc::clone(&silence);
        let listener = MockServer::raw(move |client| {
            let upstream = TcpStream::connect(server)?;
            std::thread::scope(|scope| {
                scope.spawn(|| shared.forward(&client, &upstream));
                shared.forward(&upstream, &client)
            })
        });
        Self { address: listener.address(), silence, _listener: Some(listener) }
    }

    /// Relays the datagrams of one client. Its thread ends when they stop coming.
    pub(super) fn udp(server: SocketAddr, silent_after: Option<Duration>) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(WITHIN)).unwrap();
        let address = socket.local_addr().unwrap();
        let silence = Arc::new(Silence { after: silent_after, ..Silence::default() });

        let shared = Arc::clone(&silence);
        std::thread::spawn(move || {
            let mut buffer = vec![0; BUFFER_BYTES];
            let mut client = None;
            while let Ok((length, sender)) = socket.recv_from(&mut buffer) {
                let client = *client.get_or_insert(sender);
                let receiver = if sender == server { client } else { server };
                if shared.admit_data() {
                    socket.send_to(&buffer[..length], receiver).unwrap();
                }
            }
        });
        Self { address, silence, _listener: None }
    }

    pub(super) fn has_dropped_data(&self) -> bool {
        self.silence.has_dropped_data.load(Ordering::Relaxed)
    }
}

impl Silence {
    /// Returns whether to forward data that has just arrived.
    #[expect(clippy::disallowed_methods, reason = "the silence begins after a real time")]
    fn admit_data(&self) -> bool {
        let elapsed = self.first_data.get_or_init(Instant::now).elapsed();
        let is_silent = self.after.is_some_and(|after| elapsed > after);
        self.has_dropped_data.fetch_or(is_silent, Ordering::Relaxed);
        !is_silent
    }

    fn forward(&self, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let length @ 1.. = from.read(&mut buffer)? {
            if self.admit_data() {
                let data = &mut buffer[..length];
                replace_kafka_address(data, from.peer_addr()?, to.local_addr()?);
                to.write_all(data)?;
            }
        }

        // A server that closes its idle connection must not break the silence.
        if self.admit_data() { to.shutdown(Shutdown::Write) } else { Ok(()) }
    }
}

/// Kafka's metadata has the address of the broker, with which a client would bypass the relay.
fn replace_kafka_address(data: &mut [u8], broker: SocketAddr, relay: SocketAddr) {
    let [old, new] = [broker, relay]
        .map(|address| [b"127.0.0.1\0\0".as_slice(), &address.port().to_be_bytes()].concat());
    if let Some(start) = data.windows(old.len()).position(|bytes| bytes == old) {
        data[start..start + new.len()].copy_from_slice(&new);
    }
}
