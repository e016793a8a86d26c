//! An AMQP connection with one channel.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use amq_protocol::frame::{AMQPFrame, ProtocolVersion};
use amq_protocol::protocol::{AMQPClass, basic, channel, confirm, connection, queue};
use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::BytesMut;
use hyperscale_net::Failure;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{Wire, broken};
use hyperscale_protocol::{Keys, Shared, Trace, VuContext};

use crate::amqp::envelope::Envelope;
use crate::amqp::frames;
use crate::amqp::frames::{CHANNEL, FRAME_BYTES, Reader, of_basic};
use crate::broker::client::Broker;
use crate::broker::link::Link;
use crate::broker::stamp::Stamper;
use crate::broker::state::{Delivery, Mailbox};
use crate::broker::step::{Message, Server, Step};

const FRAME_BYTES_MAX: u32 = 128 << 10;
const NAME_BYTES_MAX: usize = 255;
/// The queue of RabbitMQ's direct reply-to, and the beginning of the routing keys that reach it.
const DIRECT_REPLY: &str = "amq.rabbitmq.reply-to";
const HEARTBEAT: &[u8] = &[8, 0, 0, 0, 0, 0, 0, 0xce];

pub(crate) struct Amqp {
    link: Link,
    /// Maximum payload of a frame.
    bytes_max: usize,
    is_confirmed: bool,
    /// The queue that it declared last.
    created: Option<String>,
}

pub(crate) struct Options {
    exchange: String,
    creates: bool,
    /// Present if the step publishes.
    envelope: Option<Envelope>,
    /// A hash of the exchange: the same key at two of them makes two streams.
    lane: u64,
    prefetch: u16,
    /// Of the queue that it creates, or of its binding.
    arguments: FieldTable,
    consumer_arguments: FieldTable,
}

const fn of_queue(method: queue::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(CHANNEL, AMQPClass::Queue(method))
}

const fn of_connection(method: connection::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(0, AMQPClass::Connection(method))
}

/// Sends frames of the handshake, and reads the next method.
async fn exchange(
    wire: &mut Wire,
    frames: &[AMQPFrame],
    trace: &Trace,
) -> Result<AMQPClass, Failure> {
    let mut out = BytesMut::new();
    frames.iter().try_for_each(|frame| frames::write(frame, &mut out))?;
    wire.send(&out, trace).await?;
    loop {
        match frames::next(&mut wire.input)? {
            Some(AMQPFrame::Method(_, method)) => {
                return frames::closing(&method).map_or(Ok(method), Err);
            }
            Some(_) => {}
            None => wire.fill(trace).await?,
        }
    }
}

impl Amqp {
    async fn request(&self, frame: AMQPFrame) -> Result<(), Failure> {
        self.link.write(|out| frames::write(&frame, out))?;
        self.link.settle(true).await.map(drop)
    }

    async fn create(&mut self, name: &str, options: &Options) -> Result<(), Failure> {
        if options.creates
            && self.created.as_deref() != Some(name)
            && !name.starts_with(DIRECT_REPLY)
        {
            let arguments = options.arguments.clone();
            let declare = queue::Declare {
                queue: name.into(),
                durable: true,
                arguments,
                ..Default::default()
            };
            Box::pin(self.request(of_queue(queue::AMQPMethod::Declare(declare)))).await?;
            self.created = Some(name.to_owned());
        }
        Ok(())
    }
}

impl Broker for Amqp {
    const SPEC: Spec = crate::amqp::spec::SPEC;
    const SCHEMES: &[Scheme] = &[("amqp", 5672, false), ("amqps", 5671, true)];
    /// Whether the broker confirms messages.
    type Login = bool;
    type Options = Options;

