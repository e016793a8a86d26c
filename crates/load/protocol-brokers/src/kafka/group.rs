//! Membership in a consumer group, by the classic protocol with the assignor `range`.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::Trace;
use hyperscale_protocol::wire::broken;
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

use crate::kafka::cluster::{Cluster, check, text, topic_name};
use crate::kafka::decode::decode;

const SESSION_MS: i32 = 10_000;

/// The next offset of each partition.
pub(super) type Offsets = BTreeMap<i32, i64>;

#[derive(Debug, Clone)]
pub(super) struct Member {
    group: GroupId,
    coordinator: Origin,
    id: StrBytes,
    generation: i32,
}

/// False if the member must rejoin the group.
fn is_stable(code: i16) -> Result<bool, Failure> {
    use ResponseError as E;
    match E::try_from_code(code) {
        Some(
            E::RebalanceInProgress
            | E::IllegalGeneration
            | E::UnknownMemberId
            | E::MemberIdRequired
            | E::NotCoordinator
            | E::CoordinatorNotAvailable
            | E::CoordinatorLoadInProgress,
        ) => Ok(false),
        _ => check(code, None).map(|()| true),
    }
}

/// Encodes a value after its version, 0. Later versions only append fields.
fn pack(value: &impl Encodable) -> Result<Bytes, Failure> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    value.encode(&mut bytes, 0).map_err(broken)?;
    Ok(bytes.freeze())
}

fn unpack<T: Decodable + Default>(mut bytes: Bytes) -> Result<T, Failure> {
    match bytes.try_get_i16() {
        Ok(_version) => decode(bytes, 0),
        Err(_empty) => Ok(T::default()),
    }
}

/// Assigns each member of a topic a range of its partitions. Only the group leader has `members`.
async fn assign(
    cluster: &mut Cluster,
    members: &[JoinGroupResponseMember],
    trace: &Trace,
) -> Result<Vec<SyncGroupRequestAssignment>, Failure> {
    let mut topics = BTreeMap::<StrBytes, Vec<usize>>::new();
    for (at, member) in members.iter().enumerate() {
        let wanted: ConsumerProtocolSubscription = unpack(member.metadata.clone())?;
        wanted.topics.into_iter().for_each(|topic| topics.entry(topic).or_default().push(at));
    }
    cluster.forget_leaders();
    let mut shares = vec![ConsumerProtocolAssignment::default(); members.len()];
    for (topic, takers) in topics {
        let count = cluster.leaders(&topic, false, trace).await?.len();
        for (place, member) in takers.iter().enumerate() {
            let own = (0..)
                .zip(0..count)
                .filter(|(_, at)| at * takers.len() / count == place)
                .map(|(partition, _)| partition);
            let share = TopicPartition::default()
                .with_topic(topic_name(&topic))
                .with_partitions(own.collect());
            shares[*member].assigned_partitions.push(share);
        }
    }
    let each = members.iter().zip(&shares).map(|(member, share)| {
        Ok(SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(pack(share)?))
    });
    each.collect()
}

impl Member {
    /// Joins, and returns the member's partitions; `None` if it has to try again.
    pub(super) async fn join(
        member: &std::cell::RefCell<Option<Self>>,
        cluster: &mut Cluster,
        (group, topic): (&str, &str),
        trace: &Trace,
    ) -> Result<Option<(Self, Vec<i32>)>, Failure> {
        let found = cluster
            .request_any(&FindCoordinatorRequest::default().with_key(text(group)), trace)
            .await?;
        if !is_stable(found.error_code)? {
            return Ok(None);
        }
        let (coordinator, group) = (cluster.origin(&found.host, found.port)?, GroupId(text(group)));
        let wanted = pack(&ConsumerProtocolSubscription::default().with_topics(vec![text(topic)]))?;
        let request = JoinGroupRequest::default()
            .with_group_id(group.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_member_id(
                member.borrow().as_ref().map(|known| known.id.clone()).unwrap_or_default(),
            )
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(wanted),
            ]);
        let joined = cluster.request(&coordinator, &request, trace).await?;
        let own =
            Self { group, coordinator, id: joined.member_id, generation: joined.generation_id };
        let is_known = joined.error_code != ResponseError::UnknownMemberId.code();
        member.replace(is_known.then(|| own.clone()));
        if !is_stable(joined.error_code)? {
            return Ok(None);
        }
        let request = SyncGroupRequest::default()
            .with_group_id(own.group.clone())
            .with_generation_id(own.generation)
            .with_member_id(own.id.clone())
            .with_assignments(assign(cluster, &joined.members, trace).await?);
        let synced = cluster.request(&own.coordinator, &request, trace).await?;
        if !is_stable(synced.error_code)? {
            return Ok(None);
        }
        let share: ConsumerProtocolAssignment = unpack(synced.assignment)?;
        Ok(Some((
            own,
            share.assigned_partitions.into_iter().flat_map(|it| it.partitions).collect(),
        )))
    }

    /// The committed offsets of the group; `None` if the member has to try again.
    pub(super) async fn offsets(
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
        let found = cluster.request(&self.coordinator, &request, trace).await?;
        let all = || found.topics.iter().flat_map(|topic| &topic.partitions);
        let code =
            all().map(|it| it.error_code).find(|code| *code != 0).unwrap_or(found.error_code);
        let known = all()
            .filter(|it| it.committed_offset >= 0)
            .map(|it| (it.partition_index, it.committed_offset));
        Ok(is_stable(code)?.then(|| known.collect()))
    }

    /// Returns whether the group is stable.
    pub(super) async fn commit(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        offsets: &Offsets,
        trace: &Trace,
    ) -> Result<bool, Failure> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let each = offsets.iter().map(|(partition, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![
                OffsetCommitRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(each.collect()),
            ]);
        let done = cluster.request(&self.coordinator, &request, trace).await?;
        is_stable(
            done.topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code)
                .find(|code| *code != 0)
                .unwrap_or(0),
        )
    }

    /// Returns whether the group is stable.
    pub(super) async fn heartbeat(
        &self,
        cluster: &mut Cluster,
        trace: &Trace,
    ) -> Result<bool, Failure> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        is_stable(cluster.request(&self.coordinator, &request, trace).await?.error_code)
    }

    pub(super) async fn leave(&self, cluster: &mut Cluster, trace: &Trace) -> Result<(), Failure> {
        let request = LeaveGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone());
        is_stable(cluster.request(&self.coordinator, &request, trace).await?.error_code).map(drop)
    }
}
