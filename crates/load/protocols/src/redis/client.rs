//! The client of a virtual user (VU) for one Redis server or cluster.
//!
//! In a cluster, each key belongs to a hash slot, and each slot to a node. The client sends a
//! command to the node that it believes to own the slot. If that is wrong, the node redirects the
//! client: permanently with `MOVED`, or with `ASK` for one command while the slot is migrating. A
//! single server acts like a cluster that never redirects.
//!
//! To the test, all connections look like one session: each gets the settings that the test has
//! made, such as `SELECT`, and a new connection renews the subscriptions of its predecessor.

mod recovery;

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Instant;

use hyperscale_net::{Failure, Origin, TlsOverride, Traffic};
use hyperscale_protocol::contract::{Effect, Status, TransactionState, Transactional};
use hyperscale_protocol::wire::{refused, too_large};
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared, Trace, VuContext};

use crate::redis::command::{Command, Kind};
use crate::redis::connection::{Connection, Reply};
use crate::redis::effect::any_has_effect;
use crate::redis::node::Node;
use crate::redis::slots::{RedirectKind, Slots};

/// The index of the node whose address the step gives.
const SEED_NODE: usize = 0;

/// The connection settings of a step. Steps with equal settings share a client.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Server {
    pub(super) origin: Origin,
    /// Further nodes of the cluster, which a script can name.
    pub(super) other_nodes: Vec<Origin>,
    pub(super) tls: Option<Rc<TlsOverride>>,
    /// The `AUTH` and `SELECT` commands with which each connection begins.
    pub(super) login: Vec<Command>,
}

/// The resources that a call needs for I/O.
#[derive(Clone, Copy)]
pub(super) struct CallContext<'a> {
    pub(super) shared: &'a Shared,
    pub(super) vu: VuContext<'a>,
    pub(super) trace: &'a Trace,
}

/// Commands that must go to the same node: a single command, or those of a transaction.
struct Batch {
    /// Positions among the commands of the call, and among their replies.
    commands: Range<usize>,
    /// An index into [`Client::nodes`].
    node: usize,
    continuation: Continuation,
    /// Commands that a move to another node has made necessary. The test never sees their replies.
    prelude: Vec<Command>,
    /// Whether the batch is to be routed and sent again after a pause.
    awaits_retry: bool,
}

enum ExchangeError {
    /// A connection could not be opened, so no command was sent.
    Unsent(Failure),
    /// The commands may have run.
    Interrupted(Failure),
}

impl From<Failure> for ExchangeError {
    fn from(failure: Failure) -> Self {
        Self::Interrupted(failure)
    }
}

/// What a client's last call says about the slot map.
#[derive(Clone, Copy, PartialEq)]
enum MapState {
    /// There has been no call since the client was created or has logged in.
    Unchecked,
    Confirmed,
    /// The call got a temporary refusal, or no reply.
    Doubtful,
}

/// What an earlier call has already sent of a batch's transaction.
#[derive(Clone, Copy, PartialEq)]
enum Continuation {
    /// Nothing, so the batch can go to any node.
    None,
    /// Only `MULTI`, which can be repeated on another node.
    AfterMulti,
    /// `WATCH` or queued commands, so the batch must stay on its node.
    Pinned,
}

pub(super) struct Client {
    pub(super) server: Server,
    /// The owner of each slot. All VUs of a thread share this map.
    slots: Rc<RefCell<Slots>>,
    /// Nodes are never removed, so their indexes stay valid.
    nodes: Vec<Node>,
    /// The node that replied most recently.
    last_node: usize,
    /// The commands that reproduce the test's settings on another connection.
    settings: Vec<Command>,
    /// Counts the changes of `settings`, to detect connections that are out of date.
    settings_version: u64,
    /// Whether the test expects an open transaction. The caller maintains this state.
    transaction: TransactionState,
    map_state: MapState,
    /// The node for commands without a key: the seed, unless that is down.
    default_node: usize,
    /// Present after `READONLY`. This random number spreads the VUs over the replicas.
    replica_choice: Option<usize>,
}

