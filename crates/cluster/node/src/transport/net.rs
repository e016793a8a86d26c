//! Accepts links of other processes, and links the roles of this one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Role;
use hyperscale_wire::Hello;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio_rustls::server::TlsStream;

use crate::NodeConfig;
use crate::error::chain;
use crate::security::tls::PeerIdentity;
use crate::storage::directory::Identity;
use crate::telemetry::observe::{Observer, Part};
use crate::transport::clones::CloneGuard;
use crate::transport::link::{self, End, ExpectedPeer, LinkError, LinkEvent};

/// Maximum time for a TLS handshake.
pub(crate) const CONNECT: Duration = Duration::from_secs(5);

/// Maximum number of unauthenticated connections. Each further one displaces the oldest one of the
/// address that has the most.
const UNAUTHENTICATED_MAX: usize = 256;

pub(crate) type Events = mpsc::Sender<LinkEvent>;

/// The remote address and the task of each unauthenticated connection, in the order of arrival.
type Unauthenticated = Rc<RefCell<BTreeMap<u64, (IpAddr, AbortHandle)>>>;

/// State that all links of a process share.
pub(crate) struct Net {
    pub(crate) config: NodeConfig,
    pub(crate) observer: Arc<Observer>,
    /// The advertised address of this process, if it listens.
    pub(crate) own: Option<watch::Receiver<SocketAddr>>,
    pub(crate) clones: CloneGuard,
}

impl Net {
    /// Adds the current address of this process to the hello of a gate or manager.
    pub(crate) fn with_address(&self, hello: Hello) -> Hello {
        let own = self.own.as_ref().filter(|_| hello.role != Role::Worker);
        Hello { address: own.map(|own| *own.borrow()), ..hello }
    }

    /// Runs a link. It ends early if the address of this process changes, so that the next
    /// handshake advertises the new one.
    pub(crate) async fn until_moved(&self, link: impl Future<Output = LinkError>) -> LinkError {
        let Some(mut own) = self.own.clone() else { return link.await };
        own.mark_unchanged();
        tokio::select! {
            error = link => error,
            Ok(()) = own.changed() => LinkError::Moved,
        }
    }
}

/// Links two roles of this process through memory.
pub(crate) fn join(
    net: &Rc<Net>,
    dialer: Hello,
    to_dialer: Events,
    acceptor: Hello,
    to_acceptor: Events,
) {
    let (left, right) = tokio::io::duplex(1 << 20);
    let dialer_net = Rc::clone(net);
    let acceptor_net = Rc::clone(net);

    tokio::task::spawn_local(async move {
        // In-process links do not fail, so this one runs until a role leaves.
        let error = link::run(
            left,
            End::Dialer(&dialer, ExpectedPeer::Any),
            None,
            &dialer_net.clones,
            Some(to_dialer),
        )
        .await;
        tracing::debug!(link = %dialer, error = chain(&error), "in-process link ended");
    });
    tokio::task::spawn_local(async move {
        let pick = |_: &Hello| Some((acceptor.clone(), to_acceptor.clone()));
        let error = link::run(right, End::Acceptor(&pick), None, &acceptor_net.clones, None).await;
        tracing::debug!(link = %acceptor, error = chain(&error), "in-process link ended");
    });
}

/// The roles of this process that accept links.
#[derive(Debug, Clone)]
pub(crate) struct Acceptors {
    pub(crate) manager: Option<(Identity, Events)>,
    pub(crate) gate: Option<(Identity, Events)>,
}

