//! Connections to the brokers of a cluster, and its partition leaders.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{BufMut as _, Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::wire::{Wire, broken, closed, foreign, refused};
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared, Trace};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, CreateTopicsRequest, MetadataRequest, MetadataResponse,
    ProduceRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
    TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, StrBytes};
use kafka_protocol::{ResponseError, messages};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};

use crate::broker::step::Server;
use crate::kafka::decode::decode;

/// Maximum time for which a broker waits for other brokers.
pub(super) const BROKER_TIMEOUT_MS: i32 = 30_000;
/// The SASL mechanisms: as users write them, and as brokers do. The first is the default.
pub(super) const MECHANISMS: [(&str, &str); 3] =
    [("plain", "PLAIN"), ("scram-sha-256", "SCRAM-SHA-256"), ("scram-sha-512", "SCRAM-SHA-512")];
/// Kafka itself allows 16,384.
const SCRAM_ITERATIONS_MAX: u32 = 100_000;

/// The library panics on a truncated attribute, and runs any number of iterations.
fn check_scram(challenge: &[u8]) -> Result<(), Failure> {
    let is_few = |digits: &[u8]| {
        let count = str::from_utf8(digits).ok().and_then(|it| it.parse::<u32>().ok());
        count.is_some_and(|count| count <= SCRAM_ITERATIONS_MAX)
    };
    challenge.split(|byte| *byte == b',').try_for_each(|attribute| match attribute {
        [b'i', b'=', digits @ ..] if !is_few(digits) => {
            Err(broken(format!("SCRAM asks for more than {SCRAM_ITERATIONS_MAX} iterations")))
        }
        [] | [_] => Err(broken("invalid SCRAM challenge")),
        _ => Ok(()),
    })
}

/// The library has such a trait only with its broker half, which doubles its build time.
pub(super) trait Request: Message + Encodable + HeaderVersion {
    const API: ApiKey;
    /// The newest version that is used. Kafka 2.3 to 4 has them all.
    const NEWEST: i16;
    type Response: Decodable + HeaderVersion;
}

macro_rules! requests {
    ($($api:ident $newest:literal: $request:ident -> $response:ident,)*) => {$(
        impl Request for messages::$request {
            const API: ApiKey = ApiKey::$api;
            const NEWEST: i16 = $newest;
            type Response = messages::$response;
        }
    )*};
}

requests! {
    ApiVersions 0: ApiVersionsRequest -> ApiVersionsResponse,
    CreateTopics 4: CreateTopicsRequest -> CreateTopicsResponse,
    DeleteTopics 3: DeleteTopicsRequest -> DeleteTopicsResponse,
    Fetch 11: FetchRequest -> FetchResponse,
    FindCoordinator 2: FindCoordinatorRequest -> FindCoordinatorResponse,
    Heartbeat 3: HeartbeatRequest -> HeartbeatResponse,
    JoinGroup 5: JoinGroupRequest -> JoinGroupResponse,
    LeaveGroup 1: LeaveGroupRequest -> LeaveGroupResponse,
    ListOffsets 3: ListOffsetsRequest -> ListOffsetsResponse,
    Metadata 7: MetadataRequest -> MetadataResponse,
    OffsetCommit 7: OffsetCommitRequest -> OffsetCommitResponse,
    OffsetFetch 5: OffsetFetchRequest -> OffsetFetchResponse,
    Produce 7: ProduceRequest -> ProduceResponse,
    SaslAuthenticate 1: SaslAuthenticateRequest -> SaslAuthenticateResponse,
    SaslHandshake 1: SaslHandshakeRequest -> SaslHandshakeResponse,
    SyncGroup 3: SyncGroupRequest -> SyncGroupResponse,
}

/// Number of polls, and their interval, while a new topic elects its leaders.
const ELECTION: (u32, Duration) = (50, Duration::from_millis(100));

/// `metadata.max.age.ms` of Java's client, and our age while a partition has no leader.
const LEADERS_AGE_MAX: [Duration; 2] = [Duration::from_secs(300), Duration::from_secs(1)];
/// Its `request.timeout.ms`, and its limit for joining a group, which waits for the other members.
const REQUEST_MAX: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(305)];