impl Client {
    pub(super) fn new(server: &Server, slots: Rc<RefCell<Slots>>) -> Self {
        for node in &server.other_nodes {
            slots.borrow_mut().add_peer(node);
        }

        Self {
            server: server.clone(),
            slots,
            nodes: vec![Node::new(server.origin.clone())],
            last_node: SEED_NODE,
            settings: Vec::new(),
            settings_version: 0,
            transaction: TransactionState::default(),
            map_state: MapState::Unchecked,
            default_node: SEED_NODE,
            replica_choice: None,
        }
    }

    pub(super) fn end_iteration(&self) {
        self.nodes.iter().for_each(Node::end_iteration);
    }

    /// The time of the last reply, or `None` if no connection is open.
    pub(super) fn last_reply(&self) -> Option<Instant> {
        self.nodes.iter().filter_map(|node| Some(node.connection.as_ref()?.last_reply)).max()
    }

    /// Whether closing the connections would end a transaction or a subscription.
    pub(super) fn needs_connections(&self) -> bool {
        self.status() != Status::None
            || self.nodes.iter().any(|node| !node.subscriptions.is_empty())
    }

    /// Whether a new client could replace this one without any loss.
    pub(super) fn is_blank(&self) -> bool {
        self.last_reply().is_none()
            && self.settings.is_empty()
            && self.transaction.is_settled()
            && !self.needs_connections()
    }

    pub(super) fn disconnect(&mut self) {
        self.nodes.iter_mut().for_each(Node::disconnect);
    }

    /// Sends commands, follows redirections, and returns the final reply to each command.
    /// An error reply, including a redirection that cannot be followed, is returned as a reply.
    pub(super) async fn run(
        &mut self,
        commands: &[Command],
        context: CallContext<'_>,
    ) -> Result<Vec<Reply>, Failure> {
        if self.map_state != MapState::Confirmed {
            Box::pin(self.check_topology(context)).await?;
        }
        // This state remains if the call fails or is cancelled, as it would during a failover.
        self.map_state = MapState::Doubtful;
        let _call_token = self.begin_cluster_call(commands);

        let mut replies: Vec<Reply> = commands.iter().map(|_| Reply::default()).collect();
        let batches = self.route_commands(commands);
        let result = self.exchange(&batches, commands, &mut replies, context).await;
        if result.is_err() || replies.iter().any(|reply| reply.error.is_some()) {
            let was_refused = replies.iter().any(Reply::is_temporary_refusal);
            Box::pin(self.recover(result, batches, commands, &mut replies, context)).await?;
            if was_refused {
                return Ok(replies);
            }
        }

        if self.map_state == MapState::Doubtful {
            self.map_state = MapState::Confirmed;
        }
        Ok(replies)
    }

    /// In a cluster, updates the default node, and returns the token that shows a slow call.
    fn begin_cluster_call(&mut self, commands: &[Command]) -> Option<Rc<()>> {
        if !self.slots.borrow().is_cluster() {
            return None;
        }

        self.update_default_node();
        if commands.iter().any(Command::may_block) {
            return None;
        }
        self.slots.borrow().call_token.clone()
    }

    /// Splits the commands of a call into batches, and chooses a node for each batch.
    fn route_commands(&mut self, commands: &[Command]) -> Vec<Batch> {
        let mut batches: Vec<Batch> = Vec::new();
        let mut open_transaction = self.nodes.iter().position(|node| node.status() != Status::None);
        let mut start = 0;

        while let Some(first) = commands.get(start) {
            // Only the first batch can continue the transaction of an earlier call.
            let transaction_node = open_transaction.take();
            let is_transaction =
                transaction_node.is_some() || matches!(first.kind, Kind::Multi | Kind::Watch);
            let length = if is_transaction { transaction_length(&commands[start..]) } else { 1 };
            let end = start + length;

            let owner = match self.replica_choice {
                // The argument of a command such as `SHUTDOWN NOSAVE` is not a key.
                _ if matches!(first.kind, Kind::Admin) && !is_transaction => None,
                Some(choice) if !is_transaction && first.is_read() => self.reader(first, choice),
                _ => self.slot_owner(&commands[start..end]),
            };
            let default_node = match first.kind {
                Kind::Admin => SEED_NODE,
                // The previous node may be down.
                Kind::Multi if self.nodes[self.last_node].connection.is_none() => self.default_node,
                // `WAIT` concerns the writes of its own connection. For a `MULTI` whose keys are
                // still unknown, the previous node is a guess, which a later call can correct.
                Kind::Multi | Kind::Wait => batches.last().map_or(self.last_node, |last| last.node),
                _ => self.default_node,
            };
            let mut batch = Batch {
                commands: start..end,
                node: transaction_node.or(owner).unwrap_or(default_node),
                continuation: self.continuation(transaction_node),
                prelude: Vec::new(),
                awaits_retry: false,
            };

            // The first key of a transaction shows whether its `MULTI` went to the right node.
            if batch.continuation == Continuation::AfterMulti
                && let Some(owner) = owner
                && owner != batch.node
            {
                // No redirection has arrived. `Moved` only selects a move without `ASKING`.
                self.move_batch(&mut batch, owner, RedirectKind::Moved);
            }
            batches.push(batch);
            start = end;
        }
        batches
    }

