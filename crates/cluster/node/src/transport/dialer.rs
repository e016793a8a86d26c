//! Outgoing links: a role dials the configured nodes, and those that it discovers.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{NodeId, Role};
use hyperscale_resilience::Backoff;
use hyperscale_wire::Hello;
use tokio::net::TcpStream;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::client::TlsStream;

use crate::discovery::address_file::AddressFile;
use crate::discovery::advertised::{self, AdvertisedNodes};
use crate::discovery::lookup::{AddressError, lookup};
use crate::discovery::seeds;
use crate::discovery::voter_list::VoterList;
use crate::error::chain;
use crate::random::random;
use crate::roles::drive::deliver;
use crate::security::tls::{Certificates, PeerIdentity};
use crate::storage::files::put;
use crate::telemetry::observe::Component;
use crate::transport::cause::ConnectionCause;
use crate::transport::dial_list::{DialClaim, DialList};
use crate::transport::failure_streaks::FailureStreaks;
use crate::transport::link::{self, End, ExpectedPeer, LinkError, LinkEvent};
use crate::transport::net::{CONNECT_TIMEOUT, Events, Net};

/// Maximum time for a TCP connection, which allows for one lost packet. The former address of a
/// node often drops packets silently, and its name is only resolved again after this timeout.
const TCP_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between dials of a node that should dial this one. It may have been replaced by a node
/// that does not, and that stays idle until it is dialed.
const DIAL_BACK_WAIT: Duration = Duration::from_secs(5);
/// Initial delay between dials of an unreachable node.
const RETRY_BASE: Duration = Duration::from_millis(100);
/// Maximum delay between dials of an unreachable node; well below an execution lease.
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Dials the nodes of one role on behalf of one local role.
pub(crate) struct Dialer {
    net: Rc<Net>,
    hello: Hello,
    events: Events,
    dial_list: DialList,
    advertised_failures: RefCell<FailureStreaks>,
    /// The manager of this process, to which gate and worker have a link through memory.
    local_manager: Option<NodeId>,
}

/// How a dial, or the link that it opened, has ended.
enum DialOutcome {
    /// Another task has claimed the address.
    Taken,
    /// The address is that of this process.
    Itself(DialClaim),
    /// The other node dials this one instead.
    DialsBack,
    /// No link was established.
    Failed(ConnectionCause),
    /// A working link has ended.
    Ended(ConnectionCause),
}

impl Dialer {
    pub(crate) fn new(
        net: &Rc<Net>,
        hello: Hello,
        events: Events,
        local_manager: Option<NodeId>,
    ) -> Self {
        Self {
            net: Rc::clone(net),
            hello,
            events,
            dial_list: DialList::default(),
            advertised_failures: RefCell::default(),
            local_manager,
        }
    }

    /// Keeps a gate or worker linked to all managers.
    ///
    /// It dials the seeds (configured addresses, host names, or address files), and the addresses
    /// in `advertised`, which the role learns from its managers.
    pub(crate) fn dial_managers(self, advertised: &mut AdvertisedNodes) {
        let configured = self.net.config.manager_seeds(self.hello.role);
        let dialer = Rc::new(self);

        // A seed can stand for several managers, so each of its addresses gets a dial task.
        for seed in &configured {
            let observer = Arc::clone(&dialer.net.observer);
            let dial_list = dialer.dial_list.clone();
            let dialer = Rc::clone(&dialer);
            let dial = move |address: SocketAddr| {
                spawn_local(Rc::clone(&dialer).keep_dialing(address.to_string())).abort_handle()
            };
            spawn_local(seeds::follow(seed.clone(), observer, dial_list, advertised.watch(), dial));
        }

        // A gate's configuration lacks the managers that join with a token.
        if let Some(certificates) = &dialer.net.config.certificates
            && dialer.hello.role == Role::Gate
        {
            let dialer = Rc::clone(&dialer);
            let dial = move |address: SocketAddr| {
                spawn_local(Rc::clone(&dialer).keep_dialing(address.to_string())).abort_handle()
            };
            spawn_local(certificates.address_book().clone().follow_managers(dial));
        }

        if !configured.is_empty() {
            let role = dialer.hello.role;
            let clock = dialer.net.observer.clock();
            spawn_local(advertised::warn_without_leader(
                advertised.watch(),
                role,
                configured.clone(),
                clock,
            ));
        }

        // Other managers may join the one in this process later.
        if !configured.is_empty() || dialer.net.own_address.is_some() {
            dialer.dial_discovered(advertised, &configured);
        }
    }

