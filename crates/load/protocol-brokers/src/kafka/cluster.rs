//! Connections to the brokers of a cluster, and its partition leaders.
//!
//! Any broker can say which broker leads a partition. Messages must go to that leader.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::wire::{closed, protocol_violation, refused};
use hyperscale_protocol::{Shared, Trace};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse,
};

use crate::broker::step::Server;
use crate::kafka::api::{
    Acks, BROKER_TIMEOUT_MS, Request, check_error, kafka_string, precedes_append, topic_name,
};
use crate::kafka::connection::{Connection, Login};

/// How often the metadata is requested while a leader is being elected.
const ELECTION_POLLS_MAX: u32 = 50;
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long leaders are cached. This is `metadata.max.age.ms` of the Java client.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(300);
/// How long they are cached while a partition has no leader.
const INCOMPLETE_LEADERS_AGE_MAX: Duration = Duration::from_secs(1);
/// This is `request.timeout.ms` of the Java client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The Java client's limit for joining a group, which waits for the other members.
const JOIN_TIMEOUT: Duration = Duration::from_secs(305);

/// The leaders of a topic, indexed by partition. `None` is a partition without a leader.
pub(super) type Leaders = Rc<[Option<Origin>]>;

/// What a request for metadata does about a topic that does not exist.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum MissingTopic {
    Report,
    Create,
}

pub(super) struct Cluster {
    shared: Shared,
    server: Rc<Server<Login>>,
    #[expect(
        clippy::vec_box,
        reason = "a request's future holds its connection, and must be small"
    )]
    idle_connections: Vec<Box<Connection>>,
    /// The brokers to ask for metadata, in order of preference.
    brokers: Vec<Origin>,
    /// By topic.
    cached_leaders: BTreeMap<String, CachedLeaders>,
    /// A background task has no step whose timeout applies, so its requests need their own.
    is_in_background: bool,
}

struct CachedLeaders {
    leaders: Leaders,
    expires_at: Instant,
}

impl Cluster {
    pub(super) fn new(shared: &Shared, server: Rc<Server<Login>>) -> Self {
        let brokers =
            [&server.url.origin].into_iter().chain(&server.login.brokers).cloned().collect();
        Self {
            shared: shared.clone(),
            server,
            idle_connections: Vec::new(),
            brokers,
            cached_leaders: BTreeMap::new(),
            is_in_background: false,
        }
    }

    /// Returns the same cluster with separate connections. A broker serves a connection's requests
    /// in order, so a waiting fetch would delay all others.
    pub(super) fn for_background_task(&self) -> Self {
        Self {
            brokers: self.brokers.clone(),
            is_in_background: true,
            ..Self::new(&self.shared, Rc::clone(&self.server))
        }
    }

    /// Returns the address of a broker that a response names. It uses TLS if the URL does.
    pub(super) fn origin(&self, host: &str, port: i32) -> Result<Origin, Failure> {
        Ok(Origin {
            is_tls: self.server.url.origin.is_tls,
            host: host.to_owned(),
            port: port.try_into().map_err(protocol_violation)?,
        })
    }

    /// Sends a request to a specific broker, and waits for the response.
    pub(super) async fn request<R: Request>(
        &mut self,
        broker: &Origin,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let is_in_background = self.is_in_background;
        let exchange = async {
            let mut connection = self.take_connection(broker, trace).await?;
            let response = connection.request(request, trace).await?;
            self.idle_connections.push(connection);
            Ok(response)
        };
        if !is_in_background {
            return exchange.await;
        }

        let limit = if R::API == ApiKey::JoinGroup { JOIN_TIMEOUT } else { REQUEST_TIMEOUT };
        tokio::time::timeout(limit, exchange).await.unwrap_or_else(|_elapsed| {
            self.demote(broker);
            let Origin { host, port, .. } = broker;
            let reason = format!("{host}:{port} has not answered {:?} within {limit:?}", R::API);
            Err(Failure::new(Outcome::Timeout, reason))
        })
    }