    fn continuation(&self, transaction_node: Option<usize>) -> Continuation {
        let Some(index) = transaction_node else { return Continuation::None };
        match &self.nodes[index].connection {
            Some(connection) if connection.has_only_multi() => Continuation::AfterMulti,
            _ => Continuation::Pinned,
        }
    }

    /// Returns the node for the first key in these commands, if there is one and its node is known.
    fn slot_owner(&mut self, commands: &[Command]) -> Option<usize> {
        let slot = commands.iter().find_map(|command| command.slot)?;
        let slots = Rc::clone(&self.slots);
        slots.borrow().owner(slot).map(|origin| self.node_index(origin))
    }

    /// Returns the node for a read that a replica may serve, if its slot's nodes are known.
    fn reader(&mut self, command: &Command, choice: usize) -> Option<usize> {
        let slots = Rc::clone(&self.slots);
        let slots = slots.borrow();
        let slot = command.slot?;

        // The map omits a replica that has received no writes yet, and may list the seed under
        // another address. Only a redirection then shows that the seed lacks a primary's data.
        if !slots.has_peer(&self.server.origin) && slots.substitute.is_none() {
            let primary = self.node_index(slots.owner(slot)?);
            if !self.nodes[primary].got_redirected_read {
                return Some(SEED_NODE);
            }
        }

        let origin = slots.reader(slot, &self.server.origin, choice)?;
        Some(self.node_index(origin))
    }

    /// Finds or adds the node with this address.
    fn node_index(&mut self, origin: &Origin) -> usize {
        self.nodes.iter().position(|node| node.origin == *origin).unwrap_or_else(|| {
            self.nodes.push(Node::new(origin.clone()));
            self.nodes.len() - 1
        })
    }

    /// Assigns a batch to another node, and discards any transaction on its old node.
    fn move_batch(&mut self, batch: &mut Batch, target: usize, kind: RedirectKind) {
        batch.prelude.clear();
        if kind == RedirectKind::Ask {
            // A node serves a slot that it is still importing only after this command.
            batch.prelude.push(Command::new(&["ASKING"]));
        }
        if batch.continuation == Continuation::AfterMulti {
            batch.prelude.push(Command::new(&["MULTI"]));
        }

        self.nodes[batch.node].roll_back();
        batch.node = target;
    }

