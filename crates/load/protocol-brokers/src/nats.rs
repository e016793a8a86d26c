//! NATS, with its persistence layer JetStream.
//!
//! Core NATS confirms nothing. However, the server handles operations in order, so the response to
//! a ping proves that it has processed everything before that ping. JetStream is controlled by
//! requests, which are messages with a subject for their reply.

mod error;
mod jetstream;
mod login;
mod options;
mod pulls;
mod reader;
mod spec;

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{protocol_violation, refused};
use hyperscale_protocol::{BackgroundTask, Keys, PrepareError, Shared, Trace, VuContext};
use watermelon_proto::headers::HeaderMap;
use watermelon_proto::proto::{ClientOp, FramedEncoder};
use watermelon_proto::{MessageBase, Subject};

use crate::broker::client::Broker;
use crate::broker::delivery::Delivery;
use crate::broker::link::{Link, Transport};
use crate::broker::servers::read_addresses;
use crate::broker::stamp::{STAMP_HEADER, Stamper};
use crate::broker::state::SharedState;
use crate::broker::step::{Message, Server, Step};
use crate::nats::jetstream::{ConsumerOptions, Reply};
use crate::nats::login::LoggedIn;
use crate::nats::options::{Confirmation, Options, parse_header};
use crate::nats::pulls::Pulls;
use crate::nats::reader::{Awaited, InFlight, REPLY_SUBSCRIPTION_ID, subscription_id};

pub(crate) struct Nats {
    link: Link,
    encoder: FramedEncoder,
    payload_bytes_max: u64,
    /// The prefix of reply subjects, set at the first request.
    reply_prefix: Option<String>,
    /// The number of the last request, with which its reply subject ends.
    last_request: u64,
    /// Tells the task that reads the connection which responses to expect.
    in_flight: Rc<InFlight>,
    consumers: Vec<PullConsumer>,
}

/// A JetStream subscription. The server sends only as many messages as the client has pulled.
struct PullConsumer {
    /// The index of the local queue in which its messages wait for a step.
    inbox: usize,
    /// `STREAM.NAME`.
    full_name: String,
    /// Whether it belongs to this VU alone, and not to a group.
    is_temporary: bool,
    pulls: Rc<Pulls>,
    /// The number of messages to pull ahead of the steps, or `None` if it pulls only once.
    prefetch: Option<u32>,
    /// The task that replaces expired pulls.
    renewal: Option<BackgroundTask>,
}

impl Broker for Nats {
    const SPEC: Spec = spec::SPEC;
    const SCHEMES: &[Scheme] = &[("nats", 4222, false), ("tls", 4222, true)];
    /// The servers in addition to the one in the URL.
    type Login = Vec<Origin>;
    type Options = Options;

    fn read_keys(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Self::Login, Options), PrepareError> {
        Ok((read_addresses(keys, "servers", url)?, Options::read(keys, step)?))
    }

    fn other_servers(login: &Self::Login) -> &[Origin] {
        login
    }

    fn is_shared(_topic: &str, options: &Options) -> bool {
        options.group.is_some()
    }

    fn subscription_name(options: &Options) -> &str {
        &options.subscription_name
    }

    async fn open(
        shared: &Shared,
        server: &Server<Self::Login>,
        state: &SharedState,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let pool = Rc::clone(&state.borrow().servers);
        let LoggedIn { wire, node, payload_bytes_max } =
            Box::pin(login::connect(shared, &server.url, &pool, vu, trace)).await?;

        // The first `None` means no WebSocket tunnel, and the second no heartbeat, because the
        // server sends the pings. `Link` runs the reader in a background task.
        let in_flight = Rc::new(InFlight { node: Some(node), ..InFlight::default() });
        let for_reader = Rc::clone(&in_flight);
        let transport = Transport::new(
            wire,
            None,
            shared,
            None,
            Box::new(move |input, state| reader::read(&for_reader, input, state)),
        );

        Ok(Self {
            link: Link::new(transport, state),
            encoder: FramedEncoder::new(),
            payload_bytes_max,
            reply_prefix: None,
            last_request: 0,
            in_flight,
            consumers: Vec::new(),
        })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        if let Some(consumer) = &options.consumer {
            return self.start_consumer(topic, inbox, options.group.as_deref(), consumer).await;
        }

        let subscribe = ClientOp::Subscribe {
            id: subscription_id(inbox),
            subject: topic.parse().map_err(protocol_violation)?,
            queue_group: options.group.clone(),
        };
        self.send_and_confirm(Some(&subscribe)).await
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        if message.payload.len() as u64 > self.payload_bytes_max {
            return Err(refused(format!(
                "the server takes messages of up to {} bytes",
                self.payload_bytes_max
            )));
        }

        // The step waits for a reply from a service or from JetStream, for a pong, or for nothing.
        let reply_subject = match options.confirmation {
            Confirmation::Reply => Some(self.next_reply_subject().await?),
            Confirmation::Pong | Confirmation::None => None,
        };
        let operation = stamped_message(message, reply_subject, stamper)?;
        match options.confirmation {
            Confirmation::Reply => {
                self.write_request(Some(&operation), Awaited::Reply(self.last_request))?
            }
            Confirmation::Pong => self.write_request(Some(&operation), Awaited::Pong)?,
            Confirmation::None => {
                self.write(&operation)?;
                // An error can arrive after the step has ended, and must still count for it.
                self.in_flight.has_unconfirmed_messages.set(true);
                // The empty string is the exchange, which only AMQP has.
                self.link.state.borrow_mut().senders.record_publish(trace.step(), "", message);
            }
        }

        let needs_response = options.confirmation != Confirmation::None;
        // This sends the buffered bytes, and records in `trace` whether the server has the message.
        let reply = self.link.complete_publish(needs_response, trace).await?;
        if let Some(reply) = &reply {
            check_publish_reply(reply, trace)?;
        }
        Ok(reply)
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        // Only JetStream has acknowledgments.
        let Some(subject) = &delivery.ack_subject else { return Ok(()) };
        let Some(consumer) = self.consumers.iter().find(|consumer| consumer.inbox == inbox) else {
            return Ok(());
        };

        let pull = consumer.count_message();
        self.write(&control_message(subject, None, "")?)?;
        if let Some(pull) = &pull {
            self.write(pull)?;
        }
        Ok(())
    }

