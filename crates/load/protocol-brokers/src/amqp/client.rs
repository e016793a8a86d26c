//! An AMQP connection with one channel.
//!
//! The topic of a subscription is one of three things:
//!
//! - Without `exchange`, it is a queue, whose consumers share the messages.
//! - With `exchange`, it is a binding key, for which the VU gets its own temporary queue.
//! - [`DIRECT_REPLY`] is RabbitMQ's pseudo-queue for the replies to this connection. It is never
//!   declared or bound, and its messages are not acknowledged.

use amq_protocol::frame::AMQPFrame;
use amq_protocol::protocol::{basic, channel, connection, queue};
use hyperscale_net::Failure;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{Wire, protocol_violation};
use hyperscale_protocol::{Keys, PrepareError, Shared, Trace, VuContext};

use crate::amqp::frames::{self, basic_frame, channel_frame, connection_frame, queue_frame};
use crate::amqp::handshake;
use crate::amqp::options::{DIRECT_REPLY, Login, Options};
use crate::amqp::reader::Reader;
use crate::broker::client::Broker;
use crate::broker::delivery::{Delivery, EXPIRED_DELIVERY_TAG};
use crate::broker::link::{Link, Transport};
use crate::broker::stamp::Stamper;
use crate::broker::state::SharedState;
use crate::broker::step::{Message, Server, Step};

/// The reply code of a normal close.
const REPLY_SUCCESS: u16 = 200;

pub(crate) struct Amqp {
    link: Link,
    frame_payload_max: usize,
    /// Whether the broker confirms each published message.
    uses_confirms: bool,
    /// Spares a repeated step from declaring its queue for every message.
    last_declared_queue: Option<String>,
}

impl Broker for Amqp {
    const SPEC: Spec = crate::amqp::spec::SPEC;
    const SCHEMES: &[Scheme] = &[("amqp", 5672, false), ("amqps", 5671, true)];
    type Login = Login;
    type Options = Options;

    fn read_keys(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Login, Options), PrepareError> {
        let options = Options::read(keys, url, step)?;
        Ok((Login { uses_confirms: keys.flag_or_true("confirm") }, options))
    }

    fn is_shared(topic: &str, options: &Options) -> bool {
        // Each consumer of a stream gets all its messages.
        let reads_stream = options.consumer_arguments.contains_key("x-stream-offset");
        options.exchange.is_empty() && topic != DIRECT_REPLY && !reads_stream
    }

    /// A binding's temporary queue ends with its connection, so it cannot redeliver. Direct replies
    /// are included so that they are dropped: a later step must not take one for its own.
    fn redelivers(topic: &str, options: &Options) -> bool {
        Self::is_shared(topic, options) || topic == DIRECT_REPLY
    }

    fn is_for_replies(topic: &str) -> bool {
        topic == DIRECT_REPLY
    }

    fn subscription_name(options: &Options) -> &str {
        &options.exchange
    }

