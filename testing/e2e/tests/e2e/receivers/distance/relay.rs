//! Relays that make a server on loopback seem distant.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

const ONE_WAY: Duration = Duration::from_millis(250);
/// The handshakes of TCP and TLS 1.3 take one round trip each.
const HANDSHAKES: Duration = ONE_WAY.saturating_mul(4);
const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_IN_FLIGHT_MAX: usize = 1_024;

/// A relay, which stops with its runtime.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    connections: Arc<AtomicUsize>,
}

impl Relay {
    pub(super) fn tcp(runtime: &Runtime, server: SocketAddr) -> Self {
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let relay = Self { address: listener.local_addr().unwrap(), connections: Arc::default() };

        let connections = Arc::clone(&relay.connections);
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::SeqCst);
                tokio::spawn(relay_connection(client, server));
            }
        });
        relay
    }

    /// Forwards datagrams. Each source port counts as a connection.
    pub(super) fn udp(runtime: &Runtime, server: SocketAddr) -> Self {
        let socket = Arc::new(runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap());
        let relay = Self { address: socket.local_addr().unwrap(), connections: Arc::default() };

        let connections = Arc::clone(&relay.connections);
        runtime.spawn(async move {
            let mut clients = BTreeSet::new();
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
                clients.insert(client);
                connections.store(clients.len(), Ordering::SeqCst);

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

    pub(super) fn connection_count(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

async fn relay_connection(client: TcpStream, server_address: SocketAddr) -> io::Result<()> {
    sleep(HANDSHAKES).await;
    let relay_address = client.local_addr()?;
    let server = TcpStream::connect(server_address).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;

    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    tokio::spawn(copy_with_delay(from_client, to_server, |_| {}));
    copy_with_delay(from_server, to_client, move |chunk| {
        replace_kafka_address(chunk, server_address, relay_address);
    })
    .await
}

/// Keeps reading while earlier chunks wait, so that the delay does not limit the bandwidth.
async fn copy_with_delay(
    mut source: OwnedReadHalf,
    mut destination: OwnedWriteHalf,
    edit: impl Fn(&mut [u8]),
) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_IN_FLIGHT_MAX);
    tokio::spawn(async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = source.read(&mut buffer).await {
            if sender.send((Instant::now() + ONE_WAY, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    });

    while let Some((arrival, mut chunk)) = in_flight.recv().await {
        sleep_until(arrival).await;
        edit(&mut chunk);
        destination.write_all(&chunk).await?;
    }
    Ok(())
}

/// Kafka's metadata has the address of the broker, with which a client would bypass the relay.
fn replace_kafka_address(chunk: &mut [u8], broker: SocketAddr, relay: SocketAddr) {
    let [old, new] = [broker, relay]
        .map(|address| [b"127.0.0.1\0\0".as_slice(), &address.port().to_be_bytes()].concat());
    if let Some(start) = chunk.windows(old.len()).position(|bytes| bytes == old) {
        chunk[start..start + new.len()].copy_from_slice(&new);
    }
}