    async fn prepare_move(&mut self) -> Result<(), Failure> {
        self.send_and_confirm(None).await
    }

    async fn close(&mut self) -> Result<(), Failure> {
        for consumer in std::mem::take(&mut self.consumers) {
            drop(consumer.renewal);
            let id = subscription_id(consumer.inbox);
            self.send_and_confirm(Some(&ClientOp::Unsubscribe { id, max_messages: None })).await?;

            if consumer.is_temporary {
                let delete = format!("DELETE.{}", consumer.full_name);
                self.call_consumer_api(&delete, String::new()).await?.check()?;
            } else {
                self.return_unread_messages(consumer.inbox)?;
            }
        }

        self.send_and_confirm(None).await
    }
}

impl Nats {
    fn write(&mut self, operation: &ClientOp) -> Result<(), Failure> {
        let bytes = self.encoder.encode(operation);
        self.link.write(|out| {
            out.extend_from_slice(&bytes);
            Ok(())
        })
    }

    /// Writes an operation whose response a step will wait for. If that response is a pong, a ping
    /// follows the operation.
    fn write_request(
        &mut self,
        operation: Option<&ClientOp>,
        awaited: Awaited,
    ) -> Result<(), Failure> {
        // An extra ping serves as a fence: errors before its pong belong to earlier messages.
        if self.in_flight.has_unconfirmed_messages.take() {
            self.write(&ClientOp::Ping)?;
            self.in_flight.fences.update(|count| count + 1);
        }

        self.in_flight.awaited.set(awaited);
        if let Some(operation) = operation {
            self.write(operation)?;
        }
        if awaited == Awaited::Pong {
            self.write(&ClientOp::Ping)?;
        }
        Ok(())
    }

    /// Sends the operation, if any, and waits until the server has processed everything so far.
    async fn send_and_confirm(&mut self, operation: Option<&ClientOp>) -> Result<(), Failure> {
        self.write_request(operation, Awaited::Pong)?;
        self.link.complete_request(true).await.map(drop)
    }

    /// Numbers a new request, and returns its reply subject. The first call subscribes to replies.
    async fn next_reply_subject(&mut self) -> Result<Subject, Failure> {
        if self.reply_prefix.is_none() {
            let prefix = unique_subject();
            let subscribe = ClientOp::Subscribe {
                id: REPLY_SUBSCRIPTION_ID.into(),
                subject: format!("{prefix}.*").parse().map_err(protocol_violation)?,
                queue_group: None,
            };
            Box::pin(self.send_and_confirm(Some(&subscribe))).await?;
            self.reply_prefix = Some(prefix);
        }

        self.last_request += 1;
        let prefix = self.reply_prefix.as_deref().unwrap_or_default();
        format!("{prefix}.{}", self.last_request).parse().map_err(protocol_violation)
    }

    async fn call_consumer_api(&mut self, operation: &str, body: String) -> Result<Reply, Failure> {
        let reply_subject = self.next_reply_subject().await?;
        let request =
            control_message(&format!("$JS.API.CONSUMER.{operation}"), Some(reply_subject), body)?;
        self.write_request(Some(&request), Awaited::Reply(self.last_request))?;

        let reply = self.link.complete_request(true).await?.unwrap_or_default();
        Ok(Reply::parse(&reply.payload))
    }

