//! Relays that make a server on loopback seem distant.

#![expect(clippy::disallowed_methods, reason = "the delays take real time")]

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use hyperscale_mock_server::MockServer;
use tokio::net::UdpSocket;
use tokio::runtime::Runtime;
use tokio::time::sleep;

const ONE_WAY: Duration = Duration::from_millis(250);
/// The handshakes of TCP and TLS 1.3 take one round trip each.
const HANDSHAKES: Duration = ONE_WAY.saturating_mul(4);
const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_IN_FLIGHT_MAX: usize = 1_024;

pub(super) enum Relay {
    Tcp(MockServer),
    Udp { address: SocketAddr, client_count: Arc<AtomicUsize> },
}

impl Relay {
    pub(super) fn tcp(server: SocketAddr) -> Self {
        Self::Tcp(MockServer::raw(move |client| relay_connection(client, server)))
    }

    /// Forwards datagrams until the runtime stops. Each source port counts as a connection.
    pub(super) fn udp(runtime: &Runtime, server: SocketAddr) -> Self {
        let socket = Arc::new(runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap());
        let address = socket.local_addr().unwrap();
        let client_count = Arc::<AtomicUsize>::default();
        let relay = Self::Udp { address, client_count: Arc::clone(&client_count) };

        runtime.spawn(async move {
            let mut clients = BTreeSet::new();
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
                clients.insert(client);
                client_count.store(clients.len(), Ordering::SeqCst);

                let datagram = buffer[..length].to_vec();
                let socket = Arc::clone(&socket);
                tokio::spawn(async move {
                    sleep(ONE_WAY).await;
                    socket.send_to(&datagram, server).await.unwrap();
                });
            }
        });
        relay
    }

    pub(super) fn address(&self) -> SocketAddr {
        match self {
            Self::Tcp(server) => server.address(),
            Self::Udp { address, .. } => *address,
        }
    }

    pub(super) fn connection_count(&self) -> usize {
        match self {
            Self::Tcp(server) => server.connection_count(),
            Self::Udp { client_count, .. } => client_count.load(Ordering::SeqCst),
        }
    }
}

fn relay_connection(client: TcpStream, server_address: SocketAddr) -> io::Result<()> {
    thread::sleep(HANDSHAKES);
    let relay_address = client.local_addr()?;
    let server = TcpStream::connect(server_address)?;
    server.set_nodelay(true)?;

    let from_client = client.try_clone()?;
    let to_server = server.try_clone()?;
    thread::spawn(move || copy_with_delay(from_client, to_server, |_| {}));
    copy_with_delay(server, client, |chunk| {
        replace_kafka_address(chunk, server_address, relay_address);
    })
}

/// Keeps reading while earlier chunks wait, so that the delay does not limit the bandwidth.
fn copy_with_delay(
    mut source: TcpStream,
    mut destination: TcpStream,
    edit: impl Fn(&mut [u8]),
) -> io::Result<()> {
    let (sender, in_flight) = mpsc::sync_channel(CHUNKS_IN_FLIGHT_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = source.read(&mut buffer) {
            if sender.send((Instant::now() + ONE_WAY, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });

    for (arrival, mut chunk) in in_flight {
        thread::sleep(arrival.saturating_duration_since(Instant::now()));
        edit(&mut chunk);
        destination.write_all(&chunk)?;
    }
    destination.shutdown(Shutdown::Write)
}

/// Kafka's metadata has the address of the broker, with which a client would bypass the relay.
fn replace_kafka_address(chunk: &mut [u8], broker: SocketAddr, relay: SocketAddr) {
    let [old, new] = [broker, relay]
        .map(|address| [b"127.0.0.1\0\0".as_slice(), &address.port().to_be_bytes()].concat());
    if let Some(start) = chunk.windows(old.len()).position(|bytes| bytes == old) {
        chunk[start..start + new.len()].copy_from_slice(&new);
    }
}