    /// Sends each batch to its node, and stores each reply at the position of its command. On a
    /// failure, the connections that have not been put back are closed, so that a later call cannot
    /// read their stale replies.
    async fn exchange(
        &mut self,
        batches: &[Batch],
        commands: &[Command],
        replies: &mut [Reply],
        context: CallContext<'_>,
    ) -> Result<(), ExchangeError> {
        // All connections are opened first, so that nothing is sent if one node is unreachable.
        let mut connections: Vec<(usize, Box<Connection>)> = Vec::new();
        for batch in batches {
            if connections.iter().all(|(node, _)| *node != batch.node) {
                match self.take_connection(batch.node, context).await {
                    Ok(connection) => connections.push((batch.node, connection)),
                    Err(failure) => {
                        self.return_unused(connections);
                        return Err(ExchangeError::Unsent(failure));
                    }
                }
            }
        }

        // If the call is interrupted from here on, it may have changed data. All nodes get their
        // commands before any reply is read, so that they work in parallel.
        context.trace.effect.set(Some(Effect::Unknown));
        let batches_of = |node: usize| batches.iter().filter(move |batch| batch.node == node);
        for (node, connection) in &mut connections {
            let outgoing = batches_of(*node)
                .flat_map(|batch| batch.prelude.iter().chain(&commands[batch.commands.clone()]));
            connection.send(outgoing, context.trace).await?;
        }

        let CallContext { shared, trace, .. } = context;
        let mut total_bytes = 0;
        for (node, mut connection) in connections {
            let subscriptions = &mut self.nodes[node].subscriptions;
            for batch in batches_of(node) {
                for command in &batch.prelude {
                    let reply = connection.reply(command, subscriptions, shared, trace).await?;
                    if let Some(error) = reply.error {
                        return Err(refused(error).into());
                    }
                }

                for index in batch.commands.clone() {
                    replies[index] =
                        connection.reply(&commands[index], subscriptions, shared, trace).await?;
                    // The connection limits each reply, but a pipeline also needs a total limit.
                    total_bytes += replies[index].bytes.len();
                    if commands.len() > 1 && total_bytes > KEPT_BYTES_MAX {
                        return Err(too_large().into());
                    }
                }
            }
            self.return_connection(node, connection, context)?;
        }
        Ok(())
    }

    /// Keeps the connections to healthy nodes when another node is unreachable. A connection with
    /// a transaction is closed, because that transaction must not commit without the failed call.
    fn return_unused(&mut self, connections: Vec<(usize, Box<Connection>)>) {
        for (node, connection) in connections {
            if connection.status() == Status::None {
                self.nodes[node].connection = Some(connection);
            }
        }
    }

    /// Takes the connection out of a node, or opens one, and brings its settings up to date.
    async fn take_connection(
        &mut self,
        index: usize,
        context: CallContext<'_>,
    ) -> Result<Box<Connection>, Failure> {
        // `contract::before_call` has already checked for closed connections, with `drop_closed`.
        match self.nodes[index].connection.take() {
            // New settings wait until a transaction has ended, or they would become a part of it.
            Some(connection)
                if connection.settings_version == self.settings_version
                    || connection.status() != Status::None =>
            {
                Ok(connection)
            }
            existing => Box::pin(self.restore_session(index, existing, context)).await,
        }
    }

    /// Replays the settings on an existing connection. Without one, it connects, and sends the
    /// login, the settings, and the node's subscriptions.
    async fn restore_session(
        &mut self,
        index: usize,
        existing: Option<Box<Connection>>,
        CallContext { shared, vu, trace }: CallContext<'_>,
    ) -> Result<Box<Connection>, Failure> {
        let node = &mut self.nodes[index];
        let mut commands = self.settings.clone();
        // The subscriptions that this connection has. Reading a confirmation adds to this copy,
        // while the node keeps the full set in case the call is cancelled.
        let mut confirmed = node.subscriptions.clone();

        let mut connection = match existing {
            Some(connection) => connection,
            None => {
                // `Traffic::Other` ignores the environment's HTTP proxies, and `&[]` offers no ALPN
                // protocols. The VU's network has its bandwidth limit and TLS sessions.
                let dialer = shared.dialer.with_tls(self.server.tls.as_deref());
                let (stream, timings) =
                    dialer.dial_for(&node.origin, Traffic::Other, &[], Some(vu.network)).await?;
                trace.opened(timings);
                // The watch belonged to the old connection. `return_connection` starts a new one.
                node.disconnect_watch = None;

                commands.splice(..0, self.server.login.iter().cloned());
                for (subscribe, channel) in std::mem::take(&mut confirmed) {
                    commands.push(Command::new(&[subscribe.as_bytes(), &channel]));
                }
                Box::new(Connection::new(stream))
            }
        };

        if !commands.is_empty() {
            connection.send(commands.iter(), trace).await?;
        }
        for command in &commands {
            let reply = connection.reply(command, &mut confirmed, shared, trace).await?;
            let Some(error) = reply.error else { continue };
            if self.server.login.contains(command) {
                return Err(refused(error));
            }

            // A channel may have moved to another node. Unless the unconfirmed subscriptions are
            // forgotten, every later connection would fail in the same way.
            if matches!(command.kind, Kind::Subscription { .. }) {
                node.subscriptions.retain(|subscription| confirmed.contains(subscription));
            }
            return Err(refused(format!(
                "a new connection cannot restore the state of the last: {error}"
            )));
        }

        // The connection has recorded the replayed settings, but they are not new to the client.
        connection.new_settings.clear();
        connection.settings_version = self.settings_version;
        Ok(connection)
    }

