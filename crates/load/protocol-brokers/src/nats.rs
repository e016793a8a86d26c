//! NATS.

mod jetstream;
mod reader;

use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::{Failure, Origin, Verify};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, Duration, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::wire::{Wire, broken, foreign, refused};
use hyperscale_protocol::{Keys, Shared, Trace, VuContext};
use serde_json::{Value, json};
use watermelon_proto::headers::{HeaderMap, HeaderName, HeaderValue};
use watermelon_proto::proto::{ClientOp, FramedEncoder};
use watermelon_proto::{MessageBase, QueueGroup, Subject};

use crate::broker::client::Broker;
use crate::broker::link::Link;
use crate::broker::metrics::METRICS;
use crate::broker::stamp::{STAMP, Stamper};
use crate::broker::state::{Delivery, Mailbox};
use crate::broker::step::{Message, Server, Step, keys};
use crate::nats::jetstream::{CONSUMER_NOT_FOUND, Consuming, Reply};
use crate::nats::reader::{Awaited, REPLIES, Sent};

static SECTION: Section = Section {
    name: "nats",
    heading: "NATS",
    anchor: "nats",
    doc: "The `nats` step publishes and receives messages with core NATS or JetStream. For an \
          introduction, see [NATS](../../protocols/nats.md).\n\n\
          Core NATS does not confirm messages. Hyperscale therefore sends a ping after the \
          message, and publishing ends when the server answers the ping.\n\n\
          With `request: true`, publishing ends when a service replies, or when JetStream \
          confirms that it stored the message. A JetStream error, or a status of 400 or above, \
          fails the step.\n\n\
          With `stream`, the step receives through a JetStream pull consumer, and acknowledges \
          each message. `group` then names a durable consumer, which Hyperscale creates if \
          necessary. Without `group`, each VU has its own temporary consumer.",
    required: &["url"],
    keys: keys![
        "Connect to this server, written as `nats://USER:PASSWORD@HOST:4222` or \
         `nats://TOKEN@HOST`. The connection uses TLS if the server requires it, or if you \
         write `tls://`",
        "Publish to this subject",
        "Receive messages from this subject",
        key("group", Template, "", "Join this queue group, whose members share the messages"),
        key(
            "stream",
            Template,
            "",
            "Receive from this JetStream stream. `subscribe` then filters the stream's subjects"
        ),
        key(
            "from",
            Choice(&["latest", "earliest"]),
            "`latest`",
            "Start a new JetStream consumer at this position"
        ),
        key(
            "prefetch",
            Count,
            "`20`",
            "Let the stream send up to this number of messages before a step receives them"
        ),
        key(
            "ack_wait",
            Duration,
            "the server's setting",
            "Let JetStream redeliver a message that is unacknowledged after this time. This \
             applies only to new consumers"
        ),
        key("request", Bool, "`false`", "Wait for a reply, which checks and captures can read"),
        key(
            "confirm",
            Bool,
            "`true`",
            "Wait until the server has processed the message. With `false`, publishing ends as \
             soon as the message is written"
        ),
    ],
};

pub(crate) struct Nats {
    link: Link,
    encoder: FramedEncoder,
    payload_max: u64,
    /// The prefix of reply subjects, set at the first request.
    replies: Option<String>,
    /// The number of the last request.
    requests: u64,
    sent: Rc<Sent>,
    pulls: Vec<Pull>,
}

/// A subscription through a consumer of JetStream.
struct Pull {
    inbox: usize,
    /// `STREAM.NAME`.
    consumer: String,
    is_own: bool,
    /// The subject to which the server sends the messages.
    deliver_to: Subject,
    /// `None` if its first request is its only one.
    prefetch: Option<u32>,
    /// The messages that steps have received since the last request for more.
    taken: u32,
}

pub(crate) struct Options {
    group: Option<QueueGroup>,
    consuming: Option<Consuming>,
    /// Distinguishes the subscription from others to its subject.
    name: String,
    is_request: bool,
    is_confirmed: bool,
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let invalid = |error: &dyn std::fmt::Display| format!("invalid header `{name}`: {error}");
    Ok((name.parse().map_err(|it| invalid(&it))?, value.parse().map_err(|it| invalid(&it))?))
}

fn plain(
    subject: &str,
    reply_subject: Option<Subject>,
    payload: impl Into<Bytes>,
) -> Result<ClientOp, Failure> {
    let (subject, headers) = (subject.parse().map_err(broken)?, HeaderMap::new());
    Ok(ClientOp::Publish {
        message: MessageBase { subject, reply_subject, headers, payload: payload.into() },
    })
}

impl Pull {
    fn request(&self, count: u32) -> Result<ClientOp, Failure> {
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}", self.consumer);
        plain(&subject, Some(self.deliver_to.clone()), format!("{{\"batch\":{count}}}"))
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

