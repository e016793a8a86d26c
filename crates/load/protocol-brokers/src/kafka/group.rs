//! Membership in a consumer group, by the classic protocol with the assignor `range`.
//!
//! One broker coordinates the group. In a rebalance, all members send it `JoinGroup`, and it makes
//! one of them the group leader. That member assigns the partitions, and every member then learns
//! its own through `SyncGroup`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::Trace;
use hyperscale_protocol::wire::protocol_violation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, FindCoordinatorRequest, GroupId,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use crate::kafka::api::{check_error, kafka_string, topic_name};
use crate::kafka::cluster::{Cluster, MissingTopic};
use crate::kafka::decode::decode;
use crate::kafka::retry::{into_temporary, is_retriable};

/// The coordinator removes a member that sends no heartbeat, or does not rejoin, within this time.
const SESSION_TIMEOUT_MS: i32 = 10_000;
const NO_ERROR: i16 = 0;

/// The next offset of each partition.
pub(super) type Offsets = BTreeMap<i32, i64>;

#[derive(Debug, Clone)]
pub(super) struct Member {
    group: GroupId,
    coordinator: Origin,
    id: StrBytes,
    /// Rises with each rebalance.
    generation: i32,
}

/// A member with the partitions that it was assigned.
pub(super) struct Membership {
    pub(super) member: Member,
    pub(super) partitions: Vec<i32>,
}

/// Whether a member's assignment is still valid.
#[derive(PartialEq)]
pub(super) enum GroupState {
    Stable,
    MustRejoin,
}

impl Member {
    /// Joins a group. Returns `None` if the consumer has to try again.
    ///
    /// `identity` keeps the member ID between attempts. The coordinator rejects a new member's
    /// first attempt, and gives it the ID for the next one.
    pub(super) async fn join(
        identity: &RefCell<Option<Self>>,
        cluster: &mut Cluster,
        group: &str,
        topic: &str,
        trace: &Trace,
    ) -> Result<Option<Membership>, Failure> {
        let coordinator = find_coordinator(cluster, kafka_string(group), trace).await?;

        let group = GroupId(kafka_string(group));
        let member_id = identity.borrow().as_ref().map(|member| member.id.clone());
        let request = join_request(&group, member_id.unwrap_or_default(), topic)?;
        let joined = cluster.request(&coordinator, &request, trace).await?;

        // An error leaves the identity as it is. With a new ID, the group would wait for the old
        // member until its session expires.
        let state = group_state(joined.error_code)?;
        let member =
            Self { group, coordinator, id: joined.member_id, generation: joined.generation_id };
        let is_id_valid = joined.error_code != ResponseError::UnknownMemberId.code();
        // The consumer also uses `identity` to commit offsets, and to leave the group.
        identity.replace(is_id_valid.then(|| member.clone()));
        if state == GroupState::MustRejoin {
            return Ok(None);
        }

        let assignments = assign_partitions(cluster, &joined.members, trace).await?;
        member.sync_group(cluster, assignments, trace).await
    }

    /// Looks up the coordinator again. The membership stays valid if another broker takes over.
    pub(super) async fn with_current_coordinator(
        self,
        cluster: &mut Cluster,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let coordinator = find_coordinator(cluster, self.group.0.clone(), trace).await?;
        Ok(Self { coordinator, ..self })
    }

    /// Submits the assignments, which only the group leader has, and receives this member's own.
    async fn sync_group(
        self,
        cluster: &mut Cluster,
        assignments: Vec<SyncGroupRequestAssignment>,
        trace: &Trace,
    ) -> Result<Option<Membership>, Failure> {
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_assignments(assignments);
        let response = cluster.request(&self.coordinator, &request, trace).await?;
        if group_state(response.error_code)? == GroupState::MustRejoin {
            return Ok(None);
        }

        let assignment: ConsumerProtocolAssignment = decode_versioned(response.assignment)?;
        let partitions =
            assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        Ok(Some(Membership { member: self, partitions }))
    }

    /// Returns the offsets that the group has committed, or `None` if the member must rejoin.
    pub(super) async fn committed_offsets(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        partitions: &[i32],
        trace: &Trace,
    ) -> Result<Option<Offsets>, Failure> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(partitions.to_vec());
        let request = OffsetFetchRequest::default()
            .with_group_id(self.group.clone())
            .with_topics(Some(vec![topic]));
        let response = cluster.request(&self.coordinator, &request, trace).await?;

        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partition_error =
            results.clone().map(|result| result.error_code).find(|code| *code != NO_ERROR);
        if group_state(partition_error.unwrap_or(response.error_code))? == GroupState::MustRejoin {
            return Ok(None);
        }

