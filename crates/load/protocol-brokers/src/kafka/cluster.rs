//! Connections to the brokers of a cluster, and its partition leaders.
//!
//! Any broker can say which broker leads a partition. Messages must go to that leader.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, Origin, clock};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::wire::{protocol_violation, refused};
use hyperscale_protocol::{Shared, Trace};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse,
};

use crate::broker::servers::ServerPool;
use crate::broker::step::Server;
use crate::kafka::api::{
    Acks, BROKER_TIMEOUT_MS, Request, check_error, kafka_string, precedes_append, topic_name,
};
use crate::kafka::connection::{Connection, Login};
use crate::kafka::retry::{Backoff, allows_resend, is_retriable};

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
    pool: Rc<ServerPool>,
    /// By topic.
    cached_leaders: BTreeMap<String, CachedLeaders>,
    /// A background task has no step whose timeout applies, so its requests need their own.
    is_in_background: bool,
}

struct CachedLeaders {
    leaders: Leaders,
    expires_at: Instant,
}

struct ProduceError {
    failure: Failure,
    /// The partitions whose batches may be sent again. It is empty after a permanent error.
    resendable: Vec<i32>,
}

impl From<Failure> for ProduceError {
    fn from(failure: Failure) -> Self {
        Self { failure, resendable: Vec::new() }
    }
}

impl Cluster {
    pub(super) fn new(shared: &Shared, server: Rc<Server<Login>>) -> Self {
        let pool = Rc::new(ServerPool::new(&server.url.origin, &server.login.brokers));
        Self::with_pool(shared, server, pool)
    }