    /// Tries the known brokers until one responds.
    pub(super) async fn request_any<R: Request>(
        &mut self,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let mut failure = None;
        for broker in &self.brokers.clone() {
            // The broker is demoted in advance: if it is silent until the step times out, the next
            // step begins with another.
            self.demote(broker);
            match self.request(broker, request, trace).await {
                Ok(response) => {
                    // Move the broker from the end to the front.
                    self.brokers.rotate_right(1);
                    return Ok(response);
                }
                Err(latest) => failure = Some(latest.or_earlier(failure)),
            }
        }
        Err(failure.unwrap_or_else(closed))
    }

    /// Appends batches to partitions of one leader, and records in `trace.effect` whether the
    /// broker may have stored them.
    pub(super) async fn produce(
        &mut self,
        leader: &Origin,
        topic: &str,
        batches: Vec<PartitionProduceData>,
        acks: Acks,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let topic =
            TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(batches);
        let request = ProduceRequest::default()
            .with_acks(acks as i16)
            .with_timeout_ms(BROKER_TIMEOUT_MS)
            .with_topic_data(vec![topic]);

        let mut connection = self.take_connection(leader, trace).await?;
        // The effect decides whether a retry is safe. It stays `Unknown` after a timeout, and also
        // after success: the step sets `Done` once all its requests have succeeded.
        let earlier_effect = trace.effect.replace(Some(Effect::Unknown));
        if acks == Acks::None {
            // The broker sends no response. The step's duration therefore says nothing about the
            // broker.
            trace.is_one_way.set(true);
            connection.send(&request, trace).await?;
            self.idle_connections.push(connection);
            return Ok(());
        }

        let response = connection.request(&request, trace).await?;
        self.idle_connections.push(connection);

        if partition_error_codes(&response).next().is_none() {
            return Err(protocol_violation("the broker says nothing about the messages"));
        }
        // `precedes_append` is true for errors that a broker returns only before it stores a batch.
        if partition_error_codes(&response).all(precedes_append) {
            // This request stored nothing, but the step's request to another leader may have.
            trace.effect.set(earlier_effect);
        }
        // The code 0 means success. `None` adds no details to the error message.
        partition_error_codes(&response).try_for_each(|code| check_error(code, None))
    }

    /// Requests the brokers and the given topics. `None` asks for all topics.
    pub(super) async fn metadata(
        &mut self,
        topics: Option<&[&str]>,
        missing_topic: MissingTopic,
        trace: &Trace,
    ) -> Result<MetadataResponse, Failure> {
        let to_entry =
            |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(topics.map(|names| names.iter().map(to_entry).collect()))
            .with_allow_auto_topic_creation(missing_topic == MissingTopic::Create);

        let metadata = self.request_any(&request, trace).await?;
        self.update_brokers(&metadata)?;
        Ok(metadata)
    }

    /// Returns the leader of one partition, and waits for its election if necessary.
    pub(super) async fn leader(
        &mut self,
        topic: &str,
        partition: i32,
        trace: &Trace,
    ) -> Result<Origin, Failure> {
        for _ in 0..ELECTION_POLLS_MAX {
            let leaders = self.leaders(topic, MissingTopic::Report, trace).await?;
            if let Some(leader) = find_leader(&leaders, partition)? {
                return Ok(leader.clone());
            }
            clock::sleep_until(clock::now() + ELECTION_POLL_INTERVAL).await;
            self.forget_leaders();
        }
        Err(refused(format!("partition {partition} of `{topic}` has no leader")))
    }

    /// Returns the leaders of a topic, and waits until at least one partition has a leader.
    pub(super) async fn leaders(
        &mut self,
        topic: &str,
        missing_topic: MissingTopic,
        trace: &Trace,
    ) -> Result<Leaders, Failure> {
        if let Some(cached) = self.cached_leaders.get(topic)
            && clock::now() < cached.expires_at
        {
            return Ok(Rc::clone(&cached.leaders));
        }

        for _ in 0..ELECTION_POLLS_MAX {
            let metadata = Box::pin(self.metadata(Some(&[topic]), missing_topic, trace)).await?;
            let leaders = self.read_leaders(metadata, topic, missing_topic)?;
            if leaders.iter().any(Option::is_some) {
                self.cache_leaders(topic, &leaders);
                return Ok(leaders);
            }
            clock::sleep_until(clock::now() + ELECTION_POLL_INTERVAL).await;
        }
        Err(refused(format!("the topic `{topic}` is missing, or has no leader")))
    }

