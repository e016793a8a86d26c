//! Open connections: their maximum number, and which one is closed to make room for another.
//!
//! A connection is either busy with a request or idle. When the limit is reached, the connection
//! that has been idle the longest is closed, but never a busy one. A tenth of the connections is
//! reserved for requests that control the system
//! ([`Operation::is_vital`](crate::operations::Operation::is_vital)). The same rules apply to the
//! connections of a single network.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// One network may use this fraction (1/n) of all connections, but at least `NETWORK_MIN`.
const NETWORK_SHARE: usize = 4;
const NETWORK_MIN: usize = 16;

#[derive(Debug)]
pub(crate) struct Connections {
    max: usize,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// A logical clock, for connection IDs and for the order of idle connections.
    clock: u64,
    open: BTreeMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    network: IpAddr,
    state: State,
    /// Tells the connection's task that it was evicted.
    closed: Arc<Notify>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// `since` is a reading of the table's logical clock.
    Idle { since: u64 },
    /// `is_ordinary` is set once the request has claimed one of the slots for non-vital requests.
    Busy { is_ordinary: bool },
}

/// A client's connection, which counts as open until it is dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    id: u64,
    all: Arc<Connections>,
    closed: Arc<Notify>,
    /// Whether any request has arrived on this connection.
    has_request: AtomicBool,
}

/// Keeps a connection busy until it is dropped.
#[derive(Debug)]
pub(crate) struct Busy(Arc<Connection>);

#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) connection: Arc<Connection>,
    /// Another connection was closed to make room.
    pub(crate) has_displaced: bool,
}

/// Maximum number of connections that non-vital requests may keep busy.
const fn ordinary_max(max: usize) -> usize {
    let reserved = if max >= 20 { max / 10 } else { 1 };
    if max > reserved { max - reserved } else { max }
}

/// IPv6 addresses are grouped by /64, because one client usually controls the whole prefix.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Table {
    /// Advances the logical clock, and returns its new value.
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// The ID of the connection that has been idle the longest, in one network or in all.
    fn longest_idle(&self, network: Option<IpAddr>) -> Option<u64> {
        let candidates = self
            .open
            .iter()
            .filter(|(_, entry)| network.is_none_or(|network| entry.network == network));
        let idle = candidates.filter_map(|(&id, entry)| match entry.state {
            State::Idle { since } => Some((since, id)),
            State::Busy { .. } => None,
        });
        idle.min().map(|(_since, id)| id)
    }
}

impl Connections {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, table: Mutex::default() })
    }

    fn network_max(&self) -> usize {
        (self.max / NETWORK_SHARE).max(NETWORK_MIN).min(self.max)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Admits a connection; `None` if the limit is reached and no connection is idle. The server
    /// calls this for each accepted socket, and counts displacements in a metric.
    pub(crate) fn open(self: &Arc<Self>, from: IpAddr) -> Option<Opened> {
        let network = network_of(from);
        let mut table = self.table();

        let same_network = table.open.values().filter(|entry| entry.network == network).count();
        let is_network_full = same_network >= self.network_max();
        let has_displaced = is_network_full || table.open.len() >= self.max;
        if has_displaced {
            // A network at its limit can displace only its own connections.
            let longest = table.longest_idle(is_network_full.then_some(network))?;
            if let Some(displaced) = table.open.remove(&longest) {
                displaced.closed.notify_one();
            }
        }

        let id = table.tick();
        let closed = Arc::new(Notify::new());
        let state = State::Idle { since: id };
        table.open.insert(id, Entry { network, state, closed: Arc::clone(&closed) });
        drop(table);

        let all = Arc::clone(self);
        let connection =
            Arc::new(Connection { id, all, closed, has_request: AtomicBool::new(false) });
        Some(Opened { connection, has_displaced })
    }
}

impl Connection {
    /// Begins a request; `None` if the connection was closed to make room just before.
    pub(crate) fn begin(self: &Arc<Self>) -> Option<Busy> {
        self.has_request.store(true, Ordering::Relaxed);
        self.all.table().open.get_mut(&self.id)?.state = State::Busy { is_ordinary: false };
        Some(Busy(Arc::clone(self)))
    }