    /// Starts with the brokers that other clients of the pool have discovered.
    pub(super) fn with_pool(
        shared: &Shared,
        server: Rc<Server<Login>>,
        pool: Rc<ServerPool>,
    ) -> Self {
        Self {
            shared: shared.clone(),
            server,
            idle_connections: Vec::new(),
            brokers: pool.candidates(),
            pool,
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
            ..Self::with_pool(&self.shared, Rc::clone(&self.server), Rc::clone(&self.pool))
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
        let mut candidates = self.brokers.clone();
        loop {
            let index = Box::pin(self.find_live_broker(&candidates, trace)).await?;
            let broker = &candidates.remove(index);

            // The broker is demoted in advance: if it is silent until the step times out, the next
            // step begins with another.
            self.demote(broker);
            match self.request(broker, request, trace).await {
                Ok(response) => {
                    // Move the broker from the end to the front.
                    self.brokers.rotate_right(1);
                    return Ok(response);
                }
                // The other brokers would refuse the same login.
                Err(failure) if candidates.is_empty() || failure.outcome == Outcome::Rejected => {
                    return Err(failure);
                }
                Err(failure) => trace.count_resend_after(failure.outcome, None),
            }
        }
    }

    /// Returns the index of a candidate to which there is an idle connection, possibly a new one.
    async fn find_live_broker(
        &mut self,
        candidates: &[Origin],
        trace: &Trace,
    ) -> Result<usize, Failure> {
        self.drop_closed_connections();
        if self.idle_connections.iter().any(|idle| Some(&idle.broker) == candidates.first()) {
            return Ok(0);
        }

        let search = self.pool.connect_to_any(candidates, trace, |broker| {
            Connection::open(&self.shared, broker, &self.server, trace)
        });
        let limit = if self.is_in_background { REQUEST_TIMEOUT } else { Duration::MAX };
        let (index, connection) =
            tokio::time::timeout(limit, search).await.map_err(|_elapsed| {
                Failure::new(Outcome::Timeout, format!("no broker has responded within {limit:?}"))
            })??;

        // An older connection is preferred, because it may still carry messages without `acks`.
        if self.idle_connections.iter().all(|idle| idle.broker != connection.broker) {
            self.idle_connections.push(Box::new(connection));
        }
        Ok(index)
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
        let request = produce_request(topic, batches, acks);
        match self.send_batches(leader, &request, trace).await {
            Ok(()) => Ok(()),
            Err(error) => Box::pin(self.resend_batches(topic, &request, acks, error, trace)).await,
        }
    }

    /// Sends the batches that met a temporary error to the current leaders of their partitions.
    async fn resend_batches(
        &mut self,
        topic: &str,
        original: &ProduceRequest,
        acks: Acks,
        error: ProduceError,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let batches: Vec<_> =
            batches_of(original).filter(|batch| error.resendable.contains(&batch.index)).collect();
        if batches.is_empty() {
            return Err(error.failure);
        }
        let mut backoff = Backoff::default();
        backoff.wait(error.failure, trace).await?;
        self.forget_leaders();

        for batch in batches {
            let request = produce_request(topic, vec![batch.clone()], acks);
            loop {
                let leader = self.leader(topic, batch.index, trace).await?;
                match self.send_batches(&leader, &request, trace).await {
                    Ok(()) => break,
                    Err(again) if again.resendable.is_empty() => return Err(again.failure),
                    Err(again) => backoff.wait(again.failure, trace).await?,
                }
                self.forget_leaders();
            }
        }
        Ok(())
    }

    async fn send_batches(
        &mut self,
        leader: &Origin,
        request: &ProduceRequest,
        trace: &Trace,
    ) -> Result<(), ProduceError> {
        let mut connection = match self.take_connection(leader, trace).await {
            Ok(connection) => connection,
            // Nothing was sent, and another broker may have taken over.
            Err(failure)
                if failure.kind == FailureKind::Refused || failure.outcome == Outcome::Reset =>
            {
                self.demote(leader);
                let resendable = batches_of(request).map(|batch| batch.index).collect();
                return Err(ProduceError { failure, resendable });
            }
            Err(failure) => return Err(failure.into()),
        };

        // The effect decides whether a retry is safe. It stays `Unknown` after a timeout, and also
        // after success: the step sets `Done` once all its requests have succeeded.
        let earlier_effect = trace.effect.replace(Some(Effect::Unknown));
        if request.acks == Acks::None as i16 {
            // The broker sends no response. The step's duration therefore says nothing about the
            // broker.
            trace.is_one_way.set(true);
            connection.send(request, trace).await?;
            self.idle_connections.push(connection);
            return Ok(());
        }

        let response = connection.request(request, trace).await?;
        self.idle_connections.push(connection);

        if partition_error_codes(&response).next().is_none() {
            return Err(protocol_violation("the broker says nothing about the messages").into());
        }
        // `precedes_append` is true for errors that a broker returns only before it stores a batch.
        if partition_error_codes(&response).all(precedes_append) {
            // This request stored nothing, but the step's request to another leader may have.
            trace.effect.set(earlier_effect);
        }
        // The code 0 means success. `None` adds no details to the error message.
        partition_error_codes(&response).try_for_each(|code| check_error(code, None)).map_err(
            |failure| ProduceError { failure, resendable: resendable_partitions(&response) },
        )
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
        self.cached_leaders.remove(topic);
        Err(refused(format!("the topic `{topic}` is missing, or has no leader")))
    }

    pub(super) fn forget_leaders(&mut self) {
        // The entries stay, to show that their topics have existed.
        let now = clock::now();
        for cached in self.cached_leaders.values_mut() {
            cached.expires_at = now;
        }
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
        let index = self.idle_connections.iter().position(|idle| idle.broker == *broker);
        let idle = index.map(|index| self.idle_connections.swap_remove(index));
        let mut connection = match idle.filter(|idle| !idle.is_known_closed()) {
            Some(connection) => connection,
            None => Box::new(
                Box::pin(Connection::open(&self.shared, broker, &self.server, trace)).await?,
            ),
        };

        if connection.is_login_due() {
            Box::pin(connection.log_in(&self.server, trace)).await?;
        }
        Ok(connection)
    }

    /// Adds new brokers, and drops those that have left, unless the user has named them.
    fn update_brokers(&mut self, metadata: &MetadataResponse) -> Result<(), Failure> {
        let live: Vec<Origin> = metadata
            .brokers
            .iter()
            .map(|broker| self.origin(&broker.host, broker.port))
            .collect::<Result<_, _>>()?;
        // A broker that is starting may know no others yet.
        if live.is_empty() {
            return Ok(());
        }

        self.pool.set_advertised(live.clone());
        self.brokers.retain(|broker| self.pool.is_given(broker) || live.contains(broker));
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

        // A broker that has just restarted may not know a topic yet. If the client has never seen
        // the topic either, its name is probably wrong.
        let is_missing = topic.error_code == ResponseError::UnknownTopicOrPartition.code()
            && missing_topic == MissingTopic::Report
            && !self.cached_leaders.contains_key(name);
        if is_missing || !is_retriable(topic.error_code) {
            check_error(topic.error_code, Some(&kafka_string(name)))?;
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

fn produce_request(topic: &str, batches: Vec<PartitionProduceData>, acks: Acks) -> ProduceRequest {
    let topic =
        TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(batches);
    ProduceRequest::default()
        .with_acks(acks as i16)
        .with_timeout_ms(BROKER_TIMEOUT_MS)
        .with_topic_data(vec![topic])
}

fn batches_of(request: &ProduceRequest) -> impl Iterator<Item = &PartitionProduceData> {
    request.topic_data.iter().flat_map(|topic| &topic.partition_data)
}

fn resendable_partitions(response: &ProduceResponse) -> Vec<i32> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let failed = partitions.filter(|partition| partition.error_code != 0);
    if failed.clone().all(|partition| allows_resend(partition.error_code)) {
        failed.map(|partition| partition.index).collect()
    } else {
        Vec::new()
    }
}

fn partition_error_codes(response: &ProduceResponse) -> impl Iterator<Item = i16> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|partition| partition.error_code)
}
