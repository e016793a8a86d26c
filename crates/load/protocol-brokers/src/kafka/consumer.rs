//! A subscription: a task that fetches the partitions of a topic into an inbox, even between the
//! steps of its VU.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{select, select_all};
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::wire::{broken, refused};
use hyperscale_protocol::{Pump, Trace};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest};

use crate::broker::state::{Delivery, Mailbox};
use crate::kafka::batches;
use crate::kafka::cluster::{Cluster, check, topic_name};
use crate::kafka::group::{Member, Offsets};

const HEARTBEAT: Duration = Duration::from_secs(1);
/// Pauses before a consumer restarts: after a change in the cluster, and after a failure.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];
/// The times of `ListOffsets` that stand for the end and the start of a partition.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const FETCH_WAIT_MS: i32 = 250;
const FETCH_BYTES: i32 = 1 << 20;

#[derive(Debug, Clone)]
pub(super) struct Subscription {
    pub(super) group: Option<String>,
    pub(super) partition: Option<i32>,
    pub(super) is_from_start: bool,
    pub(super) creates: bool,
}

pub(super) struct Consumer {
    topic: String,
    subscription: Subscription,
    mail: Mailbox,
    pub(super) inbox: usize,
    /// The next offsets to fetch.
    fetched: RefCell<Offsets>,
    /// The offsets that steps have consumed, which are committed to the group.
    pub(super) taken: RefCell<Offsets>,
    member: RefCell<Option<Member>>,
    /// Changes with each partition assignment.
    assignment: Cell<u64>,
    is_ready: Cell<bool>,
    /// The time of the subscription, for the partitions that had no leader then, or did not exist.
    since_ms: i64,
    trace: Trace,
}

/// Whether an error only says that the leaders are not what we know.
fn has_moved(code: i16) -> bool {
    use ResponseError as E;
    matches!(
        E::try_from_code(code),
        Some(
            E::NotLeaderOrFollower
                | E::FencedLeaderEpoch
                | E::UnknownLeaderEpoch
                | E::LeaderNotAvailable
                | E::ReplicaNotAvailable
                | E::OffsetNotAvailable
                | E::KafkaStorageError
        )
    )
}

impl Consumer {
    /// Returns once the start offsets are known, so that no later message is missed.
    pub(super) async fn start(
        mut cluster: Cluster,
        topic: &str,
        subscription: Subscription,
        mail: &Mailbox,
        inbox: usize,
    ) -> Result<(Rc<Self>, Pump), Failure> {
        let (fetched, taken, member, assignment, is_ready, trace) = Default::default();
        let consumer = Rc::new(Self {
            topic: topic.to_owned(),
            subscription,
            mail: Rc::clone(mail),
            inbox,
            fetched,
            taken,
            member,
            assignment,
            is_ready,
            since_ms: clock::wall_millis().cast_signed(),
            trace,
        });
        let own = Rc::clone(&consumer);
        let pump = Pump::new(async move {
            loop {
                let failure = Box::pin(own.consume(&mut cluster)).await.err();
                let pause = PAUSES[usize::from(failure.is_some())];
                failure.into_iter().for_each(|failure| own.report(failure));
                clock::sleep_until(clock::now() + pause).await;
            }
        });
        poll_fn(|cx| match consumer.is_ready.get() {
            true => Poll::Ready(Ok(())),
            false => mail.borrow_mut().poll_failure(cx).map(Err),
        })
        .await?;
        Ok((consumer, pump))
    }

    fn report(&self, failure: Failure) {
        let mail = &mut *self.mail.borrow_mut();
        mail.pending_failure = Some(failure);
        mail.wake_caller();
    }

