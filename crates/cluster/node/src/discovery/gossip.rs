//! Driver of the membership: encrypts and decrypts its datagrams, and provides the time.
//!
//! The loop never waits for the readers of its notices, because a member that blocks would be
//! declared dead. The number of unread notices is limited by the possible changes in the meantime.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use hyperscale_membership::{
    Config, Event, Input, Keys, MemberState, Membership, Metadata, OpenError, Output, Sealer,
};
use hyperscale_model::{Incarnation, NodeId};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tracing::{debug, info, warn};

use crate::clock::Clock;
use crate::error::NodeError;
use crate::random::random;
use crate::telemetry::observe::{Component, Count, Observer};

/// Capacity of the channels for inputs and notices.
const QUEUE: usize = 1_024;
/// Maximum number of datagrams that are read before outputs are flushed.
const BATCH: usize = 64;

/// A membership change, reported to the rest of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The state of a member has changed.
    StateChanged {
        /// ID of the member.
        node: NodeId,
        /// The incarnation to which the state applies.
        incarnation: Incarnation,
        /// The new state.
        state: MemberState,
    },
    /// A member has published new metadata.
    MetadataChanged {
        /// ID of the member.
        node: NodeId,
        /// Replaces all earlier metadata.
        metadata: Metadata,
    },
}

/// Writes an incarnation to disk, and returns once it is durable.
pub type StoreIncarnation = Box<dyn FnMut(Incarnation) -> Result<(), NodeError>>;

/// One member's channel on the UDP socket that all roles of a process share.
#[derive(Debug)]
pub struct Port {
    /// Only for sending; incoming datagrams arrive through `datagrams`.
    pub socket: Arc<UdpSocket>,
    /// First byte of each datagram, which identifies the cluster.
    pub tag: u8,
    /// Incoming datagrams, without the tag.
    pub datagrams: mpsc::Receiver<Vec<u8>>,
}

/// Channels to and from a running [`Gossip`].
#[derive(Debug)]
pub struct Handle {
    /// Peer addresses, closed links, own metadata, and the request to leave.
    pub inputs: mpsc::Sender<Input>,
    /// Changes of other members.
    pub notices: mpsc::Receiver<Notice>,
}

/// Runs the membership protocol on a [`Port`].
pub struct Gossip {
    port: Port,
    sealer: Sealer,
    keys: watch::Receiver<Keys>,
    membership: Membership,
    clock: Clock,
    store: StoreIncarnation,
    inputs: mpsc::Receiver<Input>,
    notices: mpsc::Sender<Notice>,
    /// Notices that wait for room in the channel.
    unread: VecDeque<Notice>,
    observer: Arc<Observer>,
    has_left: bool,
}

impl std::fmt::Debug for Gossip {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gossip").field("port", &self.port).finish_non_exhaustive()
    }
}

impl Gossip {
    /// Creates a member that encrypts its datagrams with the current value of `keys`.
    ///
    /// # Errors
    ///
    /// If the operating system provides no random numbers.
    pub fn new(
        config: Config,
        cluster: &str,
        mut keys: watch::Receiver<Keys>,
        port: Port,
        clock: Clock,
        store: StoreIncarnation,
        observer: Arc<Observer>,
    ) -> Result<(Self, Handle), NodeError> {
        let (to_inputs, inputs) = mpsc::channel(QUEUE);
        let (notices, from_notices) = mpsc::channel(QUEUE);

        // The sealer encrypts datagrams. Its random boot ID keeps nonces unique across restarts.
        let initial_keys = keys.borrow_and_update().clone();
        let sealer = Sealer::new(cluster, initial_keys, config.node, random()?);

        let gossip = Self {
            port,
            sealer,
            keys,
            membership: Membership::new(config, clock.now(), random()?),
            clock,
            store,
            inputs,
            notices,
            unread: VecDeque::new(),
            observer,
            has_left: false,
        };
        Ok((gossip, Handle { inputs: to_inputs, notices: from_notices }))
    }

