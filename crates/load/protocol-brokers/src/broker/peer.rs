//! A VU's state for one server. All but the client survives a reconnect, so that losses between
//! connections are detected.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::contract::{Effect, Late};
use hyperscale_protocol::wire::{closed, too_large};
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Shared, Trace, VuContext, Watch};
use serde_json::{Value, json};

use crate::broker::client::Broker;
use crate::broker::counter::Tally;
use crate::broker::ledger::Ledger;
use crate::broker::metrics::Metric;
use crate::broker::stamp::Stamper;
use crate::broker::state::{Delivery, Mailbox};
use crate::broker::step::{Message, Server, Step};

type SharedTally = Rc<RefCell<Tally>>;

/// What the VUs of a core share.
pub(crate) struct Core {
    shared: Shared,
    ledger: Arc<Ledger>,
    /// Those of subscriptions whose consumers divide the messages.
    tallies: RefCell<BTreeMap<String, SharedTally>>,
}

impl Core {
    pub(super) fn new(shared: &Shared) -> Self {
        Self { shared: shared.clone(), ledger: Ledger::of(shared.run), tallies: RefCell::default() }
    }
}

pub(crate) struct Prepared<B: Broker> {
    pub(super) server: Server<B::Login>,
    pub(super) step: Step,
    pub(super) options: B::Options,
}

/// The messages of the last call, while a retry may still get them confirmed.
struct Unconfirmed {
    step: StepIndex,
    count: f64,
    may_be_stored: bool,
}

/// Notes the effect of a try, however that ends.
struct Trying<'a>(&'a mut Unconfirmed, &'a Trace);

impl Drop for Trying<'_> {
    fn drop(&mut self) {
        self.0.may_be_stored |= self.1.effect.get() == Some(Effect::Unknown);
    }
}

/// The messages that a step has received.
#[derive(Default)]
struct Batch {
    count: u32,
    /// Only if they are read.
    all: Vec<Delivery>,
    bytes: usize,
}

pub(super) struct Peer<B: Broker> {
    pub(super) server: Server<B::Login>,
    client: Option<B>,
    pub(super) mail: Mailbox,
    stamper: Stamper,
    unconfirmed: Option<Unconfirmed>,
    /// One per inbox, with the step that has subscribed.
    subscriptions: Vec<(SharedTally, Rc<Prepared<B>>)>,
    /// Whether the connection has all subscriptions of the last one.
    is_restored: bool,
    /// A step has ended without its reply, which the next one must not take for its own.
    lacks_reply: bool,
    /// Watches the client's connection.
    watch: Option<Watch>,
}

impl<B: Broker> Drop for Peer<B> {
    fn drop(&mut self) {
        self.give_up();
    }
}

impl<B: Broker> Peer<B> {
    pub(super) fn new(server: &Server<B::Login>, core: &Core) -> Self {
        let mail = Mailbox::default();
        mail.borrow_mut().senders.late = core.shared.late.clone();
        mail.borrow_mut().run = core.shared.run;
        Self {
            server: server.clone(),
            client: None,
            mail,
            stamper: Stamper::new(&core.ledger),
            unconfirmed: None,
            subscriptions: Vec::new(),
            is_restored: true,
            lacks_reply: false,
            watch: None,
        }
    }

    /// A connection failure that no step has reported yet.
    fn abnormal_end(&self) -> Option<Failure> {
        let mail = self.mail.borrow();
        mail.pending_failure.clone().filter(|it| mail.has_ended || it.outcome != Outcome::Rejected)
    }

    /// Call when no step will use the connection again.
    pub(super) fn give_up(&mut self) {
        self.give_up_messages();
        self.watch.iter().for_each(|watch| watch.finish(|| self.abnormal_end()));
    }