    /// Fetches until leaders or members change.
    async fn consume(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let Self { topic, subscription, trace, .. } = self;
        cluster.forget_leaders();
        let leaders = cluster.leaders(topic, subscription.creates, trace).await?;
        let mut partitions: Vec<i32> = subscription
            .partition
            .map_or_else(|| (0..).take(leaders.len()).collect(), |one| vec![one]);
        let mut member = None;
        if let Some(group) = &subscription.group {
            // Unconsumed messages go to the next owner of their partition.
            self.mail.borrow_mut().discard(self.inbox);
            self.commit(cluster).await?;
            let Some((joined, own)) =
                Member::join(&self.member, cluster, (group, topic), trace).await?
            else {
                return Ok(());
            };
            let Some(mut offsets) = joined.offsets(cluster, topic, &own, trace).await? else {
                return Ok(());
            };
            // A commit during a rebalance may have been refused.
            for (partition, taken) in
                self.taken.take().into_iter().filter(|(it, _)| own.contains(it))
            {
                offsets
                    .entry(partition)
                    .and_modify(|known| *known = taken.max(*known))
                    .or_insert(taken);
            }
            self.fetched.replace(offsets);
            self.assignment.set(fastrand::u64(..));
            (member, partitions) = (Some(joined), own);
        }
        let mut by_leader = Vec::<(&Origin, Vec<i32>)>::new();
        for partition in partitions {
            let leader = usize::try_from(partition).map_or(None, |at| leaders.get(at));
            let leader =
                leader.ok_or_else(|| refused(format!("the topic has no partition {partition}")))?;
            let Some(leader) = leader else { continue };
            let is_late = self.is_ready.get() && subscription.group.is_none();
            let is_known = self.fetched.borrow().contains_key(&partition);
            if !is_known && !self.begin(cluster, leader, partition, is_late).await? {
                return Ok(());
            }
            match by_leader.iter_mut().find(|(known, _)| *known == leader) {
                Some((_, own)) => own.push(partition),
                None => by_leader.push((leader, vec![partition])),
            }
        }
        self.taken.replace(self.fetched.borrow().clone());
        self.is_ready.set(true);
        self.mail.borrow_mut().wake_caller();
        let fetches: Vec<_> = by_leader
            .iter()
            .map(|(leader, own)| Box::pin(self.fetch(cluster.another(), leader, own)))
            .collect();
        let failed = Cell::new(None);
        let fetching = async {
            if fetches.is_empty() {
                std::future::pending().await
            } else {
                let (ended, at, _) = select_all(fetches).await;
                failed.set(ended.is_err().then_some(by_leader[at].0));
                ended
            }
        };
        let beating = async {
            loop {
                if let Some(member) = &member
                    && !(self.commit(cluster).await? && member.heartbeat(cluster, trace).await?)
                {
                    return Ok(());
                }
                clock::sleep_until(clock::now() + HEARTBEAT).await;
                if cluster.leaders(topic, false, trace).await? != leaders {
                    return Ok(());
                }
            }
        };
        let ended = select(pin!(fetching), pin!(beating)).await.factor_first().0;
        failed.get().into_iter().for_each(|leader| cluster.demote(leader));
        ended
    }

    /// Sets the offset of a partition to its start or its end. Returns false if its leader has
    /// moved. A partition that is late begins at the time of the subscription.
    async fn begin(
        &self,
        cluster: &mut Cluster,
        leader: &Origin,
        partition: i32,
        is_late: bool,
    ) -> Result<bool, Failure> {
        let time = if self.subscription.is_from_start { EARLIEST } else { LATEST };
        let Some(mut offset) = self.offset_at(cluster, leader, partition, time).await? else {
            return Ok(false);
        };
        if is_late && time == LATEST {
            let Some(since) = self.offset_at(cluster, leader, partition, self.since_ms).await?
            else {
                return Ok(false);
            };
            // It is negative if there is no such message.
            offset = if since < 0 { offset } else { since.min(offset) };
        }
        self.fetched.borrow_mut().insert(partition, offset);
        Ok(true)
    }