        // A negative offset means that nothing was committed for the partition.
        let offsets = results
            .filter(|result| result.committed_offset >= 0)
            .map(|result| (result.partition_index, result.committed_offset));
        Ok(Some(offsets.collect()))
    }

    /// Stores the offsets at which the group's next reader of each partition continues. With
    /// `MustRejoin`, the coordinator has refused at least one of them.
    pub(super) async fn commit(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        offsets: &Offsets,
        trace: &Trace,
    ) -> Result<GroupState, Failure> {
        if offsets.is_empty() {
            return Ok(GroupState::Stable);
        }

        let partitions = offsets.iter().map(|(partition, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let response = cluster.request(&self.coordinator, &request, trace).await?;

        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let error = results.map(|result| result.error_code).find(|code| *code != NO_ERROR);
        group_state(error.unwrap_or(NO_ERROR))
    }

    pub(super) async fn heartbeat(
        &self,
        cluster: &mut Cluster,
        trace: &Trace,
    ) -> Result<GroupState, Failure> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        group_state(cluster.request(&self.coordinator, &request, trace).await?.error_code)
    }

    pub(super) async fn leave(&self, cluster: &mut Cluster, trace: &Trace) -> Result<(), Failure> {
        let request = LeaveGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone());
        group_state(cluster.request(&self.coordinator, &request, trace).await?.error_code).map(drop)
    }
}

/// Asks any broker for the coordinator of a group.
async fn find_coordinator(
    cluster: &mut Cluster,
    group: StrBytes,
    trace: &Trace,
) -> Result<Origin, Failure> {
    let request = FindCoordinatorRequest::default().with_key(group);
    let found = cluster.request_any(&request, trace).await?;
    check_group_error(found.error_code)?;
    cluster.origin(&found.host, found.port)
}

fn check_group_error(code: i16) -> Result<(), Failure> {
    let result = check_error(code, None);
    if is_retriable(code) { result.map_err(into_temporary) } else { result }
}

/// Interprets an error code. A rebalance is not a failure.
fn group_state(code: i16) -> Result<GroupState, Failure> {
    use ResponseError as E;
    match E::try_from_code(code) {
        Some(
            E::RebalanceInProgress
            | E::IllegalGeneration
            | E::UnknownMemberId
            | E::MemberIdRequired,
        ) => Ok(GroupState::MustRejoin),
        _ => check_group_error(code).map(|()| GroupState::Stable),
    }
}

/// A new member has an empty ID.
fn join_request(
    group: &GroupId,
    member_id: StrBytes,
    topic: &str,
) -> Result<JoinGroupRequest, Failure> {
    let subscription =
        ConsumerProtocolSubscription::default().with_topics(vec![kafka_string(topic)]);
    let assignor = JoinGroupRequestProtocol::default()
        .with_name(kafka_string("range"))
        .with_metadata(encode_versioned(&subscription)?);

    Ok(JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(SESSION_TIMEOUT_MS)
        .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
        .with_member_id(member_id)
        .with_protocol_type(kafka_string("consumer"))
        .with_protocols(vec![assignor]))
}

/// Divides each topic's partitions among its subscribers. `members` is empty unless this consumer
/// is the group leader.
async fn assign_partitions(
    cluster: &mut Cluster,
    members: &[JoinGroupResponseMember],
    trace: &Trace,
) -> Result<Vec<SyncGroupRequestAssignment>, Failure> {
    // The values are indexes into `members`.
    let mut subscribers_by_topic = BTreeMap::<StrBytes, Vec<usize>>::new();
    for (index, member) in members.iter().enumerate() {
        let subscription: ConsumerProtocolSubscription = decode_versioned(member.metadata.clone())?;
        for topic in subscription.topics {
            subscribers_by_topic.entry(topic).or_default().push(index);
        }
    }

    // Partitions may have been added while the members were joining.
    cluster.forget_leaders();
    let mut assignments = vec![ConsumerProtocolAssignment::default(); members.len()];
    for (topic, subscribers) in subscribers_by_topic {
        // `leaders` has one entry per partition. With `Report`, a missing topic is an error, and is
        // not created.
        let partition_count = cluster.leaders(&topic, MissingTopic::Report, trace).await?.len();
        for (rank, member) in subscribers.iter().enumerate() {
            let range = TopicPartition::default()
                .with_topic(topic_name(&topic))
                .with_partitions(partition_range(rank, subscribers.len(), partition_count));
            assignments[*member].assigned_partitions.push(range);
        }
    }

    let encoded = members.iter().zip(&assignments).map(|(member, assignment)| {
        Ok(SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(encode_versioned(assignment)?))
    });
    encoded.collect()
}

/// Splits the partitions into consecutive ranges of nearly equal size, one per subscriber, and
/// returns the range at position `rank`.
fn partition_range(rank: usize, subscriber_count: usize, partition_count: usize) -> Vec<i32> {
    (0..)
        .zip(0..partition_count)
        .filter(|(_, index)| index * subscriber_count / partition_count == rank)
        .map(|(partition, _)| partition)
        .collect()
}

/// Encodes a subscription or an assignment, preceded by its version, 0.
fn encode_versioned(value: &impl Encodable) -> Result<Bytes, Failure> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    value.encode(&mut bytes, 0).map_err(protocol_violation)?;
    Ok(bytes.freeze())
}

/// Reads any version as version 0, because later versions only append fields.
fn decode_versioned<T: Decodable + Default>(mut bytes: Bytes) -> Result<T, Failure> {
    match bytes.try_get_i16() {
        Ok(_version) => decode(bytes, 0),
        Err(_empty) => Ok(T::default()),
    }
}
