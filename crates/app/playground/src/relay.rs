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
/// Delay after a failed `accept`, most likely for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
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

/// The indexes of two nodes, the lower one first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair(usize, usize);

impl Pair {
    pub(super) fn of(one: usize, other: usize) -> Self {
        Self(one.min(other), one.max(other))
    }

    pub(super) const fn indexes(self) -> (usize, usize) {
        (self.0, self.1)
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
    tokio::spawn(pass_datagrams(socket, to, network, move |_| Some(pair)));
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
    tokio::spawn(pass_datagrams(socket, to, network, pair));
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

/// Forwards datagrams, and drops those of unknown senders.
async fn pass_datagrams(
    socket: UdpSocket,
    to: SocketAddr,
    mut network: watch::Receiver<NetworkConditions>,
    pair: impl Fn(SocketAddr) -> Option<Pair>,
) {
    let socket = Arc::new(socket);
    let room = Arc::new(Semaphore::new(DATAGRAMS_MAX));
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
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let Some(conditions) = pair(from).map(|pair| network.borrow().between(pair)) else {
            continue;
        };
        let Ok(room) = Arc::clone(&room).try_acquire_owned() else { continue };
        if conditions.is_cut || is_lost(conditions.loss) {
            continue;
        }
        let (socket, datagram) = (Arc::clone(&socket), buffer[..len].to_vec());
        tokio::spawn(async move {
            if !conditions.delay.is_zero() {
                tokio::time::sleep(conditions.delay).await;
            }
            if let Err(error) = socket.send_to(&datagram, to).await {
                tracing::debug!(%error, %to, "relay destination unreachable");
            }
            drop(room);
        });
    }
}

/// Returns true with a probability of `loss` percent.
fn is_lost(loss: u8) -> bool {
    // Without random numbers, nothing is dropped.
    loss > 0 && getrandom::u32().is_ok_and(|random| random % 100 < u32::from(loss))
}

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
                    tokio::spawn(pass(client, to, pair, network.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "a relay cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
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

async fn pass(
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
        one_way(from_client, to_server, pair, network.clone()),
        one_way(from_server, to_client, pair, network),
    );
}

async fn one_way(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    pair: Pair,
    mut network: watch::Receiver<NetworkConditions>,
) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let known = network.clone();
    let reading = async move {
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            let Ok(read @ 1..) = from.read(&mut chunk).await else { return };
            chunk.truncate(read);
            let due = Instant::now() + known.borrow().between(pair).delay;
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

#[cfg(test)]
mod tests;
