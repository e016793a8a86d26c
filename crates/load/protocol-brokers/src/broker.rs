//! The driver for all message brokers: a step subscribes, publishes, and receives, in this order.

mod arrivals;
pub(crate) mod client;
mod counter;
mod ledger;
pub(crate) mod link;
pub(crate) mod metrics;
mod peer;
mod senders;
pub(crate) mod stamp;
pub(crate) mod state;
pub(crate) mod step;
pub(crate) mod tunnel;

use std::future::poll_fn;
use std::marker::PhantomData;
use std::rc::Rc;
use std::task::Poll;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::closed;
use hyperscale_protocol::{
    Answer, Counts, Event, EventKind, Files, Keys, PrepareError, Protocol, Shared, VuContext,
    listened,
};
use serde_json::{Value, json};
use url::Url;

use crate::broker::client::Broker;
use crate::broker::peer::{Core, Peer, Prepared};
use crate::broker::step::{Server, Step};

/// Implements [`Protocol`] for a [`Broker`].
pub(crate) struct BrokerProtocol<B>(PhantomData<B>);

pub(crate) enum Call<B: Broker> {
    Step(Rc<Prepared<B>>),
    /// A script waits for a message on any of its connections.
    Listen(Vec<u64>),
}

pub(crate) struct Session<B: Broker> {
    core: Rc<Core>,
    peers: Vec<Peer<B>>,
}

impl<B: Broker> Session<B> {
    async fn listen(&mut self, sockets: &[u64], answer: &mut Answer<'_>) -> Result<(), Failure> {
        // Start at a random connection, so that a busy one cannot starve the rest.
        let (later, first) = sockets.split_at(fastrand::usize(..=sockets.len()));
        let (connection, incoming) = poll_fn(|cx| {
            for &socket in first.iter().chain(later) {
                let Some(at) =
                    self.peers.iter().position(|peer| peer.server.socket == Some(socket))
                else {
                    return Poll::Ready((socket, Err(closed())));
                };
                if let Poll::Ready(incoming) = self.peers[at].mail.borrow_mut().poll_any(cx) {
                    return Poll::Ready((socket, incoming.map(|incoming| (at, incoming))));
                }
            }
            Poll::Pending
        })
        .await;
        let kind = match incoming {
            Ok((at, (inbox, delivery))) => {
                self.peers[at].count(inbox, &delivery, answer)?;
                self.peers[at].count_traffic(answer.trace);
                answer.keep_message(&delivery.head(), &delivery.payload);
                EventKind::Binary
            }
            Err(failure) => {
                self.peers.retain(|peer| peer.server.socket != Some(connection));
                answer.keep_message("", failure.message.as_bytes());
                EventKind::End(None)
            }
        };
        answer.kept.event = Some(Event { connection, kind });
        Ok(())
    }
}

impl<B: Broker> Protocol for BrokerProtocol<B> {
    const SPEC: Spec = B::SPEC;
    type Core = Core;
    type Session = Session<B>;
    type Call = Call<B>;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call<B>, PrepareError> {
        if let Some(sockets) = listened(keys) {
            return Ok(Call::Listen(sockets));
        }
        let keys = Keys(keys);
        let (url, mut step) = (ServerUrl::read(&keys, B::SCHEMES)?, Step::read(&keys)?);
        if let Some((name, _)) = url.query.first().filter(|_| !url.scheme.starts_with("ws")) {
            return Err(format!(
                "the URL takes no parameters, such as `{name}`; use the keys of the step"
            )
            .into());
        }
        let (login, options) = B::read(&keys, &url, &mut step)?;
        if step.publish.as_ref().is_some_and(|it| it.receivers.is_some() && !it.is_stamped) {
            return Err("`receivers` needs `stamp: true`".into());
        }
        let server = Server { url, login, socket: keys.number("socket")? };
        Ok(Call::Step(Rc::new(Prepared { server, step, options })))
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "url": url.as_str() }))
    }

    fn counts(keys: &Value) -> Counts {
        let has = |name: &&str| keys.get(*name).is_some_and(|value| *value != 0);
        if ["listen", "close"].iter().any(has) {
            return Counts::Message;
        }
        let names = ["publish", "receive", "subscribe", "unsubscribe", "admin"];
        Counts::Request(names.into_iter().find(has).unwrap_or("connect").to_owned())
    }

    fn session(core: &Rc<Core>) -> Session<B> {
        Session { core: Rc::clone(core), peers: Vec::new() }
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
        let (Session { core, peers }, Prepared { server, step, .. }) = (session, &**call);
        let at = peers.iter().position(|peer| peer.server == *server).unwrap_or_else(|| {
            peers.push(Peer::new(server, core));
            peers.len() - 1
        });
        answer.keep_message("", b"");
        answer.trace.effect.set(Some(Effect::Refused));
        let (peer, mut taken) = (&mut peers[at], Ok(()));
        if !step.closes || step.publish.is_some() || step.subscribe.is_some() {
            taken = peer.take(call, (core, vu), answer).await;
        }
        if step.closes {
            taken = taken.and(peer.close().await);
        }
        peer.count_traffic(answer.trace);
        if step.closes {
            peers.swap_remove(at);
        }
        taken.map(|()| Outcome::Ok)
    }

    fn end_iteration(session: &mut Session<B>, _is_whole: bool) {
        session.peers.iter_mut().for_each(Peer::end_iteration);
    }

    async fn close(session: &mut Session<B>) {
        for peer in &mut session.peers {
            peer.give_up();
            if let Err(Failure { message, .. }) = peer.close().await {
                tracing::debug!(why = message, "a broker missed the end of a VU");
            }
        }
    }
}