    /// Finds or creates a JetStream consumer, subscribes to its messages, and queues the first
    /// pull.
    async fn start_consumer(
        &mut self,
        subject: &str,
        inbox: usize,
        group: Option<&str>,
        options: &ConsumerOptions,
    ) -> Result<(), Failure> {
        let is_temporary = group.is_none();
        let name = match group {
            Some(group) => group.to_owned(),
            // The ID outlasts the connection, so the VU resumes its consumer after a reconnect.
            None => format!("hyperscale-{:x}", self.link.state.borrow().inboxes[inbox].random_id),
        };
        let full_name = format!("{}.{name}", options.stream);

        let mut reply = self.call_consumer_api(&format!("INFO.{full_name}"), String::new()).await?;
        if reply.is_consumer_missing() {
            let body = options.creation_request(&name, subject, is_temporary).to_string();
            reply = self.call_consumer_api(&format!("DURABLE.CREATE.{full_name}"), body).await?;
        }
        reply.check()?;
        // A group's existing consumer may have been created for another subject, which is an error.
        reply.check_subject(subject)?;

        let deliver_to: Subject = unique_subject().parse().map_err(protocol_violation)?;
        let subscribe = ClientOp::Subscribe {
            id: subscription_id(inbox),
            subject: deliver_to.clone(),
            // The members of a group divide the messages by pulling from the same consumer.
            queue_group: None,
        };
        self.send_and_confirm(Some(&subscribe)).await?;

        // A step that closes the connection pulls once, and only as many messages as it receives.
        let prefetch = if options.pulls_once { None } else { Some(options.prefetch) };
        let expires = reply.is_from_cluster() && !options.pulls_once;
        let pulls = Rc::new(Pulls {
            subject: format!("$JS.API.CONSUMER.MSG.NEXT.{full_name}")
                .parse()
                .map_err(protocol_violation)?,
            deliver_to,
            consumed: Cell::new(0),
            expires_at: Cell::new(expires.then(clock::now)),
        });
        self.write(&pulls.request(options.prefetch))?;

        let state = Rc::clone(&self.link.state);
        state.borrow_mut().inboxes[inbox].failed_pulls = expires.then_some(0);
        let renewal = expires
            .then(|| BackgroundTask::new(Rc::clone(&pulls).renew(state, inbox, options.prefetch)));
        self.consumers.push(PullConsumer {
            inbox,
            full_name,
            is_temporary,
            pulls,
            prefetch,
            renewal,
        });

        // No request may follow that would flush the pull, so the background task has to send it.
        self.link.state.borrow_mut().wake_readers();
        Ok(())
    }

    /// Rejects the messages that no step has received, so that the rest of the group gets them at
    /// once.
    fn return_unread_messages(&mut self, inbox: usize) -> Result<(), Failure> {
        loop {
            let Some(delivery) = self.link.state.borrow_mut().pop(inbox) else { return Ok(()) };
            if let Some(subject) = &delivery.ack_subject {
                self.write(&control_message(subject, None, "-NAK")?)?;
            }
        }
    }
}

impl PullConsumer {
    /// Counts a consumed message. Once half of the prefetched messages are consumed, this returns
    /// the request that replaces them.
    fn count_message(&self) -> Option<ClientOp> {
        let consumed = self.pulls.consumed.get() + 1;
        self.pulls.consumed.set(consumed);
        (2 * consumed >= self.prefetch?).then(|| self.pulls.request(consumed))
    }
}

fn unique_subject() -> String {
    format!("_INBOX.{:x}", fastrand::u128(..))
}

/// Builds a step's message, with the header from which consumers measure latency and losses.
fn stamped_message(
    message: &Message,
    reply_subject: Option<Subject>,
    stamper: &mut Stamper,
) -> Result<ClientOp, Failure> {
    let stamp = stamper.next_stamp(message, 0).map(|stamp| parse_header(STAMP_HEADER, &stamp));
    let headers =
        message.headers.iter().map(|(name, value)| parse_header(name, value)).chain(stamp);

    Ok(ClientOp::Publish {
        message: MessageBase {
            subject: message.topic.parse().map_err(protocol_violation)?,
            reply_subject,
            headers: headers.collect::<Result<HeaderMap, _>>().map_err(protocol_violation)?,
            payload: message.payload.clone(),
        },
    })
}

/// Builds a request or an acknowledgment for JetStream.
fn control_message(
    subject: &str,
    reply_subject: Option<Subject>,
    payload: impl Into<Bytes>,
) -> Result<ClientOp, Failure> {
    Ok(ClientOp::Publish {
        message: MessageBase {
            subject: subject.parse().map_err(protocol_violation)?,
            reply_subject,
            headers: HeaderMap::new(),
            payload: payload.into(),
        },
    })
}

/// Fails if the reply is a JetStream error. A duplicate passes, but was not stored either.
fn check_publish_reply(reply: &Delivery, trace: &Trace) -> Result<(), Failure> {
    let reply = Reply::parse(&reply.payload);
    let result = reply.check();
    if result.is_err() || reply.is_duplicate() {
        trace.effect.set(Some(Effect::Refused));
    }
    result
}
