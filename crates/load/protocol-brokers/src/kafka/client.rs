//! A VU's Kafka client: its steps, and the producer.

use std::collections::BTreeMap;
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::broken;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keys, Pump, Shared, Trace, VuContext, host_and_port};
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::records::{Compression, Record};
use serde::Deserialize;
use serde_json::Value;

use crate::broker::client::Broker;
use crate::broker::stamp::{STAMP, Stamper};
use crate::broker::state::{Delivery, Mailbox};
use crate::broker::step::{Message, Server, Step};
use crate::kafka::batches;
use crate::kafka::cluster::{
    BROKER_TIMEOUT_MS, Cluster, Login, MECHANISMS, check, text, topic_name,
};
use crate::kafka::consumer::{Consumer, Subscription};

const COPIES_MAX: usize = 100_000;

pub(crate) struct Kafka {
    cluster: Cluster,
    mail: Mailbox,
    consumers: Vec<(Rc<Consumer>, Pump)>,
    /// Chooses the partition of the next batch without a key.
    next_partition: u32,
    /// That of the current one. A retry keeps it, as in Java's client.
    in_turn: Option<u32>,
    /// The last batch failed or timed out, so its partition may have a new leader.
    has_failed: bool,
    /// The broker to which that batch went.
    last_leader: Option<Origin>,
}

pub(crate) struct Options {
    entries: Vec<Entry>,
    acks: i16,
    compression: Compression,
    subscription: Subscription,
    /// Distinguishes the subscription from others to its topic.
    name: String,
    admin: Option<Admin>,
}

/// A message of a batch.
#[derive(Clone)]
struct Entry {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(String, Bytes)>,
    partition: Option<i32>,
    time_ms: Option<i64>,
}

/// An [`Entry`] from a script, with its bytes in base64.
#[derive(Deserialize)]
struct ScriptEntry {
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, String)>,
    partition: Option<i32>,
    time: Option<i64>,
}

impl ScriptEntry {
    fn decoded(self) -> Result<Entry, base64::DecodeError> {
        let bytes = |text: String| STANDARD.decode(text).map(Bytes::from);
        Ok(Entry {
            key: self.key.map(bytes).transpose()?,
            value: self.value.map(bytes).transpose()?,
            headers: self
                .headers
                .into_iter()
                .map(|(name, value)| bytes(value).map(|it| (name, it)))
                .collect::<Result<_, _>>()?,
            partition: self.partition,
            time_ms: self.time,
        })
    }
}

/// A topic operation of a script.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Admin {
    Create { topic: String, partitions: i32, replicas: i16, configs: Vec<(String, String)> },
    Delete(String),
    List,
}

fn entries(
    keys: &Keys<'_>,
    message: &Message,
    partition: Option<i32>,
) -> Result<Vec<Entry>, String> {
    if let Some(batch) = keys.0.get("batch") {
        let given = Vec::<ScriptEntry>::deserialize(batch)
            .map_err(|error| format!("invalid message: {error}"))?;
        return given
            .into_iter()
            .map(|entry| entry.decoded().map_err(|error| error.to_string()))
            .collect();
    }
    let copies: usize = keys.number("copies")?.unwrap_or(1);
    if !(1..=COPIES_MAX).contains(&copies) || copies * message.payload.len() > KEPT_BYTES_MAX {
        return Err(format!(
            "`copies` is from 1 to {COPIES_MAX}, with up to {KEPT_BYTES_MAX} bytes together"
        ));
    }
    let headers =
        message.headers.iter().map(|(name, value)| (name.clone(), value.clone().into())).collect();
    let (key, value) = (keys.text("key").map(Bytes::from), Some(message.payload.clone()));
    Ok(vec![Entry { key, value, headers, partition, time_ms: None }; copies])
}

/// The choice that a key selects; the first one by default.
fn choice<T: Copy>(keys: &Keys<'_>, name: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let word = keys.text(name);
    let found = choices.iter().find(|(known, _)| word.as_deref().is_none_or(|word| word == *known));
    let known = || choices.iter().map(|(known, _)| *known).collect::<Vec<_>>().join(", ");
    found.map(|(_, value)| *value).ok_or_else(|| format!("`{name}` is one of {}", known()))
}

