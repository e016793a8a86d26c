//! Outgoing links: a role dials the configured nodes, and those that it discovers.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{NodeId, Role};
use hyperscale_resilience::Backoff;
use hyperscale_wire::Hello;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::discovery::address_file::AddressFile;
use crate::discovery::addresses;
use crate::discovery::advertised::{self, AdvertisedNodes};
use crate::discovery::voter_list::VoterList;
use crate::error::chain;
use crate::random::random;
use crate::storage::files::put;
use crate::telemetry::observe::Part;
use crate::transport::dial_list::{DialClaim, DialList};
use crate::transport::link::{self, End, ExpectedPeer, LinkError, LinkEvent};
use crate::transport::net::{CONNECT, Events, Net};

/// Maximum time for a TCP connection, which allows for one lost packet. The former address of a
/// node often drops packets silently, and its name is only resolved again after this timeout.
const TCP_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between dials of a node that should dial this one. It may have been replaced by a node
/// that does not, and that stays idle until it is dialed.
const DIAL_BACK_WAIT: Duration = Duration::from_secs(5);
/// Maximum delay between dials of an unreachable node; well below an execution lease.
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Dials the nodes of one role on behalf of one local role.
pub(crate) struct Dialer {
    net: Rc<Net>,
    hello: Hello,
    events: Events,
    dial_list: DialList,
    /// The manager of this process, to which gate and worker have a link through memory.
    local_manager: Option<NodeId>,
}

enum DialOutcome {
    /// Another task has claimed the address.
    Taken,
    /// The address is that of this process.
    Itself(DialClaim),
    /// The other node dials this one instead.
    DialsBack,
    Failed {
        message: String,
        was_up: bool,
    },
}

impl Dialer {
    pub(crate) fn new(
        net: &Rc<Net>,
        hello: Hello,
        events: Events,
        local_manager: Option<NodeId>,
    ) -> Self {
        Self { net: Rc::clone(net), hello, events, dial_list: DialList::default(), local_manager }
    }

    /// Keeps a gate or worker linked to all managers.
    pub(crate) fn dial_managers(self, advertised: &mut AdvertisedNodes) {
        let config = &self.net.config;
        let given: Vec<String> = config.join.iter().chain(&config.peers).cloned().collect();
        let dialer = Rc::new(self);
        for seed in &given {
            let (observer, dial_list) =
                (Arc::clone(&dialer.net.observer), dialer.dial_list.clone());
            let dialer = Rc::clone(&dialer);
            let dial = move |address: SocketAddr| {
                spawn_local(Rc::clone(&dialer).dial(address.to_string())).abort_handle()
            };
            spawn_local(addresses::follow(
                seed.clone(),
                observer,
                dial_list,
                advertised.watch(),
                dial,
            ));
        }
        if !given.is_empty() {
            let (role, clock) = (dialer.hello.role, dialer.net.observer.clock());
            spawn_local(advertised::warn_without_leader(
                advertised.watch(),
                role,
                given.clone(),
                clock,
            ));
        }
        // Other managers may join the one in this process later.
        if !given.is_empty() || dialer.net.own.is_some() {
            dialer.follow(advertised, &given);
        }
    }

    /// Keeps a gate or manager linked to the other voters.
    pub(crate) fn dial_peers(self, advertised: &mut AdvertisedNodes) {
        let given = VoterList::of(&self.net.config, self.hello.role).entries.to_vec();
        let dialer = Rc::new(self);
        for address in &given {
            spawn_local(Rc::clone(&dialer).dial(address.clone()));
        }
        spawn_local(Rc::clone(&dialer).look_for_original());
        // A single voter may have to dial back the nodes that join it.
        if dialer.net.own.is_some() {
            dialer.follow(advertised, &given);
        }
    }