    /// Call when no retry of the last call can follow.
    fn give_up_messages(&mut self) {
        let Some(Unconfirmed { step, count, may_be_stored }) = self.unconfirmed.take() else {
            return;
        };
        if may_be_stored {
            self.stamper.expect_deliveries(&self.mail.borrow().senders.late.deliveries);
        }
        let credited = self.stamper.settle(false);
        let lost = (credited > 0).then(|| (Metric::Lost.spec(), credited.into()));
        let unknown = (Metric::Unknown.spec(), if may_be_stored { count } else { 0.0 });
        let values = lost.into_iter().chain([unknown]).collect();
        self.mail.borrow().senders.late.push(Late { step, failure: None, values });
    }

    pub(super) fn end_iteration(&mut self) {
        self.give_up_messages();
        let Some(watch) = self.watch.as_ref().filter(|watch| !watch.has_reported()) else { return };
        watch.end_iteration(|| self.abnormal_end());
        if watch.has_reported() {
            self.mail.borrow_mut().pending_failure = None;
        }
    }

    async fn connect(
        &mut self,
        shared: &Shared,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        if self.mail.borrow().has_ended {
            (self.client, self.watch, self.is_restored) = (None, None, false);
            // Each lost connection fails one step, even if it was lost between steps.
            if let Some(failure) = self.mail.borrow_mut().reset() {
                return Err(failure);
            }
        }
        if self.client.is_none() {
            let start = clock::now();
            self.client =
                Some(Box::pin(B::open(shared, &self.server, &self.mail, vu, trace)).await?);
            trace.logged_in(start);
            self.watch = Some(trace.watch());
        }
        if !self.is_restored {
            for inbox in 0..self.subscriptions.len() {
                if self.mail.borrow().inboxes[inbox].is_wanted {
                    self.activate(inbox).await?;
                }
            }
            self.is_restored = true;
        }
        Ok(())
    }

    /// Subscribes the connection, unless it is.
    async fn activate(&mut self, inbox: usize) -> Result<(), Failure> {
        let Prepared { step, options, .. } = &*self.subscriptions[inbox].1;
        let Some(topic) =
            step.subscribe.as_ref().filter(|_| !self.mail.borrow().inboxes[inbox].is_active)
        else {
            return Ok(());
        };
        let subscribed =
            Box::pin(self.client.as_mut().ok_or_else(closed)?.subscribe(topic, inbox, options))
                .await;
        let inbox = &mut self.mail.borrow_mut().inboxes[inbox];
        match &subscribed {
            Ok(()) => (inbox.is_active, inbox.is_wanted) = (true, true),
            // From now on, only its own step asks for it.
            Err(failure) => inbox.is_wanted &= failure.outcome != Outcome::Rejected,
        }
        subscribed
    }

    fn inbox(
        &mut self,
        topic: &str,
        call: &Rc<Prepared<B>>,
        core: &Core,
    ) -> Result<usize, Failure> {
        let (mail, group) = (&mut *self.mail.borrow_mut(), B::group(&call.options));
        if let Some(known) = mail.find(topic, group) {
            if !mail.inboxes[known].is_active {
                self.subscriptions[known].1 = Rc::clone(call);
            }
            return Ok(known);
        }
        let is_shared = B::is_shared(topic, &call.options);
        let inbox = mail.add_inbox(topic, group, is_shared, B::redelivers(topic, &call.options))?;
        let new = |name| Rc::new(RefCell::new(Tally::new(&core.ledger, name)));
        let tally = match is_shared.then(|| format!("{topic}\n{group}")) {
            Some(name) => Rc::clone(
                core.tallies.borrow_mut().entry(name.clone()).or_insert_with(|| new(Some(name))),
            ),
            None => new(None),
        };
        self.subscriptions.push((tally, Rc::clone(call)));
        Ok(inbox)
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &B::Options,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let (client, trace) = (self.client.as_mut().ok_or_else(closed)?, answer.trace);
        let count = f64::from(B::batch(options));
        self.stamper.rewind();
        let first_try = Unconfirmed { step: trace.step(), count, may_be_stored: false };
        let trying = Trying(self.unconfirmed.get_or_insert(first_try), trace);
        let reply = client.publish(message, options, &mut self.stamper, trace).await?;
        // JetStream accepts a message whose ID it knows, without storing it again.
        let is_stored = trace.effect.get() != Some(Effect::Refused) || trying.0.may_be_stored;
        drop(trying);
        trace.effect.set(Some(Effect::Done));
        self.unconfirmed = None;
        if is_stored {
            self.stamper.expect_deliveries(&self.mail.borrow().senders.late.deliveries);
        }
        let (credited, count) =
            (f64::from(self.stamper.settle(is_stored)), if is_stored { count } else { 0.0 });
        // They count as lost until they are received.
        let lost = message
            .receivers
            .map(|each| (Metric::Lost as usize, count * f64::from(each) + credited));
        answer.values.extend(
            lost.into_iter()
                .chain([(Metric::Sent as usize, count), (Metric::Unknown as usize, 0.0)]),
        );
        reply.iter().for_each(|reply| answer.keep_message(&reply.head(), &reply.payload));
        Ok(())
    }

