//! Accepts links of other processes, and links the roles of this one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Role;
use hyperscale_wire::Hello;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio_rustls::server::TlsStream;

use crate::NodeConfig;
use crate::error::chain;
use crate::join::server::JoinServer;
use crate::roles::gate::handle::GateHandle;
use crate::security::tls::{Accepted, PeerIdentity};
use crate::storage::identity::Identity;
use crate::telemetry::observe::{Component, Observer};
use crate::transport::cause::ConnectionCause;
use crate::transport::clients::ClientConnection;
use crate::transport::clones::CloneGuard;
use crate::transport::link::{self, End, ExpectedPeer, LinkError, LinkEvent};

/// Maximum time for a name lookup, and for a TLS handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of unauthenticated connections. Each further one displaces the oldest one of the
/// address that has the most.
const UNAUTHENTICATED_MAX: usize = 256;

const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
const IN_PROCESS_BUFFER_BYTES: usize = 1 << 20;

/// The queue through which links report to their role.
pub(crate) type Events = mpsc::Sender<LinkEvent>;

/// The connections that have not shown a certificate, numbered in the order of arrival.
type Unauthenticated = Rc<RefCell<BTreeMap<u64, PendingConnection>>>;

struct PendingConnection {
    from: IpAddr,
    task: AbortHandle,
}

/// State that all links of a process share.
pub(crate) struct Net {
    pub(crate) config: NodeConfig,
    pub(crate) observer: Arc<Observer>,
    /// The advertised address of this process, if it listens.
    pub(crate) own_address: Option<watch::Receiver<SocketAddr>>,
    pub(crate) clones: CloneGuard,
}

impl Net {
    /// Adds the current address of this process to the hello of a gate or manager.
    pub(crate) fn with_address(&self, hello: Hello) -> Hello {
        let address = match hello.role {
            Role::Gate | Role::Manager => {
                self.own_address.as_ref().map(|address| *address.borrow())
            }
            Role::Worker => None,
        };
        Hello { address, ..hello }
    }

    /// Runs a link. It ends early if the address of this process changes, so that the next
    /// handshake advertises the new one.
    pub(crate) async fn until_moved(&self, link: impl Future<Output = LinkError>) -> LinkError {
        let Some(mut own_address) = self.own_address.clone() else { return link.await };
        own_address.mark_unchanged();
        tokio::select! {
            error = link => error,
            Ok(()) = own_address.changed() => LinkError::Moved,
        }
    }
}

/// Links two roles of this process through memory.
pub(crate) fn link_in_process(
    net: &Rc<Net>,
    dialer: Hello,
    to_dialer: Events,
    acceptor: Hello,
    to_acceptor: Events,
) {
    let (left, right) = tokio::io::duplex(IN_PROCESS_BUFFER_BYTES);
    let dialer_net = Rc::clone(net);
    let acceptor_net = Rc::clone(net);

    tokio::task::spawn_local(async move {
        // In-process links do not fail, so this one runs until a role leaves.
        let end = End::Dialer(&dialer, ExpectedPeer::Any);
        let error = link::run(left, end, None, &dialer_net.clones, Some(to_dialer)).await;
        tracing::debug!(link = %dialer, error = chain(&error), "in-process link ended");
    });

    tokio::task::spawn_local(async move {
        let select_role = |_: &Hello| Some((acceptor.clone(), to_acceptor.clone()));
        let error =
            link::run(right, End::Acceptor(&select_role), None, &acceptor_net.clones, None).await;
        tracing::debug!(link = %acceptor, error = chain(&error), "in-process link ended");
    });
}

/// The roles of this process that accept links.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acceptors {
    pub(crate) manager: Option<LocalRole>,
    pub(crate) gate: Option<LocalRole>,
    /// Admits machines, and passes clients on to the API.
    pub(crate) gate_handle: Option<GateHandle>,
    /// Set if the gate serves clients on this port.
    pub(crate) client_tls: Option<Arc<ServerConfig>>,
}

/// A role of this process, as the destination of links.
#[derive(Debug, Clone)]
pub(crate) struct LocalRole {
    pub(crate) identity: Identity,
    pub(crate) events: Events,
}

/// Accepts connections from other processes, and runs each as a link in a task of its own.
pub(crate) async fn listen(net: Rc<Net>, listener: TcpListener, acceptors: Acceptors) {
    let observer = &net.observer;
    let pending = Unauthenticated::default();

    for number in 0..=u64::MAX {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Most likely out of file descriptors; wait for links to end. Repeated errors are
                // throttled; `held_back` counts the suppressed lines.
                if let Some(held_back) = observer.record_error(Component::Link, "accept", "") {
                    tracing::error!(%error, held_back, "failed to accept a connection");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };

        let connection = IncomingConnection { number, stream, from };
        let task = tokio::task::spawn_local(serve_connection(
            Rc::clone(&net),
            acceptors.clone(),
            Rc::clone(&pending),
            connection,
        ));

        // The task runs on this thread, so it cannot remove its entry before this inserts it.
        let mut pending = pending.borrow_mut();
        pending.insert(number, PendingConnection { from: from.ip(), task: task.abort_handle() });
        if pending.len() > UNAUTHENTICATED_MAX {
            evict_connection(&mut pending, observer);
        }
    }
}

struct IncomingConnection {
    /// The connection's key among the [`Unauthenticated`] connections.
    number: u64,
    stream: TcpStream,
    from: SocketAddr,
}