impl Kafka {
    async fn produce(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let leaders =
            self.cluster.leaders(&message.topic, options.subscription.creates, trace).await?;
        let (count, now) =
            (u32::try_from(leaders.len()).map_err(broken)?, clock::wall_millis().cast_signed());
        let in_turn = *self.in_turn.get_or_insert_with(|| {
            self.next_partition = self.next_partition.wrapping_add(1);
            // As in Java's client, only messages without a key avoid partitions without a leader.
            let available = || (0..count).filter(|at| leaders[*at as usize].is_some());
            available().nth(self.next_partition as usize % available().count()).unwrap_or(0)
        });
        let mut batches = BTreeMap::<i32, Vec<Record>>::new();
        for Entry { key, value, headers, partition, time_ms } in options.entries.iter().cloned() {
            let partition = partition.unwrap_or_else(|| {
                (key.as_deref().map_or(in_turn, batches::hash) % count).cast_signed()
            });
            let stamp = stamper
                .next(message, partition.cast_unsigned().into())
                .map(|stamp| (STAMP.to_owned(), stamp.into()));
            let batch = batches.entry(partition).or_default();
            let index = i32::try_from(batch.len()).map_err(broken)?;
            let headers = headers.into_iter().chain(stamp);
            batch.push(Record {
                headers: headers.map(|(name, value)| (text(&name), Some(value))).collect(),
                ..batches::record(index, time_ms.unwrap_or(now), key, value)
            });
        }
        let mut requests = Vec::<(Origin, Vec<PartitionProduceData>)>::new();
        for (partition, records) in batches {
            let known = usize::try_from(partition).map_or(None, |at| leaders.get(at)?.clone());
            let leader = match known {
                Some(leader) => leader,
                None => Box::pin(self.cluster.leader(&message.topic, partition, trace)).await?,
            };
            let data = PartitionProduceData::default()
                .with_index(partition)
                .with_records(Some(batches::encode(&records, options.compression)?));
            match requests.iter_mut().find(|(known, _)| *known == leader) {
                Some((_, all)) => all.push(data),
                None => requests.push((leader, vec![data])),
            }
        }
        for (leader, data) in requests {
            let leader = self.last_leader.insert(leader);
            self.cluster.produce(leader, &message.topic, data, options.acks, trace).await?;
        }
        Ok(())
    }
}

impl Broker for Kafka {
    const SPEC: Spec = crate::kafka::spec::SPEC;
    const SCHEMES: &[Scheme] = &[("kafka", 9092, false), ("kafkas", 9093, true)];
    type Login = Login;
    type Options = Options;

    fn read(keys: &Keys<'_>, url: &ServerUrl, step: &mut Step) -> Result<(Login, Options), String> {
        let brokers = keys.0["brokers"].as_array().into_iter().flatten().map(|address| {
            let (host, port) = host_and_port(address.as_str().unwrap_or_default())?;
            Ok(Origin { is_tls: url.origin.is_tls, host, port })
        });
        let login = Login {
            brokers: brokers.collect::<Result<_, String>>()?,
            mechanism: choice(keys, "sasl", &MECHANISMS)?.to_owned(),
        };
        let subscription = Subscription {
            group: keys.text("group"),
            partition: keys.number("partition")?,
            is_from_start: choice(keys, "from", &[("latest", false), ("earliest", true)])?,
            creates: keys.is_set("create"),
        };
        if subscription.group.is_some() && subscription.partition.is_some() {
            return Err("a `group` assigns partitions, so it cannot be combined with `partition`"
                .to_owned());
        }
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        let compressions = [
            ("none", Compression::None),
            ("gzip", Gzip),
            ("snappy", Snappy),
            ("lz4", Lz4),
            ("zstd", Zstd),
        ];
        let options = Options {
            entries: step
                .publish
                .as_ref()
                .map_or(Ok(Vec::new()), |message| entries(keys, message, subscription.partition))?,
            acks: choice(keys, "acks", &[("all", -1), ("leader", 1), ("none", 0)])?,
            compression: choice(keys, "compression", &compressions)?,
            admin: Option::deserialize(&keys.0["admin"])
                .map_err(|error| format!("invalid topic: {error}"))?,
            name: subscription
                .group
                .clone()
                .or(subscription.partition.map(|it| format!("partition {it}")))
                .unwrap_or_default(),
            subscription,
        };
        Ok((login, options))
    }

