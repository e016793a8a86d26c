//! The rare paths of a [`Client`]: discovering a cluster, following redirections, and retrying.
//!
//! A command is sent again only if it never left, or if the server has refused to run it.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_protocol::Shared;
use hyperscale_protocol::contract::{Status, Transactional as _};

use super::{Batch, CallContext, Client, Continuation, ExchangeError, MapState, SEED_NODE};
use crate::redis::command::{Command, Kind};
use crate::redis::connection::{Reply, Subscriptions, TOO_MANY_CLIENTS};
use crate::redis::effect::any_has_effect;
use crate::redis::known_nodes::DiscoveryGuard;
use crate::redis::slots::{Redirect, RedirectKind};
use crate::redis::topology::{Prober, probe};

/// After this number of redirections, the next one is returned as the reply.
const REDIRECTS_MAX: usize = 8;
/// The pause before each retry. A longer outage than their sum shows as failed requests.
const RETRY_PAUSES_MILLIS: [u64; 4] = [10, 40, 150, 300];

/// How often a call has been resent.
#[derive(Default)]
struct Resends {
    redirects: usize,
    retries: usize,
}

impl Resends {
    const fn may_retry(&self) -> bool {
        self.retries < RETRY_PAUSES_MILLIS.len()
    }
}

impl Client {
    /// Runs before the first call, and after a failed one. Fails if the server is unreachable.
    pub(super) async fn check_topology(&mut self, context: CallContext<'_>) -> Result<(), Failure> {
        if self.slots.borrow().is_cluster() {
            // A script can name several nodes, so a cluster can be known before its map.
            if self.map_state == MapState::Doubtful || self.slots.borrow().call_token.is_none() {
                self.prober(context.shared).refresh();
            }
            return Ok(());
        }

        // A transaction would queue the request for the map, and a subscriber may not send it.
        if self.slots.borrow().is_standalone || self.needs_connections() {
            return Ok(());
        }

        let guard = DiscoveryGuard {
            run: context.shared.run,
            seed: self.server.origin.clone(),
            slots: Rc::clone(&self.slots),
        };
        let result = self.discover_cluster(context).await;
        drop(guard);
        if !self.slots.borrow().is_cluster() {
            return result;
        }

        // Without a map, the nodes have come from another workflow.
        if self.slots.borrow().call_token.is_none() {
            self.prober(context.shared).refresh();
        }
        match result {
            Err(failure) if is_node_down(&failure) => {
                context.trace.count_resend_after(failure.outcome, None);
                Ok(())
            }
            result => result,
        }
    }

    /// Asks the seed for its slot map, so that other nodes are known before the seed fails.
    async fn discover_cluster(&mut self, context: CallContext<'_>) -> Result<(), Failure> {
        let CallContext { shared, trace, .. } = context;
        let start = clock::now();
        let mut connection = self.take_connection(SEED_NODE, context).await?;
        let command = Command::new(&["CLUSTER", "SLOTS"]);
        let result = probe(&mut connection, &[], &command, shared, trace).await;
        trace.logged_in(start);

        let reply = match result {
            Ok(reply) if reply.has_error(TOO_MANY_CLIENTS) => return Ok(()),
            Ok(reply) => reply,
            // Some proxies close the connection at an unknown command. The call opens another one.
            Err(failure) => {
                tracing::debug!(why = failure.message, "cannot read the Redis slot map");
                return Ok(());
            }
        };

        // Other errors, such as `NOAUTH` and `NOPERM`, leave the question open.
        if reply.has_error("ERR ") {
            self.slots.borrow_mut().is_standalone = true;
        }
        self.prober(shared).adopt_map(&reply, &self.server.origin);
        self.return_connection(SEED_NODE, connection, context)
    }