/// The leader of each partition, if it has one.
pub(super) type Leaders = Rc<[Option<Origin>]>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Login {
    pub(super) brokers: Vec<Origin>,
    pub(super) mechanism: String,
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn topic_name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

/// The failure of an error code.
pub(super) fn check(code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    Err(refused(format!(
        "{error:?} (error {code}){}",
        message.map_or_else(String::new, |it| format!(": {}", it.as_str()))
    )))
}

/// Whether a broker returns this error only before it appends a batch. Others, such as
/// `NotLeaderOrFollower`, can also come while it waits for the replicas (`DelayedProduce`).
fn precedes_append(code: i16) -> bool {
    use ResponseError as E;
    matches!(
        E::try_from_code(code),
        Some(
            E::CorruptMessage
                | E::MessageTooLarge
                | E::InvalidTopicException
                | E::RecordListTooLarge
                | E::NotEnoughReplicas
                | E::InvalidRequiredAcks
                | E::TopicAuthorizationFailed
                | E::ClusterAuthorizationFailed
                | E::InvalidTimestamp
                | E::UnsupportedForMessageFormat
                | E::UnsupportedCompressionType
                | E::InvalidRecord
        )
    )
}

struct Connection {
    wire: Wire,
    /// The newest version of each request that the broker knows.
    versions: HashMap<i16, i16>,
    last_id: i32,
}

impl Connection {
    async fn open(
        shared: &Shared,
        origin: &Origin,
        server: &Server<Login>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let wire = Wire::open(shared, origin, None, trace).await?;
        let mut own = Self { wire, versions: [(ApiKey::ApiVersions as i16, 0)].into(), last_id: 0 };
        let known = own.request(&ApiVersionsRequest::default(), trace).await?;
        check(known.error_code, None)?;
        own.versions = known.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect();
        if let Some(user) = &server.url.user {
            own.log_in(
                user,
                server.url.password.as_deref().unwrap_or_default(),
                &server.login.mechanism,
                trace,
            )
            .await?;
        }
        Ok(own)
    }

    async fn log_in(
        &mut self,
        user: &str,
        password: &str,
        mechanism: &str,
        trace: &Trace,
    ) -> Result<(), Failure> {
        check(
            self.request(&SaslHandshakeRequest::default().with_mechanism(text(mechanism)), trace)
                .await?
                .error_code,
            None,
        )?;
        let config = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned())
            .map_err(broken)?;
        let mechanism = Mechname::parse(mechanism.as_bytes()).map_err(broken)?;
        let mut login = SASLClient::new(config).start_suggested(&[mechanism]).map_err(broken)?;
        let mut challenge: Option<Bytes> = None;
        loop {
            let mut response = Vec::new();
            let is_finished =
                login.step(challenge.as_deref(), &mut response).map_err(refused)?.is_finished();
            if !response.is_empty() {
                let reply = self
                    .request(
                        &SaslAuthenticateRequest::default().with_auth_bytes(response.into()),
                        trace,
                    )
                    .await?;
                check(reply.error_code, reply.error_message.as_ref())?;
                if mechanism.starts_with("SCRAM") {
                    check_scram(&reply.auth_bytes)?;
                }
                challenge = Some(reply.auth_bytes);
            }
            if is_finished {
                return Ok(());
            }
        }
    }

    /// Sends a request, and returns the API version that it used.
    async fn send<R: Request>(&mut self, request: &R, trace: &Trace) -> Result<i16, Failure> {
        let known = self.versions.get(&(R::API as i16));
        let version = known.map(|known| R::NEWEST.min(*known)).filter(|it| *it >= R::VERSIONS.min);
        let version =
            version.ok_or_else(|| refused(format!("the broker does not support {:?}", R::API)))?;
        self.last_id = self.last_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::API as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.last_id)
            .with_client_id(Some(StrBytes::from_static_str("hyperscale")));
        let mut out = BytesMut::with_capacity(512);
        out.put_u32(0);
        header
            .encode(&mut out, R::header_version(version))
            .and_then(|()| request.encode(&mut out, version))
            .map_err(broken)?;
        let length = u32::try_from(out.len() - 4).map_err(broken)?;
        out[..4].copy_from_slice(&length.to_be_bytes());
        self.wire.send(&out, trace).await.map(|()| version)
    }

    async fn request<R: Request>(
        &mut self,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let version = self.send(request, trace).await?;
        loop {
            if let Some(&[a, b, c, d, ref id @ ..]) = self.wire.input.first_chunk::<8>() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize + 4;
                if *id != self.last_id.to_be_bytes() || length > KEPT_BYTES_MAX {
                    return Err(foreign("Kafka", &self.wire.input));
                }
                if self.wire.input.len() >= length {
                    let mut bytes = self.wire.input.split_to(length).freeze().split_off(4);
                    ResponseHeader::decode(&mut bytes, R::Response::header_version(version))
                        .map_err(broken)?;
                    return decode(bytes, version);
                }
            }
            self.wire.fill(trace).await?;
        }
    }
}