    /// Counts and acknowledges a message that has left its inbox.
    pub(super) fn count(
        &mut self,
        inbox: usize,
        delivery: &Delivery,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        answer.values.push((Metric::Received as usize, 1.0));
        self.subscriptions[inbox].0.borrow_mut().count(delivery, &mut answer.values);
        let acknowledged =
            self.client.as_mut().map_or(Ok(()), |client| client.acknowledge(inbox, delivery));
        // The reader sends the acknowledgments of a batch together.
        let mail = &mut *self.mail.borrow_mut();
        if !mail.out.is_empty() {
            mail.wake_readers();
        }
        acknowledged
    }

    fn add(
        &mut self,
        batch: &mut Batch,
        inbox: usize,
        delivery: Delivery,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        batch.count += 1;
        self.count(inbox, &delivery, answer)?;
        if answer.looks() {
            batch.bytes += delivery.bytes();
            batch.all.push(delivery);
        }
        if batch.bytes > KEPT_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    /// Receives what an ended connection has left, even if the broker is down.
    fn receive_left(
        &mut self,
        batch: &mut Batch,
        call: &Prepared<B>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let inbox = {
            let mail = self.mail.borrow();
            let topic =
                call.step.subscribe.as_ref().filter(|_| self.client.is_none() || mail.has_ended);
            let inbox = topic.and_then(|topic| mail.find(topic, B::group(&call.options)));
            inbox.filter(|at| !mail.inboxes[*at].is_redelivered && call.step.publish.is_none())
        };
        while let Some(inbox) = inbox.filter(|_| batch.count < call.step.receive) {
            let Some(delivery) = self.mail.borrow_mut().pop(inbox) else { break };
            self.add(batch, inbox, delivery, answer)?;
        }
        Ok(())
    }

    async fn receive(
        &mut self,
        batch: &mut Batch,
        inbox: usize,
        step: &Step,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let end = step.wait.map(|wait| clock::now() + wait);
        while batch.count < step.receive {
            let next = poll_fn(|cx| self.mail.borrow_mut().poll_next(inbox, cx));
            let delivery = match end {
                None => next.await?,
                Some(end) => match tokio::time::timeout_at(end.into(), next).await {
                    Ok(delivery) => delivery?,
                    Err(_waited) => break,
                },
            };
            self.add(batch, inbox, delivery, answer)?;
        }
        Ok(())
    }

    /// Does what a step asks for, except for closing.
    pub(super) async fn take(
        &mut self,
        call: &Rc<Prepared<B>>,
        (core, vu): (&Core, VuContext<'_>),
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        if !answer.trace.is_retry.get() {
            self.give_up_messages();
        }
        let (step, batch) = (&call.step, &mut Batch::default());
        self.receive_left(batch, call, answer)?;
        let mut may_repeat = true;
        while batch.count == 0 || batch.count < step.receive {
            let Err(failure) = self.try_step(batch, call, (core, vu), answer).await else { break };
            // The connection has ended for the message of an earlier step.
            let is_innocent = failure.outcome == Outcome::Reset
                && self.mail.borrow().is_excused
                && answer.trace.effect.get() == Some(Effect::Refused);
            if !is_innocent || !std::mem::take(&mut may_repeat) {
                return Err(failure);
            }
            answer.trace.count_resend_after(failure.outcome, None);
        }
        let list = |each: fn(&Delivery) -> Value| {
            batch.all.iter().map(each).collect::<Value>().to_string()
        };
        match &batch.all[..] {
            _ if step.subscribe.is_none() => {}
            _ if step.is_detailed => answer.keep_message("", list(detailed).as_bytes()),
            [one] if step.receive == 1 => answer.keep_message(&one.head(), &one.payload),
            _ if step.receive > 1 => answer.keep_message("", list(as_value).as_bytes()),
            _ => {}
        }
        Ok(())
    }

    async fn try_step(
        &mut self,
        batch: &mut Batch,
        call: &Rc<Prepared<B>>,
        (core, vu): (&Core, VuContext<'_>),
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let Prepared { step, options, .. } = &**call;
        if std::mem::take(&mut self.lacks_reply) {
            self.mail.borrow_mut().has_ended = true;
        }
        self.connect(&core.shared, vu, answer.trace).await?;
        let client = self.client.as_mut().ok_or_else(closed)?;
        if B::manages(options)
            && let Some(body) = Box::pin(client.manage(options, answer.trace)).await?
        {
            answer.keep_message("", body.to_string().as_bytes());
        }
        let inbox =
            step.subscribe.as_ref().map(|topic| self.inbox(topic, call, core)).transpose()?;
        if let Some(inbox) = inbox {
            self.activate(inbox).await?;
        }
        if let Some(message) = &step.publish {
            self.publish(message, options, answer).await?;
            self.lacks_reply = step.subscribe.as_deref().is_some_and(B::is_for_replies);
        }
        if let Some(inbox) = inbox {
            if step.receive > 0 {
                answer.trace.is_one_way.set(false);
            }
            self.receive(batch, inbox, step, answer).await?;
        }
        self.lacks_reply &= batch.count < step.receive;
        Ok(())
    }

    pub(super) async fn close(&mut self) -> Result<(), Failure> {
        let lost = self.watch.take().and_then(|watch| watch.hand_to_step(|| self.abnormal_end()));
        let closed = match self.client.take().filter(|_| !self.mail.borrow().has_ended) {
            Some(mut client) => Box::pin(client.close()).await,
            None => Ok(()),
        };
        lost.map_or(
            closed.or_else(|why| if self.mail.borrow().is_excused { Ok(()) } else { Err(why) }),
            Err,
        )
    }

    /// Counts the bytes since the last step.
    pub(super) fn count_traffic(&self, trace: &Trace) {
        let [sent, received] = std::mem::take(&mut self.mail.borrow_mut().traffic);
        trace.sent(sent);
        if received > 0 {
            trace.received(received);
        }
    }
}

/// A payload as JSON if it is that, else as text.
fn as_value(delivery: &Delivery) -> Value {
    serde_json::from_slice(&delivery.payload)
        .unwrap_or_else(|_| String::from_utf8_lossy(&delivery.payload).into())
}

/// All fields of a message, for scripts.
fn detailed(delivery: &Delivery) -> Value {
    let Delivery { topic, key, payload, headers, partition, offset, end_offset, time_ms, .. } =
        delivery;
    let headers: Vec<_> =
        headers.iter().map(|(name, value)| (name, STANDARD.encode(value))).collect();
    json!({
        "topic": topic, "key": key.as_ref().map(|key| STANDARD.encode(key)), "value": STANDARD.encode(payload),
        "headers": headers, "partition": partition, "offset": offset, "highWaterMark": end_offset, "time": time_ms,
    })
}