    fn prober(&self, shared: &Shared) -> Rc<Prober> {
        let later_logins = self.settings.iter().filter(|setting| setting.can_log_in());
        let dialer = shared.dialer.with_tls(self.server.tls.as_deref());
        Rc::new(Prober {
            slots: Rc::downgrade(&self.slots),
            shared: Shared { dialer, ..shared.clone() },
            seed: self.server.origin.clone(),
            login: self.server.login.iter().chain(later_logins).cloned().collect(),
        })
    }

    /// Makes the seed's substitute the default node, or the seed itself once it is back.
    pub(super) fn update_default_node(&mut self) {
        let slots = Rc::clone(&self.slots);
        let target =
            slots.borrow().substitute.as_ref().map_or(SEED_NODE, |node| self.node_index(node));
        if target == self.default_node || self.status() != Status::None {
            return;
        }

        // `UNSUBSCRIBE` must reach the connection that has the subscriptions.
        let old = &mut self.nodes[self.default_node];
        if old.connection.is_some() && !old.subscriptions.is_empty() {
            return;
        }

        // A sharded channel belongs to a slot, but any node can serve the other subscriptions.
        let (sharded, movable): (Subscriptions, Subscriptions) =
            std::mem::take(&mut old.subscriptions)
                .into_iter()
                .partition(|(name, _)| *name == "ssubscribe");
        old.subscriptions = sharded;
        if !movable.is_empty() {
            // Only a new connection renews subscriptions.
            self.nodes[target].disconnect();
            self.nodes[target].subscriptions.extend(movable);
        }
        self.default_node = target;
    }

    /// Continues a call whose first exchange has failed or has an error reply.
    pub(super) async fn recover(
        &mut self,
        mut result: Result<(), ExchangeError>,
        mut pending: Vec<Batch>,
        commands: &[Command],
        replies: &mut [Reply],
        context: CallContext<'_>,
    ) -> Result<(), Failure> {
        let trace = context.trace;
        let mut resends = Resends::default();
        loop {
            let outcome = match result {
                Ok(()) => {
                    pending = self.batches_to_resend(pending, commands, replies, &resends, context);
                    if !any_has_effect(commands, replies) {
                        // Nothing has run, so a timeout during the pause has a known outcome.
                        trace.effect.set(None);
                    }
                    Outcome::Rejected
                }
                Err(ExchangeError::Unsent(failure))
                    if resends.may_retry()
                        && self.can_try_other_node(&failure, &pending, commands) =>
                {
                    pending.iter_mut().for_each(|batch| batch.awaits_retry = true);
                    failure.outcome
                }
                Err(ExchangeError::Unsent(failure) | ExchangeError::Interrupted(failure)) => {
                    return Err(failure);
                }
            };
            if pending.is_empty() {
                return Ok(());
            }

            if pending.iter().any(|batch| batch.awaits_retry) {
                self.prober(context.shared).refresh();
                tokio::time::sleep(Duration::from_millis(RETRY_PAUSES_MILLIS[resends.retries]))
                    .await;
                resends.retries += 1;
                self.reroute(&mut pending, commands);
                trace.count_resend_after(outcome, None);
                trace.set_first_byte(None);
            } else {
                resends.redirects += 1;
                trace.count_resend();
            }
            result = self.exchange(&pending, commands, replies, context).await;
        }
    }

    fn can_try_other_node(
        &self,
        failure: &Failure,
        pending: &[Batch],
        commands: &[Command],
    ) -> bool {
        is_node_down(failure)
            && self.slots.borrow().is_cluster()
            && pending.iter().all(|batch| self.can_reroute(batch, commands))
    }

    /// A retry must neither leave its own transaction, nor disturb that of another batch.
    fn can_reroute(&self, batch: &Batch, commands: &[Command]) -> bool {
        batch.continuation != Continuation::Pinned
            && (self.status() == Status::None || batch.commands.len() == commands.len())
    }

