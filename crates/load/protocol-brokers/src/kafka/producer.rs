//! A producer outside of any test, for the output `kafka`.

use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::broken;
use hyperscale_protocol::{Shared, Trace, host_and_port};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::records::Compression;

use crate::broker::step::Server;
use crate::kafka::batches;
use crate::kafka::cluster::{Cluster, Login, MECHANISMS, topic_name};

/// How to reach a cluster.
#[derive(Debug, Clone)]
pub struct KafkaAddress(Server<Login>);

impl KafkaAddress {
    /// Each broker is `HOST:PORT`. `login` has a user, a password, and the name of a SASL mechanism.
    ///
    /// # Errors
    /// If there is no broker, or an address or the mechanism is invalid.
    pub fn new(
        brokers: &[String],
        is_tls: bool,
        login: Option<(String, String, &str)>,
    ) -> Result<Self, String> {
        let origin = |address: &String| {
            host_and_port(address).map(|(host, port)| Origin { is_tls, host, port })
        };
        let brokers = brokers.iter().map(origin).collect::<Result<Vec<_>, _>>()?;
        let (first, others) = brokers.split_first().ok_or("no broker is named")?;
        let sasl = login.as_ref().map_or(MECHANISMS[0].0, |(.., sasl)| sasl);
        let (_, mechanism) =
            MECHANISMS.iter().find(|(name, _)| *name == sasl).ok_or_else(|| {
                format!("unknown sasl `{sasl}`; there are plain, scram-sha-256, and scram-sha-512")
            })?;
        let (user, password) = login.map(|(user, password, _)| (user, password)).unzip();
        let (origin, path, query) = (first.clone(), String::new(), Vec::new());
        Ok(Self(Server {
            url: ServerUrl { scheme: "kafka", origin, user, password, path, query },
            login: Login { brokers: others.to_vec(), mechanism: (*mechanism).to_owned() },
            socket: None,
        }))
    }
}

/// Appends messages to a topic. It connects when it is first used; drop it after an error.
pub struct KafkaProducer {
    cluster: Cluster,
    topic: String,
    has_topic: bool,
}

impl KafkaProducer {
    /// A producer for a topic, which it creates if it is missing.
    #[must_use]
    pub fn new(address: &KafkaAddress, topic: &str) -> Self {
        let cluster = Cluster::new(&Shared::standalone("kafka", None), Rc::new(address.0.clone()));
        Self { cluster, topic: topic.to_owned(), has_topic: false }
    }

    async fn ensure_topic(&mut self, trace: &Trace) -> Result<(), Failure> {
        let known = self.cluster.metadata(Some(&[&self.topic]), false, trace).await?;
        let missing = ResponseError::UnknownTopicOrPartition.code();
        if known.topics.iter().all(|topic| topic.error_code == missing) {
            // -1 selects the brokers' default.
            let topic = CreatableTopic::default()
                .with_name(topic_name(&self.topic))
                .with_num_partitions(1)
                .with_replication_factor(-1);
            self.cluster.create_topic(&self.cluster.controller(&known)?, topic, trace).await?;
        }
        self.has_topic = true;
        Ok(())
    }

    /// Appends messages, each with its time in milliseconds, to the partition of a key, and waits
    /// until all replicas have them.
    ///
    /// # Errors
    /// If a broker cannot be reached, or refuses them.
    pub async fn send(&mut self, key: &str, messages: &[(i64, &[u8])]) -> Result<(), Failure> {
        let trace = &Trace::default();
        if !self.has_topic {
            self.ensure_topic(trace).await?;
        }
        let leaders = self.cluster.leaders(&self.topic, true, trace).await?;
        let partition = batches::hash(key.as_bytes()) as usize % leaders.len();
        let key = Bytes::from(key.to_owned());
        let records: Vec<_> = (messages.iter().zip(0..))
            .map(|((time_ms, value), index)| {
                let value = Bytes::copy_from_slice(value);
                batches::record(index, *time_ms, Some(key.clone()), Some(value))
            })
            .collect();
        let partition = partition.try_into().map_err(broken)?;
        let batch = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batches::encode(&records, Compression::None)?));
        let leader = self.cluster.leader(&self.topic, partition, trace).await?;
        self.cluster.produce(&leader, &self.topic, vec![batch], -1, trace).await
    }
}
