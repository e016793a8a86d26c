//! Runs a VU's steps against one server. Everything but the client survives a reconnect, so that
//! losses between connections are detected.
//!
//! A background task puts incoming messages into one inbox per subscription, from which steps take
//! them. Functions identify a subscription by the index of its inbox.
//!
//! If a step has `receivers`, `messages_lost` is a balance: the producer adds the expected
//! deliveries, and a consumer subtracts one for each arrival, which is called a credit. If a
//! message arrives although publishing it failed, the producer revokes its credits.

use std::future::poll_fn;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::contract::{Effect, LateResult};
use hyperscale_protocol::wire::closed;
use hyperscale_protocol::{Answer, Shared, Trace, VuContext, Watch};

use crate::broker::client::Broker;
use crate::broker::core_state::{CoreState, SharedCounter};
use crate::broker::delivery::Delivery;
use crate::broker::metrics::Metric;
use crate::broker::received::ReceivedMessages;
use crate::broker::stamp::Stamper;
use crate::broker::state::{ConnectionState, SharedState};
use crate::broker::step::{Message, Server, Step};
use crate::broker::unconfirmed::{AttemptGuard, UnconfirmedMessages};

/// The validated keys of a step.
pub(crate) struct PreparedStep<B: Broker> {
    pub(super) server: Server<B::Login>,
    pub(super) step: Step,
    pub(super) options: B::Options,
}

struct Subscription<B: Broker> {
    counter: SharedCounter,
    /// The step that has subscribed. A new connection subscribes with the same options.
    call: Rc<PreparedStep<B>>,
}

/// A VU's connection to one server, with its subscriptions.
pub(super) struct Peer<B: Broker> {
    pub(super) server: Server<B::Login>,
    client: Option<B>,
    pub(super) state: SharedState,
    /// Gives published messages their sequence numbers.
    stamper: Stamper,
    unconfirmed: Option<UnconfirmedMessages>,
    /// One per inbox, in the same order.
    subscriptions: Vec<Subscription<B>>,
    /// Whether the connection has all subscriptions of the previous connection.
    is_restored: bool,
    /// Whether a step has published a request, and has not received the reply.
    is_reply_outstanding: bool,
    /// Reports the loss of the connection if no step notices it.
    watch: Option<Watch>,
    /// The number of the VU's latest step that has used this peer.
    pub(super) last_step: u64,
}

impl<B: Broker> Drop for Peer<B> {
    fn drop(&mut self) {
        self.report_outstanding_results();
    }
}

impl<B: Broker> Peer<B> {
    pub(super) fn new(server: &Server<B::Login>, core: &CoreState) -> Self {
        let servers = core.server_pool(&server.url.origin, B::other_servers(&server.login));
        Self {
            server: server.clone(),
            client: None,
            state: ConnectionState::new_shared(&core.shared, servers),
            stamper: Stamper::new(&core.ledger),
            unconfirmed: None,
            subscriptions: Vec::new(),
            is_restored: true,
            is_reply_outstanding: false,
            watch: None,
            last_step: 0,
        }
    }

