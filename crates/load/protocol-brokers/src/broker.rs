//! The driver for all message brokers: a step subscribes, publishes, and receives, in this order.
//!
//! This file routes each call to a [`Peer`], which holds a VU's connection and subscriptions for
//! one server.

mod arrivals;
pub(crate) mod client;
mod core_state;
mod counter;
pub(crate) mod delivery;
mod ledger;
pub(crate) mod link;
pub(crate) mod metrics;
mod peer;
mod received;
mod senders;
pub(crate) mod servers;
pub(crate) mod stamp;
pub(crate) mod state;
pub(crate) mod step;
pub(crate) mod tunnel;
mod unconfirmed;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::closed;
use hyperscale_protocol::{
    Answer, CountedAs, Event, EventKind, Files, Keys, PrepareError, Protocol, Shared, Trace,
    VuContext, listened_connections,
};
use serde_json::{Value, json};
use url::Url;

use crate::broker::client::Broker;
use crate::broker::core_state::CoreState;
use crate::broker::delivery::Delivery;
use crate::broker::peer::{Peer, PreparedStep};
use crate::broker::step::{Server, Step, StepError};

/// The number of users for which a VU keeps connections without subscriptions to one address.
const IDENTITIES_MAX: usize = 8;
/// Limits all connections of a VU. It is higher, because closing a subscriber loses messages.
const PEERS_MAX: usize = 256;
/// A step waits this long for the graceful end of a connection that it displaces.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(500);

/// Implements [`Protocol`] for a [`Broker`].
pub(crate) struct BrokerProtocol<B>(PhantomData<B>);

pub(crate) enum Call<B: Broker> {
    Step(Rc<PreparedStep<B>>),
    /// A script waits for a message on any of its connections, which it identifies by these IDs.
    Listen(Vec<u64>),
}

impl<B: Broker> Protocol for BrokerProtocol<B> {
    const SPEC: Spec = B::SPEC;
    type Core = CoreState;
    type Session = Session<B>;
    type Call = Call<B>;

    fn core(shared: &Shared) -> CoreState {
        CoreState::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call<B>, PrepareError> {
        // Scripts identify their connections by numbers, called sockets. A call with the key
        // `listen` only waits for an event on one of them.
        if let Some(sockets) = listened_connections(keys) {
            return Ok(Call::Listen(sockets));
        }

        let keys = Keys(keys);
        let url = ServerUrl::read(&keys, B::SCHEMES)?;
        let mut step = Step::read(&keys)?;
        // Only a WebSocket's upgrade request can carry a query to the server.
        if let Some((name, _)) = url.query.first()
            && !url.scheme.starts_with("ws")
        {
            return Err(StepError::UrlParameter { name: name.clone() }.into());
        }

        // `receivers` is the number of expected deliveries. Counting them needs the stamp, a header
        // that numbers the messages. `read_keys` can turn the stamp off, so it comes first.
        let (login, options) = B::read_keys(&keys, &url, &mut step)?;
        if let Some(message) = &step.publish
            && message.receivers.is_some()
            && !message.is_stamped
        {
            return Err(PrepareError::needs("receivers", "stamp: true"));
        }

        // A VU's steps share a connection if all three fields are equal.
        let server = Server { url, login, socket: keys.number("socket")? };
        Ok(Call::Step(Rc::new(PreparedStep { server, step, options })))
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "url": url.as_str() }))
    }

    fn counts(keys: &Value) -> CountedAs {
        // A call with `receive: 0` only subscribes.
        let has_action = |name: &&str| keys.get(*name).is_some_and(|value| *value != 0);
        if ["listen", "close"].iter().any(has_action) {
            return CountedAs::Message;
        }

        let actions = ["publish", "receive", "subscribe", "unsubscribe", "admin"];
        CountedAs::Request(actions.into_iter().find(has_action).unwrap_or("connect").to_owned())
    }

    fn session(core: &Rc<CoreState>) -> Session<B> {
        Session { core: Rc::clone(core), peers: Vec::new(), step_count: 0 }
    }

    async fn call(
        session: &mut Session<B>,
        call: &Call<B>,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let call = match call {
            Call::Listen(sockets) => {
                return session.listen(sockets, answer).await.map(|()| Outcome::Ok);
            }
            Call::Step(call) => call,
        };

        // `keep_message` sets the headers and the body that checks read, which are empty until a
        // message arrives. The effect records whether the call has changed data on the server, and
        // so whether a retry is safe. `Refused` also means "not sent yet".
        answer.keep_message("", b"");
        answer.trace.effect.set(Some(Effect::Refused));

        let peer_index = match session.peers.iter().position(|peer| peer.server == call.server) {
            Some(index) => index,
            None if call.step.only_closes() => return Ok(Outcome::Ok),
            None => Box::pin(session.add_peer(&call.server, answer.trace)).await,
        };
        session.step_count += 1;
        let peer = &mut session.peers[peer_index];
        peer.last_step = session.step_count;

        // A step that only closes must not connect first. A failed step still closes.
        let mut result = Ok(());
        if !call.step.only_closes() {
            result = peer.run_step(call, &session.core, vu, answer).await;
        }
        if call.step.closes {
            result = result.and(peer.close().await);
        }

        // This includes the bytes that were transferred in the background since the last step.
        let arrived_at = peer.last_arrival();
        peer.count_traffic(answer.trace);
        // Other steps end with a timer, a write, or a login.
        let ends_with_input = call.step.wait.is_none()
            && !call.step.closes
            && !answer.trace.is_one_way.get()
            && answer.trace.connect.get().is_none();
        if ends_with_input && arrived_at.is_some() {
            answer.trace.received_message_at(arrived_at);
        }

        if call.step.closes {
            session.peers.swap_remove(peer_index);
        }
        result.map(|()| Outcome::Ok)
    }

    fn end_iteration(session: &mut Session<B>, _is_whole: bool) {
        session.peers.iter_mut().for_each(Peer::end_iteration);
    }

    async fn close(session: &mut Session<B>) {
        for peer in &mut session.peers {
            peer.report_outstanding_results();
            if let Err(Failure { message, .. }) = peer.close().await {
                tracing::debug!(why = message, "a broker missed the end of a VU");
            }
        }
    }
}