    /// Keeps a gate or manager linked to the other voters.
    pub(crate) fn dial_peers(self, advertised: &mut AdvertisedNodes) {
        let configured = VoterList::of(&self.net.config, self.hello.role).entries.to_vec();
        let dialer = Rc::new(self);

        for address in &configured {
            spawn_local(Rc::clone(&dialer).keep_dialing(address.clone()));
        }
        spawn_local(Rc::clone(&dialer).look_for_original());

        // A single voter may have to dial back the nodes that join it.
        if dialer.net.own_address.is_some() {
            dialer.dial_discovered(advertised, &configured);
        }
    }

    /// Dials the address that this node had before, in case its data directory is a copy and the
    /// original still runs there. The clone of a single voter has no peer that could tell it.
    async fn look_for_original(self: Rc<Self>) {
        let Some(root) = &self.net.config.data_dir else { return };
        let Some(own_address) = &self.net.own_address else { return };
        let path = root.join(format!("{}.address", self.hello.role));
        let current = own_address.borrow().to_string();

        // The file is missing at the first start. If it is unreadable, it is replaced below.
        if let Ok(previous) = std::fs::read_to_string(&path) {
            if previous == current {
                return;
            }
            self.dial_once(&previous, ExpectedPeer::Node(self.hello.node)).await;
        }

        // A clone keeps the original's address, so that its next start is refused too.
        if !self.net.clones.is_clone()
            && let Err(error) = put(&path, current.as_bytes())
        {
            tracing::warn!(error = chain(&error), "own address not stored");
        }
    }

    /// Dials the nodes that this role discovers, or knew before its restart.
    fn dial_discovered(self: Rc<Self>, advertised: &mut AdvertisedNodes, configured: &[String]) {
        self.restore_and_persist_addresses(advertised, configured);

        let clock = self.net.observer.clock();
        let dial = move |(node, address): (NodeId, SocketAddr)| {
            let dialer = Rc::clone(&self);
            spawn_local(async move {
                // Its link through memory may not be up yet.
                if dialer.local_manager == Some(node) {
                    return;
                }
                let outcome =
                    dialer.dial_once(&address.to_string(), ExpectedPeer::Node(node)).await;
                if let DialOutcome::Failed(cause) | DialOutcome::Ended(cause) = outcome {
                    dialer.log_advertised_failure(node, address, &cause);
                }
            })
        };
        spawn_local(advertised::follow(advertised.watch(), clock, dial));
    }

    /// Adds the addresses that were stored before a restart, and keeps their file up to date.
    fn restore_and_persist_addresses(
        &self,
        advertised: &mut AdvertisedNodes,
        configured: &[String],
    ) {
        let Some(root) = &self.net.config.data_dir else { return };
        let Some(file) = AddressFile::new(root, self.hello.role, self.hello.to, configured) else {
            return;
        };

        match file.read() {
            Ok(nodes) => {
                // `add` limits the number of nodes per call. No node has a link yet.
                for node in nodes {
                    advertised.add([node], |_| false);
                }
            }
            Err(error) => tracing::warn!(error = chain(&error), "stored addresses ignored"),
        }

        spawn_local(advertised::remember(advertised.watch(), file, Arc::clone(&self.net.observer)));
    }