    pub(super) fn forget_leaders(&mut self) {
        self.cached_leaders.clear();
    }

    /// Asks this broker for metadata only after all others.
    pub(super) fn demote(&mut self, broker: &Origin) {
        if let Some(index) = self.brokers.iter().position(|known| known == broker) {
            self.brokers[index..].rotate_left(1);
        }
    }

    /// Also forgets the leaders if a connection was closed. With `acks: none`, that is how a broker
    /// says that it is not the leader.
    pub(super) fn drop_closed_connections(&mut self) {
        let old_count = self.idle_connections.len();
        self.idle_connections.retain(|connection| !connection.is_known_closed());
        if self.idle_connections.len() < old_count {
            self.forget_leaders();
        }
    }

    /// Takes an idle connection, or opens one. The caller puts it back only after a complete
    /// exchange, so that no request reads the response to a cancelled one.
    async fn take_connection(
        &mut self,
        broker: &Origin,
        trace: &Trace,
    ) -> Result<Box<Connection>, Failure> {
        if let Some(index) = self.idle_connections.iter().position(|idle| idle.broker == *broker) {
            let connection = self.idle_connections.swap_remove(index);
            if !connection.is_known_closed() {
                return Ok(connection);
            }
        }

        Box::pin(Connection::open(&self.shared, broker, &self.server, trace)).await.map(Box::new)
    }

    /// Adds new brokers, and drops those that have left, unless the user has named them.
    fn update_brokers(&mut self, metadata: &MetadataResponse) -> Result<(), Failure> {
        let live: Vec<Origin> = metadata
            .brokers
            .iter()
            .map(|broker| self.origin(&broker.host, broker.port))
            .collect::<Result<_, _>>()?;

        let Server { url, login, .. } = &*self.server;
        self.brokers.retain(|broker| {
            *broker == url.origin || login.brokers.contains(broker) || live.contains(broker)
        });
        for broker in live {
            if !self.brokers.contains(&broker) {
                self.brokers.push(broker);
            }
        }
        Ok(())
    }

    /// Extracts the leaders from the metadata of one topic. The result can be empty or have no
    /// leader yet, in which case the caller asks again.
    fn read_leaders(
        &self,
        mut metadata: MetadataResponse,
        name: &str,
        missing_topic: MissingTopic,
    ) -> Result<Leaders, Failure> {
        let mut topic = metadata
            .topics
            .pop()
            .ok_or_else(|| protocol_violation("the broker says nothing about the topic"))?;
        match ResponseError::try_from_code(topic.error_code) {
            // These errors end once the topic is created and has elected its leaders.
            Some(ResponseError::LeaderNotAvailable) => {}
            Some(ResponseError::UnknownTopicOrPartition)
                if missing_topic == MissingTopic::Create => {}
            _ => check_error(topic.error_code, Some(&kafka_string(name)))?,
        }

        topic.partitions.sort_by_key(|partition| partition.partition_index);
        let leaders = topic.partitions.iter().map(|partition| {
            let leader =
                metadata.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
            leader.map(|broker| self.origin(&broker.host, broker.port)).transpose()
        });
        leaders.collect()
    }

    fn cache_leaders(&mut self, topic: &str, leaders: &Leaders) {
        let age_max =
            if leaders.contains(&None) { INCOMPLETE_LEADERS_AGE_MAX } else { LEADERS_AGE_MAX };
        let cached =
            CachedLeaders { leaders: Rc::clone(leaders), expires_at: clock::now() + age_max };
        self.cached_leaders.insert(topic.to_owned(), cached);
    }
}

/// Returns `None` if the partition has no leader, and fails if it does not exist.
pub(super) fn find_leader(leaders: &Leaders, partition: i32) -> Result<Option<&Origin>, Failure> {
    match usize::try_from(partition).ok().and_then(|index| leaders.get(index)) {
        Some(leader) => Ok(leader.as_ref()),
        None => Err(refused(format!("the topic has no partition {partition}"))),
    }
}

fn partition_error_codes(response: &ProduceResponse) -> impl Iterator<Item = i16> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|partition| partition.error_code)
}