    /// Runs until the member has left or its handle is dropped.
    ///
    /// # Errors
    ///
    /// If an incarnation cannot be stored, which makes it unsafe to continue.
    pub async fn run(mut self) -> Result<(), NodeError> {
        self.flush().await?;

        while !self.has_left {
            let due = self.membership.next_deadline();
            tokio::select! {
                input = self.inputs.recv() => match input {
                    Some(input) => self.membership.handle(self.clock.now(), input),
                    None => return Ok(()),
                },
                datagram = self.port.datagrams.recv() => match datagram {
                    Some(datagram) => self.receive_batch(&datagram),
                    None => return Ok(()),
                },
                permit = self.notices.clone().reserve_owned(), if !self.unread.is_empty() => {
                    let Ok(permit) = permit else { return Ok(()) };
                    if let Some(notice) = self.unread.pop_front() {
                        drop(permit.send(notice)); // `send` returns the sender.
                    }
                }
                // The last keys remain in use after their sender is dropped.
                Ok(()) = self.keys.changed() => self.reload_keys(),
                () = self.clock.sleep_until(due) => {}
            }

            // The deadline is checked after every input, so that a flood cannot delay the timers.
            let now = self.clock.now();
            if self.membership.next_deadline().is_some_and(|due| due <= now) {
                self.membership.handle(now, Input::Tick);
            }
            self.flush().await?;
        }

        // The member has left, so waiting for the reader is now harmless.
        while let Some(notice) = self.unread.pop_front() {
            if self.notices.send(notice).await.is_err() {
                break; // The receiver was dropped.
            }
        }
        Ok(())
    }

    /// Handles a datagram and those that are queued behind it, up to a full batch.
    fn receive_batch(&mut self, first: &[u8]) {
        // New keys apply first, because these datagrams may need them.
        if self.keys.has_changed().is_ok_and(|changed| changed) {
            self.reload_keys();
        }

        self.on_received(first);
        for _ in 1..BATCH {
            let Ok(datagram) = self.port.datagrams.try_recv() else { break };
            self.on_received(&datagram);
        }
    }

    fn reload_keys(&mut self) {
        self.sealer.change_keys(self.keys.borrow_and_update().clone());
    }

    /// Decrypts a datagram and passes it to the membership, or counts why it was rejected.
    fn on_received(&mut self, datagram: &[u8]) {
        match self.sealer.open(self.clock.wall(), datagram) {
            Ok(opened) => {
                self.observer.count(Count::opened(opened.key));
                let input = Input::Datagram { from: opened.from, bytes: opened.payload };
                self.membership.handle(self.clock.now(), input);
            }
            Err(OpenError::UnknownKey(key)) => {
                self.observer.count(Count::DatagramUnknownKey);
                // The sender is unknown, because its ID is in the encrypted part.
                if let Some(held_back) =
                    self.observer.record_error(Component::Link, "unknown key", "")
                {
                    warn!(
                        %key, held_back,
                        "received a datagram encrypted with an unknown gossip key"
                    );
                }
            }
            Err(error) => {
                self.observer.count(Count::DatagramRefused);
                debug!(%error, "datagram rejected");
            }
        }
    }

    /// Executes the outputs of the membership in order, so that an incarnation is on disk before a
    /// datagram announces it.
    async fn flush(&mut self) -> Result<(), NodeError> {
        for output in self.membership.drain() {
            match output {
                Output::StoreIncarnation(incarnation) => {
                    (self.store)(incarnation)?;
                }
                Output::Datagram { to, bytes } => self.send(to, &bytes).await,

                Output::Member { node, incarnation, state } => {
                    info!(%node, incarnation = incarnation.0, ?state, "member changed");
                    self.unread.push_back(Notice::StateChanged { node, incarnation, state });
                }
                Output::Metadata { node, update } => {
                    self.unread
                        .push_back(Notice::MetadataChanged { node, metadata: update.metadata });
                }
                // Roles need no notice, because they drop their state for a node with its link.
                Output::Forgotten { node } => debug!(%node, "member forgotten"),

                Output::Event(event) => self.on_event(event),
            }
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::LeaveAnnounced => self.has_left = true,
            Event::Silent { address, node } => {
                warn!(%address, ?node, "peer has never responded");
            }
            Event::Refused { node, reason } => {
                debug!(%node, ?reason, "message from a member rejected");
            }
            event => info!(?event, "membership"),
        }
    }

