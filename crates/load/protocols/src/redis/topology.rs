//! Keeps the slot map of a cluster up to date. This happens in the background and on separate
//! connections, so that a dead node cannot hold up the calls to the other nodes.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::{Shared, Trace};
use tokio::task::spawn_local;

use crate::redis::command::Command;
use crate::redis::connection::{Connection, Reply, Subscriptions};
use crate::redis::slots::Slots;
use crate::redis::{known_nodes, reply};

/// A node that takes longer than this to connect, or to reply, is assumed to be down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A call is slow if it lasts for the whole of such an interval.
const MONITOR_INTERVAL: Duration = Duration::from_millis(500);
/// While the seed is down, it is tried again after this number of intervals.
const SEED_CHECK_INTERVALS: u32 = 10;

/// Asks the nodes of a cluster about its state.
pub(super) struct Prober {
    /// The background tasks must not keep the map alive, because the monitor ends with it.
    pub(super) slots: Weak<RefCell<Slots>>,
    pub(super) shared: Shared,
    /// The address that the step gives.
    pub(super) seed: Origin,
    pub(super) login: Vec<Command>,
}

impl Prober {
    /// Starts to read the slot map and to check the seed, unless that has happened recently.
    pub(super) fn refresh(self: &Rc<Self>) {
        let Some(slots) = self.slots.upgrade() else { return };
        let Some(peers) = slots.borrow_mut().start_refresh() else { return };

        // The substitute stays the same for as long as it responds.
        let mut candidates = vec![self.seed.clone()];
        for node in slots.borrow().substitute.iter().chain(&peers) {
            if !candidates.contains(node) {
                candidates.push(node.clone());
            }
        }

        spawn_local(Rc::clone(self).read_map(peers));
        spawn_local(Rc::clone(self).choose_substitute(candidates));
    }

    /// Applies a reply to `CLUSTER SLOTS`, and returns whether it was a slot map.
    pub(super) fn adopt_map(self: &Rc<Self>, reply: &Reply, sender: &Origin) -> bool {
        let Some(slots) = self.slots.upgrade() else { return false };
        let mut slots = slots.borrow_mut();
        let is_map = reply::to_json(&reply.bytes).is_ok_and(|map| slots.update(&map, sender));

        if is_map {
            known_nodes::remember(self.shared.run, &self.seed, slots.peers());
        }
        if is_map && slots.call_token.is_none() {
            slots.call_token = Some(Rc::default());
            spawn_local(Rc::clone(self).monitor());
        }
        is_map
    }

    /// Refreshes the map while calls are slow. A frozen node causes no error until a step times
    /// out, which can be long after the cluster has replaced that node.
    async fn monitor(self: Rc<Self>) {
        let mut older_tokens: Vec<Rc<()>> = Vec::new();
        for interval in (0..SEED_CHECK_INTERVALS).cycle() {
            tokio::time::sleep(MONITOR_INTERVAL).await;
            let Some(slots) = self.slots.upgrade() else { return };

            older_tokens.retain(|token| Rc::strong_count(token) > 1);
            let is_seed_check_due = interval == 0 && slots.borrow().substitute.is_some();
            if !older_tokens.is_empty() || is_seed_check_due {
                self.refresh();
            }
            older_tokens.extend(slots.borrow_mut().call_token.replace(Rc::default()));
        }
    }

    async fn read_map(self: Rc<Self>, mut nodes: Vec<Origin>) {
        // If all nodes have new addresses, only the seed's host name still leads to the cluster.
        if !nodes.contains(&self.seed) {
            nodes.push(self.seed.clone());
        }

        let command = Command::new(&["CLUSTER", "SLOTS"]);
        for node in nodes {
            if self.ask(&node, &command).await.is_some_and(|reply| self.adopt_map(&reply, &node)) {
                return;
            }
        }
    }

    async fn choose_substitute(self: Rc<Self>, candidates: Vec<Origin>) {
        let command = Command::new(&["PING"]);
        for node in candidates {
            if self.ask(&node, &command).await.is_some_and(|reply| !reply.is_temporary_refusal())
                && let Some(slots) = self.slots.upgrade()
            {
                slots.borrow_mut().substitute = (node != self.seed).then_some(node);
                return;
            }
        }
    }

    /// A failure is only logged, because the calls that need this node report their own.
    async fn ask(&self, node: &Origin, command: &Command) -> Option<Reply> {
        // Nothing may be sent after the test has ended.
        if self.slots.strong_count() == 0 {
            return None;
        }

        let result = Box::pin(self.request(node, command)).await;
        result
            .inspect_err(|failure| tracing::debug!(why = failure.message, "a Redis node is down"))
            .ok()
    }

    async fn request(&self, node: &Origin, command: &Command) -> Result<Reply, Failure> {
        let dialing = tokio::time::timeout(PROBE_TIMEOUT, self.shared.dialer.dial(node, &[]));
        let (stream, _) = dialing.await.map_err(|_elapsed| timed_out())??;

        let mut connection = Connection::new(stream);
        probe(&mut connection, &self.login, command, &self.shared, &Trace::default()).await
    }
}

/// Sends a command after `login`, on a connection without subscriptions, and returns its reply. A
/// failed login shows in that reply.
pub(super) async fn probe(
    connection: &mut Connection,
    login: &[Command],
    command: &Command,
    shared: &Shared,
    trace: &Trace,
) -> Result<Reply, Failure> {
    let exchange = async {
        let mut subscriptions = Subscriptions::new();
        connection.send(login.iter().chain([command]), trace).await?;
        for earlier in login {
            connection.reply(earlier, &mut subscriptions, shared, trace).await?;
        }
        connection.reply(command, &mut subscriptions, shared, trace).await
    };
    tokio::time::timeout(PROBE_TIMEOUT, exchange).await.map_err(|_elapsed| timed_out())?
}

fn timed_out() -> Failure {
    Failure::new(Outcome::Timeout, format!("no response within {PROBE_TIMEOUT:?}"))
}