    fn read(keys: &Keys<'_>, url: &ServerUrl, step: &mut Step) -> Result<(bool, Options), String> {
        let (exchange, creates) =
            (keys.text("exchange").unwrap_or_default(), keys.is_set("create"));
        let of_message = step
            .publish
            .iter()
            .flat_map(|it| it.headers.iter().map(|(name, _)| name).chain([&it.topic]));
        if of_message
            .chain(&step.subscribe)
            .chain([&exchange, &url.path])
            .any(|name| name.len() > NAME_BYTES_MAX)
        {
            return Err(format!("names and routing keys can have up to {NAME_BYTES_MAX} bytes"));
        }
        if creates && !exchange.is_empty() {
            return Err(
                "`create` declares a queue, and cannot be combined with `exchange`".to_owned()
            );
        }
        let binds = !exchange.is_empty() && step.subscribe.is_some();
        if keys.0.get("arguments").is_some() && !creates && !binds {
            return Err("`arguments` needs `create`, or `subscribe` with `exchange`".to_owned());
        }
        let mut properties = crate::amqp::properties::read(keys)?;
        if step.subscribe.as_deref() == Some(DIRECT_REPLY) && properties.reply_to().is_none() {
            properties = properties.with_reply_to(DIRECT_REPLY.into());
        }
        // RabbitMQ returns a mandatory direct reply even if it has delivered it.
        let is_reply = step.publish.as_ref().is_some_and(|it| it.topic.starts_with(DIRECT_REPLY));
        let target = (exchange.as_str(), keys.is_on("mandatory") && !is_reply);
        let envelope =
            step.publish.as_ref().map(|message| Envelope::new(message, target, &properties));
        let options = Options {
            envelope: envelope.transpose().map_err(|failure| failure.message)?,
            lane: BuildHasherDefault::<DefaultHasher>::new().hash_one(&exchange),
            exchange,
            creates,
            arguments: crate::amqp::arguments::read(keys, "arguments")?,
            consumer_arguments: crate::amqp::arguments::read(keys, "consumer_arguments")?,
            prefetch: keys.number("prefetch")?.unwrap_or(20),
        };
        Ok((keys.is_on("confirm"), options))
    }

    fn is_shared(topic: &str, options: &Options) -> bool {
        // Each consumer of a stream gets all its messages.
        let reads_stream = options.consumer_arguments.contains_key("x-stream-offset");
        options.exchange.is_empty() && topic != DIRECT_REPLY && !reads_stream
    }

    /// The temporary queue of a binding ends with its connection.
    fn redelivers(topic: &str, options: &Options) -> bool {
        Self::is_shared(topic, options) || topic == DIRECT_REPLY
    }

    fn is_for_replies(topic: &str) -> bool {
        topic == DIRECT_REPLY
    }

    fn group(options: &Options) -> &str {
        &options.exchange
    }