/// Accepts links from other processes.
pub(crate) async fn listen(net: Rc<Net>, listener: TcpListener, acceptors: Acceptors) {
    let observer = &net.observer;
    let pending = Unauthenticated::default();
    for number in 0_u64.. {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Most likely out of file descriptors; wait for links to end.
                if let Some(held_back) = observer.trouble(Part::Link, "accept", "") {
                    tracing::error!(%error, held_back, "failed to accept a connection");
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (net, acceptors) = (Rc::clone(&net), acceptors.clone());
        let (task_observer, known) = (Arc::clone(observer), Rc::clone(&pending));
        let task = tokio::task::spawn_local(async move {
            let accepted_tls = accept_tls(&net.config, stream).await;
            known.borrow_mut().remove(&number);
            let ended = match accepted_tls {
                Ok((stream, certified)) => accept_link(&net, stream, &certified, &acceptors).await,
                Err(message) => Err(message),
            };
            if let Err(message) = ended
                && let Some(held_back) = task_observer.trouble(Part::Link, "link ended", from.ip())
            {
                tracing::warn!(%from, error = message, held_back, "link ended");
            }
        });
        let mut pending = pending.borrow_mut();
        pending.insert(number, (from.ip(), task.abort_handle()));
        if pending.len() > UNAUTHENTICATED_MAX
            && let Some((_, displaced)) = oldest_of_most(&pending).and_then(|n| pending.remove(&n))
        {
            displaced.abort();
            if let Some(held_back) = observer.trouble(Part::Link, "strangers", "") {
                tracing::warn!(held_back, "too many unauthenticated connections, oldest closed");
            }
        }
    }
}

/// The oldest connection of the address that has most of them.
fn oldest_of_most(pending: &BTreeMap<u64, (IpAddr, AbortHandle)>) -> Option<u64> {
    let mut by_address: BTreeMap<IpAddr, Vec<u64>> = BTreeMap::new();
    for (&number, (address, _)) in pending {
        by_address.entry(*address).or_default().push(number);
    }
    by_address.into_values().max_by_key(Vec::len)?.first().copied()
}

async fn accept_tls(
    config: &NodeConfig,
    stream: TcpStream,
) -> Result<(TlsStream<TcpStream>, PeerIdentity), String> {
    let certificates =
        config.certificates.as_ref().ok_or("this node has no certificates (`--certs`)")?;
    stream.set_nodelay(true).map_err(|error| chain(&error))?;
    tokio::time::timeout(CONNECT, certificates.accept(stream))
        .await
        .map_err(|_late| "TLS handshake timed out".to_owned())?
        .map_err(|error| chain(&error))
}

async fn accept_link(
    net: &Net,
    stream: TlsStream<TcpStream>,
    certified: &PeerIdentity,
    acceptors: &Acceptors,
) -> Result<(), String> {
    let pick = |theirs: &Hello| {
        let acceptor = match theirs.to {
            Role::Manager => acceptors.manager.as_ref(),
            Role::Gate => acceptors.gate.as_ref(),
            Role::Worker => None,
        };
        let (identity, events) = acceptor?;
        let hello = net.config.hello(*identity, theirs.to, theirs.role);
        Some((net.with_address(hello), events.clone()))
    };
    let error = net
        .until_moved(link::run(stream, End::Acceptor(&pick), Some(certified), &net.clones, None))
        .await;
    if error.dials_back() || error.is_itself() {
        return Ok(());
    }
    Err(chain(&error))
}

#[cfg(test)]
mod tests {
    use hyperscale_certs::{make_authority, make_node};
    use tokio::io::AsyncReadExt as _;

    use super::*;
    use crate::security::tls::Certificates;

    #[tokio::test]
    async fn pro_07_connections_without_a_certificate_make_room_for_nodes() {
        let directory = tempfile::tempdir().unwrap();
        let (ca, node) = (directory.path().join("ca"), directory.path().join("node"));
        make_authority(&ca, "local").unwrap();
        make_node(&ca, &node, "local", "local", &[Role::Manager], CONNECT * 100).unwrap();
        let certificates = Certificates::read(&node).unwrap();
        let config =
            NodeConfig { certificates: Some(certificates.clone()), ..NodeConfig::local(1) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptors = Acceptors { manager: None, gate: None };
        let local = tokio::task::LocalSet::new();
        let net =
            Net { config, observer: Observer::start(), own: None, clones: CloneGuard::new(1) };
        local.spawn_local(listen(Rc::new(net), listener, acceptors));
        let flood_then_connect = async {
            let mut pending = Vec::new();
            for _ in 0..UNAUTHENTICATED_MAX + 10 {
                pending.push(TcpStream::connect(address).await.unwrap());
            }

            let node = certificates.connect(TcpStream::connect(address).await.unwrap()).await;

            node.unwrap();
            // Without eviction, it would end after `CONNECT`.
            let gone = tokio::time::timeout(CONNECT / 2, pending[0].read(&mut [0; 1])).await;
            let gone = gone.expect("the oldest makes room at once");
            assert!(gone.is_err() || gone.is_ok_and(|bytes| bytes == 0), "it was closed");
            let newest = pending.last().unwrap().try_read(&mut [0; 1]);
            assert!(newest.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock));
        };
        local.run_until(flood_then_connect).await;
    }
}
