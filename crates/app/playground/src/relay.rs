//! Unprivileged relays between nodes, which can block, delay, or drop traffic.
//!
//! A cut holds back the bytes of connections instead of closing them, like a network that loses
//! every packet: neither end is notified, and data in flight arrives once the cut is healed, unless
//! the nodes have closed the connection by then. Datagrams are dropped during a cut.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;

/// Maximum size of one read.
const CHUNK_BYTES: usize = 16 << 10;
/// Chunks in flight in one direction of a connection: up to 40 MiB/s at a delay of 100 ms.
const CHUNKS_MAX: usize = 256;
/// Delay after a socket error, such as a lack of file descriptors, which would repeat at once.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);
/// Room for the largest possible UDP datagram.
const DATAGRAM_BYTES: usize = 64 << 10;
/// Maximum number of datagrams in flight through one relay; more are dropped.
const DATAGRAMS_MAX: usize = 1_024;
/// Maximum number of attempts to find a port that is free for both TCP and UDP.
const PORTS_TRIED: usize = 20;

/// The injected faults between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LinkConditions {
    pub(super) is_cut: bool,
    pub(super) delay: Duration,
    /// Percentage of datagrams that are dropped.
    pub(super) loss: u8,
}

/// The indexes of two nodes. A fault affects both directions, so a pair has no direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) low: usize,
    pub(super) high: usize,
}

impl Pair {
    pub(super) fn of(one: usize, other: usize) -> Self {
        Self { low: one.min(other), high: one.max(other) }
    }
}

/// The conditions of all pairs that have a fault.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct NetworkConditions(BTreeMap<Pair, LinkConditions>);

impl NetworkConditions {
    fn between(&self, pair: Pair) -> LinkConditions {
        self.0.get(&pair).copied().unwrap_or_default()
    }