pub(super) struct Cluster {
    shared: Shared,
    server: Rc<Server<Login>>,
    open: Vec<(Origin, Box<Connection>)>,
    /// The brokers to ask for metadata. The one that has failed last is the last.
    brokers: Vec<Origin>,
    /// The leaders of each topic, with the time until which they are used.
    leaders: BTreeMap<String, (Leaders, Instant)>,
    /// Whether it works between steps, where no step's timeout applies.
    is_unattended: bool,
}

impl Cluster {
    pub(super) fn new(shared: &Shared, server: Rc<Server<Login>>) -> Self {
        let brokers =
            [&server.url.origin].into_iter().chain(&server.login.brokers).cloned().collect();
        let (open, leaders) = Default::default();
        Self { shared: shared.clone(), server, open, brokers, leaders, is_unattended: false }
    }

    /// The same cluster for a consumer, over separate connections: a broker serves each connection's requests in
    /// order.
    pub(super) fn another(&self) -> Self {
        Self {
            brokers: self.brokers.clone(),
            is_unattended: true,
            ..Self::new(&self.shared, Rc::clone(&self.server))
        }
    }

    pub(super) fn origin(&self, host: &str, port: i32) -> Result<Origin, Failure> {
        Ok(Origin {
            is_tls: self.server.url.origin.is_tls,
            host: host.to_owned(),
            port: port.try_into().map_err(broken)?,
        })
    }

    /// Removes a connection while it is used, so that no call reads the response to a cancelled
    /// one.
    async fn take(
        &mut self,
        broker: &Origin,
        trace: &Trace,
    ) -> Result<(Origin, Box<Connection>), Failure> {
        let found = self
            .open
            .iter()
            .position(|(origin, _)| origin == broker)
            .map(|at| self.open.swap_remove(at));
        match found.filter(|(_, connection)| !connection.wire.stream.is_known_closed()) {
            Some(found) => Ok(found),
            None => Ok((
                broker.clone(),
                Box::new(
                    Box::pin(Connection::open(&self.shared, broker, &self.server, trace)).await?,
                ),
            )),
        }
    }

    pub(super) async fn request<R: Request>(
        &mut self,
        broker: &Origin,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let limit =
            self.is_unattended.then(|| REQUEST_MAX[usize::from(R::API == ApiKey::JoinGroup)]);
        let exchange = async {
            let mut taken = self.take(broker, trace).await?;
            let response = taken.1.request(request, trace).await?;
            self.open.push(taken);
            Ok(response)
        };
        let Some(limit) = limit else { return exchange.await };
        tokio::time::timeout(limit, exchange).await.unwrap_or_else(|_late| {
            self.demote(broker);
            let why = format!(
                "{}:{} has not answered {:?} within {limit:?}",
                broker.host,
                broker.port,
                R::API
            );
            Err(Failure::new(Outcome::Timeout, why))
        })
    }

    /// Asks this broker for metadata only after all others.
    pub(super) fn demote(&mut self, broker: &Origin) {
        if let Some(at) = self.brokers.iter().position(|known| known == broker) {
            self.brokers[at..].rotate_left(1);
        }
    }

    /// Without `acks`, a broker closes the connection to say that it is not the leader.
    pub(super) fn notice_closed(&mut self) {
        let count = self.open.len();
        self.open.retain(|(_, connection)| !connection.wire.stream.is_known_closed());
        if self.open.len() < count {
            self.forget_leaders();
        }
    }