    async fn send(&mut self, to: SocketAddr, payload: &[u8]) {
        match self.sealer.seal(self.clock.wall(), payload) {
            Ok(sealed) => {
                let mut datagram = vec![self.port.tag];
                datagram.extend_from_slice(&sealed);
                // Treated as packet loss, which indirect probes cover.
                if let Err(error) = self.port.socket.send_to(&datagram, to).await {
                    debug!(%to, %error, "datagram not sent");
                }
            }
            Err(error) => debug!(%to, %error, "datagram not encrypted"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use hyperscale_membership::{ClusterKey, Metadata};
    use tokio::task::JoinHandle;

    use super::*;

    struct Member {
        handle: Handle,
        address: SocketAddr,
        task: JoinHandle<Result<(), NodeError>>,
        states: BTreeMap<NodeId, MemberState>,
        observer: Arc<Observer>,
    }

    /// A port that has its socket to itself.
    fn sole_port(socket: UdpSocket) -> Port {
        let (route, datagrams) = mpsc::channel(QUEUE);
        let socket = Arc::new(socket);
        let port = Port { socket: Arc::clone(&socket), tag: 7, datagrams };
        tokio::task::spawn_local(async move {
            let mut buffer = [0; 2_000];
            loop {
                let len = match socket.recv_from(&mut buffer).await {
                    Ok((len, _)) => len,
                    Err(error) if hyperscale_system::socket::is_undelivered_datagram(&error) => {
                        continue;
                    }
                    Err(_) => return,
                };
                if route.send(buffer[1.min(len)..len].to_vec()).await.is_err() {
                    return;
                }
            }
        });
        port
    }

    async fn member(node: u64, clock: Clock, tune: fn(&mut Config)) -> Member {
        let (changes, keys) = watch::channel(Keys::only(ClusterKey::new(&[7; 32])));
        drop(changes); // The keys never change.
        member_with(keys, node, clock, tune).await
    }

    async fn member_with(
        keys: watch::Receiver<Keys>,
        node: u64,
        clock: Clock,
        tune: fn(&mut Config),
    ) -> Member {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let observer = Observer::start();
        let mut config = Config::new(NodeId(node), address, Incarnation::NONE);
        tune(&mut config);
        let store = Box::new(|_| Ok(()));
        let (gossip, handle) = Gossip::new(
            config,
            "dc-a",
            keys,
            sole_port(socket),
            clock,
            store,
            Arc::clone(&observer),
        )
        .unwrap();
        let task = tokio::task::spawn_local(gossip.run());
        Member { handle, address, task, states: BTreeMap::new(), observer }
    }

    impl Member {
        /// Reads notices until `node` has `state`.
        async fn until(&mut self, node: u64, state: MemberState) {
            let reached = async {
                while self.states.get(&NodeId(node)) != Some(&state) {
                    let notice = self.handle.notices.recv().await.unwrap();
                    if let Notice::StateChanged { node, state, .. } = notice {
                        self.states.insert(node, state);
                    }
                }
            };
            let limit = Duration::from_secs(20);
            tokio::time::timeout(limit, reached).await.unwrap_or_else(|_| {
                panic!("node {node} is not {state:?} after {limit:?}: {:?}", self.states)
            });
        }
    }

    fn counted(observer: &Observer, name: &str) -> u64 {
        let text = observer.prometheus_text();
        let count = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        count.and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    #[tokio::test]
    async fn mem_02_member_that_is_gone_is_seen_dead_over_sockets() {
        tokio::task::LocalSet::new()
            .run_until(async {
                // Shorter timers keep the test fast.
                let tune = |config: &mut Config| {
                    config.probe_period /= 5;
                    config.probe_timeout /= 5;
                    config.suspicion_base /= 5;
                    config.suspicion_min /= 5;
                    config.suspicion_max /= 5;
                };
                let clock = Clock::start();
                let mut all = Vec::new();
                for node in 1..=3 {
                    all.push(member(node, clock, tune).await);
                }
                let addresses: Vec<SocketAddr> = all.iter().map(|one| one.address).collect();
                for one in &all {
                    let peers = Input::Peers(addresses.iter().copied().collect());
                    one.handle.inputs.send(peers).await.unwrap();
                }
                let cores = Metadata::new(b"cores: 8".to_vec()).unwrap();
                all[2].handle.inputs.send(Input::SetMetadata(cores.clone())).await.unwrap();
                let [one, two, three] = &mut all[..] else { panic!("not three") };
                for (member, others) in [(one, [2, 3]), (two, [1, 3]), (three, [1, 2])] {
                    for other in others {
                        member.until(other, MemberState::Alive).await;
                    }
                }

                all[2].task.abort();
                all[0].until(3, MemberState::Dead).await;
                all[1].until(3, MemberState::Dead).await;

                assert_eq!(all[0].states[&NodeId(2)], MemberState::Alive);
                assert_eq!(all[1].states[&NodeId(1)], MemberState::Alive);

                all[0].handle.inputs.send(Input::Leave).await.unwrap();
                all[1].until(1, MemberState::Left).await;
                let left = tokio::time::timeout(Duration::from_secs(10), &mut all[0].task).await;
                left.unwrap().unwrap().unwrap();
            })
            .await;
    }

    #[tokio::test]
    async fn sec_04_garbage_is_counted_and_changes_nothing() {
        tokio::task::LocalSet::new()
            .run_until(async {
                let mut one = member(1, Clock::start(), |_| {}).await;
                let stranger = UdpSocket::bind("127.0.0.1:0").await.unwrap();
                for len in 0..200 {
                    stranger.send_to(&vec![7; len * 10], one.address).await.unwrap();
                    tokio::task::yield_now().await;
                }

                let observer = Arc::clone(&one.observer);
                let outcome = |outcome| {
                    counted(
                        &observer,
                        &format!("hyperscale_datagrams_total{{outcome=\"{outcome}\"}}"),
                    )
                };
                // Some datagrams may be lost. Yielding lets the member's task run.
                let most = async {
                    while outcome("refused") + outcome("unknown_key") < 100 {
                        tokio::task::yield_now().await;
                    }
                };
                tokio::time::timeout(Duration::from_secs(20), most).await.unwrap();
                assert!(one.handle.notices.try_recv().is_err(), "garbage changed something");
            })
            .await;
    }
    #[tokio::test]
    async fn sec_03_keys_rotate_without_any_member_being_suspected() {
        tokio::task::LocalSet::new()
            .run_until(async {
                let tune = |config: &mut Config| {
                    config.probe_period /= 5;
                    config.suspicion_base /= 5;
                    config.suspicion_min /= 5;
                    config.suspicion_max /= 5;
                };
                let key = |byte| ClusterKey::new(&[byte; 32]);
                let clock = Clock::start();
                let (change_one, keys) = watch::channel(Keys::only(key(1)));
                let mut one = member_with(keys, 1, clock, tune).await;
                let (change_two, keys) = watch::channel(Keys::only(key(1)));
                let mut two = member_with(keys, 2, clock, tune).await;
                let peers = Input::Peers([one.address, two.address].into());
                one.handle.inputs.send(peers.clone()).await.unwrap();
                two.handle.inputs.send(peers).await.unwrap();
                one.until(2, MemberState::Alive).await;
                two.until(1, MemberState::Alive).await;
                let next = Keys { next: Some(key(2)), ..Keys::only(key(1)) };
                let used = Keys { previous: Some(key(1)), ..Keys::only(key(2)) };
                let opened = |member: &Member, key| {
                    let name = "hyperscale_gossip_datagrams_opened_total";
                    counted(&member.observer, &format!("{name}{{key=\"{key}\"}}"))
                };
                let receives = async |member: &Member, key| {
                    let before = opened(member, key);
                    let more = async {
                        while opened(member, key) == before {
                            tokio::time::sleep(Duration::from_millis(1)).await;
                        }
                    };
                    let received = tokio::time::timeout(Duration::from_secs(20), more).await;
                    assert!(received.is_ok(), "nothing more was opened with the {key} key");
                };

                change_one.send_replace(next.clone());
                receives(&one, "current").await;
                change_two.send_replace(next);
                change_one.send_replace(used.clone());
                receives(&one, "previous").await;
                receives(&two, "next").await;
                change_two.send_replace(used);
                receives(&one, "current").await;
                change_one.send_replace(Keys::only(key(2)));
                receives(&one, "current").await;
                receives(&two, "current").await;

                for member in [&one, &two] {
                    let unknown = "hyperscale_datagrams_total{outcome=\"unknown_key\"}";
                    assert_eq!(counted(&member.observer, unknown), 0, "a key was missing");
                }
                assert!(one.handle.notices.try_recv().is_err(), "the other was suspected");
                assert!(two.handle.notices.try_recv().is_err(), "the other was suspected");

                // A member that misses the whole rotation is declared dead, and a metric shows why.
                change_two.send_replace(Keys::only(key(1)));
                one.until(2, MemberState::Dead).await;
                let unknown = "hyperscale_datagrams_total{outcome=\"unknown_key\"}";
                assert!(counted(&one.observer, unknown) > 0, "no metric shows the cause");
            })
            .await;
    }
}
