//! The Kafka requests that are in use, and the meaning of their error codes.

use hyperscale_net::Failure;
use hyperscale_protocol::wire::refused;
use kafka_protocol::messages::{ApiKey, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, StrBytes};
use kafka_protocol::{ResponseError, messages};

/// Maximum time for which a broker waits for other brokers.
pub(super) const BROKER_TIMEOUT_MS: i32 = 30_000;

/// Pairs a request with its response.
///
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

/// The replicas that must have a batch before the broker responds. The values are Kafka's.
#[derive(Clone, Copy, PartialEq)]
#[repr(i16)]
pub(super) enum Acks {
    All = -1,
    /// The broker does not respond at all.
    None = 0,
    Leader = 1,
}

pub(super) fn kafka_string(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn topic_name(topic: &str) -> TopicName {
    TopicName(kafka_string(topic))
}

/// Turns an error code into a failure. The code 0 means success.
pub(super) fn check_error(code: i16, details: Option<&StrBytes>) -> Result<(), Failure> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    Err(refused(match details {
        Some(details) => format!("{error:?} (error {code}): {}", details.as_str()),
        None => format!("{error:?} (error {code})"),
    }))
}

/// Whether a broker returns this error only before it appends a batch. Others, such as
/// `NotLeaderOrFollower`, can also come while it waits for the replicas (`DelayedProduce`).
pub(super) fn precedes_append(code: i16) -> bool {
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