    pub(super) fn has_subscriptions(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Does what a step asks for, except for closing. If an earlier step's message or an announced
    /// shutdown ends the connection, this step gets a second attempt on a new connection.
    pub(super) async fn run_step(
        &mut self,
        call: &Rc<PreparedStep<B>>,
        core: &CoreState,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        // Only a retry of the previous step could still get its messages confirmed.
        if !answer.trace.is_retry.get() {
            self.abandon_unconfirmed_messages();
        }

        let received = &mut ReceivedMessages::default();
        self.receive_leftovers(received, call, answer)?;

        // The step needs no connection if the leftovers have satisfied it. Otherwise, it makes an
        // attempt even if it receives nothing. Only a failure repeats the loop.
        let mut may_repeat = true;
        while received.count == 0 || received.count < call.step.receive {
            let Err(failure) = self.attempt_step(received, call, core, vu, answer).await else {
                break;
            };
            if !may_repeat || !self.is_harmless_disconnect(&failure, answer.trace) {
                return Err(failure);
            }
            may_repeat = false;
            // The report counts this as a retry. `None` is the status code of the failed attempt,
            // which brokers do not have.
            answer.trace.count_resend_after(failure.outcome, None);
        }

        if call.step.subscribe.is_some() {
            // The messages become the response that checks, captures, and scripts read.
            received.write_response(&call.step, answer);
        }
        Ok(())
    }

    /// Whether the broker closed the connection as expected, before the current step had published
    /// anything.
    fn is_harmless_disconnect(&self, failure: &Failure, trace: &Trace) -> bool {
        failure.outcome == Outcome::Reset
            && self.state.borrow().is_end_expected
            && trace.effect.get() == Some(Effect::Refused)
    }

    /// Connects, subscribes, publishes, and receives. In this order, a step can receive its own
    /// message. Rare operations are boxed, to keep the future of every call small.
    async fn attempt_step(
        &mut self,
        received: &mut ReceivedMessages,
        call: &Rc<PreparedStep<B>>,
        core: &CoreState,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let PreparedStep { step, options, .. } = &**call;

        // Force a reconnect, so that this step cannot take an earlier step's reply for its own.
        if std::mem::take(&mut self.is_reply_outstanding) {
            self.state.borrow_mut().has_ended = true;
        }
        self.ensure_connected(&core.shared, vu, answer.trace).await?;

        let client = self.client.as_mut().ok_or_else(closed)?;
        // Such an operation manages Kafka topics, or ends an MQTT subscription. Its result becomes
        // the response body, without headers.
        if B::has_admin_operation(options)
            && let Some(body) = Box::pin(client.run_admin_operation(options, answer.trace)).await?
        {
            answer.keep_message("", body.to_string().as_bytes());
        }

        let inbox = match &step.subscribe {
            Some(topic) => Some(self.find_or_add_inbox(topic, call, core)?),
            None => None,
        };
        if let Some(inbox) = inbox {
            self.ensure_subscribed(inbox).await?;
        }

        if let Some(message) = &step.publish {
            self.publish(message, options, answer).await?;
            // Only RabbitMQ's direct reply-to is such a subscription. The flag stays set if the
            // step fails or stops waiting before it has its replies.
            self.is_reply_outstanding = step.subscribe.as_deref().is_some_and(B::is_for_replies);
        }

        if let Some(inbox) = inbox {
            // The step's duration now depends on the broker, even if publishing did not wait.
            if step.receive > 0 {
                answer.trace.is_one_way.set(false);
            }
            self.receive(received, inbox, step, answer).await?;
        }
        self.is_reply_outstanding &= received.count < step.receive;
        Ok(())
    }

    /// Opens a connection if there is none, and restores the subscriptions of the previous one.
    async fn ensure_connected(
        &mut self,
        shared: &Shared,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        if self.state.borrow().should_move {
            Box::pin(self.move_to_other_server(shared, vu, trace)).await?;
        }

        if self.state.borrow().has_ended {
            self.client = None;
            self.watch = None;
            self.is_restored = false;
            // A connection that was lost between steps fails this step, unless the loss has already
            // been counted, as a refusal or at the end of an iteration. `reset` also marks all
            // inboxes as unsubscribed, and drops messages that will be redelivered.
            if let Some(failure) = self.state.borrow_mut().reset() {
                return Err(failure);
            }
        }

        if self.client.is_none() {
            let start = clock::now();
            self.client =
                Some(Box::pin(B::open(shared, &self.server, &self.state, vu, trace)).await?);
            // The login counts as part of the connect time.
            trace.logged_in(start);
            self.watch = Some(trace.watch());
        }

        if !self.is_restored {
            for inbox in 0..self.subscriptions.len() {
                // This skips subscriptions that never succeeded, were refused, or were ended.
                if self.state.borrow().inboxes[inbox].resubscribes {
                    self.ensure_subscribed(inbox).await?;
                }
            }
            self.is_restored = true;
        }
        Ok(())
    }

    /// Leaves a server that is shutting down. If no other server responds, the VU stays connected.
    async fn move_to_other_server(
        &mut self,
        shared: &Shared,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        self.state.borrow_mut().should_move = false;
        if self.state.borrow().has_ended {
            return Ok(());
        }
        self.client.as_mut().ok_or_else(closed)?.prepare_move().await?;

        let start = clock::now();
        match Box::pin(B::open(shared, &self.server, &self.state, vu, trace)).await {
            Ok(client) => self.client = Some(client),
            Err(failure) => {
                trace.count_resend_after(failure.outcome, None);
                return Ok(());
            }
        }
        trace.logged_in(start);

        // The new reader task has not run yet, so this clears only the old connection's state.
        self.is_restored = false;
        self.state.borrow_mut().reset().map_or(Ok(()), Err)
    }

    fn find_or_add_inbox(
        &mut self,
        topic: &str,
        call: &Rc<PreparedStep<B>>,
        core: &CoreState,
    ) -> Result<usize, Failure> {
        let state = &mut *self.state.borrow_mut();
        let name = B::subscription_name(&call.options);

        if let Some(inbox) = state.find_inbox(topic, name) {
            // This step is about to subscribe again, so its options replace the earlier ones.
            if !state.inboxes[inbox].is_subscribed {
                self.subscriptions[inbox].call = Rc::clone(call);
            }
            return Ok(inbox);
        }

        let is_shared = B::is_shared(topic, &call.options);
        let is_redelivered = B::redelivers(topic, &call.options);
        let inbox = state.add_inbox(topic, name, is_shared, is_redelivered)?;
        let counter =
            if is_shared { core.group_counter(topic, name) } else { core.private_counter() };
        self.subscriptions.push(Subscription { counter, call: Rc::clone(call) });
        Ok(inbox)
    }

    async fn ensure_subscribed(&mut self, inbox: usize) -> Result<(), Failure> {
        let PreparedStep { step, options, .. } = &*self.subscriptions[inbox].call;
        let Some(topic) = &step.subscribe else { return Ok(()) };
        if self.state.borrow().inboxes[inbox].is_subscribed {
            return Ok(());
        }

        let client = self.client.as_mut().ok_or_else(closed)?;
        let result = Box::pin(client.subscribe(topic, inbox, options)).await;

        let inbox = &mut self.state.borrow_mut().inboxes[inbox];
        match &result {
            Ok(()) => {
                inbox.is_subscribed = true;
                inbox.resubscribes = true;
            }
            // Restoring a refused subscription would fail every other step on this connection.
            Err(failure) if failure.outcome == Outcome::Rejected => inbox.resubscribes = false,
            Err(_) => {}
        }
        result
    }

    /// Publishes a step's messages, and counts them. After a failure, they stay in `unconfirmed`.
    async fn publish(
        &mut self,
        message: &Message,
        options: &B::Options,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let client = self.client.as_mut().ok_or_else(closed)?;
        let trace = answer.trace;
        let count = f64::from(B::batch_size(options));

        // A retry reuses the sequence numbers and the record of the first attempt.
        self.stamper.rewind();
        let fresh = UnconfirmedMessages { step: trace.step(), count, may_be_stored: false };
        // If the attempt fails or is cancelled with an unknown effect, the guard sets
        // `may_be_stored`.
        let attempt = AttemptGuard { messages: self.unconfirmed.get_or_insert(fresh), trace };
        let reply = client.publish(message, options, &mut self.stamper, trace).await?;

        // JetStream reports success for a message that it has dropped as a duplicate. Its client
        // then sets the effect to `Refused`, which `finish` must read before it is overwritten.
        // Such a message counts as stored only if an earlier attempt may have stored it.
        let is_stored = attempt.finish();
        trace.effect.set(Some(Effect::Done));
        self.unconfirmed = None;
        if is_stored {
            // The messages are reported as sent, so that the gate can find those that never arrive.
            self.stamper.expect_deliveries(&self.state.borrow().senders.late.deliveries);
        }

        // Settling makes the sequence numbers final. If the messages were not stored, later stamps
        // (the headers that carry these numbers) tell consumers not to expect them.
        let revoked_credits = f64::from(self.stamper.settle(is_stored));
        let sent = if is_stored { count } else { 0.0 };
        if let Some(receivers) = message.receivers {
            // Deliveries count as lost until they are received.
            let expected = sent * f64::from(receivers);
            answer.values.push((Metric::Lost as usize, expected + revoked_credits));
        }
        // The zero gives a threshold on `messages_unknown` data even if publishing never fails.
        answer.values.extend([(Metric::Sent as usize, sent), (Metric::Unknown as usize, 0.0)]);

        if let Some(reply) = &reply {
            answer.keep_message(&reply.header_lines(), &reply.payload);
        }
        Ok(())
    }

    /// Takes messages from an inbox until the step has enough, or its `wait` is over.
    async fn receive(
        &mut self,
        received: &mut ReceivedMessages,
        inbox: usize,
        step: &Step,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let deadline = step.wait.map(|wait| clock::now() + wait);

        while received.count < step.receive {
            let next = poll_fn(|cx| self.state.borrow_mut().poll_next(inbox, cx));
            let delivery = match deadline {
                None => next.await?,
                Some(deadline) => match tokio::time::timeout_at(deadline.into(), next).await {
                    Ok(delivery) => delivery?,
                    Err(_elapsed) => break,
                },
            };
            self.accept_message(received, inbox, delivery, answer)?;
        }
        Ok(())
    }

    /// Receives the messages that an ended connection has left, even if the broker is down.
    fn receive_leftovers(
        &mut self,
        received: &mut ReceivedMessages,
        call: &PreparedStep<B>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let Some(inbox) = self.inbox_with_leftovers(call) else { return Ok(()) };

        while received.count < call.step.receive {
            let Some(delivery) = self.state.borrow_mut().pop(inbox) else { break };
            self.accept_message(received, inbox, delivery, answer)?;
        }
        Ok(())
    }

    fn inbox_with_leftovers(&self, call: &PreparedStep<B>) -> Option<usize> {
        let topic = call.step.subscribe.as_ref()?;
        let state = self.state.borrow();
        let is_connected = self.client.is_some() && !state.has_ended;
        // A step that publishes needs a connection in any case.
        if is_connected || call.step.publish.is_some() {
            return None;
        }

        // Messages that the broker will send again would be received twice.
        let inbox = state.find_inbox(topic, B::subscription_name(&call.options))?;
        if state.inboxes[inbox].is_redelivered { None } else { Some(inbox) }
    }

    fn accept_message(
        &mut self,
        received: &mut ReceivedMessages,
        inbox: usize,
        delivery: Delivery,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        received.count += 1;
        self.count_and_acknowledge(inbox, &delivery, answer)?;
        received.keep_if_needed(delivery, answer)
    }

    /// Must be called for each message that a step or a script takes from an inbox.
    pub(super) fn count_and_acknowledge(
        &mut self,
        inbox: usize,
        delivery: &Delivery,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        answer.values.push((Metric::Received as usize, 1.0));
        self.subscriptions[inbox].counter.borrow_mut().count(delivery, &mut answer.values);

        let result = match &mut self.client {
            Some(client) => client.acknowledge(inbox, delivery),
            None => Ok(()),
        };

        // The background task sends the acknowledgments of several messages together.
        let state = &mut *self.state.borrow_mut();
        if !state.send_buffer.is_empty() {
            state.wake_readers();
        }
        result
    }

    /// Closes the connection. This fails if the connection was lost, and nothing has reported that.
    pub(super) async fn close(&mut self) -> Result<(), Failure> {
        let loss =
            self.watch.take().and_then(|watch| watch.hand_to_step(|| self.unreported_loss()));
        if self.state.borrow().has_ended {
            self.client = None;
        }
        let result = match self.client.take() {
            Some(mut client) => Box::pin(client.close()).await,
            None => Ok(()),
        };

        match loss {
            Some(failure) => Err(failure),
            // A refusal has been counted for its own step, and an announced shutdown is harmless.
            None if self.state.borrow().is_end_expected => Ok(()),
            None => result,
        }
    }

    /// The kernel's time for the last input since the previous step.
    pub(super) fn last_arrival(&self) -> Option<std::time::Instant> {
        let state = self.state.borrow();
        state.arrived_at.filter(|_| state.traffic.bytes_received > 0)
    }

    /// Adds the bytes and the background retries since the previous step to the current one.
    pub(super) fn count_traffic(&self, trace: &Trace) {
        let traffic = std::mem::take(&mut self.state.borrow_mut().traffic);
        trace.sent(traffic.bytes_sent);
        trace.resent.update(|count| count + traffic.retries);
        if traffic.bytes_received > 0 {
            trace.received(traffic.bytes_received);
        }
    }

    pub(super) fn end_iteration(&mut self) {
        self.abandon_unconfirmed_messages();

        let Some(watch) = self.watch.as_ref().filter(|watch| !watch.has_reported()) else { return };
        watch.end_iteration(|| self.unreported_loss());
        if watch.has_reported() {
            // The loss is counted now, and must not also fail the next step.
            self.state.borrow_mut().pending_failure = None;
        }
    }

    /// Counts unconfirmed messages and an unnoticed loss of the connection. Call it when no step
    /// will use the connection again.
    pub(super) fn report_outstanding_results(&mut self) {
        self.abandon_unconfirmed_messages();
        if let Some(watch) = &self.watch {
            watch.finish(|| self.unreported_loss());
        }
    }

    /// Counts the messages of a failed step, once no retry can follow.
    fn abandon_unconfirmed_messages(&mut self) {
        let Some(UnconfirmedMessages { step, count, may_be_stored }) = self.unconfirmed.take()
        else {
            return;
        };
        let late = &self.state.borrow().senders.late;
        if may_be_stored {
            self.stamper.expect_deliveries(&late.deliveries);
        }

        let revoked_credits = self.stamper.settle(false);
        let lost = (revoked_credits > 0).then(|| (Metric::Lost.spec(), revoked_credits.into()));
        let unknown = (Metric::Unknown.spec(), if may_be_stored { count } else { 0.0 });
        let values = lost.into_iter().chain([unknown]).collect();
        late.push(LateResult { step, failure: None, values });
    }

    /// Returns a connection failure that no step has reported yet. A refusal is not such a failure
    /// while the connection stays open.
    fn unreported_loss(&self) -> Option<Failure> {
        let state = self.state.borrow();
        let failure = state.pending_failure.clone();
        failure.filter(|failure| state.has_ended || failure.outcome != Outcome::Rejected)
    }
}