    pub(super) fn change(&mut self, pair: Pair, change: impl FnOnce(&mut LinkConditions)) {
        let mut conditions = self.between(pair);
        change(&mut conditions);
        if conditions == LinkConditions::default() {
            self.0.remove(&pair);
        } else {
            self.0.insert(pair, conditions);
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (Pair, LinkConditions)> {
        self.0.iter().map(|(pair, conditions)| (*pair, *conditions))
    }
}

/// Starts a TCP and UDP relay to `to`, and returns its address. It ends when the sender of
/// `network` is dropped.
pub(super) async fn relay(
    pair: Pair,
    to: SocketAddr,
    network: watch::Receiver<NetworkConditions>,
) -> io::Result<SocketAddr> {
    let (listener, socket) = bind_tcp_and_udp().await?;
    let address = listener.local_addr()?;
    tokio::spawn(accept(listener, to, pair, network.clone()));
    tokio::spawn(relay_datagrams(socket, to, network, move |_| Some(pair)));
    Ok(address)
}

/// Starts the UDP relay that a node advertises for gossip. It identifies senders by their source
/// addresses.
pub(super) async fn gossip_relay(
    own: usize,
    to: SocketAddr,
    senders: Arc<BTreeMap<SocketAddr, usize>>,
    network: watch::Receiver<NetworkConditions>,
) -> io::Result<SocketAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = socket.local_addr()?;
    let pair = move |from| senders.get(&from).map(|&from| Pair::of(own, from));
    tokio::spawn(relay_datagrams(socket, to, network, pair));
    Ok(address)
}

/// Binds the same port for TCP and UDP.
async fn bind_tcp_and_udp() -> io::Result<(TcpListener, UdpSocket)> {
    let mut tried = 0;
    loop {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        match UdpSocket::bind(listener.local_addr()?).await {
            Ok(socket) => return Ok((listener, socket)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && tried < PORTS_TRIED => {
                tried += 1;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Forwards datagrams to `to` with the injected faults, until the sender of `network` is dropped.
///
/// `pair_of_sender` tells whose conditions apply. Datagrams from unknown senders are dropped.
async fn relay_datagrams(
    socket: UdpSocket,
    to: SocketAddr,
    mut network: watch::Receiver<NetworkConditions>,
    pair_of_sender: impl Fn(SocketAddr) -> Option<Pair>,
) {
    // One direction is enough, because nodes do not reply to the source address of a datagram.
    let socket = Arc::new(socket);
    let in_flight = Arc::new(Semaphore::new(DATAGRAMS_MAX));
    let mut buffer = vec![0; DATAGRAM_BYTES];

    loop {
        let received = tokio::select! {
            received = socket.recv_from(&mut buffer) => received,
            changed = network.changed() => match changed {
                Ok(()) => continue,
                Err(_ended) => return,
            },
        };
        let (len, from) = match received {
            Ok(received) => received,
            Err(error) => {
                tracing::warn!(%error, "a relay cannot receive a datagram");
                tokio::time::sleep(ERROR_BACKOFF).await;
                continue;
            }
        };

        let Some(pair) = pair_of_sender(from) else { continue };
        let conditions = network.borrow().between(pair);
        let Ok(permit) = Arc::clone(&in_flight).try_acquire_owned() else { continue };
        if conditions.is_cut || is_lost(conditions.loss) {
            continue;
        }

        // Each datagram waits in its own task, so that the delays do not add up.
        let socket = Arc::clone(&socket);
        let datagram = buffer[..len].to_vec();
        tokio::spawn(async move {
            if !conditions.delay.is_zero() {
                tokio::time::sleep(conditions.delay).await;
            }
            if let Err(error) = socket.send_to(&datagram, to).await {
                tracing::debug!(%error, %to, "relay destination unreachable");
            }
            drop(permit);
        });
    }
}

/// Returns true with a probability of `loss` percent.
fn is_lost(loss: u8) -> bool {
    // Without random numbers, nothing is dropped.
    loss > 0 && getrandom::u32().is_ok_and(|random| random % 100 < u32::from(loss))
}

/// Relays each new connection, until the sender of `network` is dropped.
async fn accept(
    listener: TcpListener,
    to: SocketAddr,
    pair: Pair,
    mut network: watch::Receiver<NetworkConditions>,
) {
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => {
                    tokio::spawn(relay_connection(client, to, pair, network.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "a relay cannot accept a connection");
                    tokio::time::sleep(ERROR_BACKOFF).await;
                }
            },
            changed = network.changed() => if changed.is_err() { return },
        }
    }
}

/// Waits until the pair is not cut; `None` if the relay has ended.
async fn until_healed(pair: Pair, network: &mut watch::Receiver<NetworkConditions>) -> Option<()> {
    network.wait_for(|network| !network.between(pair).is_cut).await.ok().map(drop)
}

/// Connects to `to` once the pair is not cut, and copies bytes in both directions.
async fn relay_connection(
    client: TcpStream,
    to: SocketAddr,
    pair: Pair,
    mut network: watch::Receiver<NetworkConditions>,
) {
    if until_healed(pair, &mut network).await.is_none() {
        return;
    }

    let connected = async {
        let server = TcpStream::connect(to).await?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        Ok::<_, io::Error>(server)
    };
    let server = match connected.await {
        Ok(server) => server,
        // Closing the client's connection shows it that the other node is down.
        Err(error) => return tracing::debug!(%error, %to, "relay destination unreachable"),
    };

    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    tokio::join!(
        relay_direction(from_client, to_server, pair, network.clone()),
        relay_direction(from_server, to_client, pair, network),
    );
}

/// Copies one direction of a connection, and then passes its end on.
///
/// Reading and writing run concurrently, with a queue between them. Each chunk is written one
/// delay after it was read, so the delays of consecutive chunks do not add up.
async fn relay_direction(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    pair: Pair,
    mut network: watch::Receiver<NetworkConditions>,
) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);

    let reader_network = network.clone();
    let reading = async move {
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            let Ok(read @ 1..) = from.read(&mut chunk).await else { return };
            chunk.truncate(read);
            let due = Instant::now() + reader_network.borrow().between(pair).delay;
            if sender.send((due, chunk)).await.is_err() {
                return;
            }
        }
    };

    let writing = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            tokio::time::sleep_until(due).await;
            if until_healed(pair, &mut network).await.is_none()
                || to.write_all(&chunk).await.is_err()
            {
                return;
            }
        }
        if let Err(error) = to.shutdown().await {
            tracing::trace!(%error, "the other end of a relayed connection is gone already");
        }
    };

    tokio::join!(reading, writing);
}

#[cfg(unix)]
#[cfg(test)]
mod tests;