    /// Claims a slot for a non-vital request, until its response is sent.
    pub(crate) fn claim_ordinary_slot(&self) -> bool {
        let mut table = self.all.table();
        let Some(network) = table.open.get(&self.id).map(|entry| entry.network) else {
            return false;
        };

        let is_ordinary = |entry: &&Entry| entry.state == State::Busy { is_ordinary: true };
        let all = table.open.values().filter(is_ordinary).count();
        let same_network = table.open.values().filter(|entry| entry.network == network);
        let same_network = same_network.filter(is_ordinary).count();
        let has_room =
            all < ordinary_max(self.all.max) && same_network < ordinary_max(self.all.network_max());
        if has_room && let Some(entry) = table.open.get_mut(&self.id) {
            entry.state = State::Busy { is_ordinary: true };
        }
        has_room
    }

    pub(crate) fn has_request(&self) -> bool {
        self.has_request.load(Ordering::Relaxed)
    }

    /// Returns once the connection is evicted to make room.
    pub(crate) async fn until_displaced(&self) {
        self.closed.notified().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.table().open.remove(&self.id);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut table = self.0.all.table();
        let since = table.tick();
        if let Some(entry) = table.open.get_mut(&self.0.id) {
            entry.state = State::Idle { since };
        }
    }
}

/// The connection of a request.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) connection: Arc<Connection>,
    /// The connection has arrived at the gate's `--listen` address.
    pub(crate) is_port_for_nodes: bool,
}

impl Peer {
    pub(crate) fn is_at_port_for_nodes(request: &axum::extract::Request) -> bool {
        request.extensions().get::<Self>().is_some_and(|peer| peer.is_port_for_nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn open(all: &Arc<Connections>, from: u8) -> Arc<Connection> {
        all.open(address(from)).expect("there is room").connection
    }

    #[test]
    fn pro_07_idle_connections_are_evicted_and_busy_ones_are_not() {
        let all = Connections::new(3);
        let connections = [1, 2, 3].map(|from| open(&all, from));
        let served = connections[0].begin().unwrap();
        drop(connections[1].begin().unwrap());

        let next = all.open(address(4)).unwrap();

        assert!(next.has_displaced);
        assert!(connections[2].begin().is_none(), "it has waited longest");
        let others = [&connections[1], &next.connection].map(|waiting| waiting.begin().unwrap());
        assert!(all.open(address(5)).is_none(), "all are busy");
        drop((served, others));
        assert!(all.open(address(5)).is_some());
    }

    #[test]
    fn pro_07_one_network_cannot_take_the_room_of_others() {
        let all = Connections::new(100);
        let quiet = open(&all, 1);
        let flood: Vec<_> = (0..500).map(|_| open(&all, 2)).collect();

        assert!(quiet.begin().is_some(), "a flood displaces only its own");
        let left = flood.iter().filter(|connection| connection.begin().is_some()).count();
        assert_eq!(left, 25, "a quarter of all");
        let (one, other) = ("2001:db8::1".parse().unwrap(), "2001:db8::ffff:1".parse().unwrap());
        assert_eq!(network_of(one), network_of(other));
        assert_ne!(network_of(one), network_of("2001:db8:0:1::1".parse().unwrap()));
        assert_eq!(network_of("::ffff:10.0.0.1".parse().unwrap()), address(1));
    }

    #[test]
    fn pro_07_ordinary_requests_leave_room_for_vital_ones() {
        let all = Connections::new(40);
        let mut served = Vec::new();
        for from in 1..=4 {
            let connections: Vec<_> = (0..10).map(|_| open(&all, from)).collect();
            for connection in connections {
                let busy = connection.begin().unwrap();
                // A rejected request ends immediately.
                if connection.claim_ordinary_slot() {
                    served.push(busy);
                }
            }
        }

        assert_eq!(served.len(), 36);
        let operator = open(&all, 5);
        let vital = operator.begin().unwrap();
        assert!(!operator.claim_ordinary_slot(), "only for what is vital");
        drop((served.pop(), vital));
        let next = operator.begin().unwrap();
        assert!(operator.claim_ordinary_slot());
        drop(next);
    }
}