    async fn open(
        shared: &Shared,
        Server { url, login, .. }: &Server<bool>,
        mail: &Mailbox,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        use connection::AMQPMethod as Connection;
        let mut wire = Wire::open(shared, &url.origin, Some(vu), trace).await?;
        exchange(&mut wire, &[AMQPFrame::ProtocolHeader(ProtocolVersion::amqp_0_9_1())], trace)
            .await?;
        let (mut can, mut client_properties) = (FieldTable::default(), FieldTable::default());
        for name in ["authentication_failure_close", "basic.nack", "consumer_cancel_notify"] {
            can.insert(name.into(), true.into());
        }
        client_properties.insert("capabilities".into(), can.into());
        client_properties.insert("product".into(), AMQPValue::LongString("hyperscale".into()));
        let [user, password] =
            [&url.user, &url.password].map(|it| it.as_deref().unwrap_or("guest"));
        let response = format!("\0{user}\0{password}").into();
        let start = connection::StartOk {
            client_properties,
            mechanism: "PLAIN".into(),
            response,
            locale: "en_US".into(),
        };
        let AMQPClass::Connection(Connection::Tune(tune)) =
            exchange(&mut wire, &[of_connection(Connection::StartOk(start))], trace).await?
        else {
            return Err(broken("the broker asks for a login other than by password"));
        };
        let frame_max = if tune.frame_max == 0 {
            FRAME_BYTES_MAX
        } else {
            tune.frame_max.clamp(4_096, FRAME_BYTES_MAX)
        };
        let tuned =
            connection::TuneOk { channel_max: CHANNEL, frame_max, heartbeat: tune.heartbeat };
        let open = connection::Open {
            virtual_host: if url.path.is_empty() { "/" } else { &url.path }.into(),
        };
        exchange(
            &mut wire,
            &[Connection::TuneOk(tuned), Connection::Open(open)].map(of_connection),
            trace,
        )
        .await?;
        let open = AMQPClass::Channel(channel::AMQPMethod::Open(channel::Open {}));
        let select = login
            .then(|| AMQPClass::Confirm(confirm::AMQPMethod::Select(confirm::Select::default())));
        for method in [open].into_iter().chain(select) {
            exchange(&mut wire, &[AMQPFrame::Method(CHANNEL, method)], trace).await?;
        }
        let heartbeat = (tune.heartbeat > 0)
            .then(|| (Duration::from_secs(tune.heartbeat.into()) / 2, HEARTBEAT));
        let mut reader = Reader::new(*login);
        let link = Link::new((wire, None), (shared, mail), heartbeat, move |input, mail| {
            reader.read(input, mail)
        });
        Ok(Self {
            link,
            bytes_max: frame_max as usize - FRAME_BYTES,
            is_confirmed: *login,
            created: None,
        })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        let mut name = topic.to_owned();
        self.create(topic, options).await?;
        if !options.exchange.is_empty() && topic != DIRECT_REPLY {
            name = format!("hyperscale-{:x}", fastrand::u128(..));
            let declare = queue::Declare {
                queue: name.as_str().into(),
                exclusive: true,
                ..Default::default()
            };
            self.request(of_queue(queue::AMQPMethod::Declare(declare))).await?;
            let (queue, exchange) = (name.as_str().into(), options.exchange.as_str().into());
            let bind = queue::Bind {
                queue,
                exchange,
                routing_key: topic.into(),
                arguments: options.arguments.clone(),
                ..Default::default()
            };
            self.request(of_queue(queue::AMQPMethod::Bind(bind))).await?;
        }
        self.request(of_basic(basic::AMQPMethod::Qos(basic::Qos {
            prefetch_count: options.prefetch,
            global: false,
        })))
        .await?;
        let consume = basic::Consume {
            queue: name.into(),
            consumer_tag: inbox.to_string().into(),
            no_ack: topic == DIRECT_REPLY,
            arguments: options.consumer_arguments.clone(),
            ..Default::default()
        };
        self.request(of_basic(basic::AMQPMethod::Consume(consume))).await
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        self.create(&message.topic, options).await?;
        let envelope =
            options.envelope.as_ref().ok_or_else(|| broken("the step has no message"))?;
        let stamp = stamper.next(message, options.lane);
        self.link.write(|out| {
            envelope.write(stamp.as_deref(), (&message.payload, self.bytes_max), out)
        })?;
        if !self.is_confirmed {
            self.link.mail.borrow_mut().senders.note(trace.step(), &options.exchange, message);
        }
        self.link.settle_message(self.is_confirmed, trace).await
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        if delivery.offset == 0 || self.link.mail.borrow().inboxes[inbox].topic == DIRECT_REPLY {
            return Ok(());
        }
        let ack = basic::Ack { delivery_tag: delivery.offset.cast_unsigned(), multiple: false };
        self.link.write(|out| frames::write(&of_basic(basic::AMQPMethod::Ack(ack)), out))
    }

    async fn close(&mut self) -> Result<(), Failure> {
        // Closing the channel first makes the broker process all acknowledgments.
        let close = channel::Close { reply_code: 200, ..Default::default() };
        self.request(AMQPFrame::Method(
            CHANNEL,
            AMQPClass::Channel(channel::AMQPMethod::Close(close)),
        ))
        .await?;
        self.request(of_connection(connection::AMQPMethod::Close(connection::Close {
            reply_code: 200,
            ..Default::default()
        })))
        .await
    }
}