/// Authenticates a connection, runs its link, and logs why it has ended.
async fn serve_connection(
    net: Rc<Net>,
    acceptors: Acceptors,
    pending: Unauthenticated,
    IncomingConnection { number, stream, from }: IncomingConnection,
) {
    let ended = match accept_tls(&net.config, stream, acceptors.client_tls.as_ref()).await {
        Ok(Accepted::Link(stream, peer_identity)) => {
            pending.borrow_mut().remove(&number);
            accept_link(&net, stream, &peer_identity, &acceptors).await
        }

        // This connection counts as unauthenticated until it ends.
        Ok(Accepted::Join(stream)) => {
            let gate = acceptors.gate_handle.as_ref();
            let server = JoinServer { config: &net.config, gate, observer: &net.observer };
            Box::pin(server.serve(stream, from.ip())).await;
            Ok(())
        }
        Ok(Accepted::Client(stream)) => {
            if let Some(gate) = &acceptors.gate_handle {
                gate.client_connections.hand_over(ClientConnection { stream, from });
            }
            Ok(())
        }
        Err(error) => Err(error),
    };
    pending.borrow_mut().remove(&number);

    if let Err(error) = ended
        && let Some(held_back) =
            net.observer.record_error(Component::Link, error.throttle_key(), from.ip())
    {
        tracing::warn!(%from, error = chain(&error), held_back, "link ended");
    }
}

/// Closes the oldest connection of the address that has the most. A flood from one address thus
/// displaces its own connections, and not those of real nodes.
fn evict_connection(pending: &mut BTreeMap<u64, PendingConnection>, observer: &Observer) {
    let mut by_address: BTreeMap<IpAddr, Vec<u64>> = BTreeMap::new();
    for (&number, connection) in pending.iter() {
        by_address.entry(connection.from).or_default().push(number);
    }
    let busiest = by_address.into_values().max_by_key(Vec::len).unwrap_or_default();
    let Some(oldest) = busiest.first().and_then(|number| pending.remove(number)) else { return };

    oldest.task.abort();
    if let Some(held_back) = observer.record_error(Component::Link, "strangers", "") {
        tracing::warn!(held_back, "too many unauthenticated connections, oldest closed");
    }
}

async fn accept_tls(
    config: &NodeConfig,
    stream: TcpStream,
    client_tls: Option<&Arc<ServerConfig>>,
) -> Result<Accepted, ConnectionCause> {
    let certificates = config.certificates.as_ref().ok_or(ConnectionCause::NoCertificates)?;
    stream.set_nodelay(true).map_err(ConnectionCause::of_tcp)?;

    match tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(certificates.accept(stream, client_tls)))
        .await
    {
        Ok(accepted) => accepted.map_err(ConnectionCause::of_incoming_tls),
        Err(_elapsed) => Err(ConnectionCause::SilentCaller),
    }
}

/// Runs a link for the local role that the peer asks for, until the link ends.
async fn accept_link(
    net: &Net,
    stream: TlsStream<TcpStream>,
    peer_identity: &PeerIdentity,
    acceptors: &Acceptors,
) -> Result<(), ConnectionCause> {
    // `theirs.to` is the role that the peer wants to reach. Workers only dial, and never accept.
    let select_role = |theirs: &Hello| {
        let acceptor = match theirs.to {
            Role::Manager => acceptors.manager.as_ref(),
            Role::Gate => acceptors.gate.as_ref(),
            Role::Worker => None,
        };
        let LocalRole { identity, events } = acceptor?;
        let hello = net.config.hello(*identity, theirs.to, theirs.role);
        Some((net.with_address(hello), events.clone()))
    };

    // Only a dialer knows its event queue in advance. Here, `select_role` supplies it.
    let dialer_events: Option<Events> = None;
    let end = End::Acceptor(&select_role);
    let link = link::run(stream, end, Some(peer_identity), &net.clones, dialer_events);
    let error = net.until_moved(link).await;

    // These two refusals are a normal part of finding peers. Either the caller has the lower ID, so
    // this node dials it instead, or this node has dialed its own address.
    if error.dials_back() || error.is_itself() {
        return Ok(());
    }
    Err(ConnectionCause::of_link(error))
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
        make_node(&ca, &node, "local", "local", &[Role::Manager], CONNECT_TIMEOUT * 100).unwrap();
        let certificates = Certificates::read(&node).unwrap();
        let config =
            NodeConfig { certificates: Some(certificates.clone()), ..NodeConfig::local(1) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptors = Acceptors::default();
        let local = tokio::task::LocalSet::new();
        let net = Net {
            config,
            observer: Observer::start(),
            own_address: None,
            clones: CloneGuard::new(1),
        };
        local.spawn_local(listen(Rc::new(net), listener, acceptors));
        let flood_then_connect = async {
            let mut pending = Vec::new();
            for _ in 0..UNAUTHENTICATED_MAX + 10 {
                pending.push(TcpStream::connect(address).await.unwrap());
            }

            let node = certificates.connect(TcpStream::connect(address).await.unwrap()).await;

            node.unwrap();
            // Without eviction, it would end after `CONNECT_TIMEOUT`.
            let gone =
                tokio::time::timeout(CONNECT_TIMEOUT / 2, pending[0].read(&mut [0; 1])).await;
            let gone = gone.expect("the oldest makes room at once");
            assert!(gone.is_err() || gone.is_ok_and(|bytes| bytes == 0), "it was closed");
            let newest = pending.last().unwrap().try_read(&mut [0; 1]);
            assert!(newest.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock));
        };
        local.run_until(flood_then_connect).await;
    }
}