    /// Puts a connection back after its last reply, and adopts the settings that were made on it.
    fn return_connection(
        &mut self,
        index: usize,
        mut connection: Box<Connection>,
        CallContext { shared, trace, .. }: CallContext<'_>,
    ) -> Result<(), Failure> {
        let node = &mut self.nodes[index];
        let is_subscribed = !node.subscriptions.is_empty();
        // This fails if the server has sent surplus data that cannot be a pushed message.
        connection.finish_exchange(is_subscribed)?;
        if is_subscribed {
            connection.discard_messages_until_next_command(shared);
        }

        let mut has_lost_login = false;
        for setting in std::mem::take(&mut connection.new_settings) {
            if setting.kind == Kind::Reset {
                has_lost_login = !self.server.login.is_empty();
                self.replica_choice = None;
            } else if setting.name().eq_ignore_ascii_case(b"readwrite") {
                self.replica_choice = None;
            } else if setting.name().eq_ignore_ascii_case(b"readonly") {
                self.replica_choice.get_or_insert_with(|| fastrand::usize(..));
            } else if setting.can_log_in() && !self.settings.iter().any(Command::can_log_in) {
                // Before the first login, the server may have refused to show its slot map.
                self.map_state = MapState::Unchecked;
            }

            record_setting(&mut self.settings, setting);
            self.settings_version += 1;
            connection.settings_version = self.settings_version;
        }

        // A subscriber can lose its connection while no step is running. The watch counts that as a
        // failed request of the step that created the watch.
        // The client checks for the loss before calls, after iterations, and when it is dropped.
        if is_subscribed {
            node.disconnect_watch.get_or_insert_with(|| trace.watch());
        } else {
            node.disconnect_watch = None;
        }
        // After `RESET`, this connection would run later steps as the default user in database 0.
        node.connection = (!has_lost_login).then_some(connection);
        self.last_node = index;
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.disconnect();
    }
}

impl Transactional for Client {
    fn guard(&mut self) -> &mut TransactionState {
        &mut self.transaction
    }

    fn drop_closed(&mut self) {
        self.nodes.iter_mut().for_each(Node::disconnect_if_closed);
    }

    fn status(&self) -> Status {
        let mut statuses = self.nodes.iter().map(Node::status);
        statuses.find(|status| *status != Status::None).unwrap_or(Status::None)
    }

    fn roll_back(&mut self) {
        self.nodes.iter_mut().for_each(Node::roll_back);
    }
}

impl Batch {
    /// Whether the batch can go to another node without losing or repeating any work.
    fn can_be_resent(&self, commands: &[Command], replies: &[Reply]) -> bool {
        self.continuation != Continuation::Pinned
            && !any_has_effect(&commands[self.commands.clone()], &replies[self.commands.clone()])
    }
}

/// Counts the commands up to and including the first that ends a transaction, or else all of them.
fn transaction_length(commands: &[Command]) -> usize {
    let last = commands
        .iter()
        .position(|command| matches!(command.kind, Kind::Exec | Kind::Discard | Kind::Reset));
    last.map_or(commands.len(), |index| index + 1)
}

/// Replaces the earlier value of a setting. `RESET` removes all settings.
fn record_setting(settings: &mut Vec<Command>, setting: Command) {
    if setting.kind == Kind::Reset {
        settings.clear();
        return;
    }

    settings.retain(|known| known.kind != setting.kind);
    settings.push(setting);
    // Logins come first, because the server refuses other commands without them.
    settings.sort_by_key(|command| !command.can_log_in());
}