/// A VU's connections to brokers of one kind.
pub(crate) struct Session<B: Broker> {
    core: Rc<CoreState>,
    peers: Vec<Peer<B>>,
    step_count: u64,
}

/// A message for a listening script, with the indexes of the peer and the inbox that it came from.
struct IncomingMessage {
    peer: usize,
    inbox: usize,
    delivery: Delivery,
}

impl<B: Broker> Session<B> {
    /// Makes room for a new peer, and returns its index in `peers`.
    async fn add_peer(&mut self, server: &Server<B::Login>, trace: &Trace) -> usize {
        while let Some(index) = self.displaced_peer(server) {
            let mut peer = self.peers.swap_remove(index);
            peer.report_outstanding_results();
            let result = tokio::time::timeout(EVICTION_TIMEOUT, peer.close()).await;
            if !matches!(result, Ok(Ok(()))) {
                tracing::debug!("a broker missed the end of a displaced connection");
            }
            peer.count_traffic(trace);
        }

        self.peers.push(Peer::new(server, &self.core));
        self.peers.len() - 1
    }

    /// Finds a peer that must be closed before the VU connects to `server`.
    fn displaced_peer(&self, server: &Server<B::Login>) -> Option<usize> {
        // Scripts close their own connections.
        if server.socket.is_some() {
            return None;
        }

        let mut identities = BTreeSet::from([(&server.url.user, &server.url.password)]);
        let mut publishers = Vec::new();
        for (index, peer) in self.peers.iter().enumerate() {
            let Server { url, login, .. } = &peer.server;
            if url.origin != server.url.origin {
                continue;
            }
            if B::takes_over(&server.login, login) {
                return Some(index);
            }
            if !peer.has_subscriptions() {
                identities.insert((&url.user, &url.password));
                publishers.push(index);
            }
        }

        let importance = |index: &usize| {
            let peer = &self.peers[*index];
            (peer.has_subscriptions(), peer.last_step)
        };
        if identities.len() > IDENTITIES_MAX {
            publishers.into_iter().min_by_key(importance)
        } else if self.peers.len() >= PEERS_MAX {
            (0..self.peers.len()).min_by_key(importance)
        } else {
            None
        }
    }

    /// Waits until one of a script's connections has a message or ends. Either becomes an event in
    /// `answer`, so the end of a connection does not fail the call.
    async fn listen(&mut self, sockets: &[u64], answer: &mut Answer<'_>) -> Result<(), Failure> {
        // Start at a random connection, so that a busy one cannot starve the rest.
        let (later, first) = sockets.split_at(fastrand::usize(..=sockets.len()));
        let (connection, incoming) = poll_fn(|cx| {
            for &socket in first.iter().chain(later) {
                if let Poll::Ready(incoming) = self.poll_socket(socket, cx) {
                    return Poll::Ready((socket, incoming));
                }
            }
            Poll::Pending
        })
        .await;

        let kind = match incoming {
            Ok(IncomingMessage { peer, inbox, delivery }) => {
                let peer = &mut self.peers[peer];
                // This records the message's metrics, and acknowledges it to the broker if needed.
                peer.count_and_acknowledge(inbox, &delivery, answer)?;
                peer.count_traffic(answer.trace);
                answer.keep_message(&delivery.header_lines(), &delivery.payload);
                EventKind::Binary
            }
            Err(failure) => {
                self.peers.retain(|peer| peer.server.socket != Some(connection));
                answer.keep_message("", failure.message.as_bytes());
                // Unlike a WebSocket, a broker connection has no close code.
                EventKind::End(None)
            }
        };
        answer.kept.event = Some(Event { connection, kind });
        Ok(())
    }

    fn poll_socket(&self, socket: u64, cx: &Context<'_>) -> Poll<Result<IncomingMessage, Failure>> {
        let Some(peer) = self.peers.iter().position(|peer| peer.server.socket == Some(socket))
        else {
            return Poll::Ready(Err(closed()));
        };

        let oldest = self.peers[peer].state.borrow_mut().poll_oldest(cx);
        oldest.map_ok(|(inbox, delivery)| IncomingMessage { peer, inbox, delivery })
    }
}