    /// Returns the batches that follow a redirection or await a retry, in their original order.
    fn batches_to_resend(
        &mut self,
        sent: Vec<Batch>,
        commands: &[Command],
        replies: &[Reply],
        resends: &Resends,
        context: CallContext<'_>,
    ) -> Vec<Batch> {
        let mut resent = Vec::new();
        // A retry at a node that has completed a later batch would reorder the pipeline.
        let mut nodes_ahead = Vec::new();
        let mut has_slot_moved = false;

        for mut batch in sent.into_iter().rev() {
            let own_replies = &replies[batch.commands.clone()];
            let needs_reconnect = own_replies.iter().any(|reply| self.needs_reconnect(reply));
            if needs_reconnect {
                self.nodes[batch.node].disconnect();
            }

            let is_resent = if let Some(redirect) = self.find_redirect(&batch, replies) {
                if redirect.kind == RedirectKind::Moved {
                    let slot = usize::from(redirect.slot);
                    self.slots.borrow_mut().assign(slot..=slot, &redirect.to);
                    has_slot_moved = true;
                }
                let follows =
                    resends.redirects < REDIRECTS_MAX && batch.can_be_resent(commands, replies);
                if follows {
                    self.follow_redirect(&mut batch, &redirect, commands);
                }
                follows
            } else {
                batch.awaits_retry = (needs_reconnect
                    || own_replies.iter().any(Reply::is_temporary_refusal))
                    && resends.may_retry()
                    && !nodes_ahead.contains(&batch.node)
                    && self.can_reroute(&batch, commands)
                    && batch.can_be_resent(commands, replies);
                batch.awaits_retry
            };

            if is_resent {
                resent.push(batch);
            } else if !nodes_ahead.contains(&batch.node) {
                nodes_ahead.push(batch.node);
            }
        }

        if has_slot_moved {
            self.prober(context.shared).refresh();
        }
        resent.reverse();
        resent
    }

    /// After `READONLY`, the same address may already lead to the new primary. `NOAUTH` after a
    /// login means that the login has expired.
    fn needs_reconnect(&self, reply: &Reply) -> bool {
        reply.has_error("READONLY ")
            || reply.has_error(TOO_MANY_CLIENTS)
            || (reply.has_error("NOAUTH ") && self.server.login.iter().any(Command::can_log_in))
    }

    fn find_redirect(&self, batch: &Batch, replies: &[Reply]) -> Option<Redirect> {
        let sender = &self.nodes[batch.node].origin;
        replies[batch.commands.clone()]
            .iter()
            .filter(|reply| reply.is_refusal())
            .find_map(|reply| Redirect::parse(reply.error.as_deref()?, sender))
    }

    fn follow_redirect(&mut self, batch: &mut Batch, redirect: &Redirect, commands: &[Command]) {
        let target = self.node_index(&redirect.to);
        self.nodes[target].got_redirected_read |= batch.node == SEED_NODE
            && self.replica_choice.is_some()
            && commands[batch.commands.start].is_read();

        // A node that redirects to its own address has lost that address to another node.
        if target == batch.node {
            self.nodes[target].disconnect();
        }
        self.move_batch(batch, target, redirect.kind);
    }

    /// Chooses the nodes for a retry. Reads go to the primary, because their replica may be down.
    fn reroute(&mut self, pending: &mut [Batch], commands: &[Command]) {
        self.update_default_node();

        let mut previous_node = None;
        for batch in pending {
            if std::mem::take(&mut batch.awaits_retry) {
                let own_commands = &commands[batch.commands.clone()];
                let target = match own_commands[0].kind {
                    Kind::Admin => batch.node,
                    Kind::Wait => previous_node.unwrap_or(batch.node),
                    _ => self.slot_owner(own_commands).unwrap_or(self.default_node),
                };
                // `Moved` only selects a move without `ASKING`.
                self.move_batch(batch, target, RedirectKind::Moved);
            }
            previous_node = Some(batch.node);
        }
    }
}

const fn is_node_down(failure: &Failure) -> bool {
    matches!(failure.outcome, Outcome::Connect | Outcome::Dns | Outcome::Reset)
        && matches!(
            failure.kind,
            FailureKind::Refused | FailureKind::ConnectTimeout | FailureKind::Other
        )
}
