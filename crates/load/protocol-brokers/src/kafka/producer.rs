//! A producer outside of any test, for the output `kafka`.

use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{PrepareError, Shared, Trace, host_and_port};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::records::Compression;

use crate::broker::step::Server;
use crate::kafka::admin::{create_topic, find_controller};
use crate::kafka::api::{Acks, topic_name};
use crate::kafka::batches;
use crate::kafka::cluster::{Cluster, MissingTopic};
use crate::kafka::connection::{Login, MECHANISMS};
use crate::kafka::partitioner::hash_key;

/// Selects the replication factor that is configured on the brokers.
const DEFAULT_REPLICATION: i16 = -1;

/// The reason why a [`KafkaAddress`] is invalid.
#[derive(Debug, thiserror::Error)]
pub enum KafkaAddressError {
    /// A broker is not written as `HOST:PORT`.
    #[error(transparent)]
    InvalidBroker(#[from] PrepareError),
    /// The list of brokers is empty.
    #[error("no broker is named")]
    NoBroker,
    /// The SASL mechanism is not supported.
    #[error("unknown sasl `{0}`; there are plain, scram-sha-256, and scram-sha-512")]
    UnknownMechanism(String),
}

/// How to reach a cluster.
#[derive(Debug, Clone)]
pub struct KafkaAddress(Server<Login>);

impl KafkaAddress {
    /// Each broker is `HOST:PORT`. `login` has a user, a password, and the name of a SASL
    /// mechanism.
    ///
    /// # Errors
    /// If there is no broker, or an address or the mechanism is invalid.
    pub fn new(
        brokers: &[String],
        is_tls: bool,
        login: Option<(String, String, &str)>,
    ) -> Result<Self, KafkaAddressError> {
        let mut origins = Vec::new();
        for address in brokers {
            let (host, port) = host_and_port(address)?;
            origins.push(Origin { is_tls, host, port });
        }
        let (first, others) = origins.split_first().ok_or(KafkaAddressError::NoBroker)?;

        // Each entry has the name that users write, and the name that brokers expect. Without a
        // user, the client does not log in, so the default is never sent.
        let (default_sasl, _) = MECHANISMS[0];
        let sasl = login.as_ref().map_or(default_sasl, |(.., sasl)| sasl);
        let Some((_, mechanism)) = MECHANISMS.iter().find(|(name, _)| *name == sasl) else {
            return Err(KafkaAddressError::UnknownMechanism(sasl.to_owned()));
        };

        let (user, password) = login.map(|(user, password, _)| (user, password)).unzip();
        // The client expects the address of a `kafka` step: a URL with the first broker, and
        // further brokers as fallbacks. TLS depends on the origin, and not on the scheme.
        let url = ServerUrl {
            scheme: "kafka",
            origin: first.clone(),
            user,
            password,
            path: String::new(),
            query: Vec::new(),
        };
        let login = Login { brokers: others.to_vec(), mechanism: (*mechanism).to_owned() };
        // `socket` is the ID of a script's connection, which an output does not have.
        Ok(Self(Server { url, login, socket: None }))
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
        let metadata =
            self.cluster.metadata(Some(&[&self.topic]), MissingTopic::Report, trace).await?;

        let missing = ResponseError::UnknownTopicOrPartition.code();
        if metadata.topics.iter().all(|topic| topic.error_code == missing) {
            let topic = CreatableTopic::default()
                .with_name(topic_name(&self.topic))
                .with_num_partitions(1)
                .with_replication_factor(DEFAULT_REPLICATION);
            let controller = find_controller(&self.cluster, &metadata)?;
            create_topic(&mut self.cluster, &controller, topic, trace).await?;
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

        let leaders = self.cluster.leaders(&self.topic, MissingTopic::Create, trace).await?;
        let partition = hash_key(key.as_bytes()) as usize % leaders.len();
        let partition = i32::try_from(partition).map_err(protocol_violation)?;

        let key = Bytes::from(key.to_owned());
        let mut records = Vec::with_capacity(messages.len());
        for (&(time_ms, value), index) in messages.iter().zip(0..) {
            let value = Bytes::copy_from_slice(value);
            records.push(batches::record(index, time_ms, Some(key.clone()), Some(value)));
        }
        let batch = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batches::encode(&records, Compression::None)?));

        let leader = self.cluster.leader(&self.topic, partition, trace).await?;
        self.cluster.produce(&leader, &self.topic, vec![batch], Acks::All, trace).await
    }
}