    /// Appends batches to partitions of one leader. With `acks` 0, the broker does not respond.
    pub(super) async fn produce(
        &mut self,
        leader: &Origin,
        topic: &str,
        batches: Vec<PartitionProduceData>,
        acks: i16,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let topic =
            TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(batches);
        let request = ProduceRequest::default()
            .with_acks(acks)
            .with_timeout_ms(BROKER_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        let mut taken = self.take(leader, trace).await?;
        let before = trace.effect.replace(Some(Effect::Unknown));
        if acks == 0 {
            trace.is_one_way.set(true);
            taken.1.send(&request, trace).await?;
            self.open.push(taken);
            return Ok(());
        }
        let response = taken.1.request(&request, trace).await?;
        self.open.push(taken);
        let codes = || {
            response.responses.iter().flat_map(|it| &it.partition_responses).map(|it| it.error_code)
        };
        if codes().next().is_none() {
            return Err(broken("the broker says nothing about the messages"));
        }
        if codes().all(precedes_append) {
            trace.effect.set(before);
        }
        codes().try_for_each(|code| check(code, None))
    }

    /// The broker that manages topics.
    pub(super) fn controller(&self, known: &MetadataResponse) -> Result<Origin, Failure> {
        let named = known.brokers.iter().find(|it| it.node_id == known.controller_id);
        let found = named.or(known.brokers.first());
        let found = found.ok_or_else(|| broken("the cluster has no broker"))?;
        self.origin(&found.host, found.port)
    }

    /// Creates a topic unless it exists.
    pub(super) async fn create_topic(
        &mut self,
        controller: &Origin,
        topic: CreatableTopic,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let response = self.request(controller, &request, trace).await?;
        let exists = ResponseError::TopicAlreadyExists.code();
        let mut refusals = response.topics.iter().filter(|it| it.error_code != exists);
        refusals.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    }

    /// Tries the known brokers until one responds.
    pub(super) async fn request_any<R: Request>(
        &mut self,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let mut failure = None;
        for broker in &self.brokers.clone() {
            // If it is silent until the step times out, the next step begins with another.
            self.demote(broker);
            match self.request(broker, request, trace).await {
                Ok(response) => {
                    self.brokers.rotate_right(1);
                    return Ok(response);
                }
                Err(this) => failure = Some(this.or_earlier(failure)),
            }
        }
        Err(failure.unwrap_or_else(closed))
    }

    /// Brokers and topics; `None` asks for all topics.
    pub(super) async fn metadata(
        &mut self,
        topics: Option<&[&str]>,
        creates: bool,
        trace: &Trace,
    ) -> Result<MetadataResponse, Failure> {
        let topics = topics.map(|all| {
            all.iter()
                .map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(it))))
                .collect()
        });
        let request =
            MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(creates);
        let known = self.request_any(&request, trace).await?;
        let live = known
            .brokers
            .iter()
            .map(|it| self.origin(&it.host, it.port))
            .collect::<Result<Vec<_>, _>>()?;
        let is_named =
            |it: &Origin| *it == self.server.url.origin || self.server.login.brokers.contains(it);
        self.brokers.retain(|broker| is_named(broker) || live.contains(broker));
        for broker in live {
            if !self.brokers.contains(&broker) {
                self.brokers.push(broker);
            }
        }
        Ok(known)
    }

    /// The leader of one partition. It waits for an election.
    pub(super) async fn leader(
        &mut self,
        topic: &str,
        partition: i32,
        trace: &Trace,
    ) -> Result<Origin, Failure> {
        for _ in 0..ELECTION.0 {
            let leaders = self.leaders(topic, false, trace).await?;
            let leader = usize::try_from(partition).map_or(None, |at| leaders.get(at));
            if let Some(leader) =
                leader.ok_or_else(|| refused(format!("the topic has no partition {partition}")))?
            {
                return Ok(leader.clone());
            }
            clock::sleep_until(clock::now() + ELECTION.1).await;
            self.forget_leaders();
        }
        Err(refused(format!("partition {partition} of `{topic}` has no leader")))
    }

    /// The leaders of a topic, once at least one partition has one.
    pub(super) async fn leaders(
        &mut self,
        topic: &str,
        creates: bool,
        trace: &Trace,
    ) -> Result<Leaders, Failure> {
        if let Some((known, _)) = self.leaders.get(topic).filter(|(_, until)| clock::now() < *until)
        {
            return Ok(Rc::clone(known));
        }
        for _ in 0..ELECTION.0 {
            let MetadataResponse { brokers, mut topics, .. } =
                Box::pin(self.metadata(Some(&[topic]), creates, trace)).await?;
            let mut found =
                topics.pop().ok_or_else(|| broken("the broker says nothing about the topic"))?;
            match ResponseError::try_from_code(found.error_code) {
                Some(ResponseError::LeaderNotAvailable) => {}
                Some(ResponseError::UnknownTopicOrPartition) if creates => {}
                _ => check(found.error_code, Some(&text(topic)))?,
            }
            found.partitions.sort_by_key(|partition| partition.partition_index);
            let leaders = found.partitions.iter().map(|partition| {
                let leader = brokers.iter().find(|it| it.node_id == partition.leader_id);
                leader.map(|it| self.origin(&it.host, it.port)).transpose()
            });
            let leaders: Leaders = leaders.collect::<Result<_, _>>()?;
            if leaders.iter().any(Option::is_some) {
                let until = clock::now() + LEADERS_AGE_MAX[usize::from(leaders.contains(&None))];
                self.leaders.insert(topic.to_owned(), (Rc::clone(&leaders), until));
                return Ok(leaders);
            }
            clock::sleep_until(clock::now() + ELECTION.1).await;
        }
        Err(refused(format!("the topic `{topic}` is missing, or has no leader")))
    }

    pub(super) fn forget_leaders(&mut self) {
        self.leaders.clear();
    }
}