    /// Dials the address that this node had before, in case its data directory is a copy and the
    /// original still runs there. The clone of a single voter has no peer that could tell it.
    async fn look_for_original(self: Rc<Self>) {
        let (Some(root), Some(own)) = (&self.net.config.data_dir, &self.net.own) else { return };
        let path = root.join(format!("{}.address", self.hello.role));
        let current = own.borrow().to_string();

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
    fn follow(self: Rc<Self>, advertised: &mut AdvertisedNodes, given: &[String]) {
        let (from, to): (Role, Role) = (self.hello.role, self.hello.to);
        let root = self.net.config.data_dir.as_deref();
        if let Some(file) = root.and_then(|root| AddressFile::new(root, from, to, given)) {
            match file.read() {
                Ok(nodes) => nodes.into_iter().for_each(|node| advertised.add([node], |_| false)),
                Err(error) => tracing::warn!(error = chain(&error), "stored addresses ignored"),
            }
            spawn_local(advertised::remember(
                advertised.watch(),
                file,
                Arc::clone(&self.net.observer),
            ));
        }
        let clock = self.net.observer.clock();
        let dial = move |(node, address): (NodeId, SocketAddr)| {
            let dialer = Rc::clone(&self);
            spawn_local(async move {
                // Failures are expected, because the address may be stale.
                let outcome =
                    dialer.dial_once(&address.to_string(), ExpectedPeer::Node(node)).await;
                if let DialOutcome::Failed { message: error, .. } = outcome {
                    tracing::debug!(%node, %address, error, "link to a discovered node ended");
                }
            })
        };
        spawn_local(advertised::follow(advertised.watch(), clock, dial));
    }

    /// Resolves and redials an address whenever its link is down, until the role ends.
    async fn dial(self: Rc<Self>, address: String) {
        let seed = random().unwrap_or(0); // It only spreads retries.
        let mut backoff = Backoff::seeded(Duration::from_millis(100), seed).with_cap(RETRY_MAX);
        let wanted = self.local_manager.map_or(ExpectedPeer::Any, ExpectedPeer::AnyBut);
        while !self.events.is_closed() {
            let began = Instant::now();
            match self.dial_once(&address, wanted).await {
                DialOutcome::Taken => sleep(RETRY_MAX).await,
                DialOutcome::DialsBack => sleep(DIAL_BACK_WAIT).await,
                // Retry later: the DNS record may be stale, and its address reused by this node.
                DialOutcome::Itself(_held) => {
                    self.on_itself(&address).await;
                    sleep(DIAL_BACK_WAIT).await;
                }
                DialOutcome::Failed { .. } if self.events.is_closed() => {}
                DialOutcome::Failed { message: error, was_up } => {
                    if let Some(held_back) =
                        self.net.observer.trouble(Part::Link, "no link", &address)
                    {
                        let (node, role) = (self.hello.node, self.hello.role);
                        tracing::warn!(
                            %address, %node, %role, error, held_back,
                            "connection to a peer failed, retrying"
                        );
                    }
                    if was_up {
                        backoff.reset();
                    }
                    let from = if was_up { Instant::now() } else { began };
                    sleep_until(from + backoff.next_delay()).await;
                }
            }
        }
    }

    async fn on_itself(&self, address: &str) {
        let Hello { role, to, .. } = self.hello;
        if role != to {
            return;
        }
        if VoterList::of(&self.net.config, role).may_contain_this_node() {
            crate::roles::drive::deliver(&self.events, LinkEvent::Itself).await;
        } else if let Some(held_back) = self.net.observer.trouble(Part::Link, "itself", address) {
            tracing::warn!(
                address, %role, held_back,
                "node connected to itself; a list that contains it needs an odd number of addresses"
            );
        }
    }

    async fn dial_once(&self, address: &str, wanted: ExpectedPeer) -> DialOutcome {
        let failed = |message: String| DialOutcome::Failed { message, was_up: false };
        let Some(certificates) = &self.net.config.certificates else {
            return failed("this node has no certificates (`--certs`)".to_owned());
        };
        let claim = match timeout(CONNECT, lookup_host(address)).await {
            Ok(Ok(found)) => self.dial_list.try_claim(found.collect()),
            Ok(Err(error)) => return failed(chain(&error)),
            Err(_) => return failed("name lookup timed out".to_owned()),
        };
        let Some(claim) = claim else { return DialOutcome::Taken };
        let connecting = async {
            let stream = timeout(TCP_TIMEOUT, TcpStream::connect(&*claim.addresses)).await??;
            stream.set_nodelay(true)?;
            timeout(CONNECT, certificates.connect(stream)).await?
        };
        let (stream, certified) = match connecting.await {
            Ok(connected) => connected,
            Err(error) => return failed(chain(&error)),
        };
        claim.mark_connected();
        let hello = self.net.with_address(self.hello.clone());
        let end = End::Dialer(&hello, wanted);
        let link =
            link::run(stream, end, Some(&certified), &self.net.clones, Some(self.events.clone()));
        let error: LinkError = self.net.until_moved(link).await;
        if error.is_itself() {
            DialOutcome::Itself(claim)
        } else if error.dials_back() {
            DialOutcome::DialsBack
        } else {
            DialOutcome::Failed { message: chain(&error), was_up: error.was_up() }
        }
    }
}