    /// Writes an operation, if there is one, and what makes the server answer it. It answers a ping
    /// only after it has processed everything before that.
    fn ask(&mut self, operation: Option<&ClientOp>, awaited: Awaited) -> Result<(), Failure> {
        if self.sent.is_unconfirmed.take() {
            self.write(&ClientOp::Ping)?;
            self.sent.fences.update(|count| count + 1);
        }
        self.sent.awaited.set(awaited);
        let ping = (awaited == Awaited::Pong).then_some(&ClientOp::Ping);
        operation.into_iter().chain(ping).try_for_each(|operation| self.write(operation))
    }

    async fn confirm(&mut self, operation: Option<&ClientOp>) -> Result<(), Failure> {
        self.ask(operation, Awaited::Pong)?;
        self.link.settle(true).await.map(drop)
    }

    /// The subject for the reply to the next request.
    async fn reply_subject(&mut self) -> Result<Subject, Failure> {
        if self.replies.is_none() {
            let prefix = format!("_INBOX.{:x}", fastrand::u128(..));
            let subject = format!("{prefix}.*").parse().map_err(broken)?;
            Box::pin(self.confirm(Some(&ClientOp::Subscribe {
                id: REPLIES.into(),
                subject,
                queue_group: None,
            })))
            .await?;
            self.replies = Some(prefix);
        }
        self.requests += 1;
        format!("{}.{}", self.replies.as_deref().unwrap_or_default(), self.requests)
            .parse()
            .map_err(broken)
    }

    async fn call_consumers(&mut self, operation: &str, body: String) -> Result<Reply, Failure> {
        let request = plain(
            &format!("$JS.API.CONSUMER.{operation}"),
            Some(self.reply_subject().await?),
            body,
        )?;
        self.ask(Some(&request), Awaited::Reply(self.requests))?;
        Ok(Reply::read(&self.link.settle(true).await?.unwrap_or_default().payload))
    }

    async fn consume(
        &mut self,
        subject: &str,
        inbox: usize,
        group: Option<&str>,
        consuming: &Consuming,
    ) -> Result<(), Failure> {
        let own = || format!("hyperscale-{:x}", self.link.mail.borrow().inboxes[inbox].token);
        let (name, is_own) = (group.map_or_else(own, str::to_owned), group.is_none());
        let consumer = format!("{}.{name}", consuming.stream);
        let mut reply = self.call_consumers(&format!("INFO.{consumer}"), String::new()).await?;
        if reply.error.as_ref().is_some_and(|error| error.err_code == Some(CONSUMER_NOT_FOUND)) {
            let body = consuming.create(&name, subject, is_own).to_string();
            reply = self.call_consumers(&format!("DURABLE.CREATE.{consumer}"), body).await?;
        }
        reply.check()?;
        reply.check_subject(subject)?;
        let deliver_to: Subject =
            format!("_INBOX.{:x}", fastrand::u128(..)).parse().map_err(broken)?;
        let id = (REPLIES + 1 + inbox as u64).into();
        self.confirm(Some(&ClientOp::Subscribe {
            id,
            subject: deliver_to.clone(),
            queue_group: None,
        }))
        .await?;
        let prefetch = (!consuming.is_last).then_some(consuming.prefetch);
        let pull = Pull { inbox, consumer, is_own, deliver_to, prefetch, taken: 0 };
        self.write(&pull.request(consuming.prefetch)?)?;
        self.pulls.push(pull);
        Ok(())
    }
}

impl Broker for Nats {
    const SPEC: Spec = Spec {
        key: key("nats", sub("nats"), "", "Publish and receive NATS messages"),
        section: &SECTION,
        example: include_str!("../../../../examples/nats.yaml"),
        metrics: METRICS,
        schemes: &["nats"],
        verbatim: &["json"],
        actions: &["publish", "subscribe"],
        ..Spec::USUAL
    };
    const SCHEMES: &[Scheme] = &[("nats", 4222, false), ("tls", 4222, true)];
    type Login = ();
    type Options = Options;

    fn read(keys: &Keys<'_>, _url: &ServerUrl, step: &mut Step) -> Result<((), Options), String> {
        for subject in step.subscribe.iter().chain(step.publish.iter().map(|it| &it.topic)) {
            subject.parse::<Subject>().map_err(|error| format!("invalid subject: {error}"))?;
        }
        for (name, value) in step.publish.iter().flat_map(|it| &it.headers) {
            header(name, value)?;
        }
        let group = keys.text("group").map(|name| name.parse::<QueueGroup>()).transpose();
        let group = group.map_err(|error| format!("invalid `group`: {error}"))?;
        let consuming = Consuming::read(keys, step)?;
        let stream = consuming.as_ref().map_or("", |consuming| &consuming.stream);
        let name = format!("{stream} {}", group.as_deref().unwrap_or_default());
        let (is_request, is_confirmed) = (keys.is_set("request"), keys.is_on("confirm"));
        Ok(((), Options { group, consuming, name, is_request, is_confirmed }))
    }

    fn is_shared(_topic: &str, options: &Options) -> bool {
        options.group.is_some()
    }

    fn group(options: &Options) -> &str {
        &options.name
    }