    /// Resolves and redials an address whenever its link is down, until the role ends.
    async fn keep_dialing(self: Rc<Self>, address: String) {
        let seed = random().unwrap_or(0); // The seed only spreads retries.
        let mut backoff = Backoff::seeded(RETRY_BASE, seed).with_cap(RETRY_MAX);
        let expected = self.local_manager.map_or(ExpectedPeer::Any, ExpectedPeer::AnyBut);

        while !self.events.is_closed() {
            let began = Instant::now();
            match self.dial_once(&address, expected).await {
                DialOutcome::Taken => sleep(RETRY_MAX).await,
                DialOutcome::DialsBack => sleep(DIAL_BACK_WAIT).await,
                // Retry later: the DNS record may be stale, and its address reused by this node.
                // Holding the claim keeps other tasks from dialing the address meanwhile.
                DialOutcome::Itself(_claim) => {
                    self.on_itself(&address).await;
                    sleep(DIAL_BACK_WAIT).await;
                }

                DialOutcome::Failed(_) | DialOutcome::Ended(_) if self.events.is_closed() => {}
                DialOutcome::Failed(cause) => {
                    self.log_failure(&address, &cause);
                    // The time that the dial took counts toward the delay.
                    sleep_until(began + backoff.next_delay()).await;
                }
                DialOutcome::Ended(cause) => {
                    self.log_failure(&address, &cause);
                    backoff.reset();
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    fn log_advertised_failure(&self, node: NodeId, address: SocketAddr, cause: &ConnectionCause) {
        // Here the address is right, and another dial cannot succeed before an upgrade.
        if matches!(cause, ConnectionCause::OtherProtocol(_)) {
            return self.log_failure(&address.to_string(), cause);
        }

        let error = chain(cause);
        let now = self.net.observer.clock().now();

        if self.advertised_failures.borrow_mut().record_failure(now, address) {
            tracing::warn!(
                %node, %address, error,
                "cannot connect to a node's advertised address; if the address is wrong, set \
                 `--advertise` on that node"
            );
        } else {
            tracing::debug!(%node, %address, error, "link to a discovered node ended");
        }
    }

    fn log_failure(&self, address: &str, cause: &ConnectionCause) {
        let key = cause.throttle_key();
        if let Some(held_back) = self.net.observer.record_error(Component::Link, key, address) {
            let Hello { node, role, .. } = self.hello;
            let error = chain(cause);
            tracing::warn!(
                %address, %node, %role, error, held_back,
                "connection to a peer failed, retrying"
            );
        }
    }

    /// Handles an address that has led to this process. For a voter, this proves that its list of
    /// peers includes it, which it must know before it may create a ledger.
    async fn on_itself(&self, address: &str) {
        let Hello { role, to, .. } = self.hello;
        if role != to {
            return;
        }

        if VoterList::of(&self.net.config, role).may_contain_this_node() {
            deliver(&self.events, LinkEvent::Itself).await;
        } else if let Some(held_back) =
            self.net.observer.record_error(Component::Link, "itself", address)
        {
            tracing::warn!(
                address, %role, held_back,
                "node connected to itself; a list that contains it needs an odd number of addresses"
            );
        }
    }

    /// Resolves an address, connects to it, and runs the link until it ends.
    async fn dial_once(&self, address: &str, expected: ExpectedPeer) -> DialOutcome {
        let Some(certificates) = &self.net.config.certificates else {
            return DialOutcome::Failed(ConnectionCause::NoCertificates);
        };

        // A second link to a node would replace the first and lose its messages in flight. The
        // claim keeps other tasks from dialing these addresses until it is dropped.
        let claim = match timeout(CONNECT_TIMEOUT, lookup(address)).await {
            Ok(Ok(found)) => self.dial_list.try_claim(found),
            Ok(Err(error)) => return DialOutcome::Failed(error.into()),
            Err(_elapsed) => return DialOutcome::Failed(AddressError::LookupTimeout.into()),
        };
        let Some(claim) = claim else { return DialOutcome::Taken };

        let (stream, peer_identity) = match connect_tls(certificates, &claim.addresses).await {
            Ok(connected) => connected,
            Err(cause) => return DialOutcome::Failed(cause),
        };
        claim.mark_connected();

        let hello = self.net.with_address(self.hello.clone());
        let end = End::Dialer(&hello, expected);
        let link = link::run(
            stream,
            end,
            Some(&peer_identity),
            &self.net.clones,
            Some(self.events.clone()),
        );
        // The link also ends if this node's address changes, so that a new one advertises it.
        let error: LinkError = self.net.until_moved(link).await;

        // Of two gates or two managers, only the one with the higher ID opens their link. It
        // refuses a call from the other one, and dials back.
        if error.is_itself() {
            DialOutcome::Itself(claim)
        } else if error.dials_back() {
            DialOutcome::DialsBack
        } else if error.was_up() {
            DialOutcome::Ended(ConnectionCause::of_link(error))
        } else {
            DialOutcome::Failed(ConnectionCause::of_link(error))
        }
    }
}

/// Connects to the first address that accepts, and authenticates the peer.
async fn connect_tls(
    certificates: &Certificates,
    addresses: &[SocketAddr],
) -> Result<(TlsStream<TcpStream>, PeerIdentity), ConnectionCause> {
    let stream = timeout(TCP_TIMEOUT, TcpStream::connect(addresses))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(ConnectionCause::of_tcp)?;
    stream.set_nodelay(true).map_err(ConnectionCause::of_tcp)?;

    timeout(CONNECT_TIMEOUT, certificates.connect(stream))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(ConnectionCause::of_outgoing_tls)
}

#[cfg(test)]
mod tests;