    fn is_shared(_topic: &str, options: &Options) -> bool {
        options.subscription.group.is_some()
    }

    fn group(options: &Options) -> &str {
        &options.name
    }

    fn batch(options: &Options) -> u32 {
        options.entries.len().try_into().unwrap_or(u32::MAX)
    }

    async fn open(
        shared: &Shared,
        server: &Server<Login>,
        mail: &Mailbox,
        _vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let mut cluster = Cluster::new(shared, Rc::new(server.clone()));
        cluster.metadata(Some(&[]), false, trace).await?;
        Ok(Self {
            cluster,
            mail: Rc::clone(mail),
            consumers: Vec::new(),
            next_partition: fastrand::u32(..),
            in_turn: None,
            has_failed: false,
            last_leader: None,
        })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        self.consumers.push(
            Consumer::start(
                self.cluster.another(),
                topic,
                options.subscription.clone(),
                &self.mail,
                inbox,
            )
            .await?,
        );
        Ok(())
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        if std::mem::replace(&mut self.has_failed, true) {
            self.cluster.forget_leaders();
            self.last_leader.take().iter().for_each(|leader| self.cluster.demote(leader));
        }
        self.cluster.notice_closed();
        self.in_turn.take_if(|_| !trace.is_retry.get());
        self.produce(message, options, stamper, trace).await?;
        self.has_failed = false;
        Ok(None)
    }

    fn manages(options: &Options) -> bool {
        options.admin.is_some()
    }

    async fn manage(&mut self, options: &Options, trace: &Trace) -> Result<Option<Value>, Failure> {
        let Some(admin) = &options.admin else { return Ok(None) };
        let known = self
            .cluster
            .metadata(if matches!(admin, Admin::List) { None } else { Some(&[]) }, false, trace)
            .await?;
        let controller = self.cluster.controller(&known)?;
        match admin {
            Admin::List => {
                let topics = known.topics.iter().map(|it| {
                    serde_json::json!([
                        it.name.as_ref().map(|name| name.as_str()),
                        it.partitions.len()
                    ])
                });
                return Ok(Some(topics.collect()));
            }
            Admin::Create { topic, partitions, replicas, configs } => {
                let configs = configs.iter().map(|(name, value)| {
                    CreatableTopicConfig::default()
                        .with_name(text(name))
                        .with_value(Some(text(value)))
                });
                let topic = CreatableTopic::default()
                    .with_name(topic_name(topic))
                    .with_num_partitions(*partitions)
                    .with_replication_factor(*replicas);
                let topic = topic.with_configs(configs.collect());
                self.cluster.create_topic(&controller, topic, trace).await?;
            }
            Admin::Delete(topic) => {
                let request = DeleteTopicsRequest::default()
                    .with_topic_names(vec![topic_name(topic)])
                    .with_timeout_ms(BROKER_TIMEOUT_MS);
                self.cluster
                    .request(&controller, &request, trace)
                    .await?
                    .responses
                    .iter()
                    .try_for_each(|it| check(it.error_code, None))?;
            }
        }
        Ok(None)
    }

    fn acknowledge(&mut self, inbox: usize, delivery: &Delivery) -> Result<(), Failure> {
        for (consumer, _) in self.consumers.iter().filter(|(consumer, _)| consumer.inbox == inbox) {
            consumer.taken.borrow_mut().extend(
                delivery.partition.map(|partition| (partition, delivery.offset.saturating_add(1))),
            );
        }
        Ok(())
    }

    async fn close(&mut self) -> Result<(), Failure> {
        for (consumer, pump) in std::mem::take(&mut self.consumers) {
            drop(pump);
            consumer.leave(&mut self.cluster).await?;
        }
        Ok(())
    }
}