    async fn open(
        shared: &Shared,
        Server { url, .. }: &Server<()>,
        mail: &Mailbox,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let mut wire =
            Wire::open(shared, &Origin { is_tls: false, ..url.origin.clone() }, Some(vu), trace)
                .await?;
        let greeting = wire.line(trace).await?;
        let info =
            greeting.strip_prefix("INFO ").ok_or_else(|| foreign("NATS", greeting.as_bytes()))?;
        let info: Value = serde_json::from_str(info).map_err(broken)?;
        let is_tls = url.origin.is_tls || info["tls_required"] == true;
        if is_tls {
            wire = wire.start_tls(&url.origin.host, Verify::Always, trace).await?;
        }
        let (user, token) =
            if url.password.is_some() { (&url.user, &None) } else { (&None, &url.user) };
        let connect = json!({
            "verbose": false, "pedantic": true, "tls_required": is_tls, "headers": true, "no_responders": true, "protocol": 1,
            "lang": "hyperscale", "version": env!("CARGO_PKG_VERSION"), "user": user, "pass": url.password, "auth_token": token,
        });
        wire.send(format!("CONNECT {connect}\r\nPING\r\n").as_bytes(), trace).await?;
        loop {
            match wire.line(trace).await?.split_once(' ').map(|(word, rest)| (word == "-ERR", rest))
            {
                Some((true, words)) => return Err(refused(words.trim_matches('\''))),
                Some((false, _info)) => {}
                None => break,
            }
        }
        let sent = Rc::<Sent>::default();
        let own = Rc::clone(&sent);
        let link = Link::new((wire, None), (shared, mail), None, move |input, mail| {
            reader::read(&own, input, mail)
        });
        let (encoder, payload_max) =
            (FramedEncoder::new(), info["max_payload"].as_u64().unwrap_or(u64::MAX));
        Ok(Self { link, encoder, payload_max, replies: None, requests: 0, sent, pulls: Vec::new() })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        if let Some(consuming) = &options.consuming {
            return self.consume(topic, inbox, options.group.as_deref(), consuming).await;
        }
        let (id, subject) = ((REPLIES + 1 + inbox as u64).into(), topic.parse().map_err(broken)?);
        self.confirm(Some(&ClientOp::Subscribe { id, subject, queue_group: options.group.clone() }))
            .await
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        if message.payload.len() as u64 > self.payload_max {
            return Err(refused(format!(
                "the server takes messages of up to {} bytes",
                self.payload_max
            )));
        }
        let reply_subject =
            if options.is_request { Some(self.reply_subject().await?) } else { None };
        let stamp = stamper.next(message, 0).map(|stamp| header(STAMP, &stamp));
        let headers = message.headers.iter().map(|(name, value)| header(name, value)).chain(stamp);
        let operation = ClientOp::Publish {
            message: MessageBase {
                subject: message.topic.parse().map_err(broken)?,
                reply_subject,
                headers: headers.collect::<Result<HeaderMap, _>>().map_err(broken)?,
                payload: message.payload.clone(),
            },
        };
        match (options.is_request, options.is_confirmed) {
            (true, _) => self.ask(Some(&operation), Awaited::Reply(self.requests))?,
            (false, true) => self.ask(Some(&operation), Awaited::Pong)?,
            (false, false) => {
                self.write(&operation)?;
                self.sent.is_unconfirmed.set(true);
                self.link.mail.borrow_mut().senders.note(trace.step(), "", message);
            }
        }
        let reply =
            self.link.settle_message(options.is_request || options.is_confirmed, trace).await?;
        let Some(of_jetstream) = reply.as_ref().map(|reply| Reply::read(&reply.payload)) else {
            return Ok(None);
        };
        let checked = of_jetstream.check();
        if checked.is_err() || of_jetstream.is_duplicate() {
            trace.effect.set(Some(Effect::Refused));
        }
        checked.map(|()| reply)
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        let pull = self.pulls.iter_mut().find(|pull| pull.inbox == inbox);
        let Some((pull, subject)) = pull.zip(delivery.ack_to.as_ref()) else { return Ok(()) };
        pull.taken += 1;
        let is_low = pull.prefetch.is_some_and(|prefetch| 2 * pull.taken >= prefetch);
        let count = is_low.then(|| std::mem::take(&mut pull.taken));
        let more = count.map(|count| pull.request(count)).transpose()?;
        [plain(subject, None, "")?]
            .iter()
            .chain(&more)
            .try_for_each(|operation| self.write(operation))
    }

    async fn close(&mut self) -> Result<(), Failure> {
        for Pull { inbox, consumer, is_own, .. } in std::mem::take(&mut self.pulls) {
            let id = (REPLIES + 1 + inbox as u64).into();
            self.confirm(Some(&ClientOp::Unsubscribe { id, max_messages: None })).await?;
            if is_own {
                self.call_consumers(&format!("DELETE.{consumer}"), String::new()).await?.check()?;
                continue;
            }
            // The other members get at once what no step has received.
            let mail = Rc::clone(&self.link.mail);
            for subject in
                std::iter::from_fn(|| mail.borrow_mut().pop(inbox)).filter_map(|it| it.ack_to)
            {
                self.write(&plain(&subject, None, "-NAK")?)?;
            }
        }
        self.confirm(None).await
    }
}