    async fn offset_at(
        &self,
        cluster: &mut Cluster,
        leader: &Origin,
        partition: i32,
        time: i64,
    ) -> Result<Option<i64>, Failure> {
        let asked =
            ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(time);
        let asked = ListOffsetsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(vec![asked]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
        let found = cluster.request(leader, &request, &self.trace).await?;
        let found = found
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .next()
            .ok_or_else(|| broken("the broker names no offset"))?;
        match has_moved(found.error_code) {
            true => Ok(None),
            false => check(found.error_code, None).map(|()| Some(found.offset)),
        }
    }

    /// Fetches the partitions of one leader, until it loses the leadership of one.
    async fn fetch(
        &self,
        mut cluster: Cluster,
        leader: &Origin,
        partitions: &[i32],
    ) -> Result<(), Failure> {
        let mut partitions = partitions.to_vec();
        loop {
            poll_fn(|cx| {
                let mail = &mut *self.mail.borrow_mut();
                mail.traffic[0] += usize::try_from(self.trace.bytes_out.take()).unwrap_or(0);
                mail.traffic[1] += usize::try_from(self.trace.bytes_in.take()).unwrap_or(0);
                mail.wait_as_reader(cx);
                if mail.is_full() { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;
            // The first partitions can fill a response, so the order rotates.
            partitions.rotate_left(1);
            let each = partitions.iter().map(|partition| {
                let offset = self.fetched.borrow().get(partition).copied().unwrap_or(0);
                FetchPartition::default()
                    .with_partition(*partition)
                    .with_fetch_offset(offset)
                    .with_partition_max_bytes(FETCH_BYTES)
            });
            let topic = FetchTopic::default()
                .with_topic(topic_name(&self.topic))
                .with_partitions(each.collect());
            let request = FetchRequest::default()
                .with_max_wait_ms(FETCH_WAIT_MS)
                .with_min_bytes(1)
                .with_max_bytes(FETCH_BYTES)
                .with_topics(vec![topic]);
            let response = cluster.request(leader, &request, &self.trace).await?;
            check(response.error_code, None)?;
            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                match ResponseError::try_from_code(data.error_code) {
                    _ if has_moved(data.error_code) => return Ok(()),
                    Some(ResponseError::OffsetOutOfRange) => {
                        self.report(refused(
                            "OffsetOutOfRange: the broker no longer has the next message",
                        ));
                        self.begin(&mut cluster, leader, data.partition_index, false).await?;
                    }
                    _ => check(data.error_code, None).and_then(|()| self.deliver(data))?,
                }
            }
        }
    }

    fn deliver(
        &self,
        PartitionData { partition_index, high_watermark, records, .. }: PartitionData,
    ) -> Result<(), Failure> {
        let (mail, fetched) = (&mut *self.mail.borrow_mut(), &mut *self.fetched.borrow_mut());
        let next = fetched
            .get_mut(&partition_index)
            .ok_or_else(|| broken("the broker sent another partition"))?;
        let mut batches = records.unwrap_or_default();
        mail.wake_caller();
        // Batches that do not fit are fetched again.
        while let Some((records, after)) = batches::next(&mut batches)?.filter(|_| !mail.is_full())
        {
            for record in
                records.into_iter().filter(|record| !record.control && record.offset >= *next)
            {
                let delivery = Delivery {
                    topic: self.topic.clone(),
                    payload: record.value.unwrap_or_default(),
                    headers: record
                        .headers
                        .into_iter()
                        .map(|(name, value)| (name.to_string(), value.unwrap_or_default()))
                        .collect(),
                    assignment: Some(self.assignment.get()),
                    arrived: 0,
                    offset: record.offset,
                    ack_to: None,
                    key: record.key,
                    partition: Some(partition_index),
                    end_offset: high_watermark,
                    time_ms: record.timestamp,
                };
                mail.deliver(self.inbox, delivery)?;
            }
            *next = after.max(*next);
        }
        Ok(())
    }

    /// Returns whether the group is stable.
    async fn commit(&self, cluster: &mut Cluster) -> Result<bool, Failure> {
        let (member, offsets) = (self.member.borrow().clone(), self.taken.borrow().clone());
        let Some(member) = member else { return Ok(true) };
        // A coordinator that is gone must not keep the member from finding the next.
        member
            .commit(cluster, &self.topic, &offsets, &self.trace)
            .await
            .inspect_err(|_| drop(self.member.take()))
    }

    pub(super) async fn leave(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.commit(cluster).await?;
        match self.member.take() {
            Some(member) => member.leave(cluster, &self.trace).await,
            None => Ok(()),
        }
    }
}