    async fn open(
        shared: &Shared,
        server: &Server<Login>,
        state: &SharedState,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let uses_confirms = server.login.uses_confirms;
        // Passing the VU applies its bandwidth limit, and resumes its TLS sessions.
        let mut wire = Wire::open(shared, &server.url.origin, Some(vu), trace).await?;
        let tuning = handshake::log_in(&mut wire, &server.url, trace).await?;
        handshake::open_channel(&mut wire, uses_confirms, trace).await?;

        // `Link` starts a background task that sends heartbeats and passes all input to the reader.
        // `None` means that there is no WebSocket tunnel.
        let mut reader = Reader::new(uses_confirms);
        let transport = Transport::new(
            wire,
            None,
            shared,
            tuning.heartbeat,
            Box::new(move |input, state| reader.read(input, state)),
        );
        Ok(Self {
            link: Link::new(transport, state),
            frame_payload_max: tuning.frame_payload_max,
            uses_confirms,
            last_declared_queue: None,
        })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        self.declare_queue_if_needed(topic, options).await?;
        let queue = if options.exchange.is_empty() || topic == DIRECT_REPLY {
            topic.to_owned()
        } else {
            self.bind_temporary_queue(topic, options).await?
        };

        // A consumer of an unfiltered RabbitMQ stream gets every message, so gaps count as losses.
        let arguments = &options.consumer_arguments;
        self.link.state.borrow_mut().inboxes[inbox].reads_whole_stream =
            arguments.contains_key("x-stream-offset") && !arguments.contains_key("x-stream-filter");

        // This limits the unacknowledged messages that the broker sends to the next consumer.
        let qos = basic::Qos { prefetch_count: options.prefetch, global: false };
        self.request(basic_frame(basic::AMQPMethod::Qos(qos))).await?;

        let consume = basic::Consume {
            queue: queue.into(),
            // Each delivery repeats the tag, which tells the reader where to queue the message.
            // `inbox` is the index of the local queue from which steps take the messages.
            consumer_tag: inbox.to_string().into(),
            no_ack: topic == DIRECT_REPLY,
            arguments: options.consumer_arguments.clone(),
            ..Default::default()
        };
        self.request(basic_frame(basic::AMQPMethod::Consume(consume))).await
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        self.declare_queue_if_needed(&message.topic, options).await?;

        let envelope = options
            .envelope
            .as_ref()
            .ok_or_else(|| protocol_violation("the step has no message"))?;
        let stamp = stamper.next_stamp(message, options.exchange_hash);
        self.link.write(|out| {
            envelope.write(stamp.as_deref(), &message.payload, self.frame_payload_max, out)
        })?;

        if !self.uses_confirms {
            // A refusal can arrive after the step has ended, and must still count for it.
            let senders = &mut self.link.state.borrow_mut().senders;
            senders.record_publish(trace.step(), &options.exchange, message);
        }
        self.link.complete_publish(self.uses_confirms, trace).await
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        if delivery.offset == EXPIRED_DELIVERY_TAG
            || self.link.state.borrow().inboxes[inbox].topic == DIRECT_REPLY
        {
            return Ok(());
        }

        let ack = basic::Ack { delivery_tag: delivery.offset.cast_unsigned(), multiple: false };
        self.link.write(|out| frames::write(&basic_frame(basic::AMQPMethod::Ack(ack)), out))
    }

    async fn close(&mut self) -> Result<(), Failure> {
        // Closing the channel first makes the broker process all acknowledgments.
        let close = channel::Close { reply_code: REPLY_SUCCESS, ..Default::default() };
        self.request(channel_frame(channel::AMQPMethod::Close(close))).await?;

        let close = connection::Close { reply_code: REPLY_SUCCESS, ..Default::default() };
        self.request(connection_frame(connection::AMQPMethod::Close(close))).await
    }
}

impl Amqp {
    /// Sends a method, and waits for the broker's response.
    async fn request(&self, frame: AMQPFrame) -> Result<(), Failure> {
        self.link.write(|out| frames::write(&frame, out))?;
        self.link.complete_request(true).await.map(drop)
    }

    async fn declare_queue_if_needed(
        &mut self,
        name: &str,
        options: &Options,
    ) -> Result<(), Failure> {
        if !options.creates_queue
            || self.last_declared_queue.as_deref() == Some(name)
            || name.starts_with(DIRECT_REPLY)
        {
            return Ok(());
        }

        let declare = queue::Declare {
            queue: name.into(),
            durable: true,
            arguments: options.arguments.clone(),
            ..Default::default()
        };
        // This is rare, and would otherwise enlarge the future of every publish.
        Box::pin(self.request(queue_frame(queue::AMQPMethod::Declare(declare)))).await?;
        self.last_declared_queue = Some(name.to_owned());
        Ok(())
    }

    /// Declares a queue that ends with the connection, binds it to the step's exchange, and returns
    /// its name.
    async fn bind_temporary_queue(
        &self,
        binding_key: &str,
        options: &Options,
    ) -> Result<String, Failure> {
        let name = format!("hyperscale-{:x}", fastrand::u128(..));
        let declare =
            queue::Declare { queue: name.as_str().into(), exclusive: true, ..Default::default() };
        self.request(queue_frame(queue::AMQPMethod::Declare(declare))).await?;

        let bind = queue::Bind {
            queue: name.as_str().into(),
            exchange: options.exchange.as_str().into(),
            routing_key: binding_key.into(),
            arguments: options.arguments.clone(),
            ..Default::default()
        };
        self.request(queue_frame(queue::AMQPMethod::Bind(bind))).await?;
        Ok(name)
    }
}
